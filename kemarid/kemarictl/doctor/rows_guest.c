/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The plights of a guest that does not serve its clients, or may not. */
#include "kemarictl/doctor/rows.h"

#define NO_ANSWER "The guest does not answer its clients."

static bool has_code(const struct kmr_info_pair *pair, const char *code)
{
    return g_str_equal(pair->reason_code, code);
}

bool kmr_ctl_rows_guest_is_stalled(const struct kmr_info_pair *pair)
{
    return has_code(pair, "storage") || has_code(pair, "guest-fault");
}

bool kmr_ctl_rows_guest_has_reason(const struct kmr_ctl_facts *facts,
                                   const struct kmr_ctl_vm_facts *vm)
{
    KMR_INFO_EACH(finding, facts->findings) {
        const struct kmr_info_unmet *unmet = &finding->unmet;

        if (g_str_equal(unmet->vm, vm->name) && *unmet->cause &&
            g_str_has_prefix(vm->pair->reason, unmet->cause)) {
            return true;
        }
    }
    return false;
}

/* Reports kemarid's `reason`, or the text `otherwise` if that is empty. */
static void relay(struct kmr_ctl_facts *facts, const char *reason,
                  const char *otherwise)
{
    kmr_ctl_condition_relay(facts, *reason ? reason : otherwise);
}

/*
 * `unmanaged_on` is a node where plain libvirt runs a domain of this name.
 * During an adoption or a release, that is expected.
 */
static void check_unique(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_vm_facts *vm)
{
    if (*vm->pair->unmanaged_on && *vm->pair->primary.node &&
        !vm->in_transfer) {
        KMR_CTL_UNMET(facts, .name = vm->pair->unmanaged_on);
    }
}

static void check_deleted_image(struct kmr_ctl_facts *facts,
                                const struct kmr_ctl_vm_facts *vm)
{
    if (*vm->pair->deleted_image) {
        KMR_CTL_UNMET(facts, .name = vm->pair->primary.node,
                      .value = vm->pair->deleted_image);
    }
}

static void check_isolated(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_vm_facts *vm)
{
    if (vm->isolated) {
        KMR_CTL_UNMET(facts, .name = facts->local->name);
    }
}

/*
 * kemarid's reason is passed on only for a boot that waits. Any other reason
 * only names the last action of Pacemaker on this node.
 */
static void check_down(struct kmr_ctl_facts *facts,
                       const struct kmr_ctl_vm_facts *vm)
{
    if (!vm->down) {
        return;
    }
    if (vm->in_transfer) {
        KMR_CTL_UNMET(facts, .row = "guest-outside");
    } else if (!vm->pair->present && !vm->operation) {
        KMR_CTL_UNMET(facts, .row = "guest-not-started");
    } else if (vm->booting || has_code(vm->pair, "blocked")) {
        relay(facts,
              kmr_ctl_rows_guest_has_reason(facts, vm) ? "" : vm->pair->reason,
              "its boot waits");
    } else {
        KMR_CTL_UNMET(facts, .value = "Pacemaker has not booted it");
    }
}

static void check_held(struct kmr_ctl_facts *facts,
                       const struct kmr_ctl_vm_facts *vm)
{
    if (kmr_ctl_pair_status_is(vm->pair, "holding") && vm->wanted) {
        /* Another finding has kemarid's reason, which is not repeated. */
        bool is_told = kmr_ctl_rows_guest_is_stalled(vm->pair) ||
                       kmr_ctl_rows_guest_has_reason(facts, vm);

        relay(facts, is_told ? "" : vm->pair->reason, "the roles are changing");
    }
}

static bool has_disk_fault(const struct kmr_info_pair *pair)
{
    return has_code(pair, "storage") ||
           (has_code(pair, "guest-fault") &&
            g_str_equal(pair->primary.run_state, "io-error"));
}

