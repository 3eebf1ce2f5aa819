/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The flight recorder: keeps recent state machine steps for tests/sim/replay.
 */
#include "state/recorder.h"

#include <config.h>

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/text.h"

struct entry {
    struct entry *next;
    uint32_t len;
    uint8_t data[];
};

struct kmr_recorder {
    struct entry *first, **last;
    size_t bytes;
    const struct kmr_event *event; /* the current step's event, or NULL */
    struct kmr_pair before;        /* the state before the current step */
    const struct kmr_group *group;
    struct kmr_group last_group; /* as last recorded */
    uint8_t packed[KMR_RECORDER_STEP_MAX];
};

struct kmr_recorder *kmr_recorder_new(const struct kmr_group *group)
{
    struct kmr_recorder *recorder = calloc(1, sizeof(*recorder));

    if (recorder) {
        recorder->last = &recorder->first;
        recorder->group = group;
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

/* Packed data is a sequence of blocks. Each has a count of zero bytes (u16), a
 * count of literal bytes (u16), and those literal bytes. */

static size_t run_length(const uint8_t *at, size_t left, bool zeros)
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
        uint16_t zeros = (uint16_t)run_length(at, (size_t)(end - at), true);
        uint16_t literals;

        at += zeros;
        literals = (uint16_t)run_length(at, (size_t)(end - at), false);
        memcpy(ret_packed + used, &zeros, 2);
        memcpy(ret_packed + used + 2, &literals, 2);
        memcpy(ret_packed + used + 4, at, literals);
        used += 4u + literals;
        at += literals;
    }
    return used;
}

size_t kmr_recorder_unpack(const uint8_t *packed, size_t size, void *ret_data,
                           size_t len)
{
    uint8_t *to = ret_data;
    size_t at = 0, done = 0;

    while (done < len) {
        uint16_t zeros, literals;

        if (size - at < 4) {
            return 0;
        }
        memcpy(&zeros, packed + at, 2);
        memcpy(&literals, packed + at + 2, 2);
        at += 4;
        /* Reject a block that overruns the input or the output, or is empty. */
        if (literals > size - at || (size_t)zeros + literals > len - done ||
            zeros + literals == 0) {
            return 0;
        }
        memset(to + done, 0, zeros);
        memcpy(to + done + zeros, packed + at, literals);
        done += (size_t)zeros + literals;
        at += literals;
    }
    return at;
}

/*
 * In the worst case zeroes and literals alternate, and two bytes become five.
 */
_Static_assert((sizeof(struct kmr_pair) + sizeof(struct kmr_event)) * 5 / 2 <
                   KMR_RECORDER_STEP_MAX,
               "KMR_RECORDER_STEP_MAX is too small");
static_assert(sizeof(struct kmr_group) * 5 / 2 + 5 < KMR_RECORDER_STEP_MAX);

/* Packs an entry of one struct into `recorder->packed`; returns its length. */
static uint32_t pack_entry(struct kmr_recorder *recorder,
                           enum kmr_recorder_kind kind, const void *data,
                           size_t size)
{
    recorder->packed[0] = (uint8_t)kind;
    return 1 + (uint32_t)kmr_recorder_pack(data, size, recorder->packed + 1);
}

static uint32_t pack_step(struct kmr_recorder *recorder)
{
    size_t len = pack_entry(recorder, KMR_RECORDER_PAIR, &recorder->before,
                            sizeof(recorder->before));

    len += kmr_recorder_pack(recorder->event, sizeof(*recorder->event),
                             recorder->packed + len);
    return (uint32_t)len;
}

/* Appends the first `len` bytes of `recorder->packed`. */
static void append(struct kmr_recorder *recorder, uint32_t len)
{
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

static uint32_t pack_group(struct kmr_recorder *recorder)
{
    return pack_entry(recorder, KMR_RECORDER_GROUP, recorder->group,
                      sizeof(*recorder->group));
}

static void follow_group(struct kmr_recorder *recorder)
{
    struct kmr_group *last = &recorder->last_group;

    /* The loads change all the time, and each PLACE event has them. */
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        memcpy(&last->members[i].load, &recorder->group->members[i].load,
               sizeof(last->members[i].load));
    }
    if (memcmp(last, recorder->group, sizeof(*last)) != 0) {
        memcpy(last, recorder->group, sizeof(*last));
        append(recorder, pack_group(recorder));
    }
}

void kmr_recorder_begin(struct kmr_recorder *recorder,
                        const struct kmr_pair *pair,
                        const struct kmr_event *event)
{
    if (recorder) {
        follow_group(recorder);
        recorder->before = *pair;
        recorder->event = event;
    }
}

void kmr_recorder_end(struct kmr_recorder *recorder,
                      const struct kmr_pair *pair, bool has_effects)
{
    if (!recorder) {
        return;
    }
    if (has_effects || memcmp(&recorder->before, pair, sizeof(*pair)) != 0) {
        append(recorder, pack_step(recorder));
    }
    recorder->event = NULL;
}

void kmr_recorder_add_process(struct kmr_recorder *recorder, const char *vm,
                              const struct kmr_process *process,
                              const struct kmr_process_event *event)
{
    struct kmr_recorder_process step = {};

    if (!recorder) {
        return;
    }
    kmr_text_set(step.vm, sizeof(step.vm), vm);
    kmr_text_set(step.id, sizeof(step.id), event->id ? event->id : "");
    step.before = *process;
    step.event = *event;
    step.event.id = NULL;
    append(recorder,
           pack_entry(recorder, KMR_RECORDER_PROCESS, &step, sizeof(step)));
}

static int write_bytes(int fd, const void *data, size_t len)
{
    ssize_t done = write(fd, data, len);

    return done < 0 ? -errno : (size_t)done < len ? -ENOSPC : 0;
}

static int write_step(int fd, const uint8_t *data, uint32_t len)
{
    int err = write_bytes(fd, &len, sizeof(len));

    return err ? err : write_bytes(fd, data, len);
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
    err = write_bytes(fd, KMR_RECORDER_MAGIC, strlen(KMR_RECORDER_MAGIC));
    for (const struct entry *entry = recorder->first; entry && !err;
         entry = entry->next) {
        err = write_step(fd, entry->data, entry->len);
    }
    /* The membership may not have changed for longer than the steps reach. */
    if (!err) {
        err = write_step(fd, recorder->packed, pack_group(recorder));
    }
    /* After a crash within a step, include that unfinished step. */
    if (!err && recorder->event) {
        err = write_step(fd, recorder->packed, pack_step(recorder));
    }
    close(fd);
    return err;
}
