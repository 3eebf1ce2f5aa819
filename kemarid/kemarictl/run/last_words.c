/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tells a user who presses Ctrl-C how to finish the operation. */
#include "kemarictl/run/last_words.h"

#include <signal.h>
#include <string.h>
#include <unistd.h>

/* A signal handler must not format a text, so this is ready in advance. */
static char words[sizeof(struct kmr_ctl_unfinished)];

static void on_interrupt(int number)
{
    /* The process ends anyway, so a failed write is ignored. */
    G_GNUC_UNUSED ssize_t written = write(STDERR_FILENO, words, strlen(words));

    signal(number, SIG_DFL);
    raise(number);
}

void kmr_ctl_last_words_set(const struct kmr_ctl_unfinished *record)
{
    signal(SIGINT, SIG_DFL);
    if (!record) {
        return;
    }
    g_snprintf(
        words, sizeof(words),
        "\nkemarictl: the %s of %s is unfinished; to finish it, run: %s\n",
        record->command, record->vm, record->finish);
    signal(SIGINT, on_interrupt);
}
