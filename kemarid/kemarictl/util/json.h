/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_JSON_H
#define KMR_KEMARICTL_UTIL_JSON_H

/*
 * Accessors for the JSON replies of kemarid (docs/interfaces.md). They
 * accept a NULL `object`, and treat a member of the wrong type as absent.
 */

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

/* Returns the boolean member `key`, or false. */
static inline bool kmr_ctl_json_bool(const json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

/* Returns true if the string member `key` equals `value`. */
static inline bool kmr_ctl_json_is(const json_t *object, const char *key,
                                   const char *value)
{
    return strcmp(kmr_ctl_json_str(object, key), value) == 0;
}

/* Returns the first object in `array` whose `key` is `value`, or NULL. */
static inline json_t *kmr_ctl_json_find(const json_t *array, const char *key,
                                        const char *value)
{
    for (size_t i = 0; i < json_array_size(array); i++) {
        if (kmr_ctl_json_is(json_array_get(array, i), key, value)) {
            return json_array_get(array, i);
        }
    }
    return NULL;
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
