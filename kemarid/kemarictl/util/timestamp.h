/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_TIMESTAMP_H
#define KMR_KEMARICTL_UTIL_TIMESTAMP_H

/* Converts timestamps. The texts are scratch values (scratch.h). */

#include <stddef.h>
#include <time.h>

/* Converts an RFC 3339 time in UTC to seconds since 1970; 0 if invalid. */
double kmr_ctl_timestamp_parse(const char *text);

/* Does the reverse, in whole seconds. */
const char *kmr_ctl_timestamp_rfc3339(double seconds);

/* Formats `seconds` since 1970 as local time, with the date unless today. */
const char *kmr_ctl_timestamp_format(double seconds);

/* Formats the time since `when`, as in "5 min ago". */
const char *kmr_ctl_timestamp_age(time_t when);

/* Parses a duration such as "30s", "10m" or "2h". An invalid one is 0. */
unsigned kmr_ctl_timestamp_duration_s(const char *text, unsigned max_s);

#endif
