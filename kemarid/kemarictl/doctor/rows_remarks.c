/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The remarks on a VM that is as it should be. */
#include "kemarictl/doctor/rows.h"
#include "kemarictl/vm/pending_edit.h"

static void check_disabled(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_vm_facts *vm)
{
    if (vm->operation || vm->target != KMR_CTL_TARGET_STOPPED) {
        return;
    }
    if (vm->off) {
        KMR_CTL_UNMET(facts);
    } else if (*vm->pair->primary.node) {
        KMR_CTL_UNMET(facts, .row = "guest-stopping");
    }
}

static const char *overload_action(const struct kmr_info_pair *pair)
{
    if (g_strcmp0(pair->bottleneck.cause, "disk") == 0) {
        return "give the standby a faster disk";
    }
    return g_strcmp0(pair->bottleneck.cause, "memory") == 0
               ? "leave more CPU time free on both hosts"
               : "use a faster replication link";
}

static void check_throttled(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_pair *pair = vm->pair;
    const char *cause = "it writes faster than it can be replicated";

    if (pair->throttle <= 0) {
        return;
    }
    if (pair->shadows_exceeded) {
        cause = kmr_ctl_text(
            "it writes more new memory than its %lld MiB of shadows "
            "hold, so whole pages are sent",
            pair->shadows_mib);
    }
    if (pair->bottleneck.present) {
        cause = kmr_ctl_text("%s, and the limit is %s", cause,
                             pair->bottleneck.text);
    }
    KMR_CTL_UNMET(facts, .value = kmr_ctl_text("%lld", pair->throttle),
                  .name = cause, .wanted = overload_action(pair));
}

static void check_pending_edit(struct kmr_ctl_facts *facts,
                               const struct kmr_ctl_vm_facts *vm)
{
    g_autofree char *parts =
        *vm->pair->primary.node
            ? kmr_ctl_pending_edit_find(facts->config, vm->name)
            : NULL;

    if (parts) {
        KMR_CTL_UNMET(facts, .value = parts);
    }
}

static void check_emulator(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_vm_facts *vm)
{
    if (kmr_ctl_pair_status_is_outdated(vm->pair)) {
        KMR_CTL_UNMET(facts);
    }
}

/* Passes kemarid's reason on, if no other finding has it. */
static void check_remark(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_pair *pair = vm->pair;
    /* A row for this VM has the reason, or replaces it. */
    bool is_explained = kmr_ctl_rows_guest_has_reason(facts, vm) ||
                        *pair->unmanaged_on || pair->suspended_s != 0 ||
                        g_str_equal(pair->reason_code, "guest-paused") ||
                        vm->down;

    if (*pair->reason &&
        (pair->primary.present || g_str_equal(pair->reason_code, "blocked")) &&
        !is_explained) {
        kmr_ctl_condition_relay(facts, pair->reason);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_remarks[] = {
    /* The VM is stopped on purpose. */
    {
        .id = "vm-disabled",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .check_vm = check_disabled,
        .impact = "The guest is off.",
        .cause = "it is disabled",
        .action = "to boot it, run: {command}",
        .advice = KMR_CTL_ADVICE_START,
    },
    /* The guest has not shut down yet. */
    {
        .id = "guest-stopping",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .impact = "The guest is forced off if its shutdown times out.",
        .cause = "it is disabled, but still runs",
        .action = "if it ignores its power button, run: {command}",
        .advice = KMR_CTL_ADVICE_FORCE_OFF,
    },
    /* [Overload](performance.md#tuning) slows the guest down. */
    {
        .id = "guest-throttled",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .check_vm = check_throttled,
        .impact = "The guest is slowed down.",
        .cause = "overload: throttled {value} % of the time: {name}",
        .action = "{wanted}, or see [overload] in kemari.conf",
    },
    /* An edit waits for a boot. */
    {
        .id = "definition-pending",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .check_vm = check_pending_edit,
        .impact = "The guest runs with its earlier definition.",
        .cause = "a change of {value} waits for a boot",
        .advice = KMR_CTL_ADVICE_REBOOT,
    },
    /* A newer QEMU is installed. */
    {
        .id = "emulator-outdated",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .check_vm = check_emulator,
        .impact = "The guest lacks the fixes of the installed QEMU.",
        .cause = "old emulator",
        .advice = KMR_CTL_ADVICE_UPGRADE,
    },
    /* kemarid has a remark on a VM that runs as intended. */
    {
        .id = "vm-remark",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .flags = KMR_CTL_ROW_RELAYS,
        .check_vm = check_remark,
        .cause = "{value}",
    },
    {},
};
