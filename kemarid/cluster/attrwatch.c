/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Notices when Pacemaker's attribute manager is restarted. */
#include "cluster/attrwatch.h"

#include <ctype.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/proc.h"
#include "common/file.h"
#include "common/loop.h"

struct kmr_attrwatch {
    char name[16];
    void (*restarted)(void *user);
    void *user;
    struct kmr_proc_watch *process;
    bool seen;     /* there was one before */
    bool again;    /* `restarted` is told a second time */
    unsigned soon; /* looks that are left at short intervals */
    struct kmr_timer timer;
};

static void look(void *data);

/* The same name, and not in a container's name space. */
static bool is_it(const char *pid, const char *name)
{
    char path[64], comm[32];
    struct stat ours, its;

    kmr_file_line(comm, sizeof(comm), "/proc/%s/comm", pid);
    snprintf(path, sizeof(path), "/proc/%s/ns/pid", pid);
    return strcmp(comm, name) == 0 && stat(path, &its) == 0 &&
           stat("/proc/self/ns/pid", &ours) == 0 && ours.st_ino == its.st_ino;
}

static void died(const struct kmr_proc *proc, void *user)
{
    struct kmr_attrwatch *watch = user;

    (void)proc;
    watch->process = NULL;
    watch->soon = KMR_ATTRWATCH_FAST_POLLS;
    kmr_timer_start(&watch->timer, KMR_ATTRWATCH_FAST_POLL_MS, look, watch);
}

static void settled(void *data)
{
    struct kmr_attrwatch *watch = data;

    if (!watch->again) {
        watch->again = true;
        kmr_timer_start(&watch->timer, KMR_ATTRWATCH_REPEAT_MS, settled, watch);
    }
    watch->restarted(watch->user);
}

static void look(void *data)
{
    struct kmr_attrwatch *watch = data;
    g_auto(GStrv) pids = kmr_file_list("/proc");

    for (char **pid = pids; *pid && !watch->process; pid++) {
        struct kmr_proc proc;

        if (isdigit((unsigned char)**pid) && is_it(*pid, watch->name) &&
            kmr_proc_read((pid_t)atoi(*pid), &proc) == 0) {
            kmr_proc_watch_start(&proc, died, watch, &watch->process);
        }
    }
    if (!watch->process) {
        watch->soon -= watch->soon != 0;
        kmr_timer_start(&watch->timer,
                        watch->soon ? KMR_ATTRWATCH_FAST_POLL_MS
                                    : KMR_ATTRWATCH_POLL_MS,
                        look, watch);
    } else if (watch->seen) {
        watch->again = false;
        kmr_timer_start(&watch->timer, KMR_ATTRWATCH_SETTLE_MS, settled, watch);
    }
    watch->seen |= watch->process != NULL;
}

struct kmr_attrwatch *kmr_attrwatch_start(const char *name,
                                          void (*restarted)(void *user),
                                          void *user)
{
    struct kmr_attrwatch *watch = g_new0(struct kmr_attrwatch, 1);

    snprintf(watch->name, sizeof(watch->name), "%s",
             name ? name : KMR_ATTRWATCH_NAME);
    watch->restarted = restarted;
    watch->user = user;
    look(watch);
    return watch;
}

void kmr_attrwatch_stop(struct kmr_attrwatch *watch)
{
    if (watch) {
        kmr_timer_stop(&watch->timer);
        kmr_proc_watch_stop(watch->process);
        g_free(watch);
    }
}
