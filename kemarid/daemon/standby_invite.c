/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <qb/qblog.h>

#include "core/message.h"
#include "core/text.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/qomwalk.h"

/*
 * Before a standby is invited, the devices of the QEMU that runs are looked at:
 * what the XML leads to is libvirt's to decide, and <qemu:commandline> says
 * what nobody checked.
 */

static struct invite {
    struct kmr_qomwalk *walk;  /* looks at the devices */
    struct kmr_msg invitation; /* without its XML */
} per_vm[KMR_VMS_MAX];

static void on_xml(const struct kmr_virt_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    struct kmr_msg *msg = &OWN(vm).invitation;
    char *text;
    int err;

    if (strcmp(vm->pair.peer, msg->id) != 0) {
        return; /* given up meanwhile */
    }
    if (reply->err) {
        qb_log(LOG_ERR, "pair %s: no XML from libvirt: %s", vm->pair.vm,
               reply->error);
        return; /* the deadline of the invitation tries again */
    }
    err =
        kmr_domxml_annotate_disks(reply->text, kmr_shareddisk_find,
                                  vm->pair.consensus.record.replicated, &text);
    if (err) {
        qb_log(LOG_ERR, "pair %s: libvirt's XML: %s", vm->pair.vm,
               strerror(-err));
        return;
    }
    msg->blob = text;
    msg->blob_len = (uint32_t)strlen(text);
    kmr_broadcast_message(vm->shell, msg);
    msg->blob = NULL;
    free(text);
}

static void invite_now(struct kmr_vm *vm)
{
    int err = kmr_qemu_call_libvirt(vm, KMR_VIRT_OP_GET_XML, NULL,
                                    KMR_COMMAND_TIMEOUT_MS, on_xml);
    if (err) {
        qb_log(LOG_ERR, "pair %s: can't ask libvirt: %s", vm->pair.vm,
               strerror(-err));
    }
}

static void look_on(struct kmr_vm *vm);

/* `why` is "" when all is accepted. The candidate may be another one by now:
 * the machine is the same. */
static void ended(struct kmr_vm *vm, const char *why)
{
    struct kmr_event event = { .type = KMR_EVENT_REFUSED };

    kmr_standby_invite_cancel(vm);
    if (!why[0]) {
        invite_now(vm);
        return;
    }
    qb_log(LOG_ERR, "pair %s: not protected: %s", vm->pair.vm, why);
    kmr_text_set(event.invite_reply.id, sizeof(event.invite_reply.id),
                 OWN(vm).invitation.id);
    kmr_text_set(event.reason, sizeof(event.reason), why);
    kmr_vm_step(vm, &event);
}

static void on_looked(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;
    char text[KMR_REASON_MAX];
    int err = reply->err;

    if (err) {
        snprintf(text, sizeof(text), "can't look at its devices: %.200s",
                 reply->error);
    } else {
        err = kmr_qomwalk_handle_reply(OWN(vm).walk, reply->text);
        snprintf(text, sizeof(text), "can't look at its devices: %s",
                 strerror(-err));
    }
    if (err) {
        ended(vm, text);
    } else {
        look_on(vm);
    }
}

static void look_on(struct kmr_vm *vm)
{
    char text[KMR_QMP_COMMAND_MAX], why[KMR_REASON_MAX];
    int err;

    if (!kmr_qomwalk_next(OWN(vm).walk, text, sizeof(text))) {
        snprintf(why, sizeof(why), "%s", kmr_qomwalk_refused(OWN(vm).walk));
        ended(vm, why);
        return;
    }
    err = kmr_qemu_monitor_send(vm, text, on_looked);
    if (err) {
        snprintf(why, sizeof(why), "can't look at its devices: %s",
                 strerror(-err));
        ended(vm, why);
    }
}

static void look(struct kmr_vm *vm)
{
    if (OWN(vm).walk) {
        return; /* under way for the candidate before */
    }
    OWN(vm).walk = kmr_qomwalk_new();
    look_on(vm);
}

void kmr_standby_invite_cancel(struct kmr_vm *vm)
{
    kmr_qomwalk_free(OWN(vm).walk);
    OWN(vm).walk = NULL;
}

void kmr_standby_invite_send(struct kmr_vm *vm, const struct kmr_effect *effect)
{
    kmr_message_from_effect(&vm->pair, effect, &OWN(vm).invitation);
    look(vm);
}
