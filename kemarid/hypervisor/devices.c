/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Looks up QEMU's device types in the device table. */
#include "hypervisor/devices.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

static const struct kmr_device table[] = {
#include "kemarid/devices_table.inc"
};

#define COUNT (sizeof(table) / sizeof(table[0]))

static const struct {
    const char *text;
    bool accepted;
    const char *verdict;
} classes[] = {
#define X(name, text, accepted, verdict) { text, accepted, verdict },
    KMR_DEVICE_CLASSES(X)
#undef X
};

const char *kmr_device_class_text(enum kmr_device_class class)
{
    return classes[class].text;
}

bool kmr_device_class_accepts(enum kmr_device_class class)
{
    return classes[class].accepted;
}

const struct kmr_device *kmr_device_at(size_t index)
{
    return index < COUNT ? &table[index] : NULL;
}

const struct kmr_device *kmr_device_find(const char *type)
{
    const struct kmr_device *found = NULL;

    /* An exact name takes precedence over the first matching pattern. */
    for (size_t i = 0; i < COUNT; i++) {
        if (strcmp(table[i].type, type) == 0) {
            return &table[i];
        }
        if (!found && strchr(table[i].type, '*') &&
            fnmatch(table[i].type, type, FNM_NOESCAPE) == 0) {
            found = &table[i];
        }
    }
    return found;
}

bool kmr_device_check(const char *type,
                      struct kmr_device_rejection *ret_rejection)
{
    const struct kmr_device *device = kmr_device_find(type);

    if (!device) {
        *ret_rejection = (struct kmr_device_rejection){
            .reason = "unknown to this version of Kemari",
            .advice = KMR_DEVICE_ADVICE_REMOVE,
            .removable = true,
        };
        return false;
    }
    if (classes[device->class].accepted) {
        return true;
    }
    snprintf(ret_rejection->reason, sizeof(ret_rejection->reason), "%s%s%s",
             classes[device->class].verdict, device->reason[0] ? ": " : "",
             device->reason);
    ret_rejection->advice =
        device->advice[0] ? device->advice : KMR_DEVICE_ADVICE_REMOVE;
    ret_rejection->removable = device->removable;
    return false;
}

bool kmr_device_accepted(const char *type, char *ret_text, size_t size)
{
    struct kmr_device_rejection rejection;

    if (kmr_device_check(type, &rejection)) {
        return true;
    }
    snprintf(ret_text, size, "%s: %s; %s", type, rejection.reason,
             rejection.advice);
    return false;
}
