/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds, fetches and publishes a VM's UEFI variables. nvram_copy.h describes
 * the labels and the nodes' side.
 *
 * A VM runs and boots only with a majority of the nodes, so a boot meets a node
 * that has got the last published copy.
 */
#include "kemarictl/vm/nvram.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml.h"
#include "kemarictl/disk/nvram_file.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/nvram_copy.h"
#include "kemarictl/vm/transfer.h"

#define FIRST_PROTOCOL 20 /* Older nodes do not know the task "nvram". */
#define LOCK_FILE "/run/kemari/nvram.lock"

struct kmr_ctl_nvram {
    const char *vm, *uuid;
    const char *node, *path; /* this node, and its file of the variables */
    long long generation;    /* of the ownership record */
};

struct session {
    const struct kmr_ctl_nvram *nvram;
    bool boots;
    int lock;
    json_t *nodes;      /* the survey of each online node that keeps copies */
    bool all_nodes;     /* No online node is hung, or too old for that. */
    json_t *label;      /* the newest, or NULL */
    bool reused;        /* Another VM has had this name. */
    const char *keeper; /* a node whose copy has that label */
};

static void session_clear(struct session *session)
{
    json_decref(session->nodes);
    json_decref(session->label);
    if (session->lock >= 0) {
        close(session->lock);
    }
}

#define SESSION_AUTO __attribute__((cleanup(session_clear)))

/* ---- asking the nodes ---- */

static kmr_err ask(const char *node, json_t *request, json_t **ret_reply)
{
    g_autofree char *out = NULL;
    int err = kmr_ctl_nodes_run_on(node, "nvram", request, &out);

    *ret_reply = err ? NULL : json_loads(out, 0, NULL);
    return kmr_ctl_error_prefix(err, "%s: ", node);
}

/* Gets each node's reply. A node that fails has only an "error". */
static kmr_err ask_all(const struct session *session, json_t *request,
                       json_t **ret_replies)
{
    json_auto_t *results = NULL;
    const char *node;
    json_t *unused;
    /* If some node would not answer, each other is asked by itself. */

    TRY(session->all_nodes ? kmr_ctl_nodes_run("nvram", request, &results) : 0);
    *ret_replies = json_object();
    json_object_foreach(session->nodes, node, unused) {
        const json_t *result = json_object_get(results, node);
        g_autofree char *error = NULL;
        json_t *reply = NULL;

        if (!result) {
            CATCH(&error, ask(node, request, &reply));
        } else if (json_object_get(result, "error")) {
            error = g_strdup_printf("%s: %s", node,
                                    kmr_ctl_json_str(result, "error"));
        } else {
            reply = json_loads(kmr_ctl_json_str(result, "out"), 0, NULL);
        }
        json_object_set_new(*ret_replies, node,
                            reply ? reply
                                  : json_pack("{s:s*}", "error", error));
    }
    return 0;
}

static kmr_err list_nodes(struct session *session)
{
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;

    session->nodes = json_object();
    session->all_nodes = true;
    if (kmr_ctl_client_get_status(NULL, &status) != 0) {
        return -ENOTCONN;
    }
    KMR_INFO_EACH(member, status->members) {
        if (!kmr_info_contains(status->nodes, member->name)) {
            continue;
        }
        if (member->protocol >= FIRST_PROTOCOL && member->responsive) {
            json_object_set_new(session->nodes, member->name, json_object());
        } else {
            session->all_nodes = false;
        }
    }
    return 0;
}

