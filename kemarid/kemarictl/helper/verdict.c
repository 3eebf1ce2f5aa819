/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Decides what a demote or a stop means for the guest. See verdict.h, and the
 * table under "Demote and stop" in docs/design/failover.md.
 *
 * A guest ends only on evidence of a request. Without any, it leaves if
 * Pacemaker wants it elsewhere, and otherwise it stays. Pacemaker takes a guest
 * that has stayed for stopped, and sends no further action. So kemarid repeats
 * the question meanwhile, without an action.
 *
 * The last function parses the arguments into a struct question. Then decide()
 * looks for a request that ends the guest, and otherwise applies the rules for
 * a promotable or a non-promotable VM, of which the first that matches wins.
 */
#include "kemarictl/helper/verdict.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "common/ipc.h"
#include "core/guest_end.h"
#include "core/ocf.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib_intent.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cluster.h"

#define TOOL_TIMEOUT_MS 20000u
/*
 * Pacemaker gives up its shutdown after 20 minutes (shutdown-escalation), and
 * then the node is fenced. A clean shutdown of the guest is better than that.
 */
#define SHUTDOWN_WAIT_S 900

#define prop kmr_ctl_cib_prop

struct question {
    bool by_pacemaker; /* It demotes or stops; otherwise kemarid asks. */
    bool demotes, promotable;
    const char *config, *disks; /* the instance's parameters, or "" */
    /* These have node names from Pacemaker's notification, between spaces. */
    const char *to_start, *to_stop, *to_promote, *promoted, *unpromoted;

    const xmlNode *cib;
    const xmlNode *node;      /* the local one */
    const xmlNode *primitive; /* the VM's, or NULL if it is deleted */
    GArray *requirements;     /* the resources that it needs (cib_intent.h) */
    bool quorate;
};

/* ---- Pacemaker's plan, from the node lists of its notifications ---- */

static bool is_listed(const char *list, const xmlNode *node)
{
    g_auto(GStrv) names = g_strsplit(list, " ", -1);

    return g_strv_contains((const char *const *)names, prop(node, "uname"));
}

static bool promotes_another(const struct question *q)
{
    return q->to_promote[0] != '\0' && !is_listed(q->to_promote, q->node);
}

/* Returns true if another node has an instance after this transition. */
static bool others_stay(const struct question *q)
{
    KMR_CTL_EACH_CHILD(node, q->node->parent) {
        bool is_active =
            is_listed(q->unpromoted, node) || is_listed(q->promoted, node);
        bool stays = is_active && !is_listed(q->to_stop, node);

        if (node != q->node && (stays || is_listed(q->to_start, node))) {
            return true;
        }
    }
    return false;
}

/* Returns false only if it is known that no node can take the guest. */
static bool may_leave(const struct question *q)
{
    bool knows_plan = q->to_stop[0] != '\0';

    return q->promotable && q->quorate && (!knows_plan || others_stay(q));
}

/* ---- Requests ---- */

static const struct kmr_ctl_requirement *requirement(const struct question *q,
                                                     unsigned i)
{
    return &g_array_index(q->requirements, struct kmr_ctl_requirement, i);
}

static bool is_online(const xmlNode *node)
{
    const char *crmd = prop(kmr_ctl_intent_node_state(node), "crmd");

    /* Since Pacemaker 2.1.7, the value is a time. */
    return strcmp(crmd, "online") == 0 || g_ascii_strtoll(crmd, NULL, 10) > 0;
}

/*
 * A node's shutdown ends the guest if all online nodes shut down, if no other
 * can take the guest, or if none has done so in time.
 */
static enum kmr_end shutdown_request(const struct question *q)
{
    gint64 since = kmr_ctl_intent_shutdown_time(q->node);
    bool all_shut_down = true;

    if (since <= 0) {
        return KMR_END_NONE;
    }
    KMR_CTL_EACH_CHILD(node, q->node->parent) {
        all_shut_down &=
            !is_online(node) || kmr_ctl_intent_shutdown_time(node) > 0;
    }
    if (all_shut_down) {
        return KMR_END_CLUSTER_SHUTDOWN;
    }
    if ((q->by_pacemaker && !may_leave(q)) ||
        g_get_real_time() / G_USEC_PER_SEC > since + SHUTDOWN_WAIT_S) {
        return KMR_END_NODE_SHUTDOWN;
    }
    return KMR_END_NONE;
}

