/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Removes or renames the nodes' records of a VM. See records.h. */
#include "kemarictl/vm/records.h"

#include <errno.h>
#include <stdio.h>
#include <sysexits.h>
#include <unistd.h>

#include "common/file.h"
#include "core/text.h"
#include "hypervisor/domxml.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "state/replicajson.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define STATE STATE_DIR "/"
#define RUN KMR_CTL_RUN_DIR "/"
#define SETTLE_TIMEOUT_MS 60000u

/* ---- One node's part ---- */

enum {
    HISTORY = 1 << 0,  /* It describes the images. */
    FOLLOWS = 1 << 1,  /* It gets the VM's new name. */
    RESOURCE = 1 << 2, /* It is named after the resource. */
};

/* A pattern would also match the files of a VM whose name is longer. */
static const struct file {
    const char *prefix, *suffix;
    unsigned flags;
} files[] = {
    { STATE, ".state", 0 },
    { STATE, ".state.bad", 0 },
    { STATE, ".state.foreign", 0 },
    { STATE ".", ".state.reserve", 0 },
    { STATE, ".replica", HISTORY | FOLLOWS },
    { STATE, ".mismatches", HISTORY | FOLLOWS },
    { STATE, ".libvirt.xml", HISTORY },
    { STATE, ".bitmap", FOLLOWS },
    { STATE, ".read-only", FOLLOWS },
    { STATE, ".nvram", FOLLOWS },
    { STATE, ".nvram.old", FOLLOWS },
    { STATE, ".nvram.part", 0 },
    { STATE, ".undo", 0 },
    { KMR_DOMXML_CACHE_DIR, ".xml", 0 },
    { RUN, ".pid", 0 },
    { RUN, ".disks", 0 },
    { RUN, ".moves", 0 },
    { RUN, ".preview", 0 },
    { RUN, ".backup.lock", 0 },
    { RUN, ".replica.lock", 0 },
    { RUN, ".name", RESOURCE },
    { RUN, ".parameters", RESOURCE },
    { RUN, ".completed", RESOURCE },
};

static char *path_of(const struct file *file, const char *name)
{
    return g_strconcat(file->prefix, name, file->suffix, NULL);
}

/* Deletes each file that has all the flags `with`, and none of `without`. */
static kmr_err delete_files(const char *name, unsigned with, unsigned without)
{
    for (size_t i = 0; i < G_N_ELEMENTS(files); i++) {
        g_autofree char *path = path_of(&files[i], name);

        if ((files[i].flags & (with | without)) == with && unlink(path) != 0 &&
            errno != ENOENT) {
            return kmr_ctl_error_file("delete", path, -errno);
        }
    }
    kmr_file_sync(STATE_DIR);
    return 0;
}

bool kmr_ctl_records_has_history(const char *vm)
{
    g_autofree char *path = g_strconcat(STATE, vm, ".replica", NULL);

    return access(path, F_OK) == 0;
}

static json_t *load_history(const char *vm)
{
    g_autofree char *file = g_strconcat(STATE, vm, ".replica", NULL);

    return json_load_file(file, 0, NULL);
}

bool kmr_ctl_records_is_history_of(const char *vm, const char *uuid)
{
    json_auto_t *history = load_history(vm);

    return history &&
           kmr_metadata_from_json(json_object_get(history, "meta")).vm ==
               kmr_replica_id(uuid);
}

/*
 * Returns true if a disk that the history describes may still exist. The TPM
 * state image does not count, because kemarid replaces a deleted one.
 */
static bool has_images(const char *vm)
{
    json_auto_t *history = load_history(vm);
    const char *name;
    json_t *image;

    json_object_foreach(json_object_get(history, "images"), name, image) {
        const char *path = kmr_ctl_json_str(image, "path");

        if (kmr_ctl_json_is(image, "kind", "disk") &&
            strcmp(name, KMR_DOMXML_TPM_TARGET) != 0 &&
            (access(path, F_OK) == 0 || errno != ENOENT)) {
            return true;
        }
    }
    return false;
}

/* Sends "undefine VM" to kemarid, and notes in `result` if that knew the VM. */
static kmr_err tell(const char *vm, const char *first, const char *second,
                    json_t *result)
{
    json_auto_t *reply = NULL;
    int err = kmr_ctl_client_call(KMR_ARGV("undefine", vm, first, second),
                                  KMR_CTL_CLIENT_WAIT_MS, &reply);

    json_object_update(result, reply);
    return err;
}

static kmr_err forget_here(const char *vm, const char *resource, json_t *result)
{
    bool keep = has_images(vm);
    int err = tell(vm, keep ? NULL : "--history", NULL, result);

    if (!err && kmr_text_is_name(resource)) {
        err = delete_files(resource, RESOURCE, 0);
    }
    if (err) {
        return err;
    }
    return delete_files(vm, 0, RESOURCE | (keep ? HISTORY : 0));
}

