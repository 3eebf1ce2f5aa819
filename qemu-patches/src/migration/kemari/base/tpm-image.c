/*
 * Kemari: the format of a TPM state image
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/bswap.h"
#include "qemu/cutils.h"
#include "system/block-backend.h"
#include "tpm-image.h"

#define MAGIC "QEMUTPM1"
#define MAX_BLOB (KEMARI_TPM_SLOT_SIZE - sizeof(KemariTpmSlot))

/* Writes are padded, so that no disk needs a read-modify-write cycle. */
#define WRITE_ALIGNMENT (4 * KiB)

static size_t slot_size(const KemariTpmSlot *slot)
{
    return sizeof(*slot) + be32_to_cpu(slot->length);
}

static uint64_t slot_sequence(const KemariTpmSlot *slot)
{
    return slot ? be64_to_cpu(slot->sequence) : 0;
}

static void hash_slot(const KemariTpmSlot *slot, uint8_t *digest)
{
    g_autoptr(GChecksum) sum = g_checksum_new(G_CHECKSUM_SHA256);
    size_t start = offsetof(KemariTpmSlot, sequence);
    gsize length = sizeof(slot->sha256);

    g_checksum_update(sum, (const uint8_t *)slot + start,
                      slot_size(slot) - start);
    g_checksum_get_digest(sum, digest, &length);
}

static bool is_valid(const KemariTpmSlot *slot)
{
    uint8_t digest[sizeof(slot->sha256)];

    if (memcmp(slot->magic, MAGIC, sizeof(slot->magic)) || !slot->length ||
        be32_to_cpu(slot->length) > MAX_BLOB) {
        return false;
    }
    hash_slot(slot, digest);
    return !memcmp(digest, slot->sha256, sizeof(digest));
}

int coroutine_mixed_fn kemari_tpm_image_read(BlockBackend *blk,
                                             KemariTpmSlot **slot)
{
    g_autofree uint8_t *image = g_malloc(KEMARI_TPM_IMAGE_SIZE);
    int ret = blk_pread(blk, 0, KEMARI_TPM_IMAGE_SIZE, image, 0);

    g_clear_pointer(slot, g_free);
    if (ret < 0) {
        return ret;
    }
    for (int i = 0; i < 2; i++) {
        const KemariTpmSlot *found = (void *)(image + i * KEMARI_TPM_SLOT_SIZE);

        if (is_valid(found) && slot_sequence(found) > slot_sequence(*slot)) {
            g_free(*slot);
            *slot = g_memdup2(found, slot_size(found));
        }
    }
    return *slot || buffer_is_zero(image, KEMARI_TPM_SLOT_SIZE) ? 0 : -EILSEQ;
}

int coroutine_fn kemari_tpm_image_write(BlockBackend *blk, KemariTpmSlot **slot,
                                        const TPMBlobBuffers *blobs)
{
    uint64_t sequence = slot_sequence(*slot) + 1;
    uint32_t length = blobs->permanent.size;
    size_t size = ROUND_UP(sizeof(KemariTpmSlot) + length, WRITE_ALIGNMENT);
    g_autofree KemariTpmSlot *next = NULL;
    int ret;

    if (!length || length > MAX_BLOB) {
        return -EINVAL;
    }
    next = g_malloc0(size);
    memcpy(next->magic, MAGIC, sizeof(next->magic));
    next->sequence = cpu_to_be64(sequence);
    next->flags = cpu_to_be32(blobs->permanent_flags);
    next->length = cpu_to_be32(length);
    memcpy(next->blob, blobs->permanent.buffer, length);
    hash_slot(next, next->sha256);

    ret = blk_co_pwrite(blk, sequence % 2 * KEMARI_TPM_SLOT_SIZE, size, next,
                        BDRV_REQ_FUA);
    if (ret < 0) {
        return ret;
    }
    g_free(*slot);
    *slot = g_steal_pointer(&next);
    return 0;
}

bool kemari_tpm_slot_matches(const KemariTpmSlot *slot,
                             const TPMBlobBuffers *blobs)
{
    return slot_sequence(slot) > 1 &&
           be32_to_cpu(slot->length) == blobs->permanent.size &&
           !memcmp(slot->blob, blobs->permanent.buffer, blobs->permanent.size);
}
