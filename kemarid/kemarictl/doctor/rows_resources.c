/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the doctor finds about the VMs' resources: a missing definition, and
 * options that can make Pacemaker restart a guest needlessly. ocf_kemari_vm(7)
 * has the reasons.
 */
#include <unistd.h>

#include "common/file.h"
#include "core/migration.h"
#include "core/text.h"
#include "kemarictl/doctor/rows.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/vm_resource.h"
#include "storage/image.h"

#define CRMSH_PAGE "the manual's page on crmsh"
/* These are the timeouts in the resource agent's metadata. */
#define DEMOTE_TIMEOUT_S 240
#define STOP_TIMEOUT_S 120

/* pcs is not in the PATH of an ordinary user. */
static void check_pcs(struct kmr_ctl_facts *facts)
{
    if (access("/usr/sbin/pcs", F_OK) != 0) {
        KMR_CTL_UNMET(facts);
    }
}

/* Returns the VM's storage mode, or "" if it has no definition. */
static const char *storage_of(const xmlNode *primitive)
{
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);

    if (resource.config[0]) {
        return resource.disks[0] ? kmr_ctl_text("%s", resource.disks)
                                 : "shared";
    }
    return kmr_ctl_xml_str(
        primitive,
        "ancestor::resources/template/*/nvpair[@id='kemari-disks-%s']/@value",
        resource.vm);
}

static bool is_replicated(const xmlNode *primitive)
{
    const char *storage = storage_of(primitive);

    /* A resource may also say "own" for this mode. */
    return g_str_equal(storage, "replicated") || g_str_equal(storage, "own");
}

static bool is_promotable(const xmlNode *primitive)
{
    return kmr_ctl_vm_resource_parse(primitive).clone[0] != '\0';
}

static void check_definition(struct kmr_ctl_facts *facts,
                             const xmlNode *primitive)
{
    const char *id = kmr_ctl_cib_prop(primitive, "id");

    if (!*storage_of(primitive)) {
        KMR_CTL_UNMET(facts, .name = id);
    } else if (is_replicated(primitive) && !is_promotable(primitive)) {
        auto pair = KMR_INFO_FIND(facts->status->pairs, resource, id);

        KMR_CTL_UNMET(facts, .row = "resource-not-promotable", .name = id,
                      .vm = pair ? pair->name : id);
    }
}

/* pcs replaces a whole operation, so the advice has to repeat its timeout. */
static const char *restate(const xmlNode *primitive, const char *action,
                           unsigned default_s)
{
    unsigned seconds = kmr_ctl_cib_seconds(
        kmr_ctl_xml_str(primitive, "operations/op[@name='%s']/@timeout",
                        action));

    return kmr_ctl_text("op %s timeout=%us", action,
                        seconds && seconds != G_MAXUINT ? seconds : default_s);
}

/* Unlike pcs, crmsh 4 does not copy the actions from the agent's metadata. */
static void check_operations(struct kmr_ctl_facts *facts,
                             const xmlNode *primitive)
{
    const char *id = kmr_ctl_cib_prop(primitive, "id");
    bool promotable = is_promotable(primitive);
    const char *action = promotable ? "demote" : "stop";

    if (!kmr_xml_findf(primitive, "operations/op[@name='monitor']%s",
                       promotable ? "[@role='Promoted' or @role='Master']"
                                  : "")) {
        KMR_CTL_UNMET(facts, .name = id);
    }
    if (!kmr_xml_findf(primitive, "operations/op[@name='%s']/@timeout",
                       action) &&
        !kmr_xml_find(facts->config, "op_defaults//nvpair[@name='timeout']")) {
        KMR_CTL_UNMET(facts, .row = "timeout-missing", .name = id,
                      .value = action);
    }
    /* The agent does not override a value that the administrator has set. */
    if (kmr_xml_find(primitive, "operations/op[@name='demote' or "
                                "@name='stop'][@on-fail!='block']")) {
        KMR_CTL_UNMET(facts, .row = "on-fail-set", .name = id,
                      .wanted = kmr_ctl_text(
                          "%s %s",
                          restate(primitive, "demote", DEMOTE_TIMEOUT_S),
                          restate(primitive, "stop", STOP_TIMEOUT_S)));
    }
}

/* QEMU needs no permission if it runs as root. */
static bool forbids_userfaultfd(void)
{
    char text[16];

    return kmr_image_ownership() != KMR_IMAGE_OWNER_ANY &&
           kmr_file_line(text, sizeof(text),
                         "/proc/sys/vm/unprivileged_userfaultfd") &&
           strcmp(text, "0") == 0;
}

static void check_migration(struct kmr_ctl_facts *facts,
                            const xmlNode *primitive)
{
    const char *id = kmr_ctl_cib_prop(primitive, "id");
    const char *value = kmr_ctl_cib_meta(primitive, "kemari-migration");
    enum kmr_migration_mode mode = kmr_migration_mode_parse(value);

    if (mode == KMR_MIGRATION_INVALID) {
        KMR_CTL_UNMET(facts, .name = id, .value = value);
    } else if (!kmr_migration_uses_postcopy(mode)) {
        return;
    } else if (is_replicated(primitive) || is_promotable(primitive)) {
        KMR_CTL_UNMET(facts, .row = "postcopy-impossible", .name = id,
                      .value = is_replicated(primitive) ? "has replicated disks"
                                                        : "is promotable");
    } else if (forbids_userfaultfd()) {
        KMR_CTL_UNMET(facts, .row = "userfaultfd-restricted", .name = id);
    }
}

