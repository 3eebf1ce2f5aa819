/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <stdio.h>
#include <string.h>

/* What Pacemaker is about, by what it tells the agent of other nodes. */

static bool has_word(const char *list, const char *word)
{
    size_t len = strlen(word);

    for (const char *at = list; *at; at += strspn(at, " ")) {
        size_t next = strcspn(at, " ");

        if (next == len && memcmp(at, word, len) == 0) {
            return true;
        }
        at += next;
    }
    return false;
}

/* Does `list` name another node than ours that is not in `but`? */
static bool names_another(const char *list, const char *self, const char *but)
{
    char copy[1024];
    char *rest = NULL;

    snprintf(copy, sizeof(copy), "%s", list);
    for (char *name = strtok_r(copy, " ", &rest); name;
         name = strtok_r(NULL, " ", &rest)) {
        if (strcmp(name, self) != 0 && !has_word(but, name)) {
            return true;
        }
    }
    return false;
}

/* Do instances on other nodes stay, or start? Where Pacemaker does not say
 * (no notify=true), the core waits and sees. */
bool kmr_action_intent_others_stay(const struct kmr_daemon *shell, int argc,
                                   const char *const *argv)
{
    const char *self = shell->config.node_name;
    const char *going = kmr_ipc_value(argc, argv, "stop-nodes");

    return going[0] == '\0' || kmr_ipc_value(argc, argv, "waits")[0] != '\0' ||
           names_another(kmr_ipc_value(argc, argv, "start-nodes"), self,
                         going) ||
           names_another(kmr_ipc_value(argc, argv, "unpromoted-nodes"), self,
                         going) ||
           names_another(kmr_ipc_value(argc, argv, "promoted-nodes"), self,
                         going);
}

/* Pacemaker may promote nobody because no standby is in step yet. Is the guest
 * to leave this node, which is emptied or banned, while others keep their
 * instances? A demote of a guest that is to run nowhere stops no instance. */
static bool is_leaving(const struct kmr_daemon *shell, int argc,
                       const char *const *argv)
{
    const char *going = kmr_ipc_value(argc, argv, "stop-nodes");
    bool is_told = going[0] != '\0' ||
                   kmr_ipc_value(argc, argv, "promoted-nodes")[0] != '\0';

    return (!is_told || has_word(going, shell->config.node_name) ||
            kmr_ipc_value(argc, argv, "moves")[0] != '\0') &&
           kmr_action_intent_others_stay(shell, argc, argv);
}

/*
 * Pacemaker restarts this instance for parameters that only a boot can apply.
 * It does not restart an instance whose last action was a demote. So after a
 * handover the standby stays, and the guest seems to be leaving this node.
 */
static bool is_reconfigured(const struct kmr_vm *vm, int argc,
                            const char *const *argv)
{
    const char *disks = kmr_ipc_value(argc, argv, "disks");

    return has_word(kmr_ipc_value(argc, argv, "start-nodes"),
                    vm->shell->config.node_name) &&
           (strcmp(kmr_ipc_value(argc, argv, "config"), vm->config) != 0 ||
            (strcmp(disks, "own") == 0) != vm->pair.disks.replicated ||
            (strcmp(disks, "reserved") == 0) != vm->pair.disks.reserved);
}

bool kmr_action_intent_is_handover(const struct kmr_vm *vm, int argc,
                                   const char *const *argv)
{
    return names_another(kmr_ipc_value(argc, argv, "promote-nodes"),
                         vm->shell->config.node_name, "") ||
           (kmr_ipc_value(argc, argv, "ends")[0] == '\0' &&
            !is_reconfigured(vm, argc, argv) &&
            is_leaving(vm->shell, argc, argv));
}
