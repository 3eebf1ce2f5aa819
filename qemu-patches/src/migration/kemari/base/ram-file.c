/*
 * Kemari: the file that holds kept guest RAM
 *
 * A memfd gets transparent huge pages only by a setting of the whole host,
 * which is off by default.  A tmpfs has a mount option for them, so management
 * mounts one with huge=advise.  Its files cannot be sealed, but whoever can
 * truncate one could also overwrite the guest.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <linux/magic.h>
#include <sys/vfs.h>
#include "qapi/error.h"
#include "qemu/error-report.h"
#include "qemu/madvise.h"
#include "qemu/memfd.h"
#include "qemu/mmap-alloc.h"
#include "ram-file.h"

/* Management finds the file by this name. */
#define NAME "kemari-ram"
#define SEALS (F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL)
#define HUGE_PAGE_BYTES QEMU_VMALLOC_ALIGN

/* A guest that filled a limited file system would die of SIGBUS. */
static bool is_unlimited_tmpfs(const char *dir)
{
    struct statfs fs;

    return statfs(dir, &fs) == 0 && fs.f_type == TMPFS_MAGIC &&
           fs.f_blocks == 0;
}

static bool is_in(const char *dir, int fd)
{
    struct stat dir_st, st;

    return is_unlimited_tmpfs(dir) && stat(dir, &dir_st) == 0 &&
           fstat(fd, &st) == 0 && S_ISREG(st.st_mode) &&
           st.st_dev == dir_st.st_dev;
}

/* Sealing keeps other processes from truncating the guest's RAM. */
static bool is_sealed_memfd(int fd)
{
    int seals = fcntl(fd, F_GET_SEALS);

    return seals >= 0 && seals & F_SEAL_SHRINK &&
           qemu_fd_getpagesize(fd) == qemu_real_host_page_size();
}

/*
 * No other QEMU can guess the name while it exists.  Without a name, the file
 * is writable for all, like a memfd.  Otherwise mincore() would hide its holes
 * from a later QEMU of another user.
 */
static int create_in(const char *dir, size_t size, Error **errp)
{
    g_autofree char *uuid = g_uuid_string_random();
    g_autofree char *path = g_strdup_printf("%s/" NAME "-%s", dir, uuid);
    int fd = qemu_create(path, O_RDWR | O_EXCL, 0600, errp);

    if (fd >= 0 && (unlink(path) < 0 || fchmod(fd, 0666) < 0 ||
                    ftruncate(fd, size) < 0)) {
        error_setg_errno(errp, errno, "cannot prepare '%s'", path);
        close(fd);
        return -1;
    }
    return fd;
}

int kemari_ram_file_create(const char *dir, size_t size, Error **errp)
{
    if (is_unlimited_tmpfs(dir)) {
        Error *err = NULL;
        int fd = create_in(dir, size, &err);

        if (fd >= 0) {
            return fd;
        }
        warn_reportf_err(err, "kemari: the guest may lack huge pages: ");
    }
    return qemu_memfd_create(NAME, size, false, 0, SEALS, errp);
}

bool kemari_ram_file_is_valid(const char *dir, int fd)
{
    return is_sealed_memfd(fd) || is_in(dir, fd);
}

/* After a failed attempt, the file has this size and the seals already. */
bool kemari_ram_file_adopt(const char *dir, int fd, size_t size)
{
    return ftruncate(fd, size) == 0 &&
           (kemari_ram_file_is_valid(dir, fd) ||
            fcntl(fd, F_ADD_SEALS, SEALS) == 0);
}

/* A confined QEMU may not read the settings, so this tries another file. */
bool kemari_ram_file_gets_huge_pages(const char *dir, int fd)
{
    size_t size = HUGE_PAGE_BYTES;
    int probe = is_in(dir, fd) ?
                create_in(dir, size, NULL) :
                qemu_memfd_create("kemari-probe", size, false, 0, 0, NULL);
    bool huge = false;
    struct stat st;
    char *area;

    if (probe < 0) {
        return false;
    }
    area = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, probe, 0);
    if (area != MAP_FAILED) {
        qemu_madvise(area, size, QEMU_MADV_HUGEPAGE);
        *area = 1;
        huge = fstat(probe, &st) == 0 && st.st_blocks * 512 >= size;
        munmap(area, size);
    }
    close(probe);
    return huge;
}

static off_t seek_data(int fd, off_t start, off_t end)
{
    off_t data = lseek(fd, start, SEEK_DATA);

    if (data < 0) {
        return errno == ENXIO ? end : start;
    }
    return MIN(data, end);
}

/*
 * Before Linux 6.4, pages look like a hole while khugepaged joins them into a
 * huge one.  A read of the first one waits for the end of that, and allocates
 * nothing.  Likewise, a page looks like a hole while compaction moves it, and a
 * read waits for that.  So a hole counts only if it is still there afterward.
 */
off_t kemari_ram_file_seek_data(int fd, off_t start, off_t end)
{
    off_t data = seek_data(fd, start, end);
    char byte;

    if (data == start || pread(fd, &byte, 1, start) < 0) {
        return start;
    }
    for (off_t at = QEMU_ALIGN_DOWN(start, HUGE_PAGE_BYTES); at < data;
         at += HUGE_PAGE_BYTES) {
        if (pread(fd, &byte, 1, at) < 0) {
            return start;
        }
    }
    return seek_data(fd, start, data);
}
