/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The error limits in [health] of kemari.conf, and their defaults. */
#include "common/health_limits.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SECOND_US UINT64_C(1000000)
#define HOUR_US (3600 * SECOND_US)
#define DAY_US (24 * HOUR_US)

void kmr_health_limits_init(struct kmr_health_limits *limits)
{
    memset(limits, 0, sizeof(*limits));
    limits->dimm = (struct kmr_rate){ 10, DAY_US };
    limits->page = (struct kmr_rate){ 50, DAY_US };
    limits->channel = (struct kmr_rate){ 100, DAY_US };
    limits->bank = (struct kmr_rate){ 18, DAY_US };
    limits->deferred = (struct kmr_rate){ 1, DAY_US };
    limits->pci = (struct kmr_rate){ 1000, HOUR_US };
    limits->pci_nonfatal = (struct kmr_rate){ 3, DAY_US };
    limits->disk = (struct kmr_rate){ 3, HOUR_US };
    limits->flaps = (struct kmr_rate){ 5, 600 * SECOND_US };
    limits->unknown = (struct kmr_rate){ 100, HOUR_US };
    limits->moves = (struct kmr_rate){ 2, HOUR_US };
    limits->debounce_ms = 100;
    limits->link_down_ms = 1000;
    limits->recover_ms = 3600000;
    limits->degrade_percent = 50;
    limits->ring_kib = 256;
}

/* Parses a decimal number and advances `*at` past it. Returns 0 or -EINVAL. */
static int parse_number(const char **at, uint64_t min, uint64_t max,
                        uint64_t *ret_number)
{
    unsigned long long value;
    char *end;

    if (!isdigit((unsigned char)**at)) {
        return -EINVAL;
    }
    errno = 0;
    value = strtoull(*at, &end, 10);
    if (errno || value < min || value > max) {
        return -EINVAL;
    }
    *at = end;
    *ret_number = value;
    return 0;
}

static void skip_spaces(const char **at)
{
    while (isspace((unsigned char)**at)) {
        (*at)++;
    }
}

static const struct {
    const char *name;
    uint64_t seconds;
} units[] = {
    { "d", 86400 }, { "h", 3600 }, { "min", 60 }, { "s", 1 }, { "", 1 },
};

int kmr_rate_parse(const char *value, uint32_t max_count,
                   struct kmr_rate *ret_rate)
{
    uint64_t count, period;

    if (parse_number(&value, 1, max_count, &count)) {
        return -EINVAL;
    }
    skip_spaces(&value);
    if (*value++ != '/') {
        return -EINVAL;
    }
    skip_spaces(&value);
    if (parse_number(&value, 1, KMR_HEALTH_PERIOD_MAX_S, &period)) {
        return -EINVAL;
    }
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        if (strcmp(value, units[i].name) == 0) {
            period *= units[i].seconds;
            if (period > KMR_HEALTH_PERIOD_MAX_S) {
                return -EINVAL;
            }
            ret_rate->count = (uint32_t)count;
            ret_rate->period_us = period * SECOND_US;
            return 0;
        }
    }
    return -EINVAL;
}

void kmr_rate_text(const struct kmr_rate *rate, char *ret_text, size_t size)
{
    uint64_t seconds = rate->period_us / SECOND_US;

    /* Use the largest unit that divides the period. */
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        /* One day is written as 24h, as in mcelog's configuration. */
        if (seconds % units[i].seconds == 0 &&
            seconds / units[i].seconds > (i == 0 ? 1 : 0)) {
            snprintf(ret_text, size, "%u / %llu%s", rate->count,
                     (unsigned long long)(seconds / units[i].seconds),
                     units[i].name);
            return;
        }
    }
}
