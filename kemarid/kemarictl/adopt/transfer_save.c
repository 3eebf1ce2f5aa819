/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Saves a guest, and keeps the evidence that the saved state matches its disks:
 *
 * - "before" has the stamps of the writable images (replica_images.h).
 * - "after" has them after the save, unless the command was killed.
 * - "log_bytes" is the length of libvirt's log of the domain before the save.
 *
 * Stamps do not show every write to a block device, and a network disk has
 * none. With such a disk, any later start in libvirt's log counts as a write.
 */
#include "kemarictl/adopt/transfer_save.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "common/loop.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/split_state.h"
#include "kemarictl/adopt/transfer_roms.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/undo_space.h"
#include "state/replicajson.h"
#include "storage/imagewatch.h"

#define LIBVIRT_LOG "/var/log/libvirt/qemu/%s.log"
#define COMPLETE_MAGIC "LibvirtQemudSave" /* libvirt writes this header last. */
#define START_S 3u        /* from the end of the save to the restore */
#define DISK_MIB_S 300u   /* a cautious rate for a saved state */
#define FREED_MIB_S 4096u /* The old QEMU frees its memory in the pause. */
#define PROGRESS_MS 1000u
#define DEVICES_MIB 112u /* Most of the devices' state is video memory. */
#define PAGE_BYTES_PER_HEADER_BYTE 256u /* A page's header has 8 bytes. */

const char *kmr_ctl_transfer_save_describe_pause(
    const struct kmr_ctl_domain *live, bool migrates)
{
    unsigned mib = (unsigned)(live->memory_bytes >> 20);

    if (migrates) {
        return kmr_ctl_text("The guest pauses for about %u s, after a live "
                            "migration of its memory.",
                            START_S + mib / FREED_MIB_S);
    }
    return kmr_ctl_text("The guest pauses while its memory is saved and "
                        "restored, for about %u s if all of it is in use.",
                        START_S + 2 * mib / DISK_MIB_S);
}

static uint64_t state_bytes(const struct kmr_ctl_domain *live)
{
    uint64_t ram = live->memory_bytes;

    return ram + ram / PAGE_BYTES_PER_HEADER_BYTE + (DEVICES_MIB << 20);
}

kmr_err kmr_ctl_transfer_save_check_domain(const struct kmr_ctl_domain *live)
{
    /* While a split state is joined, the devices' state exists twice. */
    uint64_t needed_mib =
        (kmr_ctl_undo_space_size(state_bytes(live)) >> 20) + DEVICES_MIB;
    struct kmr_ctl_free_space space = {};

    /* See docs/develop/qemu-bugs.md. */
    if (kmr_xml_find(live->root,
                     "devices/video/model[@type='virtio'][@heads > 1]")) {
        return kmr_ctl_fail(-ENOTSUP,
                            "QEMU cannot reliably restore virtio video "
                            "with several heads");
    }
    QUIETLY(kmr_ctl_free_space_get(KMR_SAVED_STATE_DIR, &space));
    uint64_t free_mib = space.bytes >> 20;

    if (free_mib < needed_mib) {
        return kmr_ctl_fail(-ENOSPC,
                            "saving the guest's memory needs %" PRIu64
                            " MiB in " KMR_SAVED_STATE_DIR ", and %" PRIu64
                            " MiB are free",
                            needed_mib, free_mib);
    }
    return kmr_ctl_transfer_roms_check(live->vm);
}

/* ---- The evidence ---- */

/* Returns a new list with the present stamps of the images in `list`. */
static json_t *take_stamps(const json_t *list)
{
    struct kmr_ctl_image *now = kmr_ctl_replica_images_read((json_t *)list);
    struct stat status;

    KMR_CTL_EACH_IMAGE(image, now) {
        /* This refreshes the attributes that NFS caches. */
        stat(image->path, &status);
    }
    kmr_ctl_replica_images_close(now); /* A replaced image gets no stamp. */
    return kmr_ctl_replica_images_write(now);
}

static char *log_path(const char *vm)
{
    return g_strdup_printf(LIBVIRT_LOG, kmr_ctl_domain_name(vm));
}

