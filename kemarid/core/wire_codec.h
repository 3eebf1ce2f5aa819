/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_WIRE_CODEC_H
#define KMR_CORE_WIRE_CODEC_H

/* The field types of the messages in wire.h. Only wire.c includes this. */

#include <string.h>

#include "core/text.h"
#include "core/wire.h"

/* One walk over a message for both directions, so that they can't differ. */
struct walk {
    uint8_t *out;      /* encoding: writes here; NULL: decoding ... */
    const uint8_t *in; /* ... from here */
    size_t at, size;
    bool bad;
    uint16_t version; /* of the message */
};

static inline bool room(struct walk *walk, size_t bytes)
{
    if (walk->bad || bytes > walk->size - walk->at) {
        walk->bad = true;
        return false;
    }
    return true;
}

static inline uint64_t number(struct walk *walk, uint64_t value, unsigned bytes)
{
    uint64_t result = 0;

    if (!room(walk, bytes)) {
        return walk->out ? value : 0; /* a failed encode changes nothing */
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

static inline void walk_u64(struct walk *walk, uint64_t *value)
{
    *value = number(walk, *value, 8);
}

static inline void walk_u32(struct walk *walk, uint32_t *value)
{
    *value = (uint32_t)number(walk, *value, 4);
}

static inline void walk_u16(struct walk *walk, uint16_t *value)
{
    *value = (uint16_t)number(walk, *value, 2);
}

static inline void walk_u8(struct walk *walk, uint8_t *value)
{
    *value = (uint8_t)number(walk, *value, 1);
}

static inline void walk_bool(struct walk *walk, bool *value)
{
    uint8_t byte = *value ? 1 : 0;

    walk_u8(walk, &byte);
    if (byte > 1) {
        walk->bad = true;
    }
    *value = byte == 1;
}

static inline void walk_text(struct walk *walk, char *text, size_t size)
{
    uint16_t len = walk->out ? (uint16_t)strlen(text) : 0;

    walk_u16(walk, &len);
    if (len >= size || !room(walk, len)) {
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
 * What belongs together, with its length before it. What a later version has at
 * its end is skipped. The result is for end_part().
 */
static inline size_t begin_part(struct walk *walk)
{
    uint32_t len = 0;
    size_t before = walk->out ? walk->at : walk->size;

    walk_u32(walk, &len);
    if (!walk->out && room(walk, len)) {
        walk->size = walk->at + len;
    }
    return before;
}

static inline void end_part(struct walk *walk, size_t before)
{
    if (walk->bad) {
        return;
    }
    if (walk->out) {
        struct walk length = { .out = walk->out,
                               .at = before,
                               .size = walk->at };

        number(&length, walk->at - before - 4, 4);
        return;
    }
    walk->bad = walk->at != walk->size && walk->version <= KMR_WIRE_VERSION;
    walk->at = walk->size;
    walk->size = before;
}

static inline void walk_name(struct walk *walk, char *text, size_t size,
                             bool empty)
{
    walk_text(walk, text, size);
    if (!walk->bad && !(empty && text[0] == '\0') && !kmr_text_is_name(text)) {
        walk->bad = true;
    }
}

static inline void walk_uuid(struct walk *walk, char *text, bool empty)
{
    walk_text(walk, text, KMR_UUID_MAX);
    if (!walk->bad && !(empty && text[0] == '\0') && !kmr_text_is_uuid(text)) {
        walk->bad = true;
    }
}

static inline void walk_blob(struct walk *walk, const char **data,
                             uint32_t *len, uint32_t max)
{
    walk_u32(walk, len);
    if (*len > max || !room(walk, *len)) {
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
