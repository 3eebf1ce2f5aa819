/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_FORMAT_H
#define KMR_KEMARICTL_UTIL_FORMAT_H

/* The version checks of common/format.h, in the convention of error.h. */

#include "common/format.h"
#include "kemarictl/util/error.h"

static inline kmr_err kmr_ctl_format_check(const char *what,
                                           const char *version, unsigned newest)
{
    g_autofree char *message = NULL;
    int err = kmr_format_check(what, version, newest, &message);

    return err ? kmr_ctl_fail(err, "%s", message) : 0;
}

static inline kmr_err kmr_ctl_format_check_json(const char *what,
                                                const json_t *object,
                                                unsigned newest)
{
    g_autofree char *message = NULL;
    int err = kmr_format_check_json(what, object, newest, &message);

    return err ? kmr_ctl_fail(err, "%s", message) : 0;
}

#endif
