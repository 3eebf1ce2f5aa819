/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the state of Pacemaker's nodes and resources from a snapshot. */
#include "kemarictl/vm/pacemaker.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/vm_resource.h"

const xmlNode *kmr_ctl_pacemaker_node(const struct kmr_ctl_cluster *cluster,
                                      const char *name)
{
    KMR_CTL_EACH_CHILD(node, kmr_xml_child(cluster->mon, "nodes")) {
        if (kmr_xml_prop_is(node, "name", name)) {
            return node;
        }
    }
    return NULL;
}

/* kemarid's view counts, because it is newer than Pacemaker's. */
const char *kmr_ctl_pacemaker_node_state(const struct kmr_ctl_cluster *cluster,
                                         const char *name)
{
    const xmlNode *node = kmr_ctl_pacemaker_node(cluster, name);
    auto member = KMR_INFO_FIND(cluster->status->members, name, name);
    bool is_up =
        member ? member->corosync : kmr_xml_prop_is(node, "online", "true");

    if (!member || !member->responsive) {
        if (is_up) {
            return "unreachable";
        }
        return kmr_xml_prop_is(node, "unclean", "true") ? "unclean" : "offline";
    }
    if (kmr_xml_prop_is(node, "maintenance", "true") ||
        kmr_xml_find(cluster->mon,
                     "summary/cluster_options[@maintenance-mode='true']")) {
        return "maintenance";
    }
    /* Pacemaker also calls a node standby while that is joining. */
    if (kmr_xml_prop_is(node, "pending", "true")) {
        return "pending";
    }
    return kmr_xml_prop_is(node, "standby", "true") ? "standby" : "online";
}

bool kmr_ctl_pacemaker_is_down(const struct kmr_ctl_cluster *cluster,
                               const char *node)
{
    return kmr_xml_find(kmr_ctl_pacemaker_node(cluster, node),
                        "self::*[@online='false' or @shutdown='true']");
}

const char *kmr_ctl_pacemaker_explain_unfenced(
    const struct kmr_ctl_cluster *cluster)
{
    KMR_XML_EACH(name, cluster->mon,
                 "nodes/node[@unclean='true'][@online='false']/@name") {
        const char *node = kmr_ctl_xml_str(name, ".");
        auto member = KMR_INFO_FIND(cluster->status->members, name, node);

        /* Until it has elected a DC, Pacemaker takes each node for unclean. */
        if (!member || !member->corosync) {
            return kmr_ctl_text("%s is lost and not fenced; boot it, or if it "
                                "is certainly off, run: pcs stonith confirm %s",
                                node, node);
        }
    }
    return NULL;
}

/*
 * The command names the element that has the option. `pcs resource manage` only
 * deletes it there, and so would not override the defaults.
 */
static struct kmr_ctl_unmanaged blame_option(const xmlNode *primitive,
                                             const char *option,
                                             const char *wanted)
{
    const char *owner = kmr_ctl_xml_str(
        primitive,
        "ancestor-or-self::*[meta_attributes/nvpair/@name='%s'][1]/@id",
        option);

    if (!*owner) {
        owner = kmr_ctl_xml_str(primitive, "@id");
    }
    return (struct kmr_ctl_unmanaged){
        .cause = kmr_ctl_text("%s has the option %s", owner, option),
        .command =
            kmr_ctl_text("pcs resource meta %s %s=%s", owner, option, wanted),
        .owner = owner,
    };
}

struct kmr_ctl_unmanaged kmr_ctl_pacemaker_explain_maintenance(
    const struct kmr_ctl_cluster *cluster, const char *node)
{
    if (kmr_xml_find(cluster->mon,
                     "summary/cluster_options[@maintenance-mode='true']")) {
        return (struct kmr_ctl_unmanaged){
            .cause = "the cluster is in maintenance mode",
            .command = "pcs property set maintenance-mode=false",
        };
    }
    if (*node) {
        return (struct kmr_ctl_unmanaged){
            .cause = kmr_ctl_text("%s is in maintenance mode", node),
            .command = kmr_ctl_text("pcs node unmaintenance %s", node),
        };
    }
    return (struct kmr_ctl_unmanaged){ .cause = "a failed action may block it",
                                       .command = "pcs status" };
}

struct kmr_ctl_unmanaged kmr_ctl_pacemaker_explain_unmanaged(
    const struct kmr_ctl_cluster *cluster, const xmlNode *primitive)
{
    if (kmr_ctl_cib_is_true(kmr_ctl_cib_meta(primitive, "maintenance"))) {
        return blame_option(primitive, "maintenance", "false");
    }
    if (kmr_ctl_cib_is_false(kmr_ctl_cib_meta(primitive, "is-managed"))) {
        return blame_option(primitive, "is-managed", "true");
    }
    return kmr_ctl_pacemaker_explain_maintenance(
        cluster,
        kmr_ctl_xml_str(cluster->mon, "nodes/node[@maintenance='true']/@name"));
}

bool kmr_ctl_pacemaker_lacks_fencing(const struct kmr_ctl_cluster *cluster)
{
    return kmr_xml_find(cluster->mon,
                        "summary/cluster_options[@stonith-enabled='false']");
}

unsigned kmr_ctl_pacemaker_fence_devices(const xmlNode *resources)
{
    unsigned count = 0;

    KMR_CTL_EACH_CHILD(n, resources) {
        const char *agent = kmr_ctl_cib_prop(n, "resource_agent");

        if (*agent) {
            count += g_str_has_prefix(agent, "stonith:") &&
                     kmr_xml_prop_is(n, "active", "true") &&
                     kmr_xml_prop_is(n, "failed", "false");
        } else if (kmr_xml_is(n, "clone") || kmr_xml_is(n, "group")) {
            count += kmr_ctl_pacemaker_fence_devices(n);
        }
        if (count > 0 && kmr_xml_is(resources, "clone")) {
            break; /* The other instances are the same devices. */
        }
    }
    return count;
}

enum kmr_ctl_target kmr_ctl_pacemaker_target_of(
    const struct kmr_ctl_cluster *cluster, const struct kmr_info_pair *pair)
{
    const xmlNode *primitive =
        kmr_ctl_cib_primitive(cluster->config,
                              kmr_ctl_pair_status_resource(pair));

    if (!kmr_xml_child(cluster->config, "resources")) {
        return KMR_CTL_TARGET_UNKNOWN;
    }
    if (!primitive) {
        return KMR_CTL_TARGET_NONE;
    }
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);

    if (!resource.enabled) {
        return KMR_CTL_TARGET_STOPPED;
    }
    return resource.clone[0] ? KMR_CTL_TARGET_PROMOTABLE
                             : KMR_CTL_TARGET_NONPROMOTABLE;
}

bool kmr_ctl_pacemaker_is_deleted(const struct kmr_ctl_cluster *cluster,
                                  const struct kmr_info_pair *pair)
{
    return (kmr_ctl_pair_status_is(pair, "stopped") ||
            (kmr_ctl_pair_status_is(pair, "failed") && !*pair->primary.node)) &&
           kmr_ctl_pacemaker_target_of(cluster, pair) == KMR_CTL_TARGET_NONE;
}
