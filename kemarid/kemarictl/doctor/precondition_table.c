/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists what protection needs. docs/preconditions.md has each row. */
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
    {
        .id = "sbd-unconfigured",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .check = kmr_ctl_needs_fencing_sbd_config,
        .cause = "Pacemaker relies on SBD's watchdog, but there is no "
                 "/etc/default/sbd or /etc/sysconfig/sbd, so a guest could "
                 "run twice",
        .action = "run: pcs stonith sbd enable",
    },
    {
        .id = "sbd-two-nodes",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .check = kmr_ctl_needs_fencing_sbd_majority,
        .cause = "SBD's watchdog cannot choose between two nodes, so a guest "
                 "could run twice",
        .action = "add a vote-only node or a quorum device, or unset "
                  "stonith-watchdog-timeout",
    },
    {
        .id = "sbd-quorum-device",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .check = kmr_ctl_needs_fencing_sbd_qdevice,
        .cause = "SBD ignores a quorum device whose sync_timeout ({wanted} s) "
                 "exceeds SBD_WATCHDOG_TIMEOUT ({value} s), so a guest could "
                 "run twice",
        .action = "raise the latter in SBD's configuration file",
    },
    {
        .id = "sbd-timeout",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .check = kmr_ctl_needs_fencing_sbd_timeout,
        .cause = "an isolated node can run for {value}, so a guest could run "
                 "twice",
        .action = "run: {wanted}",
    },
    {
        .id = "sbd-fencer-timeout",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_sbd_patience,
        .cause = "SBD's watchdog fences a node in {value} s, but Pacemaker "
                 "gives up earlier",
        .action = "run: {wanted}",
    },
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
    {
        .id = "fencing-disabled",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_enabled,
        .cause = "a lost node needs fencing, but {name} is {value}",
        .action = "run: {wanted}",
    },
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
    {
        .id = "fence-device-failed",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_working_device,
        .cause = "the fence device for {name} has failed to start",
        .action = "correct its address and password, and run: pcs stonith "
                  "cleanup",
    },
    {
        .id = "node-not-fenced",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .check = kmr_ctl_needs_fencing_lost_nodes,
        .cause = "{name} is lost and not fenced, so no VM boots",
        .action = "if its fencing fails, cut its power, and then run: pcs "
                  "stonith confirm {name}",
    },
    {
        .id = "fence-device-stopped",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_fencing_started_device,
        .cause = "no fence device for {name} is started",
        .action = "see why with: pcs stonith status",
    },
    {
        .id = "fabric-fencing",
        .topic = "fencing",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .flags = KMR_CTL_PRECONDITION_SHARED_ONLY |
                 KMR_CTL_PRECONDITION_STALLS_FENCING,
        .check = kmr_ctl_needs_fencing_power,
        .cause = "the fence device {value} leaves {name} running, but a "
                 "takeover of shared disks needs its power cut",
        .action = "use replicated or reserved disks, or put a power device "
                  "into each fencing level, as with: pcs stonith level add 1 "
                  "{name} {value} POWER_DEVICE",
    },

    /* ---- Pacemaker's properties, and the quorum ---- */
    {
        .id = "quorum-policy-unset",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_cluster_policy_set,
        .cause = "no-quorum-policy is not set, so Pacemaker stops the "
                 "resources of a node without quorum",
        .action = "run: pcs property set no-quorum-policy=freeze",
        .set = kmr_ctl_needs_cluster_set_policy,
        .setting = "no-quorum-policy=freeze",
    },
    {
        .id = "quorum-policy",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM | KMR_CTL_OCCASION_START,
        .check = kmr_ctl_needs_cluster_policy,
        .cause = "with no-quorum-policy={value}, a partition without quorum "
                 "stops or fences what a guest needs",
        .action = "run: {wanted}",
    },
    {
        .id = "maintenance-mode",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_FIRST_START,
        .check = kmr_ctl_needs_cluster_managed,
        .cause = "with maintenance-mode=true, Pacemaker neither starts a VM "
                 "nor recovers a node",
        .action = "run: pcs property set maintenance-mode=false",
    },
    {
        .id = "stop-all-resources",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_FIRST_START |
                   KMR_CTL_OCCASION_START,
        .check = kmr_ctl_needs_cluster_running,
        .cause = "with stop-all-resources=true, Pacemaker runs no VM",
        .action = "run: pcs property set stop-all-resources=false",
    },
    {
        .id = "guest-unmonitored",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_cluster_monitored,
        .cause = "Pacemaker does not monitor {vm}, which runs on {value}",
        .action = "see why with `pcs status` and `crm_simulate -Ls`, and then "
                  "run: pcs resource refresh {name}",
    },
    {
        .id = "promoted-max",
        .topic = "resources",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .check = kmr_ctl_needs_cluster_one_promoted,
        .cause = "promoted-max exceeds 1, so {vm} cannot be promoted",
        .action = "run: pcs resource meta {name} promoted-max=1",
    },
    {
        .id = "colocation-broken",
        .topic = "pacemaker",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_standby_colocation,
        .cause = "Pacemaker does not promote {vm}, which has the colocation "
                 "{name}",
        .action = "run: kemarictl rebalance",
    },
    {
        .id = "clone-max",
        .topic = "resources",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_standby_clone_max,
        .cause = "clone-max={value} can keep {vm} off the host that it needs "
                 "for a boot or a new standby",
        .action = "run: pcs resource meta {name} clone-max=",
    },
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
    {
        .id = "quorum-device",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .check = kmr_ctl_needs_cluster_qdevice,
        .cause = "no guest would continue if a node failed, because the "
                 "quorum device does not vote",
        .action = "run: pcs quorum device status",
    },
    {
        .id = "voter-not-banned",
        .topic = "quorum",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .check = kmr_ctl_needs_cluster_voter_ban,
        .cause = "only votes, but Pacemaker takes it for a host",
        .action = "run: pcs constraint location add vote-only-{node} "
                  "'regexp%.*' {node} -- -INFINITY resource-discovery=never",
    },

    /* ---- Each node ---- */
    {
        .id = "kemarid-missing",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .check = kmr_ctl_needs_hosts_kemarid,
        .cause = "{name} has no kemarid, or one with another "
                 "/etc/corosync/authkey",
        .action = "compare that file, and run there: systemctl enable --now "
                  "kemarid",
    },
    {
        .id = "kemarid-too-old",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = ANY_BOOT,
        .check = kmr_ctl_needs_hosts_known_protocol,
        .cause = "{name} runs Kemari 0.1, so its messages are refused, and no "
                 "VM boots",
        .action = "upgrade it to 0.2 first",
    },
    {
        .id = "key-missing",
        .topic = "encryption",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .check = kmr_ctl_needs_hosts_key,
        .cause = "Corosync has no key file, from which tls = auto would "
                 "encrypt a guest's memory, so no VM gets a standby",
        .action = "run corosync-keygen and copy /etc/corosync/authkey to all "
                  "nodes, or allow clear text with tls = no in kemari.conf",
    },
    {
        .id = "key-differs",
        .topic = "encryption",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_hosts_same_key,
        .cause = "its /etc/corosync/authkey differs from another node's, so "
                 "it could not rejoin the cluster",
        .action = "copy one key to all nodes",
    },
    {
        .id = "tls-differs",
        .topic = "encryption",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .refuses = NEW_VM,
        .check = kmr_ctl_needs_hosts_same_tls,
        .cause = "the hosts differ in tls ({value}), so they cannot all "
                 "replicate to each other",
        .action = "make it equal in kemari.conf, and run: systemctl reload "
                  "kemarid",
    },
    {
        .id = "heartbeat-differs",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .check = kmr_ctl_needs_hosts_same_heartbeat,
        .cause = "the nodes differ in their heartbeats ({value}), so a "
                 "takeover can be late or needless",
        .action = "make [cluster] equal in kemari.conf, and run: systemctl "
                  "restart kemarid",
    },
    {
        .id = "state-directory-full",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .check = kmr_ctl_needs_hosts_state_space,
        .cause = KMR_LOCALSTATEDIR "/lib/kemari is full or read-only, but a "
                                   "takeover needs the votes there",
        .action = "free some space",
    },
    {
        .id = "uefi-not-copied",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_hosts_nvram_copies,
        .cause = "cannot copy the UEFI variables of {vm}, so a boot on another "
                 "host could get old ones",
        .action = "see why with: journalctl -u kemarid -g UEFI",
    },
    {
        .id = "lock-manager",
        .topic = "libvirt",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_DEFINE,
        .check = kmr_ctl_needs_hosts_no_lock_manager,
        .cause = "libvirt has a lock_manager, which does not lock a guest's "
                 "disks after a takeover",
        .action = "remove that setting from /etc/libvirt/qemu.conf, and run: "
                  "systemctl restart libvirtd",
    },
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
    {
        .id = "multipath-key",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ERROR,
        .check = kmr_ctl_needs_hosts_no_multipath_key,
        .cause = "multipathd could undo the fencing of {name}",
        .action = KMR_CTL_RESERVATION_KEY_ADVICE,
    },
    {
        .id = "name-unresolved",
        .topic = "names",
        .severity = KMR_CTL_PRECONDITION_WARNING,
        .check = kmr_ctl_needs_hosts_resolved_names,
        .cause = "cannot resolve {name}, which replication or a disk needs",
        .action = "add it to /etc/hosts",
    },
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
    {
        .id = "host-offline",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_online,
        .cause = "it is offline, or its kemarid does not answer",
        .action = "start it, or run there: pcs cluster start; systemctl "
                  "restart kemarid",
    },
    {
        .id = "host-out-of-service",
        .topic = "nodes",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_in_service,
        .cause = "it is in {value} mode",
        .action = "run: {wanted}",
    },
    {
        .id = "host-without-libvirt",
        .topic = "libvirt",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_libvirt,
        .cause = "libvirtd does not respond",
        .action = "run there: systemctl restart libvirtd",
    },
    {
        .id = "host-link-down",
        .topic = "replication",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_link,
        .cause = "no replication address is on a working link",
        .action = "check its cable, and replication_address in kemari.conf",
    },
    {
        .id = "host-port-blocked",
        .topic = "replication",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_port,
        .cause = "{name} cannot reach its replication ports",
        .action = "check the link, and open replication_ports in the firewall",
    },
    {
        .id = "host-storage-hangs",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_answering_storage,
        .cause = "the storage of a VM's files does not answer",
        .action = "check its mounts",
    },
    {
        .id = "image-missing",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_images,
        .cause = "{vm} cannot run here without {name}",
        .action = "run: kemarictl provision {vm}",
    },
    {
        .id = "file-missing",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_files,
        .cause = "{vm} cannot run here without {name}",
        .action = "provide it on this node",
    },
    {
        .id = "config-missing",
        .topic = "resources",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_configs,
        .cause = "{vm} cannot boot here",
        .action = "provide a valid {name} that only root can write",
    },
    {
        .id = "bridge-missing",
        .topic = "network",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_hosts_bridges,
        .cause = "it has no bridge {name}, which {vm} uses, or it is down",
        .action = "create it, or bring it up",
    },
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
    {
        .id = "replica-unusable",
        .topic = "storage",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_replica,
        .cause = "{value}",
        .action = "see: kemarictl status {vm}",
    },
    {
        .id = "memory-short",
        .topic = "memory",
        .severity = KMR_CTL_PRECONDITION_ADVICE,
        .flags = KMR_CTL_PRECONDITION_EXCLUDES_HOST,
        .check = kmr_ctl_needs_standby_memory,
        .cause = "it lacks {value} MiB for a standby of {vm}",
        .action = "add memory or a host, or stop a VM",
    },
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
