/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the doctor finds about this node's settings, clock and updates. */
#include <errno.h>
#include <sys/timex.h>

#include "common/config.h"
#include "kemarictl/doctor/rows.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/program.h"

/* The parser's messages quote nothing from the file, which may be private. */
static void check_settings(struct kmr_ctl_facts *facts)
{
    struct kmr_config config;
    char error[512];

    kmr_config_init(&config);
    int err =
        kmr_config_read(KMR_CTL_CONFIG_FILE, &config, error, sizeof(error));

    if (err < 0 && err != -ENOENT) {
        KMR_CTL_UNMET(facts, .value = error);
    }
}

static void check_clock(struct kmr_ctl_facts *facts)
{
    if (adjtimex(&(struct timex){}) == TIME_ERROR) {
        KMR_CTL_UNMET(facts);
    } else {
        kmr_ctl_condition_pass(facts, "synchronized");
    }
}

/* Automatic updates run on all nodes in the same night. */
static void check_updates(struct kmr_ctl_facts *facts)
{
    const char *text = kmr_ctl_facts_output(KMR_ARGV("apt-config", "dump"));
    bool upgrades = strstr(text, "APT::Periodic::Unattended-Upgrade \"1\"");

    if (upgrades &&
        !strstr(text, "Unattended-Upgrade::Package-Blacklist:: \"corosync")) {
        KMR_CTL_UNMET(facts);
    } else if (upgrades &&
               strstr(text, "Unattended-Upgrade::Automatic-Reboot \"true\"")) {
        KMR_CTL_UNMET(facts, .row = "updates-reboot");
    } else {
        kmr_ctl_condition_pass(facts, "no automatic restarts");
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_system[] = {
    /* `kemari.conf` has an error. */
    {
        .id = "settings-invalid",
        .topic = "kemari.conf",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .check = check_settings,
        .cause = "{value}",
    },
    /* The clock is not synchronized. */
    {
        .id = "clock-unsynchronized",
        .topic = "clock",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_clock,
        .cause = "the clock is not synchronized, so events may be listed out "
                 "of order",
        .action = "install chrony",
    },
    /* unattended-upgrades may upgrade Corosync. */
    {
        .id = "updates-restart",
        .topic = "updates",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_updates,
        .cause =
            "unattended-upgrades may restart corosync on all nodes at once",
        .action = "add \"corosync\"; \"pacemaker\"; \"libvirt\"; to "
                  "Unattended-Upgrade::Package-Blacklist",
    },
    /* unattended-upgrades may reboot the node. */
    {
        .id = "updates-reboot",
        .topic = "updates",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "unattended-upgrades may reboot all nodes at once",
        .action = "set Unattended-Upgrade::Automatic-Reboot \"false\", or a "
                  "different Automatic-Reboot-Time on each node",
    },
    {},
};
