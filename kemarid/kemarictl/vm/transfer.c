/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the file and the constraint of an unfinished adoption or release. */
#include "kemarictl/vm/transfer.h"

#include <errno.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "core/ownership_record.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/format.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/vm/local_domain.h"
#include "kemarictl/vm/undo_space.h"
#include "kemarictl/vm/unfinished.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib_rule.h"

#define FILE_NAME "%s.transfer"
#define FILE_PATH KMR_SAVED_STATE_DIR "/" FILE_NAME
#define FORMAT_VERSION 2
#define AUTOSTART "kemari-autostart" /* a meta attribute */
#define PIN_ID "kemari-transfer-%s"

#define FLAGS(X)      \
    X(virtual_domain) \
    X(running) X(transient) X(autostart) X(replicated) X(reserved)

static const char *const step_names[] = {
#define X(name, text) text,
    KMR_CTL_TRANSFER_STEPS(X)
#undef X
};

/* The other members of `transfer` have a meaning only if this is true. */
static bool exists(const struct kmr_ctl_transfer *transfer)
{
    return transfer->libvirt_xml != NULL;
}

bool kmr_ctl_transfer_is_pinned(const struct kmr_ctl_transfer *transfer)
{
    return transfer->step != KMR_CTL_TRANSFER_PLANNED &&
           transfer->step != KMR_CTL_TRANSFER_REMOVING;
}

bool kmr_ctl_transfer_goes_back(const struct kmr_ctl_transfer *transfer)
{
    return transfer->step == KMR_CTL_TRANSFER_RETURNING ||
           transfer->step == KMR_CTL_TRANSFER_REMOVING;
}

/* Version 1, which releases 0.1 and 0.2 write, has three flags for the step. */
static enum kmr_ctl_transfer_step step_of_version_1(const json_t *json)
{
    bool pinned = kmr_ctl_json_bool(json, "pinned");

    if (kmr_ctl_json_bool(json, "to_libvirt")) {
        return pinned ? KMR_CTL_TRANSFER_RETURNING : KMR_CTL_TRANSFER_REMOVING;
    }
    if (!pinned) {
        return KMR_CTL_TRANSFER_PLANNED;
    }
    return kmr_ctl_json_bool(json, "accepted") ? KMR_CTL_TRANSFER_BOOTING
                                               : KMR_CTL_TRANSFER_TAKING;
}

static bool read_step(const json_t *json, enum kmr_ctl_transfer_step *ret_step)
{
    if (kmr_ctl_json_int(json, KMR_FORMAT_KEY) <= 1) {
        *ret_step = step_of_version_1(json);
        return true;
    }
    for (size_t i = 0; i < G_N_ELEMENTS(step_names); i++) {
        if (kmr_ctl_json_is(json, "step", step_names[i])) {
            *ret_step = (enum kmr_ctl_transfer_step)i;
            return true;
        }
    }
    return false;
}

static kmr_err load(struct kmr_ctl_transfer *transfer)
{
    g_autofree char *path = g_strdup_printf(FILE_PATH, transfer->vm);
    json_error_t error;
    json_auto_t *json = json_load_file(path, 0, &error);

    TRY(kmr_ctl_format_check_json(path, json, FORMAT_VERSION));
    if (!json) {
        if (access(path, F_OK) != 0 && errno == ENOENT) {
            return 0;
        }
        return kmr_ctl_fail(-EIO, "cannot read %s: %s", path, error.text);
    }
    if (!read_step(json, &transfer->step)) {
        return kmr_ctl_fail(-EIO, "cannot read %s: it has no known step", path);
    }
    transfer->libvirt_xml = g_strdup(kmr_ctl_json_str(json, "libvirt_xml"));
    transfer->evidence = json_incref(json_object_get(json, "evidence"));
#define X(name) transfer->name = json_is_true(json_object_get(json, #name));
    FLAGS(X)
#undef X
    return 0;
}

