/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_FUZZ_SCRIPT_H
#define KMR_FUZZ_SCRIPT_H

/* A guest, its primary and its standby, which follow the fuzzer's script */

#include <stddef.h>
#include <stdint.h>

/* A step has four bytes. The low three bits of the first are its kind. */
enum fuzz_step {
    FUZZ_WRITE_PAGE,
    FUZZ_WRITE_PAGES,
    FUZZ_WRITE_DEVICE,
    FUZZ_LIVE_ROUND,
    FUZZ_PART,
    FUZZ_CHECKPOINT,
    FUZZ_WRITE_DISK,
    FUZZ_DAMAGE,
};

/* With this bit in its first byte, a write copies noise. */
#define FUZZ_NOISE 0x80

/* The kinds of checkpoint that the scripts have transferred */
struct fuzz_script_counts {
    uint64_t intact, evicting, exceeding, referring, damaged;
};
extern struct fuzz_script_counts fuzz_script_counts;

void fuzz_script_run(const uint8_t *data, size_t size);

#endif
