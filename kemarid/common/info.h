/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_INFO_H
#define KMR_COMMON_INFO_H

/*
 * The status as C structs, which kemarid writes and kemarictl reads. Their
 * members are listed in info_fields.h.
 *
 * The reader gives a member that is absent, null or of the wrong type the value
 * 0, false or "", also within a nested object. So `pair->standby.node` is valid
 * without a standby, and with an older kemarid. The writer takes NULL for "".
 *
 * The structs own nothing. What they point to is in the `pool` of the status,
 * or has to outlive it.
 */

#include <stddef.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>

#include "common/info_fields.h"

/* ---- The structs ---- */

#define KMR_INFO_C_BOOL bool
#define KMR_INFO_C_INT long long
#define KMR_INFO_C_TEXT const char *
#define KMR_INFO_C_TEXT_OR_NULL const char *
#define KMR_INFO_C_OBJECT(type) struct kmr_info_##type
#define KMR_INFO_C_OBJECT_OR_NULL(type) struct kmr_info_##type
#define KMR_INFO_C_TEXTS const char **
#define KMR_INFO_C_KEYS const char **
#define KMR_INFO_C_LIST(type) struct kmr_info_##type **
#define KMR_INFO_C_JSON json_t *

#define KMR_INFO_FIELD(name, kind) KMR_INFO_C_##kind name;
#define KMR_INFO_OPTIONAL(name, kind) \
    KMR_INFO_C_##kind name;           \
    bool has_##name;

#define KMR_INFO_FIELDS(TABLE)                                \
    bool present;   /* The object exists, and is not null. */ \
    json_t *source; /* what it was read from, or NULL */      \
    TABLE(KMR_INFO_FIELD, KMR_INFO_OPTIONAL)

#define KMR_INFO_STRUCT(type, TABLE) \
    struct kmr_info_##type {         \
        KMR_INFO_FIELDS(TABLE)       \
    };
KMR_INFO_PARTS(KMR_INFO_STRUCT)

struct kmr_info_status {
    GPtrArray *pool; /* the blocks to g_free() with the status */
    KMR_INFO_FIELDS(KMR_INFO_STATUS)
};

/*
 * The status and each of its parts have two functions:
 *
 * kmr_info_TYPE_read() accepts any `json`, even NULL. The result points into
 * that, and into `pool`, which may be NULL if there is no list to read.
 *
 * kmr_info_TYPE_write() returns a new object. If `info` was read, that has the
 * members of its source and the optional ones that were set since. So kemarictl
 * neither invents what an older kemarid lacks, nor drops what a newer one adds.
 */
#define KMR_INFO_FUNCTIONS(type, TABLE)                                \
    struct kmr_info_##type kmr_info_##type##_read(GPtrArray *pool,     \
                                                  const json_t *json); \
    json_t *kmr_info_##type##_write(const struct kmr_info_##type *info);
KMR_INFO_PARTS(KMR_INFO_FUNCTIONS)
KMR_INFO_FUNCTIONS(status, KMR_INFO_STATUS)

/* Returns a new status, with a reference to `json`. NULL gives an empty one. */
struct kmr_info_status *kmr_info_status_new(const json_t *json);

/* Frees `*status`, if any. The attribute does so at the end of a scope. */
void kmr_info_status_clear(struct kmr_info_status **status);
#define KMR_INFO_AUTO __attribute__((cleanup(kmr_info_status_clear)))

/* Hands `block`, which is from g_malloc(), over to `pool`, and returns it. */
void *kmr_info_keep(GPtrArray *pool, void *block);

/* Sets an optional member. */
#define KMR_INFO_SET(info, name, value) \
    ((info)->name = (value), (info)->has_##name = true)

/* ---- Lists ---- */

/* A list is an array of pointers that ends with NULL. NULL is an empty one. */
size_t kmr_info_count(const void *list);

/* Returns true if the list `texts` has `text`. */
bool kmr_info_contains(const char **texts, const char *text);

/* Appends the pointer `item` to `list`, which is NULL or was built this way. */
#define KMR_INFO_APPEND(pool, list, item) \
    ((void)sizeof(*(list) = (item)), (list) = kmr_info_append(pool, list, item))
void *kmr_info_append(GPtrArray *pool, void *list, const void *item);

/* Appends a copy of the struct variable `object`. */
#define KMR_INFO_APPEND_COPY(pool, list, object)      \
    KMR_INFO_APPEND(pool, list,                       \
                    (typeof(&(object)))kmr_info_keep( \
                        pool, g_memdup2(&(object), sizeof(object))))

/* Sorts the objects of `list` by their text `name`: node2 precedes node10. */
#define KMR_INFO_SORT(list, name) \
    kmr_info_sort(list, offsetof(typeof(**(list)), name))
void kmr_info_sort(void *list, size_t offset);

/* Declares the pointer `item`, and loops over `list`. */
#define KMR_INFO_EACH(item, list)                      \
    for (typeof(**(list)) **item##_at = (list), *item; \
         item##_at && (item = *item##_at); item##_at++)

/* Returns the first object of `list` whose text `name` is `value`, or NULL. */
#define KMR_INFO_FIND(list, name, value)           \
    ({                                             \
        typeof(*(list)) found_ = NULL;             \
                                                   \
        KMR_INFO_EACH(each_, list) {               \
            if (strcmp(each_->name, value) == 0) { \
                found_ = each_;                    \
                break;                             \
            }                                      \
        }                                          \
        found_;                                    \
    })

#endif