static kmr_err delete_history_here(const char *vm)
{
    if (!kmr_ctl_records_has_history(vm)) {
        return 0;
    }
    TRY(tell(vm, "--dry-run", "--history", NULL));
    return delete_files(vm, HISTORY, 0);
}

/* kemarid inspects the replica when it gets the record, so the files lead. */
static kmr_err rename_here(const char *vm, const char *to, const char *resource)
{
    g_autofree char *copy = g_strconcat("copy=", to, NULL);
    g_autofree char *id = g_strconcat("resource=", resource, NULL);

    if (!kmr_text_is_name(to)) {
        return kmr_ctl_fail(-EINVAL, "invalid VM name");
    }
    for (size_t i = 0; i < G_N_ELEMENTS(files); i++) {
        g_autofree char *old = path_of(&files[i], vm);
        g_autofree char *new = path_of(&files[i], to);

        if ((files[i].flags & FOLLOWS) && rename(old, new) != 0 &&
            errno != ENOENT) {
            return kmr_ctl_error_file("rename", old, -errno);
        }
    }
    kmr_file_sync(STATE_DIR);
    return tell(vm, copy, id, NULL);
}

static kmr_err check_unused_here(const char *vm, json_t *result)
{
    struct kmr_ctl_local_domain domain = { 0 };
    int err = tell(vm, "--dry-run", NULL, result);

    if (err > 0 || kmr_ctl_json_bool(result, "known") ||
        kmr_ctl_records_has_history(vm)) {
        return kmr_ctl_fail(-EEXIST,
                            "an earlier VM %s has left records; delete "
                            "its images, and run: kemarictl undefine %s",
                            vm, vm);
    }
    if (!err && !kmr_ctl_settings()->vote_only) {
        err = kmr_ctl_local_domain_get(vm, &domain);
    }
    return !domain.persistent && domain.state == KMR_CTL_RUN_OFF
               ? err
               : kmr_ctl_fail(-EEXIST, "libvirt has a domain %s", vm);
}

json_t *kmr_ctl_records_node(G_GNUC_UNUSED const char *node,
                             const json_t *request)
{
    const char *vm = kmr_ctl_json_str(request, "vm");
    const char *resource = kmr_ctl_json_str(request, "resource");
    g_autofree char *error = NULL;
    json_t *result = json_object();
    int err;

    if (!kmr_text_is_name(vm)) {
        err = CATCH(&error, kmr_ctl_fail(-EINVAL, "invalid VM name"));
    } else if (kmr_ctl_json_is(request, "op", "forget")) {
        err = CATCH(&error, forget_here(vm, resource, result));
    } else if (kmr_ctl_json_is(request, "op", "rename")) {
        err = CATCH(&error,
                    rename_here(vm, kmr_ctl_json_str(request, "to"), resource));
    } else if (kmr_ctl_json_is(request, "op", "accept")) {
        err = CATCH(&error, delete_history_here(vm));
    } else if (kmr_ctl_json_is(request, "op", "unused")) {
        err = CATCH(&error, check_unused_here(vm, result));
    } else {
        g_autofree char *copy =
            g_strconcat("copy=", kmr_ctl_json_str(request, "to"), NULL);

        err = CATCH(&error, tell(vm, "--dry-run", copy, result));
    }
    json_object_update_new(result, json_pack("{s:i, s:s*}", "code", err,
                                             "error", err ? error : NULL));
    return result;
}

/* ---- All nodes ---- */

kmr_err kmr_ctl_records_check_nodes(void)
{
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;
    g_autoptr(xmlDoc) doc = NULL;
    char node[KMR_NODE_MAX];

    if (geteuid() != 0) {
        return kmr_ctl_fail(-EPERM, "only root can reach the other nodes");
    }
    TRY(kmr_ctl_client_get_status(NULL, &status));
    TRY(kmr_ctl_cib_query("/cib/configuration/nodes/node[not(@type='remote')]",
                          &doc));
    for (xmlNode *n = xmlFirstElementChild(xmlDocGetRootElement(doc)); n;
         n = xmlNextElementSibling(n)) {
        kmr_xml_prop(n, "uname", node, sizeof(node));
        if (!kmr_info_contains(status->nodes, node)) {
            return kmr_ctl_fail(-EHOSTDOWN, "%s or its kemarid is offline",
                                node);
        }
    }
    return kmr_ctl_client_may_have_0_2()
               ? kmr_ctl_fail(-EPROTO, "a node still runs Kemari 0.2")
               : 0;
}