/*
 * If Pacemaker stops resources for lack of quorum, it also stops booth. Then
 * nothing revokes the ticket here when another site acquires it.
 */
static bool ticket_lapses(const struct question *q)
{
    gint64 expiry = kmr_ctl_intent_ticket_expiry(q->primitive);

    return !q->quorate && expiry != 0 &&
           (q->by_pacemaker || expiry <= g_get_real_time() / G_USEC_PER_SEC);
}

/* Returns the request that ends the guest, or KMR_END_NONE. */
static enum kmr_end end_request(const struct question *q)
{
    enum kmr_end end = kmr_ctl_intent_end(q->primitive, q->promotable);

    if (end != KMR_END_NONE) {
        return end;
    }
    if (ticket_lapses(q)) {
        return KMR_END_TICKET;
    }
    for (unsigned i = 0; i < q->requirements->len; i++) {
        const struct kmr_ctl_requirement *each = requirement(q, i);

        if (!kmr_ctl_intent_is_unmanaged(each->primitive, q->node) &&
            kmr_ctl_intent_end(each->primitive, each->promoted) !=
                KMR_END_NONE) {
            return KMR_END_DEPENDENCY;
        }
    }
    return shutdown_request(q);
}

/* Returns true if `primitive` is banned from this node, or is moved away. */
static bool must_move(const struct question *q, const xmlNode *primitive,
                      bool promoted)
{
    return kmr_ctl_intent_excludes(primitive, promoted, q->node) ||
           (!q->promotable && kmr_ctl_intent_moves_from(primitive, q->node));
}

/*
 * Returns true if an administrator wants the guest off this node, or a resource
 * that it must run with. Another VM's move does not count.
 */
static bool is_sent_away(const struct question *q)
{
    for (unsigned i = 0; i < q->requirements->len; i++) {
        const struct kmr_ctl_requirement *each = requirement(q, i);

        if (each->colocated && !each->is_vms &&
            must_move(q, each->primitive, each->promoted)) {
            return true;
        }
    }
    return kmr_ctl_intent_shutdown_time(q->node) > 0 ||
           must_move(q, q->primitive, q->promotable);
}

/* The promotion score tells whether `node` has the guest or its standby. */
static bool has_score(const struct question *q, const xmlNode *node, int score)
{
    return kmr_xml_findf(kmr_ctl_intent_node_state(node),
                         ".//nvpair[@name='master-%s'][@value=%d]",
                         prop(q->primitive, "id"), score) != NULL;
}

/* Returns true if a node that may run the guest has the standby. */
static bool has_eligible_standby(const struct question *q)
{
    KMR_CTL_EACH_CHILD(node, q->node->parent) {
        if (has_score(q, node, KMR_SCORE_SYNCHRONIZED) &&
            !kmr_ctl_intent_excludes(q->primitive, true, node)) {
            return true;
        }
    }
    return false;
}

/* Whoever asks for a live migration has not asked for a reboot. */
static bool migration_has_failed(const struct question *q)
{
    return kmr_xml_findf(q->cib,
                         "status//lrm_resource[@id='%s']/lrm_rsc_op"
                         "[starts-with(@operation, 'migrate_')][@rc-code!=0]",
                         prop(q->primitive, "id")) != NULL;
}

/* Resolves the alias and the default of the parameter `disks`. */
static const char *disk_mode(const char *value)
{
    if (strcmp(value, "own") == 0) {
        return "replicated";
    }
    return *value ? value : "shared";
}

/* This follows the agent's check_parameters(). */
static bool could_boot(const char *config, const char *disks,
                       const char *origin)
{
    return (strcmp(disks, "shared") == 0 || strcmp(disks, "reserved") == 0 ||
            (strcmp(disks, "replicated") == 0 && origin[0] != '\0')) &&
           config[0] == '/' && access(config, R_OK) == 0;
}

