/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_QOMWALK_H
#define KMR_HYPERVISOR_QOMWALK_H

/*
 * Checks that each device of a running QEMU can be protected. The walk lists
 * QEMU's object tree (QOM) and looks each type up in the device table
 * (devices.h). A device type that the table lacks is refused. The walk also
 * reads the sizes of the PCI option ROMs.
 *
 * The module does no I/O. The caller alternates between kmr_qomwalk_next() and
 * kmr_qomwalk_handle_reply(), and finally calls kmr_qomwalk_refused().
 */

#include <stdbool.h>
#include <stddef.h>

#include <jansson.h>

#define KMR_QOMWALK_OBJECTS_MAX 4096 /* A small machine has about 60. */
#define KMR_QOMWALK_PATH_MAX 512
#define KMR_QOMWALK_TYPE_MAX 64
#define KMR_QOMWALK_UNKNOWN_MAX 64 /* types not in the device table */

struct kmr_qomwalk;

enum kmr_qomwalk_scope {
    KMR_QOMWALK_MACHINE,    /* all objects below /machine */
    KMR_QOMWALK_PERIPHERAL, /* only the devices of -device and device_add */
};

/* Starts a walk. Never returns NULL. */
struct kmr_qomwalk *kmr_qomwalk_new(enum kmr_qomwalk_scope scope);

/* Frees the walk. NULL is allowed. */
void kmr_qomwalk_free(struct kmr_qomwalk *walk);

/* Gets the next QMP command. Returns false when the walk is complete. */
bool kmr_qomwalk_next(struct kmr_qomwalk *walk, char *ret_command, size_t size);

/*
 * Processes the complete reply to the last command. Returns 0, -EBADMSG for an
 * unexpected reply, or -E2BIG beyond the limits above. An error ends the walk.
 */
int kmr_qomwalk_handle_reply(struct kmr_qomwalk *walk, const char *json);

/* Returns why the VM cannot be protected, or "". The walk owns the text. */
const char *kmr_qomwalk_refused(const struct kmr_qomwalk *walk);

/* Returns the bytes of each option ROM by device ID, as a new reference. */
json_t *kmr_qomwalk_rom_sizes(const struct kmr_qomwalk *walk);

#endif
