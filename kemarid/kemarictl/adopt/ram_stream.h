/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_RAM_STREAM_H
#define KMR_KEMARICTL_ADOPT_RAM_STREAM_H

/*
 * Takes the guest's RAM out of a QEMU migration stream, or puts it back. In a
 * split stream, the section "kemari-memory" names the holder of the RAM. Only
 * Kemari's QEMU loads such a stream. The format is that of migration/savevm.c
 * and migration/ram.c in QEMU 7.2 to 10.2, without optional capabilities.
 *
 * The functions read `in` to its end, and flush `out`. They return 0, -EBADMSG
 * for an unknown format, -ENODATA if `in` fails or ends within the RAM, or the
 * -errno of a write.
 */

#include <stdint.h>
#include <stdio.h>

#include "kemarictl/adopt/ram_holder.h"

struct kmr_ctl_ram_stream {
    FILE *in, *out;
    uint8_t *ram;       /* the RAM block "pc.ram" */
    uint64_t ram_bytes; /* a multiple of 4 KiB */
};

/* Writes the pages to `ram`, which must be zero. Unused ones stay untouched. */
int kmr_ctl_ram_stream_split(const struct kmr_ctl_ram_stream *stream,
                             const struct kmr_ctl_ram_holder *holder);

/* Turns a split stream and its `ram` into a stream that any QEMU loads. */
int kmr_ctl_ram_stream_join(const struct kmr_ctl_ram_stream *stream);

#endif
