/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * kemarictl, the command-line tool for administrators, the resource agent and
 * the fence agent. This file is its table of commands; see kemarictl(8).
 *
 * Most commands send a request to the local kemarid and print the reply.
 * kemarid in turn runs kemarictl as a killable child process for work that can
 * block on a disk.
 */
#include "kemarictl/adopt/adopt.h"
#include "kemarictl/backup/backup.h"
#include "kemarictl/backup/backup_job.h"
#include "kemarictl/operate/cd.h"
#include "kemarictl/define/check.h"
#include "kemarictl/util/command.h"
#include "kemarictl/operate/daemon_commands.h"
#include "kemarictl/define/define.h"
#include "kemarictl/helper/definition_cache.h"
#include "kemarictl/define/devices.h"
#include "kemarictl/doctor/doctor.h"
#include "kemarictl/monitor/domains.h"
#include "kemarictl/operate/drain.h"
#include "kemarictl/monitor/events.h"
#include "kemarictl/operate/grow.h"
#include "kemarictl/define/guard.h"
#include "kemarictl/helper/guard_dbus.h"
#include "kemarictl/monitor/health.h"
#include "kemarictl/operate/hotplug.h"
#include "kemarictl/define/import.h"
#include "kemarictl/monitor/metrics.h"
#include "kemarictl/helper/node_task.h"
#include "kemarictl/helper/ocf_action.h"
#include "kemarictl/util/options.h"
#include "kemarictl/monitor/overview.h"
#include "kemarictl/helper/prepare_boot.h"
#include "kemarictl/helper/prepare_tpm.h"
#include "kemarictl/operate/protect.h"
#include "kemarictl/helper/qualify.h"
#include "kemarictl/operate/rebalance.h"
#include "kemarictl/adopt/release.h"
#include "kemarictl/helper/replica_store.h"
#include "kemarictl/monitor/report.h"
#include "kemarictl/operate/reset.h"
#include "kemarictl/backup/restore.h"
#include "kemarictl/backup/site.h"
#include "kemarictl/monitor/status.h"
#include "kemarictl/monitor/streams.h"
#include "kemarictl/operate/upgrade.h"
#include "kemarictl/operate/verify.h"

