/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Copies a deleted image back. See image_rescue.h. */
#include "kemarictl/disk/image_rescue.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>

#include "common/safepath.h"
#include "kemarictl/disk/replica_history.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/wait.h"

#define LATE_WRITE_TIMEOUT_MS 5000u
#define DELETED " (deleted)" /* See proc_pid_fd(5). */
#define LOCK_TIMEOUT_MS 60000u

/* A killed QEMU's locks last as long as its writes in flight. */
static void wait_for_late_writes(int fd)
{
    struct kmr_ctl_wait wait = { .timeout_ms = LATE_WRITE_TIMEOUT_MS };

    while (kmr_ctl_wait_next(&wait)) {
        struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };

        if (fcntl(fd, F_OFD_GETLK, &lock) != 0 || lock.l_type == F_UNLCK) {
            return;
        }
    }
}

/* Copies all but the holes. Returns false, with errno, if that fails. */
static bool copy_data(int from, int to)
{
    off_t at = lseek(from, 0, SEEK_DATA);

    for (; at >= 0; at = lseek(from, at, SEEK_DATA)) {
        off_t end = lseek(from, at, SEEK_HOLE);

        if (end < 0 || lseek(to, at, SEEK_SET) < 0 ||
            sendfile(to, from, &at, (size_t)(end - at)) <= 0) {
            return false;
        }
    }
    return errno == ENXIO;
}

/*
 * A copy that cannot fit would only stop the other guests on that file system.
 * One that just fits is made, since it is the only one.
 */
static kmr_err check_room(const char *directory, const struct stat *file)
{
    uint64_t bytes = (uint64_t)file->st_blocks * S_BLKSIZE;
    struct kmr_ctl_free_space space = {};

    TRY(kmr_ctl_free_space_get(directory, &space));
    if (space.total_bytes != 0 && bytes > space.bytes_of_root) {
        return kmr_ctl_error_file("write to", directory, -ENOSPC);
    }
    return 0;
}

/*
 * Opens the directory `path`, and creates it if it was deleted with the image.
 * Returns a descriptor, or -errno. g_mkdir_with_parents() would follow a link
 * that another user has planted.
 */
static int open_directory(const char *path)
{
    g_autofree char *above = g_path_get_dirname(path);
    g_autofree char *name = g_path_get_basename(path);
    KMR_CTL_FD_AUTO int parent = -1;
    int fd = kmr_safepath_open(path, O_RDONLY | O_DIRECTORY);

    if (fd != -ENOENT || g_str_equal(above, path)) {
        return fd;
    }
    parent = open_directory(above);
    if (parent < 0) {
        return parent;
    }
    if ((mkdirat(parent, name, 0755) != 0 && errno != EEXIST) ||
        fsync(parent) != 0) {
        return -errno;
    }
    return kmr_safepath_open(path, O_RDONLY | O_DIRECTORY);
}

/* Makes `to` a durable copy of `file`. Returns false, with errno, if not. */
static bool fill(int from, const struct stat *file, int to)
{
    if (!copy_data(from, to) || ftruncate(to, file->st_size) != 0) {
        return false;
    }
    return fchown(to, file->st_uid, file->st_gid) == 0 &&
           fchmod(to, file->st_mode & ACCESSPERMS) == 0 && fsync(to) == 0;
}

/* Names the file `fd` in `directory`: `path`, or else with a free suffix. */
static kmr_err link_copy(int fd, int directory, const char *path,
                         const char **ret_path)
{
    const char *candidate = kmr_ctl_text("%s", path);

    for (unsigned taken = 0;; taken++) {
        g_autofree char *name = g_path_get_basename(candidate);

        if (linkat(AT_FDCWD, KMR_CTL_FD_PATH(fd), directory, name,
                   AT_SYMLINK_FOLLOW) == 0) {
            break;
        }
        if (errno != EEXIST) {
            return kmr_ctl_error_file("create", candidate, -errno);
        }
        candidate = taken ? kmr_ctl_text("%s.rescued.%u", path, taken)
                          : kmr_ctl_text("%s.rescued", path);
    }
    if (fsync(directory) != 0) {
        return kmr_ctl_error_file("create", candidate, -errno);
    }
    *ret_path = candidate;
    return 0;
}

/* The copy has no name until it is complete, and replaces no file. */
static kmr_err copy_to(int from, const struct stat *file, const char *path,
                       const char **ret_path)
{
    g_autofree char *parent = g_path_get_dirname(path);
    KMR_CTL_FD_AUTO int directory = open_directory(parent), to = -1;

    if (directory < 0) {
        return kmr_ctl_error_file("open", parent, directory);
    }
    TRY(check_room(parent, file));
    to = openat(directory, ".", O_WRONLY | O_TMPFILE | O_CLOEXEC, 0600);
    if (to < 0 || !fill(from, file, to)) {
        return kmr_ctl_error_file("write", path, -errno);
    }
    return link_copy(to, directory, path, ret_path);
}

/*
 * Returns where the deleted file `fd` belongs: at `path`, unless that is a
 * dangling link. Its owner could have redirected such a link, so the file's
 * former name is then taken from /proc.
 */
static const char *find_place(int fd, const char *path)
{
    g_autofree char *former = g_file_read_link(KMR_CTL_FD_PATH(fd), NULL);
    bool dangles = g_file_test(path, G_FILE_TEST_IS_SYMLINK) &&
                   !g_file_test(path, G_FILE_TEST_EXISTS);

    if (dangles && former && g_str_has_suffix(former, DELETED)) {
        return kmr_ctl_text("%.*s", (int)(strlen(former) - strlen(DELETED)),
                            former);
    }
    return path;
}

kmr_err kmr_ctl_image_rescue(const char *vm, const char *name, const char *from,
                             const char **ret_path)
{
    KMR_CTL_FD_AUTO int fd = open(from, O_RDONLY | O_CLOEXEC);
    struct kmr_ctl_replica_history history = {};
    struct kmr_ctl_image *image;
    const char *copy = NULL;
    struct stat file;

    *ret_path = NULL;
    if (fd < 0 || fstat(fd, &file) != 0) {
        return kmr_ctl_error_file("open", from, -errno);
    }
    if (file.st_nlink > 0) {
        return 0;
    }
    /* The lock lasts until the scratch scope ends. */
    TRY(kmr_ctl_replica_history_lock(vm, LOCK_TIMEOUT_MS, &history));
    image = kmr_ctl_replica_images_find(history.images, name);
    if (!history.meta.open || !image ||
        image->id != kmr_imagewatch_stat(KMR_CTL_FD_PATH(fd)).id) {
        return kmr_ctl_fail(-ESTALE,
                            "that file is not the replica's open image %s",
                            name);
    }
    wait_for_late_writes(fd);
    /* Those writes may have made the file longer. */
    if (fstat(fd, &file) != 0) {
        return kmr_ctl_error_file("access", from, -errno);
    }
    TRY(copy_to(fd, &file, find_place(fd, image->path), &copy));
    /* The history keeps the definition's path, if that leads to the copy. */
    if (kmr_imagewatch_stat(image->path).id == kmr_imagewatch_stat(copy).id) {
        copy = kmr_ctl_text("%s", image->path);
    }
    kmr_ctl_replica_images_stamp_at(image, copy, kmr_imagewatch_stat(copy),
                                    true);
    *ret_path = copy;
    return kmr_ctl_replica_history_save(&history);
}
