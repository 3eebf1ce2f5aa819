/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads, writes and finds a replica's history. See replica_history.h. */
#include "kemarictl/disk/replica_history.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/file.h"
#include "common/format.h"
#include "core/text.h"
#include "hypervisor/domxml_tpm.h"
#include "kemarictl/disk/rollback_note.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/wait.h"
#include "state/replicajson.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define SUFFIX ".replica"
#define FORMAT_VERSION 1
#define FOLLOW_TIMEOUT_MS 2000u
/* kemarid's inspection of a changed disk takes seconds. */
#define RESTORE_TIMEOUT_MS 120000u

/* ---- The file ---- */

const char *kmr_ctl_replica_history_path(const char *vm)
{
    return kmr_ctl_text(STATE_DIR "/%s" SUFFIX, vm);
}

static const char *format(const struct kmr_ctl_replica_history *history)
{
    const struct kmr_ctl_restore_mark *mark = &history->restore;
    json_auto_t *json =
        json_pack("{s:i, s:o, s:o}", KMR_FORMAT_KEY, FORMAT_VERSION, "meta",
                  kmr_metadata_to_json(&history->meta), "images",
                  kmr_ctl_replica_images_write(history->images));

    kmr_json_set_u64(json, "alive", history->alive_ns);
    if (mark->process.pid != 0) {
        json_t *restore = json_pack("{s:i, s:b}", "pid", (int)mark->process.pid,
                                    "whole", mark->whole);

        kmr_json_set_u64(restore, "start", mark->process.start);
        kmr_json_set_u64(restore, "stamps", mark->stamps);
        json_object_set_new(json, "restore", restore);
    }
    if (history->rollback) {
        json_object_set(json, "rollback", history->rollback);
    }
    return kmr_ctl_keep(json_dumps(json, JSON_INDENT(1)), free);
}

static void parse(const json_t *json, struct kmr_ctl_replica_history *history)
{
    const json_t *restore = json_object_get(json, "restore");

    history->exists = true;
    history->meta = kmr_metadata_from_json(json_object_get(json, "meta"));
    history->images =
        kmr_ctl_replica_images_read(json_object_get(json, "images"));
    history->alive_ns = kmr_json_u64(json, "alive");
    history->rollback =
        kmr_ctl_keep_json(json_incref(json_object_get(json, "rollback")));
    history->restore = (struct kmr_ctl_restore_mark){
        .process = { .pid = (pid_t)kmr_ctl_json_int(restore, "pid"),
                     .start = kmr_json_u64(restore, "start") },
        .whole = kmr_ctl_json_bool(restore, "whole"),
        .stamps = kmr_json_u64(restore, "stamps"),
    };
}

kmr_err kmr_ctl_replica_history_read(
    const char *vm, struct kmr_ctl_replica_history *ret_history)
{
    const char *path = kmr_ctl_replica_history_path(vm);
    struct kmr_ctl_replica_history history = { .vm = vm };
    g_autofree char *text = NULL, *refusal = NULL;
    g_autoptr(GError) error = NULL;
    json_auto_t *json = NULL;
    gsize size;

    if (g_file_get_contents(path, &text, &size, &error)) {
        json = json_loadb(text, size, 0, NULL);
    } else if (!g_error_matches(error, G_FILE_ERROR, G_FILE_ERROR_NOENT)) {
        return kmr_ctl_fail(-EIO, "%s", error->message);
    }
    if (kmr_format_check_json(path, json, FORMAT_VERSION, &refusal) != 0) {
        return kmr_ctl_fail(-EPROTO, "%s", refusal);
    }
    if (json_is_object(json_object_get(json, "images"))) {
        parse(json, &history);
    }
    history.saved = format(&history);
    *ret_history = history;
    return 0;
}

static void unlock(void *fd)
{
    close(*(int *)fd);
    g_free(fd);
}

kmr_err kmr_ctl_replica_history_lock(
    const char *vm, uint32_t timeout_ms,
    struct kmr_ctl_replica_history *ret_history)
{
    const char *path = kmr_ctl_text(KMR_CTL_RUN_DIR "/%s" SUFFIX ".lock", vm);
    const struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
    struct kmr_ctl_wait wait = { .timeout_ms = timeout_ms };
    int fd;

