/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs Pacemaker's scheduler on a changed copy of the CIB. See schedule.h. */
#include "kemarictl/vm/schedule.h"

#include <errno.h>
#include <sys/mman.h>
#include <unistd.h>

#include "core/ocf.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/task.h"

#define SIMULATE_TIMEOUT_MS 60000u
#define TRANSITIONS_MAX 8u
/* In a copy of the CIB, this attribute has the score that a start will set. */
#define BOOT_SCORE "kemari-boot-score-"
#define CONSTRAINTS "/cib/configuration/constraints"
/*
 * This matches each constraint but a preferred location. Those are never
 * dropped for a trial, because an opt-in cluster would then run nothing.
 */
#define RESTRICTS \
    "self::*[not(self::rsc_location) or .//@score[starts-with(., '-')]]"

static xmlNode *keep_root(xmlDoc *doc)
{
    return xmlDocGetRootElement(kmr_ctl_keep(doc, (GDestroyNotify)xmlFreeDoc));
}

/* ---- The question ---- */

xmlNode *kmr_ctl_schedule_copy(const xmlNode *cib)
{
    return keep_root(xmlCopyDoc(cib->doc, 1));
}

/* Sets a transient attribute, which overrides a permanent one. */
static void set_attribute(xmlNode *node_state, const char *name,
                          const char *value)
{
    const char *id = kmr_ctl_xml_str(node_state, "@id");
    xmlNode *all = kmr_xml_ensure_child(node_state, "transient_attributes");
    xmlNode *set = kmr_xml_ensure_child(all, "instance_attributes");

    kmr_xml_drop_all(all, kmr_ctl_text(".//nvpair[@name='%s']", name));
    kmr_xml_set(all, "id", id);
    kmr_xml_set(set, "id", id);
    kmr_ctl_cib_put(set, "<nvpair id='status-%s-%s' name='%s' value='%s'/>", id,
                    name, name, value);
}

/* Without a `node`, this sets the score of all. */
static void set_score(xmlNode *cib, const char *name, const char *node,
                      int score)
{
    KMR_XML_EACH(node_state, cib, "status/node_state") {
        if (!node || kmr_xml_prop_is(node_state, "uname", node)) {
            set_attribute(node_state, name, kmr_ctl_text("%d", score));
        }
    }
}

static void drop_boot_scores(xmlNode *cib, const char *id)
{
    kmr_xml_drop_all(cib,
                     kmr_ctl_text("status//nvpair[@name='" BOOT_SCORE "%s']",
                                  id));
}

void kmr_ctl_schedule_set_running(xmlNode *cib, const char *id,
                                  const char *primary, const char *standby)
{
    const char *name = kmr_ctl_text("master-%s", id);

    drop_boot_scores(cib, id);
    set_score(cib, name, NULL, KMR_SCORE_NEVER);
    set_score(cib, name, standby, KMR_SCORE_SYNCHRONIZED);
    set_score(cib, name, primary, KMR_SCORE_OWNER);
}

void kmr_ctl_schedule_set_bootable(xmlNode *cib, const char *id,
                                   const char **nodes, const char *last_owner)
{
    drop_boot_scores(cib, id);
    KMR_INFO_EACH(node, nodes) {
        set_score(cib, kmr_ctl_text(BOOT_SCORE "%s", id), node,
                  g_str_equal(node, last_owner) ? KMR_SCORE_LAST_OWNER
                                                : KMR_SCORE_MEMBER);
    }
}

void kmr_ctl_schedule_forget(xmlNode *cib, const char *id)
{
    kmr_xml_drop_all(cib, kmr_ctl_text("status//lrm_resource[@id='%s'] | "
                                       "status//nvpair[starts-with(@name, "
                                       "'fail-count-%s#')]",
                                       id, id));
}

void kmr_ctl_schedule_set_standby(xmlNode *cib, const char *node)
{
    kmr_xml_drop_all(cib, kmr_ctl_text("configuration/nodes/node[@uname='%s']"
                                       "//nvpair[@name='standby']",
                                       node));
    KMR_XML_EACH(node_state, cib, "status/node_state[@uname='%s']", node) {
        set_attribute(node_state, "standby", "on");
    }
}

