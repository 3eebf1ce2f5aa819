/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_RECORDER_H
#define KMR_STATE_RECORDER_H

/*
 * A flight recorder for the VMs' state machines. For each recent step it keeps
 * the previous state and the event, so that tests/sim/replay can reproduce an
 * incident. Only a build of the same version can read a recording. A recording
 * contains names and UUIDs, but no keys, passwords or XML.
 *
 * A step is the handling of one event (core/pair.h). It does no I/O, so the
 * same state and event always give the same result. The steps of a QEMU's
 * process (core/process.h) are kept in the same way. Of the membership
 * (core/group.h), each state is kept that a step has followed.
 */

#include <stddef.h>
#include <stdint.h>

#include "core/group.h"
#include "core/pair.h"
#include "core/process.h"

#define KMR_RECORDER_MAX (1u << 20)      /* bytes, about 1000 steps */
#define KMR_RECORDER_STEP_MAX (1u << 17) /* bytes of one packed step */
#define KMR_RECORDER_MAGIC "kemari-recording 3 " PACKAGE_VERSION "\n"

/* An entry is its length (u32), its kind (u8), and these structs, packed. */
enum kmr_recorder_kind {
    KMR_RECORDER_PAIR,    /* kmr_pair, and then kmr_event */
    KMR_RECORDER_PROCESS, /* kmr_recorder_process */
    KMR_RECORDER_GROUP,   /* kmr_group */
};

struct kmr_recorder_process {
    char vm[KMR_VM_MAX];
    char id[KMR_UUID_MAX]; /* replaces the event's pointer; "" for NULL */
    struct kmr_process before;
    struct kmr_process_event event;
};

struct kmr_recorder;

/* Returns an empty recorder that follows `group`, or NULL without memory. The
 * other functions accept a NULL recorder. */
struct kmr_recorder *kmr_recorder_new(const struct kmr_group *group);

/* Frees the recorder and its steps. */
void kmr_recorder_free(struct kmr_recorder *recorder);

/* Call this before each step. `event` must stay valid until the step ends. */
void kmr_recorder_begin(struct kmr_recorder *recorder,
                        const struct kmr_pair *pair,
                        const struct kmr_event *event);

/* Call this after each step. A step without changes or effects is dropped. */
void kmr_recorder_end(struct kmr_recorder *recorder,
                      const struct kmr_pair *pair, bool has_effects);

/* Call this before each step of the process of `vm`. */
void kmr_recorder_add_process(struct kmr_recorder *recorder, const char *vm,
                              const struct kmr_process *process,
                              const struct kmr_process_event *event);

/* Writes all steps, including an unfinished one, to a new file of mode 0600.
 * The function is async-signal-safe. Returns 0 or -errno. */
int kmr_recorder_write(struct kmr_recorder *recorder, const char *path);

/* Compresses the runs of zeroes in `data`, and returns the packed size.
 * `ret_packed` must hold `len` * 5 / 2 + 4 bytes. */
size_t kmr_recorder_pack(const void *data, size_t len, uint8_t *ret_packed);

/* Unpacks exactly `len` bytes. Returns the number of packed bytes consumed, or
 * 0 if they are malformed. */
size_t kmr_recorder_unpack(const uint8_t *packed, size_t size, void *ret_data,
                           size_t len);

#endif
