/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses kemarid's timestamps, and formats them for the user. */
#include "kemarictl/util/timestamp.h"

#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <glib.h>

double kmr_ctl_timestamp_parse(const char *text)
{
    g_autoptr(GDateTime) when = g_date_time_new_from_iso8601(text, NULL);

    if (!when) {
        return 0;
    }
    return (double)g_date_time_to_unix(when) +
           g_date_time_get_microsecond(when) / 1e6;
}

char *kmr_ctl_timestamp_rfc3339(double seconds)
{
    g_autoptr(GDateTime) when = g_date_time_new_from_unix_utc((gint64)seconds);

    return g_date_time_format_iso8601(when);
}

void kmr_ctl_timestamp_format(double seconds, char *ret_text, size_t size)
{
    time_t when = (time_t)seconds, now = time(NULL);
    struct tm tm, today;
    bool is_today;

    localtime_r(&when, &tm);
    localtime_r(&now, &today);
    is_today = tm.tm_year == today.tm_year && tm.tm_yday == today.tm_yday;
    strftime(ret_text, size, is_today ? "%T" : "%F %T", &tm);
}

void kmr_ctl_timestamp_age(time_t when, char *ret_text, size_t size)
{
    int minutes = (int)(MAX(time(NULL) - when, 0) / 60), hours = minutes / 60;

    if (hours < 2) {
        snprintf(ret_text, size, "%d min ago", minutes);
    } else if (hours < 48) {
        snprintf(ret_text, size, "%d hours ago", hours);
    } else {
        snprintf(ret_text, size, "%d days ago", hours / 24);
    }
}

unsigned kmr_ctl_timestamp_duration_s(const char *text, unsigned max_s)
{
    char *unit;
    guint64 count = g_ascii_strtoull(text, &unit, 10);
    static const char *const units[] = { "s", "m", "h", NULL };

    for (unsigned i = 0, unit_s = 1; units[i]; i++, unit_s *= 60) {
        if (strcmp(unit, units[i]) == 0 && count <= max_s / unit_s) {
            return (unsigned)count * unit_s;
        }
    }
    return 0;
}
