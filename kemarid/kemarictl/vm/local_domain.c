/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Queries and controls a domain of this node's libvirt, with virsh. */
#include "kemarictl/vm/local_domain.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <libvirt/libvirt.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/proc.h"
#include "common/vm_id.h"
#include "hypervisor/qmp_client.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/domain.h"

#define QUERY_TIMEOUT_MS 60000u
#define JOB_TIMEOUT_MS 600000u
/* A timeout does not end libvirt's job, and only leaves the guest paused. */
#define JOB_BYTES_PER_MS 10000u
#define SHUTDOWN_TIMEOUT_MS 300000u
#define POWER_BUTTON_MS 5000u

/* Returns what follows the line "Domain: 'NAME'" in `stats`, or NULL. */
static const char *find_stats(const char *stats, const char *vm)
{
    for (const char *end; (end = strchr(stats, '\n')); stats = end + 1) {
        const char *quote = memchr(stats, '\'', (size_t)(end - stats));
        g_autofree char *name =
            quote && end - quote > 2
                ? g_strndup(quote + 1, (size_t)(end - quote - 2))
                : NULL;

        if (name && kmr_vm_id_is(vm, name)) {
            return end + 1;
        }
    }
    return NULL;
}

static kmr_err query(const char *const *args, char **ret_out)
{
    return kmr_ctl_program_virsh(args, NULL, QUERY_TIMEOUT_MS, ret_out) ? -EIO
                                                                        : 0;
}

/* Returns -EAGAIN, without a message, while libvirt is changing the state. */
static kmr_err query_state(const char *vm, enum kmr_ctl_run_state *ret_state)
{
    g_autofree char *out = NULL;
    int state = VIR_DOMAIN_SHUTOFF, reason = 0;
    const char *entry;

    /* With a domain's name, virsh would fail alike for any cause. */
    TRY(query(KMR_ARGV("domstats", "--raw", "--state"), &out));
    entry = find_stats(out, vm);
    if (entry && sscanf(entry, " state.state=%d state.reason=%d", &state,
                        &reason) != 2) {
        return kmr_ctl_fail(-EBADMSG, "virsh domstats shows no state for %s",
                            vm);
    }
    if (state == VIR_DOMAIN_SHUTDOWN ||
        (state == VIR_DOMAIN_PAUSED &&
         (reason == VIR_DOMAIN_PAUSED_SAVE ||
          reason == VIR_DOMAIN_PAUSED_STARTING_UP))) {
        return -EAGAIN;
    }
    if (state == VIR_DOMAIN_SHUTOFF) {
        *ret_state = KMR_CTL_RUN_OFF;
    } else if (state == VIR_DOMAIN_RUNNING) {
        *ret_state = KMR_CTL_RUN_RUNNING;
    } else if (state == VIR_DOMAIN_PAUSED &&
               reason == VIR_DOMAIN_PAUSED_MIGRATION) {
        *ret_state = KMR_CTL_RUN_RESTORED;
    } else {
        *ret_state = KMR_CTL_RUN_HALTED;
    }
    return 0;
}

static kmr_err wait_for_state(const char *vm, enum kmr_ctl_run_state *ret_state)
{
    struct kmr_ctl_wait wait = { .timeout_ms = JOB_TIMEOUT_MS };

    while (kmr_ctl_wait_next(&wait)) {
        int err = query_state(vm, ret_state);

        if (err != -EAGAIN) {
            return err;
        }
    }
    return kmr_ctl_fail(
        -ETIMEDOUT, "libvirt is still busy with %s; see `virsh domjobinfo %s`",
        vm, kmr_ctl_domain_word(vm));
}

kmr_err kmr_ctl_local_domain_is(const char *vm, const char *filter)
{
    return kmr_ctl_program_virsh_lists(KMR_ARGV("list", "--all", "--name",
                                                filter),
                                       vm);
}

kmr_err kmr_ctl_local_domain_get(const char *vm,
                                 struct kmr_ctl_local_domain *ret_domain)
{
    struct kmr_ctl_local_domain domain = { 0 };
    struct kmr_proc proc;

    TRY(wait_for_state(vm, &domain.state));
    int persistent = kmr_ctl_local_domain_is(vm, "--persistent");

    if (persistent < 0) {
        return persistent;
    }
    domain.persistent = persistent;
    int err = kmr_proc_of_domain(NULL, vm, NULL, &proc);

