/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Simulates the hosts of three VMs for component/test_scheduler.py, in which
 * Pacemaker's real scheduler decides. This program answers on kemarid's socket,
 * so that the real resource agent can run a demote or a stop.
 *
 * Each line on stdin is a command for execute(). The answer is the log
 * of the VMs, and then one line of JSON with a result code and the state.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "common/ipc.h"
#include "common/loop.h"
#include "core/ocf.h"
#include "core/text.h"
#include "core/verdict.h"
#include "daemon/demote_stop_intent.h"
#include "receive.h"
#include "trace.h"
#include "world.h"

#define VMS 3
#define NODES 3
#define POLL_MS 50
#define TIMEOUT_MS 20000u /* of each action, in virtual time */

static struct sim vms[VMS];
static struct sim *vm; /* the VM of the current command */
static unsigned node;  /* its node */

static void print_log(const char *line)
{
    printf("%d %s\n", (int)(vm - vms), line);
}

/* ---- Actions, as in daemon/resource_action.c and pending_request.c ---- */

static int await(int (*result)(const struct kmr_pair *, char *), bool reports)
{
    struct kmr_event timeout = { .type = KMR_EVENT_HANDOVER_TIMEOUT };
    const struct kmr_pair *pair = &vm->node[node].pair;
    char reason[KMR_REASON_MAX];

    for (unsigned ms = 0; ms < TIMEOUT_MS; ms += POLL_MS) {
        int code = result(pair, reason);

        if (code != KMR_OCF_PENDING) {
            return code;
        }
        if (ms >= TIMEOUT_MS / 2 && kmr_pair_handover_pending(pair)) {
            if (reports) {
                return KMR_OCF_STILL_HERE;
            }
            sim_daemon_step(vm, node, &timeout);
        }
        sim_scheduler_run(vm, POLL_MS);
    }
    return result == kmr_ocf_promote ? kmr_ocf_promote_timed_out(pair)
                                     : KMR_OCF_ERR_GENERIC;
}

/* Fills in a demote or a stop from the agent's arguments. */
static void decide(int argc, const char *const *argv, struct kmr_event *event)
{
    static struct kmr_daemon daemon;
    static struct kmr_vm entry = { .daemon = &daemon };

    entry.pair = vm->node[node].pair;
    g_strlcpy(daemon.config.node_name, vm->node[node].name, KMR_NODE_MAX);
    g_strlcpy(entry.xml_path, kmr_ipc_value(argc, argv, "config"),
              sizeof(entry.xml_path));
    kmr_action_intent_to_event(&entry, argc, argv, event);
}

static int release(bool stops, int argc, const char *const *argv)
{
    struct kmr_event event = { .type =
                                   stops ? KMR_EVENT_STOP : KMR_EVENT_DEMOTE };

    decide(argc, argv, &event);
    sim_daemon_step(vm, node, &event);
    return await(stops ? kmr_ocf_stop : kmr_ocf_demote,
                 !strcmp(kmr_ipc_value(argc, argv, "if-stuck"), "report"));
}

static void on_request(struct kmr_ipc_client *client, int argc,
                       const char *const *argv, void *user)
{
    bool stops = argc > 1 && strcmp(argv[1], "stop") == 0;

    (void)user;
    if (stops || (argc > 1 && strcmp(argv[1], "demote") == 0)) {
        kmr_ipc_reply(client, release(stops, argc, argv), "", "simulated");
    } else if (argc > 0 && strcmp(argv[0], "status") == 0) {
        kmr_ipc_reply(client, 0, "{\"members\":[],\"pairs\":[]}", "");
    } else {
        kmr_ipc_reply(client, 1, "", "this request is not simulated");
    }
}

/* ---- The commands ---- */

static void init(bool replicated)
{
    sim_world_init(vm, NODES, 1, SIM_PROMOTABLE);
    vm->deterministic = vm->scripted = true;
    vm->replicated = replicated;
    vm->origin = node;
    vm->pcmk.at_ms = 0;
    sim_replica_init(vm);
    sim_scheduler_run(vm, 200);
}

/* Applies a verdict that kemarid has asked for; see daemon/verdict_watch.c. */
static void apply_verdict(const char *argument)
{
    struct kmr_event asked = { .type = KMR_EVENT_STOP }, event;

    decide(1, &argument, &asked);
    if (kmr_verdict_to_event(&vm->node[node].pair, &asked.stop, &event)) {
        sim_daemon_step(vm, node, &event);
    }
}

static void kill_qemu(void)
{
    if (vm->node[node].qemu >= 0) {
        sim_qemu_exit(vm, vm->node[node].qemu, true);
    }
}

