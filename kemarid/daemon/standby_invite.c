/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file sends the invitation with which a primary asks another node to
 * start a standby. The invitation carries the domain's live XML.
 *
 * First, the QOM tree of the running QEMU is checked for devices that cannot be
 * replicated. A check of the XML would not be enough: libvirt adds devices, and
 * <qemu:commandline> can add anything.
 */
#include "daemon/standby_invite.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "core/message.h"
#include "core/text.h"
#include "core/wire.h"
#include "daemon/broadcast.h"
#include "daemon/definition_watch.h"
#include "daemon/local_replica.h"
#include "daemon/network_watch.h"
#include "daemon/qemu_binary.h"
#include "daemon/qemu_monitor.h"
#include "daemon/qemu_process.h"
#include "daemon/replica_watch.h"
#include "daemon/status.h"
#include "daemon/stream_setup.h"
#include "hypervisor/domxml_backends.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_roms.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/qmp.h"
#include "hypervisor/qmp_client.h"
#include "hypervisor/qomwalk.h"
#include "hypervisor/virt.h"
#include "hypervisor/xmltree.h"
#include "storage/shareddisk.h"

struct kmr_standby_invite_state {
    struct kmr_qomwalk *walk;  /* the running device check, or NULL */
    struct kmr_msg invitation; /* the message, still without the XML */
    struct kmr_domxml *live;   /* the live XML for it, or NULL */
    json_t *rom_sizes;         /* from the last device check, or NULL */
    /* the ID of a QEMU whose built-in devices are known to be accepted */
    char checked[KMR_UUID_MAX];
};

/* Gives up the invited standby. The pair tries again after a backoff. */
static void refuse(struct kmr_vm *vm, const char *reason)
{
    struct kmr_event event = { .type = KMR_EVENT_REFUSED };

    qb_log(LOG_ERR, "pair %s: %s: %s", vm->pair.vm,
           vm->invite->invitation.spare ? "no spare" : "not protected", reason);
    kmr_text_set(event.invite_reply.id, sizeof(event.invite_reply.id),
                 vm->invite->invitation.id);
    kmr_text_set(event.reason, sizeof(event.reason), reason);
    kmr_vm_step(vm, &event);
}

/* The reason names this node, because the status shows it under the other. */
static void refuse_without_xml(struct kmr_vm *vm, const char *error)
{
    char reason[KMR_REASON_MAX];

    snprintf(reason, sizeof(reason),
             "libvirtd on %s did not return the domain XML: %.140s",
             vm->pair.node, error);
    refuse(vm, reason);
}

/*
 * Returns the live XML with what the other node needs to check its storage and
 * to start an equal machine, as a text to free(), or NULL.
 */
static char *describe_domain(const struct kmr_vm *vm)
{
    xmlDoc *doc = kmr_domxml_doc(vm->invite->live);
    g_autofree char *xml = NULL;
    char *text = NULL;

    kmr_domxml_roms_set_sizes(xmlDocGetRootElement(doc), vm->invite->rom_sizes);
    kmr_network_watch_annotate(vm, xmlDocGetRootElement(doc));
    xml = kmr_xml_dump(doc, "UTF-8");
    if (xml) {
        kmr_domxml_annotate_disks(xml, kmr_shareddisk_find,
                                  vm->pair.consensus.record.replicated
                                      ? kmr_local_replica_sizes(vm)
                                      : NULL,
                                  kmr_replica_watch_allocation, vm, &text);
    }
    return text;
}

static void send_invitation(struct kmr_vm *vm, void *unused)
{
    struct kmr_msg *msg = &vm->invite->invitation;
    char reason[KMR_REASON_MAX];
    const struct kmr_pair_status *standby =
        kmr_status_of_instance(vm, vm->pair.peer);
    const char *setting;
    xmlNode *root;
    char *text;

    (void)unused;
    /* Compare the UUIDs of the expected standby and of the invited one. */
    if (!vm->invite->live ||
        strcmp(msg->spare ? vm->pair.spare.choice.id : vm->pair.peer,
               msg->id) != 0) {
        return; /* The invitation was withdrawn in the meantime. */
    }
    if (!kmr_replica_watch_has_disks(vm, vm->invite->live, reason) ||
        kmr_definition_watch_misleads_standby(vm, reason)) {
        refuse(vm, reason);
        return;
    }
    root = xmlDocGetRootElement(kmr_domxml_doc(vm->invite->live));
    setting =
        kmr_domxml_backends_unsupported_nic(kmr_xml_child(root, "devices"));
    if (setting) {
        snprintf(reason, sizeof(reason),
                 "a NIC uses %s, which does not survive a takeover; use "
                 "a bridge to the LAN",
                 setting);
        refuse(vm, reason);
        return;
    }
    if (kmr_stream_setup_lacks_key(vm->daemon)) {
        refuse(vm, "the cluster has no key to encrypt the guest's memory; run: "
                   "kemarictl doctor");
        return;
    }
    if (kmr_domxml_tpm(root) && !kmr_stream_setup_has_tls(vm)) {
        refuse(vm, "the keys of a TPM are replicated only over TLS; see "
                   "[replication] tls in kemari.conf");
        return;
    }
    text = describe_domain(vm);
    g_clear_pointer(&vm->invite->live, kmr_domxml_free);
    if (!text) {
        refuse(vm, "the domain XML is too large");
        return;
    }
    kmr_qemu_binary_invite(vm, msg);
    /* After a takeover, the spare has to accept the standby's release. */
    if (msg->spare && standby) {
        msg->release = MAX(msg->release, standby->binary.release);
    }
    msg->blob = text;
    msg->blob_len = (uint32_t)strlen(text);
    kmr_broadcast_message(vm->daemon, msg);
    msg->blob = NULL;
    free(text);
}

