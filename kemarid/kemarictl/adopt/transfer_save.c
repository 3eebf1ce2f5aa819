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
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/transfer_roms.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/progress.h"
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

uint64_t kmr_ctl_transfer_save_mib(xmlDoc *live)
{
    g_autofree char *kib =
        kmr_xml_text(kmr_xml_child(xmlDocGetRootElement(live), "memory"));

    return kib ? g_ascii_strtoull(kib, NULL, 10) >> 10 : 0;
}

unsigned kmr_ctl_transfer_save_pause_s(xmlDoc *live, bool migrates)
{
    uint64_t mib = kmr_ctl_transfer_save_mib(live);

    return START_S +
           (unsigned)(migrates ? mib / FREED_MIB_S : 2 * mib / DISK_MIB_S);
}

void kmr_ctl_transfer_save_announce(unsigned pause_s, bool migrates)
{
    printf(migrates ? "The guest pauses for about %u s, after a live migration "
                      "of its memory.\n"
                    : "The guest pauses while its memory is saved and "
                      "restored, for about %u s if all of it is in use.\n",
           pause_s);
}

static uint64_t state_bytes(xmlDoc *live)
{
    uint64_t ram = kmr_ctl_transfer_save_mib(live) << 20;

    return ram + ram / PAGE_BYTES_PER_HEADER_BYTE + (DEVICES_MIB << 20);
}

kmr_err kmr_ctl_transfer_save_check_domain(xmlDoc *live)
{
    /* While a split state is joined, the devices' state exists twice. */
    uint64_t needed_mib =
        (kmr_ctl_undo_space_size(state_bytes(live)) >> 20) + DEVICES_MIB;
    uint64_t free_mib;
    g_autofree char *vm = kmr_domxml_read_vm(xmlDocGetRootElement(live));
    struct kmr_ctl_free_space space = {};

    /* See docs/develop/qemu-bugs.md. */
    if (kmr_xml_find(xmlDocGetRootElement(live),
                     "devices/video/model[@type='virtio'][@heads > 1]")) {
        return kmr_ctl_fail(-ENOTSUP,
                            "QEMU cannot reliably restore virtio video "
                            "with several heads");
    }
    QUIETLY(kmr_ctl_free_space_get(KMR_SAVED_STATE_DIR, &space));
    free_mib = space.bytes >> 20;
    if (free_mib < needed_mib) {
        return kmr_ctl_fail(-ENOSPC,
                            "saving the guest's memory needs %" PRIu64
                            " MiB in " KMR_SAVED_STATE_DIR ", and %" PRIu64
                            " MiB are free",
                            needed_mib, free_mib);
    }
    return kmr_ctl_transfer_roms_check(vm);
}

/* ---- The evidence ---- */

