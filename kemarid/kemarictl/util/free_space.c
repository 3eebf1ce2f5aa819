/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps large copies from filling a file system; see free_space.h. */
#include "kemarictl/util/free_space.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/statvfs.h>

#include "kemarictl/util/error.h"

#define RESERVE_MAX_BYTES (1u << 30)
#define RESERVE_PERCENT 5

kmr_err kmr_ctl_free_space_check(const char *path, const char *name,
                                 uint64_t bytes)
{
    uint64_t needed, available;
    struct statvfs fs;

    /* Some FUSE file systems report no size. */
    if (!g_file_test(path, G_FILE_TEST_IS_REGULAR | G_FILE_TEST_IS_DIR) ||
        statvfs(path, &fs) != 0 || fs.f_blocks == 0) {
        return 0;
    }
    available = (uint64_t)fs.f_bavail * fs.f_frsize;
    needed =
        bytes + MIN((uint64_t)fs.f_blocks * fs.f_frsize / 100 * RESERVE_PERCENT,
                    RESERVE_MAX_BYTES);
    if (needed > available) {
        return kmr_ctl_fail(-ENOSPC,
                            "not enough space for %s: free at least %" PRIu64
                            " MiB",
                            name, ((needed - available) >> 20) + 1);
    }
    return 0;
}
