/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds the guests that a planned change would cost. See consequences.h.
 *
 * Pacemaker can move a guest only to its standby. So a colocation that would
 * stop a guest can often be met once that standby is on another node.
 */
#include "kemarictl/vm/consequences.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/scheduler.h"

#define RESOURCES "cluster_status/resources//resource"

static const struct kmr_ctl_what_if no_change;

/* Returns the text of the `n`-th match of `path` in `plan`, from 1, or NULL. */
static char *nth_text(const xmlDoc *plan, const char *path, unsigned n)
{
    return kmr_xml_text(
        kmr_xml_findf(xmlDocGetRootElement(plan), "(%s)[%u]", path, n));
}

static struct kmr_info_pair *find_pair(
    const struct kmr_ctl_scheduler *scheduler, const char *id)
{
    KMR_INFO_EACH(pair, scheduler->status->pairs) {
        if (strcmp(kmr_ctl_pair_status_resource(pair), id) == 0) {
            return pair;
        }
    }
    return NULL;
}

/* ---- The victims ---- */

/*
 * Gets the running resources that matter to the change and that its plan does
 * not keep, as the keys of an object. A drain is meant to move what Kemari does
 * not manage on that node.
 */
static kmr_err find_victims(const struct kmr_ctl_scheduler *scheduler,
                            const struct kmr_ctl_what_if *what_if,
                            json_t **ret_victims)
{
    g_autofree char *others =
        g_strdup_printf(RESOURCES
                        "[@active='true'][%s][not(node/@name='%s')]/@id",
                        what_if->disable
                            ? "not(contains(@resource_agent, ':kemari:vm'))"
                            : "contains(@resource_agent, ':VirtualDomain')",
                        what_if->drain ? what_if->drain : "");
    g_autoptr(xmlDoc) plan = NULL;
    int err = kmr_ctl_scheduler_plan(scheduler, what_if, &plan);
    json_t *victims;
    char *other;

    if (err) {
        return err;
    }
    victims = json_object();
    KMR_INFO_EACH(pair, scheduler->status->pairs) {
        const char *id = kmr_ctl_pair_status_resource(pair);

        if (pair->primary.present && !kmr_ctl_scheduler_keeps(plan, id)) {
            json_object_set_new(victims, id, json_true());
        }
    }
    for (unsigned n = 1; (other = nth_text(plan, others, n)); n++) {
        if (!kmr_ctl_scheduler_keeps(plan, other)) {
            json_object_set_new(victims, other, json_true());
        }
        g_free(other);
    }
    if (what_if->disable) {
        json_object_del(victims, what_if->disable);
    }
    *ret_victims = victims;
    return 0;
}

/*
 * Returns the node on which a standby would save the guest of `id`, and reduce
 * the number of `victims`, to g_free(). Returns NULL if there is none.
 */
static char *find_better_standby(const struct kmr_ctl_scheduler *scheduler,
                                 struct kmr_ctl_what_if what_if,
                                 const json_t *victims, const char *id)
{
    const struct kmr_info_pair *pair = find_pair(scheduler, id);
    g_autofree char *idle = NULL;
    char *node;

    if (!pair || !kmr_ctl_pair_status_is(pair, "protected")) {
        return NULL;
    }
    idle = g_strdup_printf("status/node_state[.//lrm_resource/@id='%s']/@uname"
                           "[.!='%s' and .!='%s']",
                           id, pair->primary.node, pair->standby.node);
    what_if.standby_of = pair->name;
    for (unsigned n = 1; (node = nth_text(scheduler->cib, idle, n)); n++) {
        json_auto_t *left = NULL;

        what_if.standby_to = node;
        if (QUIETLY(find_victims(scheduler, &what_if, &left)) == 0 &&
            !json_object_get(left, id) &&
            json_object_size(left) < json_object_size(victims)) {
            return node;
        }
        g_free(node);
    }
    return NULL;
}

