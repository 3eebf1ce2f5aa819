/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The replica store. A replica is this node's copy of a VM's replicated disks.
 * The file VM.replica holds its metadata (core/replica.h) and the stamps of its
 * images (replica_images.h). A replica is "open" while a QEMU may write to it.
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
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/file.h"
#include "common/format.h"
#include "common/proc.h"
#include "core/disks.h"
#include "core/text.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/image_size.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/helper/definition_cache.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/definition_file.h"
#include "state/replicajson.h"
#include "storage/imagewatch.h"
#include "storage/sharedfs.h"
#include "kemarictl/util/command.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define FORMAT_VERSION 1
#define LOCK_TRIES 20
#define LOCK_RETRY_US 100000
#define NS_PER_S UINT64_C(1000000000)
/*
 * kemarid refreshes an open replica's metadata periodically. A crashed QEMU may
 * have kept writing for this long after the last refresh.
 */
#define CRASH_GRACE_NS (2 * KMR_METADATA_REFRESH_MS / 1000 * NS_PER_S)

struct store {
    const char *vm, *path;
    json_t *request, *reply;
    struct kmr_replica replica;
    json_t *recorded;  /* list of images from VM.replica */
    uint64_t alive_ns; /* last time at which the replica was open */
    json_t *on_disk;   /* content of VM.replica, to skip needless writes */
    char error[KMR_IMAGE_WHY_MAX];
};

static bool fail(struct store *store, const char *error)
{
    kmr_text_set(store->error, sizeof(store->error), error);
    return false;
}

/* Returns the content for VM.replica as a new reference. */
static json_t *to_json(const struct store *store,
                       const struct kmr_metadata *meta, const json_t *images)
{
    json_t *json =
        json_pack("{s:i, s:o, s:o}", KMR_FORMAT_KEY, FORMAT_VERSION, "meta",
                  kmr_metadata_to_json(meta), "images", json_deep_copy(images));

    kmr_json_set_u64(json, "alive", store->alive_ns);
    return json;
}

/*
 * Reads VM.replica. A damaged file counts as absent. The images are then
 * unknown, and are neither booted nor overwritten without confirmation. An I/O
 * error or an unknown version says nothing about the images, so it is printed,
 * and returns false.
 */
static bool load(struct store *store)
{
    g_autoptr(GError) error = NULL;
    g_autofree char *text = NULL, *refusal = NULL;
    json_auto_t *json = NULL;
    gsize size;

    if (g_file_get_contents(store->path, &text, &size, &error)) {
        json = json_loadb(text, size, 0, NULL);
    } else if (!g_error_matches(error, G_FILE_ERROR, G_FILE_ERROR_NOENT)) {
        fprintf(stderr, "%s\n", error->message);
        return false;
    }
    if (kmr_format_check_json(store->path, json, FORMAT_VERSION, &refusal)) {
        fprintf(stderr, "%s\n", refusal);
        return false;
    }
    store->recorded = json_object();
    if (json_object_update(store->recorded, json_object_get(json, "images")) ==
        0) {
        store->replica.meta =
            kmr_metadata_from_json(json_object_get(json, "meta"));
        store->alive_ns = kmr_json_u64(json, "alive");
    }
    store->on_disk = to_json(store, &store->replica.meta, store->recorded);
    return true;
}

/* Writes VM.replica. On success, `meta` becomes `store->replica.meta`. */
static bool save(struct store *store, const struct kmr_metadata *meta,
                 const json_t *images)
{
    g_autofree char *name = g_strdup_printf("%s.replica", store->vm);
    json_auto_t *json = to_json(store, meta, images);
    g_autofree char *text = json_dumps(json, JSON_INDENT(1));
    int err = json_equal(json, store->on_disk)
                  ? 0
                  : kmr_file_replace(STATE_DIR, name, text);

    if (err) {
        snprintf(store->error, sizeof(store->error),
                 "cannot write " STATE_DIR "/%s: %s", name, strerror(-err));
        return false;
    }
    json_object_update(store->on_disk, json);
    store->replica.meta = *meta;
    return true;
}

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
static void record_alive(struct store *store)
{
    store->alive_ns = kmr_wall_us() * 1000;
    utimensat(AT_FDCWD, store->path, NULL, 0);
}

