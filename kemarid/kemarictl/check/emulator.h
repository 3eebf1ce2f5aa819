/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_EMULATOR_H
#define KMR_KEMARICTL_CHECK_EMULATOR_H

/*
 * Probes the capabilities of a QEMU binary, as libvirt does: starts it with
 * `-machine none` and queries it over QMP. If the caller is root, QEMU runs as
 * libvirt's unprivileged user.
 */

#include <stdbool.h>

#define KMR_EMULATOR_TIMEOUT_MS 30000u

enum kmr_emulator_kind {
    KMR_EMULATOR_PATCHED,   /* QEMU with Kemari's patches */
    KMR_EMULATOR_UNPATCHED, /* QEMU without the command query-kemari */
    KMR_EMULATOR_MISSING,   /* no such file, or not executable */
    KMR_EMULATOR_BROKEN,    /* failure, timeout, or invalid QMP output */
};

/* The machine types and device types that an emulator supports. */
struct kmr_emulator;

/*
 * Receives the result of a probe. `detail` is QEMU's version, or the error.
 * `caps` is NULL if QEMU reported no capabilities. Both are valid only during
 * the call.
 */
typedef void (*kmr_emulator_cb)(enum kmr_emulator_kind kind, const char *detail,
                                const struct kmr_emulator *caps, void *user);

/*
 * Probes the binary at the absolute `path`, and calls `cb` exactly once before
 * it returns. Blocks for up to KMR_EMULATOR_TIMEOUT_MS.
 */
void kmr_emulator_probe(const char *path, kmr_emulator_cb cb, void *user);

/* Returns true if `name` is a supported machine type, or an alias of one. */
bool kmr_emulator_has_machine(const struct kmr_emulator *caps,
                              const char *name);

/*
 * Returns the versioned machine type for `name`, which may be an alias such as
 * "q35", or NULL. The result belongs to `caps`.
 */
const char *kmr_emulator_resolve_machine(const struct kmr_emulator *caps,
                                         const char *name);

/* Returns true if the QOM device `type` is built into the emulator. */
bool kmr_emulator_has_device(const struct kmr_emulator *caps, const char *type);

/* Returns false for the engine of Kemari 0.2, to which no guest can return. */
bool kmr_emulator_has_shadows(const struct kmr_emulator *caps);

/*
 * Returns true if `path` resolves to a file in a directory that packages or
 * qemu-patches/build install to. A path from a domain XML must pass this test
 * before it is probed, or checking a file could run any program. A path from
 * kemari.conf is always trusted.
 */
bool kmr_emulator_is_trusted(const char *path);

#endif
