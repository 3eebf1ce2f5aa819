/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides whether a guest that has gone off boots again. See off_verdict.h. */
#include "kemarictl/helper/off_verdict.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/cib_intent.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/on_poweroff.h"
#include "kemarictl/vm/vm_resource.h"

#define QUERY_TIMEOUT_MS 20000u

/*
 * Returns true if the definition keeps the guest off after its own shutdown. As
 * with `kemarictl stop`, that must not stop other resources.
 */
static bool stays_off(struct kmr_ctl_cluster *cluster, const char *vm,
                      const xmlNode *primitive)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        kmr_ctl_definition_of_primitive(primitive);

    if (!definition ||
        !kmr_ctl_on_poweroff_stays_off(definition->domain->root)) {
        return false;
    }
    KMR_CTL_PLAN(&plan, KMR_CTL_STOP, .vm = vm);
    QUIETLY(kmr_ctl_cluster_load(cluster, KMR_CTL_CLUSTER_STATUS));
    if (QUIETLY(kmr_ctl_judge_plan(cluster, &plan, true, NULL)) == -EBUSY) {
        fputs("the guest does not stay off, because other resources depend on "
              "it\n",
              stderr);
        return false;
    }
    return true;
}

static kmr_err disable(struct kmr_ctl_cluster *cluster, const char *vm)
{
    TRY(KMR_CTL_CLUSTER_CHANGE(cluster, kmr_ctl_vm_resource_enable, vm, false));
    fprintf(stderr,
            "the guest stays off after its shutdown; to boot it, run: "
            "kemarictl start %s\n",
            vm);
    return 0;
}

/*
 * Returns the verdict. On the way, it deletes a stored request for a reboot,
 * and disables the resource of a guest that stays off.
 */
static const char *decide(const struct kmr_ctl_cluster *cluster, const char *vm,
                          const xmlNode *primitive, const xmlNode *node,
                          const char *cause)
{
    /* A change must not free the snapshot that has `primitive` and `node`. */
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster live = {};
    bool shut_down = strcmp(cause, "shutdown") == 0;
    bool reboots = strcmp(cause, "reboot") == 0;
    /* This is the CIB's reason to keep the guest off, if it has one. */
    enum kmr_end end =
        kmr_ctl_intent_end(primitive,
                           kmr_xml_find(primitive, "ancestor::clone") != NULL);

    kmr_ctl_cluster_share(&live, cluster);
    if (shut_down || reboots) {
        reboots |= kmr_ctl_on_poweroff_take_reboot(&live, vm);
    }
    /* In a maintenance, the administrator decides. */
    if (kmr_ctl_intent_is_unmanaged(primitive, node)) {
        return reboots && end == KMR_END_NONE ? "boot" : "none";
    }
    if (end == KMR_END_DISABLED) {
        return "wait";
    }
    /* A host that shuts down may have pressed the button, through libvirt. */
    if (end != KMR_END_NONE || kmr_ctl_intent_shutdown_time(node) > 0) {
        return "none";
    }
    if (shut_down && !reboots && stays_off(&live, vm, primitive)) {
        return disable(&live, vm) == 0 ? "wait" : NULL;
    }
    return "boot";
}

const char *kmr_ctl_off_verdict(const char *vm, const char *node,
                                const char *cause)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {
        .timeout_ms = QUERY_TIMEOUT_MS
    };

    if (!kmr_text_is_name(vm) || strchr(node, '\'')) {
        (void)kmr_ctl_fail(-EINVAL, "invalid VM or node");
        return NULL;
    }
    if (strcmp(cause, "request") == 0) {
        int err =
            KMR_CTL_CLUSTER_CHANGE(&cluster, kmr_ctl_on_poweroff_request_reboot,
                                   vm);

        return err ? NULL : "none";
    }
    if (kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CIB) != 0) {
        return NULL;
    }
    const xmlNode *primitive =
        kmr_ctl_vm_resource_primitive(cluster.config, vm);
    const xmlNode *element =
        kmr_xml_findf(cluster.config, "nodes/node[@uname='%s']", node);

    if (!primitive) {
        (void)kmr_ctl_fail(-ENOENT, "%s has no Pacemaker resource", vm);
        return NULL;
    }
    if (!element ||
        kmr_ctl_cib_is_false(kmr_ctl_cib_prop(cluster.cib, "have-quorum"))) {
        (void)kmr_ctl_fail(
            -ENOLINK, "the guest is off, and Pacemaker has no quorum here");
        return NULL;
    }
    return decide(&cluster, vm, primitive, element, cause);
}
