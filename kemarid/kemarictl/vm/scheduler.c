/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs Pacemaker's scheduler on a changed copy of the CIB. See scheduler.h. */
#include "kemarictl/vm/scheduler.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "core/ocf.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pair_status.h"

#define SIMULATE_TIMEOUT_MS 60000u
#define CONSTRAINTS "/cib/configuration/constraints"
/* Without a preferred location, an opt-in cluster would run nothing. */
#define RESTRICTS \
    "self::*[not(self::rsc_location) or .//@score[starts-with(., '-')]]"

kmr_err kmr_ctl_scheduler_load(struct kmr_ctl_scheduler *scheduler)
{
    xmlNode *cib;

    /* A node may fail meanwhile, and kemarid is the first to know. */
    TRY(kmr_ctl_cib_query("/cib", &scheduler->cib));
    TRY(kmr_ctl_client_get_status(NULL, &scheduler->status));
    cib = kmr_xml_find(xmlDocGetRootElement(scheduler->cib),
                       "cib[status][configuration/constraints]");
    if (!cib) {
        return kmr_ctl_fail(-EACCES, "this user cannot read the whole CIB");
    }
    xmlUnlinkNode(cib);
    xmlFreeNode(xmlDocSetRootElement(scheduler->cib, cib));
    return 0;
}

void kmr_ctl_scheduler_clear(struct kmr_ctl_scheduler *scheduler)
{
    g_clear_pointer(&scheduler->cib, xmlFreeDoc);
    kmr_info_status_clear(&scheduler->status);
}

bool kmr_ctl_scheduler_has_constraints(
    const struct kmr_ctl_scheduler *scheduler)
{
    return kmr_xml_find(xmlDocGetRootElement(scheduler->cib),
                        CONSTRAINTS "/*[" RESTRICTS "]") != NULL;
}

/* ---- The change ---- */

/* Sets a transient attribute, which overrides a permanent one. */
static void set_attribute(xmlNode *node_state, const char *name,
                          const char *value)
{
    g_autofree char *old = g_strdup_printf(".//nvpair[@name='%s']", name);
    g_autofree char *id = kmr_xml_text(kmr_xml_find(node_state, "@id"));
    xmlNode *all = kmr_xml_ensure_child(node_state, "transient_attributes");
    xmlNode *set = kmr_xml_ensure_child(all, "instance_attributes");

    kmr_xml_drop_all(node_state, old);
    kmr_xml_set(all, "id", id);
    kmr_xml_set(set, "id", id);
    kmr_ctl_cib_put(set, "<nvpair id='status-%s-%s' name='%s' value='%s'/>", id,
                    name, name, value);
}

/* The scores in the CIB may lag behind, so all come from kemarid's status. */
static void set_scores(xmlNode *node_state, const struct kmr_info_pair *pair,
                       const struct kmr_ctl_what_if *what_if)
{
    const char *vm = pair->name;
    const char *primary = pair->primary.node;
    const char *standby = pair->standby.node;
    g_autofree char *name = NULL, *value = NULL;

    if (!*primary) {
        return;
    }
    if (g_strcmp0(what_if->standby_of, vm) == 0) {
        standby = what_if->standby_to;
    }
    if (*standby && (g_strcmp0(what_if->handover, vm) == 0 ||
                     g_strcmp0(what_if->drain, primary) == 0)) {
        primary = standby;
    } else if (!kmr_ctl_pair_status_is(pair, "protected")) {
        standby = "";
    }
    name = g_strconcat("master-", kmr_ctl_pair_status_resource(pair), NULL);
    value =
        g_strdup_printf("%d", kmr_xml_prop_is(node_state, "uname", primary)
                                  ? KMR_SCORE_OWNER
                              : kmr_xml_prop_is(node_state, "uname", standby)
                                  ? KMR_SCORE_SYNCHRONIZED
                                  : KMR_SCORE_NEVER);
    set_attribute(node_state, name, value);
}

static void apply(xmlNode *cib, struct kmr_info_pair **pairs,
                  const struct kmr_ctl_what_if *what_if)
{
    for (xmlNode *n = xmlFirstElementChild(kmr_xml_child(cib, "status")); n;
         n = xmlNextElementSibling(n)) {
        if (!kmr_xml_is(n, "node_state")) {
            continue;
        }
        KMR_INFO_EACH(pair, pairs) {
            set_scores(n, pair, what_if);
        }
        if (what_if->drain && kmr_xml_prop_is(n, "uname", what_if->drain)) {
            g_autofree char *permanent =
                g_strdup_printf("configuration/nodes/node[@uname='%s']"
                                "//nvpair[@name='standby']",
                                what_if->drain);

            kmr_xml_drop_all(cib, permanent);
            set_attribute(n, "standby", "on");
        }
    }
    if (what_if->disable) {
        xmlNode *resource =
            kmr_xml_findf(cib, KMR_CTL_CIB_RESOURCES "//*[@id='%s']",
                          what_if->disable);

        if (resource) {
            kmr_ctl_cib_set_meta(resource, "target-role", "Stopped");
        }
    }
}

