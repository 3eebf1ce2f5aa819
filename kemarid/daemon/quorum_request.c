/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Previews, logs and applies a force-quorum. See quorum_request.h. */
#include "daemon/quorum_request.h"

#include <string.h>

#include <glib.h>
#include <jansson.h>

#include "common/json_text.h"
#include "core/force_quorum.h"
#include "daemon/audit_log.h"
#include "daemon/broadcast.h"

/* Returns a text to g_free(). */
static char *list_risks(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    GString *text = g_string_new(NULL);
    unsigned known = pair->consensus.online;

    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        const char *node = record->voters[i].node;

        /* Even a node that was fenced may have booted since. */
        if (!kmr_pair_is_online(pair, node)) {
            g_string_append_printf(
                text, "The guest may run twice unless %s is off.\n", node);
            known++;
        }
    }
    if (known < pair->consensus.nodes) {
        g_string_append(text,
                        "Each offline node without a vote must be off, too.\n");
    }
    if (record->replicated && kmr_force_quorum_abandons_peer(pair)) {
        g_string_append_printf(
            text,
            "If the guest went on alone on %s, that work is lost. The"
            " replica there is kept.\n",
            pair->peer_node[0] ? pair->peer_node : "its other node");
    }
    return g_string_free(text, false);
}

/* Returns true if the override may go on, and otherwise refuses `client`. */
static bool may_force(const struct kmr_vm *vm, struct kmr_ipc_client *client,
                      const char *accepted)
{
    g_autofree char *risks = list_risks(&vm->pair), *text = NULL;
    char reason[KMR_REASON_MAX];
    const char *refusal;

    if (!kmr_group_is_complete(&vm->daemon->group)) {
        refusal = "each node that is on needs Corosync and a kemarid that "
                  "responds; see: kemarictl overview";
    } else if (!kmr_force_quorum_is_allowed(&vm->pair, reason)) {
        refusal = reason;
    } else if (accepted && strcmp(accepted, risks) != 0) {
        refusal = "the cluster has just changed; try again";
    } else {
        return true;
    }
    text = g_strconcat("refused: ", refusal, NULL);
    kmr_ipc_reply(client, 1, "", text);
    return false;
}

static void on_logged(struct kmr_vm *vm, struct kmr_ipc_client *client,
                      const char *accepted)
{
    struct kmr_event event = { .type = KMR_EVENT_FORCE_QUORUM,
                               .force_quorum = kmr_audit_log_override(vm) };
    g_autofree char *text = g_strconcat("an operator has forced the quorum on ",
                                        vm->pair.node, NULL);

    if (may_force(vm, client, accepted)) {
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "quorum", "forced", text);
        kmr_vm_step(vm, &event);
        kmr_ipc_reply(client, 0, "", "");
    }
}

void kmr_quorum_request_force(struct kmr_vm *vm, struct kmr_ipc_client *client,
                              const char *accepted)
{
    if (!may_force(vm, client, accepted)) {
        return;
    }
    if (accepted) {
        kmr_audit_log_append(vm, client, "force-quorum", on_logged, accepted);
    } else {
        g_autofree char *risks = list_risks(&vm->pair);
        json_auto_t *preview =
            json_pack("{s:o}", "risks", kmr_json_text(risks));
        g_autofree char *text = json_dumps(preview, JSON_COMPACT);

        kmr_ipc_reply(client, 0, text, "");
    }
}
