/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_INFO_TYPE_H
#define KMR_COMMON_INFO_TYPE_H

/*
 * Expands a table in the form of info_fields.h to a JSON reader and writer.
 * info.h describes how they behave.
 */

#include "common/info.h"
#include "common/json_text.h"

/* Defines `struct tag` with the static functions tag_read() and tag_write(). */
#define KMR_INFO_LOCAL_STRUCT(tag, TABLE)            \
    struct tag {                                     \
        KMR_INFO_FIELDS(TABLE)                       \
    };                                               \
    G_GNUC_UNUSED static KMR_INFO_READER(tag, TABLE) \
        G_GNUC_UNUSED static KMR_INFO_WRITER(tag, TABLE)

/* Defines `struct kmr_info_TYPE`, for OBJECT() and LIST() in other tables. */
#define KMR_INFO_TYPE(type, TABLE)                \
    KMR_INFO_LOCAL_STRUCT(kmr_info_##type, TABLE) \
    KMR_INFO_LIST_FUNCTIONS(kmr_info_##type)      \
    struct kmr_info_##type

/*
 * Each struct has its own `source`, and `errno` is a macro. So a table appends
 * an underscore to these names.
 */
static inline const char *kmr_info_key(const char *name)
{
    if (strcmp(name, "errno_") == 0) {
        return "errno";
    }
    return strcmp(name, "source_") == 0 ? "source" : name;
}

#define KMR_INFO_KEY(name) kmr_info_key(#name)

/* ---- The reader ---- */

/* Each of these converts the variable `value`, and allocates from `pool`. */
#define KMR_INFO_READ_BOOL json_is_true(value)
#define KMR_INFO_READ_INT json_integer_value(value)
#define KMR_INFO_READ_TEXT kmr_info_read_text(value)
#define KMR_INFO_READ_TEXT_OR_NULL kmr_info_read_text(value)
#define KMR_INFO_READ_OBJECT(type) kmr_info_##type##_read(pool, value)
#define KMR_INFO_READ_OBJECT_OR_NULL(type) kmr_info_##type##_read(pool, value)
#define KMR_INFO_READ_TEXTS kmr_info_read_texts(pool, value)
#define KMR_INFO_READ_KEYS kmr_info_read_keys(pool, value)
#define KMR_INFO_READ_LIST(type) kmr_info_##type##_read_list(pool, value)
#define KMR_INFO_READ_JSON (json_is_null(value) ? NULL : value)

static inline const char *kmr_info_read_text(const json_t *json)
{
    return json_is_string(json) ? json_string_value(json) : "";
}

#define KMR_INFO_READ_FIELD(name, kind)                \
    value = json_object_get(json, KMR_INFO_KEY(name)); \
    info.name = KMR_INFO_READ_##kind;

#define KMR_INFO_READ_OPTIONAL(name, kind) \
    KMR_INFO_READ_FIELD(name, kind)        \
    info.has_##name = value != NULL;

#define KMR_INFO_READER(tag, TABLE)                            \
    struct tag tag##_read(GPtrArray *pool, const json_t *json) \
    {                                                          \
        struct tag info = { .present = json_is_object(json) }; \
        [[maybe_unused]] json_t *value;                        \
                                                               \
        (void)pool;                                            \
        info.source = info.present ? (json_t *)json : NULL;    \
        TABLE(KMR_INFO_READ_FIELD, KMR_INFO_READ_OPTIONAL)     \
        return info;                                           \
    }

/* ---- The writer ---- */

/* Each of these returns a new reference for the member at `value`. */
#define KMR_INFO_WRITE_BOOL json_boolean(*value)
#define KMR_INFO_WRITE_INT json_integer(*value)
#define KMR_INFO_WRITE_TEXT kmr_json_text(*value ? *value : "")
#define KMR_INFO_WRITE_TEXT_OR_NULL \
    (*value && **value ? KMR_INFO_WRITE_TEXT : json_null())
#define KMR_INFO_WRITE_OBJECT(type) kmr_info_##type##_write(value)
#define KMR_INFO_WRITE_OBJECT_OR_NULL(type) \
    (value->present ? KMR_INFO_WRITE_OBJECT(type) : json_null())
#define KMR_INFO_WRITE_TEXTS kmr_info_write_texts(*value)
#define KMR_INFO_WRITE_KEYS kmr_info_write_keys(*value)
#define KMR_INFO_WRITE_LIST(type) kmr_info_##type##_write_list(*value)
#define KMR_INFO_WRITE_JSON (*value ? json_incref(*value) : json_null())

#define KMR_INFO_WRITE_IF(condition, name, kind)                              \
    if (condition) {                                                          \
        typeof(&info->name) value = &info->name;                              \
                                                                              \
        json_object_set_new(json, KMR_INFO_KEY(name), KMR_INFO_WRITE_##kind); \
    }

#define KMR_INFO_WRITE_FIELD(name, kind)                                     \
    KMR_INFO_WRITE_IF(!info->source ||                                       \
                          json_object_get(info->source, KMR_INFO_KEY(name)), \
                      name, kind)

#define KMR_INFO_WRITE_OPTIONAL(name, kind) \
    KMR_INFO_WRITE_IF(info->has_##name, name, kind)

#define KMR_INFO_WRITER(tag, TABLE)                                            \
    json_t *tag##_write(const struct tag *info)                                \
    {                                                                          \
        json_t *json = info->source ? json_copy(info->source) : json_object(); \
                                                                               \
        TABLE(KMR_INFO_WRITE_FIELD, KMR_INFO_WRITE_OPTIONAL)                   \
        return json;                                                           \
    }

/* ---- Lists ---- */

const char **kmr_info_read_texts(GPtrArray *pool, const json_t *json);
json_t *kmr_info_write_texts(const char **texts);
const char **kmr_info_read_keys(GPtrArray *pool, json_t *json);
json_t *kmr_info_write_keys(const char **keys);

#define KMR_INFO_LIST_FUNCTIONS(tag)                                      \
    G_GNUC_UNUSED static struct tag **tag##_read_list(GPtrArray *pool,    \
                                                      const json_t *json) \
    {                                                                     \
        struct tag **list = NULL;                                         \
                                                                          \
        for (size_t i = 0; i < json_array_size(json); i++) {              \
            struct tag item = tag##_read(pool, json_array_get(json, i));  \
                                                                          \
            KMR_INFO_APPEND_COPY(pool, list, item);                       \
        }                                                                 \
        return list;                                                      \
    }                                                                     \
                                                                          \
    G_GNUC_UNUSED static json_t *tag##_write_list(struct tag **list)      \
    {                                                                     \
        json_t *json = json_array();                                      \
                                                                          \
        KMR_INFO_EACH(item, list) {                                       \
            json_array_append_new(json, tag##_write(item));               \
        }                                                                 \
        return json;                                                      \
    }

#endif
