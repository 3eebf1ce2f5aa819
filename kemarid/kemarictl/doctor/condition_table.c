/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lists the conditions besides the preconditions. A cause precedes its
 * consequences.
 *
 * The comment above a row is its line in docs/preconditions.md. After a change,
 * run docs/tools/conditions.py.
 */
#include "kemarictl/doctor/condition_table.h"

#include "kemarictl/doctor/needs_boot.h"
#include "kemarictl/doctor/needs_cluster.h"
#include "kemarictl/doctor/needs_guest.h"
#include "kemarictl/doctor/needs_hosts.h"
#include "kemarictl/doctor/needs_standby.h"
#include "kemarictl/doctor/needs_wait.h"

#define KEMARID_WAITS \
    (KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD | KMR_CTL_PLIGHT_NO_STANDBY)
#define ANY_WAIT (KEMARID_WAITS | KMR_CTL_PLIGHT_UNREPORTED)

#define NO_ANSWER "The guest does not answer its clients."
#define NO_DECISION "No guest can boot here, or be taken over."
#define NO_KEMARID "Guests keep running, but this node cannot take any over."
#define NO_PROTECTION "The guest runs, but a failure of its host would end it."
#define NO_STATE "The state of the guests is unknown."

static const struct kmr_ctl_precondition local[] = {
    /* ---- This node ---- */
    /* kemarid does not run on this node. */
    {
        .id = "kemarid-down",
        .topic = "kemarid",
        .severity = KMR_CTL_PRECONDITION_UNKNOWN,
        .impact = NO_KEMARID,
        .cause = "no kemarid is running on this node",
        .command = "systemctl start kemarid",
    },
    /* It does not answer. */
    {
        .id = "kemarid-silent",
        .topic = "kemarid",
        .severity = KMR_CTL_PRECONDITION_UNKNOWN,
        .impact = NO_KEMARID,
        .cause = "{value}",
        .command = "systemctl restart kemarid",
    },
    /* You may not ask it. */
    {
        .id = "no-access",
        .topic = "kemarid",
        .severity = KMR_CTL_PRECONDITION_UNKNOWN,
        .impact = NO_STATE,
        .cause = "{value}",
        .action = "repeat the command as root",
    },
    /* The overview is not published. */
    {
        .id = "overview-not-published",
        .topic = "kemarid",
        .severity = KMR_CTL_PRECONDITION_UNKNOWN,
        .impact = NO_STATE,
        .cause = "you may not see the cluster",
        .action = "join the group kemari-readers, or to let all users look, "
                  "run: {command}",
        .command = "systemctl enable --now kemari-overview",
    },
    /* It is over ten seconds old. */
    {
        .id = "overview-stale",
        .topic = "kemarid",
        .severity = KMR_CTL_PRECONDITION_UNKNOWN,
        .impact = NO_STATE,
        .cause = "the overview is out of date",
        .action = "check this node's load, and see: systemctl status "
                  "kemari-overview",
    },
    /* This node was fenced, but still runs. */
    {
        .id = "node-fenced",
        .topic = "kemarid",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .explains = ANY_WAIT,
        .check = kmr_ctl_needs_cluster_unfenced,
        .impact = NO_DECISION,
        .cause = "{node} was fenced",
        .action = "reboot it before it can run VMs again",
    },
    /* Corosync does not run here. */
    {
        .id = "not-in-cluster",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .explains = ANY_WAIT | KMR_CTL_PLIGHT_UNJUDGED,
        .check = kmr_ctl_needs_cluster_membership,
        .impact = NO_DECISION,
        .cause = "{node} is not in the cluster, and has no quorum",
        .command = "pcs cluster start",
        .at = "{node}",
    },
    /* Too many nodes are off or unreachable. */
    {
        .id = "no-quorum",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .explains = ANY_WAIT,
        .check = kmr_ctl_needs_cluster_quorum,
        .impact = NO_DECISION,
        .cause = "{value} has no quorum without {name}",
        .action = "switch the power on, or repair the cluster network; if the "
                  "cluster was stopped there, run: {command}",
        .command = "pcs cluster start --all",
    },
    /* Pacemaker does not answer here. */
    {
        .id = "pacemaker-silent",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .explains = KMR_CTL_PLIGHT_UNJUDGED,
        .check = kmr_ctl_needs_cluster_pacemaker,
        .impact = "Guests keep running, but none can boot on this node.",
        .cause = "Pacemaker does not answer",
        .action = "run on this node: {command}",
        .command = "pcs cluster start",
        .at = "{name}",
    },
    { 0 },
};

