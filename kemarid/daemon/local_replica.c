/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Executes the state machine's requests to the replica store, which reads and
 * updates the replica's metadata. The store does blocking I/O, so it runs as a
 * child process (`kemarictl replica`).
 */
#include "daemon/local_replica.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/job.h"
#include "common/json_text.h"
#include "common/loop.h"
#include "core/disks.h"
#include "core/replica.h"
#include "core/text.h"
#include "daemon/domain_config.h"
#include "daemon/image_rescue.h"
#include "daemon/replica_mismatch.h"
#include "daemon/replica_watch.h"
#include "hypervisor/xmltree.h"
#include "state/replicajson.h"

#define STORE_RETRY_MS 100u /* the delay if too many stores are running */

struct kmr_local_replica {
    struct kmr_child *child; /* the running store, or NULL */
    struct kmr_timer store_timer;
    char *xml;                 /* see kmr_local_replica_xml() */
    char *live_xml;            /* for the next store request, or NULL */
    char *sizes;               /* see kmr_local_replica_sizes() */
    char *in_use;              /* see kmr_local_replica_in_use() */
    json_t *findings;          /* see kmr_local_replica_findings() */
    json_t *rollback;          /* the store's note for the QEMU `opened` */
    uint64_t opened, previous; /* see kmr_local_replica_take_bitmap() */
    struct kmr_job *bitmap;    /* opens the file for the QEMU `opened` */
    struct {
        kmr_local_replica_cb cb;
        void *user;
    } waiters[KMR_REPLICA_WAITER_COUNT];
};

void kmr_local_replica_uuid(uint64_t id, char ret_uuid[KMR_UUID_MAX])
{
    snprintf(ret_uuid, KMR_UUID_MAX, "%08x-0000-4000-8000-0000%08x",
             (unsigned)(id >> 32), (unsigned)id);
}

const char *kmr_local_replica_xml(const struct kmr_vm *vm)
{
    return vm->replica->xml ? vm->replica->xml : "";
}

void kmr_local_replica_omit_disk(struct kmr_vm *vm, const char *target)
{
    const char *xml = kmr_local_replica_xml(vm);
    g_autoptr(xmlDoc) doc =
        kmr_text_is_name(target) ? kmr_xml_parse(xml, strlen(xml)) : NULL;
    xmlNode *disk = kmr_xml_findf(xmlDocGetRootElement(doc),
                                  "devices/disk[target/@dev='%s']", target);

    if (disk) {
        qb_log(LOG_WARNING,
               "pair %s: boots without disk %s, whose hotplug is unfinished",
               vm->pair.vm, target);
        kmr_xml_drop(disk);
        g_free(vm->replica->xml);
        vm->replica->xml = kmr_xml_dump(doc, "UTF-8");
    }
}

struct bitmap_file {
    char *path;
    int fd; /* or -errno */
};

static void open_bitmap(void *data)
{
    struct bitmap_file *file = data;
    int fd = open(file->path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);

    file->fd = fd < 0 ? -errno : fd;
}

static void clear_bitmap(void *data)
{
    struct bitmap_file *file = data;

    if (file->fd >= 0) {
        close(file->fd);
    }
    g_free(file->path);
}

/* The thread has time until QEMU has started. */
static void start_opening_bitmap(struct kmr_vm *vm)
{
    static const struct kmr_job_ops ops = { .run = open_bitmap,
                                            .clear = clear_bitmap };
    struct bitmap_file *file;

    kmr_job_free(vm->replica->bitmap);
    vm->replica->bitmap = kmr_job_new(&ops, sizeof(*file), NULL);
    file = kmr_job_data(vm->replica->bitmap);
    file->path = g_strdup_printf(KMR_STATE_DIR "/%s.bitmap", vm->pair.vm);
    file->fd = -EAGAIN;
    kmr_job_start(vm->replica->bitmap);
}

bool kmr_local_replica_take_bitmap(struct kmr_vm *vm, int *ret_fd,
                                   uint64_t *ret_instance)
{
    struct bitmap_file *file;

    if (!vm->replica->bitmap ||
        vm->replica->opened != kmr_replica_id(vm->pair.instance)) {
        return false;
    }
    file = kmr_job_data(vm->replica->bitmap);
    *ret_fd = file ? file->fd : -ETIMEDOUT;
    if (file) {
        file->fd = -EBADF;
    }
    g_clear_pointer(&vm->replica->bitmap, kmr_job_free);
    *ret_instance = vm->replica->previous;
    return true;
}

