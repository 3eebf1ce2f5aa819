/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file provides the domain XML for a VM's local QEMU. A primary starts
 * from the operator's file. A standby starts from the live XML in the primary's
 * invitation, so that both have the same devices. The operator's file may be on
 * an unresponsive NFS server, so a child process reads it.
 */
#include "daemon/domain_config.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <qb/qbdefs.h>

#include "core/ocf.h"
#include "core/kept_memory.h"
#include "core/text.h"
#include "daemon/node_load.h"
#include "daemon/qemu_binary.h"
#include "hypervisor/domxml.h"
#include "hypervisor/domxml_disks.h"
#include "storage/shareddisk.h"

int kmr_domain_config_read(const char *vm, const char *path,
                           uint32_t timeout_ms, kmr_child_cb cb, void *user,
                           struct kmr_child **ret_child)
{
    g_autofree char *option = g_strconcat("--config=", path, NULL);
    const char *argv[] = { "kemarictl", "definition", vm, option, NULL };
    struct kmr_child_spec spec = {
        .argv = argv,
        .timeout_ms = QB_MIN(timeout_ms, KMR_CHILD_DEADLINE_MAX_MS),
        .out_max = KMR_CHILD_OUTPUT_MAX
    };

    if (path[0] != '/' ||
        strlen(path) >= sizeof(((struct kmr_vm *)0)->xml_path)) {
        return -EINVAL;
    }
    return kmr_child_start(&spec, cb, user, ret_child);
}

char *kmr_domain_config_allocations(const struct kmr_vm *vm)
{
    char *allocations = NULL;
    struct kmr_domxml *dom;

    if (vm->pair.phase == KMR_PHASE_STANDBY_STARTING && vm->primary_xml &&
        kmr_domxml_read_text(vm->primary_xml, strlen(vm->primary_xml), "", &dom,
                             NULL) == 0) {
        allocations = kmr_domxml_allocations(dom);
        kmr_domxml_free(dom);
    }
    return allocations;
}

/* Parses the reader's output. Returns 0, or -errno and a message. */
static int parse(const struct kmr_child_result *result, const char *path,
                 struct kmr_domxml **ret_dom, char *ret_error)
{
    struct kmr_domxml_error error = { 0 };
    int err;

    if (result->end == KMR_CHILD_TIMEOUT) {
        snprintf(ret_error, KMR_REASON_MAX,
                 "cannot read %.150s: timed out after %u s; check that its "
                 "storage responds",
                 path, result->took_ms / 1000);
        return -ETIMEDOUT;
    }
    if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        snprintf(ret_error, KMR_REASON_MAX, "%.200s",
                 result->err[0] ? result->err
                                : "the XML reader process was killed");
        return -EIO;
    }
    err = kmr_domxml_read_text(result->out, result->out_len, path, ret_dom,
                               &error);
    kmr_text_set(ret_error, KMR_REASON_MAX, error.text);
    return err;
}

int kmr_domain_config_check(const char *vm, const char *path,
                            const struct kmr_child_result *result,
                            char *ret_reason)
{
    struct kmr_domxml *dom;
    int err = parse(result, path, &dom, ret_reason);

    if (err) {
        return err == -ETIMEDOUT ? KMR_OCF_ERR_GENERIC : KMR_OCF_ERR_INSTALLED;
    }
    err = 0;
    if (strcmp(kmr_domxml_name(dom), vm) != 0) {
        snprintf(ret_reason, KMR_REASON_MAX,
                 "%.100s: the domain's name is "
                 "%.60s, not %.60s",
                 path, kmr_domxml_name(dom), vm);
        err = KMR_OCF_ERR_INSTALLED;
    }
    kmr_domxml_free(dom);
    return err;
}

void kmr_domain_config_on_invite(struct kmr_vm *vm, const struct kmr_msg *msg)
{
    struct kmr_domxml *dom;

    if (kmr_phase_has_qemu(vm->pair.phase)) {
        return;
    }
    kmr_qemu_binary_on_invite(vm, msg);
    vm->sync_channels = msg->sync_channels;
    free(vm->primary_xml);
    vm->primary_xml = msg->blob_len ? strndup(msg->blob, msg->blob_len) : NULL;
    if (vm->primary_xml &&
        kmr_domxml_read_text(msg->blob, msg->blob_len, "", &dom, NULL) == 0) {
        kmr_node_load_set_memory(vm, dom);
        kmr_domxml_free(dom);
    }
}

/*
 * Parses the primary's XML for use by a standby. With replicated disks, the
 * disk sources are taken from `local`. With shared disks `local` is NULL, and
 * this node must see the same disks as the primary.
 */
static int parse_standby(const struct kmr_vm *vm,
                         const struct kmr_domxml *local,
                         struct kmr_domxml **ret_dom, char *ret_error)
{
    const char *text = vm->primary_xml ? vm->primary_xml : "";
    struct kmr_domxml_error error = { 0 };
    int err = kmr_domxml_read_text(text, strlen(text), "the primary's XML",
                                   ret_dom, &error);

    if (err) {
        kmr_text_set(ret_error, KMR_REASON_MAX, error.text);
        return err;
    }
    return local ? kmr_domxml_use_local_disks(*ret_dom, local, ret_error,
                                              KMR_REASON_MAX)
                 : kmr_domxml_compare_disks(*ret_dom, kmr_shareddisk_find,
                                            ret_error, KMR_REASON_MAX);
}

/* `lifecycle.guest` is true for a primary, and false for a standby. */
int kmr_domain_config_derive(struct kmr_vm *vm,
                             const struct kmr_child_result *config,
                             char **ret_text, char *ret_error)
{
    const struct kmr_pair *pair = &vm->pair;
    /*
     * The ownership record (core/ownership_record.h) supplies its serial number
     * and the disk mode: replicated, shared with a reservation, or just shared.
     */
    struct kmr_domxml_pair options = {
        .role = vm->lifecycle.guest ? KMR_DOMXML_PRIMARY : KMR_DOMXML_STANDBY,
        .generation = pair->consensus.record.generation,
        .replicated = pair->consensus.record.replicated,
        .reserved = pair->consensus.record.reserved,
        .kept_memory_ms = kmr_kept_memory_ms(pair),
    };
    struct kmr_domxml *local = NULL, *primary = NULL;
    const char *emulator = NULL;
    int err = config ? parse(config, vm->xml_path, &local, ret_error) : 0;

    kmr_text_set(options.instance, sizeof(options.instance), pair->instance);
    kmr_text_set(options.peer, sizeof(options.peer), pair->peer);
    if (!err && !vm->lifecycle.guest) {
        err = parse_standby(vm, local, &primary, ret_error);
    } else if (!err) {
        kmr_node_load_set_memory(vm, local);
    }
    if (!err) {
        err = kmr_qemu_binary_choose(vm, &emulator, ret_error);
    }
    if (!err) {
        const struct kmr_domxml *dom = primary ? primary : local;

        options.dirty_ring_size =
            kmr_config_dirty_ring_size(&vm->config, vm->guest_mib);
        err = kmr_domxml_derive(dom, emulator, &options, ret_text);
        snprintf(ret_error, KMR_REASON_MAX,
                 "cannot generate the domain XML: %s", strerror(-err));
    }
    kmr_domxml_free(local);
    kmr_domxml_free(primary);
    return err;
}

void kmr_domain_config_detach(struct kmr_vm *vm)
{
    g_clear_pointer(&vm->primary_xml, free);
}
