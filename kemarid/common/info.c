/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Expands the table of info_fields.h to the reader and writer of the status. */
#include "common/info.h"

#include "common/json_text.h"

/* ---- Lists ---- */

void *kmr_info_keep(GPtrArray *pool, void *block)
{
    g_ptr_array_add(pool, block);
    return block;
}

size_t kmr_info_count(const void *list)
{
    const void *const *items = list;
    size_t count = 0;

    while (items && items[count]) {
        count++;
    }
    return count;
}

bool kmr_info_contains(const char **texts, const char *text)
{
    return texts && g_strv_contains(texts, text);
}

void *kmr_info_append(GPtrArray *pool, void *list, const void *item)
{
    size_t count = kmr_info_count(list), used = count + 1;
    const void **items = list;

    /* The capacity is a power of two, so it need not be stored. */
    if (!items || (used & (used - 1)) == 0) {
        const void **old = items;

        items = kmr_info_keep(pool, g_new(const void *, 2 * used));
        for (size_t i = 0; old && i < count; i++) {
            items[i] = old[i];
        }
    }
    items[count] = item;
    items[count + 1] = NULL;
    return items;
}

/* ---- The reader ---- */

/* Each of these converts the variable `value`, and allocates from `pool`. */
#define READ_BOOL json_is_true(value)
#define READ_INT json_integer_value(value)
#define READ_TEXT read_text(value)
#define READ_TEXT_OR_NULL read_text(value)
#define READ_OBJECT(type) kmr_info_##type##_read(pool, value)
#define READ_OBJECT_OR_NULL(type) kmr_info_##type##_read(pool, value)
#define READ_TEXTS read_texts(pool, value)
#define READ_LIST(type) read_##type##_list(pool, value)
#define READ_JSON (json_is_null(value) ? NULL : value)

static const char *read_text(const json_t *json)
{
    return json_is_string(json) ? json_string_value(json) : "";
}

static const char **read_texts(GPtrArray *pool, const json_t *json)
{
    const char **texts = NULL;

    for (size_t i = 0; i < json_array_size(json); i++) {
        KMR_INFO_APPEND(pool, texts, read_text(json_array_get(json, i)));
    }
    return texts;
}

#define READ_FIELD(name, kind)            \
    value = json_object_get(json, #name); \
    info.name = READ_##kind;

#define READ_OPTIONAL(name, kind) \
    READ_FIELD(name, kind)        \
    info.has_##name = value != NULL;

#define DEFINE_READER(type, TABLE)                                         \
    struct kmr_info_##type kmr_info_##type##_read(GPtrArray *pool,         \
                                                  const json_t *json)      \
    {                                                                      \
        struct kmr_info_##type info = { .present = json_is_object(json) }; \
        json_t *value;                                                     \
                                                                           \
        (void)pool;                                                        \
        info.source = info.present ? (json_t *)json : NULL;                \
        TABLE(READ_FIELD, READ_OPTIONAL)                                   \
        return info;                                                       \
    }

#define DEFINE_LIST_READER(type, TABLE)                                   \
    G_GNUC_UNUSED static struct kmr_info_##type **read_##type##_list(     \
        GPtrArray *pool, const json_t *json)                              \
    {                                                                     \
        struct kmr_info_##type **list = NULL, item;                       \
                                                                          \
        for (size_t i = 0; i < json_array_size(json); i++) {              \
            item = kmr_info_##type##_read(pool, json_array_get(json, i)); \
            KMR_INFO_APPEND_COPY(pool, list, item);                       \
        }                                                                 \
        return list;                                                      \
    }

KMR_INFO_PARTS(DEFINE_LIST_READER)
KMR_INFO_PARTS(DEFINE_READER)
DEFINE_READER(status, KMR_INFO_STATUS)

/* ---- The writer ---- */

/* Each of these returns a new reference for the member at `value`. */
#define WRITE_BOOL json_boolean(*value)
#define WRITE_INT json_integer(*value)
#define WRITE_TEXT kmr_json_text(*value ? *value : "")
#define WRITE_TEXT_OR_NULL (*value && **value ? WRITE_TEXT : json_null())
#define WRITE_OBJECT(type) kmr_info_##type##_write(value)
#define WRITE_OBJECT_OR_NULL(type) \
    (value->present ? WRITE_OBJECT(type) : json_null())
#define WRITE_TEXTS write_texts(*value)
#define WRITE_LIST(type) write_##type##_list(*value)
#define WRITE_JSON (*value ? json_incref(*value) : json_null())

static json_t *write_texts(const char **texts)
{
    json_t *json = json_array();

    KMR_INFO_EACH(text, texts) {
        json_array_append_new(json, kmr_json_text(text));
    }
    return json;
}

#define WRITE_IF(condition, name, kind)                 \
    if (condition) {                                    \
        typeof(&info->name) value = &info->name;        \
                                                        \
        json_object_set_new(json, #name, WRITE_##kind); \
    }

#define WRITE_FIELD(name, kind) \
    WRITE_IF(!info->source || json_object_get(info->source, #name), name, kind)

#define WRITE_OPTIONAL(name, kind) WRITE_IF(info->has_##name, name, kind)

#define DEFINE_WRITER(type, TABLE)                                             \
    json_t *kmr_info_##type##_write(const struct kmr_info_##type *info)        \
    {                                                                          \
        json_t *json = info->source ? json_copy(info->source) : json_object(); \
                                                                               \
        TABLE(WRITE_FIELD, WRITE_OPTIONAL)                                     \
        return json;                                                           \
    }

#define DEFINE_LIST_WRITER(type, TABLE)                                 \
    G_GNUC_UNUSED static json_t *write_##type##_list(                   \
        struct kmr_info_##type **list)                                  \
    {                                                                   \
        json_t *json = json_array();                                    \
                                                                        \
        KMR_INFO_EACH(item, list) {                                     \
            json_array_append_new(json, kmr_info_##type##_write(item)); \
        }                                                               \
        return json;                                                    \
    }

KMR_INFO_PARTS(DEFINE_LIST_WRITER)
KMR_INFO_PARTS(DEFINE_WRITER)
DEFINE_WRITER(status, KMR_INFO_STATUS)

/* ---- The status ---- */

struct kmr_info_status *kmr_info_status_new(const json_t *json)
{
    struct kmr_info_status *status = g_new(struct kmr_info_status, 1);
    GPtrArray *pool = g_ptr_array_new_with_free_func(g_free);

    *status = kmr_info_status_read(pool, json);
    status->pool = pool;
    json_incref(status->source);
    return status;
}

void kmr_info_status_clear(struct kmr_info_status **status)
{
    if (*status) {
        json_decref((*status)->source);
        g_ptr_array_unref((*status)->pool);
        g_clear_pointer(status, g_free);
    }
}
