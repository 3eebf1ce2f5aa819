/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads which features a qcow2 image uses, and whether it holds data. */
#include "storage/qcow2.h"

#include <endian.h>
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

/* These offsets and bits are from docs/interop/qcow2.txt in QEMU's sources.
 * Numbers are big-endian. Version 2 has no feature bits. */
#define VERSION 4
#define BACKING_OFFSET 8
#define BACKING_SIZE 16
#define CLUSTER_BITS 20
#define SIZE 24
#define CRYPT_METHOD 32
#define L1_SIZE 36
#define L1_OFFSET 40
#define SNAPSHOTS 60
#define INCOMPATIBLE 72
#define COMPATIBLE 80
#define AUTOCLEAR 88
#define HEADER_LENGTH 100
#define HEADER_BYTES 104
#define EXTENSION_BACKING_FORMAT 0xe2792acau
#define EXTENSIONS_MAX 64
#define INCOMPATIBLE_CORRUPT (1u << 1)
#define INCOMPATIBLE_DATA_FILE (1u << 2)
#define INCOMPATIBLE_EXTENDED_L2 (1u << 4)
#define INCOMPATIBLE_KNOWN UINT64_C(0x1f)
#define COMPATIBLE_LAZY_REFCOUNTS (1u << 0)
#define AUTOCLEAR_BITMAPS (1u << 0)
#define ENTRY_OFFSET UINT64_C(0x00fffffffffffe00)
#define ENTRY_COMPRESSED (UINT64_C(1) << 62)
#define ENTRY_ZERO 1u

/* These are QEMU's limits. */
#define CLUSTER_BITS_MIN 9u
#define CLUSTER_BITS_MAX 21u
#define L1_ENTRIES_MAX (4u << 20)

static const uint8_t magic[] = { 'Q', 'F', 'I', 0xfb };

static uint32_t load_be32(const uint8_t *at)
{
    uint32_t number;

    memcpy(&number, at, sizeof(number));
    return be32toh(number);
}

static uint64_t load_be64(const uint8_t *at)
{
    uint64_t number;

    memcpy(&number, at, sizeof(number));
    return be64toh(number);
}

/* An extension has a type, a length, and data that is padded to 8 bytes. */
static void read_backing_format(int fd, uint64_t offset,
                                struct kmr_qcow2 *image)
{
    for (unsigned i = 0; i < EXTENSIONS_MAX; i++) {
        uint8_t extension[8 + sizeof(image->backing_format)] = { 0 };
        uint64_t bytes;

        if (pread(fd, extension, sizeof(extension), (off_t)offset) < 0 ||
            load_be32(extension) == 0) {
            return;
        }
        bytes = load_be32(extension + 4);
        if (load_be32(extension) == EXTENSION_BACKING_FORMAT &&
            bytes < sizeof(image->backing_format)) {
            memcpy(image->backing_format, extension + 8, bytes);
            return;
        }
        offset += 8 + (bytes + 7) / 8 * 8;
    }
}

int kmr_qcow2_read(int fd, struct kmr_qcow2 *ret_image)
{
    uint8_t header[HEADER_BYTES] = { 0 };
    uint64_t incompatible;
    uint32_t version;

    if (pread(fd, header, sizeof(header), 0) < 0) {
        return -errno;
    }
    if (memcmp(header, magic, sizeof(magic)) != 0) {
        return -EBADMSG;
    }
    version = load_be32(header + VERSION);
    if (version < 3) {
        memset(header + INCOMPATIBLE, 0, sizeof(header) - INCOMPATIBLE);
    }
    incompatible = load_be64(header + INCOMPATIBLE);
    *ret_image = (struct kmr_qcow2){
        .encrypted = load_be32(header + CRYPT_METHOD) != 0,
        .data_file = incompatible & INCOMPATIBLE_DATA_FILE,
        .lazy_refcounts =
            load_be64(header + COMPATIBLE) & COMPATIBLE_LAZY_REFCOUNTS,
        .bitmaps = load_be64(header + AUTOCLEAR) & AUTOCLEAR_BITMAPS,
        .has_backing = load_be64(header + BACKING_OFFSET) != 0,
        .has_snapshots = load_be32(header + SNAPSHOTS) != 0,
        .extended_l2 = incompatible & INCOMPATIBLE_EXTENDED_L2,
        .unreadable =
            version < 2 || version > 3 ||
            (incompatible & (INCOMPATIBLE_CORRUPT | ~INCOMPATIBLE_KNOWN)),
        .cluster_bits = load_be32(header + CLUSTER_BITS),
        .l1_entries = load_be32(header + L1_SIZE),
        .l1_offset = load_be64(header + L1_OFFSET),
        .virtual_bytes = load_be64(header + SIZE),
    };
    if (ret_image->has_backing &&
        pread(fd, ret_image->backing,
              MIN(load_be32(header + BACKING_SIZE),
                  sizeof(ret_image->backing) - 1),
              (off_t)load_be64(header + BACKING_OFFSET)) < 0) {
        ret_image->backing[0] = '\0';
    }
    if (ret_image->has_backing) {
        read_backing_format(fd,
                            version < 3 ? INCOMPATIBLE
                                        : load_be32(header + HEADER_LENGTH),
                            ret_image);
    }
    return 0;
}

