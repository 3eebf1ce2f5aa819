/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The replica store, which keeps the history of this node's replica
 * (replica_history.h). A replica is "open" while a QEMU may write to it.
 *
 * kemarid runs this command as a child process, because disks can hang. It
 * executes one struct kmr_store_request; all decisions are made in core/. The
 * formats are in kemarid/README.md.
 *
 * A stamp is a hash of one image's file attributes, which reveals changes made
 * outside Kemari. A fingerprint is a hash of all stamps and of the replica's
 * identity. kemarid sends it to name the state on which it has decided.
 *
 *   inspect  compares the images with their stamps
 *   update   stores new metadata
 *   close    also takes the final stamps, after QEMU has exited
 *   accept   records the images that the XML names now
 *   rescue   saves an image that was deleted while it was open
 *   forget   makes the next disk with a given target count as a new one; only
 *            `kemarictl attach` sends this
 *
 * A request's instance identifies a QEMU process. "update" and "close" fail
 * unless the stored metadata names the same one.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "common/clock.h"
#include "core/disks.h"
#include "core/text.h"
#include "hypervisor/domxml_tpm.h"
#include "kemarictl/disk/image_rescue.h"
#include "kemarictl/disk/image_size.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/disk/replica_history.h"
#include "kemarictl/disk/replica_inspect.h"
#include "kemarictl/helper/definition_cache.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/definition_file.h"
#include "state/replicajson.h"
#include "storage/image.h"
#include "storage/sharedfs.h"

#define BITMAP_FILE KMR_LOCALSTATEDIR "/lib/kemari/%s.bitmap"
/* kemarid and `kemarictl attach` may coincide. */
#define LOCK_TIMEOUT_MS 2000u
#define NS_PER_S UINT64_C(1000000000)
/*
 * kemarid refreshes an open replica's metadata periodically. A crashed QEMU may
 * have kept writing for this long after the last refresh.
 */
#define CRASH_GRACE_NS (2 * KMR_METADATA_REFRESH_MS / 1000 * NS_PER_S)

struct store {
    struct kmr_store_request request;
    const char *config; /* the path of the domain XML, or "" */
    const char *room;   /* before a resync, the primary's sizes; or NULL */
    const char *live;   /* the XML of the running QEMU, or NULL */

    struct kmr_ctl_replica_history history;
    struct kmr_ctl_domain *domain; /* NULL until it is read */
    struct kmr_ctl_inspection inspection;

    /* The reply has these, and what the steps add to the object itself. */
    struct kmr_replica replica;
    char *problem; /* why the images cannot be used, or NULL */
    json_t *reply;
};

static void reply_text(struct store *store, const char *key, const char *text)
{
    json_object_set_new(store->reply, key, json_string(text));
}

/* On success, the replica gets the history's metadata. */
static kmr_err save(struct store *store)
{
    TRY(kmr_ctl_replica_history_save(&store->history));
    store->replica.meta = store->history.meta;
    return 0;
}

/* ---- An open replica ---- */

/* Returns when init started, in ns since 1970; 0 if that is not known. */
static uint64_t boot_ns(void)
{
    struct kmr_proc init;
    struct timespec up;

    if (kmr_proc_read(1, &init) != 0 ||
        clock_gettime(CLOCK_BOOTTIME, &up) != 0) {
        return 0;
    }
    /* This is now, minus the uptime, plus init's start time in clock ticks. */
    return kmr_wall_us() * 1000 - (uint64_t)up.tv_sec * NS_PER_S -
           (uint64_t)up.tv_nsec +
           init.start * (NS_PER_S / (uint64_t)sysconf(_SC_CLK_TCK));
}

/* The time is stored in the file's mtime, too, which works on a full disk. */
static void record_alive(struct kmr_ctl_replica_history *history)
{
    history->alive_ns = kmr_wall_us() * 1000;
    utimensat(AT_FDCWD, kmr_ctl_replica_history_path(history->vm), NULL, 0);
}

