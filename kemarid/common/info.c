/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Expands the table of info_fields.h to the reader and writer of the status. */
#include "common/info.h"

#include <stdlib.h>

#include "common/info_type.h"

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

static int compare_texts(const void *a, const void *b, void *data)
{
    const char *const *first = a, *const *second = b;
    const size_t *offset = data;
    const void *first_text = *first + *offset, *second_text = *second + *offset;

    return strverscmp(*(const char *const *)first_text,
                      *(const char *const *)second_text);
}

void kmr_info_sort(void *list, size_t offset)
{
    if (list) {
        qsort_r(list, kmr_info_count(list), sizeof(void *), compare_texts,
                &offset);
    }
}

const char **kmr_info_read_texts(GPtrArray *pool, const json_t *json)
{
    const char **texts = NULL;

    for (size_t i = 0; i < json_array_size(json); i++) {
        KMR_INFO_APPEND(pool, texts,
                        kmr_info_read_text(json_array_get(json, i)));
    }
    return texts;
}

json_t *kmr_info_write_texts(const char **texts)
{
    json_t *json = json_array();

    KMR_INFO_EACH(text, texts) {
        json_array_append_new(json, kmr_json_text(text));
    }
    return json;
}

const char **kmr_info_read_keys(GPtrArray *pool, json_t *json)
{
    const char **keys = NULL;
    const char *key;
    json_t *value;

    json_object_foreach(json, key, value) {
        KMR_INFO_APPEND(pool, keys, key);
    }
    return keys;
}

json_t *kmr_info_write_keys(const char **keys)
{
    json_t *json = json_object();

    KMR_INFO_EACH(key, keys) {
        json_object_set_new(json, key, json_true());
    }
    return json;
}

/* ---- The status ---- */

#define DEFINE_PART(type, TABLE)            \
    KMR_INFO_READER(kmr_info_##type, TABLE) \
    KMR_INFO_WRITER(kmr_info_##type, TABLE) \
    KMR_INFO_LIST_FUNCTIONS(kmr_info_##type)

KMR_INFO_PARTS(DEFINE_PART)
DEFINE_PART(status, KMR_INFO_STATUS)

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
