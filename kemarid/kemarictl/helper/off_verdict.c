/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Decides whether a guest that has gone off boots again. See off_verdict.h. */
#include "kemarictl/helper/off_verdict.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib_intent.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/consequences.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/on_poweroff.h"
#include "kemarictl/vm/vm_resource.h"

#define QUERY_TIMEOUT_MS 20000u

/* Like `kemarictl stop`, a shutdown must not stop other resources. */
static bool stays_off(const xmlNode *primitive)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        kmr_ctl_definition_of_primitive(primitive);

    if (!definition || !kmr_ctl_on_poweroff_stays_off(definition->xml)) {
        return false;
    }
    if (QUIETLY(kmr_ctl_consequences_check_stop(
            kmr_ctl_cib_prop(primitive, "id"))) == -EBUSY) {
        fputs("the guest does not stay off, because other resources depend on "
              "it\n",
              stderr);
        return false;
    }
    return true;
}

static const char *decide(const char *vm, const xmlNode *primitive,
                          const xmlNode *node, const char *cause)
{
    bool shut_down = strcmp(cause, "shutdown") == 0;
    bool reboots = strcmp(cause, "reboot") == 0;
    enum kmr_end end =
        kmr_ctl_intent_end(primitive,
                           kmr_xml_find(primitive, "ancestor::clone") != NULL);

    if (shut_down || reboots) {
        reboots |= kmr_ctl_on_poweroff_take_reboot(vm);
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
    if (!shut_down || reboots || !stays_off(primitive)) {
        return "boot";
    }
    if (kmr_ctl_vm_resource_enable(vm, false) != 0) {
        return NULL;
    }
    fprintf(stderr,
            "the guest stays off after its shutdown; to boot it, run: "
            "kemarictl start %s\n",
            vm);
    return "wait";
}

const char *kmr_ctl_off_verdict(const char *vm, const char *node,
                                const char *cause)
{
    struct kmr_ctl_vm_resource resource;
    g_autofree char *text = NULL;
    g_autoptr(xmlDoc) doc = NULL;
    const xmlNode *cib, *primitive, *element;

    if (!kmr_text_is_name(vm) || strchr(node, '\'')) {
        (void)kmr_ctl_fail(-EINVAL, "invalid VM or node");
        return NULL;
    }
    if (strcmp(cause, "request") == 0) {
        return kmr_ctl_on_poweroff_request_reboot(vm) ? NULL : "none";
    }
    if (kmr_ctl_vm_resource_find(vm, &resource) != 0 ||
        kmr_ctl_program_run(KMR_ARGV("cibadmin", "--query"), NULL,
                            QUERY_TIMEOUT_MS, &text) != 0) {
        return NULL;
    }
    doc = kmr_xml_parse(text, strlen(text));
    cib = xmlDocGetRootElement(doc);
    element = kmr_xml_findf(cib, "configuration/nodes/node[@uname='%s']", node);
    primitive =
        kmr_xml_findf(cib, "configuration/resources//primitive[@id='%s']",
                      resource.id);
    if (!element || !primitive ||
        kmr_ctl_cib_is_false(kmr_ctl_cib_prop(cib, "have-quorum"))) {
        (void)kmr_ctl_fail(
            -ENOLINK, "the guest is off, and Pacemaker has no quorum here");
        return NULL;
    }
    return decide(vm, primitive, element, cause);
}