static const struct kmr_ctl_command commands[] = {
    {
        .heading = "Monitoring",
        .name = "status",
        .operands = "[VM]",
        .max_operands = 1,
        .options = kmr_ctl_options_status,
        .summary = "Show the state of all VMs, or the details of one",
        .details =
            "Exit status: 0 OK, 1 WARNING (for example, no standby), "
            "2 CRITICAL (a VM is\n"
            "down, or there is no quorum), 3 UNKNOWN (no reply from kemarid).",
        .run = kmr_ctl_status_run,
    },
    {
        .name = "watch",
        .operands = "[VM]",
        .max_operands = 1,
        .options = kmr_ctl_options_status,
        .summary = "Show the status and refresh it every second",
        .run = kmr_ctl_status_watch,
    },
    {
        .name = "overview",
        .options = kmr_ctl_options_overview,
        .summary = "Show the nodes, and what the failure of each would do",
        .run = kmr_ctl_overview_run,
    },
    {
        .name = "events",
        .operands = "[VM]",
        .max_operands = 1,
        .options = kmr_ctl_options_events,
        .summary = "Show recent boots, takeovers, handovers and failures",
        .run = kmr_ctl_events_run,
    },
    {
        .name = "health",
        .summary = "Show the hardware health of all nodes",
        .run = kmr_ctl_health_run,
    },
    {
        .name = "streams",
        .summary = "Show the hold time and the traffic of all protected VMs",
        .run = kmr_ctl_streams_run,
    },
    {
        .name = "metrics",
        .summary = "Print metrics in the Prometheus text format",
        .run = kmr_ctl_metrics_run,
    },
    {
        .heading = "Setup",
        .name = "doctor",
        .options = kmr_ctl_options_doctor,
        .summary = "Check the configuration of the nodes, and suggest fixes",
        .run = kmr_ctl_doctor_run,
    },
    {
        .name = "domains",
        .summary = "List this node's domains that Kemari does not manage",
        .run = kmr_ctl_domains_run,
    },
    {
        .name = "adopt",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_adopt,
        .summary = "Protect a domain of this node's libvirt",
        .locks_vm = true,
        .run = kmr_ctl_adopt_run,
    },
    {
        .name = "release",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_release,
        .summary = "Give a VM on this node back to plain libvirt",
        .locks_vm = true,
        .run = kmr_ctl_release_run,
    },
    {
        .name = "check",
        .operands = "FILE",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_check,
        .summary = "Check whether a libvirt domain XML can be protected",
        .run = kmr_ctl_check_run,
    },
    {
        .name = "import",
        .operands = "DOMAIN|FILE",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_import,
        .summary = "Convert a libvirt domain to one that can be protected",
        .details = "An argument that contains a slash is an XML file.",
        .run = kmr_ctl_import_run,
    },
    {
        .name = "define",
        .operands = "FILE",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_define,
        .summary = "Store a VM's domain XML for the whole cluster",
        .run = kmr_ctl_define_run,
    },
    {
        .name = "edit",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Edit a VM's domain XML, for its next boot",
        .run = kmr_ctl_define_edit,
    },
    {
        .name = "dumpxml",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Print the domain XML from which a VM boots",
        .run = kmr_ctl_define_dumpxml,
    },
    {
        .name = "undefine",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .locks_vm = true,
        .summary = "Remove a VM's definition, and keep its disks",
        .run = kmr_ctl_define_undefine,
    },
    {
        .name = "devices",
        .operands = "[TYPE...]",
        .max_operands = 60,
        .summary = "Show which QEMU device types are supported",
        .run = kmr_ctl_devices_run,
    },
    {
        .heading = "Operation",
        .name = "protect",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Wait until a VM is protected, and show the progress",
        .details = "This also ends a suspension by unprotect.",
        .run = kmr_ctl_protect_run,
    },
    {
        .name = "unprotect",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_unprotect,
        .summary = "Let a VM run without a standby for a limited time",
        .run = kmr_ctl_protect_unprotect,
    },
    {
        .name = "handover",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Move a VM to its standby node (switchover)",
        .run = kmr_ctl_daemon_commands_run,
    },
    {
        .name = "takeover",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Make the standby take over, if that is safe (failover)",
        .run = kmr_ctl_daemon_commands_run,
    },
    {
        .name = "drill",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Test a handover, and measure the downtime",
        .run = kmr_ctl_protect_drill,
    },
    {
        .name = "upgrade",
        .operands = "[VM]",
        .max_operands = 1,
        .options = kmr_ctl_options_upgrade,
        .summary = "Move running guests to the newest installed QEMU",
        .run = kmr_ctl_upgrade_run,
    },
    {
        .name = "rebalance",
        .options = kmr_ctl_options_rebalance,
        .summary = "Spread the guests and standbys evenly over the nodes",
        .run = kmr_ctl_rebalance_run,
    },
    {
        .name = "resync",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Start a new standby now, without waiting for a retry",
        .details = "Run this command on the primary node.",
        .run = kmr_ctl_daemon_commands_run,
    },
    {
        .name = "verify",
        .operands = "VM|--all",
        .max_operands = 1,
        .options = kmr_ctl_options_verify,
        .summary = "Compare or repair the disk replicas of a running VM",
        .run = kmr_ctl_verify_run,
    },
    {
        .name = "backup",
        .operands = "VM|--all DIRECTORY",
        .min_operands = 1,
        .max_operands = 2,
        .options = kmr_ctl_options_backup,
        .summary = "Back up the disks of a running VM, incrementally",
        .details = "Run this command on the primary node.",
        .run = kmr_ctl_backup_run,
    },
    {
        .name = "drain",
        .operands = "NODE",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_drain,
        .summary = "Move all VMs off a node, and keep them off",
        .run = kmr_ctl_drain_run,
    },
    {
        .name = "evacuate",
        .summary = "Hand over this node's VMs, and stop its standbys",
        .details = "The exit status is 1 while any remain; then run it again.",
        .run = kmr_ctl_daemon_commands_run,
    },
    {
        .heading = "Changing a running VM (on its primary node)",
        .name = "grow",
        .operands = "VM DISK SIZE",
        .min_operands = 3,
        .max_operands = 3,
        .summary = "Enlarge a disk",
        .details =
            "DISK is a target such as vda, and SIZE a total such as 200G.",
        .run = kmr_ctl_grow_run,
    },
    {
        .name = "attach",
        .operands = "VM FILE",
        .min_operands = 2,
        .max_operands = 2,
        .summary = "Add a disk or a NIC",
        .details = "FILE contains a libvirt <disk> or <interface> element.",
        .run = kmr_ctl_hotplug_attach,
    },
    {
        .name = "detach",
        .operands = "VM DISK|MAC",
        .min_operands = 2,
        .max_operands = 2,
        .summary = "Remove a disk or a NIC",
        .details = "A disk's images are not deleted.",
        .run = kmr_ctl_hotplug_detach,
    },
    {
        .name = "cd",
        .operands = "VM DRIVE FILE|--eject",
        .min_operands = 2,
        .max_operands = 3,
        .options = kmr_ctl_options_cd,
        .summary = "Change the medium in a CD drive",
        .details = "Every host needs the ISO image under the same path.",
        .run = kmr_ctl_cd_run,
    },
    {
        .heading = "Recovery",
        .name = "reset",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Reset a hung guest, which loses its unsaved data",
        .run = kmr_ctl_reset_run,
    },
    {
        .name = "force-boot",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_data_loss,
        .summary = "Declare a VM stopped everywhere, so that it can boot here",
        .details = "Data is lost if the VM still runs, or if the replica here "
                   "is outdated.",
        .run = kmr_ctl_daemon_commands_slow,
    },
    {
        .name = "discard",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_data_loss,
        .summary = "Allow a resync to overwrite this node's disk replica",
        .run = kmr_ctl_daemon_commands_slow,
    },
    {
        .name = "restore",
        .operands = "VM DIRECTORY",
        .min_operands = 2,
        .max_operands = 2,
        .options = kmr_ctl_options_restore,
        .summary = "Boot a VM from a backup, and keep its old disks",
        .locks_vm = true,
        .run = kmr_ctl_restore_run,
    },
    {
        .name = "site",
        .operands = "ACTION [ARGUMENT...]",
        .min_operands = 1,
        .max_operands = 4,
        .options = kmr_ctl_site_options,
        .summary = "Keep a copy of a VM at a second site, and start it there",
        .details = kmr_ctl_site_details,
        .run = kmr_ctl_site_run,
    },
    {
        .name = "report",
        .operands = "[FILE]",
        .max_operands = 1,
        .summary = "Collect this node's state and logs, without secrets",
        .run = kmr_ctl_report_run,
    },
    {
        .name = "recording",
        .summary = "Save kemarid's flight recorder to a file for a bug report",
        .run = kmr_ctl_daemon_commands_run,
    },
    {
        .heading = "Internal (used by the agents and by kemarid)",
        .name = "resource",
        .operands = "ACTION VM [NAME=VALUE...]",
        .min_operands = 2,
        .max_operands = 60,
        .options = kmr_ctl_options_resource,
        .summary = "Run an action of the resource agent ocf:kemari:vm",
        .details = "The exit status is an OCF return code.",
        .run = kmr_ctl_ocf_action_run,
    },
    {
        .name = "fence",
        .operands = "NODE|--list",
        .max_operands = 1,
        .options = kmr_ctl_options_fence,
        .summary = "Ask a node to kill its QEMU processes and self-fence",
        .run = kmr_ctl_daemon_commands_fence,
    },
    {
        .name = "definition",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .options = kmr_ctl_options_definition,
        .summary = "Copy a VM's definition from the CIB to this node's cache",
        .run = kmr_ctl_definition_cache_run,
    },
    {
        .name = "node-task",
        .operands = "NODE",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Run this node's part of a cluster-wide command",
        .run = kmr_ctl_node_task_run,
    },
    {
        .name = "request",
        .summary = "Pass a request of kemari-qualify to kemarid",
        .run = kmr_ctl_qualify_request,
    },
    {
        .name = "replica",
        .operands = "VM",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Inspect the local replica, or update its metadata",
        .run = kmr_ctl_replica_store_run,
    },
    {
        .name = "backup-job",
        .operands = "VM SCRATCH BACKUP [PARENT]",
        .min_operands = 3,
        .max_operands = 4,
        .summary = "Run libvirt's backup job until the input ends",
        .run = kmr_ctl_backup_job_run,
    },
    {
        .name = "check-files",
        .operands = "FILE",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Check the paths and backing chains in a domain XML",
        .run = kmr_ctl_check_files,
    },
    {
        .name = "guard-start",
        .summary = "Check that libvirt may start the domain on stdin",
        .run = kmr_ctl_guard_run,
    },
    {
        .name = "guard-dbus",
        .summary = "Update the D-Bus policy for libvirt-dbus",
        .run = kmr_ctl_guard_dbus_run,
    },
    {
        .name = "prepare-boot",
        .operands = "VM NODE",
        .min_operands = 2,
        .max_operands = 2,
        .summary = "Check that a VM may boot, or resume from its saved memory",
        .run = kmr_ctl_prepare_boot_run,
    },
    {
        .name = "prepare-tpm",
        .operands = "NODE",
        .min_operands = 1,
        .max_operands = 1,
        .summary = "Provide the TPM's state for the domain XML on stdin",
        .run = kmr_ctl_prepare_tpm_run,
    },
    { 0 },
};

int main(int argc, char **argv)
{
    return kmr_ctl_command_dispatch(commands, argc, argv);
}
