/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sends or receives a read-only file; see file_copy_node.h. */
#include "kemarictl/define/file_copy_node.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>

#include "common/ipc.h"
#include "common/safepath.h"
#include "kemarictl/disk/digest.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/tls_channel.h"
#include "kemarictl/vm/remote.h"
#include "storage/image.h"
#include "storage/imagewatch.h"

#define BLOCK_BYTES (64 << 10) /* A block of zeroes becomes a hole. */
#define MEET_MS 20000

KMR_CTL_TASK_DEFINE(copy, .name = "copy");

static bool is_step(const struct copy_request *request, const char *step)
{
    return strcmp(request->step, step) == 0;
}

/* ---- A chunk ---- */

static kmr_err send_block(struct kmr_ctl_tls_channel *channel, const char *path,
                          int fd, off_t offset, size_t bytes)
{
    static char block[BLOCK_BYTES];

    errno = ENODATA; /* A short read sets none. */
    if (pread(fd, block, bytes, offset) != (ssize_t)bytes) {
        return kmr_ctl_error_file("read", path, -errno);
    }
    return kmr_ctl_tls_channel_pass(channel, true, block, bytes);
}

static kmr_err receive_block(struct kmr_ctl_tls_channel *channel,
                             const char *path, int fd, off_t offset,
                             size_t bytes)
{
    static char block[BLOCK_BYTES], zeroes[BLOCK_BYTES];

    TRY(kmr_ctl_tls_channel_pass(channel, false, block, bytes));
    if (memcmp(block, zeroes, bytes) == 0) {
        return 0;
    }
    TRY(kmr_ctl_free_space_check(KMR_CTL_FD_PATH(fd), path, bytes));
    errno = ENOSPC; /* A short write sets none. */
    if (pwrite(fd, block, bytes, offset) != (ssize_t)bytes) {
        return kmr_ctl_error_file("write", path, -errno);
    }
    return 0;
}

static kmr_err pass_blocks(const struct copy_request *request, int fd,
                           bool sends)
{
    off_t end = request->offset + request->length;
    g_autoptr(kmr_ctl_tls_channel) channel = NULL;

    TRY(kmr_ctl_tls_channel_open(sends, request->addresses,
                                 (unsigned)request->port, request->key, MEET_MS,
                                 &channel));
    for (off_t at = request->offset; at < end; at += BLOCK_BYTES) {
        size_t bytes = (size_t)MIN(end - at, BLOCK_BYTES);

        TRY(sends ? send_block(channel, request->path, fd, at, bytes)
                  : receive_block(channel, request->path, fd, at, bytes));
    }
    return 0;
}

static kmr_err pass_chunk(const struct copy_request *request, int fd,
                          bool sends, struct copy_reply *reply)
{
    TRY(pass_blocks(request, fd, sends));
    if (!sends && (ftruncate(fd, request->offset + request->length) != 0 ||
                   fsync(fd) != 0)) {
        return kmr_ctl_error_file("write", request->path, -errno);
    }

    char *digest = NULL;
    int err =
        kmr_ctl_digest_range(fd, request->offset, request->length, &digest);

    if (err) {
        return kmr_ctl_error_file("read", request->path, err);
    }
    KMR_INFO_SET(reply, sha256, kmr_ctl_keep(digest, g_free));
    return 0;
}

/* ---- The sender ---- */

static kmr_err offer(const struct copy_request *request, int fd,
                     struct copy_reply *reply)
{
    const char *stamp =
        kmr_ctl_text("%" PRIx64,
                     kmr_imagewatch_stat(KMR_CTL_FD_PATH(fd)).stamp);
    struct kmr_ctl_endpoint endpoint = kmr_ctl_remote_endpoint();
    struct stat file;

