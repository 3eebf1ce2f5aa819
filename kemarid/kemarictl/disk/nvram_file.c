/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * An image has a line for each block of the file: its base64, or nothing if the
 * whole block is erased. QEMU's user may own the file's directory, so no link
 * in it is followed.
 */
#include "kemarictl/disk/nvram_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "common/safepath.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "storage/sharedfs.h"

#define BLOCK_BYTES 768u
#define READS_MAX 8

static const guint8 erased[BLOCK_BYTES] = { [0 ... BLOCK_BYTES - 1] = 0xff };

static char *encode(const guint8 *data, size_t size)
{
    GString *image = g_string_new(NULL);

    for (size_t at = 0; at < size; at += BLOCK_BYTES) {
        size_t bytes = MIN(BLOCK_BYTES, size - at);

        if (bytes < BLOCK_BYTES || memcmp(data + at, erased, bytes) != 0) {
            g_autofree char *line = g_base64_encode(data + at, bytes);

            g_string_append(image, line);
        }
        g_string_append_c(image, '\n');
    }
    return g_string_free(image, false);
}

/* Stops just beyond the size limit, so that the caller sees the excess. */
static GByteArray *decode(const char *image)
{
    GByteArray *data = g_byte_array_new();
    const char *end;

    while (data->len <= KMR_CTL_NVRAM_MAX_BYTES &&
           (end = strchr(image, '\n'))) {
        g_autofree char *line = g_strndup(image, (size_t)(end - image));
        gsize bytes = 0;
        g_autofree guchar *block = g_base64_decode(line, &bytes);

        g_byte_array_append(data, bytes ? block : erased,
                            bytes ? (guint)bytes : BLOCK_BYTES);
        image = end + 1;
    }
    return data;
}

static int read_once(int fd, char **ret_image)
{
    g_autofree guint8 *data = g_malloc(KMR_CTL_NVRAM_MAX_BYTES + 1);
    ssize_t bytes = pread(fd, data, KMR_CTL_NVRAM_MAX_BYTES + 1, 0);

    if (bytes < 0) {
        return -errno;
    }
    if (bytes == 0 || bytes > KMR_CTL_NVRAM_MAX_BYTES) {
        return bytes == 0 ? -ENOENT : -EFBIG;
    }
    *ret_image = encode(data, (size_t)bytes);
    return 0;
}

kmr_err kmr_ctl_nvram_file_read(const char *path, char **ret_image)
{
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(path, O_RDONLY | O_NONBLOCK);
    g_autofree char *last = NULL;

    if (fd < 0) {
        return kmr_ctl_error_file("read", path, fd);
    }
    /* Two equal reads are a state that the file has really had. */
    for (int i = 0; i < READS_MAX; i++) {
        g_autofree char *image = NULL;
        int err = read_once(fd, &image);

        if (err) {
            return kmr_ctl_error_file("read", path, err);
        }
        if (g_strcmp0(image, last) == 0) {
            /* A boot prefers the file, so it must not fall behind a copy. */
            if (fdatasync(fd) != 0 && errno != EINVAL && errno != EROFS) {
                return kmr_ctl_error_file("flush", path, -errno);
            }
            *ret_image = g_steal_pointer(&image);
            return 0;
        }
        g_free(last);
        last = g_steal_pointer(&image);
    }
    return kmr_ctl_error_file("read", path, -EAGAIN);
}

static int replace(int directory, const char *name, const GByteArray *data)
{
    g_autofree char *temporary = g_strconcat(".", name, ".new", NULL);
    KMR_CTL_FD_AUTO int fd = -1;
    struct stat old;

    unlinkat(directory, temporary, 0);
    fd = openat(directory, temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                0600);
    if (fd < 0) {
        return -errno;
    }
    /* libvirt may not set the owner, so it is the old file's or directory's. */
    if (fstatat(directory, name, &old, AT_SYMLINK_NOFOLLOW) != 0 &&
        fstat(directory, &old) != 0) {
        return -errno;
    }
    errno = ENOSPC; /* A short write sets none. */
    if (write(fd, data->data, data->len) != (ssize_t)data->len) {
        return -errno;
    }
    if (geteuid() == 0 && fchown(fd, old.st_uid, old.st_gid) != 0) {
        return -errno;
    }
    if (fsync(fd) != 0 ||
        renameat(directory, temporary, directory, name) != 0) {
        return -errno;
    }
    return fsync(directory) == 0 ? 0 : -errno;
}

kmr_err kmr_ctl_nvram_file_write(const char *path, const char *image)
{
    g_autofree char *parent = g_path_get_dirname(path);
    g_autofree char *name = g_path_get_basename(path);
    g_autoptr(GByteArray) data = decode(image);
    KMR_CTL_FD_AUTO int directory =
        kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);

    if (data->len > KMR_CTL_NVRAM_MAX_BYTES) {
        return kmr_ctl_error_file("write", path, -EFBIG);
    }
    int err = directory < 0 ? directory : replace(directory, name, data);

    return err ? kmr_ctl_error_file("write", path, err) : 0;
}

char *kmr_ctl_nvram_file_digest(const char *image)
{
    return g_compute_checksum_for_string(G_CHECKSUM_SHA256, image, -1);
}

bool kmr_ctl_nvram_file_is_shared(const char *path)
{
    struct kmr_sharedfs fs;

    return kmr_sharedfs_find(path, NULL, &fs) == 0 &&
           fs.shared == KMR_SHARED_YES;
}