/*
 * Returns true if `config` or `disks` has a new value, with which the VM could
 * boot. A stop gets the old values, with which the resource was started.
 */
static bool is_reconfigured(const struct question *q)
{
    const char *set = "instance_attributes";
    const char *config = kmr_ctl_cib_value(q->primitive, set, "config", NULL);
    const char *disks = kmr_ctl_cib_value(q->primitive, set, "disks", NULL);

    /* With rules or a template, the value for this node is not known. */
    if (config[0] == '\0' || q->config[0] == '\0' ||
        kmr_xml_find(q->primitive, "@template | instance_attributes/rule")) {
        return false;
    }
    bool has_changed = strcmp(config, q->config) != 0 ||
                       strcmp(disk_mode(disks), disk_mode(q->disks)) != 0;

    /* A typo is no request to end the guest. */
    return has_changed &&
           could_boot(config, disk_mode(disks),
                      kmr_ctl_cib_value(q->primitive, set, "origin", NULL));
}

/* ---- Storage ---- */

static bool is_storage(const xmlNode *primitive)
{
    static const char *const agents[] = {
        "Filesystem", "LVM", "LVM-activate", "ZFS",   "crypt", "drbd",
        "iscsi",      "rbd", "mdraid",       "Raid1", NULL,
    };

    return g_strv_contains(agents, prop(primitive, "type"));
}

/* Returns the scheduler's transition graph, or NULL. */
static xmlDoc *simulate_transition(const struct question *q)
{
    g_autofree char *path = NULL;
    int fd = g_file_open_tmp("kemari-graph-XXXXXX", &path, NULL);
    g_autofree char *text = kmr_xml_dump(q->cib->doc, "UTF-8");
    xmlDoc *graph = NULL;

    if (fd < 0) {
        return NULL;
    }
    if (QUIETLY(kmr_ctl_program_run(KMR_ARGV("crm_simulate", "--xml-pipe",
                                             "--quiet", "--save-graph", path),
                                    text, TOOL_TIMEOUT_MS, NULL)) == 0) {
        graph = kmr_xml_read_file(path);
    }
    unlink(path);
    close(fd);
    return graph;
}

/*
 * Returns true if Pacemaker goes on to stop storage that the VM requires. That
 * agent would kill QEMU, or fail and have the node fenced.
 */
static bool loses_storage(const struct question *q)
{
    g_autoptr(xmlDoc) graph = NULL;

    for (unsigned i = 0; q->by_pacemaker && i < q->requirements->len; i++) {
        const struct kmr_ctl_requirement *each = requirement(q, i);

        if (each->is_vms || !is_storage(each->primitive)) {
            continue;
        }
        if (!graph) {
            graph = simulate_transition(q);
        }
        if (!graph) {
            return false;
        }
        if (kmr_xml_findf(xmlDocGetRootElement(graph),
                          "synapse/action_set/rsc_op[@on_node_uuid='%s']"
                          "[primitive/@id='%s'][@operation='stop' or "
                          "(@operation='demote' and %d)]",
                          prop(q->node, "id"), prop(each->primitive, "id"),
                          each->promoted)) {
            return true;
        }
    }
    return false;
}

/* ---- The verdict ---- */

static bool boots_elsewhere(const struct question *q)
{
    g_autoptr(xmlDoc) graph = simulate_transition(q);

    return kmr_xml_findf(xmlDocGetRootElement(graph),
                         "synapse/action_set/rsc_op[@on_node_uuid!='%s']"
                         "[primitive/@id='%s'][@operation='start']",
                         prop(q->node, "id"), prop(q->primitive, "id")) != NULL;
}

static const char *decide_nonpromotable(const struct question *q)
{
    if (!q->by_pacemaker) {
        return "stay";
    }
    if (is_reconfigured(q)) {
        return kmr_end_word(KMR_END_RECONFIGURED);
    }
    if (is_sent_away(q) && !migration_has_failed(q) && boots_elsewhere(q)) {
        return kmr_end_word(KMR_END_RELOCATED);
    }
    if (loses_storage(q)) {
        return kmr_end_word(KMR_END_STORAGE);
    }
    return is_sent_away(q) || migration_has_failed(q) ? "leave" : "stay";
}

