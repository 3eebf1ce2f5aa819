/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/text.h"

/* What only an operator asks for; moving a VM waits, and is in request.c. */

#define LACKS_MAX 2048

/* What ends a guest or a node, starts a domain from a file, or overrules what
 * the kemarids have agreed. */
bool kmr_operator_needs_root(int argc, const char *const *argv)
{
    static const char *const words[] = { "resource",   "hardware", "takeover",
                                         "force-boot", "discard",  "recording",
                                         "evacuate" };
    const char *what = argc > 0 ? argv[0] : "";

    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (strcmp(what, words[i]) == 0) {
            return true;
        }
    }
    if (strcmp(what, "verify") == 0) {
        return argc > 2 && strcmp(argv[2], "repair") == 0;
    }
    if (strcmp(what, "fence") != 0) {
        return false;
    }
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--list") == 0 ||
            strcmp(argv[i], "--status") == 0) {
            return false; /* nobody is fenced then */
        }
    }
    return true;
}

/*
 * What Pacemaker asks for when a node goes down. In maintenance mode it does
 * not, and libvirt would end the guests.
 */
void kmr_operator_evacuate(struct kmr_daemon *shell,
                           struct kmr_ipc_client *client)
{
    char text[KMR_REASON_MAX] = "";

    for (unsigned i = 0; i < shell->vm_count; i++) {
        struct kmr_vm *vm = shell->vms[i];
        struct kmr_event event = { .type = KMR_EVENT_STOP,
                                   .stop.hand_over = true };

        if (!kmr_phase_has_qemu(vm->pair.phase)) {
            continue;
        }
        if (vm->pair.want != KMR_WANT_STOPPED) {
            kmr_vm_step(vm, &event);
        }
        kmr_text_add(text, sizeof(text), text[0] ? " " : "still here: ");
        kmr_text_add(text, sizeof(text), vm->pair.vm);
    }
    kmr_ipc_reply(client, text[0] ? 1 : 0, "", text);
}

void kmr_operator_recording(struct kmr_daemon *shell,
                            struct kmr_ipc_client *client)
{
    int err = kmr_recorder_write(shell->recorder, KMR_RECORDING);

    kmr_ipc_reply(client, err ? 1 : 0, err ? "" : KMR_RECORDING "\n",
                  err ? strerror(-err) : "");
}

static void lacks(char *text, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* One line more: what is missing, and the command that helps. */
static void lacks(char *text, const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;

    if (used > 0 && used + 1 < LACKS_MAX) {
        text[used++] = '\n';
    }
    va_start(args, format);
    vsnprintf(text + used, LACKS_MAX - used, format, args);
    va_end(args);
}

static void lacks_nodes(const struct kmr_daemon *shell, char *text)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &shell->group.members[i];

        if (node->nodeid == 0 || !node->present || node->reported) {
            continue;
        }
        if (node->name[0] != '\0') {
            lacks(text, "the kemarid on %s has not reported yet", node->name);
        } else {
            lacks(text,
                  "the kemarid on node %u has not reported yet; if that lasts, "
                  "it is of another version: kemarid -V there",
                  node->nodeid);
        }
    }
}

/* NULL: its kemarid has said nothing of it yet. */
static json_t *node_health(const char *name,
                           const struct kmr_node_health *health)
{
    static const struct kmr_node_health unheard = { .sources = "{}" };
    json_t *last = json_array(), *sources = json_array();
    json_t *states, *state;
    const char *source;

    if (!health) {
        health = &unheard;
    }
    for (unsigned i = 0; i < health->count; i++) {
        const struct kmr_health_log_entry *said = &health->log[i];
        char when[64];

        kmr_eventlog_format_time(said->time_us, when, sizeof(when));
        json_array_append_new(
            last,
            json_pack("{s:s, s:s, s:s, s:o, s:o}", "time", when, "verdict",
                      kmr_verdict_text((enum kmr_verdict)said->verdict),
                      "health", kmr_color_text((enum kmr_color)said->color),
                      "scope", kmr_json_text(said->scope), "reason",
                      kmr_json_text(said->reason)));
    }
    states = json_loads(health->sources, 0, NULL); /* a peer's text */
    json_object_foreach(states, source, state) {
        json_array_append_new(sources, json_pack("{s:s, s:O}", "name", source,
                                                 "state", state));
    }
    json_decref(states);
    return json_pack("{s:o, s:s, s:o, s:s, s:o, s:I, s:I, s:I, s:I, s:o, s:o}",
                     "node", kmr_json_text(name), "health",
                     kmr_color_text((enum kmr_color)health->color), "reason",
                     kmr_json_text(health->reason), "watched",
                     health == &unheard
                         ? "not heard"
                         : kmr_mced_text((enum kmr_mced)health->mced),
                     "sources", sources, "lost", (json_int_t)health->lost,
                     "reports", (json_int_t)health->reports, "moves",
                     (json_int_t)health->moves, "memory_failures",
                     (json_int_t)health->memory_failures, "last", last,
                     "replication_address",
                     kmr_json_text(health->replication_address));
}

static char *health_json(struct kmr_daemon *shell)
{
    json_t *nodes = json_array();
    json_t *top;
    char *result;

    json_array_append_new(nodes, node_health(shell->config.node_name,
                                             kmr_host_health_get(shell, -1)));
    for (int i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &shell->group.members[i];

        if (node->nodeid && node->present &&
            node->nodeid != shell->group.nodeid) {
            json_array_append_new(nodes,
                                  node_health(node->name,
                                              kmr_host_health_get(shell, i)));
        }
    }
    top =
        json_pack("{s:o, s:o, s:b, s:b, s:b, s:b, s:b, s:o}", "node",
                  kmr_json_text(shell->config.node_name), "replication_address",
                  kmr_json_text(shell->config.replication_address), "corosync",
                  shell->group.joined, "quorate", shell->group.quorate,
                  "all_heard", shell->group.synced, "libvirt",
                  kmr_virt_is_connected(), "fencer", shell->fence_up, "nodes",
                  nodes);
    result = json_dumps(top, JSON_COMPACT);
    json_decref(top);
    return result;
}

void kmr_health_query_reply(struct kmr_daemon *shell,
                            struct kmr_ipc_client *client)
{
    char *json = health_json(shell);
    char text[LACKS_MAX] = "";
    bool virt = kmr_virt_is_connected();
    bool good = shell->group.joined && shell->group.quorate &&
                shell->group.synced && virt && shell->fence_up;

    if (shell->barred) {
        lacks(text, "this node was fenced: nothing starts here until it boots "
                    "again");
    } else if (!shell->group.joined) {
        lacks(text, KMR_TEXT_NO_CLUSTER);
    } else if (!shell->group.quorate) {
        lacks(text, KMR_TEXT_NO_QUORUM);
    }
    lacks_nodes(shell, text);
    if (!virt) {
        lacks(text, "libvirtd does not answer: systemctl restart libvirtd");
    }
    if (!shell->fence_up && shell->group.joined) {
        lacks(text, "Pacemaker's fencer does not answer: pcs cluster start");
    }
    if (!shell->group.synced && text[0] == '\0') {
        lacks(text, "the kemarids are still getting to know each other");
    }
    kmr_ipc_reply(client, good ? 0 : 1, json ? json : "", text);
    free(json);
}
