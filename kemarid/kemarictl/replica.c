/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * `replica VM`: the replica store, which kemarid runs as a child because disks
 * can hang. It carries out one struct kmr_store_request, and decides nothing.
 * docs/develop/internal-interfaces.md has the request, the reply and the file VM.replica.
 */
#include "kemarictl/ctl.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "core/disks.h"
#include "core/text.h"
#include "kemarictl/images.h"
#include "common/clock.h"
#include "common/file.h"
#include "storage/imagewatch.h"
#include "common/proc.h"
#include "state/replicajson.h"
#include "hypervisor/xmltree.h"

#define FOLDER KMR_LOCALSTATEDIR "/lib/kemari"
#define FORMAT 1
#define NS_PER_S UINT64_C(1000000000)
/* A QEMU that crashed may have written so long after the last update. */
#define CRASH_GRACE_NS (2 * KMR_METADATA_REFRESH_MS / 1000 * NS_PER_S)

struct store {
    const char *vm, *path;
    json_t *request, *reply;
    struct kmr_replica replica;
    json_t *recorded;  /* The images as VM.replica has them. */
    uint64_t alive_ns; /* When the replica was last known to be open. */
    json_t *on_disk;   /* All of VM.replica. */
    char why[KMR_IMAGE_WHY_MAX];
};

static bool fail(struct store *store, const char *why)
{
    kmr_text_set(store->why, sizeof(store->why), why);
    return false;
}

static json_t *content(const struct store *store,
                       const struct kmr_metadata *meta, const json_t *images)
{
    json_t *json =
        json_pack("{s:i, s:o, s:o}", "format", FORMAT, "meta",
                  kmr_metadata_to_json(meta), "images", json_deep_copy(images));

    kmr_json_set_u64(json, "alive", store->alive_ns);
    return json;
}

/* A file that can't be used counts as none. Its images are then unknown, and
 * are neither booted nor overwritten without a question. */
static void load(struct store *store)
{
    json_auto_t *json = json_load_file(store->path, 0, NULL);

    store->recorded = json_object();
    if (json_integer_value(json_object_get(json, "format")) == FORMAT &&
        json_object_update(store->recorded, json_object_get(json, "images")) ==
            0) {
        store->replica.meta =
            kmr_metadata_from_json(json_object_get(json, "meta"));
        store->alive_ns = kmr_json_u64(json, "alive");
    }
    store->on_disk = content(store, &store->replica.meta, store->recorded);
}