static const struct kmr_ctl_precondition incidents[] = {
    /* ---- Causes ---- */
    /* A node is in Corosync, but its kemarid is silent. */
    {
        .id = "kemarid-hangs",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .explains = KMR_CTL_PLIGHT_HELD | KMR_CTL_PLIGHT_UNREPORTED,
        .check = kmr_ctl_needs_hosts_responsive,
        .impact = "This node can neither vote nor take a guest over.",
        .cause = "{node} has failed, or its kemarid hangs",
        .action = "if that node is still up, run there: {command}",
        .command = "systemctl restart kemarid",
        .at = "{node}",
    },
    /* An [operation](vms.md#unfinished-operations) was interrupted. */
    {
        .id = "operation-unfinished",
        .topic = "operations",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .flags = KMR_CTL_PRECONDITION_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_NO_STANDBY |
                    KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = kmr_ctl_needs_boot_finished,
        .impact = "The guest runs, but other changes are refused.",
        .cause = "{value}",
        .action = "{wanted}",
    },
    /* One is running. */
    {
        .id = "operation-running",
        .topic = "operations",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .flags = KMR_CTL_PRECONDITION_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_boot_idle,
        .cause = "{value}",
    },
    /* Plain libvirt runs a domain of the VM's name. */
    {
        .id = "unmanaged-domain",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .flags = KMR_CTL_PRECONDITION_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_boot_no_unmanaged_domain,
        .cause = "an unmanaged domain of this name runs on {name}",
        .command = "virsh shutdown {domain}",
        .at = "{name}",
    },
    /* Pacemaker may not start the resource. */
    {
        .id = "resource-unmanaged",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_boot_managed,
        .cause = "Pacemaker does not manage {name}",
        .command = "pcs resource manage {name}",
    },
    /*
     * No current replica has all its images;
     * [choose another](recovery.md#choosing-a-replica).
     */
    {
        .id = "images-lost",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .flags = KMR_CTL_PRECONDITION_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_boot_images,
        .cause = "the only current data is on {name}, where an image is "
                 "missing or unusable",
        .action = "mount its storage, or put the image back; if it is lost, "
                  "use `kemarictl restore` or `kemarictl force-boot`",
    },
    /* Each current one was emptied, or changed outside Kemari. */
    {
        .id = "replicas-changed",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .flags = KMR_CTL_PRECONDITION_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_boot_intact_replica,
        .cause = "the only current data is on {name}, where it was emptied or "
                 "changed outside Kemari",
        .action = "choose a replica from `kemarictl status {vm}`, and run on "
                  "its node: {command}",
        .command = "kemarictl force-boot {vm}",
    },
    /* Each host with the VM's data is excluded. */
    {
        .id = "no-boot-host",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_standby_boot_host,
        .cause = "no host with its data can boot it; {name}: {value}",
        .action = "{wanted}",
    },
    /* The last start or promote has failed. */
    {
        .id = "boot-failed",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_boot_no_failure,
        .cause = "Pacemaker has failed to start it on {name}: {value}",
        .action = "repair that, and run: {command}",
        .command = "kemarictl start {vm}",
    },
    /* A constraint prevents the boot. */
    {
        .id = "boot-constrained",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = kmr_ctl_needs_boot_no_constraint,
        .cause = "the constraint {name} holds it back",
        .action = "start what it waits for, or run: {command}",
        .command = "pcs constraint delete {name}",
    },
    /*
     * Most voters are missing, maybe
     * [for good](recovery.md#a-majority-of-the-nodes-is-lost-for-good).
     */
    {
        .id = "votes-missing",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_HELD,
        .check_vm = kmr_ctl_needs_guest_majority,
        .cause = "no vote from {name}",
        .action = "bring such a node back, with a writable " KMR_LOCALSTATEDIR
                  "/lib/kemari; if they are off for good, run on {at}: "
                  "{command}",
        .command = "kemarictl force-quorum {vm}",
    },
    /* A [kept replica](recovery.md#choosing-a-replica) awaits a decision. */
    {
        .id = "replica-kept",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check_vm = kmr_ctl_needs_guest_no_kept_replica,
        .impact = "The guest runs, but may lack data that this replica has.",
        .cause = "a diverged replica is kept on {name}",
        .action = "if the guest has the right data, run there: {command}",
        .command = "kemarictl discard {vm}",
        .at = "{name}",
    },
    /* A host has the [emulator of 0.2](maintenance.md#coming-from-02). */
    {
        .id = "standby-emulator-old",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .flags = KMR_CTL_PRECONDITION_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = kmr_ctl_needs_guest_standby_emulator,
        .cause = "{name} has an old emulator, to which the guest cannot return",
        .action = "install the emulator of Kemari 0.3 on {name}",
    },
    /*
     * Other guests or programs use the
     * [memory](maintenance.md#memory) that a standby needs.
     */
    {
        .id = "standby-memory-taken",
        .topic = "memory",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .flags = KMR_CTL_PRECONDITION_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = kmr_ctl_needs_standby_memory_not_taken,
        .cause = "guests and programs outside Kemari need {value} MiB on "
                 "{name}, which leaves too little for a standby",
        .action = "stop some of them, or set vm_memory_mib there; to list the "
                  "guests, run there: {command}",
        .command = "virsh list",
        .at = "{name}",
    },
    /* Each other host is excluded. */
    {
        .id = "no-standby-host",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = kmr_ctl_needs_standby_host,
        .cause = "no host can take a standby; {name}: {value}",
        .action = "{wanted}",
    },
    /* kemarid needs a node that is away. */
    {
        .id = "node-awaited",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KEMARID_WAITS,
        .check_vm = kmr_ctl_needs_wait_node,
        .cause = "{value}",
        .action = "switch {at} on, or run there: {command}",
        .command = "pcs cluster start; systemctl restart kemarid",
    },
    /* Most voters have lost their state files. */
    {
        .id = "votes-lost",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KEMARID_WAITS,
        .check_vm = kmr_ctl_needs_wait_votes,
        .cause = "{value}",
        .action = "run on {at}: {command}",
        .command = "kemarictl force-quorum {vm}",
    },
    /* You have to [choose the data](recovery.md#forcing-a-boot). */
    {
        .id = "boot-undecided",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KEMARID_WAITS,
        .check_vm = kmr_ctl_needs_wait_choice,
        .cause = "{value}",
        .action = "if the VM runs nowhere, run on the node with the right "
                  "data: {command}",
        .command = "kemarictl force-boot {vm}",
    },
    /* Each current replica is offline. */
    {
        .id = "data-offline",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_wait_data,
        .cause = "{value}",
        .action = "bring such a node back; if that data is permanently lost, "
                  "run: {command}",
        .command = "kemarictl force-boot {vm}",
    },
    /* The resource has lost `disks=replicated`. */
    {
        .id = "disk-mode-changed",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_wait_disk_mode,
        .cause = "{value}",
        .action = "set disks=replicated; if the disks are shared now, run: "
                  "{command}",
        .command = "kemarictl force-boot {vm}",
    },
    /* The last standby's node would need the shortest resync. */
    {
        .id = "standby-awaited",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = kmr_ctl_needs_wait_last_standby,
        .cause = "{value}",
        .action = "to resync to another node now, run on {at}: {command}",
        .command = "kemarictl resync {vm}",
    },

    /* ---- The plights of a guest ---- */
    /* The guest also runs outside Kemari. */
    {
        .id = "guest-duplicated",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .check_vm = kmr_ctl_needs_guest_unique,
        .impact = "The guest runs twice, which can destroy its disks.",
        .cause = "DANGER: the VM was started a second time",
        .action = "run at once on {name}: {command}",
        .command = "virsh destroy {domain}",
        .at = "{name}",
    },
    /* An adoption or a release has the guest. */
    {
        .id = "guest-outside",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .is = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_guest_inside,
        .impact = "The guest is outside the cluster, and may be paused.",
        .cause = "plain libvirt or a saved state has the guest",
    },
    /* It should run, but has no QEMU. */
    {
        .id = "guest-down",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_guest_up,
        .impact = "The guest is down.",
        .cause = "{value}",
        .action = "if it does not boot within a minute, run: {command}",
        .command = "kemarictl start {vm}",
    },
    /* It is enabled, but has never started. */
    {
        .id = "guest-not-started",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .is = KMR_CTL_PLIGHT_DOWN,
        .check_vm = kmr_ctl_needs_guest_started,
        .impact = "The guest has never run in this cluster.",
        .cause = "Pacemaker has not started it yet",
        .action = "to see what it waits for, run: {command}",
        .command = "kemarictl start {vm}",
    },
    /* Its output waits for a vote or for fencing. */
    {
        .id = "guest-held",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_HELD,
        .check_vm = kmr_ctl_needs_guest_not_held,
        .impact = "The guest is frozen, but keeps its memory.",
        .cause = "{value}",
        .action = "if that lasts, check the links between the nodes",
    },
    /* Its storage is full, fails or hangs. */
    {
        .id = "guest-storage",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_STALLED,
        .check_vm = kmr_ctl_needs_guest_storage,
        .impact = "The guest waits for its disk.",
        .cause = "{value}",
        .action = "repair the storage, or free some space; the guest then "
                  "continues within 30 s",
    },
    /* It has crashed, or its QEMU [stalls](recovery.md#a-guest-stalls). */
    {
        .id = "guest-fault",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_STALLED,
        .check_vm = kmr_ctl_needs_guest_no_fault,
        .impact = NO_ANSWER,
        .cause = "{value}",
        .action = "check the host for swapping and stopped processes; if the "
                  "guest has crashed, run: {command}",
        .command = "kemarictl reset {vm}",
    },
    /* Its bridge or uplink is down. */
    {
        .id = "guest-network-down",
        .topic = "network",
        .severity = KMR_CTL_PRECONDITION_CRITICAL,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_STALLED,
        .check_vm = kmr_ctl_needs_guest_network,
        .impact = NO_ANSWER,
        .cause = "{value}",
        .action = "repair that bridge or uplink",
    },
    /* Only Pacemaker knows whether it should run. */
    {
        .id = "guest-stopped",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_UNKNOWN,
        .is = KMR_CTL_PLIGHT_UNJUDGED,
        .check_vm = kmr_ctl_needs_guest_judged,
        .impact = "The guest is off, maybe on purpose.",
        .cause = "only Pacemaker knows whether it should run",
    },
    /* It is off, but its killed QEMU cannot exit. */
    {
        .id = "qemu-stuck",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .check_vm = kmr_ctl_needs_guest_qemu_exited,
        .impact = "The guest is off, but its QEMU cannot exit, and may still "
                  "write to the disks.",
        .cause = "{value}",
        .action = "repair that node's storage",
    },
    /* One of its nodes does not report. */
    {
        .id = "guest-unreported",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .is = KMR_CTL_PLIGHT_UNREPORTED,
        .check_vm = kmr_ctl_needs_guest_reported,
        .impact = "It is unknown whether the guest runs.",
        .cause = "kemarid does not report from {name}",
        .action = "look at the status there",
    },
    /* Somebody has paused it, or it sleeps. */
    {
        .id = "guest-paused",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = kmr_ctl_needs_guest_awake,
        .impact = NO_ANSWER,
        .cause = "the guest {value}",
        .command = "virsh {wanted} {domain}",
        .at = "{name}",
    },
    /* `unprotect` or a change has ended the standby. */
    {
        .id = "protection-suspended",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = kmr_ctl_needs_guest_not_suspended,
        .impact = NO_PROTECTION,
        .cause = "protection is suspended for {value} min",
        .action = "to resume it now, run: {command}",
        .command = "kemarictl protect {vm}",
    },
    /* It [gets no standby](recovery.md#a-vm-gets-no-standby). */
    {
        .id = "standby-missing",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = kmr_ctl_needs_guest_standby,
        .impact = NO_PROTECTION,
        .cause = "{value}",
        .action = "kemarid retries; to follow that, run: {command}",
        .command = "kemarictl protect {vm}",
    },
    /* The standby is not in sync yet. */
    {
        .id = "standby-syncing",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = kmr_ctl_needs_guest_in_sync,
        .impact = NO_PROTECTION,
        .cause = "{value}",
        .action = "to wait for the standby, run: {command}",
        .command = "kemarictl protect {vm}",
    },
    /* The standby cannot use its storage. */
    {
        .id = "standby-storage",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = kmr_ctl_needs_guest_standby_storage,
        .impact = "The guest runs, but would have no disk after a takeover.",
        .cause = "{value}",
        .action = "repair that node's storage",
    },
    /* The standby is not on the guest's network. */
    {
        .id = "standby-network",
        .topic = "network",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = kmr_ctl_needs_guest_standby_network,
        .impact = "The guest would lose its clients in a takeover.",
        .cause = "{value}",
        .action = "repair that bridge or uplink",
    },
    /* That network ends at the host, as with NAT. */
    {
        .id = "network-host-only",
        .topic = "network",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = kmr_ctl_needs_guest_lan,
        .impact = "The guest would lose its connections in a takeover.",
        .cause = "{value}",
        .action = "use a bridge to the LAN",
    },
    /* That network [has no probes](monitoring.md#the-guests-network). */
    {
        .id = "network-unchecked",
        .topic = "network",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .is = KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = kmr_ctl_needs_guest_probed_network,
        .impact = "The guest may lose its clients in a takeover.",
        .cause = "{value}",
        .action = "test it from a client",
    },

    /* ---- Risks ---- */
    /* The replicas [differ](recovery.md#verifying-replicas). */
    {
        .id = "replicas-differ",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .check_vm = kmr_ctl_needs_guest_equal_replicas,
        .impact = "The guest may read damaged data.",
        .cause = "{value}",
        .action = "let the guest rewrite them, or restore a backup",
    },
    /* The VM has [critical nodes](monitoring.md#what-a-failure-would-do). */
    {
        .id = "critical-nodes",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check_vm = kmr_ctl_needs_guest_no_critical_node,
        .impact = "The guest runs, but its standby may not help.",
        .cause = "a failure of {name} would stop the guest{value}",
        .action = "repair or start the missing node, or add one",
    },
    /* Only in `overview`: a node's failure would cause an outage. */
    {
        .id = "outage-on-failure",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .impact = "A guest would not survive the failure of this node.",
        .cause = "if {node} failed, {value}",
        .action = "protect each VM, and bring all nodes into service",
    },
    /* A node is [yellow or red](monitoring.md#hardware-health). */
    {
        .id = "hardware-failing",
        .topic = "hardware",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .check = kmr_ctl_needs_hosts_hardware,
        .impact = "Protected guests leave a red node.",
        .cause = "its hardware is {name}: {value}",
        .action = "repair it; the color clears by itself after recover_ms "
                  "(kemari.conf) without an error",
    },

    /* ---- Remarks ---- */
    /* The VM is stopped on purpose. */
    {
        .id = "vm-disabled",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .check_vm = kmr_ctl_needs_guest_enabled,
        .impact = "The guest is off.",
        .cause = "it is disabled",
        .action = "to boot it, run: {command}",
        .command = "kemarictl start {vm}",
    },
    /* It has not shut down yet. */
    {
        .id = "guest-stopping",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .check_vm = kmr_ctl_needs_guest_not_stopping,
        .impact = "The guest is forced off if its shutdown times out.",
        .cause = "it is disabled, but still runs",
        .action = "if it ignores its power button, run: {command}",
        .command = "kemarictl stop {vm} --force",
    },
    /* [Overload](performance.md#tuning) slows the guest down. */
    {
        .id = "guest-throttled",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .check_vm = kmr_ctl_needs_guest_unthrottled,
        .impact = "The guest is slowed down.",
        .cause = "overload: throttled {value} % of the time: {name}",
        .action = "{wanted}, or see [overload] in kemari.conf",
    },
    /* An edit waits for a boot. */
    {
        .id = "definition-pending",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .check_vm = kmr_ctl_needs_boot_no_pending_edit,
        .impact = "The guest runs with its earlier definition.",
        .cause = "a change of {value} waits for a boot",
        .command = "kemarictl reboot {vm}",
    },
    /* A newer QEMU is installed. */
    {
        .id = "emulator-outdated",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .check_vm = kmr_ctl_needs_guest_new_emulator,
        .impact = "The guest lacks the fixes of the installed QEMU.",
        .cause = "old emulator",
        .command = "kemarictl upgrade {vm}",
    },
    /* kemarid has a remark on a VM that runs as intended. */
    {
        .id = "vm-remark",
        .topic = "guests",
        .severity = KMR_CTL_PRECONDITION_REMARK,
        .flags = KMR_CTL_PRECONDITION_RELAYS,
        .check_vm = kmr_ctl_needs_guest_no_remark,
        .cause = "{value}",
    },
    { 0 },
};

const struct kmr_ctl_precondition
    *const kmr_ctl_condition_table[KMR_CTL_CONDITION_PARTS] = {
        [KMR_CTL_CONDITION_LOCAL] = local,
        [KMR_CTL_CONDITION_PRECONDITION] = kmr_ctl_precondition_table,
        [KMR_CTL_CONDITION_INCIDENT] = incidents,
    };

const struct kmr_ctl_precondition *kmr_ctl_condition_table_find(
    const char *id, enum kmr_ctl_condition_part *ret_part)
{
    for (int part = 0; part < KMR_CTL_CONDITION_PARTS; part++) {
        for (const struct kmr_ctl_precondition *row =
                 kmr_ctl_condition_table[part];
             row->id; row++) {
            if (!g_str_equal(row->id, id)) {
                continue;
            }
            if (ret_part) {
                *ret_part = (enum kmr_ctl_condition_part)part;
            }
            return row;
        }
    }
    return NULL;
}