/*
 * Closes a replica that was left open. Its QEMU cannot have written after the
 * grace period, nor after the host has rebooted.
 */
static void record_crash(struct kmr_ctl_replica_history *history)
{
    const char *path = kmr_ctl_replica_history_path(history->vm);
    uint64_t alive_ns =
        MAX(history->alive_ns, kmr_imagewatch_stat(path).mtime_ns);
    uint64_t until_ns = alive_ns + CRASH_GRACE_NS, booted_ns = boot_ns();

    if (booted_ns > alive_ns) {
        until_ns = MIN(until_ns, booted_ns);
    }
    kmr_ctl_replica_images_mark_crashed(history->images, until_ns);
    history->meta.open = history->meta.in_sync = false;
    history->meta.crashed = true;
}

/* Records the disks in the running QEMU's XML, if the request has that. */
static void follow_live_domain(struct store *store)
{
    const struct kmr_ctl_domain *domain = kmr_ctl_domain_try(store->live);
    struct kmr_ctl_image *live = NULL;

    if (!domain) {
        return;
    }
    if (CATCH(&store->problem, kmr_ctl_replica_images_of(domain, &live)) == 0) {
        kmr_ctl_replica_images_follow(&store->history.images, live);
    }
    reply_text(store, "sizes",
               kmr_ctl_image_size_measure(store->history.images));
}

/*
 * Brings the stamps of an open replica up to date. The writes so far count as
 * QEMU's only if the request names the instance that has opened the replica.
 *
 *   instance  request                       action
 *   the same  close                         take the final stamps
 *   the same  inspect, or keep it open      refresh them, and follow hotplug
 *   any other combination                   record a crash: no exit was seen
 */
static void stamp_open_replica(struct store *store)
{
    const struct kmr_store_request *request = &store->request;
    struct kmr_ctl_replica_history *history = &store->history;
    bool same_instance = history->meta.instance == request->instance;

    if (same_instance && request->op == KMR_STORE_CLOSE) {
        record_alive(history);
        kmr_ctl_replica_images_close(history->images);
    } else if (same_instance &&
               (request->op == KMR_STORE_INSPECT || request->meta.open)) {
        record_alive(history);
        kmr_ctl_replica_images_refresh(history->images);
        follow_live_domain(store);
    } else {
        record_crash(history);
        store->replica.meta = history->meta;
    }
}

/* ---- A closed replica ---- */

/*
 * Adds the images that kemarid has to watch for changes to the reply. This
 * precedes the inspection, so that a concurrent change triggers another one.
 */
static void list_watched(struct store *store, struct kmr_ctl_image *images)
{
    json_t *list = kmr_ctl_replica_images_write(images);

    KMR_CTL_EACH_IMAGE(image, images) {
        json_t *item = json_object_get(list, image->name);
        struct kmr_imagestat status = kmr_imagewatch_stat(image->path);
        struct kmr_sharedfs fs;

        if (kmr_sharedfs_find(image->path, NULL, &fs) == 0 &&
            fs.shared == KMR_SHARED_YES) {
            json_object_set_new(item, "remote", json_true());
        }
        json_object_set_new(item, "device", json_boolean(status.device));
        /* "id" identifies the inode or device. A recorded one is kept. */
        if (image->id == 0) {
            kmr_json_set_u64(item, "id", status.id);
        }
        /* So is the stamp of a base file, which names the right content. */
        if (image->kind != KMR_CTL_IMAGE_BASE || status.device ||
            !image->stamped) {
            kmr_json_set_u64(item, "stamp", status.stamp);
        }
    }
    json_object_set_new(store->reply, "watch", list);
}

static kmr_err read_domain(const char *path, struct kmr_ctl_domain **ret_domain)
{
    g_autofree char *xml = NULL;

    TRY(kmr_ctl_definition_file_read(path, &xml, NULL));
    return kmr_ctl_domain_parse(xml, path, ret_domain);
}

