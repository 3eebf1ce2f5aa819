/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Detects restarts of Pacemaker's attribute manager by watching its process. */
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
    bool seen;           /* The process has been found at least once. */
    bool repeated;       /* The second callback is scheduled or done. */
    unsigned fast_polls; /* remaining scans at the short interval */
    struct kmr_timer timer;
};

static void scan_processes(void *data);

/* Returns true if the process has this name and is not in a container. */
static bool process_matches(const char *pid, const char *name)
{
    char path[64], comm[32];
    struct stat ours, theirs;

    kmr_file_line(comm, sizeof(comm), "/proc/%s/comm", pid);
    snprintf(path, sizeof(path), "/proc/%s/ns/pid", pid);
    return strcmp(comm, name) == 0 && stat(path, &theirs) == 0 &&
           stat("/proc/self/ns/pid", &ours) == 0 &&
           ours.st_ino == theirs.st_ino;
}

static void on_process_exit(const struct kmr_proc *proc, void *user)
{
    struct kmr_attrwatch *watch = user;

    (void)proc;
    watch->process = NULL;
    watch->fast_polls = KMR_ATTRWATCH_FAST_POLLS;
    kmr_timer_start(&watch->timer, KMR_ATTRWATCH_FAST_POLL_MS, scan_processes,
                    watch);
}

/* Reports a restart, and does so once more after KMR_ATTRWATCH_REPEAT_MS. */
static void notify_restart(void *data)
{
    struct kmr_attrwatch *watch = data;

    if (!watch->repeated) {
        watch->repeated = true;
        kmr_timer_start(&watch->timer, KMR_ATTRWATCH_REPEAT_MS, notify_restart,
                        watch);
    }
    watch->restarted(watch->user);
}

/* Watches the process if it is running, or else schedules another scan. */
static void scan_processes(void *data)
{
    struct kmr_attrwatch *watch = data;
    g_auto(GStrv) pids = kmr_file_list("/proc");

    for (char **pid = pids; *pid && !watch->process; pid++) {
        struct kmr_proc proc;

        if (isdigit((unsigned char)**pid) &&
            process_matches(*pid, watch->name) &&
            kmr_proc_read((pid_t)atoi(*pid), &proc) == 0) {
            kmr_proc_watch_start(&proc, on_process_exit, watch,
                                 &watch->process);
        }
    }
    /*
     * Scans are frequent for a while after an exit. A process that is found
     * counts as a restart only if an earlier one was seen.
     */
    if (!watch->process) {
        watch->fast_polls -= watch->fast_polls != 0;
        kmr_timer_start(&watch->timer,
                        watch->fast_polls ? KMR_ATTRWATCH_FAST_POLL_MS
                                          : KMR_ATTRWATCH_POLL_MS,
                        scan_processes, watch);
    } else if (watch->seen) {
        watch->repeated = false;
        kmr_timer_start(&watch->timer, KMR_ATTRWATCH_SETTLE_MS, notify_restart,
                        watch);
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
    scan_processes(watch);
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