void kmr_ctl_schedule_end_maintenance(xmlNode *cib)
{
    KMR_XML_EACH(pair, cib,
                 ".//nvpair[@name='maintenance-mode' or @name='maintenance' or "
                 "@name='is-managed']") {
        bool manages = kmr_xml_prop_is(pair, "name", "is-managed");

        /* Another set may refer to the pair, so it has to stay. */
        kmr_xml_set(pair, "value", manages ? "true" : "false");
    }
}

/* The scores in the CIB may lag behind kemarid's status. */
void kmr_ctl_schedule_follow(xmlNode *cib, const struct kmr_info_status *status)
{
    KMR_INFO_EACH(pair, status->pairs) {
        bool has_standby = kmr_ctl_pair_status_is(pair, "protected");

        if (*pair->primary.node) {
            kmr_ctl_schedule_set_running(cib,
                                         kmr_ctl_pair_status_resource(pair),
                                         pair->primary.node,
                                         has_standby ? pair->standby.node : "");
        }
    }
}

/* ---- The answer ---- */

/* These XPaths select from crm_simulate's output. */
#define BEFORE "cluster_status/resources"
#define AFTER "revised_cluster_status/resources"
#define ACTIONS "actions/rsc_action[not(@blocked='true')]"
#define ACTIONS_OF ACTIONS "[starts-with(concat(@resource, ':'), '%s:')]"
/* Unlike "migrate", a "move" reboots a guest. */
#define RESTARTS "[@action='restart' or @action='recover' or @action='move']"

/* Lists the nodes on which `id` runs, or is promoted if it can be. */
static const char **list_nodes(const xmlNode *answer, const char *when,
                               const char *id)
{
    const char **nodes = NULL;

    KMR_XML_EACH(name, answer,
                 "%s//resource[@id='%s'][@active='true']"
                 "[not(ancestor::clone/@multi_state='true') or "
                 "@role='Promoted' or @role='Master']/node/@name",
                 when, id) {
        KMR_CTL_APPEND(nodes, kmr_ctl_xml_str(name, "."));
    }
    return nodes;
}

/* Returns the first of `nodes` that is not among `others`, or "". */
static const char *first_without(const char **nodes, const char **others)
{
    KMR_INFO_EACH(node, nodes) {
        if (!kmr_info_contains(others, node)) {
            return node;
        }
    }
    return "";
}

/* A guest that moves also ends if its standby is restarted on the way. */
static bool restarts(const xmlNode *answer, const char *id)
{
    const char **before = list_nodes(answer, BEFORE, id);
    const char **after = list_nodes(answer, AFTER, id);

    KMR_XML_EACH(source, answer, ACTIONS_OF RESTARTS "/@source", id) {
        const char *node = kmr_ctl_xml_str(source, ".");

        if (kmr_info_contains(before, node) ||
            (before && kmr_info_contains(after, node))) {
            return true;
        }
    }
    return before && !after;
}

/* `answers` has one per transition. A clone fares as its worst instance. */
static struct kmr_ctl_fate read_fate(xmlNode **answers, const xmlNode *instance)
{
    const char *agent = kmr_ctl_xml_str(instance, "@resource_agent");
    const char *id = kmr_ctl_xml_str(instance, "@id");
    const char **before = list_nodes(answers[0], BEFORE, id), **after = NULL;
    struct kmr_ctl_fate fate = {
        .id = id,
        .starts = kmr_xml_findf(answers[0],
                                ACTIONS_OF "[@action='start'] | " BEFORE
                                           "//resource[@id='%s'][@pending]",
                                id, id),
        .is_guest = g_str_has_suffix(agent, ":kemari:vm") ||
                    g_str_has_suffix(agent, ":VirtualDomain"),
        .is_fence_device = g_str_has_prefix(agent, "stonith:"),
    };

    KMR_INFO_EACH(answer, answers) {
        fate.restarts |= restarts(answer, id);
        after = list_nodes(answer, AFTER, id);
    }
    /* If no instance leaves its node, the primitive counts as staying. */
    fate.from = first_without(before, after);
    fate.to = first_without(after, before);
    if (before && !*fate.from) {
        fate.from = fate.to = before[0];
    }
    return fate;
}

