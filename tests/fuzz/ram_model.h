/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_FUZZ_RAM_MODEL_H
#define KMR_FUZZ_RAM_MODEL_H

/* A small guest RAM, and what it must contain after a peer's checkpoints */

struct KemariCheckpoint;

/* The pages of the two blocks that the stream knows */
#define FUZZ_BLOCK0 5
#define FUZZ_BLOCK1 3

/* Makes this the RAM in fuzz_blocks, with contents other than zeroes. */
void fuzz_ram_reset(void);

/* Aborts with `what` if the RAM differs from the model. */
void fuzz_ram_check(const char *what);

/*
 * Lets the engine apply the accepted `c`, and checks the result. Returns false
 * if a page then has a wrong checksum.
 */
bool fuzz_ram_apply(struct KemariCheckpoint *c);

#endif
