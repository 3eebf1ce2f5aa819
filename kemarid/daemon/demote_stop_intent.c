/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Pacemaker does not tell an agent why it demotes or stops an instance. But
 * Kemari has to know whether to hand the guest over or to shut it down. This
 * file infers the intent from these arguments of the agent:
 *
 *   start-nodes, stop-nodes, promote-nodes
 *       The nodes on which the current transition runs that action.
 *   promoted-nodes, unpromoted-nodes
 *       The nodes that have an instance in that role.
 *   ends   Set if the resource is disabled or deleted.
 *   moves  Set if the promoted role is banned from this node.
 *   waits  Set if this node is in standby mode and another node is not.
 *
 * The node lists are empty unless the clone has notify=true.
 */
#include "daemon/demote_stop_intent.h"

#include <stdio.h>
#include <string.h>

#include "common/ipc.h"

static bool list_contains(const char *list, const char *name)
{
    size_t len = strlen(name);

    for (const char *at = list; *at; at += strspn(at, " ")) {
        size_t next = strcspn(at, " ");

        if (next == len && memcmp(at, name, len) == 0) {
            return true;
        }
        at += next;
    }
    return false;
}

/*
 * Returns true if `list` has a node that is neither `self` nor in `excluded`.
 */
static bool has_other_node(const char *list, const char *self,
                           const char *excluded)
{
    char copy[1024];
    char *rest = NULL;

    snprintf(copy, sizeof(copy), "%s", list);
    for (char *name = strtok_r(copy, " ", &rest); name;
         name = strtok_r(NULL, " ", &rest)) {
        if (strcmp(name, self) != 0 && !list_contains(excluded, name)) {
            return true;
        }
    }
    return false;
}

bool kmr_action_intent_others_stay(const struct kmr_daemon *daemon, int argc,
                                   const char *const *argv)
{
    const char *self = daemon->config.node_name;
    const char *stopping = kmr_ipc_value(argc, argv, "stop-nodes");

    /*
     * Another node may take the guest if:
     * - Pacemaker has sent no node lists, so nothing is known;
     * - this node is being drained, and another node is available; or
     * - another node has or gets an instance that is not being stopped.
     */
    return stopping[0] == '\0' ||
           kmr_ipc_value(argc, argv, "waits")[0] != '\0' ||
           has_other_node(kmr_ipc_value(argc, argv, "start-nodes"), self,
                          stopping) ||
           has_other_node(kmr_ipc_value(argc, argv, "unpromoted-nodes"), self,
                          stopping) ||
           has_other_node(kmr_ipc_value(argc, argv, "promoted-nodes"), self,
                          stopping);
}

/*
 * Returns true if this node is being drained or is banned, while other nodes
 * keep their instances. Pacemaker may then promote no node, because no standby
 * is in sync yet. In contrast, a demote that should leave the guest running
 * nowhere stops no instance.
 */
static bool is_leaving(const struct kmr_daemon *daemon, int argc,
                       const char *const *argv)
{
    const char *stopping = kmr_ipc_value(argc, argv, "stop-nodes");
    bool has_node_lists =
        stopping[0] != '\0' ||
        kmr_ipc_value(argc, argv, "promoted-nodes")[0] != '\0';

    /* Without node lists, this node is assumed to leave. */
    return (!has_node_lists ||
            list_contains(stopping, daemon->config.node_name) ||
            kmr_ipc_value(argc, argv, "moves")[0] != '\0') &&
           kmr_action_intent_others_stay(daemon, argc, argv);
}

/*
 * Returns true if Pacemaker restarts this instance for parameters that only a
 * boot can apply. It does not restart an instance whose last action was a
 * demote. So after a handover the standby stays, and is_leaving() would wrongly
 * conclude that the guest should move.
 */
static bool is_reconfigured(const struct kmr_vm *vm, int argc,
                            const char *const *argv)
{
    const char *disks = kmr_ipc_value(argc, argv, "disks");

    /*
     * The instance starts here again, with another XML path or disk mode. `vm`
     * still has the parameters that it was started with.
     */
    return list_contains(kmr_ipc_value(argc, argv, "start-nodes"),
                         vm->daemon->config.node_name) &&
           (strcmp(kmr_ipc_value(argc, argv, "config"), vm->xml_path) != 0 ||
            kmr_action_intent_is_replicated(argc, argv) !=
                vm->pair.disks.replicated ||
            (strcmp(disks, "reserved") == 0) != vm->pair.disks.reserved);
}

bool kmr_action_intent_is_handover(const struct kmr_vm *vm, int argc,
                                   const char *const *argv)
{
    /*
     * The guest moves if Pacemaker promotes another node. It also moves if this
     * node is leaving, unless the resource is being disabled or restarted with
     * new parameters.
     */
    return has_other_node(kmr_ipc_value(argc, argv, "promote-nodes"),
                          vm->daemon->config.node_name, "") ||
           (kmr_ipc_value(argc, argv, "ends")[0] == '\0' &&
            !is_reconfigured(vm, argc, argv) &&
            is_leaving(vm->daemon, argc, argv));
}

bool kmr_action_intent_is_drain(const struct kmr_daemon *daemon, int argc,
                                const char *const *argv)
{
    const char *self = daemon->config.node_name;

    return list_contains(kmr_ipc_value(argc, argv, "stop-nodes"), self) &&
           !list_contains(kmr_ipc_value(argc, argv, "start-nodes"), self);
}

bool kmr_action_intent_is_replicated(int argc, const char *const *argv)
{
    const char *disks = kmr_ipc_value(argc, argv, "disks");

    return strcmp(disks, "replicated") == 0 || strcmp(disks, "own") == 0;
}
