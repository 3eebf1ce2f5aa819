/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses a size on the command line. */
#include "kemarictl/util/size.h"

#include <string.h>

#include <glib.h>

#define SIZE_MAX_BYTES (UINT64_C(1) << 50)

uint64_t kmr_ctl_size_parse(const char *text)
{
    static const char units[] = "MGT";
    char *end;
    uint64_t count = g_ascii_strtoull(text, &end, 10);
    const char *unit = *end ? strchr(units, g_ascii_toupper(*end)) : NULL;
    unsigned shift;

    if (!g_ascii_isdigit(text[0]) || !unit ||
        (end[1] && strcmp(end + 1, "iB") != 0)) {
        return 0;
    }
    shift = 20 + 10 * (unsigned)(unit - units);
    return count <= SIZE_MAX_BYTES >> shift ? count << shift : 0;
}
