/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds out why Pacemaker does not boot a VM, which kemarid cannot know. */
#include "kemarictl/doctor/needs_boot.h"

#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/needs_guest.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/pending_edit.h"
#include "kemarictl/vm/scheduler.h"

/* The search for a constraint runs the scheduler several times. */
#define BLAMED_VMS_MAX 3

/* The ID becomes a part of XPaths. */
static const char *resource_of(const struct kmr_info_pair *pair)
{
    const char *id = kmr_ctl_pair_status_resource(pair);

    return kmr_text_is_name(id) ? id : "";
}

/* The text of an operation has the form "WHAT HAPPENED; ADVICE". */
void kmr_ctl_needs_boot_finished(struct kmr_ctl_facts *facts,
                                 const struct kmr_info_pair *pair)
{
    const json_t *operation = kmr_ctl_needs_guest_operation(pair);

    if (operation && !kmr_ctl_json_bool(operation, "running")) {
        g_auto(GStrv) parts =
            g_strsplit(kmr_ctl_json_str(operation, "text"), "; ", 2);

        KMR_CTL_UNMET(facts, .value = parts[0],
                      .wanted = parts[0] ? parts[1] : NULL,
                      .command = kmr_ctl_json_str(operation, "finish"),
                      .at = kmr_ctl_json_str(operation, "node"));
    }
}

void kmr_ctl_needs_boot_idle(struct kmr_ctl_facts *facts,
                             const struct kmr_info_pair *pair)
{
    const json_t *operation = kmr_ctl_needs_guest_operation(pair);

    if (kmr_ctl_json_bool(operation, "running")) {
        KMR_CTL_UNMET(facts, .value = kmr_ctl_json_str(operation, "text"));
    }
}

/* During a transfer, and after a release, that domain is the guest. */
void kmr_ctl_needs_boot_no_unmanaged_domain(struct kmr_ctl_facts *facts,
                                            const struct kmr_info_pair *pair)
{
    if (*pair->unmanaged_on && !*pair->primary.node &&
        !kmr_ctl_needs_guest_is_in_transfer(pair) &&
        !kmr_ctl_pair_status_is_deleted(pair)) {
        KMR_CTL_UNMET(facts, .name = pair->unmanaged_on);
    }
}

/* Maintenance mode has rows of its own, and another command. */
void kmr_ctl_needs_boot_managed(struct kmr_ctl_facts *facts,
                                const struct kmr_info_pair *pair)
{
    g_autofree char *id = NULL;

    if (!kmr_ctl_needs_guest_is_down(facts, pair)) {
        return;
    }
    id = kmr_xml_text(kmr_xml_findf(
        facts->config,
        "resources//primitive[@id='%s']/ancestor-or-self::*[meta_attributes/"
        "nvpair[@name='is-managed'][@value='false']]/@id",
        resource_of(pair)));
    if (id) {
        KMR_CTL_UNMET(facts, .name = id);
    }
}

void kmr_ctl_needs_boot_no_pending_edit(struct kmr_ctl_facts *facts,
                                        const struct kmr_info_pair *pair)
{
    g_autofree char *parts =
        *pair->primary.node
            ? kmr_ctl_pending_edit_find(facts->config, pair->name)
            : NULL;

    if (parts) {
        KMR_CTL_UNMET(facts, .value = parts);
    }
}

/* Reports if no current replica is intact. `unusable` says if all must be. */
static void require_replica(struct kmr_ctl_facts *facts,
                            const struct kmr_info_pair *pair, bool unusable)
{
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;
    g_autofree char *nodes = NULL;
    bool all_unusable = true;

    if (kmr_info_count(disks->current) == 0 ||
        !kmr_ctl_needs_guest_is_down(facts, pair) ||
        kmr_ctl_needs_guest_operation(pair)) {
        return;
    }
    KMR_INFO_EACH(node, disks->current) {
        const struct kmr_info_replica *replica =
            KMR_INFO_FIND(disks->replicas, node, node);

        if (!replica || replica->intact || replica->open) {
            return;
        }
        all_unusable &= replica->unusable;
    }
    nodes = g_strjoinv(" and ", (char **)disks->current);
    if (all_unusable == unusable) {
        KMR_CTL_UNMET(facts, .name = nodes);
    }
}

