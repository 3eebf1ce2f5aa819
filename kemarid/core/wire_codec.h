/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_WIRE_CODEC_H
#define KMR_CORE_WIRE_CODEC_H

/*
 * The primitive field types of the wire format. Only wire.c includes this.
 *
 * As with XDR filters, one function both encodes and decodes a field, so the
 * two directions cannot differ. An error sets `bad`, after which nothing more
 * is read or written.
 */

#include <string.h>

#include "core/text.h"
#include "core/wire.h"

/* A cursor in the message that is being encoded or decoded. */
struct walk {
    uint8_t *out;      /* the output buffer, or NULL when decoding */
    const uint8_t *in; /* the input buffer */
    size_t at, size;
    bool bad;
    uint16_t version; /* the message's version */
};

/* Returns true if `bytes` more bytes fit. Otherwise it sets `bad`. */
static inline bool check_space(struct walk *walk, size_t bytes)
{
    if (walk->bad || bytes > walk->size - walk->at) {
        walk->bad = true;
        return false;
    }
    return true;
}

/* Writes `value`, or reads an integer, of `bytes` bytes. Returns the value. */
static inline uint64_t walk_number(struct walk *walk, uint64_t value,
                                   unsigned bytes)
{
    uint64_t result = 0;

    if (!check_space(walk, bytes)) {
        return walk->out ? value : 0; /* A failed encode changes nothing. */
    }
    for (unsigned i = 0; i < bytes; i++) {
        unsigned shift = 8 * (bytes - 1 - i);

        if (walk->out) {
            walk->out[walk->at++] = (uint8_t)(value >> shift);
        } else {
            result |= (uint64_t)walk->in[walk->at++] << shift;
        }
    }
    return walk->out ? value : result;
}

/* These encode or decode a big-endian unsigned integer. */
static inline void walk_u64(struct walk *walk, uint64_t *value)
{
    *value = walk_number(walk, *value, 8);
}

static inline void walk_u32(struct walk *walk, uint32_t *value)
{
    *value = (uint32_t)walk_number(walk, *value, 4);
}

static inline void walk_u16(struct walk *walk, uint16_t *value)
{
    *value = (uint16_t)walk_number(walk, *value, 2);
}

static inline void walk_u8(struct walk *walk, uint8_t *value)
{
    *value = (uint8_t)walk_number(walk, *value, 1);
}

/* A boolean is one byte, which must be 0 or 1. */
static inline void walk_bool(struct walk *walk, bool *value)
{
    uint8_t byte = *value ? 1 : 0;

    walk_u8(walk, &byte);
    if (byte > 1) {
        walk->bad = true;
    }
    *value = byte == 1;
}

/* A string is a u16 length and bytes without a NUL. `text` has `size` bytes. */
static inline void walk_text(struct walk *walk, char *text, size_t size)
{
    uint16_t len = walk->out ? (uint16_t)strlen(text) : 0;

    walk_u16(walk, &len);
    if (len >= size || !check_space(walk, len)) {
        walk->bad = true;
        return;
    }
    if (walk->out) {
        memcpy(walk->out + walk->at, text, len);
    } else {
        if (memchr(walk->in + walk->at, '\0', len)) {
            walk->bad = true;
            return;
        }
        memcpy(text, walk->in + walk->at, len);
        text[len] = '\0';
    }
    walk->at += len;
}

/*
 * Begins a group of fields with a length prefix. Returns what end_part() needs:
 * the prefix's offset when encoding, or the outer `size` when decoding.
 */
static inline size_t begin_part(struct walk *walk)
{
    uint32_t len = 0;
    size_t before = walk->out ? walk->at : walk->size;

    walk_u32(walk, &len);
    if (!walk->out && check_space(walk, len)) {
        walk->size = walk->at + len;
    }
    return before;
}

/*
 * Fills in the length, or skips the fields that a newer version has appended.
 */
static inline void end_part(struct walk *walk, size_t before)
{
    if (walk->bad) {
        return;
    }
    if (walk->out) {
        struct walk length = { .out = walk->out,
                               .at = before,
                               .size = walk->at };

        walk_number(&length, walk->at - before - 4, 4);
        return;
    }
    /* Only a message of a newer version may have unread bytes. */
    walk->bad = walk->at != walk->size && walk->version <= KMR_WIRE_VERSION;
    walk->at = walk->size;
    walk->size = before;
}

/* Like walk_text(), but the string must be a valid node or VM name. */
static inline void walk_name(struct walk *walk, char *text, size_t size,
                             bool allow_empty)
{
    walk_text(walk, text, size);
    if (!walk->bad && !(allow_empty && text[0] == '\0') &&
        !kmr_text_is_name(text)) {
        walk->bad = true;
    }
}

/* Like walk_text(), but the string must be a UUID. */
static inline void walk_uuid(struct walk *walk, char *text, bool allow_empty)
{
    walk_text(walk, text, KMR_UUID_MAX);
    if (!walk->bad && !(allow_empty && text[0] == '\0') &&
        !kmr_text_is_uuid(text)) {
        walk->bad = true;
    }
}

/* A blob is a u32 length and bytes. Decoding points `*data` into the input. */
static inline void walk_blob(struct walk *walk, const char **data,
                             uint32_t *len, uint32_t max)
{
    walk_u32(walk, len);
    if (*len > max || !check_space(walk, *len)) {
        walk->bad = true;
        return;
    }
    if (!walk->out) {
        *data = (const char *)walk->in + walk->at;
    } else if (*len > 0) { /* An empty blob may be NULL. */
        memcpy(walk->out + walk->at, *data, *len);
    }
    walk->at += *len;
}

#endif
