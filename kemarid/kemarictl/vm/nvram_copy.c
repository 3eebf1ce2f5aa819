/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stores a node's copy of UEFI variables, and answers the other nodes. */
#include "kemarictl/vm/nvram_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "core/text.h"
#include "kemarictl/disk/nvram_file.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/format.h"
#include "kemarictl/util/json.h"

#define FORMAT_VERSION 1
#define STATE_DIR KMR_CTL_NVRAM_COPY_DIR

bool kmr_ctl_nvram_copy_is_older(const json_t *a, const json_t *b)
{
    long long ours = kmr_ctl_json_int(a, "generation");
    long long theirs = kmr_ctl_json_int(b, "generation");

    if (!a || !b) {
        return b != NULL;
    }
    return ours != theirs
               ? ours < theirs
               : kmr_ctl_json_int(a, "serial") < kmr_ctl_json_int(b, "serial");
}

/* Gets NULL for a missing or damaged file, which the next copy replaces. */
static kmr_err load(const char *vm, json_t **ret_copy)
{
    g_autofree char *path = g_strdup_printf(STATE_DIR "/%s.nvram", vm);

    *ret_copy = json_load_file(path, 0, NULL);
    return kmr_ctl_format_check_json(path, *ret_copy, FORMAT_VERSION);
}

static kmr_err survey(const json_t *request, const json_t *copy, json_t *reply)
{
    const char *path = kmr_ctl_json_str(request, "path");
    g_autofree char *image = NULL, *digest = NULL;
    int err = *path ? kmr_ctl_nvram_file_read(path, &image) : 0;

    if (json_object_get(copy, "label")) {
        json_object_set(reply, "label", json_object_get(copy, "label"));
    }
    if (image) {
        digest = kmr_ctl_nvram_file_digest(image);
        json_object_set_new(reply, "digest", json_string(digest));
    }
    return err == -ENOENT ? 0 : err;
}

static kmr_err read_piece(const json_t *request, const json_t *copy,
                          json_t *reply)
{
    const char *path = kmr_ctl_json_str(request, "path");
    size_t offset = (size_t)kmr_ctl_json_int(request, "offset"), size;
    g_autofree char *image = NULL, *digest = NULL;

    TRY(*path ? kmr_ctl_nvram_file_read(path, &image) : 0);
    image = image ? image : g_strdup(kmr_ctl_json_str(copy, "image"));
    size = strlen(image);
    offset = MIN(offset, size);
    digest = kmr_ctl_nvram_file_digest(image);
    json_object_set_new(reply, "digest", json_string(digest));
    json_object_set_new(reply, "size", json_integer((json_int_t)size));
    json_object_set_new(reply, "piece",
                        json_stringn(image + offset,
                                     MIN(size - offset, KMR_CTL_NVRAM_PIECE)));
    return 0;
}

static kmr_err write_file(const char *name, const char *text)
{
    int err = kmr_file_replace_secret(STATE_DIR, name, text);

    return err ? kmr_ctl_error_file("write", name, err) : 0;
}

static kmr_err store(const json_t *request, const json_t *copy)
{
    const char *vm = kmr_ctl_json_str(request, "vm");
    json_t *label = json_object_get(request, "label");
    const json_t *old = json_object_get(copy, "label");
    g_autofree char *name = g_strconcat(vm, ".nvram", NULL);
    g_autofree char *part = g_strconcat(name, ".part", NULL);
    g_autofree char *part_path = g_build_filename(STATE_DIR, part, NULL);
    g_autofree char *head = NULL, *image = NULL, *digest = NULL, *text = NULL;
    json_auto_t *next = NULL;

    if (kmr_ctl_json_int(request, "offset") > 0) {
        g_file_get_contents(part_path, &head, NULL, NULL);
    }
    image =
        g_strconcat(head ? head : "", kmr_ctl_json_str(request, "piece"), NULL);
    if (strlen(image) > KMR_CTL_NVRAM_MAX_IMAGE) {
        return kmr_ctl_error_file("write", part, -EFBIG);
    }
    if (!label) {
        return write_file(part, image);
    }
    unlink(part_path);
    digest = *image ? kmr_ctl_nvram_file_digest(image) : g_strdup("");
    if (!kmr_ctl_json_is(label, "digest", digest)) {
        return kmr_ctl_fail(-EIO, "the copy is incomplete");
    }
    if (!kmr_ctl_json_bool(request, "force") &&
        kmr_ctl_json_is(old, "uuid", kmr_ctl_json_str(label, "uuid")) &&
        !kmr_ctl_nvram_copy_is_older(old, label)) {
        return 0;
    }
    next = json_pack("{s:i, s:O, s:s}", KMR_FORMAT_KEY, FORMAT_VERSION, "label",
                     label, "image", image);
    text = json_dumps(next, JSON_COMPACT);
    return write_file(name, text);
}

static kmr_err execute(const json_t *request, json_t *reply)
{
    const char *vm = kmr_ctl_json_str(request, "vm");
    bool stores = kmr_ctl_json_is(request, "op", "store");
    KMR_CTL_FD_AUTO int lock =
        open(STATE_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    json_auto_t *copy = NULL;

    if (!kmr_text_is_name(vm)) {
        return kmr_ctl_fail(-EINVAL, "the request has no VM");
    }
    /* A former owner's last copy may arrive beside its successor's first. */
    if (stores && flock(lock, LOCK_EX) != 0) {
        return kmr_ctl_error_file("lock", STATE_DIR, -errno);
    }
    TRY(load(vm, &copy));
    return stores ? store(request, copy)
           : kmr_ctl_json_is(request, "op", "read")
               ? read_piece(request, copy, reply)
               : survey(request, copy, reply);
}

json_t *kmr_ctl_nvram_copy_node(const char *node, const json_t *request)
{
    json_auto_t *reply = json_object();
    g_autofree char *out = NULL, *error = NULL;
    int err = 0;

    if (!json_object_get(request, "node") ||
        kmr_ctl_json_is(request, "node", node)) {
        err = CATCH(&error, execute(request, reply));
    }
    out = json_dumps(reply, JSON_COMPACT);
    return json_pack("{s:i, s:s, s:s*}", "code", err, "out", out, "error",
                     err ? error : NULL);
}
