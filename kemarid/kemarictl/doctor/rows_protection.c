/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The plights and risks of a guest that runs, but might not survive. */
#include "kemarictl/doctor/rows.h"

#define NO_PROTECTION "The guest runs, but a failure of its host would end it."

static void check_suspended(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_vm_facts *vm)
{
    if (vm->lacks_standby && vm->pair->suspended_s != 0) {
        KMR_CTL_UNMET(facts,
                      .value = kmr_ctl_text("%lld",
                                            (vm->pair->suspended_s + 59) / 60));
    }
}

/*
 * This check serves two rows. `arg.number` is true for "standby-syncing", and
 * false for "standby-missing".
 */
static void check_standby(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_pair *pair = vm->pair;
    bool syncs = kmr_ctl_pair_status_is(pair, "syncing");

    if (!vm->seeks_standby || syncs != facts->row->arg.number) {
        return;
    }
    /* kemarid has only one reason for each VM, and another row may have it. */
    bool is_told = kmr_ctl_rows_guest_is_stalled(pair) ||
                   g_str_equal(pair->reason_code, "guest-paused") ||
                   *pair->unmanaged_on ||
                   kmr_ctl_rows_guest_has_reason(facts, vm);

    if (*pair->reason && !is_told) {
        kmr_ctl_condition_relay(facts, pair->reason);
    } else {
        KMR_CTL_UNMET(facts, .value = syncs ? "the standby is not in sync yet"
                                            : "it has no standby");
    }
}

static void check_standby_storage(struct kmr_ctl_facts *facts,
                                  const struct kmr_ctl_vm_facts *vm)
{
    if (kmr_ctl_pair_status_is(vm->pair, "protected") &&
        *vm->pair->standby_storage_fault) {
        kmr_ctl_condition_relay(facts, vm->pair->standby_storage_fault);
    }
}

/*
 * Reports a guest's network in the state `arg.text`. Without that text, it
 * reports each state but the `named` ones, which have rows of their own.
 */
static void check_network(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_vm_facts *vm)
{
    static const char *const named[] = { "primary-down", "host-only",
                                         "unchecked", NULL };
    const struct kmr_info_network *network = &vm->pair->network;
    const char *state = facts->row->arg.text;
    bool matches = state ? g_str_equal(network->state, state)
                         : !g_strv_contains(named, network->state);
    /* The probes need a standby, so "unchecked" is normal without one. */
    bool applies =
        kmr_ctl_pair_status_is(vm->pair, "protected") ||
        (vm->lacks_standby && !g_str_equal(network->state, "unchecked"));

    if (*network->reason && matches && applies) {
        kmr_ctl_condition_relay(facts, network->reason);
    }
}

static void check_equal_replicas(struct kmr_ctl_facts *facts,
                                 const struct kmr_ctl_vm_facts *vm)
{
    if (*vm->pair->verify.mismatch) {
        kmr_ctl_condition_relay(facts, vm->pair->verify.mismatch);
    } else if (kmr_ctl_pair_status_unreadable_bytes(vm->pair) > 0) {
        KMR_CTL_UNMET(facts, .value = "some sectors are UNREADABLE");
    }
}

static void check_critical_nodes(struct kmr_ctl_facts *facts,
                                 const struct kmr_ctl_vm_facts *vm)
{
    const char *critical = kmr_ctl_facts_join(vm->pair->critical_nodes, " or ");
    const char *missing = kmr_ctl_facts_join(vm->pair->missing_voters, " or ");
    const char *why =
        *missing ? kmr_ctl_text("; no vote from %s", missing) : "";

    if (vm->pair->critical_nodes) {
        KMR_CTL_UNMET(facts, .name = critical, .value = why);
    }
}

/* A changed disk is left to the row "disk-redefined". */
static void check_definition(struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_vm_facts *vm)
{
    if (vm->pair->redefined && !vm->pair->redefined_disks && !vm->operation) {
        KMR_CTL_UNMET(facts);
    }
}

