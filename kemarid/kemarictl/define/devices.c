/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints entries of the device table (hypervisor/devices.table). */
#include <stdio.h>

#include <glib.h>

#include "hypervisor/devices.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/output.h"

static bool is_accepted(const struct kmr_device *device)
{
    return device && kmr_device_class_accepts(device->class);
}

/* Returns the reason and the advice as one string, to g_free(). */
static char *describe(const struct kmr_device *device)
{
    if (!device) {
        return g_strdup("not in the device table");
    }
    return g_strconcat(device->reason,
                       *device->reason && *device->advice ? "; " : "",
                       device->advice, NULL);
}

/*
 * Appends `device` to `list`, or prints it as text if `list` is NULL. `type` is
 * the name that the user gave, or NULL. `device` is NULL for an unknown type.
 */
static void output_entry(json_t *list, const char *type,
                         const struct kmr_device *device)
{
    const char *class =
        device ? kmr_device_class_text(device->class) : "unknown";
    const char *pattern = device ? device->type : NULL;
    g_autofree char *reason = describe(device);
    json_t *entry;

    if (!list) {
        printf("%-32s %-10s %s\n", type ? type : pattern, class, reason);
        return;
    }
    /* "line" is the type pattern of the matching line in the table. */
    entry = json_pack("{s:s*,s:s*,s:s,s:b,s:s}", "type", type, "line", pattern,
                      "class", class, "accepted", is_accepted(device), "reason",
                      reason);
    json_array_append_new(list, entry);
}

static int devices_main(const struct kmr_ctl_args *args)
{
    json_t *list = args->format == KMR_CTL_TEXT ? NULL : json_array();
    const struct kmr_device *device;
    int status = KMR_CTL_SUCCESS;

    if (args->operand_count == 0) {
        for (size_t i = 0; (device = kmr_device_at(i)); i++) {
            output_entry(list, NULL, device);
        }
    }
    for (int i = 0; i < args->operand_count; i++) {
        device = kmr_device_find(args->operands[i]);
        output_entry(list, args->operands[i], device);
        if (!is_accepted(device)) {
            status = KMR_CTL_FAILED;
        }
    }
    if (list) {
        json_auto_t *root = json_pack("{s:o}", "devices", list);

        kmr_ctl_output_print(root, args->format);
    }
    return status;
}

KMR_CTL_COMMAND(devices) = {
    .name = "devices",
    .operands = "[TYPE...]",
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Show which QEMU device types are supported",
    .unprivileged = true,
    .main = devices_main,
};
