/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_TEXT_H
#define KMR_CORE_TEXT_H

/*
 * String helpers for the core, which may not use stdio. A buffer has `size`
 * bytes, at least 1. The result is always NUL-terminated, and truncated if
 * necessary.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Copies `text` to `buf`. The two must not overlap. */
void kmr_text_set(char *buf, size_t size, const char *text);

/* These append a string, or a decimal number, to the string in `buf`. */
void kmr_text_add(char *buf, size_t size, const char *text);
void kmr_text_add_u64(char *buf, size_t size, uint64_t number);

/* These compare case-sensitively. No argument may be NULL. */
bool kmr_text_equal(const char *a, const char *b);
bool kmr_text_has_prefix(const char *text, const char *prefix);

/* Returns true for a UUID in its 36-character form, in either case. */
bool kmr_text_is_uuid(const char *text);

/*
 * Returns true for a valid node or VM name: [A-Za-z0-9._-]+, not starting with
 * '.' or '-'. These names become parts of file names and node attributes.
 */
bool kmr_text_is_name(const char *text);

#define KMR_FNV1A_INIT UINT64_C(14695981039346656037)

/*
 * Continues the 64-bit FNV-1a hash (Fowler, Noll and Vo) over `len` bytes.
 * Start with KMR_FNV1A_INIT. It detects corruption, but not forgery.
 */
static inline uint64_t kmr_fnv1a(uint64_t hash, const void *data, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        hash = (hash ^ ((const uint8_t *)data)[i]) * UINT64_C(1099511628211);
    }
    return hash;
}

/*
 * Defines `const char *function(enum type)`, which returns the text of a value,
 * or "?". LIST is an X-macro list that expands to the texts, with commas.
 */
#define KMR_TEXT_OF(function, type, LIST)                          \
    const char *function(enum type value)                          \
    {                                                              \
        static const char *const texts[] = { LIST };               \
                                                                   \
        if ((unsigned)value >= sizeof(texts) / sizeof(texts[0])) { \
            return "?";                                            \
        }                                                          \
        return texts[value];                                       \
    }

#endif