/*
 * Returns true if the option `name` serves the purpose of `wanted`, its value
 * in KMR_CTL_META. That is a flag, INFINITY, or a timeout.
 */
static bool has_option(const xmlNode *primitive, const char *name,
                       const char *wanted)
{
    /* Pacemaker reads the flags and clone-min=1 only from the clone. */
    if (kmr_ctl_cib_is_true(wanted)) {
        return kmr_ctl_cib_is_true(kmr_ctl_cib_meta(primitive->parent, name));
    }
    const char *value = kmr_ctl_cib_meta(primitive, name);

    if (g_str_equal(wanted, "INFINITY")) {
        return kmr_ctl_cib_score(value) == KMR_CTL_INFINITY;
    }
    /* Any timeout will do, except for zero. */
    return strpbrk(value, "123456789") != NULL;
}

static void check_clone(struct kmr_ctl_facts *facts, const xmlNode *primitive)
{
    g_auto(GStrv) options = g_strsplit(KMR_CTL_META, " ", -1);
    const char **missing = NULL;

    KMR_INFO_EACH(option, options) {
        g_auto(GStrv) pair = g_strsplit(option, "=", 2);

        if (is_promotable(primitive) &&
            !has_option(primitive, pair[0], pair[1])) {
            KMR_CTL_APPEND(missing, option);
        }
    }
    if (missing) {
        KMR_CTL_UNMET(facts, .name = kmr_ctl_cib_prop(primitive->parent, "id"),
                      .wanted = kmr_ctl_facts_join(missing, " "));
    }
}

/*
 * Pacemaker counts a clone's utilization on each host. An adoption by release
 * 0.3 has copied one from the former resource.
 */
static void check_utilization(struct kmr_ctl_facts *facts,
                              const xmlNode *primitive)
{
    const char **removals = NULL;

    if (!is_promotable(primitive) ||
        !kmr_ctl_cib_places_by_utilization(facts->config)) {
        return;
    }
    KMR_XML_EACH(name, primitive, "utilization/nvpair[@value!='0']/@name") {
        const char *word = kmr_ctl_xml_str(name, ".");

        if (!kmr_text_is_name(word)) {
            word = kmr_ctl_keep(g_shell_quote(word), g_free);
        }
        KMR_CTL_APPEND(removals, kmr_ctl_text("%s=", word));
    }
    if (removals) {
        KMR_CTL_UNMET(facts, .name = kmr_ctl_cib_prop(primitive, "id"),
                      .wanted = kmr_ctl_facts_join(removals, " "));
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_resources[] = {
    /* The node has no pcs, so the commands of [crmsh](crmsh.md) apply. */
    {
        .id = "pcs-missing",
        .topic = "pcs",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .check = check_pcs,
        .cause = "not installed",
        .action = "where a message names a pcs command, see " CRMSH_PAGE,
    },
    /* A resource has no definition. */
    {
        .id = "definition-missing",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check_resource = check_definition,
        .cause = "{name} cannot boot, because no VM of that name is defined",
        .action = "run: kemarictl define FILE",
    },
    /* A resource has replicated disks, but is no promotable clone. */
    {
        .id = "resource-not-promotable",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .cause = "{name} has replicated disks, but is not promotable",
        .advice = KMR_CTL_ADVICE_PROTECT,
    },
    /* A resource has no monitor for the guest. */
    {
        .id = "monitor-missing",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check_resource = check_operations,
        .cause = "Pacemaker does not monitor the guest of {name}",
        .action = "add the operations in " CRMSH_PAGE,
    },
    /* A resource has no timeout for the shutdown. */
    {
        .id = "timeout-missing",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "{name} has no {value} timeout, so its guest gets only 15 s "
                 "to shut down",
        .action = "add the operations in " CRMSH_PAGE,
    },
    /* A resource's demote or stop has another `on-fail` than `block`. */
    {
        .id = "on-fail-set",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "{name} has an on-fail setting with which a drain can end "
                 "before the guest has left",
        .command = "pcs resource update {name} {wanted}",
    },
    /* A resource's `kemari-migration` is unknown. */
    {
        .id = "migration-invalid",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check_resource = check_migration,
        .cause = "{name} has kemari-migration={value}",
        .action = "use auto, precopy, postcopy or hybrid",
    },
    /*
     * A resource asks for post-copy, but is promotable or has replicated disks.
     */
    {
        .id = "postcopy-impossible",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .cause = "{name} cannot use post-copy, because it {value}",
        .command = "pcs resource meta {name} kemari-migration=auto",
    },
    /* This node does not let QEMU use post-copy. */
    {
        .id = "userfaultfd-restricted",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause =
            "{name} asks for post-copy, but this node restricts userfaultfd",
        .action = "set the sysctl vm.unprivileged_userfaultfd=1 on every host",
    },
    /* A VM's clone lacks an option of ocf_kemari_vm(7). */
    {
        .id = "clone-options-missing",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_resource = check_clone,
        .cause = "Pacemaker may move or stop {name} needlessly",
        .command = "pcs resource meta {name} {wanted}",
    },
    /* A promotable resource has a utilization, which counts on every host. */
    {
        .id = "clone-utilization",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_resource = check_utilization,
        .cause = "the utilization of {name} counts on every host, so Pacemaker "
                 "may stop other resources for lack of room",
        .action = "lower the capacity of its hosts instead, and run: {command}",
        .command = "pcs resource utilization {name} {wanted}",
    },
    {},
};