/* Simulates one transition, and replaces `*cib` by its result. */
static kmr_err simulate(xmlNode **cib, xmlNode **ret_answer)
{
    KMR_CTL_FD_AUTO int fd = memfd_create("cib", MFD_CLOEXEC);
    const char *path = kmr_ctl_text("/proc/%d/fd/%d", getpid(), fd);
    g_autofree char *input = kmr_xml_dump((*cib)->doc, "UTF-8"), *out = NULL;

    if (kmr_ctl_program_run(KMR_ARGV("crm_simulate", "--xml-pipe", "--simulate",
                                     "--output-as=xml", "--save-output", path),
                            input, SIMULATE_TIMEOUT_MS, &out) != 0) {
        return -EIO;
    }
    xmlNode *answer = keep_root(kmr_xml_parse(out, strlen(out)));
    xmlNode *next = keep_root(kmr_xml_read_file(path));

    /* A cluster without resources has no element AFTER. */
    if (!next || !kmr_xml_child(answer, "revised_cluster_status")) {
        return kmr_ctl_fail(-EBADMSG, "crm_simulate has printed invalid XML");
    }
    *cib = next;
    *ret_answer = answer;
    return 0;
}

/*
 * Changes the scores as kemarid does after a transition. Even a rise matters: a
 * negative colocation subtracts it from the score of the other guest.
 */
static void follow_transition(xmlNode *cib, const xmlNode *answer)
{
    KMR_XML_EACH(vm, answer,
                 AFTER "/clone[@multi_state='true']/resource[node]"
                       "[contains(@resource_agent, ':kemari:vm')]") {
        const char *id = kmr_ctl_xml_str(vm, "@id");
        const char *node = kmr_ctl_xml_str(vm, "node/@name");
        xmlNode *state =
            kmr_xml_findf(cib, "status/node_state[@uname='%s']", node);
        const char *score =
            kmr_ctl_xml_str(state, ".//nvpair[@name='" BOOT_SCORE "%s']/@value",
                            id);
        bool started =
            kmr_xml_findf(answer, ACTIONS_OF "[@action='start'][@node='%s']",
                          id, node);

        if (kmr_info_contains(list_nodes(answer, AFTER, id), node) &&
            !kmr_info_contains(list_nodes(answer, BEFORE, id), node)) {
            /* A guest that has booted or moved has no standby for a while. */
            kmr_ctl_schedule_set_running(cib, id, node, "");
        } else if (started && *score) {
            /* An instance that has started offers to boot the guest. */
            set_attribute(state, kmr_ctl_text("master-%s", id), score);
        }
    }
}

kmr_err kmr_ctl_schedule_settle(xmlNode **cib, struct kmr_ctl_fate ***ret_fates)
{
    struct kmr_ctl_fate **fates = NULL;
    xmlNode **answers = NULL;

    if (!kmr_xml_find(*cib, "self::*[status][configuration/constraints]")) {
        return kmr_ctl_fail(-EACCES, "this user cannot read the whole CIB");
    }
    /* One stop can be the reason for another in the next transition. */
    for (unsigned i = 0; i < TRANSITIONS_MAX; i++) {
        xmlNode *answer = NULL;

        TRY(simulate(cib, &answer));
        KMR_CTL_APPEND(answers, answer);
        if (!kmr_xml_find(answer, ACTIONS)) {
            break;
        }
        follow_transition(*cib, answer);
    }
    KMR_XML_EACH(instance, answers[0], BEFORE "//resource") {
        if (!KMR_INFO_FIND(fates, id, kmr_ctl_xml_str(instance, "@id"))) {
            struct kmr_ctl_fate fate = read_fate(answers, instance);

            KMR_CTL_APPEND_COPY(fates, fate);
        }
    }
    *ret_fates = fates;
    return 0;
}

kmr_err kmr_ctl_schedule_get(const xmlNode *cib,
                             struct kmr_ctl_fate ***ret_fates)
{
    /* This replaces only the temporary pointer, so `cib` stays as it is. */
    return kmr_ctl_schedule_settle(&(xmlNode *){ (xmlNode *)cib }, ret_fates);
}

const struct kmr_ctl_fate *kmr_ctl_schedule_fate(struct kmr_ctl_fate **fates,
                                                 const char *id)
{
    static const struct kmr_ctl_fate unknown = { .id = "",
                                                 .from = "",
                                                 .to = "" };
    const struct kmr_ctl_fate *fate = KMR_INFO_FIND(fates, id, id);

    return fate ? fate : &unknown;
}

