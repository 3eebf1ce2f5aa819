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
#include "common/job.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"

#define PROBE_MS 2000u
/* Many files may be on one hung server, and their timeouts would add up. */
#define PROBE_AFTER_HANG_MS 100u

bool kmr_ctl_definition_file_is_exposed(const struct stat *file)
{
    return file->st_uid != 0 || (file->st_mode & S_IWOTH) ||
           (file->st_gid != 0 && (file->st_mode & S_IWGRP));
}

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
    if (kmr_ctl_definition_file_is_exposed(&status)) {
        return "users other than root can write this file; if you trust it, "
               "use `chown root` and `chmod go-w`";
    }
    return NULL;
}

kmr_err kmr_ctl_definition_file_read(const char *path, char **ret_text,
                                     char **ret_vm)
{
    /* One extra byte reveals an oversized file, and one is for the NUL. */
    const size_t size = KMR_DOMXML_TEXT_MAX + 2;
    g_autofree char *text = g_malloc(size);
    /* O_PATH neither waits for a FIFO, nor opens a device. */
    KMR_CTL_FD_AUTO int fd = open(path, O_PATH | O_CLOEXEC);
    const char *objection = fd < 0 ? strerror(errno) : find_objection(fd);
    ssize_t len =
        objection ? 0 : kmr_file_read(text, size, "/proc/self/fd/%d", fd);

    if (objection || len < 0) {
        return kmr_ctl_fail(-EINVAL, "%s: %s", path,
                            objection ? objection : strerror((int)-len));
    }
    if (ret_vm) {
        *ret_vm = kmr_ctl_domain_vm_in(text, (size_t)len);
    }
    if (ret_text) {
        *ret_text = g_strdup(text);
    }
    return 0;
}

static void probe(void *path)
{
    QUIETLY(kmr_ctl_definition_file_read(path, NULL, NULL));
}

bool kmr_ctl_definition_file_responds(const char *path)
{
    static const struct kmr_job_ops ops = { .run = probe };
    static bool any_hung;
    struct kmr_job *job = kmr_job_new(&ops, strlen(path) + 1, NULL);
    bool responds;

    strcpy(kmr_job_data(job), path);
    kmr_job_start(job);
    responds = kmr_job_wait(job, any_hung ? PROBE_AFTER_HANG_MS : PROBE_MS);
    any_hung |= !responds;
    kmr_job_free(job);
    return responds;
}