/* ---- The refusals ---- */

/* Returns the VM that `constraint` makes another one follow, or NULL. */
static const char *find_leader(const struct kmr_ctl_scheduler *scheduler,
                               const char *constraint)
{
    g_autofree char *id = kmr_xml_text(
        kmr_xml_findf(xmlDocGetRootElement(scheduler->cib),
                      "//clone[@id=//" KMR_CTL_CIB_COLOCATION
                      "[@id='%s']/@with-rsc]/" KMR_CTL_CIB_VM "/@id",
                      constraint));
    const struct kmr_info_pair *pair = id ? find_pair(scheduler, id) : NULL;

    return pair ? pair->name : NULL;
}

/* Appends a line about the victim `id`, if the change is to be refused. */
static void describe(const struct kmr_ctl_scheduler *scheduler,
                     const struct kmr_ctl_what_if *what_if,
                     const json_t *victims, const char *id, GString *lines)
{
    const struct kmr_info_pair *pair = find_pair(scheduler, id);
    const char *name = pair ? pair->name : id;
    const char *leader;
    g_autofree char *node = NULL;
    g_autofree char *constraint =
        kmr_ctl_scheduler_blame(scheduler, what_if, kmr_ctl_scheduler_keeps,
                                id);

    /* kemarid knows better whether the standby's node can run the guest. */
    if (!constraint && what_if->handover && pair) {
        return;
    }
    g_string_append_printf(lines, "\n%s would be stopped by Pacemaker", name);
    if (!constraint) {
        g_string_append(lines, "; check its group, and its failures with: "
                               "pcs status --full");
        return;
    }
    g_string_append_printf(lines, ", because of the constraint %s; ",
                           constraint);
    if (!what_if->disable &&
        (node = find_better_standby(scheduler, *what_if, victims, id))) {
        g_string_append_printf(lines,
                               "its standby belongs on %s, so first run: "
                               "kemarictl rebalance",
                               node);
    } else if (g_strcmp0(what_if->handover, name) == 0 &&
               (leader = find_leader(scheduler, constraint))) {
        g_string_append_printf(lines,
                               "to move both, run: kemarictl handover %s",
                               leader);
    } else {
        g_string_append_printf(lines,
                               "to lift that, run: pcs constraint "
                               "delete %s",
                               constraint);
    }
}

static kmr_err check(const struct kmr_ctl_what_if *what_if)
{
    KMR_CTL_SCHEDULER_AUTO struct kmr_ctl_scheduler scheduler = { 0 };
    g_autoptr(GString) lines = g_string_new(NULL);
    json_auto_t *victims = NULL, *anyway = NULL;
    int err = kmr_ctl_scheduler_load(&scheduler);
    const json_t *value;
    const char *id;

    if (err ||
        (what_if->handover && !kmr_ctl_scheduler_has_constraints(&scheduler))) {
        return err;
    }
    if ((err = find_victims(&scheduler, what_if, &victims)) ||
        json_object_size(victims) == 0 ||
        (err = find_victims(&scheduler, &no_change, &anyway))) {
        return err;
    }
    json_object_foreach(victims, id, value) {
        if (!json_object_get(anyway, id)) {
            describe(&scheduler, what_if, victims, id, lines);
        }
    }
    return lines->len > 0 ? kmr_ctl_fail(-EBUSY, "%s", lines->str) : 0;
}

kmr_err kmr_ctl_consequences_check_handover(const char *vm)
{
    g_autofree char *error = NULL;
    int err = CATCH(&error, check(&(struct kmr_ctl_what_if){ .handover = vm }));

    if (err == -EBUSY) {
        return kmr_ctl_fail(err, "%s cannot move now:%s", vm, error);
    }
    if (err) {
        printf("The constraints of %s are not checked: %s\n", vm, error);
    }
    return 0;
}

