/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The test plays a hostile QEMU on a monitor socket, with a private /run. */
#include "loop_help.h"

#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "hypervisor/qmp_client.h"

static char error[64];

/* Creates a client, and returns QEMU's end of its connection. */
static int connect_to(const char *instance, pid_t pid,
                      struct kmr_qmp_client **ret_client)
{
    struct sockaddr_un address = { .sun_family = AF_UNIX };
    int listener = socket(AF_UNIX, SOCK_STREAM, 0), fd;

    kmr_qmp_client_path(instance, address.sun_path, sizeof(address.sun_path));
    assert_int_equal(bind(listener, (struct sockaddr *)&address,
                          sizeof(address)),
                     0);
    assert_int_equal(listen(listener, 1), 0);
    *ret_client = kmr_qmp_client_new(instance, pid, NULL, NULL);
    fd = accept(listener, NULL, NULL);
    close(listener);
    return fd;
}

static void another_process_is_disconnected(void **state)
{
    struct kmr_qmp_client *client;
    int fd = connect_to("a", getpid() + 1, &client);
    char byte;

    (void)state;
    assert_int_equal(recv(fd, &byte, 1, MSG_DONTWAIT), 0);
    kmr_qmp_client_free(client);
    close(fd);
}

static void on_reply(const struct kmr_qmp_client_reply *reply, void *user)
{
    (void)user;
    snprintf(error, sizeof(error), "%s", reply->error);
}

static bool has_reply(void *arg)
{
    (void)arg;
    return error[0];
}

static void control_characters_become_blanks(void **state)
{
    struct kmr_qmp_client *client;
    int fd = connect_to("b", getpid(), &client);

    (void)state;
    kmr_qmp_client_send(client, "{\"execute\": \"x\"}", 10000, on_reply, NULL);
    dprintf(fd, "{\"QMP\": {}}\n{\"id\": 1, \"error\": "
                "{\"desc\": \"a\\nb\\u001B[2J\\\\n\"}}\n");
    assert_true(run_until(has_reply, NULL, 10000));
    assert_string_equal(error, "error: a  b [2J\\n");
    kmr_qmp_client_free(client);
    close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(another_process_is_disconnected),
        cmocka_unit_test(control_characters_become_blanks),
    };

    if (unshare(CLONE_NEWNS) < 0 ||
        mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0 ||
        mount("tmpfs", "/run", "tmpfs", 0, NULL) < 0) {
        puts("not root, or no namespaces");
        return 77;
    }
    if (mkdir("/run/kemari", 0755) < 0 || kmr_qmp_client_make_dir() < 0) {
        return 1;
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