/*
 * Gives the VM the history that its images have under another name. The cached
 * definition of a VM that no longer exists must not take it back.
 */
static kmr_err follow_history(struct store *store)
{
    const char *vm = store->history.vm, *former = NULL;
    const char *config = store->config;
    struct kmr_ctl_domain *domain = NULL;

    if (store->history.meta.open ||
        (!store->history.exists && !*kmr_ctl_replica_history_others(vm))) {
        return 0;
    }
    /* A node that never started the resource may have the best replica. */
    if (!*config) {
        config = kmr_ctl_text(KMR_DOMXML_CACHE_DIR "%s.xml", vm);
    }
    if (!kmr_ctl_definition_cache_refresh(vm, config) ||
        QUIETLY(read_domain(config, &domain)) != 0 ||
        strcmp(domain->vm, vm) != 0) {
        return 0;
    }
    store->domain = domain;
    TRY(kmr_ctl_replica_history_follow(&store->history, domain, &former));
    store->replica.meta = store->history.meta;
    if (former) {
        reply_text(store, "former", former);
    }
    return 0;
}

/*
 * Creates a missing TPM state image. The inspection reports a failure. It also
 * notices if the new image replaces a lost one, and the replica then cannot
 * boot.
 */
static kmr_err provide_tpm_image(struct kmr_ctl_domain *domain)
{
    kmr_domxml_tpm_add_image(domain->root, NULL, true);
    TRY(kmr_ctl_domain_refresh(domain));
    if (domain->tpm_image && domain->tpm_image->kind == KMR_CTL_DISK_FILE) {
        kmr_image_ensure_raw(domain->tpm_image->path, KMR_DOMXML_TPM_BYTES);
    }
    return 0;
}

/* Lists the images of the domain XML, and inspects them. */
static kmr_err inspect(struct store *store)
{
    struct kmr_ctl_inspection *inspection = &store->inspection;

    store->replica.images = KMR_IMAGES_UNUSABLE;
    if (!*store->config) {
        return kmr_ctl_fail(-ENOENT,
                            "the resource was never started on this node");
    }
    if (!store->domain) {
        kmr_ctl_definition_cache_refresh(store->history.vm, store->config);
        TRY(read_domain(store->config, &store->domain));
    }
    TRY(provide_tpm_image(store->domain));
    /* The XML may define another VM than the metadata names (`meta.vm`). */
    store->replica.defined_vm = kmr_replica_id(store->domain->uuid);
    reply_text(store, "xml", kmr_ctl_domain_dump(store->domain));
    TRY(kmr_ctl_replica_images_of(store->domain, &inspection->found));
    list_watched(store, inspection->found);
    inspection->recorded = store->history.images;
    return kmr_ctl_replica_inspect(inspection, &store->replica);
}

/*
 * Reports an inspected replica that a restore has not finished. The mark covers
 * only what that process has left: a later change may be somebody's repair.
 */
static kmr_err report_restore(struct store *store)
{
    struct kmr_ctl_restore_mark *mark = &store->history.restore;
    uint64_t stamps =
        kmr_ctl_replica_images_hash(store->inspection.found, KMR_FNV1A_INIT);

    if (mark->process.pid == 0 ||
        (mark->stamps != 0 && mark->stamps != stamps)) {
        return 0;
    }
    /* The samples of a block device may have missed the restore's writes. */
    store->replica.images = KMR_IMAGES_CHANGED;
    store->replica.change = KMR_REPLICA_HALF_RESTORED;
    if (mark->stamps == 0 && (kmr_proc_alive(&mark->process) != 0 ||
                              store->inspection.locked_path)) {
        return 0;
    }
    mark->stamps = stamps;
    TRY(save(store));
    /* The consent to the restore has given the data up, as a discard does. */
    if (mark->whole) {
        store->replica.meta.discarded =
            kmr_replica_fingerprint(&store->replica);
    }
    return 0;
}

