/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/context.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <qb/qbdefs.h>

#include "core/text.h"
#include "hypervisor/domxml.h"
#include "hypervisor/domxml_disks.h"

/*
 * The operator's domain XML. It may lie on a server that is away, and then
 * whoever opens it stands still: a child does that.
 */

static char *per_vm[KMR_VMS_MAX]; /* the XML of the primary that invites us */

int kmr_domain_config_read(const char *path, uint32_t timeout_ms,
                           kmr_child_cb cb, void *user,
                           struct kmr_child **ret_child)
{
    const char *argv[] = { "cat", "--", path, NULL };
    struct kmr_child_spec spec = {
        .argv = argv,
        .timeout_ms = QB_MIN(timeout_ms, KMR_CHILD_DEADLINE_MAX_MS),
        .out_max = KMR_CHILD_OUTPUT_MAX
    };

    if (path[0] != '/' ||
        strlen(path) >= sizeof(((struct kmr_vm *)0)->config)) {
        return -EINVAL;
    }
    return kmr_child_start(&spec, cb, user, ret_child);
}

char *kmr_domain_config_allocations(const struct kmr_vm *vm)
{
    char *room = NULL;
    struct kmr_domxml *dom;

    if (vm->pair.phase == KMR_PHASE_STANDBY_STARTING && OWN(vm) &&
        kmr_domxml_read_text(OWN(vm), strlen(OWN(vm)), "", &dom, NULL) == 0) {
        room = kmr_domxml_allocations(dom);
        kmr_domxml_free(dom);
    }
    return room;
}

/* 0 or -errno; `ret_error`: a line */
static int parse(const struct kmr_child_result *result, const char *path,
                 struct kmr_domxml **ret_dom, char *ret_error)
{
    struct kmr_domxml_error error = { 0 };
    int err;

    if (result->end == KMR_CHILD_TIMEOUT) {
        snprintf(ret_error, KMR_REASON_MAX,
                 "%.150s: not read within %u s: does its storage answer?", path,
                 result->took_ms / 1000);
        return -ETIMEDOUT;
    }
    if (result->end != KMR_CHILD_EXITED || result->code != 0) {
        snprintf(ret_error, KMR_REASON_MAX, "%.200s",
                 result->err[0] ? result->err : "the reader was killed");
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
    if (!kmr_phase_has_qemu(vm->pair.phase)) {
        free(OWN(vm));
        OWN(vm) = msg->blob_len ? strndup(msg->blob, msg->blob_len) : NULL;
    }
}

/* The primary's domain. `ours` has this node's own disks; NULL: shared ones. */
static int parse_standby(const struct kmr_vm *vm, const struct kmr_domxml *ours,
                         struct kmr_domxml **ret_dom, char *ret_error)
{
    const char *text = OWN(vm) ? OWN(vm) : "";
    struct kmr_domxml_error error = { 0 };
    int err = kmr_domxml_read_text(text, strlen(text), "the primary's XML",
                                   ret_dom, &error);

    if (err) {
        kmr_text_set(ret_error, KMR_REASON_MAX, error.text);
        return err;
    }
    return ours ? kmr_domxml_use_local_disks(*ret_dom, ours, ret_error,
                                             KMR_REASON_MAX)
                : kmr_domxml_compare_disks(*ret_dom, kmr_shareddisk_find,
                                           ret_error, KMR_REASON_MAX);
}

int kmr_domain_config_derive(struct kmr_vm *vm,
                             const struct kmr_child_result *config,
                             char **ret_text, char *ret_error)
{
    const struct kmr_pair *pair = &vm->pair;
    struct kmr_domxml_pair want = {
        .role = vm->life.guest ? KMR_DOMXML_PRIMARY : KMR_DOMXML_STANDBY,
        .generation = pair->consensus.record.generation,
        .replicated = pair->consensus.record.replicated,
        .reserved = pair->consensus.record.reserved,
    };
    struct kmr_domxml *ours = NULL, *theirs = NULL;
    int err = config ? parse(config, vm->config, &ours, ret_error) : 0;

    kmr_text_set(want.instance, sizeof(want.instance), pair->instance);
    kmr_text_set(want.peer, sizeof(want.peer), pair->peer);
    if (!err && !vm->life.guest) {
        err = parse_standby(vm, ours, &theirs, ret_error);
    }
    if (!err) {
        err = kmr_domxml_derive(theirs ? theirs : ours,
                                vm->shell->emulator[0] ? vm->shell->emulator
                                                       : NULL,
                                &want, ret_text);
        snprintf(ret_error, KMR_REASON_MAX, "can't derive the domain: %s",
                 strerror(-err));
    }
    kmr_domxml_free(ours);
    kmr_domxml_free(theirs);
    return err;
}
