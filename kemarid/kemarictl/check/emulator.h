/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_EMULATOR_H
#define KMR_KEMARICTL_CHECK_EMULATOR_H

/*
 * Probes the capabilities of a QEMU binary, as libvirt does: starts it with
 * `-machine none` and queries it over QMP. If the caller is root, QEMU runs as
 * libvirt's unprivileged user.
 */

#include <jansson.h>

enum kmr_emulator_kind {
    KMR_EMULATOR_PATCHED,   /* QEMU with Kemari's patches */
    KMR_EMULATOR_UNPATCHED, /* QEMU without the command query-kemari */
    KMR_EMULATOR_MISSING,   /* no such file, or not executable */
    KMR_EMULATOR_BROKEN,    /* failure, timeout, or invalid QMP output */
};

struct kmr_emulator {
    enum kmr_emulator_kind kind;
    const char *detail; /* QEMU's version, or the error */
    bool has_caps;      /* QEMU has reported its machines and its devices. */
    bool has_shadows;   /* Only the engine of 0.2 lacks them. */
    json_t *machines, *devices; /* QEMU's descriptions, by name */
};

/*
 * Probes the binary at the absolute `path`, and blocks for up to 30 s. The
 * result is a scratch value.
 */
const struct kmr_emulator *kmr_emulator_probe(const char *path);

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

/*
 * Returns true if `path` resolves to a file in a directory that packages or
 * qemu-patches/build install to. A path from a domain XML must pass this test
 * before it is probed, or checking a file could run any program. A path from
 * kemari.conf is always trusted.
 */
bool kmr_emulator_is_trusted(const char *path);

#endif
