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

#define FILE_NAME "%s.transfer"
#define FILE_PATH KMR_SAVED_STATE_DIR "/" FILE_NAME
#define FORMAT_VERSION 2
#define AUTOSTART "kemari-autostart" /* a meta attribute */
#define PIN_ID "kemari-transfer-%s"
#define PIN_XPATH "/cib/configuration/constraints/*[@id='" PIN_ID "']"

#define FLAGS(X)      \
    X(virtual_domain) \
    X(running) X(transient) X(autostart) X(replicated) X(reserved)

static const char *const step_names[] = {
#define X(name, text) text,
    KMR_CTL_TRANSFER_STEPS(X)
#undef X
};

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
        return access(path, F_OK) != 0 && errno == ENOENT
                   ? 0
                   : kmr_ctl_fail(-EIO, "cannot read %s: %s", path, error.text);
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
    return err ? kmr_ctl_fail(err, "cannot write " FILE_PATH ": %s",
                              transfer->vm, strerror(-err))
               : 0;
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

kmr_err kmr_ctl_transfer_end(struct kmr_ctl_transfer *transfer)
{
    g_autofree char *path = g_strdup_printf(FILE_PATH, transfer->vm);
    g_autofree char *pin = g_strdup_printf(PIN_XPATH, transfer->vm);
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
    return kmr_ctl_cib_delete(pin);
}

kmr_err kmr_ctl_transfer_pin(struct kmr_ctl_transfer *transfer,
                             const char *node, enum kmr_ctl_transfer_step step)
{
    const char *vm = transfer->vm;
    struct kmr_ctl_vm_resource resource;
    int err = kmr_ctl_vm_resource_get(vm, &resource);
    g_autofree char *id = g_strdup_printf(PIN_ID, vm);
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };

    if (err) {
        return err;
    }
    if (!resource.managed) {
        return kmr_ctl_fail(
            -EBUSY, "Pacemaker does not manage %s now; `pcs status` shows why",
            resource.id);
    }
    TRY(kmr_ctl_cib_read(&cib));
    kmr_ctl_constraints_pin(cib.config, id,
                            resource.clone[0] ? resource.clone : resource.id,
                            node);
    if (!(err = kmr_ctl_cib_commit(&cib))) {
        transfer->step = step;
    }
    return err;
}

kmr_err kmr_ctl_transfer_autostart_keep(const struct kmr_ctl_transfer *transfer)
{
    return transfer->autostart
               ? kmr_ctl_vm_resource_set_meta(transfer->vm, AUTOSTART, "true")
               : 0;
}

kmr_err kmr_ctl_transfer_autostart_get(struct kmr_ctl_transfer *transfer,
                                       const char *id)
{
    g_autofree char *condition = g_strdup_printf(
        "configuration/resources//primitive[@id='%s']/meta_attributes/"
        "nvpair[@name='" AUTOSTART "'][" KMR_CTL_CIB_TRUE "]",
        id);
    int found = kmr_ctl_cib_test(condition);

    transfer->autostart = found > 0;
    return MIN(found, 0);
}

/* Gets the node to which the VM is pinned, or "". */
static kmr_err find_pin(const char *vm, char ret_node[KMR_NODE_MAX])
{
    g_autofree char *pin = g_strdup_printf(PIN_XPATH, vm);
    xmlDoc *doc;
    int err = kmr_ctl_cib_query(pin, &doc);

    if (!err) {
        kmr_xml_prop(kmr_xml_find(xmlDocGetRootElement(doc),
                                  "*/rule/expression"),
                     "value", ret_node, KMR_NODE_MAX);
        xmlFreeDoc(doc);
    }
    return err;
}

/* `kemarictl cancel` runs on any node, and so cannot delete the file. */
static bool is_canceled(const char *vm)
{
    struct kmr_ctl_unfinished found;

    return QUIETLY(kmr_ctl_unfinished_get(vm, &found)) == 0 &&
           found.kind != KMR_CTL_UNFINISHED_TRANSFER;
}

/*
 * Before and after the pin, this node's libvirt has the domain, and no resource
 * is enabled. Otherwise the VM has moved on since the command was killed.
 * Continuing would then stop its guest, and boot this node's old disks.
 */
static kmr_err forget_if_obsolete(struct kmr_ctl_transfer *transfer)
{
    struct kmr_ctl_vm_resource resource = { 0 };
    struct kmr_ctl_local_domain domain;
    g_autofree char *error = NULL;
    int err = CATCH(&error, kmr_ctl_vm_resource_get(transfer->vm, &resource));

    if (err && err != -ENOENT) {
        return kmr_ctl_fail(err, "%s", error);
    }
    err = kmr_ctl_local_domain_get(transfer->vm, &domain);
    if (!err && (resource.enabled || is_canceled(transfer->vm) ||
                 (!domain.persistent && domain.state == KMR_CTL_RUN_OFF))) {
        kmr_ctl_transfer_clear(transfer);
    }
    return err;
}

bool kmr_ctl_transfer_is_active(const char *vm)
{
    g_autofree char *path = g_strdup_printf(FILE_PATH, vm), *error = NULL;
    struct kmr_ctl_vm_resource resource = { 0 };
    char pinned[KMR_NODE_MAX];

    if (access(path, F_OK) != 0 || is_canceled(vm)) {
        return false;
    }
    return CATCH(&error, find_pin(vm, pinned)) != 0 || pinned[0] ||
           CATCH(&error, kmr_ctl_vm_resource_get(vm, &resource)) != 0 ||
           !resource.enabled;
}

kmr_err kmr_ctl_transfer_open(struct kmr_ctl_transfer *transfer,
                              const char *node)
{
    const char *vm = transfer->vm;
    char pinned[KMR_NODE_MAX];
    int err = find_pin(vm, pinned);

    if (!err && pinned[0] && strcmp(pinned, node) != 0) {
        return kmr_ctl_fail(-EBUSY,
                            "%s is pinned to %s; see: kemarictl status %s", vm,
                            pinned, vm);
    }
    if (err) {
        return err;
    }
    TRY(load(transfer));
    if (kmr_ctl_transfer_is_pinned(transfer) && !pinned[0]) {
        return kmr_ctl_fail(
            -ESTALE,
            "the constraint " PIN_ID
            " was deleted during an adoption or release, so %s may have run "
            "elsewhere. To give up that command and any saved memory, run: rm "
            "-f " KMR_SAVED_STATE_DIR "/%s.{save,transfer}",
            vm, vm, vm);
    }
    return transfer->libvirt_xml && !pinned[0] ? forget_if_obsolete(transfer)
                                               : 0;
}
