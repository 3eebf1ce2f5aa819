/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads from a qcow2 image's header which features the image uses. */
#include "io/qcow2.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

/* Offsets and bits of docs/interop/qcow2.txt in QEMU's sources; numbers are
 * big-endian. Version 2 has no features. */
#define VERSION 4
#define CRYPT_METHOD 32
#define INCOMPATIBLE 72
#define COMPATIBLE 80
#define AUTOCLEAR 88
#define INCOMPATIBLE_DATA_FILE (1u << 2)
#define COMPATIBLE_LAZY_REFCOUNTS (1u << 0)
#define AUTOCLEAR_BITMAPS (1u << 0)

static const uint8_t magic[] = { 'Q', 'F', 'I', 0xfb };

static uint32_t number32(const uint8_t *at)
{
    uint32_t number;

    memcpy(&number, at, sizeof(number));
    return be32toh(number);
}

static uint64_t number64(const uint8_t *at)
{
    uint64_t number;

    memcpy(&number, at, sizeof(number));
    return be64toh(number);
}

bool kmr_qcow2_parse(const uint8_t header[KMR_QCOW2_HEADER],
                     struct kmr_qcow2 *ret_image)
{
    struct kmr_qcow2 image = { 0 };

    if (memcmp(header, magic, sizeof(magic)) != 0) {
        return false;
    }
    image.encrypted = number32(header + CRYPT_METHOD) != 0;
    if (number32(header + VERSION) >= 3) {
        image.data_file =
            number64(header + INCOMPATIBLE) & INCOMPATIBLE_DATA_FILE;
        image.lazy_refcounts =
            number64(header + COMPATIBLE) & COMPATIBLE_LAZY_REFCOUNTS;
        image.bitmaps = number64(header + AUTOCLEAR) & AUTOCLEAR_BITMAPS;
    }
    *ret_image = image;
    return true;
}

int kmr_qcow2_read(const char *path, struct kmr_qcow2 *ret_image)
{
    uint8_t header[KMR_QCOW2_HEADER] = { 0 };
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK), err = 0;

    if (fd < 0) {
        return -errno;
    }
    if (read(fd, header, sizeof(header)) < 0) {
        err = -errno;
    }
    close(fd);
    if (err == 0 && !kmr_qcow2_parse(header, ret_image)) {
        err = -EBADMSG;
    }
    return err;
}
