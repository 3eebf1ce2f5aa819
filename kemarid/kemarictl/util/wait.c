/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Paces the loops that poll for a condition. See wait.h. */
#include "kemarictl/util/wait.h"

#include <poll.h>
#include <stdio.h>

#include "common/clock.h"

#define INTERVAL_MS 300

void kmr_ctl_wait_restart(struct kmr_ctl_wait *wait)
{
    wait->began_ms = kmr_now_ms();
}

bool kmr_ctl_wait_next(struct kmr_ctl_wait *wait)
{
    if (wait->began_ms == 0) {
        kmr_ctl_wait_restart(wait);
        return true;
    }
    if (wait->timeout_ms && kmr_now_ms() - wait->began_ms >= wait->timeout_ms) {
        return false;
    }
    poll(NULL, 0, wait->interval_ms ? (int)wait->interval_ms : INTERVAL_MS);
    return true;
}

bool kmr_ctl_wait_progress(struct kmr_ctl_wait *wait, const char *format, ...)
{
    char line[sizeof(wait->shown)];
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    if (strcmp(line, wait->shown) == 0) {
        return false;
    }
    strcpy(wait->shown, line);
    puts(line);
    return true;
}
