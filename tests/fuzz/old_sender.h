/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_FUZZ_OLD_SENDER_H
#define KMR_FUZZ_OLD_SENDER_H

/* A primary of Kemari 0.2 with at most 256 MiB. It appends to fuzz_sent. */

#include <stddef.h>
#include <stdint.h>

struct KemariCheckpoint;

/* The pages of a block that are so far apart share a set of the cache. */
#define FUZZ_OLD_SETS 512

struct fuzz_page {
    uint64_t id;
    const uint8_t *data;
};

/* Begins a stream. */
void fuzz_old_reset(void);

/* Sends `n` pages, with the number, the flags and the device state of `c`. */
void fuzz_old_send(const struct KemariCheckpoint *c,
                   const struct fuzz_page *pages, uint32_t n);

/* Sends the inline data of writes. The last page of `data` must be whole. */
void fuzz_old_send_data(const uint8_t *data, size_t len);

#endif
