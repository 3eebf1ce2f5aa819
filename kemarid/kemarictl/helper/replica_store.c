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
#include <stdio.h>
#include <string.h>

#include "core/text.h"
#include "kemarictl/disk/image_rescue.h"
#include "kemarictl/helper/store_steps.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/scratch.h"
#include "state/replicajson.h"

/* kemarid and `kemarictl attach` may coincide. */
#define LOCK_TIMEOUT_MS 2000u

/*
 * Executes a request of the core:
 * 1. Find the history, and bring the stamps of an open replica up to date.
 * 2. Save them, with the new metadata of an "update" or a "close".
 * 3. Accept or inspect the images. Those of an open replica are only listed.
 */
static kmr_err execute(struct kmr_ctl_store *store)
{
    const struct kmr_store_request *request = &store->request;
    struct kmr_ctl_replica_history *history = &store->history;
    bool writes_meta =
        request->op == KMR_STORE_UPDATE || request->op == KMR_STORE_CLOSE;
    bool same_instance;

    TRY(kmr_ctl_store_follow_history(store));
    same_instance = history->meta.instance == request->instance;
    if (history->meta.open) {
        kmr_ctl_store_stamp_open(store);
    }
    kmr_ctl_replica_images_recover_stamps(history->images);
    if (writes_meta && same_instance) {
        history->meta = request->meta;
    }
    TRY(kmr_ctl_store_save(store));
    if (request->op == KMR_STORE_ACCEPT) {
        return kmr_ctl_store_accept_images(store);
    }
    if (history->meta.open) {
        kmr_ctl_store_list_watched(store, history->images);
    } else {
        TRY(kmr_ctl_store_report_images(store));
    }
    if (writes_meta && !same_instance) {
        return kmr_ctl_fail(-ESTALE,
                            "the replica metadata was replaced or deleted");
    }
    return 0;
}

static kmr_err forget_disk(struct kmr_ctl_store *store, const char *name)
{
    struct kmr_ctl_image **link = &store->history.images;

    while (*link && strcmp((*link)->name, name) != 0) {
        link = &(*link)->next;
    }
    if (*link) {
        *link = (*link)->next;
    }
    return kmr_ctl_store_save(store);
}

static void read_request(const json_t *json, struct kmr_ctl_store *store)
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
static const char *explain(const struct kmr_ctl_store *store)
{
    if (store->problem) {
        return store->problem;
    }
    return store->inspection.changed_path ? store->inspection.changed_path : "";
}

static int print_reply(struct kmr_ctl_store *store, int err)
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
        replica->written_s = store->history.alive_ns / KMR_CTL_NS_PER_S;
    }
    kmr_ctl_store_reply_text(store, "why", why);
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
    struct kmr_ctl_store store = { .reply = reply };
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