/* Plans without the first `count` constraints of the list `ids`. */
static kmr_err plan_without(const struct kmr_ctl_scheduler *scheduler,
                            const struct kmr_ctl_what_if *what_if,
                            const GPtrArray *ids, unsigned count,
                            xmlDoc **ret_plan)
{
    g_autoptr(xmlDoc) copy = xmlCopyDoc(scheduler->cib, 1);
    g_autofree char *input = NULL, *out = NULL;
    xmlNode *cib = xmlDocGetRootElement(copy);
    xmlDoc *plan;

    apply(cib, scheduler->status->pairs, what_if);
    for (unsigned i = 0; i < count; i++) {
        kmr_xml_drop(kmr_xml_findf(cib, CONSTRAINTS "/*[@id='%s']",
                                   (const char *)ids->pdata[i]));
    }
    input = kmr_xml_dump(copy, "UTF-8");
    if (kmr_ctl_program_run(KMR_ARGV("crm_simulate", "--xml-pipe", "--run",
                                     "--output-as=xml"),
                            input, SIMULATE_TIMEOUT_MS, &out) != 0) {
        return -EIO;
    }
    plan = kmr_xml_parse(out, strlen(out));
    if (!plan) {
        return kmr_ctl_fail(-EBADMSG, "crm_simulate has printed invalid XML");
    }
    *ret_plan = plan;
    return 0;
}

kmr_err kmr_ctl_scheduler_plan(const struct kmr_ctl_scheduler *scheduler,
                               const struct kmr_ctl_what_if *what_if,
                               xmlDoc **ret_plan)
{
    return plan_without(scheduler, what_if, NULL, 0, ret_plan);
}

/* ---- The plan ---- */

/* These XPaths select from the plan, and each has a %s for the primitive. */
#define INSTANCES "cluster_status/resources//resource[@id='%s']"
#define ACTIONS                                                      \
    "actions/rsc_action[starts-with(concat(@resource, ':'), '%s:')]" \
    "[not(@blocked='true')]"
#define IS_PROMOTED "(@role='Promoted' or @role='Master')"
/* Unlike "migrate", a "move" reboots a guest. */
#define STOPS                                                       \
    "(@action='stop' or @action='restart' or @action='recover' or " \
    "@action='move')"

bool kmr_ctl_scheduler_keeps(const xmlDoc *plan, const char *id)
{
    const xmlNode *root = xmlDocGetRootElement(plan);
    g_autofree char *node = NULL;

    if (!kmr_xml_findf(root, INSTANCES "[parent::clone/@multi_state='true']",
                       id)) {
        return !kmr_xml_findf(root, ACTIONS "[" STOPS "]", id);
    }
    node = kmr_xml_text(kmr_xml_findf(
        root,
        ACTIONS "[@action='promote']/@*[name()='source' or name()='dest']",
        id));
    if (!node) {
        node = kmr_xml_text(kmr_xml_findf(root,
                                          INSTANCES
                                          "[" IS_PROMOTED
                                          "]/node/@name[not(.=/*/" ACTIONS
                                          "[@action='demote']/@source)]",
                                          id, id));
    }
    return node &&
           !kmr_xml_findf(root, ACTIONS "[(@source|@node)='%s'][" STOPS "]", id,
                          node);
}

bool kmr_ctl_scheduler_boots(const xmlDoc *plan, const char *id)
{
    return kmr_xml_findf(xmlDocGetRootElement(plan),
                         ACTIONS
                         "[@action='start' or @action='promote'] | " INSTANCES
                         "[@pending or " IS_PROMOTED "]",
                         id, id) != NULL;
}

/* ---- The cause ---- */

/* Lists the constraints that restrict, with those that name `id` first. */
static GPtrArray *list_suspects(const xmlDoc *cib, const char *id)
{
    const xmlNode *root = xmlDocGetRootElement(cib);
    g_autofree char *parent =
        kmr_xml_text(kmr_xml_findf(root, "//*[primitive/@id='%s']/@id", id));
    GPtrArray *ids = g_ptr_array_new_with_free_func(g_free);

    for (xmlNode *n = xmlFirstElementChild(kmr_xml_find(root, CONSTRAINTS)); n;
         n = xmlNextElementSibling(n)) {
        bool names =
            kmr_xml_findf(n,
                          "(@rsc|@then|*/resource_ref/@id)[.='%s' or .='%s']",
                          id, parent ? parent : id);

        if (kmr_xml_find(n, RESTRICTS)) {
            g_ptr_array_insert(ids, names ? 0 : -1,
                               kmr_xml_text(kmr_xml_find(n, "@id")));
        }
    }
    return ids;
}

/*
 * The scheduler gives no reason for a score. So this function bisects for the
 * shortest prefix of the suspects without which the goal is reached. That also
 * finds a cause in a set, a tag, or a chain of other resources.
 */
char *kmr_ctl_scheduler_blame(const struct kmr_ctl_scheduler *scheduler,
                              const struct kmr_ctl_what_if *what_if,
                              kmr_ctl_scheduler_goal *goal, const char *id)
{
    g_autoptr(GPtrArray) ids = list_suspects(scheduler->cib, id);
    unsigned missed = 0, reached = ids->len + 1;

    while (missed + 1 < reached) {
        unsigned count = (missed + reached) / 2;
        g_autoptr(xmlDoc) plan = NULL;

        if (QUIETLY(plan_without(scheduler, what_if, ids, count, &plan)) == 0 &&
            goal(plan, id)) {
            reached = count;
        } else {
            missed = count;
        }
    }
    return reached <= ids->len ? g_strdup(ids->pdata[reached - 1]) : NULL;
}
