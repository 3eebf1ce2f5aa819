/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Removes or renames the nodes' records of a VM. See records.h. */
#include "kemarictl/vm/records.h"

#include <errno.h>
#include <stdio.h>
#include <sysexits.h>
#include <unistd.h>

#include "common/file.h"
#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/replica_history.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/task.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define STATE STATE_DIR "/"
#define RUN KMR_CTL_RUN_DIR "/"
#define SETTLE_TIMEOUT_MS 60000u
#define LOCK_TIMEOUT_MS 10000u

/*
 * The `op` is one of:
 *
 *   check   Fails while `vm` is busy. Prepares for a rename `to`, if given.
 *   unused  Fails if a record or a libvirt domain has the name `vm`.
 *   forget  Deletes the records, and the files named after `resource`.
 *   rename  Gives the records to the VM `to`, with the resource `resource`.
 *   accept  Deletes the history, so that the images of `xml` count as new.
 *
 * `known` says that the node's kemarid has had the VM in its memory.
 */
#define RECORDS_REQUEST(X, OPTIONAL) \
    X(op, TEXT)                      \
    X(vm, TEXT)                      \
    X(to, TEXT)                      \
    X(resource, TEXT)                \
    X(xml, TEXT)
#define RECORDS_REPLY(X, OPTIONAL) X(known, BOOL)
KMR_CTL_TASK(records, RECORDS_REQUEST, RECORDS_REPLY, .name = "records");

/* ---- One node's part ---- */

enum kind {
    HISTORY = 1 << 0,  /* It describes the images. */
    RESOURCE = 1 << 1, /* It is named after the resource, not the VM. */
    OTHER = 1 << 2,
};

/*
 * These are all files that a node may have for a VM. A pattern would also match
 * those of a VM whose name is longer.
 */
static const struct file {
    const char *prefix, *suffix;
    enum kind kind;
    bool follows; /* It gets the VM's new name. */
} files[] = {
    { STATE, ".state", .kind = OTHER },
    { STATE, ".state.bad", .kind = OTHER },
    { STATE, ".state.foreign", .kind = OTHER },
    { STATE ".", ".state.reserve", .kind = OTHER },
    { STATE, ".replica", .kind = HISTORY, .follows = true },
    { STATE, ".mismatches", .kind = HISTORY, .follows = true },
    { STATE, ".libvirt.xml", .kind = HISTORY },
    { STATE, ".bitmap", .kind = OTHER, .follows = true },
    { STATE, ".read-only", .kind = OTHER, .follows = true },
    { STATE, ".nvram", .kind = OTHER, .follows = true },
    { STATE, ".nvram.old", .kind = OTHER, .follows = true },
    { STATE, ".nvram.part", .kind = OTHER },
    { STATE, ".undo", .kind = OTHER },
    { KMR_DOMXML_CACHE_DIR, ".xml", .kind = OTHER },
    { RUN, ".pid", .kind = OTHER },
    { RUN, ".disks", .kind = OTHER },
    { RUN, ".moves", .kind = OTHER },
    { RUN, ".preview", .kind = OTHER },
    { RUN, ".backup.lock", .kind = OTHER },
    { RUN, ".replica.lock", .kind = OTHER },
    { RUN, ".name", .kind = RESOURCE },
    { RUN, ".parameters", .kind = RESOURCE },
    { RUN, ".completed", .kind = RESOURCE },
};

static const char *path_of(const struct file *file, const char *name)
{
    return kmr_ctl_text("%s%s%s", file->prefix, name, file->suffix);
}

static kmr_err delete_files(const char *name, unsigned kinds)
{
    for (size_t i = 0; i < G_N_ELEMENTS(files); i++) {
        const char *path = path_of(&files[i], name);

        if ((files[i].kind & kinds) && unlink(path) != 0 && errno != ENOENT) {
            return kmr_ctl_error_file("delete", path, -errno);
        }
    }
    kmr_file_sync(STATE_DIR);
    return 0;
}

bool kmr_ctl_records_has_history(const char *vm)
{
    return access(kmr_ctl_replica_history_path(vm), F_OK) == 0;
}

static bool has_uuid(const char *vm, const char *uuid)
{
    struct kmr_ctl_replica_history history;

    return QUIETLY(kmr_ctl_replica_history_read(vm, &history)) == 0 &&
           history.meta.vm == kmr_replica_id(uuid);
}

bool kmr_ctl_records_is_history_of(const char *vm, const char *uuid)
{
    for (char **name = kmr_ctl_replica_history_others(vm); *name; name++) {
        if (has_uuid(*name, uuid)) {
            return true;
        }
    }
    return has_uuid(vm, uuid);
}

/* Returns true if a disk that the history describes may still exist. */
static bool has_images(const char *vm)
{
    struct kmr_ctl_replica_history history;

    return QUIETLY(kmr_ctl_replica_history_read(vm, &history)) != 0 ||
           kmr_ctl_replica_history_find_disk(&history);
}

/*
 * Sends "undefine VM" with up to two options (kemarid/README.md) to kemarid,
 * and notes in `reply` if that knew the VM. Returns EX_TEMPFAIL while the VM is
 * busy.
 */
