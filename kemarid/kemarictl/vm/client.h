/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CLIENT_H
#define KMR_KEMARICTL_VM_CLIENT_H

/*
 * Blocking requests to the local kemarid (common/ipc.h). A reply consists of an
 * exit status, an output that is usually JSON, and an error text.
 */

#include <jansson.h>

#include "common/info.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"

#define KMR_CTL_CLIENT_TIMEOUT_MS 10000 /* default for a request */

/*
 * kemarictl waits this much longer than a request's timeout, so that kemarid
 * times out first and can report why.
 */
#define KMR_CTL_CLIENT_GRACE_MS 2000
#define KMR_CTL_CLIENT_WAIT_MS \
    (KMR_CTL_CLIENT_TIMEOUT_MS + KMR_CTL_CLIENT_GRACE_MS)

/* Prints a reply as text, and returns the exit status. */
typedef int (*kmr_ctl_client_printer)(const json_t *reply,
                                      const struct kmr_ctl_args *args);

/*
 * Sends the request in `args`, and prints the reply in the selected format.
 * `print_text` prints the text format; NULL selects "key: value" lines. Returns
 * kemarid's exit status, or that of `print_text` if kemarid's is 0. Returns
 * -errno and prints nothing if there is no reply.
 */
int kmr_ctl_client_request(const struct kmr_ctl_args *args, int timeout_ms,
                           kmr_ctl_client_printer print_text);

/* Does the same, but first lets the optional `amend` add to the reply. */
int kmr_ctl_client_request_amended(const struct kmr_ctl_args *args,
                                   int timeout_ms, void (*amend)(json_t *reply),
                                   kmr_ctl_client_printer print_text);

/*
 * Sends `command` without arguments, and waits up to `wait_ms`. Returns the
 * JSON output as a new reference, even if the command failed, or NULL. Unless
 * `ret_message` is NULL, it receives the error text to free(), or NULL.
 */
json_t *kmr_ctl_client_query(const char *command, int wait_ms,
                             char **ret_message);

/*
 * Sends the NULL-terminated `request`, and waits up to `wait_ms`. Returns
 * kemarid's exit status or -errno; see error.h. After a success, the optional
 * `ret_reply` receives the JSON output as a new reference.
 */
kmr_err kmr_ctl_client_call(const char *const *request, int wait_ms,
                            json_t **ret_reply);

/*
 * Gets a new status of `vm`, or of all VMs for NULL. Returns like
 * kmr_ctl_client_call().
 */
kmr_err kmr_ctl_client_get_status(const char *vm,
                                  struct kmr_info_status **ret_status);

/* Returns a new status of all VMs. Without a reply, it is not `present`. */
struct kmr_info_status *kmr_ctl_client_status(int wait_ms);

/* Returns a static message for the -errno of a request. */
const char *kmr_ctl_client_strerror(int err);

/*
 * Converts the result of a request to an exit status, and prints the message
 * for a -errno.
 */
int kmr_ctl_client_exit_status(int result);

#endif