static bool save(struct store *store, const struct kmr_metadata *meta,
                 const json_t *images)
{
    g_autofree char *name = g_strdup_printf("%s.replica", store->vm);
    json_auto_t *json = content(store, meta, images);
    g_autofree char *text = json_dumps(json, JSON_INDENT(1));
    int err = json_equal(json, store->on_disk)
                  ? 0
                  : kmr_file_replace(FOLDER, name, text);

    if (err) {
        snprintf(store->why, sizeof(store->why), FOLDER "/%s: %s", name,
                 strerror(-err));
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
    return kmr_wall_us() * 1000 - (uint64_t)up.tv_sec * NS_PER_S -
           (uint64_t)up.tv_nsec +
           init.start * (NS_PER_S / (uint64_t)sysconf(_SC_CLK_TCK));
}

/* The file's mtime tells this, too, because that needs no free space. */
static void note_alive(struct store *store)
{
    store->alive_ns = kmr_wall_us() * 1000;
    utimensat(AT_FDCWD, store->path, NULL, 0);
}

static void note_crash(struct store *store)
{
    uint64_t alive_ns =
        MAX(store->alive_ns, kmr_imagewatch_stat(store->path).mtime_ns);
    uint64_t until_ns = alive_ns + CRASH_GRACE_NS, booted_ns = boot_ns();

    if (booted_ns > alive_ns) {
        until_ns = MIN(until_ns, booted_ns);
    }
    kmr_images_crashed(store->recorded, until_ns);
    store->replica.meta.open = store->replica.meta.in_sync = false;
    store->replica.meta.crashed = true;
}

/* Tells kemarid what to watch. It runs before the inspection, so that a change
 * during the inspection leads to another one. */
static void list_watched(struct store *store, json_t *images)
{
    json_t *list = json_deep_copy(images), *image;
    const char *name;

    json_object_foreach(list, name, image) {
        struct kmr_imagestat status =
            kmr_imagewatch_stat(kmr_json_string(image, "path"));

        if (kmr_json_u64(image, "id") == 0) {
            kmr_json_set_u64(image, "id", status.id);
        }
        kmr_json_set_u64(image, "stamp", status.stamp);
    }
    json_object_set_new(store->reply, "watch", list);
}

static bool inspect(struct store *store, json_t *found, bool exclusive)
{
    const char *config = kmr_json_string(store->request, "config");
    struct kmr_domxml_error error = { 0 };
    g_autofree char *xml = NULL;
    struct kmr_domxml *dom;
    bool good;

    store->replica.images = KMR_IMAGES_UNUSABLE;
    if (!config[0]) {
        return fail(store, "the resource was never started on this node");
    }
    if (kmr_domxml_read_file(config, &dom, &error) != 0) {
        return fail(store, error.text);
    }
    store->replica.defined_vm = kmr_replica_id(kmr_domxml_uuid(dom));
    xml = kmr_xml_dump(kmr_domxml_doc(dom), "UTF-8");
    json_object_set_new(store->reply, "xml", json_string(xml));
    good = kmr_images_of(dom, found, store->why);
    kmr_domxml_free(dom);
    list_watched(store, found);
    return good && kmr_images_inspect(found, store->recorded, exclusive,
                                      &store->replica, store->why);
}

static bool accept_images(struct store *store, const struct kmr_metadata *meta)
{
    json_auto_t *found = json_object();
    const char *room =
        json_string_value(json_object_get(store->request, "room"));

    if (!inspect(store, found, true) ||
        (room && !kmr_images_fit(found, room, store->why))) {
        return false;
    }
    if (kmr_replica_fingerprint(&store->replica) !=
        kmr_json_u64(store->request, "fingerprint")) {
        return fail(store, "its images are being changed right now");
    }
    store->alive_ns = kmr_wall_us() * 1000;
    kmr_images_keep_dropped(found, store->recorded);
    if (!save(store, meta, found)) {
        return false;
    }
    store->replica.images = KMR_IMAGES_INTACT;
    store->why[0] = '\0';
    return true;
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

static bool run(struct store *store)
{
    struct kmr_metadata wanted =
        kmr_metadata_from_json(json_object_get(store->request, "meta"));
    struct kmr_metadata *stored = &store->replica.meta;
    bool expected =
        stored->instance == kmr_json_u64(store->request, "instance");
    bool stores =
        is_op(store, KMR_STORE_UPDATE) || is_op(store, KMR_STORE_CLOSE);
    json_auto_t *found = json_object();
    bool closes = is_op(store, KMR_STORE_CLOSE);

    if (stored->open && expected &&
        (closes || wanted.open || is_op(store, KMR_STORE_INSPECT))) {
        note_alive(store);
        if (closes) {
            kmr_images_close(store->recorded);
        } else {
            kmr_images_advance(store->recorded);
        }
    } else if (stored->open) {
        note_crash(store);
    }
    kmr_images_settle(store->recorded);
    if (!save(store, stores && expected ? &wanted : stored, store->recorded)) {
        return false;
    }
    if (is_op(store, KMR_STORE_ACCEPT)) {
        return accept_images(store, &wanted);
    }
    if (stored->open) {
        list_watched(store, store->recorded);
    } else {
        inspect(store, found, false); /* "Unusable" is a result, too. */
    }
    return !stores || expected ||
           fail(store, "its replica metadata was replaced or deleted");
}

int kmr_ctl_replica(const char *vm)
{
    json_auto_t *request = json_loadf(stdin, 0, NULL);
    json_auto_t *reply = json_object();
    g_autofree char *path = g_strdup_printf(FOLDER "/%s.replica", vm);
    struct store store = {
        .vm = vm, .path = path, .request = request, .reply = reply
    };
    g_autofree char *lock = g_strdup_printf("%s.replica", vm);
    g_autofree char *why = NULL;
    bool done;

    if (!request || !kmr_text_is_name(vm)) {
        fputs("replica: needs a VM's name, and a request on stdin\n", stderr);
        return KMR_CTL_USAGE;
    }
    /* A child that kemarid gave up may still wait for its disk. */
    if (kmr_file_lock(KMR_CTL_RUN_DIR, lock) != 0) {
        fputs("an earlier inspection of its images has not ended\n", stderr);
        return KMR_CTL_FAILED;
    }
    load(&store);
    done = run(&store);
    if (done && store.replica.meta.open) {
        describe_open(&store);
    }
    if (store.replica.written_s == 0) { /* A device has no mtime. */
        store.replica.written_s = store.alive_ns / NS_PER_S;
    }
    why = g_utf8_make_valid(store.why, -1);
    json_object_set_new(reply, "done", json_boolean(done));
    json_object_set_new(reply, "why", json_string(why));
    json_object_set_new(reply, "replica", kmr_replica_to_json(&store.replica));
    json_decref(store.recorded);
    json_decref(store.on_disk);
    return json_dumpf(reply, stdout, JSON_COMPACT) == 0 ? KMR_CTL_DONE
                                                        : KMR_CTL_FAILED;
}