static void confirm_fencing(void)
{
    for (unsigned n = 0; n < NODES; n++) {
        if (n != node && vm->node[n].kemarid) {
            sim_receive_fencing_begun(vm, n, node, false);
            sim_receive_fenced(vm, n, node);
        }
    }
}

static void set_partitions(bool split)
{
    for (unsigned n = 0; n < NODES; n++) {
        vm->cluster[n] = split ? (uint8_t)n : 0;
    }
    sim_corosync_reform(vm);
}

static int execute(const char *command, const char *argument)
{
    struct kmr_event promote = { .type = KMR_EVENT_PROMOTE,
                                 .promote.timeout_ms = TIMEOUT_MS };

    if (strcmp(command, "init") == 0) {
        init(strcmp(argument, "replicated") == 0);
    } else if (strcmp(command, "run") == 0) {
        sim_scheduler_run(vm, strtoull(argument, NULL, 10));
    } else if (strcmp(command, "start") == 0) {
        sim_daemon_event(vm, node, KMR_EVENT_START);
        return await(kmr_ocf_start, true);
    } else if (strcmp(command, "promote") == 0) {
        sim_daemon_step(vm, node, &promote);
        return await(kmr_ocf_promote, true);
    } else if (strcmp(command, "demote") == 0 || strcmp(command, "stop") == 0) {
        return release(command[0] == 's', 1, &argument);
    } else if (strcmp(command, "verdict") == 0) {
        apply_verdict(argument);
    } else if (strcmp(command, "handover") == 0) {
        sim_daemon_event(vm, node, KMR_EVENT_HANDOVER);
    } else if (strcmp(command, "kill") == 0) {
        kill_qemu();
    } else if (strcmp(command, "off") == 0) {
        kill_qemu();
        sim_node_power_off(vm, node);
        sim_corosync_reform(vm);
    } else if (strcmp(command, "on") == 0) {
        sim_node_power_on(vm, node);
    } else if (strcmp(command, "fenced") == 0) {
        confirm_fencing();
    } else if (strcmp(command, "split") == 0 || strcmp(command, "heal") == 0) {
        set_partitions(command[0] == 's');
    } else if (strcmp(command, "select") != 0) {
        sim_world_fail(vm, "unknown command: %s", command);
    }
    return 0;
}

static void print_state(int code)
{
    unsigned boots = 0;

    for (unsigned i = 0; i < vm->inst_count; i++) {
        boots += vm->insts[i].booted;
    }
    if (vm->failure[0] != '\0') {
        print_log(vm->failure);
    }
    printf("{\"code\":%d,\"boots\":%u,\"failed\":%d,\"nodes\":[", code, boots,
           vm->failure[0] != '\0');
    for (unsigned n = 0; n < NODES; n++) {
        const struct sim_node *each = &vm->node[n];
        char reason[KMR_REASON_MAX];

        printf("%s{\"phase\":\"%s\",\"score\":%d,\"monitor\":%d,\"qemu\":%d,"
               "\"guest\":%d,\"asks\":%d}",
               n ? "," : "", kmr_phase_text(each->pair.phase),
               (int)kmr_ocf_promotion_score(&each->pair),
               kmr_ocf_monitor(&each->pair, false, reason), each->qemu >= 0,
               each->qemu >= 0 && sim_qemu_get(vm, each->qemu)->running,
               each->kemarid && kmr_verdict_is_needed(&each->pair));
    }
    puts("]}");
    fflush(stdout);
}

/* A line is "COMMAND VM NODE [ARGUMENT]", where VM and NODE count from 0. */
static void on_input(void *data)
{
    char line[256];
    g_auto(GStrv) words = fgets(line, sizeof(line), stdin)
                              ? g_strsplit(g_strchomp(line), " ", 4)
                              : NULL;

    (void)data;
    if (!words || g_strv_length(words) < 3) {
        kmr_loop_stop();
        return;
    }
    vm = &vms[strtoul(words[1], NULL, 10) % VMS];
    node = (unsigned)strtoul(words[2], NULL, 10) % NODES;
    print_state(execute(words[0], words[3] ? words[3] : ""));
}

int main(void)
{
    static struct kmr_watch input;
    struct kmr_ipc *ipc;

    if (kmr_ipc_start(on_request, NULL, &ipc) < 0) {
        return 1;
    }
    sim_trace_pair_hook = print_log;
    kmr_watch_start(&input, STDIN_FILENO, on_input, NULL);
    kmr_loop_run();
    kmr_ipc_stop(ipc);
    return 0;
}