/* `kemarictl provision` would have no source for these images. */
void kmr_ctl_needs_boot_images(struct kmr_ctl_facts *facts,
                               const struct kmr_info_pair *pair)
{
    require_replica(facts, pair, true);
}

void kmr_ctl_needs_boot_intact_replica(struct kmr_ctl_facts *facts,
                                       const struct kmr_info_pair *pair)
{
    require_replica(facts, pair, false);
}

/*
 * A boot that waits has a newer reason than the last failure. But a node with a
 * stale replica always waits.
 */
static bool is_unexplained(const struct kmr_ctl_facts *facts,
                           const struct kmr_info_pair *pair)
{
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;

    return kmr_ctl_needs_guest_is_down(facts, pair) &&
           !kmr_ctl_needs_guest_operation(pair) &&
           (!g_str_equal(pair->reason_code, "blocked") ||
            (disks->present &&
             !kmr_info_contains(disks->current, facts->local)));
}

/* crm_mon escapes this attribute twice. Returns a text to g_free(), or NULL. */
static char *exit_reason(const xmlNode *failure)
{
    static const char *const entities[][2] = {
        { "&apos;", "'" }, { "&quot;", "\"" }, { "&lt;", "<" },
        { "&gt;", ">" },   { "&amp;", "&" },
    };
    g_autofree char *escaped =
        kmr_xml_text(kmr_xml_find(failure, "@exitreason"));
    GString *text = g_string_new(escaped);

    for (size_t i = 0; i < G_N_ELEMENTS(entities); i++) {
        g_string_replace(text, entities[i][0], entities[i][1], 0);
    }
    return g_string_free(text, text->len == 0);
}

void kmr_ctl_needs_boot_no_failure(struct kmr_ctl_facts *facts,
                                   const struct kmr_info_pair *pair)
{
    const char *id = resource_of(pair);
    g_autofree char *reason = NULL;
    g_autofree char *node = NULL;
    const xmlNode *failure;

    if (!is_unexplained(facts, pair)) {
        return;
    }
    failure = kmr_xml_findf(kmr_ctl_pacemaker_section("failures"),
                            "failure[@op_key='%s_start_0' or "
                            "@op_key='%s_promote_0']",
                            id, id);
    if (failure) {
        node = kmr_xml_text(kmr_xml_find(failure, "@node"));
        reason = exit_reason(failure);
        KMR_CTL_UNMET(facts, .name = node,
                      .value = reason ? reason : "see `pcs status`");
    }
}

void kmr_ctl_needs_boot_no_constraint(struct kmr_ctl_facts *facts)
{
    static const struct kmr_ctl_what_if no_change;
    KMR_CTL_SCHEDULER_AUTO struct kmr_ctl_scheduler scheduler = { 0 };
    g_autoptr(xmlDoc) plan = NULL;
    unsigned blamed = 0;

    if (!facts->status->quorate ||
        !kmr_xml_find(facts->config, "constraints/*") ||
        KMR_INFO_FIND(facts->unmet, id, "node-not-fenced")) {
        return;
    }
    KMR_INFO_EACH(pair, facts->pairs) {
        const char *id = resource_of(pair);
        g_autofree char *constraint = NULL;

        if (!kmr_ctl_needs_guest_is_down(facts, pair) ||
            kmr_ctl_needs_guest_operation(pair)) {
            continue;
        }
        if (!plan && (QUIETLY(kmr_ctl_scheduler_load(&scheduler)) != 0 ||
                      QUIETLY(kmr_ctl_scheduler_plan(&scheduler, &no_change,
                                                     &plan)) != 0)) {
            return;
        }
        if (!kmr_ctl_scheduler_boots(plan, id) && blamed++ < BLAMED_VMS_MAX) {
            constraint = kmr_ctl_scheduler_blame(&scheduler, &no_change,
                                                 kmr_ctl_scheduler_boots, id);
        }
        if (constraint) {
            KMR_CTL_UNMET(facts, .vm = pair->name, .name = constraint);
        }
    }
}
