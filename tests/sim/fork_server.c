/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * With this in LD_PRELOAD, a program is loaded once, and then runs once for
 * each byte on its standard input. Loading is most of what crm_simulate costs.
 *
 * Each run reads the file $FORK_INPUT, and writes $FORK_OUTPUT. The reply is
 * one byte, which is 0 after a success.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

/* The constructors of the program's libraries have run before this one. */
__attribute__((constructor)) static void serve(void)
{
    const char *input = getenv("FORK_INPUT"), *output = getenv("FORK_OUTPUT");
    char byte;

    if (!input || !output) {
        return;
    }
    while (read(STDIN_FILENO, &byte, 1) == 1) {
        int status = 0;

        if (fork() == 0) {
            if (!freopen(input, "r", stdin) || !freopen(output, "w", stdout)) {
                _exit(EXIT_FAILURE);
            }
            return;
        }
        byte = (char)(wait(&status) < 0 || status != 0);
        if (write(STDOUT_FILENO, &byte, 1) != 1) {
            break;
        }
    }
    _exit(EXIT_SUCCESS);
}