char *kmr_local_replica_in_sync_command(struct kmr_vm *vm)
{
    json_auto_t *note = g_steal_pointer(&vm->replica->rollback);
    uint64_t peer = vm->pair.disks.boot.equal_copy;
    char uuid[KMR_UUID_MAX];

    if (note && vm->replica->opened == kmr_replica_id(vm->pair.instance)) {
        peer = kmr_json_u64(note, "peer");
    }
    if (peer == 0) {
        return NULL;
    }
    kmr_local_replica_uuid(peer, uuid);
    json_auto_t *command =
        json_pack("{s:s, s:{s:s, s:O*}}", "execute", "x-kemari-assume-in-sync",
                  "arguments", "data-id", uuid, "dirty",
                  json_object_get(note, "dirty"));

    return json_dumps(command, JSON_COMPACT);
}

void kmr_local_replica_follow(struct kmr_vm *vm, const char *xml)
{
    g_clear_pointer(&vm->replica->sizes, g_free);
    if (kmr_pair_owns(&vm->pair) && kmr_pair_replica_is_open(&vm->pair)) {
        g_free(vm->replica->live_xml);
        vm->replica->live_xml = g_strdup(xml);
        kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_INSPECT });
    }
}

const char *kmr_local_replica_sizes(const struct kmr_vm *vm)
{
    return vm->replica->sizes ? vm->replica->sizes : "";
}

const char *kmr_local_replica_in_use(const struct kmr_vm *vm)
{
    return vm->replica->in_use;
}

json_t *kmr_local_replica_findings(const struct kmr_vm *vm)
{
    return vm->replica->findings;
}

static void call_if_idle(struct kmr_vm *vm)
{
    for (size_t i = 0; i < KMR_REPLICA_WAITER_COUNT; i++) {
        kmr_local_replica_cb cb = vm->replica->waiters[i].cb;

        if (cb && vm->pair.disks.request.op == KMR_STORE_NONE) {
            vm->replica->waiters[i].cb = NULL;
            cb(vm, vm->replica->waiters[i].user);
        }
    }
}

bool kmr_local_replica_when_idle(struct kmr_vm *vm,
                                 enum kmr_replica_waiter waiter,
                                 kmr_local_replica_cb cb, void *user)
{
    if (vm->replica->waiters[waiter].cb) {
        return false;
    }
    vm->replica->waiters[waiter].cb = cb;
    vm->replica->waiters[waiter].user = user;
    call_if_idle(vm);
    return true;
}

/*
 * Returns true if accepting `meta` discards or force-boots the data of `old`.
 */
static bool starts_over(const struct kmr_replica *old,
                        const struct kmr_metadata *meta)
{
    /*
     * The replica gets a new identity (`copy`). Its data still carries on if a
     * QEMU opens it, and it is an intact, non-empty, earlier version in the
     * same history.
     */
    return meta->copy != old->meta.copy &&
           (!meta->open || old->empty || !kmr_replica_is_intact(old) ||
            kmr_replica_compare_history(meta, &old->meta) !=
                KMR_RELATION_EARLIER);
}

/* Passes the store's result to the pair. `reply` is NULL if there was none. */
static void finish_request(struct kmr_vm *vm, json_t *reply, const char *reason)
{
    struct kmr_local_replica *replica = vm->replica;
    struct kmr_event event = {
        .type = KMR_EVENT_REPLICA,
        .replica.ok = json_is_true(json_object_get(reply, "done")),
        .replica.state =
            kmr_replica_from_json(json_object_get(reply, "replica")),
    };
    const struct kmr_metadata *meta = &event.replica.state.meta;
    enum kmr_store_op op = vm->pair.disks.request.op;
    /* The store has marked the replica as open for a QEMU that will start. */
    bool opened = op == KMR_STORE_ACCEPT && event.replica.ok && meta->open;

    kmr_text_set(event.reason, sizeof(event.reason), reason);
    if (!event.replica.ok && !vm->pair.disks.failed) {
        qb_log(LOG_WARNING, "pair %s: cannot %s the local replica: %s",
               vm->pair.vm, kmr_store_op_text(op), reason);
    }
    kmr_replica_watch_update(vm, json_object_get(reply, "watch"),
                             &event.replica.state);
    if (json_object_get(reply, "sizes")) {
        g_free(replica->sizes);
        replica->sizes = g_strdup(kmr_json_string(reply, "sizes"));
    }
    g_free(replica->in_use);
    replica->in_use =
        g_strdup(json_string_value(json_object_get(reply, "in_use")));
    json_decref(replica->findings);
    replica->findings = json_incref(json_object_get(reply, "findings"));
    if (json_object_get(reply, "former")) {
        qb_log(LOG_NOTICE, "pair %s: its replica was last called %s",
               vm->pair.vm, kmr_json_string(reply, "former"));
        kmr_mismatch_follow(vm, kmr_json_string(reply, "former"));
    }
    /* The known mismatches refer to the old data. */
    if (op == KMR_STORE_ACCEPT && event.replica.ok &&
        starts_over(&vm->pair.disks.replica, meta)) {
        /* Only force-boot accepts images without opening the replica. */
        if (!meta->open) {
            kmr_mismatch_keep_lost(vm, !kmr_replica_is_intact(
                                           &vm->pair.disks.replica));
        } else {
            kmr_mismatch_reset(vm);
        }
    }
    if (opened) {
        const struct kmr_replica *old = &vm->pair.disks.replica;
        /* Nothing shows a foreign write to a closed block device. */
        bool unchanged = old->images == KMR_IMAGES_INTACT &&
                         !old->meta.tainted && !old->has_device;

        replica->opened = meta->instance;
        replica->previous = unchanged ? old->meta.instance : 0;
        json_decref(replica->rollback);
        replica->rollback = json_incref(json_object_get(reply, "rollback"));
        start_opening_bitmap(vm);
        g_free(replica->xml);
        replica->xml = g_strdup(kmr_json_string(reply, "xml"));
        kmr_local_replica_uuid(meta->copy, vm->replica_uuid);
    }
    kmr_vm_step(vm, &event);
    if (opened) {
        kmr_replica_watch_check_unstarted(vm);
    }
    call_if_idle(vm);
}