static kmr_err send_undefine(const char *vm, const char *first,
                             const char *second, struct records_reply *reply)
{
    json_auto_t *json = NULL;

    TRY(kmr_ctl_client_call(KMR_ARGV("undefine", vm, first, second),
                            KMR_CTL_CLIENT_WAIT_MS, &json));
    reply->known = kmr_ctl_json_bool(json, "known");
    return 0;
}

static kmr_err forget_here(const struct records_request *request,
                           struct records_reply *reply)
{
    bool keeps_history = has_images(request->vm);

    TRY(send_undefine(request->vm, keeps_history ? NULL : "--history", NULL,
                      reply));
    if (kmr_text_is_name(request->resource)) {
        TRY(delete_files(request->resource, RESOURCE));
    }
    return delete_files(request->vm, keeps_history ? OTHER : OTHER | HISTORY);
}

static kmr_err delete_history(const char *vm)
{
    if (!kmr_ctl_records_has_history(vm)) {
        return 0;
    }
    /* With these options, kemarid keeps the VM, but drops its mismatches. */
    TRY(send_undefine(vm, "--dry-run", "--history", &(struct records_reply){}));
    return delete_files(vm, HISTORY);
}

/* Keeps the history under another name if it is not of `domain`'s images. */
static kmr_err spare_other_images(const char *vm,
                                  const struct kmr_ctl_domain *domain)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_replica_history history;

    if (!domain || !kmr_ctl_records_has_history(vm)) {
        return 0;
    }
    TRY(kmr_ctl_replica_history_lock(vm, LOCK_TIMEOUT_MS, &history));
    return kmr_ctl_replica_history_set_aside(&history, domain);
}

/* The images may also have a history under a former name. */
static kmr_err accept_here(const struct records_request *request)
{
    KMR_CTL_SCRATCH_SCOPE;
    const struct kmr_ctl_domain *domain = kmr_ctl_domain_try(request->xml);
    struct kmr_ctl_replica_history history;
    const char *former = NULL;

    TRY(spare_other_images(request->vm, domain));
    TRY(delete_history(request->vm));
    if (!domain || !*kmr_ctl_replica_history_others(request->vm)) {
        return 0;
    }
    TRY(kmr_ctl_replica_history_lock(request->vm, LOCK_TIMEOUT_MS, &history));
    TRY(kmr_ctl_replica_history_follow(&history, domain, &former));
    return delete_history(request->vm);
}

/*
 * kemarid inspects the replica when it gets the new name's record, so the files
 * are renamed first.
 */
static kmr_err rename_here(const struct records_request *request,
                           struct records_reply *reply)
{
    if (!kmr_text_is_name(request->to)) {
        return kmr_ctl_fail(-EINVAL, "invalid VM name");
    }
    for (size_t i = 0; i < G_N_ELEMENTS(files); i++) {
        const char *old = path_of(&files[i], request->vm);

        if (files[i].follows &&
            rename(old, path_of(&files[i], request->to)) != 0 &&
            errno != ENOENT) {
            return kmr_ctl_error_file("rename", old, -errno);
        }
    }
    kmr_file_sync(STATE_DIR);
    return send_undefine(request->vm, kmr_ctl_text("copy=%s", request->to),
                         kmr_ctl_text("resource=%s", request->resource), reply);
}

static kmr_err check_unused_here(const char *vm, struct records_reply *reply)
{
    struct kmr_ctl_local_domain domain = {};
    int err = send_undefine(vm, "--dry-run", NULL, reply);

    /* A positive result is kemarid's refusal, as for a VM that is busy. */
    if (err > 0 || reply->known || kmr_ctl_records_has_history(vm)) {
        return kmr_ctl_fail(-EEXIST,
                            "an earlier VM %s has left records; delete "
                            "its images, and run: kemarictl undefine %s",
                            vm, vm);
    }
    if (err || kmr_ctl_settings()->vote_only) {
        return err;
    }
    TRY(kmr_ctl_local_domain_get(vm, &domain));
    if (domain.persistent || domain.state != KMR_CTL_RUN_OFF) {
        return kmr_ctl_fail(-EEXIST, "libvirt has a domain %s", vm);
    }
    return 0;
}

static kmr_err records_run(const struct records_request *request,
                           struct records_reply *reply)
{
    if (!kmr_text_is_name(request->vm)) {
        return kmr_ctl_fail(-EINVAL, "invalid VM name");
    }
    if (strcmp(request->op, "forget") == 0) {
        return forget_here(request, reply);
    }
    if (strcmp(request->op, "rename") == 0) {
        return rename_here(request, reply);
    }
    if (strcmp(request->op, "accept") == 0) {
        return accept_here(request);
    }
    if (strcmp(request->op, "unused") == 0) {
        return check_unused_here(request->vm, reply);
    }
    if (strcmp(request->op, "check") == 0) {
        return send_undefine(request->vm, "--dry-run",
                             kmr_ctl_text("copy=%s", request->to), reply);
    }
    return kmr_ctl_fail(-EINVAL, "unknown step '%s'", request->op);
}

/* ---- All nodes ---- */

