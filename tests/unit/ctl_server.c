/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A fake kemarid for the component tests. It returns canned responses, echoes
 * the arguments that it received, or lets the test answer. */
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <glib.h>
#include <jansson.h>

#include "common/child.h"
#include "common/ipc.h"
#include "common/loop.h"
#include "state/history_line.h"

/* A test may put its own status here, in its private /run. */
#define STATUS_FILE "/run/stub-status.json"
/*
 * A test that listens here answers all requests. It reads a JSON array of the
 * arguments, and writes an array of the exit code, stdout and stderr.
 */
#define TEST_SOCKET "/run/stub.sock"

static const char status[] =
    "{\"node\":\"node1\",\"quorate\":true,\"nodes\":[\"node1\",\"node2\"],"
    "\"members\":[],"
    "\"pairs\":[{\"name\":\"vm0\","
    "\"state\":\"syncing\",\"progress\":40,\"reason\":\"a <b> & c\","
    "\"generation\":7,\"primary\":{\"node\":\"node1\",\"instance\":\"i1\"},"
    "\"standby\":null,\"checkpoints\":12,\"lag_ms\":3,"
    "\"freeze_us\":{\"p50\":1,\"p95\":2,\"p99\":3,\"max\":4},"
    "\"ack_us\":{\"p50\":5,\"p95\":6,\"p99\":7,\"max\":8}},"
    "{\"name\":\"vm1\",\"state\":\"protected\",\"reason\":\"\","
    "\"since\":\"2026-02-03T14:02:11.000001Z\",\"lag_ms\":3,"
    "\"primary\":{\"node\":\"node1\",\"instance\":\"i2\"},"
    "\"standby\":{\"node\":\"node2\",\"instance\":\"i3\"}},"
    "{\"name\":\"old\",\"resource\":\"vm2\",\"state\":\"stopped\"}]}";
static const char unreadable[] =
    "{\"quorate\":true,\"pairs\":[{\"name\":\"worn\",\"state\":\"protected\","
    "\"replicated_disks\":{\"disks\":[{\"unreadable\":512},"
    "{\"unreadable\":0}]}}]}";
static const char health[] =
    "{\"nodes\":[{\"node\":\"node1\",\"health\":\"green\","
    "\"watched\":\"no kemari-mced\"}]}";
static const char events[] =
    "[{\"time\":\"2026-11-21T06:00:00.000001Z\",\"node\":\"node1\","
    "\"vm\":\"vm0\",\"from\":\"DEGRADED\","
    "\"to\":\"SYNCING\",\"reason\":\"x\"}]";

static const char nodes[] =
    "{\"nodes\":{"
    "\"node1\":{\"kemari\":\"1.0\",\"emulator\":\"QEMU 10.0.7\","
    "\"cpu\":\"<cpu>a</cpu>\",\"memory_kib\":8388608,"
    "\"free_kib\":1048576,\"time_s\":1000,\"received_s\":1000,\"findings\":["
    "{\"severity\":\"ok\",\"what\":\"clock\",\"text\":\"synchronized\"},"
    "{\"severity\":\"ok\",\"what\":\"updates\",\"text\":\"restart "
    "nothing\"}]},"
    "\"node2\":{\"kemari\":\"1.0\",\"emulator\":\"QEMU 10.0.8\","
    "\"cpu\":\"<cpu>b</cpu>\",\"memory_kib\":4194304,"
    "\"free_kib\":1048576,\"time_s\":940,\"received_s\":1000,\"findings\":["
    "{\"severity\":\"error\",\"what\":\"clock\",\"text\":\"stands\"},"
    "{\"severity\":\"error\",\"what\":\"kemari.conf\",\"text\":\"s3cret\"},"
    "{\"severity\":\"ok\",\"what\":\"updates\",\"text\":\"restart "
    "nothing\"}]},"
    "\"node3\":null}}";

static void on_answer(const struct kmr_child_result *result, void *client)
{
    json_auto_t *answer = json_loads(result->out, 0, NULL);
    const char *out = "", *err = "the test has not answered";
    int code = 1;

    json_unpack(answer, "[iss]", &code, &out, &err);
    kmr_ipc_reply(client, code, out, err);
}

