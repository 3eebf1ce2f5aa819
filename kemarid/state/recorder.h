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
 * same state and event always give the same result.
 */

#include <stddef.h>
#include <stdint.h>

#include "core/pair.h"

#define KMR_RECORDER_MAX (1u << 20)      /* bytes, about 1000 steps */
#define KMR_RECORDER_STEP_MAX (1u << 17) /* bytes of one packed step */
#define KMR_RECORDER_MAGIC "kemari-recording 2 " PACKAGE_VERSION "\n"

struct kmr_recorder;

/* Returns an empty recorder, or NULL without memory. The other functions accept
 * a NULL recorder. */
struct kmr_recorder *kmr_recorder_new(void);

/* Frees the recorder and its steps. */
void kmr_recorder_free(struct kmr_recorder *recorder);

/* Call this before each step. `event` must stay valid until the step ends. */
void kmr_recorder_begin(struct kmr_recorder *recorder,
                        const struct kmr_pair *pair,
                        const struct kmr_event *event);

/* Call this after each step. A step without changes or effects is dropped. */
void kmr_recorder_end(struct kmr_recorder *recorder,
                      const struct kmr_pair *pair, bool has_effects);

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
