/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inspects and accepts the images of a replica that no QEMU uses. A stamp is a
 * hash of an image's file attributes, and the history has the last recorded
 * ones. To inspect is to compare them, and to accept is to record them again.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "common/clock.h"
#include "core/text.h"
#include "kemarictl/disk/image_size.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/disk/rollback_note.h"
#include "kemarictl/helper/definition_cache.h"
#include "kemarictl/helper/store_steps.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/definition_file.h"
#include "state/replicajson.h"
#include "storage/image.h"
#include "storage/sharedfs.h"

#define BITMAP_FILE KMR_LOCALSTATEDIR "/lib/kemari/%s.bitmap"

/* This precedes the inspection, so that a change meanwhile triggers another. */
void kmr_ctl_store_list_watched(struct kmr_ctl_store *store,
                                struct kmr_ctl_image *images)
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

/* The cached definition of a VM that is gone must not take the history back. */
kmr_err kmr_ctl_store_follow_history(struct kmr_ctl_store *store)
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
        kmr_ctl_store_reply_text(store, "former", former);
    }
    return 0;
}

/* Lists the images of the domain XML, and inspects them. */
static kmr_err inspect(struct kmr_ctl_store *store)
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
    int err = kmr_ctl_replica_inspect_begin(inspection, store->domain,
                                            &store->history, &store->replica);

    kmr_ctl_store_reply_text(store, "xml", kmr_ctl_domain_dump(store->domain));
    TRY(err);
    kmr_ctl_store_list_watched(store, inspection->found);
    return kmr_ctl_replica_inspect(inspection, &store->replica);
}

/* Records what an interrupted restore has left, once its process is gone. */
static kmr_err record_restore(struct kmr_ctl_store *store)
{
    struct kmr_ctl_restore_mark *mark = &store->history.restore;

    if (store->replica.change != KMR_REPLICA_HALF_RESTORED ||
        (mark->stamps == 0 && (kmr_proc_alive(&mark->process) != 0 ||
                               store->inspection.locked_path))) {
        return 0;
    }
    mark->stamps =
        kmr_ctl_replica_images_hash(store->inspection.found, KMR_FNV1A_INIT);
    TRY(kmr_ctl_store_save(store));
    /* The consent to the restore has given the data up, as a discard does. */
    if (mark->whole) {
        store->replica.meta.discarded =
            kmr_replica_fingerprint(&store->replica);
    }
    return 0;
}

kmr_err kmr_ctl_store_report_images(struct kmr_ctl_store *store)
{
    int err = CATCH(&store->problem, inspect(store));

    json_object_set_new(store->reply, "findings",
                        kmr_ctl_replica_inspect_findings(&store->inspection));
    /* An "accept" would fail for this image. */
    if (store->inspection.locked_path) {
        kmr_ctl_store_reply_text(store, "in_use",
                                 store->inspection.locked_path);
    }
    return err ? 0 : record_restore(store);
}

/* kemarid must not wait for a disk. It reports it if the file is missing. */
static void create_bitmap_file(const char *vm)
{
    KMR_CTL_FD_AUTO int fd =
        open(kmr_ctl_text(BITMAP_FILE, vm),
             O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
}

static kmr_err check_acceptable(const struct kmr_ctl_store *store)
{
    if (store->room) {
        TRY(kmr_ctl_image_size_check_room(store->inspection.found,
                                          store->room));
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
    return 0;
}

/* A rollback's note outlasts force-boot, and is for the first QEMU after it. */
static void pass_rollback_note(struct kmr_ctl_store *store)
{
    json_t *note = g_steal_pointer(&store->history.rollback);

    if (!kmr_ctl_rollback_note_applies(note, store->inspection.found)) {
        return;
    }
    if (!store->request.meta.open) {
        store->history.rollback = note;
    } else if (!store->request.meta.outdated) {
        json_object_set(store->reply, "rollback", note);
    }
}

kmr_err kmr_ctl_store_accept_images(struct kmr_ctl_store *store)
{
    struct kmr_ctl_replica_history *history = &store->history;

    store->inspection.exclusive = true;
    TRY(inspect(store));
    TRY(record_restore(store));
    TRY(check_acceptable(store));
    pass_rollback_note(store);

    struct kmr_ctl_image *found = store->inspection.found;

    kmr_ctl_replica_images_keep_dropped(&found, history->images);
    history->images = found;
    history->meta = store->request.meta;
    history->alive_ns = kmr_wall_us() * 1000;
    history->restore = (struct kmr_ctl_restore_mark){};
    create_bitmap_file(history->vm); /* Saving syncs the directory. */
    TRY(kmr_ctl_store_save(store));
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

        kmr_ctl_store_list_watched(store, found);
        return err;
    }
    return 0;
}
