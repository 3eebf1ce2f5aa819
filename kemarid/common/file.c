/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads, lists, replaces and locks small files. */
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

G_GNUC_PRINTF(3, 0)
static ssize_t read_file(char *text, size_t size, const char *format,
                         va_list args)
{
    g_autofree char *path = g_strdup_vprintf(format, args);
    /* O_NONBLOCK keeps open() from hanging on a FIFO without a writer. */
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    /*
     * Clear the flag, so that the reads block. `got` is the result of the last
     * read(); it starts as 1, or as -1 after an error.
     */
    ssize_t len = 0, got = fd < 0 || fcntl(fd, F_SETFL, 0) < 0 ? -1 : 1;

    while (got > 0 && (size_t)len < size - 1) {
        got = read(fd, text + len, size - 1 - (size_t)len);
        len += got;
    }
    len = got < 0 ? -errno : len;
    text[MAX(len, 0)] = '\0';
    if (fd >= 0) {
        close(fd);
    }
    return len;
}

ssize_t kmr_file_read(char *ret_text, size_t size, const char *format, ...)
{
    va_list args;
    ssize_t len;

    va_start(args, format);
    len = read_file(ret_text, size, format, args);
    va_end(args);
    return len;
}

bool kmr_file_line(char *ret_text, size_t size, const char *format, ...)
{
    va_list args;
    ssize_t len;

    va_start(args, format);
    len = read_file(ret_text, size, format, args);
    va_end(args);
    ret_text[strcspn(ret_text, "\n")] = '\0';
    return len > 0;
}

GStrv kmr_file_list(const char *format, ...)
{
    g_autoptr(GStrvBuilder) names = g_strv_builder_new();
    g_autofree char *path = NULL;
    g_autoptr(GDir) directory = NULL;
    const char *name;
    va_list args;

    va_start(args, format);
    path = g_strdup_vprintf(format, args);
    va_end(args);
    directory = g_dir_open(path, 0, NULL);
    while (directory && (name = g_dir_read_name(directory))) {
        if (name[0] != '.') {
            g_strv_builder_add(names, name);
        }
    }
    return g_strv_builder_end(names);
}

/* g_file_set_contents_full() would ignore a failed fsync of the directory. */
static int replace(const char *directory, const char *name, const char *text,
                   mode_t mode)
{
    g_autofree char *temp_name = g_strdup_printf(".%s.new", name);
    int dir = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC), fd, err = 0;

    if (dir < 0) {
        return -errno;
    }
    fd = openat(dir, temp_name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode);
    if (fd < 0 || dprintf(fd, "%s", text) < 0 || fsync(fd) != 0 ||
        renameat(dir, temp_name, dir, name) != 0 || fsync(dir) != 0) {
        err = -errno;
    }
    if (fd >= 0) {
        close(fd);
    }
    close(dir);
    return err;
}

int kmr_file_replace(const char *directory, const char *name, const char *text)
{
    return replace(directory, name, text, 0644);
}

int kmr_file_replace_secret(const char *directory, const char *name,
                            const char *text)
{
    return replace(directory, name, text, 0600);
}

int kmr_file_sync(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    int err = fd >= 0 && fsync(fd) == 0 ? 0 : -errno;

    if (fd >= 0) {
        close(fd);
    }
    return err;
}

int kmr_file_lock(const char *directory, const char *name)
{
    g_autofree char *path = g_strdup_printf("%s/%s.lock", directory, name);
    struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
    int fd = g_mkdir_with_parents(directory, 0755) == 0
                 ? open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644)
                 : -1;

    /* The descriptor stays open, because closing it would release the lock. */
    return fd >= 0 && fcntl(fd, F_SETLK, &lock) == 0 ? 0 : -errno;
}

unsigned kmr_file_used_percent(const char *path, uint64_t *ret_free_bytes)
{
    struct statvfs fs;

    if (statvfs(path, &fs) != 0 || fs.f_blocks == fs.f_bfree) {
        return 0;
    }
    if (ret_free_bytes) {
        *ret_free_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;
    }
    return 100 - (unsigned)(100 * fs.f_bavail /
                            (fs.f_blocks - fs.f_bfree + fs.f_bavail));
}
