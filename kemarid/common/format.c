/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Refuses stored data of an unknown version. See format.h. */
#include "common/format.h"

#include <errno.h>

#include <glib.h>

#define SHOWN_MAX 20 /* bytes of a version in a message */

int kmr_format_check(const char *what, const char *version, unsigned newest,
                     char **ret_error)
{
    g_autofree char *start = NULL, *shown = NULL;

    if (!version ||
        g_ascii_string_to_unsigned(version, 10, 1, newest, NULL, NULL)) {
        return 0;
    }
    if (ret_error) {
        start = g_strndup(version, SHOWN_MAX);
        shown = g_strescape(start, NULL);
        *ret_error = g_strdup_printf(
            "%s has format version %s, which this release of Kemari cannot "
            "read; upgrade Kemari on this node",
            what, shown);
    }
    return -EPROTONOSUPPORT;
}

int kmr_format_check_json(const char *what, const json_t *object,
                          unsigned newest, char **ret_error)
{
    const json_t *member = json_object_get(object, KMR_FORMAT_KEY);
    g_autofree char *version =
        member ? json_dumps(member, JSON_ENCODE_ANY) : NULL;

    return kmr_format_check(what, version, newest, ret_error);
}