static const char *decide_promotable(const struct question *q)
{
    bool restarts = is_listed(q->to_start, q->node);
    bool stays_stopped = is_listed(q->to_stop, q->node) && !restarts;

    if (q->quorate && q->demotes && promotes_another(q)) {
        return "leave";
    }
    if (q->by_pacemaker && is_reconfigured(q)) {
        return kmr_end_word(KMR_END_RECONFIGURED);
    }
    if (loses_storage(q)) {
        return may_leave(q) ? "leave" : kmr_end_word(KMR_END_STORAGE);
    }
    /* Without quorum no guest can move, and a standby may be its last copy. */
    if (!q->quorate || (restarts && !q->demotes)) {
        return "stay";
    }
    /* Between two banned nodes, a guest would be handed over forever. */
    if (!q->by_pacemaker && has_score(q, q->node, KMR_SCORE_OWNER) &&
        !has_eligible_standby(q)) {
        return "stay";
    }
    return is_sent_away(q) || (stays_stopped && others_stay(q)) ? "leave"
                                                                : "stay";
}

/* The CIB of a node that has yet to join may be outdated. */
static bool has_joined(const struct question *q)
{
    return prop(q->cib, "dc-uuid")[0] != '\0' &&
           kmr_xml_prop_is(kmr_ctl_intent_node_state(q->node), "join",
                           "member");
}

static const char *decide(struct question *q)
{
    g_autoptr(GArray) requirements = NULL;
    enum kmr_end end;

    if (!q->by_pacemaker &&
        (kmr_ctl_intent_is_unmanaged(q->primitive, q->node) ||
         !has_joined(q))) {
        return "stay";
    }
    if (!q->primitive) {
        return kmr_end_word(KMR_END_DELETED);
    }
    q->requirements = requirements = kmr_ctl_intent_requirements(q->primitive);
    end = end_request(q);
    if (end != KMR_END_NONE) {
        return kmr_end_word(end);
    }
    return q->promotable ? decide_promotable(q) : decide_nonpromotable(q);
}

const char *kmr_ctl_verdict(int argc, const char *const *argv)
{
    const char *action = kmr_ipc_value(argc, argv, "action");
    struct question q = {
        .by_pacemaker = action[0] != '\0',
        .demotes = strcmp(action, "demote") == 0,
        .promotable = strcmp(kmr_ipc_value(argc, argv, "promotable"), "0") != 0,
        .config = kmr_ipc_value(argc, argv, "config"),
        .disks = kmr_ipc_value(argc, argv, "disks"),
        .to_start = kmr_ipc_value(argc, argv, "start-nodes"),
        .to_stop = kmr_ipc_value(argc, argv, "stop-nodes"),
        .to_promote = kmr_ipc_value(argc, argv, "promote-nodes"),
        .promoted = kmr_ipc_value(argc, argv, "promoted-nodes"),
        .unpromoted = kmr_ipc_value(argc, argv, "unpromoted-nodes"),
    };
    const char *node = kmr_ipc_value(argc, argv, "node");
    const char *instance = kmr_ipc_value(argc, argv, "resource");
    /* A clone's instance is named like "vm0:1". */
    g_autofree char *resource = g_strndup(instance, strcspn(instance, ":"));
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {
        .timeout_ms = TOOL_TIMEOUT_MS
    };

    if (resource[0] == '\0' || strchr(resource, '\'') || strchr(node, '\'')) {
        (void)kmr_ctl_fail(-EINVAL, "invalid resource or node");
        return NULL;
    }
    if (kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CIB) != 0) {
        return NULL;
    }
    q.cib = cluster.cib;
    q.node =
        kmr_xml_findf(q.cib, "configuration/nodes/node[@uname='%s']", node);
    if (!q.node) {
        (void)kmr_ctl_fail(-ENOENT, "the CIB has no node %s", node);
        return NULL;
    }
    q.primitive = kmr_ctl_cib_primitive(cluster.config, resource);
    q.quorate = !kmr_ctl_cib_is_false(prop(q.cib, "have-quorum"));
    return decide(&q);
}
