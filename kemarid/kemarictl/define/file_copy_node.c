/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sends or receives a read-only file; see file_copy_node.h. */
#include "kemarictl/define/file_copy_node.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

#include "common/ipc.h"
#include "common/safepath.h"
#include "hypervisor/stream_address.h"
#include "kemarictl/disk/digest.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/tls_channel.h"
#include "kemarictl/vm/client.h"
#include "state/replicajson.h"
#include "storage/image.h"
#include "storage/imagewatch.h"

#define BLOCK_BYTES (64 << 10) /* A block of zeroes becomes a hole. */
#define MEET_MS 20000

struct task {
    const json_t *request;
    const char *path;
    bool sends;
    json_t *result;
};

static bool is_step(const struct task *task, const char *step)
{
    return kmr_ctl_json_is(task->request, "step", step);
}

static kmr_err pass_block(const struct task *task,
                          struct kmr_ctl_tls_channel *channel, int fd,
                          off_t offset, size_t bytes)
{
    static char block[BLOCK_BYTES], zeroes[BLOCK_BYTES];
    int err;

    errno = ENODATA; /* A short read or write sets none. */
    if (task->sends && pread(fd, block, bytes, offset) != (ssize_t)bytes) {
        return kmr_ctl_error_file("read", task->path, -errno);
    }
    err = kmr_ctl_tls_channel_pass(channel, task->sends, block, bytes);
    if (err || task->sends || memcmp(block, zeroes, bytes) == 0 ||
        (err = kmr_ctl_free_space_check(KMR_CTL_FD_PATH(fd), task->path,
                                        bytes))) {
        return err;
    }
    errno = ENOSPC;
    return pwrite(fd, block, bytes, offset) == (ssize_t)bytes
               ? 0
               : kmr_ctl_error_file("write", task->path, -errno);
}

static kmr_err pass_chunk(const struct task *task, int fd)
{
    const json_t *request = task->request;
    off_t offset = kmr_ctl_json_int(request, "offset");
    off_t end = offset + kmr_ctl_json_int(request, "length");
    struct kmr_ctl_tls_channel *channel = NULL;
    g_autofree char *digest = NULL;
    int err =
        kmr_ctl_tls_channel_open(task->sends,
                                 kmr_ctl_json_str(request, "addresses"),
                                 (unsigned)kmr_ctl_json_int(request, "port"),
                                 kmr_ctl_json_str(request, "key"), MEET_MS,
                                 &channel);

    for (off_t at = offset; !err && at < end; at += BLOCK_BYTES) {
        err = pass_block(task, channel, fd, at,
                         (size_t)MIN(end - at, BLOCK_BYTES));
    }
    kmr_ctl_tls_channel_free(channel);
    if (err) {
        return err;
    }
    if (!task->sends && (ftruncate(fd, end) != 0 || fsync(fd) != 0)) {
        return kmr_ctl_error_file("write", task->path, -errno);
    }
    if ((err = kmr_ctl_digest_range(fd, offset, end - offset, &digest))) {
        return kmr_ctl_error_file("read", task->path, err);
    }
    json_object_set_new(task->result, "sha256", json_string(digest));
    return 0;
}

/* ---- The sender ---- */

