/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Stands in for a VM's resource. See placeholder.h. */
#include "kemarictl/vm/placeholder.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/vm/constraints.h"

kmr_err kmr_ctl_placeholder_start(struct kmr_ctl_cib *cib, const char *vm,
                                  const char *node, bool running)
{
    g_autofree char *id = g_strdup_printf(KMR_CTL_PLACEHOLDER_ID, vm);
    g_autofree char *pin = g_strconcat(id, "-pin", NULL);
    xmlNode *dummy = kmr_ctl_cib_put(
        kmr_xml_child(cib->config, "resources"),
        "<primitive id='%s' class='ocf' provider='pacemaker' type='Dummy'/>",
        id);
    int err;

    kmr_ctl_cib_set_meta(dummy, "target-role", running ? "Started" : "Stopped");
    kmr_ctl_constraints_pin(cib->config, pin, id, node);
    kmr_ctl_constraints_opt_in(cib->config, id, node);
    err = kmr_ctl_cib_commit(cib);
    return err || !running
               ? err
               : kmr_ctl_cib_wait("start", id,
                                  "status/node_state[@crmd='online']//"
                                  "lrm_resource[@id='%s']/*[@operation='start']"
                                  "[@op-status=0][@rc-code=0]",
                                  id);
}

void kmr_ctl_placeholder_end(xmlNode *config, const char *vm, const char *heir)
{
    g_autofree char *id = g_strdup_printf(KMR_CTL_PLACEHOLDER_ID, vm);
    g_autofree char *path = g_strdup_printf("*/*[(@id|@rsc)='%s']", id);
    g_autofree char *node =
        kmr_xml_text(kmr_xml_findf(config, KMR_CTL_PLACEHOLDER_NODE, vm));

    if (node) {
        kmr_ctl_constraints_move(config, id, heir);
        kmr_ctl_constraints_opt_in(config, heir, node);
        kmr_xml_drop_all(config, path);
    }
}