/*
 * Runs `op` on all nodes, and again while one is busy. With `until_unknown`,
 * also while one has known the VM.
 */
static kmr_err run(const char *op, json_t *request, bool until_unknown)
{
    struct kmr_ctl_wait wait = { .timeout_ms = SETTLE_TIMEOUT_MS };
    g_autofree char *busy = NULL;

    json_object_set_new(request, "op", json_string(op));
    while (kmr_ctl_wait_next(&wait)) {
        json_auto_t *results = NULL;
        int err = kmr_ctl_nodes_run("records", request, &results);
        const char *node;
        json_t *result;

        g_clear_pointer(&busy, g_free);
        json_object_foreach(results, node, result) {
            int code = (int)kmr_ctl_json_int(result, "code");

            if (code != 0 && code != EX_TEMPFAIL) {
                return kmr_ctl_fail(-EIO, "%s: %s", node,
                                    kmr_ctl_json_str(result, "error"));
            }
            if (!busy && (code != 0 || (until_unknown &&
                                        kmr_ctl_json_bool(result, "known")))) {
                busy = g_strdup(node);
            }
        }
        if (!busy) {
            return err;
        }
    }
    return kmr_ctl_fail(-EBUSY,
                        "kemarid on %s still works on the VM; see there: "
                        "kemarictl status %s",
                        busy, kmr_ctl_json_str(request, "vm"));
}

kmr_err kmr_ctl_records_check_unused(const char *vm)
{
    json_auto_t *request = json_pack("{s:s}", "vm", vm);

    return run("unused", request, false);
}

/* Returns the ID that the resource had, or NULL if another has it by now. */
static const char *former_id(const struct kmr_ctl_vm *vm)
{
    const char *id = vm->resource.id[0]      ? vm->resource.id
                     : vm->pair->resource[0] ? vm->pair->resource
                                             : vm->name;
    g_autofree char *used =
        g_strdup_printf("configuration/resources//*[@id='%s']", id);

    return kmr_text_is_name(id) && QUIETLY(kmr_ctl_cib_test(used)) == 0 ? id
                                                                        : NULL;
}

/*
 * Pacemaker keeps the history of a deleted clone, and 2.1.5 keeps a deleted
 * attribute with an empty value. Neither does harm, so a failure is ignored.
 */
static void clear_status(const char *vm, const char *id)
{
    g_autofree char *history =
        g_strdup_printf("status//lrm_resource[@id='%s']", id ? id : "");
    g_autoptr(GString) path = g_string_new("*//nvpair[@value=''][");

    if (id && QUIETLY(kmr_ctl_cib_test(history)) > 0) {
        QUIETLY(kmr_ctl_cluster_reprobe(id, NULL));
    }
    if (id) {
        g_string_append_printf(path,
                               "@name='master-%s' or "
                               "starts-with(@name, 'fail-count-%s#') or "
                               "starts-with(@name, 'last-failure-%s#') or ",
                               id, id, id);
    }
    g_string_append_printf(path, "starts-with(@name, 'kemari-%s-')]", vm);
    QUIETLY(kmr_ctl_cluster_drop_status(path->str));
}

/*
 * A node is at rest only if its peers have reported that they are, and one that
 * has forgotten the VM reports nothing. So all are asked first. A kemarid that
 * restarts meanwhile may learn the VM again, so all are asked last, too.
 */
kmr_err kmr_ctl_records_forget(const struct kmr_ctl_vm *vm)
{
    const char *id = former_id(vm);
    json_auto_t *request =
        json_pack("{s:s, s:s*}", "vm", vm->name, "resource", id);
    int err = run("check", request, false);

    if (!err) {
        clear_status(vm->name, id);
        err = run("forget", request, true);
    }
    return err;
}

kmr_err kmr_ctl_records_rename(const struct kmr_ctl_vm *vm, const char *to,
                               const char *resource)
{
    json_auto_t *request = json_pack("{s:s, s:s, s:s}", "vm", vm->name, "to",
                                     to, "resource", resource);
    int err = run("check", request, false);

    err = err ? err : run("rename", request, false);
    if (err) {
        return err;
    }
    return kmr_ctl_records_forget(vm);
}

kmr_err kmr_ctl_records_accept_images(const struct kmr_ctl_vm *vm)
{
    json_auto_t *request = json_pack("{s:s}", "vm", vm->name);

    if (vm->generation > 0) {
        return vm->replicated ? kmr_ctl_vm_choose_replica(vm) : 0;
    }
    /* The history of another host's deleted image would block the boot. */
    return QUIETLY(kmr_ctl_records_check_nodes()) == 0
               ? run("accept", request, false)
               : delete_history_here(vm->name);
}
