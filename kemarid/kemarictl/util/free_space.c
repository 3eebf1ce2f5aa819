/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps large copies from filling a file system; see free_space.h. */
#include "kemarictl/util/free_space.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "kemarictl/util/error.h"

#define RESERVE_MAX_BYTES (1u << 30)
#define RESERVE_PERCENT 5

kmr_err kmr_ctl_free_space_get(const char *path,
                               struct kmr_ctl_free_space *ret_space)
{
    struct stat status;
    struct statvfs fs;

    if (stat(path, &status) != 0 || statvfs(path, &fs) != 0) {
        return kmr_ctl_error_file("access", path, -errno);
    }
    *ret_space = (struct kmr_ctl_free_space){
        .device = status.st_dev,
        .total_bytes = (uint64_t)fs.f_blocks * fs.f_frsize,
        .bytes = (uint64_t)fs.f_bavail * fs.f_frsize,
        .bytes_of_root = (uint64_t)fs.f_bfree * fs.f_frsize,
        .files = fs.f_files ? fs.f_ffree : UINT64_MAX,
        .read_only = fs.f_flag & ST_RDONLY,
    };
    return 0;
}

kmr_err kmr_ctl_free_space_check(const char *path, const char *name,
                                 uint64_t bytes)
{
    struct kmr_ctl_free_space space = {};

    if (!g_file_test(path, G_FILE_TEST_IS_REGULAR | G_FILE_TEST_IS_DIR) ||
        QUIETLY(kmr_ctl_free_space_get(path, &space)) != 0 ||
        space.total_bytes == 0) {
        return 0;
    }
    uint64_t needed = bytes + MIN(space.total_bytes / 100 * RESERVE_PERCENT,
                                  RESERVE_MAX_BYTES);

    if (needed > space.bytes) {
        return kmr_ctl_fail(-ENOSPC,
                            "not enough space for %s: free at least %" PRIu64
                            " MiB",
                            name, ((needed - space.bytes) >> 20) + 1);
    }
    return 0;
}