kmr_err kmr_ctl_transfer_store(const struct kmr_ctl_transfer *transfer)
{
    g_autofree char *name = g_strdup_printf(FILE_NAME, transfer->vm),
                    *text = NULL;
    json_auto_t *json =
        json_pack("{s:i, s:s, s:s, s:O*}", KMR_FORMAT_KEY, FORMAT_VERSION,
                  "step", step_names[transfer->step], "libvirt_xml",
                  transfer->libvirt_xml, "evidence", transfer->evidence);
    int err;

#define X(name) json_object_set_new(json, #name, json_boolean(transfer->name));
    FLAGS(X)
#undef X
    text = json_dumps(json, JSON_INDENT(1));
    /* The reserved space is only for the way back to libvirt. */
    do {
        err = text ? kmr_file_replace_secret(KMR_SAVED_STATE_DIR, name, text)
                   : -EINVAL;
    } while ((err == -ENOSPC || err == -EDQUOT) &&
             kmr_ctl_transfer_goes_back(transfer) &&
             kmr_ctl_undo_space_spend(transfer->vm));
    if (err) {
        return kmr_ctl_fail(err, "cannot write " FILE_PATH ": %s", transfer->vm,
                            strerror(-err));
    }
    return 0;
}

kmr_err kmr_ctl_transfer_enter(struct kmr_ctl_transfer *transfer,
                               enum kmr_ctl_transfer_step step)
{
    transfer->step = step;
    return kmr_ctl_transfer_store(transfer);
}

void kmr_ctl_transfer_clear(struct kmr_ctl_transfer *transfer)
{
    g_free(transfer->libvirt_xml);
    json_decref(transfer->evidence);
    *transfer = (struct kmr_ctl_transfer){ .vm = transfer->vm };
}

kmr_err kmr_ctl_transfer_end(struct kmr_ctl_cluster *cluster,
                             struct kmr_ctl_transfer *transfer)
{
    g_autofree char *path = g_strdup_printf(FILE_PATH, transfer->vm);

    int err = kmr_saved_state_delete(transfer->vm);

    if (!err && unlink(path) != 0 && errno != ENOENT) {
        err = -errno;
    }
    if (err) {
        return kmr_ctl_fail(
            err, "cannot delete the files of %s in " KMR_SAVED_STATE_DIR ": %s",
            transfer->vm, strerror(-err));
    }
    kmr_ctl_transfer_clear(transfer);
    return KMR_CTL_CLUSTER_CHANGE(cluster, kmr_ctl_cib_remove,
                                  kmr_ctl_text(PIN_ID, transfer->vm));
}

kmr_err kmr_ctl_transfer_pin(struct kmr_ctl_cluster *cluster,
                             struct kmr_ctl_transfer *transfer,
                             const char *node, enum kmr_ctl_transfer_step step)
{
    const char *vm = transfer->vm;
    xmlNode *config;

    TRY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_PACEMAKER));
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_of(cluster, vm);

    if (!resource.managed) {
        return kmr_ctl_fail(
            -EBUSY, "Pacemaker does not manage %s now; `pcs status` shows why",
            resource.id[0] ? resource.id : vm);
    }
    TRY(kmr_ctl_cluster_edit(cluster, &config));
    kmr_ctl_constraints_pin(config, kmr_ctl_text(PIN_ID, vm),
                            resource.clone[0] ? resource.clone : resource.id,
                            node);
    TRY(kmr_ctl_cluster_commit(cluster, config));
    transfer->step = step;
    return 0;
}

kmr_err kmr_ctl_transfer_prepare_role(struct kmr_ctl_vm *vm,
                                      struct kmr_ctl_transfer *transfer)
{
    xmlNode *config;

    TRY(kmr_ctl_cluster_begin(&vm->cluster, &config));
    TRY(kmr_ctl_vm_resource_enable(config, vm->name,
                                   !kmr_ctl_transfer_goes_back(transfer)));
    return kmr_ctl_cluster_prepare(&vm->cluster, config, &transfer->role_patch);
}

kmr_err kmr_ctl_transfer_set_role(struct kmr_ctl_vm *vm,
                                  struct kmr_ctl_transfer *transfer)
{
    const char *patch = g_steal_pointer(&transfer->role_patch);

