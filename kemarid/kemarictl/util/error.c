/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Builds and prints the error messages of kemarictl's functions. */
#include "kemarictl/util/error.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/safepath.h"
#include "kemarictl/util/command.h"

static thread_local char *last;
static thread_local GSList *outer; /* what each open CATCH() has put aside */

kmr_err kmr_ctl_fail(int err, const char *format, ...)
{
    g_autofree char *old = last;
    va_list args;

    va_start(args, format);
    last = g_strdup_vprintf(format, args);
    va_end(args);
    return err;
}

kmr_err kmr_ctl_error_prefix(int err, const char *format, ...)
{
    g_autofree char *prefix = NULL;
    va_list args;

    if (!err) {
        return 0;
    }
    va_start(args, format);
    prefix = g_strdup_vprintf(format, args);
    va_end(args);
    return kmr_ctl_fail(err, "%s%s", prefix, kmr_ctl_last_error());
}

kmr_err kmr_ctl_error_file(const char *verb, const char *path, int err)
{
    return kmr_ctl_fail(err, "cannot %s %s: %s", verb, path,
                        err == -ELOOP ? KMR_SAFEPATH_REFUSED : strerror(-err));
}

const char *kmr_ctl_last_error(void)
{
    return last ? last : "";
}

void kmr_ctl_error_enter(void)
{
    outer = g_slist_prepend(outer, g_steal_pointer(&last));
}

void kmr_ctl_error_leave(char **ret_message, bool failed)
{
    if (failed && ret_message && last) {
        *ret_message = g_steal_pointer(&last);
    }
    g_free(last);
    last = outer->data;
    outer = g_slist_delete_link(outer, outer);
}

int kmr_ctl_error_report(int err)
{
    if (!err) {
        return KMR_CTL_SUCCESS;
    }
    fflush(stdout);
    fprintf(stderr, "kemarictl: %s\n", kmr_ctl_last_error());
    return KMR_CTL_FAILED;
}

int kmr_ctl_error_usage(int err)
{
    return kmr_ctl_error_report(err) ? KMR_CTL_USAGE : KMR_CTL_SUCCESS;
}

int kmr_ctl_error_report_call(int err)
{
    int status = kmr_ctl_error_report(err);

    return err == -ENOTCONN ? KMR_CTL_NO_KEMARID : status;
}
