/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This program stands in for kemari-mced on kemarid's IPC socket. Each line of
 * stdin is a request of tab-separated arguments. Each reply is a line "CODE
 * TEXT" on stdout. The connection stays open until stdin ends. `record-us=now`
 * is replaced by the current time.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/ipc.h"

#define ARGS_MAX 16
#define TIMEOUT_MS 10000

static char now_text[64];

static char *expand_now(char *arg)
{
    struct timespec now;

    if (strcmp(arg, "record-us=now") != 0) {
        return arg;
    }
    clock_gettime(CLOCK_MONOTONIC, &now);
    snprintf(now_text, sizeof(now_text), "record-us=%lld",
             (long long)now.tv_sec * 1000000 + now.tv_nsec / 1000);
    return now_text;
}

int main(void)
{
    struct kmr_ipc_session *conn;
    char line[8192];
    int err = kmr_ipc_open(TIMEOUT_MS, &conn);

    if (err) {
        fprintf(stderr, "stub: cannot connect to kemarid: %s\n",
                strerror(-err));
        return 1;
    }
    while (fgets(line, sizeof(line), stdin)) {
        const char *args[ARGS_MAX];
        char *out = NULL, *text = NULL, *rest = NULL;
        int count = 0, code;

        line[strcspn(line, "\n")] = '\0';
        for (char *arg = strtok_r(line, "\t", &rest); arg && count < ARGS_MAX;
             arg = strtok_r(NULL, "\t", &rest)) {
            args[count++] = expand_now(arg);
        }
        code = kmr_ipc_session_call(conn, count, args, TIMEOUT_MS, &out, &text);
        printf("%d %s\n", code, text ? text : "");
        fflush(stdout);
        free(out);
        free(text);
    }
    kmr_ipc_close(conn);
    return 0;
}