/* A failed inspection is no failed request, but leaves the replica unusable. */
static kmr_err report_images(struct store *store)
{
    int err = CATCH(&store->problem, inspect(store));

    json_object_set_new(store->reply, "findings",
                        kmr_ctl_replica_inspect_findings(&store->inspection));
    /* An "accept" would fail for this image. */
    if (store->inspection.locked_path) {
        reply_text(store, "in_use", store->inspection.locked_path);
    }
    return err ? 0 : report_restore(store);
}

/* kemarid must not wait for a disk. It reports it if the file is missing. */
static void create_bitmap_file(const char *vm)
{
    KMR_CTL_FD_AUTO int fd =
        open(kmr_ctl_text(BITMAP_FILE, vm),
             O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
}

/*
 * Records the present images as the replica that the request describes. Fails
 * if they have changed since the inspection on which kemarid has decided.
 */
static kmr_err accept_images(struct store *store)
{
    struct kmr_ctl_replica_history *history = &store->history;
    struct kmr_ctl_image *found;

    store->inspection.exclusive = true;
    TRY(inspect(store));
    TRY(report_restore(store));
    found = store->inspection.found;
    if (store->room) {
        TRY(kmr_ctl_image_size_check_room(found, store->room));
    }
    if (kmr_replica_fingerprint(&store->replica) !=
        store->request.fingerprint) {
        return kmr_ctl_fail(-EBUSY, "the disk images are being modified");
    }
    /* Only a resync's target is opened as outdated. */
    if (store->replica.change == KMR_REPLICA_HALF_RESTORED &&
        !store->request.meta.outdated) {
        return kmr_ctl_fail(-EBUSY,
                            "a restore of the disk images has not ended");
    }
    kmr_ctl_replica_images_keep_dropped(&found, history->images);
    history->images = found;
    history->meta = store->request.meta;
    history->alive_ns = kmr_wall_us() * 1000;
    history->restore = (struct kmr_ctl_restore_mark){};
    create_bitmap_file(history->vm); /* Saving syncs the directory. */
    TRY(save(store));
    /* QEMU's writes to a new volume need not change its stamp. */
    KMR_CTL_EACH_IMAGE(image, found) {
        if (kmr_ctl_lvm_clear_blank(image->stamp) != 0) {
            return kmr_ctl_fail(-EIO, "cannot clear the blank mark of %s",
                                image->path);
        }
    }
    store->replica.images = KMR_IMAGES_INTACT;
    store->replica.change = KMR_REPLICA_UNEXPLAINED;
    store->inspection.changed_path = NULL;
    if (store->room) {
        /* The replica is open by now, so this counts as a write of its QEMU. */
        int err = kmr_ctl_image_size_grow(found, store->room);

        list_watched(store, found);
        return err;
    }
    return 0;
}

/* ---- The requests ---- */

/*
 * Executes a request of the core:
 * 1. Find the history, and bring the stamps of an open replica up to date.
 * 2. Save them, with the new metadata of an "update" or a "close".
 * 3. Accept or inspect the images. Those of an open replica are only listed.
 */
static kmr_err execute(struct store *store)
{
    const struct kmr_store_request *request = &store->request;
    struct kmr_ctl_replica_history *history = &store->history;
    bool writes_meta =
        request->op == KMR_STORE_UPDATE || request->op == KMR_STORE_CLOSE;
    bool same_instance;

    TRY(follow_history(store));
    same_instance = history->meta.instance == request->instance;
    if (history->meta.open) {
        stamp_open_replica(store);
    }
    kmr_ctl_replica_images_recover_stamps(history->images);
    if (writes_meta && same_instance) {
        history->meta = request->meta;
    }
    TRY(save(store));
    if (request->op == KMR_STORE_ACCEPT) {
        return accept_images(store);
    }
    if (history->meta.open) {
        list_watched(store, history->images);
    } else {
        TRY(report_images(store));
    }
    if (writes_meta && !same_instance) {
        return kmr_ctl_fail(-ESTALE,
                            "the replica metadata was replaced or deleted");
    }
    return 0;
}

static kmr_err forget_disk(struct store *store, const char *name)
{
    struct kmr_ctl_image **link = &store->history.images;

    while (*link && strcmp((*link)->name, name) != 0) {
        link = &(*link)->next;
    }
    if (*link) {
        *link = (*link)->next;
    }
    return save(store);
}

static void read_request(const json_t *json, struct store *store)
{
    for (enum kmr_store_op op = 0; op < KMR_STORE_COUNT; op++) {
        if (kmr_ctl_json_is(json, "op", kmr_store_op_text(op))) {
            store->request.op = op;
        }
    }
    store->request.meta = kmr_metadata_from_json(json_object_get(json, "meta"));
    store->request.instance = kmr_json_u64(json, "instance");
    store->request.fingerprint = kmr_json_u64(json, "fingerprint");
    store->config = kmr_ctl_json_str(json, "config");
    store->room = json_string_value(json_object_get(json, "room"));
    store->live = json_string_value(json_object_get(json, "live"));
}

/* Returns what kemarid shows about the images: a problem, a path, or "". */
static const char *explain(const struct store *store)
{
    if (store->problem) {
        return store->problem;
    }
    return store->inspection.changed_path ? store->inspection.changed_path : "";
}

static int print_reply(struct store *store, int err)
{
    struct kmr_replica *replica = &store->replica;
    g_autofree char *why =
        g_utf8_make_valid(err ? kmr_ctl_last_error() : explain(store), -1);

    /* An open replica is not inspected, because QEMU keeps changing it. */
    if (!err && replica->meta.open) {
        *replica = (struct kmr_replica){ .meta = replica->meta,
                                         .images = KMR_IMAGES_INTACT,
                                         .defined_vm = replica->meta.vm };
    }
    if (replica->written_s == 0) { /* A device has no mtime. */
        replica->written_s = store->history.alive_ns / NS_PER_S;
    }
    reply_text(store, "why", why);
    json_object_set_new(store->reply, "done", json_boolean(!err));
    json_object_set_new(store->reply, "replica", kmr_replica_to_json(replica));
    return json_dumpf(store->reply, stdout, JSON_COMPACT) == 0 ? KMR_CTL_SUCCESS
                                                               : KMR_CTL_FAILED;
}

static kmr_err rescue(const char *vm, const json_t *request)
{
    const char *path = NULL;

    TRY(kmr_ctl_image_rescue(vm, kmr_ctl_json_str(request, "disk"),
                             kmr_ctl_json_str(request, "from"), &path));
    fputs(path ? path : "", stdout);
    return 0;
}

static int replica_main(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    json_auto_t *request = json_loadf(stdin, 0, NULL);
    json_auto_t *reply = json_object();
    struct store store = { .reply = reply };
    int err;

    if (!request || !kmr_text_is_name(vm)) {
        fputs("kemarictl replica: expected a valid VM name, and a JSON request "
              "on stdin\n",
              stderr);
        return KMR_CTL_USAGE;
    }
    if (kmr_ctl_json_is(request, "op", "rescue")) {
        return kmr_ctl_error_report(rescue(vm, request));
    }
    if (kmr_ctl_replica_history_lock(vm, LOCK_TIMEOUT_MS, &store.history) !=
        0) {
        /* kemarid shows this text as the state of the replica. */
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
        return KMR_CTL_FAILED;
    }
    read_request(request, &store);
    store.replica.meta = store.history.meta;
    err = kmr_ctl_json_is(request, "op", "forget")
              ? forget_disk(&store, kmr_ctl_json_str(request, "disk"))
              : execute(&store);
    kmr_ctl_keep(store.problem, g_free);
    return print_reply(&store, err);
}

KMR_CTL_COMMAND(replica) = {
    .name = "replica",
    .operands = "VM",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Inspect the local replica, or update its metadata",
    .unprivileged = true,
    .main = replica_main,
};
