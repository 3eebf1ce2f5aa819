/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Declares the options of kemarictl's commands; see kemarictl(8). */
#include "kemarictl/util/options.h"

#include <stddef.h>

/*
 * An option has a name, its value's placeholder (NULL for a flag), a help text
 * (NULL for a hidden alias), and one of these: kemarictl either handles it, or
 * forwards it to kemarid.
 */
#define LOCAL false
#define FORWARD true

const struct kmr_ctl_option kmr_ctl_options_status[] = {
    { "--all", NULL, "Include VMs whose resource was deleted", LOCAL },
    { "--backups", NULL, "Add the time of the last backup to JSON or XML",
      LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_overview[] = {
    { "--publish", NULL, "Keep a copy up to date that all users can read",
      LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_events[] = {
    { "--verbose", NULL, "Show every state transition of every node", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_doctor[] = {
    { "--here", NULL, "Check only this node", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_adopt[] = {
    { "--dry-run", NULL, "Only check, and show the plan", LOCAL },
    { "--reboot", NULL, "Shut the guest down, and boot it again", LOCAL },
    { "--disks=replicated", NULL,
      "Replicate the disks (default if one is local)", LOCAL },
    { "--disks=shared", NULL, "Use the same disks on all nodes", LOCAL },
    { "--allow-guest-changes", NULL, "Allow changes that the guest can see",
      LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_release[] = {
    { "--dry-run", NULL, "Only check, and show the plan", LOCAL },
    { "--reboot", NULL, "Shut the guest down, and boot it again", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_check[] = {
    { "--disks=replicated", NULL, "Assume replicated, not shared disks",
      LOCAL },
    { "--disks=own", NULL, NULL, LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_define[] = {
    { "--disks", "MODE", "Storage mode: shared, replicated or reserved",
      LOCAL },
    { "--origin", "NODE", "Node whose replica has the data (default: this one)",
      LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_definition[] = {
    { "--config", "FILE", "Print this file, unless it is the cache", LOCAL },
    { "--parameters", NULL, "Print config, disks and origin, not the XML",
      LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_import[] = {
    { "--output", "FILE", "Write to FILE instead of /etc/kemari/VM.xml",
      LOCAL },
    { "--disks=replicated", NULL, "Assume replicated, not shared disks",
      LOCAL },
    { "--disks=own", NULL, NULL, LOCAL },
    { "--allow-guest-changes", NULL, "Allow changes that the guest can see",
      LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_cd[] = {
    { "--eject", NULL, "Leave the drive empty", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_unprotect[] = {
    { "--for", "DURATION", "Required: from 1s to 24h, such as 30m", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_verify[] = {
    { "--all", NULL, "Verify all running VMs with replicated disks", LOCAL },
    { "--here", NULL, "With --all: only VMs that run on this node", LOCAL },
    { "--bandwidth", "MIB_S", "Limit the rate (1 to 100000 MiB/s)", LOCAL },
    { "--cancel", NULL, "Cancel a running verification", LOCAL },
    { "--keep", "NODE", "Repair mismatches with the data of NODE", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_upgrade[] = {
    { "--all", NULL, "Upgrade all running VMs, one at a time", LOCAL },
    { "--release", "X.Y", "Use this release of QEMU, not the newest", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_rebalance[] = {
    { "--dry-run", NULL, "Only show the nodes' loads and the plan", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_backup[] = {
    { "--all", NULL, "Back up all VMs that run on this node", LOCAL },
    { "--full", NULL, "Begin a new chain with a full backup", LOCAL },
    { "--keep", "COUNT", "Then remove all but the newest COUNT chains", LOCAL },
    { "--scratch", "DIR", "Buffer overwritten data in DIR meanwhile", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_drain[] = {
    { "--dry-run", NULL, "Only check, and show the plan", LOCAL },
    { "--cancel", NULL, "Return the node to service", LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_restore[] = {
    { "--from", "BACKUP", "Restore BACKUP instead of the newest one", LOCAL },
    { "--accept-data-loss", NULL, "Proceed; otherwise only check the backup",
      LOCAL },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_data_loss[] = {
    { "--accept-data-loss", NULL,
      "Proceed; otherwise only show what would be lost", FORWARD },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_fence[] = {
    { "--action", "reboot|off", "Reboot NODE, or power it off", FORWARD },
    { "--confirm-ms", "MS", "Timeout for NODE to kill its QEMUs", FORWARD },
    { "--leave-ms", "MS", "Timeout for NODE to leave the cluster", FORWARD },
    { "--status", NULL, "Only test whether NODE can be fenced", FORWARD },
    { "--list", NULL, "List the nodes that can be fenced", FORWARD },
    { 0 },
};

const struct kmr_ctl_option kmr_ctl_options_resource[] = {
    { "--config", "FILE", "Domain XML of the VM", FORWARD },
    { "--timeout-ms", "MS", "Timeout of the action", FORWARD },
    { 0 },
};