/* A child waits for the answer, because a task may send requests of its own. */
static void ask_test(struct kmr_ipc_client *client, int argc,
                     const char *const *argv)
{
    static const struct sockaddr_un address = { AF_UNIX, TEST_SOCKET };
    static const char *const cat[] = { "cat", NULL };
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct kmr_child_spec spec = { .argv = cat,
                                   .input_fd = &fd,
                                   .timeout_ms = KMR_CHILD_DEADLINE_MAX_MS,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };
    json_auto_t *words = json_array();

    for (int i = 0; i < argc; i++) {
        json_array_append_new(words, json_string(argv[i]));
    }
    if (connect(fd, (const struct sockaddr *)&address, sizeof(address)) < 0 ||
        json_dumpfd(words, fd, JSON_COMPACT) < 0 || shutdown(fd, SHUT_WR) < 0 ||
        kmr_child_start(&spec, on_answer, client, NULL) < 0) {
        kmr_ipc_reply(client, 1, "", "cannot ask the test");
    }
    close(fd);
}

static void on_request(struct kmr_ipc_client *client, int argc,
                       const char *const *argv, void *user)
{
    g_autofree char *custom = NULL;
    char echoed[1024] = "";

    (void)user;
    if (access(TEST_SOCKET, F_OK) == 0) {
        ask_test(client, argc, argv);
        return;
    }
    for (int i = 0; i < argc; i++) {
        size_t used = strlen(echoed);

        snprintf(echoed + used, sizeof(echoed) - used, "[%s]", argv[i]);
    }
    puts(echoed);
    fflush(stdout);
    if (argc > 1 && strcmp(argv[1], "never") == 0) {
        puts("not answering");
        fflush(stdout);
        return;
    }
    if (argc > 0 && strcmp(argv[0], "status") == 0 &&
        g_file_get_contents(STATUS_FILE, &custom, NULL, NULL)) {
        kmr_ipc_reply(client, 0, custom, "");
    } else if (argc > 1 && strcmp(argv[1], "new") == 0) {
        kmr_ipc_reply(client, 1, "", "no such VM: new");
    } else if (argc > 1 && strcmp(argv[1], "worn") == 0) {
        kmr_ipc_reply(client, 0, unreadable, "");
    } else if (argc > 0 && strcmp(argv[0], "status") == 0) {
        kmr_ipc_reply(client, 0, status, "");
    } else if (argc > 1 && strcmp(argv[1], "mute") == 0 &&
               strcmp(argv[0], "events") != 0) {
        /* Commands for this VM fail without a message. */
        kmr_ipc_reply(client, 1, "", "");
    } else if (argc > 0 && strcmp(argv[0], "health") == 0) {
        kmr_ipc_reply(client, 1, health, "libvirt is away");
    } else if (argc > 0 && strcmp(argv[0], "doctor") == 0) {
        kmr_ipc_reply(client, 0, nodes, "");
    } else if (argc > 2 && strcmp(argv[0], "history") == 0) {
        static const struct kmr_transition detail = {
            .time_us = 1795240800000001,
            .node = "node1",
            .vm = "vm0",
            .from = "DEGRADED",
            .to = "SYNCING",
            .reason = "x",
        };
        g_autoptr(GString) page = g_string_new("0\n");

        if (strchr(argv[2], 'd')) {
            kmr_history_line_append(page, &detail);
        }
        kmr_ipc_reply(client, 0, page->str, "");
    } else if (argc > 0 && strcmp(argv[0], "events") == 0) {
        kmr_ipc_reply(client, 0, events, "");
    } else if (argc > 0 && (strcmp(argv[0], "check-move") == 0 ||
                            strcmp(argv[0], "rebalance") == 0)) {
        kmr_ipc_reply(client, 0, "{\"moves\":[]}", "");
    } else if (argc > 0 && strcmp(argv[0], "force-boot") == 0) {
        kmr_ipc_reply(client, argc > 2 ? 0 : 2, "", "a preview");
    } else if (argc > 0 && strcmp(argv[0], "resource") == 0) {
        kmr_ipc_reply(client, 8, "", echoed);
    } else {
        g_strlcat(echoed, " it failed", sizeof(echoed));
        kmr_ipc_reply(client, 1, "", echoed);
    }
}

int main(void)
{
    struct kmr_ipc *ipc;

    if (kmr_ipc_start(on_request, NULL, &ipc) < 0) {
        return 1;
    }
    puts("ready");
    fflush(stdout);
    kmr_loop_run();
    return 0;
}
