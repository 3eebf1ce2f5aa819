/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stands in for a VM's resource. See placeholder.h. */
#include "kemarictl/vm/placeholder.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/vm/constraints.h"
#include "kemarictl/util/scratch.h"

void kmr_ctl_placeholder_add(xmlNode *config, const char *vm, const char *node,
                             bool running)
{
    const char *id = kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID, vm);
    xmlNode *dummy = kmr_ctl_cib_put(
        kmr_xml_child(config, "resources"),
        "<primitive id='%s' class='ocf' provider='pacemaker' type='Dummy'/>",
        id);

    kmr_ctl_cib_set_meta(dummy, "target-role", running ? "Started" : "Stopped");
    kmr_ctl_constraints_pin(config, kmr_ctl_text("%s-pin", id), id, node);
    kmr_ctl_constraints_opt_in(config, id, node);
}

kmr_err kmr_ctl_placeholder_start(struct kmr_ctl_cluster *cluster,
                                  xmlNode *config, const char *vm,
                                  const char *node, bool running)
{
    const char *id = kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID, vm);

    kmr_ctl_placeholder_add(config, vm, node, running);
    TRY(kmr_ctl_cluster_commit(cluster, config));
    if (!running) {
        return 0;
    }
    return kmr_ctl_cluster_await(
        cluster, "start", id,
        kmr_ctl_text("status/node_state[@crmd='online']//"
                     "lrm_resource[@id='%s']/*[@operation='start']"
                     "[@op-status=0][@rc-code=0]",
                     id));
}

void kmr_ctl_placeholder_end(xmlNode *config, const char *vm, const char *heir)
{
    const char *id = kmr_ctl_text(KMR_CTL_PLACEHOLDER_ID, vm);
    const char *node = kmr_ctl_xml_str(config, KMR_CTL_PLACEHOLDER_NODE, vm);

    if (*node) {
        kmr_ctl_constraints_move(config, id, heir);
        kmr_ctl_constraints_opt_in(config, heir, node);
        kmr_xml_drop_all(config, kmr_ctl_text("*/*[(@id|@rsc)='%s']", id));
    }
}