kmr_err kmr_ctl_consequences_check_drain(const char *node)
{
    int err = check(&(struct kmr_ctl_what_if){ .drain = node });

    return kmr_ctl_error_prefix(err, "%s cannot be drained now:%s", node,
                                err == -EBUSY ? "" : " ");
}

kmr_err kmr_ctl_consequences_check_stop(const char *id)
{
    return check(&(struct kmr_ctl_what_if){ .disable = id });
}

char *kmr_ctl_consequences_explain_no_boot(const char *id)
{
    KMR_CTL_SCHEDULER_AUTO struct kmr_ctl_scheduler scheduler = { 0 };
    g_autofree char *constraint = NULL;
    g_autoptr(xmlDoc) plan = NULL;

    if (QUIETLY(kmr_ctl_scheduler_load(&scheduler)) != 0 ||
        QUIETLY(kmr_ctl_scheduler_plan(&scheduler, &no_change, &plan)) != 0 ||
        kmr_ctl_scheduler_boots(plan, id)) {
        return NULL;
    }
    constraint = kmr_ctl_scheduler_blame(&scheduler, &no_change,
                                         kmr_ctl_scheduler_boots, id);
    return constraint
               ? g_strdup_printf("the constraint %s holds it back (pcs "
                                 "constraint --full)",
                                 constraint)
               : g_strdup("Pacemaker finds no node for it (crm_simulate -Ls)");
}

/* ---- The standbys ---- */

static bool is_colocated(const struct kmr_ctl_scheduler *scheduler,
                         const struct kmr_info_pair *pair)
{
    return kmr_xml_findf(
        xmlDocGetRootElement(scheduler->cib),
        "//rsc_colocation[.//@*[.='Promoted' or .='Master']]"
        "[(@rsc|@with-rsc|*/resource_ref/@id)="
        "//clone[primitive/@id='%s']/descendant-or-self::*/@id]",
        kmr_ctl_pair_status_resource(pair));
}

/* Adds the moves that prepare for a change, and makes them in `scheduler`. */
static kmr_err prepare_for(struct kmr_ctl_scheduler *scheduler,
                           struct kmr_ctl_what_if what_if, json_t *moves)
{
    json_auto_t *victims = NULL;
    int err = find_victims(scheduler, &what_if, &victims);
    const json_t *value;
    const char *id;

    json_object_foreach(victims, id, value) {
        struct kmr_info_pair *pair = find_pair(scheduler, id);
        g_autofree char *node = NULL;

        /* Two changes may need different nodes. The first one prevails. */
        if (pair && !kmr_ctl_json_find(moves, "vm", pair->name) &&
            (node = find_better_standby(scheduler, what_if, victims, id))) {
            json_array_append_new(moves,
                                  json_pack("{s:s, s:s, s:s, s:s}", "vm",
                                            pair->name, "role", "standby",
                                            "from", pair->standby.node, "to",
                                            node));
            pair->standby.node =
                kmr_info_keep(scheduler->status->pool, g_steal_pointer(&node));
        }
    }
    return err;
}

kmr_err kmr_ctl_consequences_place_standbys(json_t *vms, json_t *moves)
{
    KMR_CTL_SCHEDULER_AUTO struct kmr_ctl_scheduler scheduler = { 0 };
    int err = 0;

    TRY(kmr_ctl_scheduler_load(&scheduler));
    if (kmr_ctl_scheduler_has_constraints(&scheduler)) {
        err = prepare_for(&scheduler, no_change, moves);
    }
    KMR_INFO_EACH(pair, scheduler.status->pairs) {
        const struct kmr_ctl_what_if changes[] = {
            { .drain = pair->primary.node },
            { .handover = pair->name },
        };

        if (!is_colocated(&scheduler, pair)) {
            continue;
        }
        json_array_append_new(vms, json_string(pair->name));
        for (size_t k = 0; !err && k < G_N_ELEMENTS(changes); k++) {
            err = prepare_for(&scheduler, changes[k], moves);
        }
    }
    return err;
}