static void check_hardware(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(node, facts->health.nodes) {
        if (g_str_equal(node->health, "yellow") ||
            g_str_equal(node->health, "red")) {
            KMR_CTL_UNMET(facts, .node = node->node, .name = node->health,
                          .value = node->reason);
        }
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_protection[] = {
    /* `unprotect` or a change has ended the standby. */
    {
        .id = "protection-suspended",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = check_suspended,
        .impact = NO_PROTECTION,
        .cause = "protection is suspended for {value} min",
        .action = "to resume it now, run: {command}",
        .advice = KMR_CTL_ADVICE_PROTECT,
    },
    /* The VM [gets no standby](recovery.md#a-vm-gets-no-standby). */
    {
        .id = "standby-missing",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = check_standby,
        .impact = NO_PROTECTION,
        .cause = "{value}",
        .action = "kemarid retries; to follow that, run: {command}",
        .advice = KMR_CTL_ADVICE_PROTECT,
    },
    /* The standby is not in sync yet. */
    {
        .id = "standby-syncing",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = check_standby,
        .arg.number = true,
        .impact = NO_PROTECTION,
        .cause = "{value}",
        .action = "to wait for the standby, run: {command}",
        .advice = KMR_CTL_ADVICE_PROTECT,
    },
    /* The standby cannot use its storage. */
    {
        .id = "standby-storage",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = check_standby_storage,
        .impact = "The guest runs, but would have no disk after a takeover.",
        .cause = "{value}",
        .action = "repair that node's storage",
    },
    /* The standby is not on the guest's network. */
    {
        .id = "standby-network",
        .topic = "network",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = check_network,
        .impact = "The guest would lose its clients in a takeover.",
        .cause = "{value}",
        .action = "repair that bridge or uplink",
    },
    /* The guest's network ends at the host, as with NAT. */
    {
        .id = "network-host-only",
        .topic = "network",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = check_network,
        .arg.text = "host-only",
        .impact = "The guest would lose its connections in a takeover.",
        .cause = "{value}",
        .action = "use a bridge to the LAN",
    },
    /* The guest's network [has no probes](monitoring.md#the-guests-network). */
    {
        .id = "network-unchecked",
        .topic = "network",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = check_network,
        .arg.text = "unchecked",
        .impact = "The guest may lose its clients in a takeover.",
        .cause = "{value}",
        .action = "test it from a client",
    },
    /* The replicas [differ](recovery.md#verifying-replicas). */
    {
        .id = "replicas-differ",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_RELAYS,
        .check_vm = check_equal_replicas,
        .impact = "The guest may read damaged data.",
        .cause = "{value}",
        .action = "let the guest rewrite them, or restore a backup",
    },
    /* The VM has [critical nodes](monitoring.md#what-a-failure-would-do). */
    {
        .id = "critical-nodes",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_vm = check_critical_nodes,
        .impact = "The guest runs, but its standby may not help.",
        .cause = "a failure of {name} would stop the guest{value}",
        .action = "repair or start the missing node, or add one",
    },
    /* The definition has changed since the boot, but not by `kemarictl`. */
    {
        .id = "definition-changed",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_vm = check_definition,
        .impact = "The guest runs, but would boot as another machine.",
        .cause =
            "its definition was changed without kemarictl, as by an older CIB",
        .action = "to review it, run: {command}",
        .advice = KMR_CTL_ADVICE_EDIT,
    },
    /* Only in `overview`: a node's failure would cause an outage. */
    {
        .id = "outage-on-failure",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .impact = "A guest would not survive the failure of this node.",
        .cause = "if {node} failed, {value}",
        .action = "protect each VM, and bring all nodes into service",
    },
    /* A node is [yellow or red](monitoring.md#hardware-health). */
    {
        .id = "hardware-failing",
        .topic = "hardware",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .check = check_hardware,
        .impact = "Protected guests leave a red node.",
        .cause = "its hardware is {name}: {value}",
        .action = "repair it; the color clears by itself after recover_ms "
                  "(kemari.conf) without an error",
    },
    {},
};