kmr_err kmr_ctl_records_check_nodes(const struct kmr_ctl_vm *vm)
{
    if (geteuid() != 0) {
        return kmr_ctl_fail(-EPERM, "only root can reach the other nodes");
    }
    TRY(kmr_ctl_cluster_require(&vm->cluster, KMR_CTL_CLUSTER_STATUS));
    KMR_INFO_EACH(node, kmr_ctl_nodes_all(vm->cluster.config)) {
        if (!kmr_info_contains(vm->cluster.status->nodes, node)) {
            return kmr_ctl_fail(-EHOSTDOWN, "%s or its kemarid is offline",
                                node);
        }
    }
    return 0;
}

/*
 * Runs `op` on all nodes, and again while one is busy. A kemarid that restarts
 * may learn a forgotten VM again, so that ends only when none has known it.
 */
static kmr_err run_on_all(const struct kmr_ctl_vm *vm, const char *op,
                          struct records_request request)
{
    struct kmr_ctl_wait wait = { .timeout_ms = SETTLE_TIMEOUT_MS };
    const char *busy = NULL;

    request.op = op;
    request.vm = vm->name;
    while (kmr_ctl_wait_next(&wait)) {
        struct records_answer **answers = NULL;

        TRY(KMR_CTL_CALL_EACH(records, kmr_ctl_nodes_all(vm->cluster.config),
                              &request, &answers));
        busy = NULL;
        KMR_INFO_EACH(answer, answers) {
            if (answer->err && answer->err != EX_TEMPFAIL) {
                return kmr_ctl_fail(-EIO, "%s",
                                    kmr_ctl_task_blame(answer->node,
                                                       answer->error));
            }
            if (answer->err == EX_TEMPFAIL ||
                (answer->reply.known && strcmp(op, "forget") == 0)) {
                busy = answer->node;
            }
        }
        if (!busy) {
            return 0;
        }
    }
    return kmr_ctl_fail(-EBUSY,
                        "kemarid on %s still works on the VM; see there: "
                        "kemarictl status %s",
                        busy, vm->name);
}

kmr_err kmr_ctl_records_check_unused(const struct kmr_ctl_vm *vm)
{
    return run_on_all(vm, "unused", (struct records_request){});
}

/* Returns the ID that the resource had, or "" if another has it by now. */
static const char *former_id(const struct kmr_ctl_vm *vm, const xmlNode *config)
{
    const char *id = vm->resource.id[0] ? vm->resource.id : vm->pair->resource;

    if (!*id) {
        id = vm->name;
    }
    return kmr_text_is_name(id) &&
                   !kmr_xml_findf(config, "resources//*[@id='%s']", id)
               ? id
               : "";
}

/*
 * Pacemaker keeps the history of a deleted clone, and 2.1.5 keeps a deleted
 * attribute with an empty value. Neither does harm, so a failure is ignored.
 */
static void clear_status(const xmlNode *cib, const char *vm, const char *id)
{
    const char *of_resource = "";

    if (*id) {
        if (kmr_xml_findf(cib, "status//lrm_resource[@id='%s']", id)) {
            QUIETLY(kmr_ctl_cluster_reprobe(id, NULL));
        }
        of_resource = kmr_ctl_text("@name='master-%s' or "
                                   "starts-with(@name, 'fail-count-%s#') or "
                                   "starts-with(@name, 'last-failure-%s#') or ",
                                   id, id, id);
    }
    QUIETLY(kmr_ctl_cluster_drop_status(
        kmr_ctl_text("*//nvpair[@value=''][%sstarts-with(@name, 'kemari-%s-')]",
                     of_resource, vm)));
}

/*
 * A node is at rest only if its peers have reported that they are, and one that
 * has forgotten the VM reports nothing. So all are asked first.
 */
kmr_err kmr_ctl_records_forget(const struct kmr_ctl_vm *vm)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster now = {};
    struct records_request request = {};

    TRY(run_on_all(vm, "check", request));
    TRY(kmr_ctl_cluster_load(&now, KMR_CTL_CLUSTER_CIB));
    request.resource = former_id(vm, now.config);
    clear_status(now.cib, vm->name, request.resource);
    return run_on_all(vm, "forget", request);
}

kmr_err kmr_ctl_records_rename(const struct kmr_ctl_vm *vm, const char *to,
                               const char *resource)
{
    struct records_request request = { .to = to, .resource = resource };

    TRY(run_on_all(vm, "check", request));
    TRY(run_on_all(vm, "rename", request));
    return kmr_ctl_records_forget(vm);
}

kmr_err kmr_ctl_records_accept_images(const struct kmr_ctl_vm *vm,
                                      const char *xml)
{
    struct records_request request = { .vm = vm->name, .xml = xml };

    /* An ownership record exists, and decides instead of the histories. */
    if (vm->generation > 0) {
        return vm->replicated ? kmr_ctl_vm_choose_replica(vm) : 0;
    }
    /* The history of another host's deleted image would block the boot. */
    return QUIETLY(kmr_ctl_records_check_nodes(vm)) == 0
               ? run_on_all(vm, "accept", request)
               : accept_here(&request);
}
