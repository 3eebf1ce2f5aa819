/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_EMULATOR_H
#define KMR_KEMARICTL_CHECK_EMULATOR_H

/*
 * What an emulator is and has, by one start of it without a machine. It runs
 * with nothing but the rights of the user that libvirt would start it as.
 */

#include <stdbool.h>

#define KMR_EMULATOR_TIMEOUT_MS 10000u

enum kmr_emulator_kind {
    KMR_EMULATOR_PATCHED,
    KMR_EMULATOR_UNPATCHED, /* works, but has no query-kemari */
    KMR_EMULATOR_MISSING,   /* no such file, or not executable */
    KMR_EMULATOR_BROKEN,    /* doesn't start, talk, or end in time */
};

struct kmr_emulator;

/* `text`: version, or what went wrong. `has`, valid during the call: what it
 * has; NULL when it did not say. */
typedef void (*kmr_emulator_cb)(enum kmr_emulator_kind kind, const char *text,
                                const struct kmr_emulator *has, void *user);

/* Waits for the emulator, and calls `cb` once. */
void kmr_emulator_probe(const char *path, kmr_emulator_cb cb, void *user);

/* Does the emulator have this `-machine`, by name or alias? */
bool kmr_emulator_has_machine(const struct kmr_emulator *has, const char *name);
/* Does the emulator have this `-device`? */
bool kmr_emulator_has_device(const struct kmr_emulator *has, const char *type);

/*
 * May a file that somebody wrote make root start this program? Only where
 * packages and qemu-patches/build put theirs; links are followed. What root's
 * own configuration names need not be asked about.
 */
bool kmr_emulator_is_installed(const char *path);

#endif
