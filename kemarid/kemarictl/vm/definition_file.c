/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads a domain XML file, unless a user other than root can write it. */
#include "kemarictl/vm/definition_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "common/loop.h"
#include "kemarictl/util/error.h"

#define PROBE_US (2 * G_USEC_PER_SEC)
/* Many files may be on one hung server, and their timeouts would add up. */
#define PROBE_AFTER_HANG_US (G_USEC_PER_SEC / 10)

/* The thread has a reference of its own, because it may never end. */
struct probe {
    GAsyncQueue *done;
    char *path;
};

/* Returns why the open file is refused, or NULL. */
static const char *find_objection(int fd)
{
    struct stat status;

    if (fstat(fd, &status) != 0) {
        return strerror(errno);
    }
    /* A user can fill some of root's files in /proc, which have no size. */
    if (!S_ISREG(status.st_mode) || status.st_size == 0) {
        return "the file is empty, or is not a regular file";
    }
    if (status.st_uid != 0 || (status.st_mode & S_IWOTH) ||
        (status.st_gid != 0 && (status.st_mode & S_IWGRP))) {
        return "users other than root can write this file; if you trust it, "
               "use `chown root` and `chmod go-w`";
    }
    return NULL;
}

int kmr_ctl_definition_file_read(const char *path, char **ret_text,
                                 struct kmr_domxml **ret_dom, char **ret_error)
{
    /* One extra byte reveals an oversized file, and one is for the NUL. */
    const size_t size = KMR_DOMXML_TEXT_MAX + 2;
    g_autofree char *text = g_malloc(size);
    /* O_PATH neither waits for a FIFO, nor opens a device. */
    int fd = open(path, O_PATH | O_CLOEXEC);
    const char *objection = fd < 0 ? strerror(errno) : find_objection(fd);
    ssize_t len =
        objection ? 0 : kmr_file_read(text, size, "/proc/self/fd/%d", fd);
    struct kmr_domxml_error error = { 0 };

    if (fd >= 0) {
        close(fd);
    }
    if (objection || len < 0) {
        return kmr_ctl_error_set(ret_error, -EINVAL, "%s: %s", path,
                                 objection ? objection : strerror((int)-len));
    }
    if (ret_dom &&
        kmr_domxml_read_text(text, (size_t)len, path, ret_dom, &error) != 0) {
        return kmr_ctl_error_set(ret_error, -EINVAL, "%s", error.text);
    }
    if (ret_text) {
        *ret_text = g_strdup(text);
    }
    return 0;
}

static void *run_probe(void *data)
{
    g_autofree struct probe *probe = data;

    kmr_ctl_definition_file_read(probe->path, NULL, NULL, NULL);
    g_async_queue_push(probe->done, GINT_TO_POINTER(true));
    g_async_queue_unref(probe->done);
    g_free(probe->path);
    return NULL;
}

bool kmr_ctl_definition_file_responds(const char *path)
{
    static uint64_t timeout_us = PROBE_US;
    g_autoptr(GAsyncQueue) done = g_async_queue_new();
    struct probe *probe = g_new(struct probe, 1);

    *probe = (struct probe){ g_async_queue_ref(done), g_strdup(path) };
    if (kmr_loop_thread(run_probe, probe) != 0) {
        run_probe(probe);
    }
    if (g_async_queue_timeout_pop(done, timeout_us)) {
        return true;
    }
    timeout_us = PROBE_AFTER_HANG_US;
    return false;
}
