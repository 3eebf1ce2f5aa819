/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What keeps a QEMU off a host, whatever the VM's other QEMUs do. */
#include "kemarictl/doctor/rows.h"

/* Pacemaker also shows a node that has not joined it as in standby mode. */
static bool is_joining(const struct kmr_ctl_node_facts *node)
{
    return kmr_xml_find(node->mon,
                        "self::*[@pending='true' or @unclean='true']");
}

/*
 * Compares kemarid's view of a node with Pacemaker's. They can differ: after a
 * blackout, kemarid answers long before Pacemaker has elected a DC.
 */
static void check_online(struct kmr_ctl_facts *facts,
                         const struct kmr_ctl_node_facts *node)
{
    bool is_down = kmr_ctl_pacemaker_is_down(facts->cluster, node->name);

    if (!node->member.responsive) {
        /* Without a status no node is responsive, which proves nothing. */
        if (node->member.present || is_down || is_joining(node)) {
            KMR_CTL_UNMET(facts, .node = node->name);
        }
    } else if (is_joining(node)) {
        KMR_CTL_UNMET(facts, .row = "host-joining", .node = node->name);
    } else if (is_down) {
        KMR_CTL_UNMET(facts, .row = "host-without-pacemaker",
                      .node = node->name);
    }
}

static void check_in_service(struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_node_facts *node)
{
    if (is_joining(node) || !kmr_ctl_facts_is_host(facts, node, "")) {
        return;
    }
    if (kmr_xml_prop_is(node->mon, "standby", "true")) {
        KMR_CTL_UNMET(facts, .node = node->name, .value = "standby",
                      .command = kmr_ctl_text("kemarictl drain %s --cancel",
                                              node->name));
    } else if (kmr_xml_prop_is(node->mon, "maintenance", "true")) {
        KMR_CTL_UNMET(facts, .node = node->name, .value = "maintenance",
                      .command = kmr_ctl_text("pcs node unmaintenance %s",
                                              node->name));
    }
}

/* `has_libvirt` only says that the survey has the member `libvirt`. */
static void check_libvirt(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_node_facts *node)
{
    if (node->survey.has_libvirt && !node->survey.libvirt) {
        KMR_CTL_UNMET(facts, .node = node->name);
    }
}

void kmr_ctl_rows_hosts_check_lacks(struct kmr_ctl_facts *facts,
                                    const struct kmr_ctl_node_facts *node)
{
    KMR_INFO_EACH(lack, node->survey.lacks) {
        /* A resource with a `config` file can have another name than its VM. */
        auto pair =
            KMR_INFO_FIND(facts->status->pairs, resource, lack->resource);

        if (g_str_equal(lack->kind, facts->row->arg.text)) {
            KMR_CTL_UNMET(facts, .node = node->name, .name = lack->name,
                          .vm = pair ? pair->name : lack->resource);
        }
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_hosts[] = {
    /* The host and its kemarid answer. */
    {
        .id = "host-offline",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_node = check_online,
        .cause = "it is offline, or its kemarid does not answer",
        .action = "start it, or run there: {command}",
        .command = "pcs cluster start; systemctl restart kemarid",
        .at = "{node}",
    },
    /* The host's Pacemaker has joined the cluster. */
    {
        .id = "host-joining",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .cause = "its Pacemaker has not joined the cluster",
        .action = "if that lasts over a minute, run there: {command}",
        .command = "pcs cluster start",
        .at = "{node}",
    },
    /* The host's Pacemaker runs, and is not stopping. */
    {
        .id = "host-without-pacemaker",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .cause = "its Pacemaker is stopped, or is stopping",
        .action = "to use it again, run there: {command}",
        .command = "pcs cluster start",
        .at = "{node}",
    },
    /* The host is neither drained nor in maintenance mode. */
    {
        .id = "host-out-of-service",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_node = check_in_service,
        .cause = "it is in {value} mode",
    },
    /* The host's libvirtd answers. */
    {
        .id = "host-without-libvirt",
        .topic = "libvirt",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST | KMR_CTL_ROW_HOSTS_ONLY,
        .check_survey = check_libvirt,
        .cause = "libvirtd does not respond",
        .action = "run there: {command}",
        .command = "systemctl restart libvirtd",
        .at = "{node}",
    },
    /* One of the host's replication addresses is on a link with carrier. */
    {
        .id = "host-link-down",
        .topic = "replication",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST | KMR_CTL_ROW_HOSTS_ONLY,
        .check_survey = kmr_ctl_condition_forbid,
        .arg.member = KMR_CTL_SURVEYED(link_down),
        .cause = "no replication address is on a working link",
        .action = "check its cable, and replication_address in kemari.conf",
    },
    /*
     * The primary's and the standby's nodes reach the host's [replication
     * ports](install.md#ports) at one of its addresses.
     */
    {
        .id = "host-port-blocked",
        .topic = "replication",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_vm = kmr_ctl_rows_next_host_check_ports,
        .cause = "{name} cannot reach its replication ports",
        .action = "check the link, and open the TCP ports {value} in the "
                  "firewalls",
    },
    /* The storage of the VMs' files answers. */
    {
        .id = "host-storage-hangs",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST | KMR_CTL_ROW_HOSTS_ONLY,
        .check_survey = kmr_ctl_condition_forbid,
        .arg.member = KMR_CTL_SURVEYED(hung),
        .cause = "the storage of a VM's files does not answer",
        .action = "check its mounts",
    },
    /* The host has the images that `kemarictl provision` creates. */
    {
        .id = "image-missing",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_survey = kmr_ctl_rows_hosts_check_lacks,
        .arg.text = "image",
        .cause = "{vm} cannot run here without {name}",
        .advice = KMR_CTL_ADVICE_PROVISION,
    },
    /*
     * The host has the VM's other files and devices, and what `kemari-reserve`
     * needs.
     */
    {
        .id = "file-missing",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_survey = kmr_ctl_rows_hosts_check_lacks,
        .arg.text = "file",
        .cause = "{vm} cannot run here without {name}",
        .action = "provide it on this node",
    },
    /* The host has a valid `config` file, if the resource uses one. */
    {
        .id = "config-missing",
        .topic = "resources",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_survey = kmr_ctl_rows_hosts_check_lacks,
        .arg.text = "config",
        .cause = "{vm} cannot boot here",
        .action = "provide a valid {name} that only root can write",
    },
    /* The host has the guest's bridges, and they are up. */
    {
        .id = "bridge-missing",
        .topic = "network",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_EXCLUDES_HOST,
        .check_survey = kmr_ctl_rows_hosts_check_lacks,
        .arg.text = "bridge",
        .cause = "it has no bridge {name}, which {vm} uses, or it is down",
        .action = "create it, or bring it up",
    },
    {},
};