    /* The patch may no longer fit if another program has changed the role. */
    if (patch && *patch && QUIETLY(kmr_ctl_cluster_apply(patch)) == 0) {
        return 0;
    }
    return kmr_ctl_vm_enable(vm, !kmr_ctl_transfer_goes_back(transfer));
}

kmr_err kmr_ctl_transfer_autostart_keep(xmlNode *config,
                                        const struct kmr_ctl_transfer *transfer)
{
    return kmr_ctl_vm_resource_set_note(config, transfer->vm, AUTOSTART,
                                        transfer->autostart ? "true" : NULL);
}

bool kmr_ctl_transfer_had_autostart(const xmlNode *config, const char *id)
{
    return kmr_ctl_cib_is_true(
        kmr_ctl_cib_meta(kmr_ctl_cib_primitive(config, id), AUTOSTART));
}

const char *kmr_ctl_transfer_stop_command(
    const struct kmr_ctl_vm_resource *resource)
{
    return kmr_ctl_text("pcs resource disable %s --wait",
                        resource->clone[0] ? resource->clone : resource->id);
}

/* Returns the node to which the VM is pinned, or "". */
static const char *pinned_to(const xmlNode *config, const char *vm)
{
    return kmr_ctl_xml_str(config,
                           "constraints/*[@id='" PIN_ID
                           "']/rule/expression/@value",
                           vm);
}

/*
 * Returns true if the VM has moved on since the command was killed. Continuing
 * would then stop its guest, and boot this node's old disks.
 */
static bool is_obsolete(const struct kmr_ctl_cluster *cluster, const char *vm)
{
    /* `kemarictl cancel` runs on any node, and so cannot delete the file. */
    if (kmr_ctl_unfinished_kind_of(cluster->config, vm) !=
        KMR_CTL_UNFINISHED_TRANSFER) {
        return true;
    }
    /* A transfer has an enabled resource only while that is pinned. */
    return !*pinned_to(cluster->config, vm) &&
           kmr_ctl_vm_resource_of(cluster, vm).enabled;
}

bool kmr_ctl_transfer_is_active(const char *vm)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    /* Without the file, the answer does not depend on Pacemaker. */
    if (access(kmr_ctl_text(FILE_PATH, vm), F_OK) != 0) {
        return false;
    }
    if (QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG)) != 0) {
        return true;
    }
    return !is_obsolete(&cluster, vm);
}

kmr_err kmr_ctl_transfer_open(const struct kmr_ctl_cluster *cluster,
                              struct kmr_ctl_transfer *transfer,
                              const char *node)
{
    const char *vm = transfer->vm;
    const char *pinned = pinned_to(cluster->config, vm);
    struct kmr_ctl_local_domain domain;

    TRY(kmr_ctl_cluster_require(cluster, KMR_CTL_CLUSTER_CONFIG));
    if (pinned[0] && strcmp(pinned, node) != 0) {
        return kmr_ctl_fail(-EBUSY,
                            "%s is pinned to %s; see: kemarictl status %s", vm,
                            pinned, vm);
    }
    TRY(load(transfer));
    if (!exists(transfer) || pinned[0]) {
        return 0;
    }
    if (kmr_ctl_transfer_is_pinned(transfer)) {
        return kmr_ctl_fail(
            -ESTALE,
            "the constraint " PIN_ID
            " was deleted during an adoption or release, so %s may have run "
            "elsewhere. To give up that command and any saved memory, run: rm "
            "-f " KMR_SAVED_STATE_DIR "/%s.{save,transfer}",
            vm, vm, vm);
    }
    /* Before and after the pin, this node's libvirt must have the domain. */
    TRY(kmr_ctl_local_domain_get(vm, &domain));
    bool in_libvirt = domain.persistent || domain.state != KMR_CTL_RUN_OFF;

    if (is_obsolete(cluster, vm) || !in_libvirt) {
        kmr_ctl_transfer_clear(transfer);
    }
    return 0;
}