/* Returns a new list with the present stamps of the images in `list`. */
static json_t *take_stamps(const json_t *list)
{
    struct kmr_ctl_image *now = kmr_ctl_replica_images_read((json_t *)list);
    struct stat status;

    KMR_CTL_EACH_IMAGE(image, now)
    {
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

static json_t *collect_evidence(const char *vm, xmlDoc *live)
{
    xmlNode *devices = kmr_xml_child(xmlDocGetRootElement(live), "devices");
    json_auto_t *images = json_object();
    bool only_files = true;
    char path[PATH_MAX];

    for (xmlNode *n = xmlFirstElementChild(devices); n;
         n = xmlNextElementSibling(n)) {
        /* The saved state includes the TPM's. */
        if (!kmr_domxml_is_writable(n) || kmr_domxml_tpm_is_image(n)) {
            continue;
        }
        only_files &= kmr_xml_prop_is(n, "type", "file");
        if (kmr_ctl_replica_images_source_path(n, path)) {
            json_object_set_new(images, path,
                                json_pack("{s:s, s:s}", "kind", "disk", "path",
                                          path));
        }
    }
    return json_pack("{s:o, s:o*}", "before", take_stamps(images), "log_bytes",
                     only_files ? NULL : log_length(vm));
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

/*
 * Returns why the state in `file` must not be restored, to g_free(), or NULL.
 */
static char *find_objection(const struct kmr_ctl_transfer *transfer,
                            const char *file)
{
    const json_t *log_bytes = json_object_get(transfer->evidence, "log_bytes");
    const char *changed = find_changed(transfer->evidence, file);
    char magic[sizeof(COMPLETE_MAGIC)];

    kmr_file_read(magic, sizeof(magic), "%s", file);
    if (!transfer->evidence || strcmp(magic, COMPLETE_MAGIC) != 0) {
        return g_strdup("it is incomplete");
    }
    if (kmr_ctl_transfer_live_is_lost(transfer)) {
        return g_strdup("the process that held its RAM has ended");
    }
    if (changed) {
        return g_strdup_printf("%s has changed since", changed);
    }
    if (log_bytes &&
        started_since(transfer->vm, (size_t)json_integer_value(log_bytes))) {
        return g_strdup("the guest may have run since");
    }
    return NULL;
}

kmr_err kmr_ctl_transfer_save_check(const struct kmr_ctl_transfer *transfer)
{
    g_autofree char *file = kmr_saved_state_path(transfer->vm);
    g_autofree char *objection = kmr_saved_state_exists(transfer->vm)
                                     ? find_objection(transfer, file)
                                     : NULL;

    return objection
               ? kmr_ctl_fail(-ESTALE,
                              "the saved memory of %s cannot be used: %s; "
                              "to boot from the disks instead, delete %s",
                              transfer->vm, objection, file)
               : 0;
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
    int err = 0;

    TRY(kmr_ctl_transfer_store(transfer));
    kmr_timer_start(&growing.timer, PROGRESS_MS, show_size, &growing);
    err = kmr_ctl_local_domain_run_sized(KMR_ARGV("save", transfer->vm, file,
                                                  xml ? "--xml=/dev/stdin"
                                                      : NULL),
                                         xml, bytes);
    kmr_timer_stop(&growing.timer);
    return err;
}

/* With `cb`, the save is a live migration. */
static kmr_err save(struct kmr_ctl_transfer *transfer, const char *xml,
                    kmr_ctl_transfer_live_cb cb, void *user)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_local_domain_read(transfer->vm, KMR_CTL_VIEW_MIGRATABLE,
                                  &domain));
    xmlDoc *live = domain->root->doc;

    json_decref(transfer->evidence);
    transfer->evidence = collect_evidence(transfer->vm, live);
    if (cb) {
        if (xml) {
            TRY(kmr_ctl_domain_parse(xml, transfer->vm, &domain));
        }
        /* A stock QEMU can get the guest back only from a complete state. */
        TRY(kmr_ctl_undo_space_reserve(transfer->vm, state_bytes(live)));
        TRY(kmr_ctl_transfer_live_save(transfer, domain->root->doc, cb, user));
    } else {
        TRY(save_paused(transfer, xml, state_bytes(live)));
    }
    json_object_set_new(transfer->evidence, "after",
                        take_stamps(
                            json_object_get(transfer->evidence, "before")));
    return kmr_ctl_transfer_store(transfer);
}

kmr_err kmr_ctl_transfer_save(struct kmr_ctl_transfer *transfer,
                              const char *xml)
{
    return save(transfer, xml, NULL, NULL);
}

kmr_err kmr_ctl_transfer_save_live(struct kmr_ctl_transfer *transfer,
                                   const char *xml, kmr_ctl_transfer_live_cb cb,
                                   void *user)
{
    return save(transfer, xml, cb, user);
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
    struct kmr_ctl_transfer transfer = { .vm = vm };
    int err = kmr_ctl_transfer_open(cluster, &transfer, node);

    if (!err && kmr_ctl_transfer_goes_back(&transfer)) {
        err = kmr_ctl_fail(-EBUSY,
                           "the guest is saved for plain libvirt; run on "
                           "%s: kemarictl release %s",
                           node, vm);
    }
    if (!err && !(err = kmr_ctl_transfer_save_check(&transfer))) {
        err = kmr_ctl_transfer_xml_allow_vhost_off(vm);
    }
    kmr_ctl_transfer_clear(&transfer);
    return err;
}