static void check_storage(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_vm_facts *vm)
{
    if (has_disk_fault(vm->pair)) {
        relay(facts, vm->pair->reason, "its storage fails");
    }
}

static void check_fault(struct kmr_ctl_facts *facts,
                        const struct kmr_ctl_vm_facts *vm)
{
    if (has_code(vm->pair, "guest-fault") && !has_disk_fault(vm->pair)) {
        relay(facts, vm->pair->reason, "a fault has stopped it");
    }
}

static void check_network(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_vm_facts *vm)
{
    if (kmr_ctl_pair_status_network_is(vm->pair, "primary-down")) {
        relay(facts, vm->pair->network.reason, "the guest has no network");
    }
}

static void check_target_known(struct kmr_ctl_facts *facts,
                               const struct kmr_ctl_vm_facts *vm)
{
    if (kmr_ctl_pair_status_is(vm->pair, "stopped") &&
        vm->target == KMR_CTL_TARGET_UNKNOWN) {
        KMR_CTL_UNMET(facts);
    }
}

static void check_qemu_exited(struct kmr_ctl_facts *facts,
                              const struct kmr_ctl_vm_facts *vm)
{
    if (kmr_ctl_pair_status_has_stuck_qemu(vm->pair)) {
        kmr_ctl_condition_relay(facts, vm->pair->reason);
    }
}

/*
 * A pair is stale if one of its nodes does not report. If that is the `owner`,
 * the node of the last known primary, nobody would notice that the guest
 * stalls. Otherwise only the protection is in doubt.
 */
static void check_reported(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_pair *pair = vm->pair;

    if (!pair->stale || vm->down ||
        (!vm->wanted && !kmr_ctl_pair_status_is(pair, "protected"))) {
        return;
    }
    if (*pair->owner &&
        !kmr_ctl_facts_node(facts, pair->owner)->member.responsive) {
        KMR_CTL_UNMET(facts, .name = pair->owner);
    } else {
        KMR_CTL_UNMET(facts, .row = "standby-unreported");
    }
}

