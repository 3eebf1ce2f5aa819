/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Works in directories that only root can change; see root_dir.h. */
#include "kemarictl/util/root_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "common/file.h"
#include "common/safepath.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"

#define TEXT_MAX_BYTES (1 << 20)

static kmr_err fail(const char *verb, const char *path, const char *name)
{
    int err = -errno;
    g_autofree char *file = g_build_filename(path, name, NULL);

    return kmr_ctl_error_file(verb, file, err);
}

/*
 * The group's bits also reveal an ACL. In a sticky directory, other users
 * cannot replace root's entries, which suffices `above` the one in use.
 */
static kmr_err require_root(int fd, bool above)
{
    g_autofree char *path = g_file_read_link(KMR_CTL_FD_PATH(fd), NULL);
    struct stat status;

    if (fstat(fd, &status) != 0) {
        return fail("check", path, NULL);
    }
    bool is_shared = status.st_mode & (S_IWGRP | S_IWOTH);
    bool is_sticky = status.st_mode & S_ISVTX;

    if (status.st_uid != 0 || (is_shared && !(above && is_sticky))) {
        return kmr_ctl_fail(
            -EPERM,
            "users other than root can write to %s; use another directory or, "
            "if you trust its content, run: chown root %s && chmod go-w %s",
            path, path, path);
    }
    return 0;
}

/* Checks the directory `fd` and each one above it. */
static kmr_err require_root_upward(int fd, bool above)
{
    g_autofree char *path = g_file_read_link(KMR_CTL_FD_PATH(fd), NULL);

    TRY(require_root(fd, above));
    if (g_strcmp0(path, "/") == 0) {
        return 0;
    }
    KMR_CTL_FD_AUTO int parent = openat(fd, "..", O_PATH | O_CLOEXEC);

    return parent < 0 ? fail("open", path, "..")
                      : require_root_upward(parent, true);
}

static kmr_err open_directory(const char *path, bool above)
{
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(path, O_RDONLY | O_DIRECTORY);

    if (fd < 0) {
        return kmr_ctl_error_file("open", path, fd);
    }
    TRY(require_root_upward(fd, above));
    return kmr_ctl_fd_steal(&fd);
}

kmr_err kmr_ctl_root_dir_check(const char *path, char **ret_path)
{
    KMR_CTL_FD_AUTO int dir = open_directory(path, false);

    if (dir >= 0 && ret_path) {
        *ret_path = g_file_read_link(KMR_CTL_FD_PATH(dir), NULL);
    }
    return MIN(dir, 0);
}

kmr_err kmr_ctl_root_dir_make(const char *path)
{
    g_autofree char *above = g_path_get_dirname(path);
    g_autofree char *name = g_path_get_basename(path);
    KMR_CTL_FD_AUTO int dir = open_directory(above, true);

    TRY(MIN(dir, 0));
    if (mkdirat(dir, name, 0700) == 0 ? fsync(dir) != 0 : errno != EEXIST) {
        return fail("create", path, NULL);
    }
    return kmr_ctl_root_dir_check(path, NULL);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

GStrv kmr_ctl_root_dir_list(const char *path)
{
    KMR_CTL_FD_AUTO int dir = QUIETLY(open_directory(path, false));
    g_auto(GStrv) names = kmr_file_list("%s", KMR_CTL_FD_PATH(dir));
    g_autoptr(GStrvBuilder) list = g_strv_builder_new();
    char byte;

    qsort(names, g_strv_length(names), sizeof(*names), compare_names);
    for (char **name = names; *name; name++) {
        if (readlinkat(dir, *name, &byte, 1) < 0) {
            g_strv_builder_add(list, *name);
        }
    }
    return g_strv_builder_end(list);
}

kmr_err kmr_ctl_root_dir_open(const char *path, const char *name)
{
    KMR_CTL_FD_AUTO int dir = open_directory(path, false);
    KMR_CTL_FD_AUTO int fd = -1;
    struct stat status;

    TRY(MIN(dir, 0));
    if (fstatat(dir, name, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
        !S_ISREG(status.st_mode)) {
        return kmr_ctl_fail(-EPERM, "%s/%s is not a regular file", path, name);
    }
    fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    TRY(fd < 0 ? fail("open", path, name) : require_root(fd, false));
    return kmr_ctl_fd_steal(&fd);
}

kmr_err kmr_ctl_root_dir_create(const char *path, const char *name)
{
    KMR_CTL_FD_AUTO int dir = open_directory(path, false);
    int fd;

    TRY(MIN(dir, 0));
    unlinkat(dir, name, 0);
    fd = openat(dir, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return fd < 0 ? fail("create", path, name) : fd;
}

char *kmr_ctl_root_dir_read(const char *path, const char *name)
{
    KMR_CTL_FD_AUTO int fd = kmr_ctl_root_dir_open(path, name);
    g_autofree char *text = g_malloc(TEXT_MAX_BYTES);
    ssize_t bytes = fd < 0 ? 0 : read(fd, text, TEXT_MAX_BYTES);

    if (bytes < 0) {
        (void)fail("read", path, name);
    }
    return fd < 0 || bytes < 0 ? NULL : g_strndup(text, (size_t)bytes);
}

kmr_err kmr_ctl_root_dir_write(const char *path, const char *name,
                               const char *text)
{
    g_autofree char *draft = g_strdup_printf(".%s.new", name);
    KMR_CTL_FD_AUTO int fd = kmr_ctl_root_dir_create(path, draft);

    if (fd >= 0 && (dprintf(fd, "%s", text) < 0 || fsync(fd) != 0)) {
        return fail("write", path, name);
    }
    return fd < 0 ? fd : kmr_ctl_root_dir_rename(path, draft, name);
}

kmr_err kmr_ctl_root_dir_rename(const char *path, const char *name,
                                const char *new_name)
{
    KMR_CTL_FD_AUTO int dir = open_directory(path, false);

    if (dir >= 0 &&
        (renameat(dir, name, dir, new_name) != 0 || fsync(dir) != 0)) {
        return fail("rename", path, name);
    }
    return MIN(dir, 0);
}

void kmr_ctl_root_dir_remove(const char *path, const char *name)
{
    KMR_CTL_FD_AUTO int dir = QUIETLY(open_directory(path, false));
    KMR_CTL_FD_AUTO int inner = -1;
    g_autoptr(GDir) files = NULL;
    const char *file;

    if (dir < 0 || unlinkat(dir, name, 0) == 0) {
        return;
    }
    inner = openat(dir, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    files = g_dir_open(KMR_CTL_FD_PATH(inner), 0, NULL);
    while (files && (file = g_dir_read_name(files))) {
        unlinkat(inner, file, 0);
    }
    unlinkat(dir, name, AT_REMOVEDIR);
}
