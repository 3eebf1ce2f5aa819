/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_PROGRAM_H
#define KMR_KEMARICTL_UTIL_PROGRAM_H

/*
 * Runs external programs, such as virsh and cibadmin, and waits for them. No
 * shell is involved, and the program is looked up in PATH. If kemarictl is
 * killed, so is the program, which would otherwise act without the VM's lock.
 *
 * Each function returns the program's exit status, -ETIMEDOUT, -EINTR if a
 * signal has killed the program, -E2BIG if it has printed more than 64 MiB,
 * -ENOENT if it is not installed, or another -errno. With the result 0,
 * `ret_out` receives the standard output. It is optional, and is freed with
 * g_free(). With any other result, the last error names the program.
 */

#include <stdint.h>

#include "kemarictl/util/error.h"

/* Builds a NULL-terminated list of arguments. */
#define KMR_ARGV(...) ((const char *const[]){ __VA_ARGS__, NULL })

/*
 * Runs `argv` with the optional standard input `input`, for at most
 * `timeout_ms` (1 to a day).
 */
kmr_err kmr_ctl_program_run(const char *const *argv, const char *input,
                            uint32_t timeout_ms, char **ret_out);

/*
 * Likewise runs `virsh --quiet` with `args`, on the URI in kemari.conf. A
 * domain is given by its VM's ID, as the command's first operand.
 */
kmr_err kmr_ctl_program_virsh(const char *const *args, const char *input,
                              uint32_t timeout_ms, char **ret_out);

/* Returns true if virsh's `command` ends a guest or its QEMU. */
bool kmr_ctl_program_virsh_stops(const char *command);

/* Returns true if virsh takes `name` for some domain's number or UUID. */
bool kmr_ctl_program_virsh_mistakes(const char *name);

/* Gets the argument by which virsh finds the local domain of `vm`. */
kmr_err kmr_ctl_program_virsh_domain(const char *vm, char **ret_word);

/* Starts `argv`, which then runs beside the caller's next steps. */
struct kmr_ctl_program_job *kmr_ctl_program_start(const char *const *argv,
                                                  uint32_t timeout_ms);

/* Waits for `job`, and frees it. Returns like kmr_ctl_program_run(). */
kmr_err kmr_ctl_program_await(struct kmr_ctl_program_job *job, char **ret_out);

/* Runs `argv` without a timeout, on kemarictl's standard input and outputs. */
kmr_err kmr_ctl_program_foreground(const char *const *argv);

/*
 * Runs a virsh command that prints one name per line. Returns 1 if `name` is
 * one of them or its ID, 0 if it is not, or -EIO and a message.
 */
kmr_err kmr_ctl_program_virsh_lists(const char *const *args, const char *name);

/* Returns the libvirt URI in kemari.conf, or the default, as a static text. */
const char *kmr_ctl_program_libvirt_uri(void);

#endif
