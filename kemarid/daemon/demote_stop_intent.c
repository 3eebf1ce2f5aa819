/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Turns the agent's arguments for a demote or a stop into an event. The verdict
 * among them comes from kemarictl/helper/verdict.h.
 */
#include "daemon/demote_stop_intent.h"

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
 * Returns true if the action has parameters that only a boot can apply. `vm`
 * still has those with which it was started.
 */
static bool is_reconfigured(const struct kmr_vm *vm, int argc,
                            const char *const *argv)
{
    const char *config = kmr_ipc_value(argc, argv, "config");
    const char *disks = kmr_ipc_value(argc, argv, "disks");

    return config[0] != '\0' && vm->xml_path[0] != '\0' &&
           list_contains(kmr_ipc_value(argc, argv, "start-nodes"),
                         vm->daemon->config.node_name) &&
           (strcmp(config, vm->xml_path) != 0 ||
            (strcmp(disks, "replicated") == 0) != vm->pair.disks.replicated ||
            (strcmp(disks, "reserved") == 0) != vm->pair.disks.reserved);
}

void kmr_action_intent_to_event(const struct kmr_vm *vm, int argc,
                                const char *const *argv,
                                struct kmr_event *event)
{
    const char *verdict = kmr_ipc_value(argc, argv, "verdict");
    /* Only an action that a person runs outside Pacemaker has no verdict. */
    bool by_hand = verdict[0] == '\0';
    bool hand_over = by_hand || strcmp(verdict, "leave") == 0;
    enum kmr_end end = by_hand ? KMR_END_BY_HAND : kmr_end_parse(verdict);

    if (!hand_over && end == KMR_END_NONE && is_reconfigured(vm, argc, argv)) {
        end = KMR_END_RECONFIGURED;
    }
    if (event->type == KMR_EVENT_DEMOTE) {
        event->demote.hand_over = hand_over;
        event->demote.end = end;
    } else {
        event->stop.hand_over = hand_over;
        event->stop.end = end;
    }
}

bool kmr_action_intent_is_drain(const struct kmr_daemon *daemon, int argc,
                                const char *const *argv)
{
    const char *self = daemon->config.node_name;

    return list_contains(kmr_ipc_value(argc, argv, "stop-nodes"), self) &&
           !list_contains(kmr_ipc_value(argc, argv, "start-nodes"), self);
}
