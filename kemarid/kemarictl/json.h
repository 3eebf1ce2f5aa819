/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_JSON_H
#define KMR_KEMARICTL_JSON_H

/*
 * Accessors for the JSON replies of kemarid (docs/reference/json.md). They
 * accept a NULL `object`, and treat a member of the wrong type as absent.
 */

#include <stdbool.h>
#include <string.h>

#include <jansson.h>

/* Returns the string member `key`, or "". `object` owns the string. */
static inline const char *kmr_ctl_json_str(const json_t *object,
                                           const char *key)
{
    const char *value = json_string_value(json_object_get(object, key));

    return value ? value : "";
}

/* Returns the integer member `key`, or 0. */
static inline long long kmr_ctl_json_int(const json_t *object, const char *key)
{
    return (long long)json_integer_value(json_object_get(object, key));
}

/* Returns true if the string member `key` equals `value`. */
static inline bool kmr_ctl_json_is(const json_t *object, const char *key,
                                   const char *value)
{
    return strcmp(kmr_ctl_json_str(object, key), value) == 0;
}

/* Returns true if an item of `array` equals `wanted`. */
static inline bool kmr_ctl_json_contains(const json_t *array,
                                         const json_t *wanted)
{
    for (size_t i = 0; i < json_array_size(array); i++) {
        if (json_equal(json_array_get(array, i), wanted)) {
            return true;
        }
    }
    return false;
}

#endif
