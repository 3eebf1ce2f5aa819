/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "kemarictl/check/context.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* What all parts of the check need: a finding is said. */

void kmr_check_say(struct kmr_check *check, bool error, const xmlNode *node,
                   const char *element, const char *fmt, ...)
{
    struct kmr_check_finding finding = { .error = error,
                                         .line = kmr_xml_line(node),
                                         .element = element };
    char text[KMR_CHECK_TEXT_MAX];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    finding.text = text;
    check->errors += error;
    check->report(&finding, check->user);
}

void kmr_check_label(const char *kind, const xmlNode *node, const char *child,
                     const char *attr, char ret_label[KMR_CHECK_LABEL_MAX])
{
    char value[KMR_CHECK_VALUE_MAX];

    if (kmr_xml_prop(child ? kmr_xml_child(node, child) : node, attr, value,
                     sizeof(value))) {
        snprintf(ret_label, KMR_CHECK_LABEL_MAX, "%s %s", kind, value);
    } else {
        snprintf(ret_label, KMR_CHECK_LABEL_MAX, "%s", kind);
    }
}

bool kmr_check_was_named(const struct kmr_check *check, const char *type)
{
    for (unsigned i = 0; i < check->named_count; i++) {
        if (strcmp(check->named[i], type) == 0) {
            return true;
        }
    }
    return false;
}

bool kmr_check_type(struct kmr_check *check, const char *type, char *ret_why,
                    char *ret_instead)
{
    if (kmr_device_judge(type, ret_why, ret_instead)) {
        if (!check->emulator ||
            kmr_emulator_has_device(check->emulator, type)) {
            return true;
        }
        snprintf(ret_why, KMR_DEVICE_TEXT_MAX,
                 "this emulator does not have it");
        snprintf(ret_instead, KMR_DEVICE_TEXT_MAX, "remove it");
    }
    if (!kmr_check_was_named(check, type) &&
        check->named_count < KMR_CHECK_NAMED_MAX) {
        snprintf(check->named[check->named_count++], KMR_CHECK_VALUE_MAX, "%s",
                 type);
    }
    return false;
}

void kmr_check_add(char *text, size_t size, const char *what)
{
    size_t len = strlen(text);

    snprintf(text + len, size - len, "%s%s", len ? ", " : "", what);
}

void kmr_check_driver(struct kmr_check *check, const xmlNode *device,
                      const char *name)
{
    /* of disks, network cards and controllers; some are judged elsewhere */
    static const char *const tried[] = {
        "cache",
        "cmd_per_lun",
        "detect_zeroes",
        "discard",
        "error_policy",
        "event_idx",
        "io",
        "ioeventfd",
        "iothread",
        "max_sectors",
        "name",
        "queue_size",
        "queues",
        "rerror_policy",
        "rx_queue_size",
        "tx_queue_size",
        "txmode",
        "type",
    };
    const xmlNode *driver = kmr_xml_child(device, "driver");
    char untried[4 * KMR_CHECK_VALUE_MAX] = "";

    for (const xmlAttr *attr = driver ? driver->properties : NULL; attr;
         attr = attr->next) {
        char what[KMR_CHECK_VALUE_MAX + 1];
        bool good = kmr_xml_prop_is(driver, (const char *)attr->name, "off");

        for (size_t i = 0; i < sizeof(tried) / sizeof(tried[0]); i++) {
            good |= xmlStrEqual(attr->name, BAD_CAST tried[i]);
        }
        snprintf(what, sizeof(what), "%.*s=", KMR_CHECK_VALUE_MAX - 1,
                 (const char *)attr->name);
        if (!good) {
            kmr_check_add(untried, sizeof(untried), what);
        }
    }
    if (untried[0]) {
        kmr_check_say(check, true, driver, name,
                      "not tried with Kemari yet: remove %s", untried);
    }
}