/*
 * Closes a replica that was left open. Its QEMU cannot have written after the
 * grace period, nor after the host has rebooted.
 */
static void record_crash(struct store *store)
{
    uint64_t alive_ns =
        MAX(store->alive_ns, kmr_imagewatch_stat(store->path).mtime_ns);
    uint64_t until_ns = alive_ns + CRASH_GRACE_NS, booted_ns = boot_ns();

    if (booted_ns > alive_ns) {
        until_ns = MIN(until_ns, booted_ns);
    }
    kmr_ctl_replica_images_mark_crashed(store->recorded, until_ns);
    store->replica.meta.open = store->replica.meta.in_sync = false;
    store->replica.meta.crashed = true;
}

/*
 * Adds the images that kemarid has to watch for changes to the reply. This
 * precedes the inspection, so that a concurrent change triggers another one.
 */
static void list_watched(struct store *store, json_t *images)
{
    json_t *list = json_deep_copy(images), *image;
    const char *name;

    json_object_foreach(list, name, image) {
        const char *path = kmr_json_string(image, "path");
        struct kmr_imagestat status = kmr_imagewatch_stat(path);
        struct kmr_sharedfs fs;

        if (kmr_sharedfs_find(path, NULL, &fs) == 0 &&
            fs.shared == KMR_SHARED_YES) {
            json_object_set_new(image, "remote", json_true());
        }
        json_object_set_new(image, "device", json_boolean(status.device));
        /* "id" identifies the inode or device. A recorded one is kept. */
        if (kmr_json_u64(image, "id") == 0) {
            kmr_json_set_u64(image, "id", status.id);
        }
        /* So is the stamp of a base file, which names the right content. */
        if (!kmr_ctl_json_is(image, "kind", "base") || status.device ||
            !json_object_get(image, "stamp")) {
            kmr_json_set_u64(image, "stamp", status.stamp);
        }
    }
    json_object_set_new(store->reply, "watch", list);
}

/*
 * Creates a missing TPM state image. The inspection reports a failure. It also
 * notices if the new image replaces a lost one, and the replica then cannot
 * boot.
 */
static void provide_tpm_image(xmlNode *root)
{
    g_autofree char *file = NULL;

    kmr_domxml_tpm_add_image(root, NULL, true);
    file =
        kmr_xml_text(kmr_xml_find(kmr_domxml_tpm_image(root), "source/@file"));
    if (file) {
        kmr_image_ensure_raw(file, KMR_DOMXML_TPM_BYTES);
    }
}

/*
 * Lists the images of the domain XML in `found`, and inspects them. With
 * `exclusive`, an image that a QEMU has locked is an error.
 */
static bool inspect(struct store *store, json_t *found, bool exclusive)
{
    const char *config = kmr_json_string(store->request, "config");
    g_autofree char *xml = NULL, *error = NULL;
    struct kmr_domxml *dom;
    bool ok;

    store->replica.images = KMR_IMAGES_UNUSABLE;
    if (!config[0]) {
        return fail(store, "the resource was never started on this node");
    }
    kmr_ctl_definition_cache_refresh(store->vm, config);
    if (CATCH(&error, kmr_ctl_definition_file_read(config, NULL, &dom)) != 0) {
        return fail(store, error);
    }
    provide_tpm_image(xmlDocGetRootElement(kmr_domxml_doc(dom)));
    /* The XML may define another VM than the metadata names (`meta.vm`). */
    store->replica.defined_vm = kmr_replica_id(kmr_domxml_uuid(dom));
    xml = kmr_xml_dump(kmr_domxml_doc(dom), "UTF-8");
    json_object_set_new(store->reply, "xml", json_string(xml));
    ok = kmr_ctl_replica_images_from_domain(dom, found, store->error);
    kmr_domxml_free(dom);
    list_watched(store, found);
    return ok &&
           kmr_ctl_replica_images_inspect(found, store->recorded, exclusive,
                                          &store->replica, store->error);
}

