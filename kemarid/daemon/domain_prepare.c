/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file prepares a domain before libvirt creates it. Any access to storage
 * may hang, so it is left to child processes. The steps are:
 *
 * 1. Get the operator's XML, unless this is a standby with shared disks.
 * 2. Derive the XML for this QEMU instance (domain_config.h).
 * 3. Check the files that the XML names (`kemarictl check-files`).
 * 4. Provide the UEFI variables for a boot (nvram_watch.h), and the state of a
 *    TPM (`kemarictl prepare-tpm`).
 * 5. With disks=reserved, take or test the reservation (storage_fence.h).
 *
 * Before that, `kemarictl prepare-boot` must approve the start of a primary.
 */
#include "daemon/domain_prepare.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qbdefs.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "daemon/domain_config.h"
#include "daemon/local_replica.h"
#include "daemon/nvram_watch.h"
#include "daemon/storage_fence.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"

struct kmr_domain_prepare {
    struct kmr_child *child; /* reads the XML, or checks its files */
    char *xml;               /* the result, kept during steps 4 and 5 */
    bool restores;           /* The guest continues from a saved state. */
    kmr_domain_prepare_cb cb;
};

/* Calls the callback. `error` is NULL on success. */
static void finish(struct kmr_vm *vm, const char *error)
{
    g_autofree char *xml = g_steal_pointer(&vm->prepare->xml);

    vm->prepare->cb(vm, xml, error);
}

/* Returns true if a check has passed. Otherwise the preparation fails. */
static bool passed(struct kmr_vm *vm, const struct kmr_child_result *result)
{
    char error[KMR_REASON_MAX];

    vm->prepare->child = NULL;
    if (result->end == KMR_CHILD_EXITED && result->code == 0) {
        return true;
    }
    snprintf(error, sizeof(error), "%.*s", (int)strcspn(result->err, "\n"),
             result->err);
    if (!error[0] && result->end != KMR_CHILD_TIMEOUT) {
        snprintf(error, sizeof(error), "the domain's check ended with %s %d",
                 result->end == KMR_CHILD_SIGNALED ? "signal" : "exit status",
                 result->code);
    }
    finish(vm, error[0] ? error
                        : "timed out checking the domain's files; "
                          "check that their storage responds");
    return false;
}

static void start_check(struct kmr_vm *vm, const char *const *argv,
                        const char *input, kmr_child_cb cb)
{
    struct kmr_child_spec spec = {
        .argv = argv,
        .input = input,
        .timeout_ms = QB_MIN(vm->pair.timeouts.qemu_start_ms / 2,
                             KMR_CHILD_DEADLINE_MAX_MS),
        .out_max = KMR_CHILD_OUTPUT_MAX,
    };
    int err = kmr_child_start(&spec, cb, vm, &vm->prepare->child);
    char error[KMR_REASON_MAX];

    if (err) {
        snprintf(error, sizeof(error), "cannot run kemarictl: %s",
                 strerror(-err));
        finish(vm, error);
    }
}

/* Runs step 5. */
static void reserve_disks(struct kmr_vm *vm)
{
    bool reserved = vm->pair.consensus.record.reserved;
    char error[KMR_REASON_MAX];
    int err = 0;

    if (reserved) {
        err = kmr_storage_fence_save_disks(vm, vm->prepare->xml, error);
    }
    if (!err && reserved) {
        /*
         * A primary (`guest`) takes the reservation. A standby only queries it,
         * to find any fault before a takeover.
         */
        err = kmr_storage_fence_run(vm, vm->lifecycle.guest ? "take" : "show",
                                    finish);
        if (!err) {
            return;
        }
        snprintf(error, sizeof(error), "cannot run kemari-reserve: %s",
                 strerror(-err));
    }
    finish(vm, err ? error : NULL);
}

static void on_tpm_prepared(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;

    if (result->out_len > 0) {
        qb_log(LOG_WARNING, "pair %s: %.*s", vm->pair.vm,
               (int)strcspn(result->out, "\n"), result->out);
    }
    if (passed(vm, result)) {
        reserve_disks(vm);
    }
}

static bool has_tpm(const char *xml)
{
    xmlDoc *doc = kmr_xml_parse(xml, strlen(xml));
    bool found = kmr_domxml_tpm(xmlDocGetRootElement(doc));

    xmlFreeDoc(doc);
    return found;
}

