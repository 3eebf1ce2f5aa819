/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sends requests to the local kemarid, and prints its replies. */
#include "kemarictl/vm/client.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/ipc.h"
#include "common/readers.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/reading.h"

/* Prints `text` with a final newline, unless it is NULL or empty. */
static void print_lines(FILE *file, const char *text)
{
    if (text && *text) {
        fprintf(file, "%s%s", text, g_str_has_suffix(text, "\n") ? "" : "\n");
    }
}

int kmr_ctl_client_request(const struct kmr_ctl_args *args, int timeout_ms,
                           kmr_ctl_client_printer print_text)
{
    return kmr_ctl_client_request_amended(args, timeout_ms, NULL, print_text);
}

int kmr_ctl_client_request_amended(const struct kmr_ctl_args *args,
                                   int timeout_ms, void (*amend)(json_t *reply),
                                   kmr_ctl_client_printer print_text)
{
    g_autofree char *out = NULL, *err = NULL;
    json_auto_t *reply = NULL;
    int print_status = KMR_CTL_SUCCESS;
    int status = kmr_ipc_call(args->request_count, args->request,
                              timeout_ms + KMR_CTL_CLIENT_GRACE_MS, &out, &err);

    if (status < 0) {
        return status;
    }
    if (args->format == KMR_CTL_JSON && !amend && out && *out == '{') {
        kmr_ctl_output_print_json(out);
        print_lines(stderr, err);
        return status;
    }
    reply = out ? json_loads(out, 0, NULL) : NULL;
    if (reply && amend) {
        amend(reply);
    }
    if (!reply) {
        print_lines(stdout, out);
    } else if (args->format == KMR_CTL_TEXT && print_text) {
        print_status = print_text(reply, args);
    } else {
        kmr_ctl_output_print(reply, args->format);
    }
    print_lines(stderr, err);
    return status != 0 ? status : print_status;
}

json_t *kmr_ctl_client_query(const char *command, int wait_ms,
                             char **ret_message)
{
    g_autofree char *out = NULL, *err = NULL;

    kmr_ipc_call(1, &command, wait_ms, &out, &err);
    if (ret_message) {
        *ret_message = g_steal_pointer(&err);
    }
    return out ? json_loads(out, 0, NULL) : NULL;
}

/* A request that ends or moves a guest, or loses data, passes the gate. */
static kmr_err pass_gate(const char *const *request)
{
    static const struct {
        const char *name;
        const char *argument; /* Without this one, the request is harmless. */
        unsigned kinds;
    } harmful[] = {
        { "destroy", NULL, KMR_CTL_KILL },
        { "reset", NULL, KMR_CTL_RESET },
        { "handover", NULL, KMR_CTL_MOVE },
        { "takeover", NULL, KMR_CTL_MOVE },
        { "discard", "--accept-data-loss", KMR_CTL_LOSES },
        { "force-boot", "--accept-data-loss", KMR_CTL_LOSES },
        { "verify", "repair", KMR_CTL_GIVE_UP },
    };

    /* Without the list of the risks, this only asks for them. */
    if (g_str_equal(request[0], "force-quorum") && request[2]) {
        return kmr_ctl_effect_begin(KMR_CTL_GIVE_UP, request[1]);
    }
    for (size_t i = 0; i < G_N_ELEMENTS(harmful); i++) {
        const char *argument = harmful[i].argument;

        if (g_str_equal(request[0], harmful[i].name) &&
            (!argument || g_strv_contains(request + 2, argument))) {
            return kmr_ctl_effect_begin(harmful[i].kinds, request[1]);
        }
    }
    return 0;
}

kmr_err kmr_ctl_client_call(const char *const *request, int wait_ms,
                            json_t **ret_reply)
{
    g_autofree char *out = NULL, *error = NULL;

    TRY(pass_gate(request));
    int code = kmr_ipc_call((int)kmr_info_count(request), request, wait_ms,
                            &out, &error);

    if (code < 0) {
        return kmr_ctl_fail(code, "%s", kmr_ctl_client_strerror(code));
    }
    if (code > 0) {
        return kmr_ctl_fail(code, "%s",
                            *error ? error : "see: kemarictl events");
    }
    if (!ret_reply) {
        return 0;
    }
    *ret_reply = json_loads(out, 0, NULL);
    return *ret_reply ? 0
                      : kmr_ctl_fail(-EBADMSG, "invalid reply from kemarid");
}

kmr_err kmr_ctl_client_get_status(const char *vm,
                                  struct kmr_info_status **ret_status)
{
    const char *const request[] = { "status", vm, NULL };
    json_auto_t *reply = NULL;

    TRY(kmr_ctl_client_call(request, KMR_CTL_CLIENT_WAIT_MS, &reply));
    *ret_status = kmr_info_status_new(reply);
    return 0;
}

struct kmr_info_status *kmr_ctl_client_status(int wait_ms)
{
    json_auto_t *reply = kmr_ctl_client_query("status", wait_ms, NULL);

    return kmr_info_status_new(reply);
}

const char *kmr_ctl_client_strerror(int err)
{
    switch (err) {
    case -ENOTCONN:
        return "no kemarid is running on this node";
    case -EBUSY:
        return "kemarid has too many clients; try again";
    case -ETIMEDOUT:
        return "kemarid did not answer in time";
    case -EACCES:
    case -EPERM:
        if (kmr_ctl_reading_is_member()) {
            return "permission denied: changes need root; the "
                   "group " KMR_READERS_GROUP " may only look";
        }
        return "permission denied: changes need root; to only look, join the "
               "group " KMR_READERS_GROUP;
    case -EPROTO:
        return "kemarid and kemarictl have incompatible versions";
    default:
        return strerror(-err);
    }
}

int kmr_ctl_client_exit_status(int result)
{
    if (result >= 0) {
        return result;
    }
    return kmr_ctl_error_report_call(
        kmr_ctl_fail(result, "%s", kmr_ctl_client_strerror(result)));
}