/* Sends the invitation once the replica store has measured the disks. */
static void on_xml(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_domxml_error error = { 0 };

    if (reply->err) {
        refuse_without_xml(vm, reply->error);
        return;
    }
    g_clear_pointer(&vm->invite->live, kmr_domxml_free);
    if (kmr_domxml_read_text(reply->text, strlen(reply->text), "libvirt's XML",
                             &vm->invite->live, &error) != 0) {
        refuse(vm, error.text);
        return;
    }
    kmr_local_replica_follow(vm, reply->text);
    /* A store that has outlasted an earlier invitation is not waited for. */
    if (!kmr_local_replica_when_idle(vm, KMR_REPLICA_WAITER_INVITATION,
                                     send_invitation, NULL)) {
        send_invitation(vm, NULL);
    }
}

static void request_xml(struct kmr_vm *vm)
{
    int err = kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_GET_XML, NULL,
                                    KMR_COMMAND_TIMEOUT_MS, on_xml);
    if (err) {
        refuse_without_xml(vm, strerror(-err));
    }
}

static void continue_device_check(struct kmr_vm *vm);

/*
 * Ends the device check. `reason` is "" if all devices are supported. The
 * result holds even if another node is being invited by now.
 */
static void finish_device_check(struct kmr_vm *vm, const char *reason)
{
    json_decref(vm->invite->rom_sizes);
    vm->invite->rom_sizes = kmr_qomwalk_rom_sizes(vm->invite->walk);
    kmr_standby_invite_cancel(vm);
    if (reason[0]) {
        refuse(vm, reason);
    } else {
        request_xml(vm);
    }
}

static void on_qom_reply(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    char text[KMR_REASON_MAX];
    int err = reply->err;

    if (err) {
        snprintf(text, sizeof(text), "cannot inspect the VM's devices: %.200s",
                 reply->error);
    } else {
        err = kmr_qomwalk_handle_reply(vm->invite->walk, reply->text);
        snprintf(text, sizeof(text), "cannot inspect the VM's devices: %s",
                 strerror(-err));
    }
    if (err) {
        finish_device_check(vm, text);
    } else {
        continue_device_check(vm);
    }
}

/* Sends the next QMP query of the check, or finishes the check. */
static void continue_device_check(struct kmr_vm *vm)
{
    char text[KMR_QMP_COMMAND_MAX], reason[KMR_REASON_MAX];
    int err;

    if (!kmr_qomwalk_next(vm->invite->walk, text, sizeof(text))) {
        snprintf(reason, sizeof(reason), "%s",
                 kmr_qomwalk_refused(vm->invite->walk));
        finish_device_check(vm, reason);
        return;
    }
    err = kmr_qemu_monitor_send(vm, text, on_qom_reply);
    if (err) {
        snprintf(reason, sizeof(reason), "cannot inspect the VM's devices: %s",
                 strerror(-err));
        finish_device_check(vm, reason);
    }
}

static void start_device_check(struct kmr_vm *vm)
{
    if (vm->invite->walk) {
        return; /* The check for the previous invitation serves this one. */
    }
    /* The VM has no standby meanwhile, so skip what cannot have changed. */
    vm->invite->walk =
        kmr_qomwalk_new(kmr_text_equal(vm->invite->checked, vm->pair.instance)
                            ? KMR_QOMWALK_PERIPHERAL
                            : KMR_QOMWALK_MACHINE);
    continue_device_check(vm);
}

void kmr_standby_invite_on_transition(struct kmr_vm *vm)
{
    /* The primary has passed the check, and the standby has its devices. */
    if (vm->pair.phase == KMR_PHASE_PROTECTED ||
        vm->pair.phase == KMR_PHASE_SYNCHRONIZED) {
        kmr_text_set(vm->invite->checked, sizeof(vm->invite->checked),
                     vm->pair.instance);
    }
}

void kmr_standby_invite_cancel(struct kmr_vm *vm)
{
    kmr_qomwalk_free(vm->invite->walk);
    vm->invite->walk = NULL;
    g_clear_pointer(&vm->invite->live, kmr_domxml_free);
}

void kmr_standby_invite_send(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    g_clear_pointer(&vm->invite->live, kmr_domxml_free);
    kmr_message_from_effect(&vm->pair, effect, &vm->invite->invitation);
    vm->invite->invitation.sync_channels = (uint8_t)vm->config.sync_channels;
    start_device_check(vm);
}

void kmr_standby_invite_attach(struct kmr_vm *vm)
{
    vm->invite = g_new0(struct kmr_standby_invite_state, 1);
}

void kmr_standby_invite_detach(struct kmr_vm *vm)
{
    kmr_standby_invite_cancel(vm);
    json_decref(vm->invite->rom_sizes);
    g_clear_pointer(&vm->invite, g_free);
}
