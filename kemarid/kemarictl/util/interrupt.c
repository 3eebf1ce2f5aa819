/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Defers the signals that end a command. See interrupt.h. */
#include "kemarictl/util/interrupt.h"

#include <signal.h>
#include <stddef.h>

void kmr_ctl_interrupt_hold(bool hold)
{
    sigset_t signals;

    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigprocmask(hold ? SIG_BLOCK : SIG_UNBLOCK, &signals, NULL);
}

bool kmr_ctl_interrupt_is_pending(void)
{
    sigset_t pending;

    sigpending(&pending);
    return sigismember(&pending, SIGINT) || sigismember(&pending, SIGTERM);
}