static kmr_err offer(const struct task *task, int fd)
{
    json_auto_t *health =
        kmr_ctl_client_query("health", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *addresses = kmr_ctl_json_str(health, "replication_address");
    const struct kmr_config *config = kmr_ctl_settings();
    uint64_t stamp = kmr_imagewatch_stat(KMR_CTL_FD_PATH(fd)).stamp;
    unsigned port = kmr_stream_address_last_free(addresses, config->port_first,
                                                 config->port_last);
    struct stat file;

    if (fstat(fd, &file) != 0 || !S_ISREG(file.st_mode)) {
        return kmr_ctl_fail(-EINVAL, "it is not a regular file");
    }
    if (json_object_get(task->request, "stamp") &&
        stamp != kmr_json_u64(task->request, "stamp")) {
        return kmr_ctl_fail(-ESTALE, "it has changed meanwhile; try again");
    }
    json_object_update_new(task->result,
                           json_pack("{s:I, s:I, s:i, s:s, s:i}", "bytes",
                                     (json_int_t)file.st_size, "room",
                                     (json_int_t)file.st_blocks * S_BLKSIZE,
                                     "mode", (int)file.st_mode, "addresses",
                                     addresses, "port", (int)port));
    kmr_json_set_u64(task->result, "stamp", stamp);
    return 0;
}

static kmr_err send_file(const struct task *task)
{
    KMR_CTL_FD_AUTO int fd =
        kmr_safepath_open(task->path, O_RDONLY | O_NONBLOCK);

    return fd < 0                   ? kmr_ctl_error_file("open", task->path, fd)
           : is_step(task, "offer") ? offer(task, fd)
           : is_step(task, "chunk") ? pass_chunk(task, fd)
                                    : 0;
}

/* ---- The receiver ---- */

/* The command for another clone of the same base may have taken the name. */
static kmr_err open_draft(const struct task *task, int directory,
                          const char *draft)
{
    uint64_t id, known = kmr_json_u64(task->request, "draft");
    KMR_CTL_FD_AUTO int fd =
        known ? openat(directory, draft, O_RDWR | O_NOFOLLOW | O_CLOEXEC)
              : kmr_image_create_file(directory, draft);

    if (fd < 0) {
        return kmr_ctl_error_file("open", draft, -errno);
    }
    id = kmr_imagewatch_stat(KMR_CTL_FD_PATH(fd)).id;
    if (known && known != id) {
        return kmr_ctl_fail(-EBUSY,
                            "another command copies it, too; try again");
    }
    kmr_json_set_u64(task->result, "draft", id);
    return kmr_ctl_fd_steal(&fd);
}

static kmr_err receive_in(const struct task *task, int directory)
{
    g_autofree char *name = g_path_get_basename(task->path);
    g_autofree char *draft = g_strdup_printf(".%s.kemari-new", name);
    KMR_CTL_FD_AUTO int fd = open_draft(task, directory, draft);
    mode_t mode = (mode_t)kmr_ctl_json_int(task->request, "mode") & 0644;

    if (fd < 0 || is_step(task, "chunk")) {
        return fd < 0 ? fd : pass_chunk(task, fd);
    }
    if (is_step(task, "commit") &&
        (fchmod(fd, mode) != 0 ||
         linkat(AT_FDCWD, KMR_CTL_FD_PATH(fd), directory, name,
                AT_SYMLINK_FOLLOW) != 0 ||
         fsync(directory) != 0)) {
        return kmr_ctl_error_file("create", task->path, -errno);
    }
    unlinkat(directory, draft, 0);
    return 0;
}

/* A missing directory is not created, because it may lack its file system. */
static kmr_err receive_file(const struct task *task)
{
    g_autofree char *parent = g_path_get_dirname(task->path);
    KMR_CTL_FD_AUTO int directory =
        kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);

    if (directory < 0 || access(parent, W_OK) != 0) {
        return kmr_ctl_fail(-EIO, "kemarid cannot write to %s: %s; %s", parent,
                            strerror(directory < 0 ? -directory : errno),
                            directory == -ENOENT
                                ? "create or mount that directory"
                                : "copy the file yourself");
    }
    if (is_step(task, "check")) {
        return kmr_ctl_free_space_check(
            parent, parent, (uint64_t)kmr_ctl_json_int(task->request, "room"));
    }
    return is_step(task, "offer") ? 0 : receive_in(task, directory);
}

json_t *kmr_ctl_file_copy_node(const char *node, const json_t *request)
{
    const struct task task = {
        .request = request,
        .path = kmr_ctl_json_str(request, "path"),
        .sends = kmr_ctl_json_is(request, "from", node),
        .result = json_object(),
    };
    g_autofree char *error = NULL;

    if (!g_getenv(KMR_IPC_ENCRYPTED_ENV)) {
        error = g_strdup("a secure copy needs a cluster key; copy the file "
                         "yourself");
    } else if (task.sends) {
        CATCH(&error, send_file(&task));
    } else if (kmr_ctl_json_is(request, "to", node)) {
        CATCH(&error, receive_file(&task));
    }
    if (error) {
        json_object_set_new(task.result, "error", json_string(error));
    }
    return task.result;
}
