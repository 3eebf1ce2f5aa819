/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The causes for which a VM gets no QEMU, and that kemarid cannot know. */
#include "kemarictl/doctor/rows.h"

/* ---- The hosts ---- */

typedef bool host_filter(const struct kmr_info_pair *pair, const char *node);

/*
 * Reports an obstacle if each host that `matters` has one. Of these, it takes
 * the earliest finding, because the rows have a cause before its consequences.
 */
static void require_host(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_vm_facts *vm,
                         host_filter *matters)
{
    g_autoptr(GPtrArray) obstacles = g_ptr_array_new();

    KMR_INFO_EACH(node, facts->nodes) {
        if (matters(vm->pair, node->name) &&
            kmr_ctl_facts_is_host(facts, node, vm->id)) {
            auto obstacle =
                kmr_ctl_rows_next_host_obstacle(facts, node->name, vm->name);

            if (!obstacle) {
                return;
            }
            g_ptr_array_add(obstacles, (void *)obstacle);
        }
    }
    KMR_INFO_EACH(finding, facts->findings) {
        if (g_ptr_array_find(obstacles, &finding->unmet, NULL)) {
            kmr_ctl_rows_next_host_blame(facts, &finding->unmet);
            return;
        }
    }
}

/* Without a list of current replicas, as with shared disks, any node has it. */
static bool has_data(const struct kmr_info_pair *pair, const char *node)
{
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;
    const struct kmr_info_replica *replica =
        KMR_INFO_FIND(disks->replicas, node, node);

    return kmr_info_count(disks->current) == 0 ||
           (kmr_info_contains(disks->current, node) &&
            (!replica || !replica->unusable));
}

static void check_boot_host(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_vm_facts *vm)
{
    if (facts->status->quorate && vm->down && !vm->in_transfer) {
        require_host(facts, vm, has_data);
    }
}

static bool lacks_the_guest(const struct kmr_info_pair *pair, const char *node)
{
    return !g_str_equal(pair->primary.node, node);
}

static void check_standby_host(struct kmr_ctl_facts *facts,
                               const struct kmr_ctl_vm_facts *vm)
{
    if (!facts->status->quorate || !vm->seeks_standby) {
        return;
    }
    auto own = kmr_ctl_condition_found(facts, "host-link-down",
                                       vm->pair->primary.node);

    /* If the primary's own link is down, the others only look unreachable. */
    if (own) {
        kmr_ctl_rows_next_host_blame(facts, own);
    } else {
        require_host(facts, vm, lacks_the_guest);
    }
}

/* ---- Pacemaker ---- */

/* crm_mon escapes this attribute twice. */
static const char *exit_reason(const xmlNode *failure)
{
    static const char *const entities[][2] = {
        { "&apos;", "'" }, { "&quot;", "\"" }, { "&lt;", "<" },
        { "&gt;", ">" },   { "&amp;", "&" },
    };
    g_autoptr(GString) text =
        g_string_new(kmr_ctl_xml_str(failure, "@exitreason"));

    for (size_t i = 0; i < G_N_ELEMENTS(entities); i++) {
        g_string_replace(text, entities[i][0], entities[i][1], 0);
    }
    return text->len > 0 ? kmr_ctl_text("%s", text->str) : "see `pcs status`";
}

/*
 * Reports the last failed start or promote, unless kemarid now blocks the boot,
 * which is the newer reason. But it always blocks a boot on a node with a stale
 * replica, so that says nothing about the failure.
 */
static void check_failure(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_replicated_disks *disks = &vm->pair->replicated_disks;
    bool is_stale = disks->present &&
                    !kmr_info_contains(disks->current, facts->local->name);

    if (!vm->down || vm->operation ||
        (g_str_equal(vm->pair->reason_code, "blocked") && !is_stale)) {
        return;
    }
    const xmlNode *failure = kmr_xml_findf(
        facts->mon,
        "failures/failure[@op_key='%s_start_0' or @op_key='%s_promote_0']",
        vm->id, vm->id);

    if (failure) {
        KMR_CTL_UNMET(facts, .name = kmr_ctl_xml_str(failure, "@node"),
                      .value = exit_reason(failure));
    }
}

/* Without quorum or fencing, a boot waits whatever the constraints say. */
static void check_constraints(struct kmr_ctl_facts *facts,
                              const struct kmr_ctl_vm_facts *vm)
{
    if (!facts->status->quorate || !vm->down || vm->operation ||
        kmr_ctl_condition_found(facts, "node-not-fenced", NULL)) {
        return;
    }
    const char *awaited = NULL;
    const char *constraint =
        kmr_ctl_advice_find_constraint(facts, vm, &awaited);

    if (awaited) {
        KMR_CTL_UNMET(facts, .name = constraint, .wanted = awaited);
    } else if (constraint) {
        KMR_CTL_UNMET(facts, .name = constraint,
                      .wanted = "to lift that, run: ",
                      .advice = KMR_CTL_ADVICE_DELETE_CONSTRAINT);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_boot[] = {
    /* Each host with the VM's data is excluded. */
    {
        .id = "no-boot-host",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_boot_host,
        .cause = "no host with its data can boot it; {name}: {value}",
        .action = "{wanted}",
    },
    /* The last start or promote has failed. */
    {
        .id = "boot-failed",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_failure,
        .cause = "Pacemaker has failed to start it on {name}: {value}",
        .action = "repair that; then run: {command}",
        .advice = KMR_CTL_ADVICE_START,
    },
    /* A constraint prevents the boot. */
    {
        .id = "boot-constrained",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_constraints,
        .cause = "the constraint {name} holds it back",
        .action = "{wanted}{command}",
    },
    /*
     * Other guests or programs use the
     * [memory](maintenance.md#memory) that a standby needs.
     */
    {
        .id = "standby-memory-taken",
        .topic = "memory",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = kmr_ctl_rows_next_host_check_others,
        .cause = "guests and programs outside Kemari need {value} MiB on "
                 "{name}, which leaves too little for a standby",
        .action = "stop some of them, or set vm_memory_mib there; to list the "
                  "guests, run there: {command}",
        .command = "virsh list",
        .at = "{name}",
    },
    /* Each host but the primary's is excluded. */
    {
        .id = "no-standby-host",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = check_standby_host,
        .cause = "no host can take a standby; {name}: {value}",
        .action = "{wanted}",
    },
    {},
};