static json_t *log_length(const char *vm)
{
    g_autofree char *path = log_path(vm);
    struct stat status = { 0 };

    stat(path, &status);
    return json_integer(status.st_size);
}

/* Returns true if libvirt has logged a QEMU command line after `offset`. */
static bool started_since(const char *vm, size_t offset)
{
    static const char option[] = "-name guest=";
    g_autofree char *path = log_path(vm), *log = NULL;
    size_t len = 0;

    /* A rotated log proves nothing. */
    return !g_file_get_contents(path, &log, &len, NULL) || len < offset ||
           memmem(log + offset, len - offset, option, strlen(option));
}

static json_t *collect_evidence(const struct kmr_ctl_domain *live)
{
    json_auto_t *images = json_object();
    bool only_files = true;

    KMR_CTL_EACH_WRITABLE(disk, live) {
        /* The saved state includes the TPM's. */
        if (disk->is_tpm) {
            continue;
        }
        only_files &= disk->kind == KMR_CTL_DISK_FILE;
        if (disk->path) {
            json_object_set_new(images, disk->path,
                                json_pack("{s:s, s:s}", "kind", "disk", "path",
                                          disk->path));
        }
    }
    return json_pack("{s:o, s:o*}", "before", take_stamps(images), "log_bytes",
                     only_files ? NULL : log_length(live->vm));
}

/*
 * Returns the path of an image that differs from the state in `file`, or NULL.
 */
static const char *find_changed(const json_t *evidence, const char *file)
{
    json_t *before = json_object_get(evidence, "before"), *old;
    const json_t *after = json_object_get(evidence, "after");
    uint64_t saved_ns = kmr_imagewatch_stat(file).mtime_ns;
    json_auto_t *now = take_stamps(before);
    const char *path;

    json_object_foreach(before, path, old) {
        const json_t *image = json_object_get(now, path);
        uint64_t stamp = kmr_json_u64(image, "stamp");
        uint64_t mtime_ns = kmr_json_u64(image, "mtime");
        /* QEMU's last write precedes the completion of the saved state. */
        bool same =
            after ? stamp == kmr_json_u64(json_object_get(after, path), "stamp")
                  : mtime_ns >= kmr_json_u64(old, "mtime") &&
                        mtime_ns <= saved_ns;

        if (stamp == 0 || !same) {
            return path;
        }
    }
    return NULL;
}

/* Returns why the state in `file` must not be restored, or NULL. */
static const char *find_objection(const struct kmr_ctl_transfer *transfer,
                                  const char *file)
{
    const json_t *log_bytes = json_object_get(transfer->evidence, "log_bytes");
    const char *changed = find_changed(transfer->evidence, file);
    char magic[sizeof(COMPLETE_MAGIC)];

    kmr_file_read(magic, sizeof(magic), "%s", file);
    if (!transfer->evidence || strcmp(magic, COMPLETE_MAGIC) != 0) {
        return "it is incomplete";
    }
    if (kmr_ctl_split_state_is_lost(transfer)) {
        return "the process that held its RAM has ended";
    }
    if (changed) {
        return kmr_ctl_text("%s has changed since", changed);
    }
    if (log_bytes &&
        started_since(transfer->vm, (size_t)json_integer_value(log_bytes))) {
        return "the guest may have run since";
    }
    return NULL;
}

kmr_err kmr_ctl_transfer_save_check(const struct kmr_ctl_transfer *transfer)
{
    if (!kmr_saved_state_exists(transfer->vm)) {
        return 0;
    }
    g_autofree char *file = kmr_saved_state_path(transfer->vm);
    const char *objection = find_objection(transfer, file);

    if (objection) {
        return kmr_ctl_fail(-ESTALE,
                            "the saved memory of %s cannot be used: %s; "
                            "to boot from the disks instead, delete %s",
                            transfer->vm, objection, file);
    }
    return 0;
}