/* Names an image for which an "accept" would fail now. */
static void report_in_use(struct store *store, json_t *found)
{
    const char *name;
    json_t *image;

    json_object_foreach(found, name, image) {
        if (kmr_ctl_json_bool(image, "in_use")) {
            json_object_set(store->reply, "in_use",
                            json_object_get(image, "path"));
        }
    }
}

/*
 * Creates VM.bitmap for kemarid, which must not wait for a disk. kemarid
 * reports it if the file is missing.
 */
static void create_bitmap_file(const struct store *store)
{
    g_autofree char *path = g_strdup_printf(STATE_DIR "/%s.bitmap", store->vm);
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);

    if (fd >= 0) {
        close(fd);
    }
}

/* QEMU's writes to a new volume need not change its stamp. */
static bool clear_blank_marks(struct store *store, json_t *images)
{
    const char *name;
    json_t *image;

    json_object_foreach(images, name, image) {
        if (kmr_ctl_lvm_clear_blank(kmr_json_u64(image, "stamp")) != 0) {
            return fail(store, "cannot delete a file in " STATE_DIR);
        }
    }
    return true;
}

/*
 * Records the current images as the replica that `meta` describes. Fails if
 * they have changed since the inspection on which kemarid has based its
 * decision.
 */
static bool accept_images(struct store *store, const struct kmr_metadata *meta)
{
    json_auto_t *found = json_object();
    /*
     * Before a resync, "room" has the sizes of the primary's disks.
     */
    const char *sizes =
        json_string_value(json_object_get(store->request, "room"));
    int grown;

    if (!inspect(store, found, true) ||
        (sizes && !kmr_ctl_replica_images_fit(found, sizes, store->error))) {
        return false;
    }
    if (kmr_replica_fingerprint(&store->replica) !=
        kmr_json_u64(store->request, "fingerprint")) {
        return fail(store, "the disk images are being modified");
    }
    store->alive_ns = kmr_wall_us() * 1000;
    /*
     * Remember the disks that were removed from the XML, in case they return.
     */
    kmr_ctl_replica_images_keep_dropped(found, store->recorded);
    create_bitmap_file(store); /* Saving syncs the directory. */
    if (!save(store, meta, found) || !clear_blank_marks(store, found)) {
        return false;
    }
    store->replica.images = KMR_IMAGES_INTACT;
    store->error[0] = '\0';
    /* The replica is open by now, so this counts as a write of its QEMU. */
    grown = sizes ? kmr_ctl_image_size_grow(found, sizes, store->error) : 0;
    if (grown != 0) {
        list_watched(store, found);
    }
    return grown >= 0;
}

/* Records the disks in the running QEMU's XML, if the request has that. */
static void follow_live_domain(struct store *store)
{
    const char *xml = kmr_json_string(store->request, "live");
    json_auto_t *live = json_object();
    g_autofree char *sizes = NULL;
    struct kmr_domxml *dom;

    if (!xml[0] ||
        kmr_domxml_read_text(xml, strlen(xml), "", &dom, NULL) != 0) {
        return;
    }
    if (kmr_ctl_replica_images_from_domain(dom, live, store->error)) {
        kmr_ctl_replica_images_follow(store->recorded, live);
    }
    kmr_domxml_free(dom);
    sizes = kmr_ctl_image_size_measure(store->recorded);
    json_object_set_new(store->reply, "sizes", json_string(sizes));
}

/* An open replica is not inspected, because QEMU changes it all the time. */
static void describe_open(struct store *store)
{
    store->replica =
        (struct kmr_replica){ .meta = store->replica.meta,
                              .images = KMR_IMAGES_INTACT,
                              .defined_vm = store->replica.meta.vm };
}

