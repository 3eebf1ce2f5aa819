/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Builds and prints the error messages of kemarictl's functions. */
#include "kemarictl/util/error.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/safepath.h"
#include "kemarictl/util/command.h"

int kmr_ctl_error_set(char **ret_error, int err, const char *format, ...)
{
    va_list args;

    if (ret_error) {
        va_start(args, format);
        *ret_error = g_strdup_vprintf(format, args);
        va_end(args);
    }
    return err;
}

int kmr_ctl_error_prefix(char **error, int err, const char *format, ...)
{
    g_autofree char *prefix = NULL, *cause = NULL;
    va_list args;

    if (err && error) {
        va_start(args, format);
        prefix = g_strdup_vprintf(format, args);
        va_end(args);
        cause = *error;
        *error = g_strconcat(prefix, cause, NULL);
    }
    return err;
}

int kmr_ctl_error_file(const char *verb, const char *path, int err,
                       char **ret_error)
{
    return kmr_ctl_error_set(ret_error, err, "cannot %s %s: %s", verb, path,
                             err == -ELOOP ? KMR_SAFEPATH_REFUSED
                                           : strerror(-err));
}

int kmr_ctl_error_exit_status(const char *error)
{
    if (!error) {
        return KMR_CTL_SUCCESS;
    }
    fflush(stdout);
    fprintf(stderr, "kemarictl: %s\n", error);
    return KMR_CTL_FAILED;
}
