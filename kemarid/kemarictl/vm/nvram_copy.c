/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stores a node's copy of UEFI variables, and answers the other nodes. */
#include "kemarictl/vm/nvram_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/file.h"
#include "core/text.h"
#include "kemarictl/disk/nvram_file.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/format.h"

#define FORMAT_VERSION 1
#define STATE_DIR KMR_CTL_NVRAM_COPY_DIR

#define COPY(X, OPTIONAL)         \
    X(label, OBJECT(nvram_label)) \
    X(image, TEXT)
KMR_INFO_LOCAL_STRUCT(copy, COPY)

KMR_CTL_TASK_DEFINE(nvram, .name = "nvram", .form = KMR_CTL_REPLY_IN_OUT);

bool kmr_ctl_nvram_copy_is_older(const struct kmr_info_nvram_label *a,
                                 const struct kmr_info_nvram_label *b)
{
    if (!a->present || !b->present) {
        return b->present;
    }
    if (a->generation != b->generation) {
        return a->generation < b->generation;
    }
    return a->serial < b->serial;
}

const char *kmr_ctl_nvram_copy_digest(const char *image)
{
    return *image ? kmr_ctl_keep(kmr_ctl_nvram_file_digest(image), g_free) : "";
}

/* A missing or damaged file counts as empty. The next copy replaces it. */
static kmr_err load(const char *vm, struct copy *ret_copy)
{
    const char *path = kmr_ctl_text(STATE_DIR "/%s.nvram", vm);
    json_t *json = kmr_ctl_keep_json(json_load_file(path, 0, NULL));

    TRY(kmr_ctl_format_check_json(path, json, FORMAT_VERSION));
    *ret_copy = copy_read(kmr_ctl_list_pool(), json);
    return 0;
}

static kmr_err survey(const char *path, const struct copy *copy,
                      struct nvram_reply *reply)
{
    g_autofree char *image = NULL;
    int err = *path ? kmr_ctl_nvram_file_read(path, &image) : 0;

    reply->label = copy->label;
    reply->has_label = copy->label.present;
    reply->digest = kmr_ctl_nvram_copy_digest(image ? image : "");
    return err == -ENOENT ? 0 : err;
}

static kmr_err read_piece(const struct nvram_request *request,
                          const struct copy *copy, struct nvram_reply *reply)
{
    g_autofree char *original = NULL;

    if (*request->path) {
        TRY(kmr_ctl_nvram_file_read(request->path, &original));
    }

    const char *image = original ? original : copy->image;
    size_t size = strlen(image), offset = MIN((size_t)request->offset, size);

    reply->digest = kmr_ctl_nvram_copy_digest(image);
    reply->size = (long long)size;
    reply->piece =
        kmr_ctl_text("%.*s", (int)KMR_CTL_NVRAM_PIECE, image + offset);
    return 0;
}

static kmr_err write_file(const char *name, const char *text)
{
    int err = kmr_file_replace_secret(STATE_DIR, name, text);

    return err ? kmr_ctl_error_file("write", name, err) : 0;
}

/*
 * Collects the pieces in VM.nvram.part. With the last one, it checks the
 * digest, and replaces the copy that has the label `old`.
 */
static kmr_err store(const struct nvram_request *request,
                     const struct kmr_info_nvram_label *old)
{
    const char *part = kmr_ctl_text("%s.nvram.part", request->vm);
    const char *part_path = kmr_ctl_text(STATE_DIR "/%s", part);
    g_autofree char *head = NULL;

    if (request->offset > 0) {
        g_file_get_contents(part_path, &head, NULL, NULL);
    }

    const struct copy next = {
        .label = request->label,
        .image = kmr_ctl_text("%s%s", head ? head : "", request->piece),
    };

    if (strlen(next.image) > KMR_CTL_NVRAM_MAX_IMAGE) {
        return kmr_ctl_error_file("write", part, -EFBIG);
    }
    if (!request->has_label) {
        return write_file(part, next.image);
    }
    unlink(part_path);
    if (strcmp(next.label.digest, kmr_ctl_nvram_copy_digest(next.image)) != 0) {
        return kmr_ctl_fail(-EIO, "the copy is incomplete");
    }

    bool is_outdated = strcmp(old->uuid, next.label.uuid) == 0 &&
                       !kmr_ctl_nvram_copy_is_older(old, &next.label);

    if (is_outdated && !request->force) {
        return 0;
    }

    json_auto_t *json = json_pack("{s:i}", KMR_FORMAT_KEY, FORMAT_VERSION);

    json_object_update_new(json, copy_write(&next));

    g_autofree char *text = json_dumps(json, JSON_COMPACT);

    return write_file(kmr_ctl_text("%s.nvram", request->vm), text);
}

static kmr_err nvram_run(const struct nvram_request *request,
                         struct nvram_reply *reply)
{
    bool stores = strcmp(request->op, "store") == 0;
    KMR_CTL_FD_AUTO int lock =
        open(STATE_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct copy copy;

    if (!kmr_text_is_name(request->vm)) {
        return kmr_ctl_fail(-EINVAL, "the request has no VM");
    }
    /* A former owner's last copy may arrive beside its successor's first. */
    if (stores && flock(lock, LOCK_EX) != 0) {
        return kmr_ctl_error_file("lock", STATE_DIR, -errno);
    }
    TRY(load(request->vm, &copy));
    if (stores) {
        return store(request, &copy.label);
    }
    if (strcmp(request->op, "read") == 0) {
        return read_piece(request, &copy, reply);
    }
    return survey(request->path, &copy, reply);
}