bool kmr_ctl_schedule_runs(const struct kmr_ctl_fate *fate)
{
    return *fate->to;
}

bool kmr_ctl_schedule_survives(const struct kmr_ctl_fate *fate)
{
    return *fate->to && !fate->restarts;
}

/* ---- The cause ---- */

/* Lists the constraints that restrict, with those that name `id` first. */
static GPtrArray *list_suspects(const xmlNode *cib, const char *id)
{
    const char *parent =
        kmr_ctl_xml_str(cib, "//*[primitive/@id='%s']/@id", id);
    GPtrArray *ids = g_ptr_array_new();

    KMR_XML_EACH(constraint, cib, CONSTRAINTS "/*[" RESTRICTS "]") {
        bool names =
            kmr_xml_findf(constraint,
                          "(@rsc|@then|*/resource_ref/@id)[.='%s' or .='%s']",
                          id, parent);

        g_ptr_array_insert(ids, names ? 0 : -1,
                           (void *)kmr_ctl_xml_str(constraint, "@id"));
    }
    return ids;
}

/*
 * The scheduler gives no reason for a score. So this function bisects for the
 * shortest prefix of the suspects without which the goal is reached. That also
 * finds a cause in a set, a tag, or a chain of other resources.
 */
const char *kmr_ctl_schedule_blame(const xmlNode *cib, const char *id,
                                   kmr_ctl_schedule_goal *goal)
{
    g_autoptr(GPtrArray) ids = list_suspects(cib, id);
    /* Dropping `missed` suspects is too few, and `reached` is enough. */
    unsigned missed = 0, reached = ids->len + 1;

    while (missed + 1 < reached) {
        KMR_CTL_SCRATCH_SCOPE;
        unsigned count = (missed + reached) / 2;
        xmlNode *copy = kmr_ctl_schedule_copy(cib);
        struct kmr_ctl_fate **fates = NULL;

        for (unsigned i = 0; i < count; i++) {
            kmr_xml_drop(kmr_xml_findf(copy, CONSTRAINTS "/*[@id='%s']",
                                       (const char *)ids->pdata[i]));
        }
        if (QUIETLY(kmr_ctl_schedule_get(copy, &fates)) == 0 &&
            goal(kmr_ctl_schedule_fate(fates, id))) {
            reached = count;
        } else {
            missed = count;
        }
    }
    return reached <= ids->len ? ids->pdata[reached - 1] : NULL;
}

/*
 * A resource without stickiness may move whenever another starts or stops. So
 * anything counts, except for VMs in their clones, fence devices, and the ban
 * of a node that only votes.
 */
bool kmr_ctl_schedule_is_entangled(const xmlNode *config)
{
    return kmr_xml_find(
        config,
        "constraints/*[not(@resource-discovery='never' and @rsc-pattern='.*' "
        "and @node)] | resources//primitive[not(@class='stonith' or "
        "(@provider='kemari' and parent::clone))] | crm_config//nvpair["
        "@name='placement-strategy' or @name='symmetric-cluster' or "
        "@name='stop-all-resources' or @name='node-health-strategy']");
}

static bool is_booting(const struct kmr_ctl_fate *fate)
{
    return *fate->to || fate->starts;
}

const char *kmr_ctl_schedule_explain_no_boot(
    const struct kmr_ctl_cluster *cluster, const char *id)
{
    struct kmr_ctl_fate **fates = NULL;

    if (!cluster->cib) {
        return NULL;
    }
    xmlNode *cib = kmr_ctl_schedule_copy(cluster->cib);

    kmr_ctl_schedule_follow(cib, cluster->status);
    if (QUIETLY(kmr_ctl_schedule_get(cib, &fates)) != 0 ||
        is_booting(kmr_ctl_schedule_fate(fates, id))) {
        return NULL;
    }
    const char *constraint = kmr_ctl_schedule_blame(cib, id, is_booting);

    if (!constraint) {
        return "Pacemaker finds no node for it (crm_simulate -Ls)";
    }
    return kmr_ctl_text(
        "the constraint %s holds it back (pcs constraint --full)", constraint);
}
