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
    const char *why;
} classes[] = {
#define X(name, text, accepted, why) { text, accepted, why },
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

const struct kmr_device *kmr_device_line(size_t i)
{
    return i < COUNT ? &table[i] : NULL;
}

const struct kmr_device *kmr_device_find(const char *type)
{
    const struct kmr_device *found = NULL;

    for (size_t i = 0; i < COUNT; i++) {
        if (strcmp(table[i].type, type) == 0) {
            return &table[i];
        }
        /* A pattern is no name: "*" as a type must not find one. */
        if (!found && strchr(table[i].type, '*') &&
            fnmatch(table[i].type, type, FNM_NOESCAPE) == 0) {
            found = &table[i];
        }
    }
    return found;
}

bool kmr_device_judge(const char *type, char *ret_why, char *ret_instead)
{
    const struct kmr_device *device = kmr_device_find(type);
    const char *instead;

    if (!device) {
        snprintf(ret_why, KMR_DEVICE_TEXT_MAX,
                 "this version of Kemari does not know it");
        snprintf(ret_instead, KMR_DEVICE_TEXT_MAX, "remove it");
        return false;
    }
    if (classes[device->class].accepted) {
        return true;
    }
    /* "REASON: INSTEAD", or only the latter */
    instead = strrchr(device->reason, ':');
    if (instead) {
        snprintf(ret_why, KMR_DEVICE_TEXT_MAX, "%s: %.*s",
                 classes[device->class].why, (int)(instead - device->reason),
                 device->reason);
        instead += strlen(": ");
    } else {
        snprintf(ret_why, KMR_DEVICE_TEXT_MAX, "%s",
                 classes[device->class].why);
        instead = device->reason;
    }
    snprintf(ret_instead, KMR_DEVICE_TEXT_MAX, "%s", instead);
    return false;
}

bool kmr_device_accepted(const char *type, char *ret_text, size_t size)
{
    char why[KMR_DEVICE_TEXT_MAX], instead[KMR_DEVICE_TEXT_MAX];

    if (kmr_device_judge(type, why, instead)) {
        return true;
    }
    snprintf(ret_text, size, "%s: %s: %s", type, why, instead);
    return false;
}
