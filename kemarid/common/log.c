/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sets up logging to syslog, stderr and a file. */
#include "common/log.h"

#include <syslog.h>
#include <unistd.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>

static int file_target = -1;

static void enable(int target, int level)
{
    qb_log_filter_ctl(target, QB_LOG_FILTER_ADD, QB_LOG_FILTER_FILE, "*",
                      level);
    qb_log_ctl(target, QB_LOG_CONF_ENABLED, QB_TRUE);
}

void kmr_log_init(const char *name)
{
    qb_log_init(name, LOG_DAEMON, LOG_EMERG);
}

int kmr_log_start(int level, bool to_stderr, const char *file)
{
    qb_log_filter_ctl(QB_LOG_SYSLOG, QB_LOG_FILTER_CLEAR_ALL,
                      QB_LOG_FILTER_FILE, "*", LOG_TRACE);
    qb_log_format_set(QB_LOG_SYSLOG, "%b");
    /* Info and debug messages never go to syslog. */
    enable(QB_LOG_SYSLOG, level < LOG_NOTICE ? level : LOG_NOTICE);
    /* Without a syslog socket, fall back to stderr. */
    if (to_stderr || access("/dev/log", F_OK) != 0) {
        qb_log_format_set(QB_LOG_STDERR, "%T %7p %b");
        enable(QB_LOG_STDERR, level);
    }
    if (file) {
        int target = qb_log_file_open(file);

        if (target < 0) {
            return target;
        }
        qb_log_format_set(target, "%T %7p %b");
        enable(target, level);
        file_target = target;
    }
    return 0;
}

void kmr_log_reopen(void)
{
    if (file_target >= 0) {
        qb_log_file_reopen(file_target, NULL);
    }
}

void kmr_log_fini(void)
{
    qb_log_fini();
}