    g_mkdir_with_parents(KMR_CTL_RUN_DIR, 0755);
    fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    if (fd < 0) {
        return kmr_ctl_error_file("open", path, -errno);
    }
    kmr_ctl_keep(g_memdup2(&fd, sizeof(fd)), unlock);
    while (kmr_ctl_wait_next(&wait)) {
        if (fcntl(fd, F_OFD_SETLK, &lock) == 0) {
            return kmr_ctl_replica_history_read(vm, ret_history);
        }
    }
    /* A child of kemarid that has timed out may still be blocked on a disk. */
    return kmr_ctl_fail(-EBUSY, "an earlier inspection of the disk images is "
                                "still running");
}

kmr_err kmr_ctl_replica_history_save(struct kmr_ctl_replica_history *history)
{
    const char *text = format(history);
    int err;

    if (strcmp(text, history->saved) == 0) {
        return 0;
    }
    err = kmr_file_replace(STATE_DIR, kmr_ctl_text("%s" SUFFIX, history->vm),
                           text);
    if (err) {
        return kmr_ctl_error_file("write",
                                  kmr_ctl_replica_history_path(history->vm),
                                  err);
    }
    history->saved = text;
    return 0;
}

/* ---- Another name ---- */

char **kmr_ctl_replica_history_others(const char *vm)
{
    g_auto(GStrv) files = kmr_file_list(STATE_DIR);
    g_autoptr(GStrvBuilder) names = g_strv_builder_new();

    for (char **file = files; *file; file++) {
        if (g_str_has_suffix(*file, SUFFIX)) {
            (*file)[strlen(*file) - strlen(SUFFIX)] = '\0';
            if (strcmp(*file, vm) != 0) {
                g_strv_builder_add(names, *file);
            }
        }
    }
    return kmr_ctl_keep(g_strv_builder_end(names), (GDestroyNotify)g_strfreev);
}

const struct kmr_ctl_image *kmr_ctl_replica_history_find_disk(
    const struct kmr_ctl_replica_history *history)
{
    KMR_CTL_EACH_IMAGE(image, history->images) {
        if (image->kind == KMR_CTL_IMAGE_DISK &&
            strcmp(image->name, KMR_DOMXML_TPM_TARGET) != 0 &&
            (access(image->path, F_OK) == 0 || errno != ENOENT)) {
            return image;
        }
    }
    return NULL;
}

/* Returns true if `history` records an image that `domain` writes to. */
static bool shares_image(const struct kmr_ctl_replica_history *history,
                         const struct kmr_ctl_domain *domain)
{
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        uint64_t id = disk->path ? kmr_imagewatch_stat(disk->path).id : 0;

        KMR_CTL_EACH_IMAGE(image, id != 0 ? history->images : NULL) {
            if (image->kind == KMR_CTL_IMAGE_DISK &&
                (image->id == id || strcmp(image->path, disk->path) == 0)) {
                return true;
            }
        }
    }
    return false;
}

/* Swaps two VMs' files, of which either may be missing. */
static kmr_err swap_files(const char *vm, const char *other, const char *suffix)
{
    const char *a = kmr_ctl_text(STATE_DIR "/%s%s", vm, suffix);
    const char *b = kmr_ctl_text(STATE_DIR "/%s%s", other, suffix);

    if (renameat2(AT_FDCWD, a, AT_FDCWD, b, RENAME_EXCHANGE) == 0 ||
        (errno == ENOENT && rename(b, a) == 0) ||
        (errno == ENOENT && rename(a, b) == 0) || errno == ENOENT) {
        return 0;
    }
    return kmr_ctl_error_file("rename", b, -errno);
}

/*
 * Takes the history that has the name `former`. The present one gets that name,
 * where its own VM will find it.
 */
static kmr_err take(struct kmr_ctl_replica_history *history, const char *former)
{
    struct kmr_ctl_replica_history other = {};

    TRY(kmr_ctl_replica_history_lock(former, FOLLOW_TIMEOUT_MS, &other));
    if (other.meta.open) {
        return kmr_ctl_fail(-EBUSY,
                            "its images are in use by the VM %s, which "
                            "has the same UUID",
                            former);
    }
    TRY(swap_files(history->vm, former, SUFFIX));
    TRY(swap_files(history->vm, former, ".mismatches"));
    kmr_file_sync(STATE_DIR);
    return kmr_ctl_replica_history_read(history->vm, history);
}

static bool is_of_other_images(const struct kmr_ctl_replica_history *history,
                               const struct kmr_ctl_domain *domain)
{
    return kmr_ctl_replica_history_find_disk(history) && !history->meta.open &&
           !shares_image(history, domain);
}