static size_t cluster_bytes(const struct kmr_qcow2 *image)
{
    return (size_t)1 << image->cluster_bits;
}

static size_t l2_entry_bytes(const struct kmr_qcow2 *image)
{
    return image->extended_l2 ? 16 : 8;
}

/*
 * Returns true if the sizes are within QEMU's limits, and the L1 table covers
 * the whole virtual disk.
 */
static bool has_valid_geometry(const struct kmr_qcow2 *image)
{
    return image->cluster_bits >= CLUSTER_BITS_MIN &&
           image->cluster_bits <= CLUSTER_BITS_MAX && image->l1_entries > 0 &&
           image->l1_entries <= L1_ENTRIES_MAX &&
           image->virtual_bytes <=
               (uint64_t)image->l1_entries *
                   (cluster_bytes(image) / l2_entry_bytes(image)) *
                   cluster_bytes(image);
}

static int read_table(int fd, const struct kmr_qcow2 *image, uint64_t offset,
                      size_t bytes, uint8_t *ret_table)
{
    ssize_t got;

    if (offset == 0 || offset > ENTRY_OFFSET || offset % cluster_bytes(image)) {
        return -EBADMSG;
    }
    got = pread(fd, ret_table, bytes, (off_t)offset);
    if (got < 0) {
        return -errno;
    }
    return (size_t)got == bytes ? 0 : -EBADMSG;
}

/*
 * Preallocation maps clusters that were never written, so a mapped cluster is
 * searched. Adjacent ones are searched together to skip large holes at once.
 *
 * [start, end) is the run of clusters that is not searched yet. Returns 1 if
 * the L2 table maps data, 0 if it does not, or -errno.
 */
static int search_l2(int fd, const struct kmr_qcow2 *image,
                     const uint8_t *table, kmr_qcow2_search_fn search)
{
    uint64_t start = 0, end = 0;
    int found = 0;

    for (size_t at = 0; at < cluster_bytes(image) && !found;
         at += l2_entry_bytes(image)) {
        uint64_t entry = load_be64(table + at), offset = entry & ENTRY_OFFSET;
        bool zero = entry & ENTRY_ZERO, mapped = offset != 0 && !zero;

        /* An extended entry adds bitmaps of zero and allocated subclusters. */
        if (image->extended_l2) {
            zero = load_be32(table + at + 8) != 0;
            mapped = load_be32(table + at + 12) != 0;
        }
        /*
         * A compressed cluster counts as data unread. In an overlay, even zeros
         * are data, because they hide the backing image.
         */
        if ((entry & ENTRY_COMPRESSED) ||
            (image->has_backing && (zero || mapped))) {
            return 1;
        }
        if (!mapped) {
            continue;
        }
        if (offset != end) {
            found = search(fd, start, end - start);
            start = offset;
        }
        end = offset + cluster_bytes(image);
    }
    return found ? found : search(fd, start, end - start);
}

int kmr_qcow2_has_data(int fd, const struct kmr_qcow2 *image,
                       kmr_qcow2_search_fn search)
{
    size_t l1_bytes = image->l1_entries * sizeof(uint64_t);
    g_autofree uint8_t *l1 = NULL;
    g_autofree uint8_t *l2 = NULL;
    int found;

    if (!has_valid_geometry(image)) {
        return -EBADMSG;
    }
    if (image->has_snapshots) {
        return 1;
    }
    l1 = g_malloc(l1_bytes);
    l2 = g_malloc(cluster_bytes(image));
    /* The search ends when `found` is 1 for data, or -errno. */
    found = read_table(fd, image, image->l1_offset, l1_bytes, l1);
    for (size_t at = 0; at < l1_bytes && !found; at += sizeof(uint64_t)) {
        uint64_t offset = load_be64(l1 + at) & ENTRY_OFFSET;

        if (offset != 0) {
            found = read_table(fd, image, offset, cluster_bytes(image), l2);
            found = found ? found : search_l2(fd, image, l2, search);
        }
    }
    return found;
}