/* Finds the newest label. */
static kmr_err begin(struct session *session)
{
    const struct kmr_ctl_nvram *nvram = session->nvram;
    json_auto_t *request =
        json_pack("{s:s, s:s}", "op", "survey", "vm", nvram->vm);
    json_t *replies = NULL, *reply;
    const char *node;

    /* kemarid runs few tasks at a time, and many VMs may boot at once. */
    session->lock = open(LOCK_FILE, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    if (session->lock < 0 || flock(session->lock, LOCK_EX) != 0) {
        return kmr_ctl_error_file("lock", LOCK_FILE, -errno);
    }
    TRY(list_nodes(session));
    TRY(ask_all(session, request, &replies));
    json_decref(session->nodes);
    session->nodes = replies;
    json_object_foreach(replies, node, reply) {
        json_t *label = json_object_get(reply, "label");

        if (json_object_get(reply, "error")) {
            return kmr_ctl_fail(-EIO, "%s", kmr_ctl_json_str(reply, "error"));
        }
        session->reused |=
            label && !kmr_ctl_json_is(label, "uuid", nvram->uuid);
        /* A boot has the newest generation, so that label's record is lost. */
        if (!kmr_ctl_json_is(label, "uuid", nvram->uuid) ||
            (session->boots &&
             kmr_ctl_json_int(label, "generation") > nvram->generation)) {
            continue;
        }
        if (kmr_ctl_nvram_copy_is_older(session->label, label)) {
            json_decref(session->label);
            session->label = json_incref(label);
            session->keeper = node;
        }
    }
    return 0;
}

/* ---- publishing ---- */

/* Returns the label that follows the session's. */
static json_t *next_label(const struct session *session, const char *owner)
{
    json_t *nodes = json_deep_copy(json_object_get(session->label, "nodes"));
    const char *node;
    json_t *unused;

    nodes = nodes ? nodes : json_object();
    json_object_foreach(session->nodes, node, unused) {
        json_object_set_new(nodes, node, json_true());
    }
    return json_pack("{s:s, s:I, s:I, s:s, s:o}", "uuid", session->nvram->uuid,
                     "generation", session->nvram->generation, "serial",
                     kmr_ctl_json_int(session->label, "serial") + 1, "owner",
                     owner, "nodes", nodes);
}

/* Stores a copy on the nodes, and takes over `label`. */
static kmr_err store(struct session *session, json_t *label, const char *image)
{
    size_t size = strlen(image), at = 0;

    json_decref(session->label);
    session->label = label;
    do {
        size_t bytes = MIN(size - at, KMR_CTL_NVRAM_PIECE);
        json_auto_t *request =
            json_pack("{s:s, s:s, s:I, s:s%, s:O*, s:b}", "op", "store", "vm",
                      session->nvram->vm, "offset", (json_int_t)at, "piece",
                      image + at, bytes, "label",
                      at + bytes == size ? label : NULL, "force",
                      session->boots);
        json_auto_t *replies = NULL;
        int err = ask_all(session, request, &replies);
        const char *node;
        json_t *reply;

        /* One node's full disk must not keep a guest from booting. */
        json_object_foreach(replies, node, reply) {
            if (!err && json_object_get(reply, "error") &&
                (!session->boots || strcmp(node, session->nvram->node) == 0)) {
                err =
                    kmr_ctl_fail(-EIO, "%s", kmr_ctl_json_str(reply, "error"));
            }
        }
        if (err) {
            return err;
        }
        at += bytes;
    } while (at < size);
    return 0;
}

static kmr_err publish(struct session *session)
{
    const struct kmr_ctl_nvram *nvram = session->nvram;
    g_autofree char *image = NULL, *digest = NULL, *error = NULL;
    int err = CATCH(&error, kmr_ctl_nvram_file_read(nvram->path, &image));
    json_t *label;

    /* libvirt creates the file at the first boot. A later loss is no change. */
    if (err && (err != -ENOENT || !session->boots)) {
        return kmr_ctl_fail(err, "%s", error);
    }
    digest = image ? kmr_ctl_nvram_file_digest(image) : g_strdup("");
    label = next_label(session, nvram->node);
    json_object_set_new(label, "digest", json_string(digest));
    json_object_set_new(label, "path", json_string(nvram->path));
    json_object_set_new(label, "shared",
                        json_boolean(
                            kmr_ctl_nvram_file_is_shared(nvram->path)));
    return store(session, label, image ? image : "");
}

static bool is_superseded(const struct session *session)
{
    return kmr_ctl_json_int(session->label, "generation") >
           session->nvram->generation;
}

kmr_err kmr_ctl_nvram_publish(const char *node, const json_t *request)
{
    const struct kmr_ctl_nvram nvram = {
        kmr_ctl_json_str(request, "vm"),
        kmr_ctl_json_str(request, "uuid"),
        node,
        kmr_ctl_json_str(request, "path"),
        kmr_ctl_json_int(request, "generation"),
    };
    SESSION_AUTO struct session session = { .nvram = &nvram, .lock = -1 };
    int err = begin(&session);

    return err || is_superseded(&session) ? err : publish(&session);
}

/* ---- fetching ---- */

/* Installs the file `path` of `node`, or its copy if `path` is NULL. */
static kmr_err install(const struct kmr_ctl_nvram *nvram, const char *node,
                       const char *path, const char *wanted)
{
    g_autoptr(GString) image = g_string_new(NULL);
    g_autofree char *old = NULL, *digest = NULL, *kept = NULL;
    json_auto_t *reply = NULL;

    do {
        json_auto_t *request =
            json_pack("{s:s, s:s, s:s*, s:I}", "op", "read", "vm", nvram->vm,
                      "path", path, "offset", (json_int_t)image->len);

        json_decref(reply);
        TRY(ask(node, request, &reply));
        g_string_append(image, kmr_ctl_json_str(reply, "piece"));
    } while (*kmr_ctl_json_str(reply, "piece") &&
             image->len < KMR_CTL_NVRAM_MAX_IMAGE &&
             (long long)image->len < kmr_ctl_json_int(reply, "size"));
    digest = kmr_ctl_nvram_file_digest(image->str);
    wanted = wanted ? wanted : kmr_ctl_json_str(reply, "digest");
    if (strcmp(digest, wanted) != 0) {
        return kmr_ctl_fail(-EIO, "those from %s have the wrong digest", node);
    }
    if (QUIETLY(kmr_ctl_nvram_file_read(nvram->path, &old)) == 0) {
        if (strcmp(old, image->str) == 0) {
            return 0;
        }
        kept =
            g_strdup_printf(KMR_CTL_NVRAM_COPY_DIR "/%s.nvram.old", nvram->vm);
        TRY(kmr_ctl_nvram_file_write(kept, old));
    }
    /* A missing directory is not the missing original that callers expect. */
    return kmr_ctl_nvram_file_write(nvram->path, image->str) ? -EIO : 0;
}

/* Without a known owner, the hosts must have at most one version. */
static kmr_err fetch_only_version(const struct session *session)
{
    const struct kmr_ctl_nvram *nvram = session->nvram;
    json_auto_t *request = json_pack("{s:s, s:s, s:s}", "op", "survey", "vm",
                                     nvram->vm, "path", nvram->path);
    json_auto_t *hosts = NULL, *replies = NULL;
    const char *node, *holder = NULL, *found = NULL, *absent = NULL;
    json_t *unused;

    TRY(kmr_ctl_nodes_hosts(nvram->vm, &hosts));
    TRY(ask_all(session, request, &replies));
    json_object_foreach(hosts, node, unused) {
        const json_t *reply = json_object_get(replies, node);
        const char *digest = kmr_ctl_json_str(reply, "digest");

        if (json_object_get(reply, "error")) {
            return kmr_ctl_fail(-EIO, "%s", kmr_ctl_json_str(reply, "error"));
        }
        if (*digest && found && strcmp(digest, found) != 0) {
            return kmr_ctl_fail(
                -ESTALE,
                "%s and %s have different ones; keep %s only where the guest "
                "ran last",
                holder, node, nvram->path);
        }
        absent = reply ? absent : node;
        holder = *digest ? node : holder;
        found = *digest ? digest : found;
    }
    if (!found && absent) {
        return kmr_ctl_fail(-EHOSTDOWN,
                            "%s may have them; start or upgrade it, or "
                            "see: kemarictl force-boot %s",
                            absent, nvram->vm);
    }
    return found ? install(nvram, holder, nvram->path, found) : 0;
}

static kmr_err fetch(const struct session *session)
{
    const struct kmr_ctl_nvram *nvram = session->nvram;
    const json_t *label = session->label;
    const char *owner = kmr_ctl_json_str(label, "owner");
    const char *path = json_string_value(json_object_get(label, "path"));
    const char *digest = json_string_value(json_object_get(label, "digest"));
    bool online = json_object_get(session->nodes, owner);

    /* The original also has the changes since the copy, such as a restore. */
    if (online) {
        g_autofree char *error = NULL;
        /* An administrator may have changed the definition, or made a file. */
        bool renamed = strcmp(owner, nvram->node) == 0 &&
                       g_file_test(nvram->path, G_FILE_TEST_EXISTS);
        int err =
            CATCH(&error, install(nvram, owner,
                                  path && !renamed ? path : nvram->path, NULL));

        if (err != -ENOENT) {
            return err ? kmr_ctl_fail(err, "%s", error) : 0;
        }
    }
    if (!json_is_false(json_object_get(label, "shared")) &&
        kmr_ctl_nvram_file_is_shared(nvram->path)) {
        return 0;
    }
    if (digest) {
        return *digest ? install(nvram, session->keeper, NULL, digest) : 0;
    }
    if (*owner && !online) {
        return kmr_ctl_fail(-EHOSTDOWN,
                            "only %s has them; start or upgrade it, or "
                            "see: kemarictl force-boot %s",
                            owner, nvram->vm);
    }
    return fetch_only_version(session);
}

static kmr_err explain(const struct kmr_ctl_nvram *nvram, int err)
{
    return kmr_ctl_error_prefix(err, "%s lacks the UEFI variables of %s: ",
                                nvram->node, nvram->vm);
}

static kmr_err boot(const struct kmr_ctl_nvram *nvram, const char *previous,
                    bool forced)
{
    SESSION_AUTO struct session session = { .nvram = nvram,
                                            .boots = true,
                                            .lock = -1 };
    g_autofree char *error = NULL;
    int err = begin(&session);

    previous = session.reused && !session.label ? "" : previous;
    /*
     * Kemari 0.2 makes no copies, so its last owner has the original. The
     * record no longer names that node, so the label must, even if this fails.
     */
    if (!err &&
        (!session.label ||
         (*previous && !json_object_get(json_object_get(session.label, "nodes"),
                                        previous)))) {
        err = store(&session, next_label(&session, previous), "");
    }
    /* A guest that is being adopted ran last on this node. */
    if (!err && !kmr_ctl_transfer_is_active(nvram->vm) &&
        (err = CATCH(&error, fetch(&session)))) {
        err = forced && err == -EHOSTDOWN ? 0 : kmr_ctl_fail(err, "%s", error);
    }
    return explain(nvram, err ? err : publish(&session));
}

kmr_err kmr_ctl_nvram_boot(const char *node, const json_t *request)
{
    const char *vm = kmr_ctl_json_str(request, "vm");
    const char *xml = kmr_ctl_json_str(request, "xml");
    struct kmr_domxml_error error = { 0 };
    g_autofree char *path = NULL;
    struct kmr_domxml *dom;
    int err = kmr_domxml_read_text(xml, strlen(xml), vm, &dom, &error);

    if (err) {
        return kmr_ctl_fail(err, "%s", error.text);
    }
    if ((path = kmr_ctl_replica_images_nvram(dom))) {
        const struct kmr_ctl_nvram nvram = {
            vm,
            kmr_domxml_uuid(dom),
            node,
            path,
            kmr_ctl_json_int(request, "generation"),
        };

        err = boot(&nvram, kmr_ctl_json_str(request, "previous"),
                   kmr_ctl_json_bool(request, "forced"));
    }
    kmr_domxml_free(dom);
    return err;
}

/* ---- stopped VMs ---- */

static kmr_err update(const struct kmr_ctl_nvram *nvram, bool fetches)
{
    SESSION_AUTO struct session session = { .nvram = nvram, .lock = -1 };
    int err = begin(&session);

    if (!err && is_superseded(&session)) {
        err = kmr_ctl_fail(-EAGAIN, "it was started meanwhile");
    }
    if (!err && fetches) {
        err = fetch(&session);
    }
    if (!err && g_file_test(nvram->path, G_FILE_TEST_EXISTS)) {
        err = publish(&session);
    }
    return fetches ? explain(nvram, err) : err;
}

static kmr_err update_stopped(const struct kmr_ctl_vm *vm, bool fetches)
{
    const struct kmr_ctl_definition *definition = vm->definition;
    g_autofree char *path = NULL;
    struct kmr_domxml *dom;
    int err = 0;

    if (vm->primary[0] || !definition ||
        definition->storage == KMR_CTL_STORAGE_REPLICATED ||
        kmr_domxml_read_text(definition->xml, strlen(definition->xml), vm->name,
                             &dom, NULL) != 0) {
        return 0;
    }
    if ((path = kmr_ctl_replica_images_nvram(dom))) {
        const struct kmr_ctl_nvram nvram = { vm->name, kmr_domxml_uuid(dom),
                                             vm->node, path, vm->generation };

        err = update(&nvram, fetches);
    }
    kmr_domxml_free(dom);
    return err;
}

kmr_err kmr_ctl_nvram_fetch(const struct kmr_ctl_vm *vm)
{
    return update_stopped(vm, true);
}

kmr_err kmr_ctl_nvram_replaced(const struct kmr_ctl_vm *vm)
{
    return update_stopped(vm, false);
}