static void on_stored(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    json_auto_t *reply = json_loads(result->out, 0, NULL);

    vm->replica->child = NULL;
    vm->daemon->store_children--;
    finish_request(vm, reply,
                   reply ? kmr_json_string(reply, "why")
                   : result->err[0]
                       ? result->err
                       : "timed out reading the images or the XML");
}

/* Runs `kemarictl replica`, with the pending request as JSON on its stdin. */
static void start_store(void *data)
{
    struct kmr_vm *vm = data;
    const struct kmr_store_request *request = &vm->pair.disks.request;
    const char *argv[] = { "kemarictl", "replica", vm->pair.vm, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms =
                                       vm->pair.timeouts.qemu_start_ms,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };
    g_autofree char *allocations = NULL, *text = NULL;
    json_auto_t *json = NULL;
    int err;

    /* The final stamps must be those of the saved images. */
    if (request->op == KMR_STORE_CLOSE &&
        kmr_image_rescue_start(vm, start_store)) {
        return;
    }
    /* Leave three quarters of the child process slots for other work. */
    if (vm->daemon->store_children >= KMR_CHILD_MAX / 4) {
        kmr_timer_start(&vm->replica->store_timer, STORE_RETRY_MS, start_store,
                        vm);
        return;
    }
    /* For a new standby, "room" is the space that the primary's images use. */
    allocations = kmr_domain_config_allocations(vm);
    json =
        json_pack("{s:s, s:o, s:o, s:s?}", "op", kmr_store_op_text(request->op),
                  "meta", kmr_metadata_to_json(&request->meta), "config",
                  kmr_json_text(vm->xml_path), "room", allocations);
    if (vm->replica->live_xml) {
        json_object_set_new(json, "live", json_string(vm->replica->live_xml));
        g_clear_pointer(&vm->replica->live_xml, g_free);
    }
    kmr_json_set_u64(json, "instance", request->instance);
    kmr_json_set_u64(json, "fingerprint", request->fingerprint);
    spec.input = text = json_dumps(json, JSON_COMPACT);
    err = kmr_child_start(&spec, on_stored, vm, &vm->replica->child);
    if (err) {
        finish_request(vm, NULL, strerror(-err));
    } else {
        vm->daemon->store_children++;
    }
}

void kmr_local_replica_submit(struct kmr_vm *vm)
{
    /* A guest that is being taken over needs the processor first. */
    bool later = vm->pair.phase == KMR_PHASE_CLAIMED ||
                 vm->pair.phase == KMR_PHASE_TAKING_OVER;

    kmr_timer_start(&vm->replica->store_timer,
                    later ? kmr_pair_settle_ms(&vm->pair) / 2 : 0, start_store,
                    vm);
}

void kmr_local_replica_attach(struct kmr_vm *vm)
{
    vm->replica = g_new0(struct kmr_local_replica, 1);
}

void kmr_local_replica_detach(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->replica->store_timer);
    vm->daemon->store_children -= vm->replica->child != NULL;
    kmr_child_cancel(vm->replica->child);
    kmr_job_free(vm->replica->bitmap);
    g_free(vm->replica->xml);
    g_free(vm->replica->live_xml);
    g_free(vm->replica->sizes);
    g_free(vm->replica->in_use);
    json_decref(vm->replica->findings);
    json_decref(vm->replica->rollback);
    g_clear_pointer(&vm->replica, g_free);
}