kmr_err kmr_ctl_transfer_save_renew(struct kmr_ctl_transfer *transfer)
{
    if (json_object_get(transfer->evidence, "log_bytes")) {
        json_object_set_new(transfer->evidence, "log_bytes",
                            log_length(transfer->vm));
    }
    return kmr_ctl_transfer_store(transfer);
}

/* ---- Saving and resuming ---- */

struct growing_file {
    const char *path;
    uint64_t bytes_max;
    struct kmr_timer timer;
};

/* The timer fires while virsh is awaited. Zero pages make the end earlier. */
static void show_size(void *data)
{
    struct growing_file *file = data;
    struct stat status;

    if (stat(file->path, &status) == 0) {
        kmr_ctl_progress_bytes("  memory saved", (uint64_t)status.st_size,
                               file->bytes_max);
    }
    kmr_timer_start(&file->timer, PROGRESS_MS, show_size, file);
}

static kmr_err save_paused(const struct kmr_ctl_transfer *transfer,
                           const char *xml, uint64_t bytes)
{
    g_autofree char *file = kmr_saved_state_path(transfer->vm);
    struct growing_file growing = { .path = file, .bytes_max = bytes };

    TRY(kmr_ctl_transfer_store(transfer));
    kmr_timer_start(&growing.timer, PROGRESS_MS, show_size, &growing);
    int err = kmr_ctl_local_domain_run_sized(
        KMR_ARGV("save", transfer->vm, file, xml ? "--xml=/dev/stdin" : NULL),
        xml, bytes);
    kmr_timer_stop(&growing.timer);
    return err;
}

kmr_err kmr_ctl_transfer_save(struct kmr_ctl_transfer *transfer,
                              const char *xml, kmr_ctl_transfer_live_cb cb,
                              void *user)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_local_domain_read(transfer->vm, KMR_CTL_VIEW_MIGRATABLE,
                                  &domain));
    uint64_t bytes = state_bytes(domain);

    json_decref(transfer->evidence);
    transfer->evidence = collect_evidence(domain);
    if (cb) {
        if (xml) {
            TRY(kmr_ctl_domain_parse(xml, transfer->vm, &domain));
        }
        /* A stock QEMU can get the guest back only from a complete state. */
        TRY(kmr_ctl_undo_space_reserve(transfer->vm, bytes));
        TRY(kmr_ctl_transfer_live_save(transfer, domain, cb, user));
    } else {
        TRY(save_paused(transfer, xml, bytes));
    }
    json_object_set_new(transfer->evidence, "after",
                        take_stamps(
                            json_object_get(transfer->evidence, "before")));
    return kmr_ctl_transfer_store(transfer);
}

kmr_err kmr_ctl_transfer_save_resume(const char *vm,
                                     enum kmr_ctl_run_state state)
{
    int err = kmr_saved_state_retire(vm);

    if (err) {
        return kmr_ctl_fail(
            err,
            "cannot rename the saved memory of %s in " KMR_SAVED_STATE_DIR
            ": %s",
            vm, strerror(-err));
    }
    if (state == KMR_CTL_RUN_HALTED) {
        return kmr_ctl_transfer_live_abandon(vm);
    }
    return state == KMR_CTL_RUN_RESTORED
               ? kmr_ctl_local_domain_run(KMR_ARGV("resume", vm), NULL)
               : 0;
}

/* ---- Preparing kemarid's restore ---- */

kmr_err kmr_ctl_transfer_save_prepare(const struct kmr_ctl_cluster *cluster,
                                      const char *vm, const char *node)
{
    __attribute__((cleanup(
        kmr_ctl_transfer_clear))) struct kmr_ctl_transfer transfer = { .vm =
                                                                           vm };

    TRY(kmr_ctl_transfer_open(cluster, &transfer, node));
    if (kmr_ctl_transfer_goes_back(&transfer)) {
        return kmr_ctl_fail(-EBUSY,
                            "the guest is saved for plain libvirt; run on "
                            "%s: kemarictl release %s",
                            node, vm);
    }
    TRY(kmr_ctl_transfer_save_check(&transfer));
    return kmr_ctl_transfer_xml_allow_vhost_off(vm);
}
