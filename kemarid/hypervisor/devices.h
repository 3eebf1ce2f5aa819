/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_DEVICES_H
#define KMR_HYPERVISOR_DEVICES_H

/*
 * The device table, which classifies every QEMU device type by whether a
 * protected VM may contain it. The entries are in devices.table and are
 * compiled in, so these functions do no I/O. See docs/limits.md.
 *
 * A protected VM is replicated to a standby QEMU by checkpoints, so a device is
 * safe only if they capture its state. `kemarictl check` applies the table to a
 * domain's XML, and kemarid to the running QEMU (qomwalk.h).
 */

#include <stdbool.h>
#include <stddef.h>

/*
 * X(enumerator, name in devices.table, accepted, verdict if rejected). The
 * header of devices.table explains the classes.
 */
#define KMR_DEVICE_CLASSES(X)                                \
    X(PROTECTED, "protected", true, "")                      \
    X(UNBUFFERED, "unbuffered", true, "")                    \
    X(MACHINE, "machine", true, "")                          \
    X(KVM, "kvm", true, "")                                  \
    X(UNTESTED, "untested", false, "not tested with Kemari") \
    X(REFUSED, "refused", false, "not supported")            \
    X(INTERNAL, "internal", false, "not meant for guests")

enum kmr_device_class {
#define X(name, text, accepted, verdict) KMR_DEVICE_##name,
    KMR_DEVICE_CLASSES(X)
#undef X
};

#define KMR_DEVICE_TEXT_MAX 256 /* buffer size for a message about a device */
#define KMR_DEVICE_ADVICE_REMOVE "remove the device"

/* An entry of the table. At least one of `reason` and `advice` is not "". */
struct kmr_device {
    const char *type; /* QOM type name, or a pattern with '*' */
    enum kmr_device_class class;
    const char *reason; /* why the type is in this class */
    const char *advice; /* what to do about a rejected device */
    bool removable;     /* whether removing the device is the whole fix */
};

struct kmr_device_rejection {
    char reason[KMR_DEVICE_TEXT_MAX]; /* completes "the device is ..." */
    const char *advice;               /* static string, never empty */
    bool removable;                   /* as in struct kmr_device */
};

/* Returns the name of `class`, as a static string. */
const char *kmr_device_class_text(enum kmr_device_class class);

/* Returns true if a protected VM may contain devices of `class`. */
bool kmr_device_class_accepts(enum kmr_device_class class);

/* Returns the entry at `index`, or NULL past the end of the table. */
const struct kmr_device *kmr_device_at(size_t index);

/*
 * Returns the entry named `type`, or else the first whose pattern matches.
 * Returns NULL if the type is unknown.
 */
const struct kmr_device *kmr_device_find(const char *type);

/*
 * Returns true if a protected VM may contain a device of `type`. Otherwise
 * fills in `ret_rejection`. Unknown types are rejected.
 */
bool kmr_device_check(const char *type,
                      struct kmr_device_rejection *ret_rejection);

/*
 * Works like kmr_device_check(), but formats a rejection as "TYPE: REASON;
 * ADVICE", truncated to `size` bytes.
 */
bool kmr_device_accepted(const char *type, char *ret_text, size_t size);

#endif
