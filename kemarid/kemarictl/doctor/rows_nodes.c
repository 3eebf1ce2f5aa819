/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What each node needs by itself, as its survey has it. */
#include "kemarictl/disk/reservation.h"
#include "kemarictl/doctor/rows.h"

static void check_nvram_copies(struct kmr_ctl_facts *facts,
                               const struct kmr_ctl_node_facts *node)
{
    KMR_INFO_EACH(vm, node->survey.uncopied_nvram) {
        KMR_CTL_UNMET(facts, .node = node->name, .vm = vm);
    }
}

static void check_notifications(struct kmr_ctl_facts *facts,
                                const struct kmr_ctl_node_facts *node)
{
    if (*node->survey.notify_error) {
        KMR_CTL_UNMET(facts, .node = node->name,
                      .value = node->survey.notify_error);
    }
}

static void check_names(struct kmr_ctl_facts *facts,
                        const struct kmr_ctl_node_facts *node)
{
    KMR_INFO_EACH(name, node->survey.names) {
        KMR_CTL_UNMET(facts, .row = name->resolves ? "name-needs-dns" : NULL,
                      .node = node->name, .name = name->name);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_nodes[] = {
    /* `/var/lib/kemari` is writable, and has 256 KiB free. */
    {
        .id = "state-directory-full",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .refuses = KMR_CTL_OCCASION_ADOPT,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_HELD |
                    KMR_CTL_PLIGHT_NO_STANDBY,
        .check_survey = kmr_ctl_condition_forbid,
        .arg.member = KMR_CTL_SURVEYED(state_full),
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
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_survey = check_nvram_copies,
        .cause = "cannot copy the UEFI variables of {vm}, so a boot on another "
                 "host could get old ones",
        .action = "see why with: journalctl -u kemarid -g UEFI",
    },
    /* `notify_command` succeeds. */
    {
        .id = "notification-failing",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_survey = check_notifications,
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
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_DEFINE,
        .flags = KMR_CTL_ROW_HOSTS_ONLY,
        .check_survey = kmr_ctl_condition_forbid,
        .arg.member = KMR_CTL_SURVEYED(lock_manager),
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
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .refuses = KMR_CTL_OCCASION_ADOPT | KMR_CTL_OCCASION_DEFINE,
        .check_survey = kmr_ctl_condition_forbid,
        .arg.member = KMR_CTL_SURVEYED(settings_exposed),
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
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check_survey = kmr_ctl_rows_hosts_check_lacks,
        .arg.text = "multipath",
        .cause = "multipathd could undo the fencing of {name}",
        .action = KMR_CTL_RESERVATION_KEY_ADVICE,
    },
    /* The names of replication addresses and disk servers resolve. */
    {
        .id = "name-unresolved",
        .topic = "names",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_survey = check_names,
        .cause = "cannot resolve {name}, which replication or a disk needs",
        .action = "add it to /etc/hosts",
    },
    /* Replication addresses and disk servers are named in `/etc/hosts`. */
    {
        .id = "name-needs-dns",
        .topic = "names",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .cause = "only DNS resolves {name}, so no VM gets a standby while DNS "
                 "is down",
        .action = "add it to /etc/hosts",
    },
    {},
};