static void check_awake(struct kmr_ctl_facts *facts,
                        const struct kmr_ctl_vm_facts *vm)
{
    bool sleeps = g_str_equal(vm->pair->primary.run_state, "suspended");

    if (has_code(vm->pair, "guest-paused")) {
        KMR_CTL_UNMET(facts, .name = vm->pair->primary.node,
                      .value = sleeps ? "sleeps (suspend to RAM)" : "is paused",
                      .wanted = sleeps ? "dompmwakeup" : "resume");
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_guest[] = {
    /* The guest also runs outside Kemari. */
    {
        .id = "guest-duplicated",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .check_vm = check_unique,
        .impact = "The guest runs twice, which can destroy its disks.",
        .cause = "DANGER: the VM was started a second time",
        .action = "run at once on {name}: {command}",
        .command = "virsh destroy {domain}",
        .at = "{name}",
    },
    /* Only the guest's QEMU still has a deleted image. */
    {
        .id = "image-deleted",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .check_vm = check_deleted_image,
        .impact = "The guest runs, but the end of its QEMU would lose a disk.",
        .cause =
            "{value} was deleted on {name}, and no other replica is current",
        .action = "do not stop the guest; to save the data on a standby, run: "
                  "{command}",
        .advice = KMR_CTL_ADVICE_PROTECT,
    },
    /*
     * This node reaches neither the quorum nor a majority of the VM's voters.
     */
    {
        .id = "guest-unreachable",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_UNKNOWN,
        .is = KMR_CTL_PLIGHT_ISOLATED,
        .check_vm = check_isolated,
        .impact = "It is unknown whether the guest runs.",
        .cause = "{name} is isolated, and the guest may run on the other "
                 "hosts, so look at the status there",
    },
    /* The guest should run, but has no QEMU. */
    {
        .id = "guest-down",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_down,
        .impact = "The guest is down.",
        .cause = "{value}",
        .action = "if it does not boot within a minute, run: {command}",
        .advice = KMR_CTL_ADVICE_START,
    },
    /* An adoption or a release has the guest. */
    {
        .id = "guest-outside",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .is = KMR_CTL_PLIGHT_DOWN,
        .impact = "The guest is outside the cluster, and may be paused.",
        .cause = "plain libvirt or a saved state has the guest",
    },
    /* The VM is enabled, but has never started. */
    {
        .id = "guest-not-started",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .is = KMR_CTL_PLIGHT_DOWN,
        .impact = "The guest has never run in this cluster.",
        .cause = "Pacemaker has not started it yet",
        .action = "to see what it waits for, run: {command}",
        .advice = KMR_CTL_ADVICE_START,
    },
    /* The guest's output waits for a vote or for fencing. */
    {
        .id = "guest-held",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_HELD,
        .check_vm = check_held,
        .impact = "The guest is frozen, but keeps its memory.",
        .cause = "{value}",
        .action = "if that lasts, check the links between the nodes",
    },
    /* The guest's storage is full, fails or hangs. */
    {
        .id = "guest-storage",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_STALLED,
        .check_vm = check_storage,
        .impact = "The guest waits for its disk.",
        .cause = "{value}",
        .action = "repair the storage, or free some space; the guest then "
                  "continues within 30 s",
    },
    /*
     * The guest has crashed, or its QEMU [stalls](recovery.md#a-guest-stalls).
     */
    {
        .id = "guest-fault",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_STALLED,
        .check_vm = check_fault,
        .impact = NO_ANSWER,
        .cause = "{value}",
        .action = "check the host for swapping and stopped processes; if the "
                  "guest has crashed, run: {command}",
        .advice = KMR_CTL_ADVICE_RESET,
    },
    /* The guest's bridge or uplink is down. */
    {
        .id = "guest-network-down",
        .topic = "network",
        .severity = KMR_CTL_SEVERITY_CRITICAL,
        .flags = KMR_CTL_ROW_RELAYS,
        .is = KMR_CTL_PLIGHT_STALLED,
        .check_vm = check_network,
        .impact = NO_ANSWER,
        .cause = "{value}",
        .action = "repair that bridge or uplink",
    },
    /* Only Pacemaker knows whether the stopped guest should run. */
    {
        .id = "guest-stopped",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_UNKNOWN,
        .is = KMR_CTL_PLIGHT_UNJUDGED,
        .check_vm = check_target_known,
        .impact = "The guest is off, maybe on purpose.",
        .cause = "only Pacemaker knows whether it should run",
    },
    /* The guest is off, but its killed QEMU cannot exit. */
    {
        .id = "qemu-stuck",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_RELAYS,
        .check_vm = check_qemu_exited,
        .impact = "The guest is off, but its QEMU cannot exit, and may still "
                  "write to the disks.",
        .cause = "{value}",
        .action = "repair that node's storage",
    },
    /* The primary's node does not report. */
    {
        .id = "guest-unreported",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_UNKNOWN,
        .is = KMR_CTL_PLIGHT_UNREPORTED,
        .check_vm = check_reported,
        .impact = "It is unknown whether the guest runs.",
        .cause = "kemarid does not report from {name}",
        .action = "look at the status there",
    },
    /* One of the VM's nodes, other than the primary's, does not report. */
    {
        .id = "standby-unreported",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .is = KMR_CTL_PLIGHT_UNREPORTED,
        .impact = "It is unknown whether the guest is protected.",
        .cause = "kemarid does not report from one of this VM's nodes",
        .action = "look at the status there",
    },
    /* The guest was paused, or sleeps. */
    {
        .id = "guest-paused",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = check_awake,
        .impact = NO_ANSWER,
        .cause = "the guest {value}",
        .command = "virsh {wanted} {domain}",
        .at = "{name}",
    },
    {},
};
