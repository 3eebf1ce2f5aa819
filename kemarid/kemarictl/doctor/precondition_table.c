/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lists what protection needs. This is the middle part of the table of
 * conditions; see condition_table.c, also for the comments.
 */
#include "kemarictl/doctor/precondition_table.h"

#include "kemarictl/disk/reservation.h"
#include "kemarictl/doctor/needs_cluster.h"
#include "kemarictl/doctor/needs_fencing.h"
#include "kemarictl/doctor/needs_hosts.h"
#include "kemarictl/doctor/needs_standby.h"
#include "kemarictl/doctor/precondition.h"

/* A VM that exists may start on a bad day, even if it cannot be protected. */
#define NEW_VM                                          \
    (KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_DEFINE | \
     KMR_CTL_OCCASION_FIRST_START)
#define ANY_BOOT (NEW_VM | KMR_CTL_OCCASION_START | KMR_CTL_OCCASION_BOOT)

const struct kmr_ctl_precondition kmr_ctl_precondition_table[] = {
    /* ---- SBD's watchdog ---- */
    /* With `stonith-watchdog-timeout`, each node has SBD's configuration. */
    {
        .id = "sbd-unconfigured",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = kmr_ctl_needs_fencing_sbd_config,
        .cause = "Pacemaker relies on SBD's watchdog, but there is no "
                 "/etc/default/sbd or /etc/sysconfig/sbd, so a guest could "
                 "run twice",
        .command = "pcs stonith sbd enable",
    },
    /* SBD's watchdog is not used with `two_node`. */
    {
        .id = "sbd-two-nodes",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = kmr_ctl_needs_fencing_sbd_majority,
        .cause = "SBD's watchdog cannot choose between two nodes, so a guest "
                 "could run twice",
        .action = "add a vote-only node or a quorum device, or unset "
                  "stonith-watchdog-timeout",
    },
    /* `SBD_WATCHDOG_TIMEOUT` is at least a quorum device's `sync_timeout`. */
    {
        .id = "sbd-quorum-device",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = kmr_ctl_needs_fencing_sbd_qdevice,
        .cause = "SBD ignores a quorum device whose sync_timeout ({wanted} s) "
                 "exceeds SBD_WATCHDOG_TIMEOUT ({value} s), so a guest could "
                 "run twice",
        .action = "raise the latter in SBD's configuration file",
    },
    /*
     * `stonith-watchdog-timeout` exceeds `SBD_WATCHDOG_TIMEOUT` plus any
     * `sync_timeout` by more than 4 s.
     */
    {
        .id = "sbd-timeout",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = kmr_ctl_needs_fencing_sbd_timeout,
        .cause = "an isolated node can run for {value}, so a guest could run "
                 "twice",
        .command = "{wanted}",
    },
    /* `stonith-timeout` outlasts the watchdog. */
    {
        .id = "sbd-fencer-timeout",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_sbd_patience,
        .cause = "SBD's watchdog fences a node in {value} s, but Pacemaker "
                 "gives up earlier",
        .command = "{wanted}",
    },
    /* Four nodes use fence devices instead of SBD's watchdog. */
    {
        .id = "sbd-four-nodes",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .check = kmr_ctl_needs_fencing_sbd_fifth_node,
        .cause = "a failure while one node is off ends all guests, because "
                 "SBD resets a node without quorum",
        .action = "add a fifth node",
    },

    /* ---- Fence devices ---- */
    /* `stonith-enabled` is not false. */
    {
        .id = "fencing-disabled",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_enabled,
        .cause = "a lost node needs fencing, but {name} is {value}",
        .command = "{wanted}",
    },
    /*
     * An enabled device or the watchdog can fence each node after it has died.
     */
    {
        .id = "fence-device-missing",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_device,
        .cause = "no fence device is enabled for {name}",
        .action = "enable one with `pcs stonith enable`, or run: pcs stonith "
                  "create ID AGENT pcmk_host_list={name} OPTIONS",
    },
    /* That device has not failed to start. */
    {
        .id = "fence-device-failed",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_working_device,
        .cause = "the fence device for {name} has failed to start",
        .action = "check its power, address and password, and run: {command}",
        .command = "pcs stonith cleanup",
    },
    /* While a guest or a standby waits for it, each lost node is fenced. */
    {
        .id = "node-not-fenced",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .flags = KMR_CTL_PRECONDITION_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD |
                    KMR_CTL_PLIGHT_NO_STANDBY,
        .check = kmr_ctl_needs_fencing_lost_nodes,
        .cause = "{node} is lost and not fenced",
        .action = "boot it; or, if it is certainly off, run: {command}",
        .command = "pcs stonith confirm {node}",
    },
    /* That device is started. */
    {
        .id = "fence-device-stopped",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_fencing_started_device,
        .cause = "no fence device for {name} is started",
        .action = "see why with: pcs stonith status",
    },
    /*
     * With shared disks or two nodes, no fencing can succeed only by [fabric
     * devices, or devices that cycle](install.md#fencing).
     */
    {
        .id = "fabric-fencing",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_SHARED_ONLY |
                 KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_power,
        .cause = "the fence device {value}, but a takeover with shared "
                 "disks or two nodes needs its power cut",
        .action = "{wanted}",
    },

    /* ---- Pacemaker's properties, and the quorum ---- */
    /*
     * `no-quorum-policy` is set. **Kemari sets it** to `freeze` at an adoption,
     * a start or a boot.
     */
    {
        .id = "quorum-policy-unset",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_cluster_policy_set,
        .cause = "no-quorum-policy is not set, so Pacemaker stops the "
                 "resources of a node without quorum",
        .command = "pcs property set no-quorum-policy=freeze",
        .set = kmr_ctl_needs_cluster_set_policy,
        .setting = "no-quorum-policy=freeze",
    },
    /* `no-quorum-policy` has no other value than `freeze`. */
    {
        .id = "quorum-policy",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM | KMR_CTL_OCCASION_START,
        .check = kmr_ctl_needs_cluster_policy,
        .cause = "with no-quorum-policy={value}, a partition without quorum "
                 "stops or fences what a guest needs",
        .command = "{wanted}",
    },
    /* The cluster is not in maintenance mode. */
    {
        .id = "maintenance-mode",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_FIRST_START,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = kmr_ctl_needs_cluster_managed,
        .cause = "with maintenance-mode=true, Pacemaker neither starts a VM "
                 "nor recovers a node",
        .command = "pcs property set maintenance-mode=false",
    },
    /* That property is false. */
    {
        .id = "stop-all-resources",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_FIRST_START |
                   KMR_CTL_OCCASION_START,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = kmr_ctl_needs_cluster_running,
        .cause = "with stop-all-resources=true, Pacemaker runs no VM",
        .command = "pcs property set stop-all-resources=false",
    },
    /* Pacemaker monitors each VM where it runs. */
    {
        .id = "guest-unmonitored",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_cluster_monitored,
        .cause = "Pacemaker does not monitor {vm}, which runs on {value}",
        .action = "see why with `pcs status` and `crm_simulate -Ls`, and then "
                  "run: {command}",
        .command = "pcs resource refresh {name}",
    },
    /* That option is at most 1. Otherwise each promote fails. */
    {
        .id = "promoted-max",
        .topic = "resources",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check = kmr_ctl_needs_cluster_one_promoted,
        .cause = "promoted-max exceeds 1, so {vm} cannot be promoted",
        .command = "pcs resource meta {name} promoted-max=1",
    },
    /*
     * Pacemaker promotes each
     * [colocated](maintenance.md#constraints-between-vms) guest.
     */
    {
        .id = "colocation-broken",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_standby_colocation,
        .cause = "Pacemaker does not promote {vm}, which has the colocation "
                 "{name}",
        .command = "kemarictl rebalance",
    },
    /*
     * With replicated or reserved disks, `clone-max` is not below the number of
     * hosts.
     */
    {
        .id = "clone-max",
        .topic = "resources",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_standby_clone_max,
        .cause = "clone-max={value} can keep {vm} off the host that it needs "
                 "for a boot or a new standby",
        .command = "pcs resource meta {name} clone-max=",
    },
    /* One of two nodes can keep the quorum. */
    {
        .id = "two-nodes",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .check = kmr_ctl_needs_cluster_third_vote,
        .cause = "no guest would continue if a node failed, because the other "
                 "would lose quorum",
        .action = "add a vote-only node or a quorum device",
    },
    /* The quorum device of two nodes votes. */
    {
        .id = "quorum-device",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .check = kmr_ctl_needs_cluster_qdevice,
        .cause = "no guest would continue if a node failed, because the "
                 "quorum device does not vote",
        .action = "run: pcs quorum device status",
    },
    /* A [vote-only node](two-hosts.md#a-vote-only-node) has its constraint. */
    {
        .id = "voter-not-banned",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .check = kmr_ctl_needs_cluster_voter_ban,
        .cause = "only votes, but Pacemaker takes it for a host",
        .command = "pcs constraint location add vote-only-{node} "
                   "'regexp%.*' {node} -- -INFINITY resource-discovery=never",
    },

    /* ---- Each node ---- */
    /* Each online node has a kemarid with the cluster's key. */
    {
        .id = "kemarid-missing",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD |
                    KMR_CTL_PLIGHT_UNREPORTED,
        .check = kmr_ctl_needs_hosts_kemarid,
        .cause = "{node} has no kemarid, or one with another "
                 "/etc/corosync/authkey",
        .action = "compare that file, and run there: {command}",
        .command = "systemctl enable --now kemarid",
        .at = "{node}",
    },
    /* No node runs Kemari 0.2 or older. */
    {
        .id = "kemarid-too-old",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD |
                    KMR_CTL_PLIGHT_NO_STANDBY,
        .check = kmr_ctl_needs_hosts_known_protocol,
        .cause = "{name} runs Kemari 0.2 or older, so its messages are "
                 "refused, and no VM boots",
        .action = "upgrade it to 0.3 first",
    },
    /* Corosync has a key file, unless `tls` is not `auto`. */
    {
        .id = "key-missing",
        .topic = "encryption",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check = kmr_ctl_needs_hosts_key,
        .cause = "Corosync has no key file, from which tls = auto would "
                 "encrypt a guest's memory, so no VM gets a standby",
        .action = "run corosync-keygen and copy /etc/corosync/authkey to all "
                  "nodes, or allow clear text with tls = no in kemari.conf",
    },
    /* That file is the same on all nodes. */
    {
        .id = "key-differs",
        .topic = "encryption",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_hosts_same_key,
        .cause = "its /etc/corosync/authkey differs from another node's, so "
                 "it could not rejoin the cluster",
        .action = "copy one key to all nodes",
    },
    /* All hosts have the same `tls`. */
    {
        .id = "tls-differs",
        .topic = "encryption",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check = kmr_ctl_needs_hosts_same_tls,
        .cause = "the hosts differ in tls ({value}), so they cannot all "
                 "replicate to each other",
        .action = "make it equal in kemari.conf, and run: {command}",
        .command = "systemctl reload kemarid",
    },
    /* All nodes have the same `[cluster]` settings. */
    {
        .id = "heartbeat-differs",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .check = kmr_ctl_needs_hosts_same_heartbeat,
        .cause = "the nodes differ in their heartbeats ({value}), so a "
                 "takeover can be late or needless",
        .action = "make [cluster] equal in kemari.conf, and run: {command}",
        .command = "systemctl restart kemarid",
    },
    /*
     * While a VM runs, each node gets the others' heartbeats on Corosync's
     * first two links. A node with Kemari 0.3 does not tell what it gets.
     */
    {
        .id = "heartbeats-missing",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_hosts_heartbeats,
        .cause = "{node} gets no heartbeats from {value}, so a takeover can be "
                 "seconds late, or needless",
        .action = "{wanted}",
    },
    /* A host's heartbeats do not all use [one bond](install.md#networks). */
    {
        .id = "links-on-one-bond",
        .topic = "bond",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .check = kmr_ctl_needs_hosts_separate_links,
        .cause = "all heartbeats use {name}, where a pulled cable can stop "
                 "them for {value}",
        .action = "{wanted}give Corosync a link on a separate NIC",
    },
    /* Each bond for Corosync or replication monitors its links. */
    {
        .id = "bond-unmonitored",
        .topic = "bond",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .check = kmr_ctl_needs_hosts_monitored_bonds,
        .cause = "{name} does not monitor its links",
        .action = "set its miimon to 100",
    },
    /* `/var/lib/kemari` is writable, and has 256 KiB free. */
    {
        .id = "state-directory-full",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD |
                    KMR_CTL_PLIGHT_NO_STANDBY,
        .check = kmr_ctl_needs_hosts_state_space,
        .cause = KMR_LOCALSTATEDIR "/lib/kemari is full or read-only, but a "
                                   "takeover needs the votes there",
        .action = "free some space",
    },
    /*
     * Each node gets a copy of a running guest's [UEFI
     * variables](design/disks.md#uefi-variables).
     */
    {
        .id = "uefi-not-copied",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_hosts_nvram_copies,
        .cause = "cannot copy the UEFI variables of {vm}, so a boot on another "
                 "host could get old ones",
        .action = "see why with: journalctl -u kemarid -g UEFI",
    },
    /* `notify_command` succeeds. */
    {
        .id = "notification-failing",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_hosts_notifications,
        .impact = "The guest runs, but nobody is told of a failure.",
        .cause = "the notification command fails: {value}",
        .action = "repair it, and run there: {command}",
        .command = "kemarictl notify",
        .at = "{node}",
    },
    /* libvirt uses neither virtlockd nor sanlock. */
    {
        .id = "lock-manager",
        .topic = "libvirt",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_DEFINE,
        .check = kmr_ctl_needs_hosts_no_lock_manager,
        .cause = "libvirt has a lock_manager, which does not lock a guest's "
                 "disks after a takeover",
        .action = "remove that setting from /etc/libvirt/qemu.conf, and run: "
                  "{command}",
        .command = "systemctl restart libvirtd",
    },
    /* Only root can write `kemari.conf`. */
    {
        .id = "settings-exposed",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_DEFINE,
        .check = kmr_ctl_needs_hosts_private_settings,
        .cause = "users other than root can write kemari.conf, which names "
                 "programs that root runs",
        .action = "check that file, and use `chown root` and `chmod go-w`",
    },
    /*
     * multipathd has no `reservation_key` for a reserved disk. Otherwise
     * `adopt` and `define` fail on that node.
     */
    {
        .id = "multipath-key",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .check = kmr_ctl_needs_hosts_no_multipath_key,
        .cause = "multipathd could undo the fencing of {name}",
        .action = KMR_CTL_RESERVATION_KEY_ADVICE,
    },
    /* The names of replication addresses and disk servers resolve. */
    {
        .id = "name-unresolved",
        .topic = "names",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check = kmr_ctl_needs_hosts_resolved_names,
        .cause = "cannot resolve {name}, which replication or a disk needs",
        .action = "add it to /etc/hosts",
    },
    /* They are in `/etc/hosts`. */
    {
        .id = "name-needs-dns",
        .topic = "names",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .check = kmr_ctl_needs_hosts_static_names,
        .cause = "only DNS resolves {name}, so no VM gets a standby while DNS "
                 "is down",
        .action = "add it to /etc/hosts",
    },

    /* ---- What keeps a QEMU off a host ---- */
    /* The host and its kemarid answer. */
    {
        .id = "host-offline",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_online,
        .cause = "it is offline, or its kemarid does not answer",
        .action = "start it, or run there: {command}",
        .command = "pcs cluster start; systemctl restart kemarid",
        .at = "{node}",
    },
    /* Its Pacemaker has joined the cluster. */
    {
        .id = "host-joining",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_joined,
        .cause = "its Pacemaker has not joined the cluster",
        .action = "if that lasts over a minute, run there: {command}",
        .command = "pcs cluster start",
        .at = "{node}",
    },
    /* It is neither drained nor in maintenance mode. */
    {
        .id = "host-out-of-service",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_in_service,
        .cause = "it is in {value} mode",
        .command = "{wanted}",
    },
    /* Its libvirtd answers. */
    {
        .id = "host-without-libvirt",
        .topic = "libvirt",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_libvirt,
        .cause = "libvirtd does not respond",
        .action = "run there: {command}",
        .command = "systemctl restart libvirtd",
        .at = "{node}",
    },
    /* One of its replication addresses is on a link with carrier. */
    {
        .id = "host-link-down",
        .topic = "replication",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_link,
        .cause = "no replication address is on a working link",
        .action = "check its cable, and replication_address in kemari.conf",
    },
    /*
     * The primary's and the standby's nodes reach its [replication
     * ports](install.md#ports) at one of its addresses.
     */
    {
        .id = "host-port-blocked",
        .topic = "replication",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_port,
        .cause = "{name} cannot reach its replication ports",
        .action = "check the link, and open the TCP ports {value} in the "
                  "firewalls",
    },
    /* The storage of the VMs' files answers. */
    {
        .id = "host-storage-hangs",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_answering_storage,
        .cause = "the storage of a VM's files does not answer",
        .action = "check its mounts",
    },
    /* It has the images that `kemarictl provision` creates. */
    {
        .id = "image-missing",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_images,
        .cause = "{vm} cannot run here without {name}",
        .command = "kemarictl provision {vm}",
    },
    /*
     * It has the VM's other files and devices, and what `kemari-reserve` needs.
     */
    {
        .id = "file-missing",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_files,
        .cause = "{vm} cannot run here without {name}",
        .action = "provide it on this node",
    },
    /* It has a valid `config` file, if the resource uses one. */
    {
        .id = "config-missing",
        .topic = "resources",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_configs,
        .cause = "{vm} cannot boot here",
        .action = "provide a valid {name} that only root can write",
    },
    /* It has the guest's bridges, and they are up. */
    {
        .id = "bridge-missing",
        .topic = "network",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_bridges,
        .cause = "it has no bridge {name}, which {vm} uses, or it is down",
        .action = "create it, or bring it up",
    },
    /* Pacemaker runs an instance of the resource there. */
    {
        .id = "instance-missing",
        .topic = "resources",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_instance,
        .cause = "Pacemaker does not run {name} here",
        .action = "see in `pcs status` whether it is starting, unmanaged or "
                  "banned; a lasting ban needs resource-discovery=never",
    },
    /* Its replica can be opened, and may be overwritten. */
    {
        .id = "replica-unusable",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_replica,
        .cause = "{value}",
        .action = "{wanted}; then run there: {command}",
        .command = "kemarictl {name} {vm}",
        .at = "{node}",
    },
    /* Its [read-only images](vms.md#read-only-images) equal the guest's. */
    {
        .id = "image-differs",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_read_only,
        .cause = "{value}",
        .action = "if the image was updated under the running guest, reboot "
                  "that; otherwise move each wrong copy aside, and run: "
                  "{command}",
        .command = "kemarictl provision {vm}",
    },
    /* It has the memory for a standby. */
    {
        .id = "memory-short",
        .topic = "memory",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_memory,
        .cause = "it lacks {value} MiB for a standby of {vm}",
        .action = "stop a guest or a program there, add memory or a host, or "
                  "overcommit it with vm_memory_mib",
    },
    /* For `adopt`, this host and another one meet these rows. */
    {
        .id = "no-first-standby",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .flags = KMR_CTL_PRECONDITION_SUM,
        .check = kmr_ctl_needs_standby_first,
        .cause = "a VM needs this host and another one; {name}: {value}",
        .action = "{wanted}",
    },
    /* A third host meets them, so that a new standby follows a takeover. */
    {
        .id = "no-next-standby",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .flags = KMR_CTL_PRECONDITION_SUM,
        .check = kmr_ctl_needs_standby_next,
        .cause = "no new standby could follow a takeover; {name}: {value}",
        .action = "{wanted}",
    },
    { 0 },
};
