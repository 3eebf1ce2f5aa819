/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The helpers that all parts of the domain checker use. See context.h. */
#include "kemarictl/check/context.h"

#include <stdarg.h>

#include "kemarictl/check/finding.h"

G_GNUC_PRINTF(5, 0)
static void report(struct kmr_check *check, bool error, const xmlNode *node,
                   const char *label, const char *format, va_list args)
{
    g_autofree char *problem = g_strdup_vprintf(format, args);
    struct kmr_finding *finding =
        kmr_finding_add(check->findings, error, kmr_xml_line(node), label,
                        problem);

    finding->tag = node ? g_strdup((const char *)node->name) : NULL;
    check->fix = finding->edits;
}

void kmr_check_error(struct kmr_check *check, const xmlNode *node,
                     const char *label, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    report(check, true, node, label, format, args);
    va_end(args);
}

void kmr_check_warning(struct kmr_check *check, const xmlNode *node,
                       const char *label, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    report(check, false, node, label, format, args);
    va_end(args);
}

const char *kmr_check_attr(const xmlNode *node, const char *attr,
                           const char *fallback)
{
    xmlChar *value = node ? xmlGetNoNsProp(node, BAD_CAST attr) : NULL;

    return value ? kmr_ctl_keep(value, xmlFree) : fallback;
}

const char *kmr_check_label(const xmlNode *node, const char *detail)
{
    return kmr_ctl_text("%s%s%s", node->name, *detail ? " " : "", detail);
}

bool kmr_check_is_one_of(const xmlNode *node, const char *const *tags)
{
    for (; *tags; tags++) {
        if (kmr_xml_is(node, *tags)) {
            return true;
        }
    }
    return false;
}

bool kmr_check_is_q35(const struct kmr_check *check)
{
    return kmr_xml_find(check->root, "os/type[contains(@machine, 'q35')]");
}

bool kmr_check_type_supported(struct kmr_check *check, const char *type,
                              struct kmr_device_rejection *ret_rejection)
{
    if (kmr_device_check(type, ret_rejection)) {
        if (!check->emulator ||
            kmr_emulator_has_device(check->emulator, type)) {
            return true;
        }
        *ret_rejection = (struct kmr_device_rejection){
            .reason = "not built into the emulator",
            .advice = KMR_DEVICE_ADVICE_REMOVE,
            .removable = true,
        };
    }
    g_hash_table_add(check->rejected_types, g_strdup(type));
    return false;
}

void kmr_check_add_advice(json_t *edits,
                          const struct kmr_device_rejection *rejection)
{
    if (rejection->removable) {
        kmr_edit_remove(edits);
    } else {
        kmr_edit_manual(edits, "%s", rejection->advice);
    }
}

void kmr_check_driver_attrs(struct kmr_check *check, const xmlNode *device,
                            const char *label)
{
    /* kemarid overrides some of these (hypervisor/domxml_backends.h). */
    static const char *const tested[] = {
        "cache",         "cmd_per_lun",   "copy_on_read",
        "detect_zeroes", "discard",       "discard_no_unref",
        "error_policy",  "event_idx",     "io",
        "ioeventfd",     "iothread",      "max_sectors",
        "name",          "queue_size",    "queues",
        "rerror_policy", "rx_queue_size", "tx_queue_size",
        "txmode",        "type",          NULL,
    };
    const xmlNode *driver = kmr_xml_child(device, "driver");
    bool reported = false;

    for (const xmlAttr *attr = driver ? driver->properties : NULL; attr;
         attr = attr->next) {
        const char *name = (const char *)attr->name;

        if (g_strv_contains(tested, name) ||
            kmr_xml_prop_is(driver, name, "off")) {
            continue;
        }
        if (!reported) {
            reported = true;
            kmr_check_error(check, driver, label,
                            "some driver options are not tested with Kemari");
        }
        kmr_edit_remove_attribute(check->fix, name);
    }
}
