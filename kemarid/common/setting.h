/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_SETTING_H
#define KMR_COMMON_SETTING_H

/*
 * The table of all settings of kemari.conf(5), with their types and ranges.
 *
 * A new setting needs a member of struct kmr_config, a row in setting.c, and an
 * entry in both the manual page and cluster-configs/kemari.conf.
 * tests/unit/test_config_docs.c fails if those documents differ from the table.
 */

#include <stddef.h>
#include <stdint.h>

#include "common/config.h"

/* The comments give the C type of the member that stores the value. */
enum kmr_setting_type {
    KMR_SETTING_TEXT,    /* char[max + 1] */
    KMR_SETTING_NUMBER,  /* uint32_t */
    KMR_SETTING_RATE,    /* struct kmr_rate; `max` limits the count */
    KMR_SETTING_BOOLEAN, /* bool */
    KMR_SETTING_KEYWORD, /* const char *: one of `names` */
    KMR_SETTING_ENUM,    /* an enum or int: an index into `names` */
    KMR_SETTING_PORTS    /* the members port_first and port_last */
};

struct kmr_setting_syntax {
    const char *pattern; /* a regular expression for the whole value */
    const char *description;
};

struct kmr_setting {
    const char *section, *key;
    enum kmr_setting_type type;
    size_t offset; /* of the member in struct kmr_config */
    uint32_t min, max;
    const char *unit;         /* NULL for a plain count */
    const char *const *names; /* NULL-terminated list of keywords */
    uint32_t allowed;         /* bit mask of the valid entries of `names` */
    const struct kmr_setting_syntax *syntax; /* of a text */
};

/* The table ends with a row whose `key` is NULL. */
extern const struct kmr_setting kmr_setting_table[];

/* Finds a setting by its name. Returns NULL if unknown. */
const struct kmr_setting *kmr_setting_find(const char *section,
                                           const char *key);

/* Returns true if a section such as [overload db0] may have the setting. */
bool kmr_setting_is_per_vm(const struct kmr_setting *setting);

/* Parses `value` and stores it in `config`. Returns 0 or -EINVAL. */
int kmr_setting_parse(const struct kmr_setting *setting, const char *value,
                      struct kmr_config *config);

/* Describes the valid values, for example "10 to 1000 (milliseconds)". Free
 * the result with g_free(). */
char *kmr_setting_describe(const struct kmr_setting *setting);

#endif
