/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_RECORDER_H
#define KMR_STATE_RECORDER_H

/*
 * The last steps of all pairs: each with the pair as it was, and the event. So
 * `tests/sim/replay FILE` does again what happened at a user's. Only a build of
 * the same version can read it. There are names and instances in it, and no
 * keys, passwords or XML.
 */

#include <stddef.h>
#include <stdint.h>

#include "core/pair.h"

#define KMR_RECORDER_MAX (1u << 20) /* bytes that are kept: some 1000 steps */
#define KMR_RECORDER_STEP_MAX (1u << 17) /* bytes of one, packed */
#define KMR_RECORDER_MAGIC "kemari-recording 2 " PACKAGE_VERSION "\n"

struct kmr_recorder;

struct kmr_recorder *kmr_recorder_new(void);           /* NULL: no memory */
void kmr_recorder_free(struct kmr_recorder *recorder); /* NULL is allowed */

/* Around each step; NULL is allowed. `event` must stay until the end. A step
 * that changes nothing and has no effects is not kept. */
void kmr_recorder_begin(struct kmr_recorder *recorder,
                        const struct kmr_pair *pair,
                        const struct kmr_event *event);
void kmr_recorder_end(struct kmr_recorder *recorder,
                      const struct kmr_pair *pair, bool has_effects);

/* Writes all steps into a new file for root only, also one that has not ended.
 * A signal handler may call it. 0 or -errno. */
int kmr_recorder_write(struct kmr_recorder *recorder, const char *path);

/* Packs a step by shortening its runs of zeros. */
size_t kmr_recorder_pack(const void *data, size_t len, uint8_t *ret_packed);
/* Returns the bytes read, or 0 if the data is malformed. */
size_t kmr_recorder_unpack(const uint8_t *packed, size_t size, void *ret_data,
                           size_t len);

#endif
