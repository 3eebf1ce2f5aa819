/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses kemarid's timestamps, and formats them for the user. */
#include "kemarictl/util/timestamp.h"

#include <string.h>
#include <time.h>

#include <glib.h>

#include "kemarictl/util/scratch.h"

double kmr_ctl_timestamp_parse(const char *text)
{
    g_autoptr(GDateTime) when = g_date_time_new_from_iso8601(text, NULL);

    if (!when) {
        return 0;
    }
    return (double)g_date_time_to_unix(when) +
           g_date_time_get_microsecond(when) / 1e6;
}

const char *kmr_ctl_timestamp_rfc3339(double seconds)
{
    g_autoptr(GDateTime) when = g_date_time_new_from_unix_utc((gint64)seconds);

    return kmr_ctl_keep(g_date_time_format_iso8601(when), g_free);
}

const char *kmr_ctl_timestamp_format(double seconds)
{
    time_t when = (time_t)seconds, now = time(NULL);
    struct tm tm, today;
    char text[32];

    localtime_r(&when, &tm);
    localtime_r(&now, &today);
    bool is_today = tm.tm_year == today.tm_year && tm.tm_yday == today.tm_yday;

    strftime(text, sizeof(text), is_today ? "%T" : "%F %T", &tm);
    return kmr_ctl_text("%s", text);
}

const char *kmr_ctl_timestamp_age(time_t when)
{
    int minutes = (int)(MAX(time(NULL) - when, 0) / 60), hours = minutes / 60;

    if (hours < 2) {
        return kmr_ctl_text("%d min ago", minutes);
    }
    return hours < 48 ? kmr_ctl_text("%d hours ago", hours)
                      : kmr_ctl_text("%d days ago", hours / 24);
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