    if (fstat(fd, &file) != 0 || !S_ISREG(file.st_mode)) {
        return kmr_ctl_fail(-EINVAL, "it is not a regular file");
    }
    if (request->has_stamp && strcmp(stamp, request->stamp) != 0) {
        return kmr_ctl_fail(-ESTALE, "it has changed meanwhile; try again");
    }
    KMR_INFO_SET(reply, bytes, file.st_size);
    KMR_INFO_SET(reply, room, file.st_blocks * S_BLKSIZE);
    KMR_INFO_SET(reply, mode, file.st_mode);
    KMR_INFO_SET(reply, stamp, stamp);
    KMR_INFO_SET(reply, addresses, endpoint.addresses);
    KMR_INFO_SET(reply, port, endpoint.port);
    return 0;
}

static kmr_err send_file(const struct copy_request *request,
                         struct copy_reply *reply)
{
    KMR_CTL_FD_AUTO int fd =
        kmr_safepath_open(request->path, O_RDONLY | O_NONBLOCK);

    if (fd < 0) {
        return kmr_ctl_error_file("open", request->path, fd);
    }
    if (is_step(request, "offer")) {
        return offer(request, fd, reply);
    }
    return is_step(request, "chunk") ? pass_chunk(request, fd, true, reply) : 0;
}

/* ---- The receiver ---- */

static kmr_err receive_in(const struct copy_request *request, int directory,
                          struct copy_reply *reply)
{
    g_autofree char *name = g_path_get_basename(request->path);
    const char *draft = kmr_ctl_text(".%s.kemari-new", name);
    KMR_CTL_FD_AUTO int fd =
        request->has_draft
            ? openat(directory, draft, O_RDWR | O_NOFOLLOW | O_CLOEXEC)
            : kmr_image_create_file(directory, draft);

    if (fd < 0) {
        return kmr_ctl_error_file("open", draft, -errno);
    }
    KMR_INFO_SET(reply, draft,
                 kmr_ctl_text("%" PRIx64,
                              kmr_imagewatch_stat(KMR_CTL_FD_PATH(fd)).id));
    /* The command for another clone of this base may have taken the name. */
    if (request->has_draft && strcmp(request->draft, reply->draft) != 0) {
        return kmr_ctl_fail(-EBUSY,
                            "another command copies it, too; try again");
    }
    if (is_step(request, "chunk")) {
        return pass_chunk(request, fd, false, reply);
    }
    if (is_step(request, "commit") &&
        (fchmod(fd, (mode_t)request->mode & 0644) != 0 ||
         linkat(AT_FDCWD, KMR_CTL_FD_PATH(fd), directory, name,
                AT_SYMLINK_FOLLOW) != 0 ||
         fsync(directory) != 0)) {
        return kmr_ctl_error_file("create", request->path, -errno);
    }
    unlinkat(directory, draft, 0);
    return 0;
}

/* A missing directory is not created, because it may lack its file system. */
static kmr_err receive_file(const struct copy_request *request,
                            struct copy_reply *reply)
{
    g_autofree char *parent = g_path_get_dirname(request->path);
    KMR_CTL_FD_AUTO int directory =
        kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);

    if (directory < 0 || access(parent, W_OK) != 0) {
        return kmr_ctl_fail(-EIO, "kemarid cannot write to %s: %s; %s", parent,
                            strerror(directory < 0 ? -directory : errno),
                            directory == -ENOENT
                                ? "create or mount that directory"
                                : "copy the file yourself");
    }
    if (is_step(request, "check")) {
        return kmr_ctl_free_space_check(parent, parent,
                                        (uint64_t)request->room);
    }
    return is_step(request, "offer") ? 0
                                     : receive_in(request, directory, reply);
}

static kmr_err copy_run(const struct copy_request *request,
                        struct copy_reply *reply)
{
    const char *node = kmr_ctl_task_node();

    if (!g_getenv(KMR_IPC_ENCRYPTED_ENV)) {
        return kmr_ctl_fail(
            -EPERM,
            "a secure copy needs a cluster key; copy the file yourself");
    }
    if (strcmp(request->from, node) == 0) {
        return send_file(request, reply);
    }
    /* Release 0.3 asks all nodes. */
    return strcmp(request->to, node) == 0 ? receive_file(request, reply) : 0;
}