    /* libvirt is slow to notice that kemarid has killed a QEMU. */
    if (err == -ENOENT || err == -ESRCH) {
        domain.state = KMR_CTL_RUN_OFF;
    }
    domain.managed =
        kmr_proc_of_domain(NULL, vm, KMR_QMP_CLIENT_DIR, &proc) == 0;
    *ret_domain = domain;
    return 0;
}

/* `option` may be NULL. */
static kmr_err dump(const char *vm, const char *option,
                    struct kmr_ctl_domain **ret_domain)
{
    g_autofree char *out = NULL;

    TRY(query(KMR_ARGV("dumpxml", "--security-info", "--domain", vm, option),
              &out));
    return kmr_ctl_domain_parse(out, "libvirt's XML", ret_domain);
}

/*
 * A migratable XML lacks the backing images that libvirt has found in image
 * headers. Kemari never follows those (hypervisor/domfile_guard.h), so the
 * chains that QEMU already has open are copied from the `full` XML.
 */
static kmr_err add_backing_chains(struct kmr_ctl_domain *domain,
                                  const struct kmr_ctl_domain *full)
{
    KMR_CTL_EACH_DISK(disk, domain) {
        const struct kmr_ctl_disk *opened =
            kmr_ctl_domain_disk(full, disk->target);

        if (opened && opened->backing &&
            !kmr_xml_child(disk->element, "backingStore")) {
            xmlAddChild(disk->element, xmlDocCopyNode(opened->backing->element,
                                                      domain->root->doc, 1));
        }
    }
    return kmr_ctl_domain_refresh(domain);
}

kmr_err kmr_ctl_local_domain_read(const char *vm, enum kmr_ctl_domain_view view,
                                  struct kmr_ctl_domain **ret_domain)
{
    struct kmr_ctl_domain *full = NULL;

    if (view != KMR_CTL_VIEW_MIGRATABLE) {
        return dump(vm, view == KMR_CTL_VIEW_FULL ? NULL : "--inactive",
                    ret_domain);
    }
    TRY(dump(vm, NULL, &full));
    TRY(dump(vm, "--migratable", ret_domain));
    return add_backing_chains(*ret_domain, full);
}

kmr_err kmr_ctl_local_domain_qmp(const char *vm, const char *command,
                                 json_t **ret_result)
{
    g_autofree char *out = NULL;
    json_auto_t *reply = NULL;

    TRY(query(KMR_ARGV("qemu-monitor-command", vm, command), &out));
    reply = json_loads(out, 0, NULL);
    if (!json_object_get(reply, "return")) {
        return kmr_ctl_fail(-EIO, "QEMU: %s",
                            kmr_ctl_json_str(json_object_get(reply, "error"),
                                             "desc"));
    }
    if (ret_result) {
        *ret_result = json_incref(json_object_get(reply, "return"));
    }
    return 0;
}

kmr_err kmr_ctl_local_domain_run_sized(const char *const *args,
                                       const char *input, uint64_t bytes)
{
    uint32_t timeout_ms =
        (uint32_t)MIN(JOB_TIMEOUT_MS + bytes / JOB_BYTES_PER_MS,
                      KMR_CHILD_JOB_MAX_MS);

    return kmr_ctl_program_virsh(args, input, timeout_ms, NULL) == 0 ? 0 : -EIO;
}

kmr_err kmr_ctl_local_domain_run(const char *const *args, const char *input)
{
    return kmr_ctl_local_domain_run_sized(args, input, 0);
}

kmr_err kmr_ctl_local_domain_shut_down(const char *vm)
{
    struct kmr_ctl_wait wait = { .timeout_ms = SHUTDOWN_TIMEOUT_MS };
    uint64_t press_ms = 0;
    enum kmr_ctl_run_state state = KMR_CTL_RUN_RUNNING;

    TRY(wait_for_state(vm, &state));
    while (state != KMR_CTL_RUN_OFF) {
        if (!kmr_ctl_wait_next(&wait)) {
            return kmr_ctl_fail(
                -ETIMEDOUT,
                "%s has not powered off in %u s; shut it down from inside", vm,
                SHUTDOWN_TIMEOUT_MS / 1000);
        }
        /* A guest that is still booting misses the request. */
        if (kmr_now_ms() >= press_ms) {
            QUIETLY(kmr_ctl_local_domain_run(KMR_ARGV("shutdown", vm), NULL));
            press_ms = kmr_now_ms() + POWER_BUTTON_MS;
        }
        TRY(wait_for_state(vm, &state));
    }
    return 0;
}