kmr_err kmr_ctl_replica_history_set_aside(
    struct kmr_ctl_replica_history *history,
    const struct kmr_ctl_domain *domain)
{
    auto disk = kmr_ctl_replica_history_find_disk(history);

    if (!disk || !is_of_other_images(history, domain)) {
        return 0;
    }
    /* No VM has an ID with a plus sign. */
    uintmax_t key = kmr_fnv1a(history->meta.vm, disk->path, strlen(disk->path));
    const char *name = kmr_ctl_text("kept+%016jx", key);

    /* An earlier history of that UUID and that image is outdated. */
    unlink(kmr_ctl_replica_history_path(name));
    unlink(kmr_ctl_text(STATE_DIR "/%s.mismatches", name));
    return take(history, name);
}

/* The histories of a domain's images, under other names than its VM's */
struct relatives {
    struct kmr_ctl_replica_history own;   /* It has the domain's UUID. */
    struct kmr_ctl_replica_history stale; /* an outdated one of another UUID */
};

static struct relatives find_relatives(const char *vm,
                                       const struct kmr_ctl_domain *domain)
{
    struct relatives found = {};

    for (char **name = kmr_ctl_replica_history_others(vm); *name; name++) {
        struct kmr_ctl_replica_history other = {};

        if (QUIETLY(kmr_ctl_replica_history_read(*name, &other)) != 0 ||
            !shares_image(&other, domain)) {
            continue;
        }
        if (other.meta.vm == kmr_replica_id(domain->uuid)) {
            found.own = other;
            break;
        }
        if (other.meta.outdated && !other.meta.open) {
            found.stale = other;
        }
    }
    return found;
}

kmr_err kmr_ctl_replica_history_follow(struct kmr_ctl_replica_history *history,
                                       const struct kmr_ctl_domain *domain,
                                       const char **ret_former)
{
    *ret_former = NULL;
    if (history->meta.vm == kmr_replica_id(domain->uuid)) {
        return 0;
    }
    struct relatives found = find_relatives(history->vm, domain);

    if (found.own.exists) {
        TRY(take(history, found.own.vm));
        *ret_former = found.own.vm;
        return 0;
    }
    /* A history without a UUID may still be this VM's own. */
    if (history->meta.vm != 0) {
        TRY(kmr_ctl_replica_history_set_aside(history, domain));
    }
    /* A new UUID makes a stale replica no better. Its VM keeps the file. */
    if (found.stale.exists && !history->exists) {
        found.stale.vm = history->vm;
        *history = found.stale;
    }
    return 0;
}

void kmr_ctl_replica_history_preview(struct kmr_ctl_replica_history *history,
                                     const struct kmr_ctl_domain *domain)
{
    if (history->meta.vm == kmr_replica_id(domain->uuid)) {
        return;
    }
    struct relatives found = find_relatives(history->vm, domain);

    if (found.own.exists) {
        *history = found.own;
    } else if (!history->exists ||
               (history->meta.vm != 0 && is_of_other_images(history, domain))) {
        *history = found.stale;
    }
}

/* ---- A restore ---- */

/* Without a history, the images are unknown data in any case. */
static kmr_err set_mark(struct kmr_ctl_replica_history *history,
                        struct kmr_ctl_restore_mark mark, json_t *note)
{
    history->restore = mark;
    history->rollback = note;
    return history->exists ? kmr_ctl_replica_history_save(history) : 0;
}

kmr_err kmr_ctl_replica_history_begin_restore(const char *vm, bool whole,
                                              struct kmr_ctl_rollback *rollback)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_replica_history history = {};
    struct kmr_ctl_restore_mark mark = { .whole = whole };
    int err = kmr_proc_read(getpid(), &mark.process);

    if (err) {
        return kmr_ctl_error_file("read", "/proc/self/stat", err);
    }
    TRY(kmr_ctl_replica_history_lock(vm, RESTORE_TIMEOUT_MS, &history));
    rollback->peer = kmr_ctl_rollback_note_peer(&history);
    return set_mark(&history, mark, NULL);
}

kmr_err kmr_ctl_replica_history_end_restore(
    const char *vm, const struct kmr_ctl_rollback *rollback)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_replica_history history = {};

    TRY(kmr_ctl_replica_history_lock(vm, RESTORE_TIMEOUT_MS, &history));
    return set_mark(&history, (struct kmr_ctl_restore_mark){},
                    kmr_ctl_rollback_note_new(&history, rollback));
}
