/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks whether the domain in an XML can be protected. */
#include "kemarictl/check/context.h"

#include "hypervisor/domfiles.h"

#define QEMU_NS "http://libvirt.org/schemas/domain/qemu/1.0"

static void check_devices(struct kmr_check *check)
{
    const xmlNode *devices = kmr_xml_child(check->root, "devices");

    if (!devices) {
        kmr_check_say(check, true, check->root, "domain",
                      "there is no <devices>");
        return;
    }
    for (const xmlNode *n = devices->children; n; n = n->next) {
        if (kmr_xml_is(n, "disk")) {
            kmr_check_disk(check, n);
        } else if (n->type == XML_ELEMENT_NODE) {
            kmr_check_device(check, n);
        }
    }
    if (kmr_xml_child(devices, "graphics") &&
        !kmr_xml_child(devices, "video")) {
        kmr_check_say(check, true, kmr_xml_child(devices, "graphics"),
                      "graphics",
                      "libvirt would choose a video card that can't be "
                      "protected: add <video><model type='vga'/></video> "
                      "to <devices>");
    }
}

/* What goes to QEMU as it is. */
static void check_passed_on(struct kmr_check *check)
{
    for (const xmlNode *n = check->root->children; n; n = n->next) {
        if (!kmr_xml_is_ns(n, QEMU_NS, "commandline") &&
            !kmr_xml_is_ns(n, QEMU_NS, "override") &&
            !kmr_xml_is_ns(n, QEMU_NS, "capabilities")) {
            continue;
        }
        for (const xmlNode *arg = n->children; arg; arg = arg->next) {
            if (kmr_xml_prop_is(arg, "value", "-incoming")) {
                kmr_check_say(check, true, arg, "qemu:commandline",
                              "-incoming is kemarid's to give: remove it and "
                              "its value");
            }
        }
        kmr_check_say(check, false, n, "qemu:commandline",
                      "what is in <qemu:%s> is passed on unchecked; the engine "
                      "checks its devices when protection starts",
                      (const char *)n->name);
    }
}

static void report_file(const xmlNode *node, const char *text, void *check)
{
    kmr_check_say(check, true, node, (const char *)node->name, "%s", text);
}

void kmr_check_all(struct kmr_check *check, const struct kmr_domxml *dom)
{
    check->root = xmlDocGetRootElement(kmr_domxml_doc(dom));
    if (!kmr_check_machine(check, dom)) {
        return;
    }
    check_devices(check);
    check_passed_on(check);
    kmr_domfiles_check(check->root, report_file, check);
}

unsigned kmr_check_xml(const struct kmr_domxml *dom, kmr_check_cb report,
                       void *user)
{
    struct kmr_check check = { .report = report, .user = user };

    kmr_check_all(&check, dom);
    return check.errors;
}
