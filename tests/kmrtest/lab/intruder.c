/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Usage: intruder PID. Joins kemarid's process group under that pid, and sends
 * each line of its input. Prints each message as "NODEID PID DATA", until it
 * receives "end". All data is in hex.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <corosync/cpg.h>

static pid_t claimed_pid;

/* libcpg tells corosync what this returns. */
pid_t getpid(void)
{
    return claimed_pid;
}

static void on_deliver(cpg_handle_t handle, const struct cpg_name *group,
                       uint32_t nodeid, uint32_t pid, void *data, size_t len)
{
    if (len == 3 && memcmp(data, "end", 3) == 0) {
        exit(0);
    }
    printf("%u %u ", nodeid, pid);
    for (size_t i = 0; i < len; i++) {
        printf("%02x", ((unsigned char *)data)[i]);
    }
    puts("");
    fflush(stdout);
}

int main(int argc, char **argv)
{
    static char line[1 << 21];
    struct cpg_name group = { 7, "kemarid" };
    cpg_callbacks_t callbacks = { .cpg_deliver_fn = on_deliver };
    cpg_handle_t handle;

    claimed_pid = atoi(argv[1]);
    if (cpg_initialize(&handle, &callbacks) != CS_OK ||
        cpg_join(handle, &group) != CS_OK) {
        return 1;
    }
    while (fgets(line, sizeof(line), stdin)) {
        struct iovec iov = { line, strlen(line) / 2 };

        for (size_t i = 0; i < iov.iov_len; i++) {
            line[i] =
                strtol((char[3]){ line[2 * i], line[2 * i + 1] }, NULL, 16);
        }
        if (cpg_mcast_joined(handle, CPG_TYPE_AGREED, &iov, 1) != CS_OK) {
            return 1;
        }
    }
    cpg_dispatch(handle, CS_DISPATCH_BLOCKING);
    return 1;
}
