/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Records the last steps of all pairs for tests/sim/replay. */
#include "state/recorder.h"

#include <config.h>

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct entry {
    struct entry *next;
    uint32_t len;
    uint8_t data[];
};

struct kmr_recorder {
    struct entry *first, **last;
    size_t bytes;
    const struct kmr_event *event; /* of the step under way; NULL: none */
    struct kmr_pair before;        /* that step */
    uint8_t packed[KMR_RECORDER_STEP_MAX];
};

struct kmr_recorder *kmr_recorder_new(void)
{
    struct kmr_recorder *recorder = calloc(1, sizeof(*recorder));

    if (recorder) {
        recorder->last = &recorder->first;
    }
    return recorder;
}

static void drop_first(struct kmr_recorder *recorder)
{
    struct entry *entry = recorder->first;

    recorder->first = entry->next;
    if (!recorder->first) {
        recorder->last = &recorder->first;
    }
    recorder->bytes -= entry->len;
    free(entry);
}

void kmr_recorder_free(struct kmr_recorder *recorder)
{
    while (recorder && recorder->first) {
        drop_first(recorder);
    }
    free(recorder);
}

/* ---- packing: u16 zeros, u16 others, the others; until all is there ---- */

static size_t run(const uint8_t *at, size_t left, bool zeros)
{
    size_t len = 0;

    while (len < left && len < UINT16_MAX && (at[len] == 0) == zeros) {
        len++;
    }
    return len;
}

size_t kmr_recorder_pack(const void *data, size_t len, uint8_t *ret_packed)
{
    const uint8_t *at = data, *end = at + len;
    size_t used = 0;

    while (at < end) {
        uint16_t zeros = (uint16_t)run(at, (size_t)(end - at), true);
        uint16_t others;

        at += zeros;
        others = (uint16_t)run(at, (size_t)(end - at), false);
        memcpy(ret_packed + used, &zeros, 2);
        memcpy(ret_packed + used + 2, &others, 2);
        memcpy(ret_packed + used + 4, at, others);
        used += 4u + others;
        at += others;
    }
    return used;
}

size_t kmr_recorder_unpack(const uint8_t *packed, size_t size, void *ret_data,
                           size_t len)
{
    uint8_t *to = ret_data;
    size_t at = 0, done = 0;

    while (done < len) {
        uint16_t zeros, others;

        if (size - at < 4) {
            return 0;
        }
        memcpy(&zeros, packed + at, 2);
        memcpy(&others, packed + at + 2, 2);
        at += 4;
        if (others > size - at || (size_t)zeros + others > len - done ||
            zeros + others == 0) {
            return 0;
        }
        memset(to + done, 0, zeros);
        memcpy(to + done + zeros, packed + at, others);
        done += (size_t)zeros + others;
        at += others;
    }
    return at;
}

/* ---- what is kept ---- */

/* At worst zeros and others take turns: five bytes for two. */
_Static_assert((sizeof(struct kmr_pair) + sizeof(struct kmr_event)) * 5 / 2 <
                   KMR_RECORDER_STEP_MAX,
               "a step may not fit");

void kmr_recorder_begin(struct kmr_recorder *recorder,
                        const struct kmr_pair *pair,
                        const struct kmr_event *event)
{
    if (recorder) {
        recorder->before = *pair;
        recorder->event = event;
    }
}

static uint32_t pack_step(struct kmr_recorder *recorder)
{
    size_t len = kmr_recorder_pack(&recorder->before, sizeof(recorder->before),
                                   recorder->packed);

    len += kmr_recorder_pack(recorder->event, sizeof(*recorder->event),
                             recorder->packed + len);
    return (uint32_t)len;
}

static void keep_step(struct kmr_recorder *recorder)
{
    uint32_t len = pack_step(recorder);
    struct entry *entry = malloc(sizeof(*entry) + len);

    if (!entry) {
        return;
    }
    entry->next = NULL;
    entry->len = len;
    memcpy(entry->data, recorder->packed, len);
    *recorder->last = entry;
    recorder->last = &entry->next;
    recorder->bytes += len;
    while (recorder->bytes > KMR_RECORDER_MAX) {
        drop_first(recorder);
    }
}

void kmr_recorder_end(struct kmr_recorder *recorder,
                      const struct kmr_pair *pair, bool has_effects)
{
    if (!recorder) {
        return;
    }
    if (has_effects || memcmp(&recorder->before, pair, sizeof(*pair)) != 0) {
        keep_step(recorder);
    }
    recorder->event = NULL;
}

static int put(int fd, const void *data, size_t len)
{
    ssize_t done = write(fd, data, len);

    return done < 0 ? -errno : (size_t)done < len ? -ENOSPC : 0;
}

static int put_step(int fd, const uint8_t *data, uint32_t len)
{
    int err = put(fd, &len, sizeof(len));

    return err ? err : put(fd, data, len);
}

int kmr_recorder_write(struct kmr_recorder *recorder, const char *path)
{
    int fd, err;

    if (!recorder) {
        return -ENOENT;
    }
    unlink(path);
    fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return -errno;
    }
    err = put(fd, KMR_RECORDER_MAGIC, strlen(KMR_RECORDER_MAGIC));
    for (const struct entry *it = recorder->first; it && !err; it = it->next) {
        err = put_step(fd, it->data, it->len);
    }
    if (!err && recorder->event) {
        err = put_step(fd, recorder->packed, pack_step(recorder));
    }
    close(fd);
    return err;
}
