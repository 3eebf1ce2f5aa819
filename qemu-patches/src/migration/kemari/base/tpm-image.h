/*
 * Kemari: the format of a TPM state image
 *
 * The image has two slots of 512 KiB, which are written alternately.  The valid
 * slot with the higher sequence number counts, so a torn write loses only
 * itself.
 *
 * The first state is written to the second slot, and then also to the first.
 * So if no slot is valid and the first has only zeroes, no state was lost.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_TPM_IMAGE_H
#define MIGRATION_KEMARI_TPM_IMAGE_H

#include "qemu/units.h"
#include "system/tpm_store.h"

#define KEMARI_TPM_SLOT_SIZE (512 * KiB)
#define KEMARI_TPM_IMAGE_SIZE (2 * KEMARI_TPM_SLOT_SIZE)

/* All numbers are big-endian.  Management reads and writes this format too. */
typedef struct QEMU_PACKED KemariTpmSlot {
    char magic[8];              /* "QEMUTPM1" */
    uint8_t sha256[32];         /* from @sequence to the end of @blob */
    uint64_t sequence;          /* from 1; an odd one is in the second slot */
    uint32_t flags;             /* PTM_STATE_FLAG_* of @blob */
    uint32_t length;            /* of @blob, in bytes */
    uint8_t blob[];             /* the permanent state of swtpm */
} KemariTpmSlot;

/**
 * kemari_tpm_image_read:
 *
 * Replace *@slot with a copy of the current slot, or with NULL if there is
 * none.  Returns 0, -EILSEQ if the image has lost its state, or the
 * -errno of the read.
 */
int coroutine_mixed_fn kemari_tpm_image_read(BlockBackend *blk,
                                             KemariTpmSlot **slot);

/**
 * kemari_tpm_image_write:
 *
 * Durably store the permanent state in @blobs as the successor of *@slot, which
 * may be NULL.  @blobs is copied before the coroutine yields.  Returns 0 and
 * replaces *@slot, or returns -errno.
 */
int coroutine_fn kemari_tpm_image_write(BlockBackend *blk, KemariTpmSlot **slot,
                                        const TPMBlobBuffers *blobs);

/**
 * kemari_tpm_slot_matches:
 *
 * Returns true if @slot, which may be NULL, has the permanent state in @blobs.
 * The very first slot never matches, because it needs a copy.
 */
bool kemari_tpm_slot_matches(const KemariTpmSlot *slot,
                             const TPMBlobBuffers *blobs);

#endif