static void prepare_tpm(struct kmr_vm *vm)
{
    const char *argv[] = { "kemarictl", "prepare-tpm", vm->pair.node, NULL };

    if (has_tpm(vm->prepare->xml)) {
        start_check(vm, argv, vm->prepare->xml, on_tpm_prepared);
    } else {
        reserve_disks(vm);
    }
}

static void on_nvram_prepared(const struct kmr_child_result *result, void *user)
{
    if (passed(user, result)) {
        prepare_tpm(user);
    }
}

/* Takes the final XML from the output of step 3, and runs step 4. */
static void on_files_checked(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    const char *argv[] = { "kemarictl", "node-task", vm->pair.node, NULL };
    g_autofree char *task = NULL;

    if (!passed(vm, result)) {
        return;
    }
    vm->prepare->xml = g_strdup(result->out);
    if (vm->lifecycle.guest &&
        (task = kmr_nvram_watch_boot_task(vm, result->out))) {
        start_check(vm, argv, task, on_nvram_prepared);
    } else {
        prepare_tpm(vm);
    }
}

/* Runs steps 2 and 3. `config` is the result of step 1, or NULL. */
static void derive_and_check(struct kmr_vm *vm,
                             const struct kmr_child_result *config)
{
    const char *argv[] = { "kemarictl", "check-files", "/dev/stdin", NULL };
    g_autofree char *domain = NULL;
    char error[KMR_REASON_MAX];
    int err = kmr_domain_config_derive(vm, config, &domain, error);

    if (err) {
        finish(vm, error);
    } else {
        start_check(vm, argv, domain, on_files_checked);
    }
}

static void on_config_read(const struct kmr_child_result *config, void *user)
{
    struct kmr_vm *vm = user;

    vm->prepare->child = NULL;
    derive_and_check(vm, config);
}

static void get_config(struct kmr_vm *vm)
{
    /*
     * Step 1 has three cases:
     * - With replicated disks, the XML was read when the replica was opened.
     * - A standby (not `guest`) with shared disks uses only the primary's XML.
     * - Any other primary reads the file, within half the start timeout.
     */
    if (vm->pair.consensus.record.replicated) {
        const char *xml = kmr_local_replica_xml(vm);
        const struct kmr_child_result config = { .end = KMR_CHILD_EXITED,
                                                 .out = xml,
                                                 .out_len = strlen(xml) };

        derive_and_check(vm, &config);
    } else if (!vm->lifecycle.guest) {
        derive_and_check(vm, NULL);
    } else {
        int err =
            kmr_domain_config_read(vm->pair.vm, vm->xml_path,
                                   vm->pair.timeouts.qemu_start_ms / 2,
                                   on_config_read, vm, &vm->prepare->child);

        if (err) {
            finish(vm, strerror(-err));
        }
    }
}

static void on_boot_checked(const struct kmr_child_result *result, void *user)
{
    struct kmr_vm *vm = user;
    g_autofree char *saved = kmr_saved_state_path(vm->pair.vm);

    if (passed(vm, result)) {
        if (result->err[0]) {
            qb_log(LOG_NOTICE, "pair %s: %s", vm->pair.vm, result->err);
        }
        vm->prepare->restores = g_str_has_suffix(result->out, saved);
        kmr_local_replica_omit_disk(vm, result->out);
        get_config(vm);
    }
}

void kmr_domain_prepare_start(struct kmr_vm *vm, kmr_domain_prepare_cb cb)
{
    const char *argv[] = { "kemarictl", "prepare-boot", vm->pair.vm,
                           vm->pair.node, NULL };

    vm->prepare->cb = cb;
    vm->prepare->restores = false;
    if (vm->lifecycle.guest) {
        start_check(vm, argv, NULL, on_boot_checked);
    } else {
        get_config(vm);
    }
}

bool kmr_domain_prepare_restores(const struct kmr_vm *vm)
{
    return vm->prepare->restores;
}

void kmr_domain_prepare_cancel(struct kmr_vm *vm)
{
    g_clear_pointer(&vm->prepare->child, kmr_child_cancel);
    if (vm->prepare->xml) {
        kmr_storage_fence_cancel(vm);
        g_clear_pointer(&vm->prepare->xml, g_free);
    }
}

void kmr_domain_prepare_attach(struct kmr_vm *vm)
{
    vm->prepare = g_new0(struct kmr_domain_prepare, 1);
}

void kmr_domain_prepare_detach(struct kmr_vm *vm)
{
    kmr_domain_prepare_cancel(vm);
    g_clear_pointer(&vm->prepare, g_free);
}