static bool is_op(const struct store *store, enum kmr_store_op op)
{
    return strcmp(kmr_json_string(store->request, "op"),
                  kmr_store_op_text(op)) == 0;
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
static void stamp_open_replica(struct store *store, bool same_instance,
                               const struct kmr_metadata *requested)
{
    if (same_instance && is_op(store, KMR_STORE_CLOSE)) {
        record_alive(store);
        kmr_ctl_replica_images_close(store->recorded);
    } else if (same_instance &&
               (is_op(store, KMR_STORE_INSPECT) || requested->open)) {
        record_alive(store);
        kmr_ctl_replica_images_refresh(store->recorded);
        follow_live_domain(store);
    } else {
        record_crash(store);
    }
}

/*
 * Executes the request. On failure, returns false and sets `error`.
 *
 * The steps are:
 * 1. Bring the stamps of an open replica up to date.
 * 2. Save them, with the new metadata of an "update" or a "close".
 * 3. Accept or inspect the images. Those of an open replica are only listed.
 */
static bool execute(struct store *store)
{
    struct kmr_metadata requested =
        kmr_metadata_from_json(json_object_get(store->request, "meta"));
    bool same_instance = store->replica.meta.instance ==
                         kmr_json_u64(store->request, "instance");
    bool writes_meta =
        is_op(store, KMR_STORE_UPDATE) || is_op(store, KMR_STORE_CLOSE);
    json_auto_t *found = json_object();

    if (store->replica.meta.open) {
        stamp_open_replica(store, same_instance, &requested);
    }
    /* Stamp the crashed or moved images that only QEMU has modified. */
    kmr_ctl_replica_images_recover_stamps(store->recorded);
    if (!save(store,
              writes_meta && same_instance ? &requested : &store->replica.meta,
              store->recorded)) {
        return false;
    }
    if (is_op(store, KMR_STORE_ACCEPT)) {
        return accept_images(store, &requested);
    }
    if (store->replica.meta.open) {
        list_watched(store, store->recorded);
    } else {
        inspect(store, found, false); /* A failure is reported as "unusable". */
        report_in_use(store, found);
    }
    return !writes_meta || same_instance ||
           fail(store, "the replica metadata was replaced or deleted");
}

static bool forget_disk(struct store *store)
{
    json_object_del(store->recorded, kmr_json_string(store->request, "disk"));
    return save(store, &store->replica.meta, store->recorded);
}

/* This waits briefly, because kemarid and `kemarictl attach` may coincide. */
static bool lock_store(const char *vm)
{
    g_autofree char *name = g_strdup_printf("%s.replica", vm);

    for (unsigned i = 0; i < LOCK_TRIES; i++) {
        if (kmr_file_lock(KMR_CTL_RUN_DIR, name) == 0) {
            return true;
        }
        g_usleep(LOCK_RETRY_US);
    }
    return false;
}

static int replica_main(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    json_auto_t *request = json_loadf(stdin, 0, NULL);
    json_auto_t *reply = json_object();
    g_autofree char *path = g_strdup_printf(STATE_DIR "/%s.replica", vm);
    struct store store = {
        .vm = vm, .path = path, .request = request, .reply = reply
    };
    g_autofree char *error = NULL;
    bool done;

    if (!request || !kmr_text_is_name(vm)) {
        fputs("kemarictl replica: expected a valid VM name, and a JSON request "
              "on stdin\n",
              stderr);
        return KMR_CTL_USAGE;
    }
    /* An earlier child that has timed out may still be blocked on a disk. */
    if (!lock_store(vm)) {
        fputs("an earlier inspection of the disk images is still running\n",
              stderr);
        return KMR_CTL_FAILED;
    }
    if (!load(&store)) {
        return KMR_CTL_FAILED;
    }
    done = kmr_ctl_json_is(request, "op", "forget") ? forget_disk(&store)
                                                    : execute(&store);
    if (done && store.replica.meta.open) {
        describe_open(&store);
    }
    if (store.replica.written_s == 0) { /* A device has no mtime. */
        store.replica.written_s = store.alive_ns / NS_PER_S;
    }
    error = g_utf8_make_valid(store.error, -1);
    json_object_set_new(reply, "done", json_boolean(done));
    json_object_set_new(reply, "why", json_string(error));
    json_object_set_new(reply, "replica", kmr_replica_to_json(&store.replica));
    json_decref(store.recorded);
    json_decref(store.on_disk);
    return json_dumpf(reply, stdout, JSON_COMPACT) == 0 ? KMR_CTL_SUCCESS
                                                        : KMR_CTL_FAILED;
}

KMR_CTL_COMMAND(replica) = {
    .name = "replica",
    .operands = "VM",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Inspect the local replica, or update its metadata",
    .unprivileged = true,
    .main = replica_main,
};
