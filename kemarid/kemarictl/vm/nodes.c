/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the nodes of the cluster, and the hosts of a VM. */
#include "kemarictl/vm/nodes.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/vm/placeholder.h"
#include "kemarictl/vm/task.h"
#include "kemarictl/vm/vm_resource.h"

/* A node on which a VM is never probed only votes. */
#define NO_PROBE "constraints/rsc_location[@resource-discovery='never']"

const char **kmr_ctl_nodes_all(const xmlNode *config)
{
    const char **nodes = NULL;

    KMR_XML_EACH(node, config, "nodes/node[not(@type='remote')]") {
        const char *name = kmr_ctl_xml_str(node, "@uname");

        KMR_CTL_APPEND(nodes, name);
    }
    return nodes;
}

/* Before and during an adoption, another resource has the VM's constraints. */
static bool applies_to(const xmlNode *location, const char *vm)
{
    const char *id = kmr_ctl_xml_str(location, "@rsc");

    if (!*id) {
        return kmr_xml_prop_is(location, "rsc-pattern", ".*");
    }

    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(
        kmr_xml_findf(location, "//primitive[(.|..)/@id='%s']", id));
    g_autofree char *managed = kmr_ctl_vm_resource_vm(&resource);

    return strcmp(managed, vm) == 0 ||
           strcmp(id, kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID, vm)) == 0;
}

static bool is_host(const xmlNode *config, const char *node, const char *vm)
{
    KMR_XML_EACH(location, config, NO_PROBE) {
        if (kmr_xml_prop_is(location, "node", node) &&
            applies_to(location, vm)) {
            return false;
        }
    }
    return true;
}

const char **kmr_ctl_nodes_hosts(const xmlNode *config, const char *vm)
{
    const char **hosts = NULL;

    KMR_INFO_EACH(node, kmr_ctl_nodes_all(config)) {
        if (is_host(config, node, vm)) {
            KMR_CTL_APPEND(hosts, node);
        }
    }
    return hosts;
}

const char **kmr_ctl_nodes_with_protocol(const struct kmr_info_status *status,
                                         const char **nodes, int protocol)
{
    const char **found = NULL;

    KMR_INFO_EACH(node, nodes) {
        auto member = KMR_INFO_FIND(status->members, name, node);

        if (kmr_info_contains(status->nodes, node) &&
            !(member && member->protocol < protocol)) {
            KMR_CTL_APPEND(found, node);
        }
    }
    return found;
}

kmr_err kmr_ctl_nodes_load_hosts(const char *vm, const char ***ret_hosts)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = { 0 };

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    *ret_hosts = kmr_ctl_nodes_hosts(cluster.config, vm);
    return 0;
}

bool kmr_ctl_nodes_is_first_host(const struct kmr_ctl_cluster *cluster,
                                 const char *vm)
{
    const char **hosts = kmr_ctl_nodes_hosts(cluster->config, vm);
    const char *local = cluster->status->node;

    KMR_INFO_EACH(node, cluster->status->nodes) {
        if (kmr_info_contains(hosts, node) && strcmp(node, local) < 0) {
            return false;
        }
    }
    return kmr_info_contains(hosts, local);
}
