/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the file that reserves the space for an undo. See undo_space.h. */
#include "kemarictl/vm/undo_space.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "hypervisor/saved_state.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"

#define FILE_PATH KMR_SAVED_STATE_DIR "/%s.undo"
/* libvirt, Pacemaker and kemarid usually write to the same file system. */
#define MARGIN_BYTES (32 << 20)
#define SLICE_BYTES (4 << 20) /* kmr_ctl_undo_space_spend() frees this much. */

uint64_t kmr_ctl_undo_space_size(uint64_t bytes)
{
    return bytes + MARGIN_BYTES;
}

kmr_err kmr_ctl_undo_space_reserve(const char *vm, uint64_t bytes)
{
    const char *path = kmr_ctl_text(FILE_PATH, vm);
    KMR_CTL_FD_AUTO int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    uint64_t size = kmr_ctl_undo_space_size(bytes);
    int err = fd < 0 || fallocate(fd, 0, 0, (off_t)size) != 0 ? -errno : 0;

    /*
     * A file system without fallocate() gets no reservation. Written zeros
     * would reserve nothing there, either.
     */
    if (err == 0 || err == -EOPNOTSUPP) {
        return 0;
    }
    unlink(path);
    return kmr_ctl_fail(err,
                        "cannot reserve %" PRIu64 " MiB in " KMR_SAVED_STATE_DIR
                        " on %s, which %s needs to go back: %s",
                        size >> 20, g_get_host_name(), vm, strerror(-err));
}

bool kmr_ctl_undo_space_spend(const char *vm)
{
    const char *path = kmr_ctl_text(FILE_PATH, vm);
    KMR_CTL_FD_AUTO int fd = open(path, O_WRONLY | O_CLOEXEC);
    struct stat status;

    /* A journaling file system reuses the blocks only after the fsync(). */
    return fd >= 0 && fstat(fd, &status) == 0 && status.st_size > 0 &&
           ftruncate(fd, MAX(status.st_size - SLICE_BYTES, 0)) == 0 &&
           fsync(fd) == 0;
}

int kmr_ctl_undo_space_take(const char *vm, const char *path)
{
    bool has_blocks = rename(kmr_ctl_text(FILE_PATH, vm), path) == 0;
    int fd =
        open(path, O_WRONLY | O_CLOEXEC | (has_blocks ? 0 : O_CREAT | O_TRUNC),
             0600);

    return fd < 0 ? -errno : fd;
}

void kmr_ctl_undo_space_free(const char *vm)
{
    unlink(kmr_ctl_text(FILE_PATH, vm));
}
