/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_FUZZ_MIRROR_H
#define KMR_FUZZ_MIRROR_H

/* The dictionary and the mirrored reads in the target `delta` */

#include "stream.h"

/* Returns FUZZ_NOISE_BYTES of fixed random data, in which some words are 0. */
#define FUZZ_NOISE_BYTES (64 * FUZZ_PAGE)
const uint8_t *fuzz_noise(void);

/* Gives the standby a dictionary, and one disk with that noise. */
void fuzz_mirror_begin_standby(void);

/* Orders two reads, and takes `data` as the replies. Counts their digests. */
unsigned fuzz_mirror_receive(QIOChannel *channel, const uint8_t *data,
                             size_t size);

/* Sends mirrored reads, and checkpoints that refer to them. */
void fuzz_mirror_write_stream(QIOChannel *channel);

/* Sends valid replies for fuzz_mirror_receive(). */
void fuzz_mirror_write_digests(void);

#endif
