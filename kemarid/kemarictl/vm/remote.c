/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Passes a request on to another node's kemarid or libvirt, and finds an
 * address for bulk data; see remote.h.
 */
#include "kemarictl/vm/remote.h"

#include <errno.h>

#include "hypervisor/stream_address.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/task.h"

#define VIRSH_TIMEOUT_MS 55000u /* kemarid kills a task after a minute. */

/* ---- kemarid ---- */

#define VM_REQUEST(X, OPTIONAL) X(vm, TEXT)
KMR_CTL_TASK(destroy, VM_REQUEST, KMR_CTL_NO_FIELDS, .name = "destroy",
             .stops = true);
KMR_CTL_TASK(reset, VM_REQUEST, KMR_CTL_NO_FIELDS, .name = "reset",
             .stops = true);
KMR_CTL_TASK(resync, VM_REQUEST, KMR_CTL_NO_FIELDS, .name = "resync");

static kmr_err relay(const char *word, const char *vm)
{
    return kmr_ctl_client_call(KMR_ARGV(word, vm), KMR_CTL_CLIENT_WAIT_MS,
                               NULL);
}

static kmr_err destroy_run(const struct destroy_request *request,
                           struct destroy_reply *)
{
    return relay("destroy", request->vm);
}

static kmr_err reset_run(const struct reset_request *request,
                         struct reset_reply *)
{
    return relay("reset", request->vm);
}

static kmr_err resync_run(const struct resync_request *request,
                          struct resync_reply *)
{
    return relay("resync", request->vm);
}

kmr_err kmr_ctl_remote_request(const char *node, const char *word,
                               const char *vm)
{
    if (strcmp(word, "destroy") == 0) {
        return KMR_CTL_CALL(destroy, node,
                            &(struct destroy_request){ .vm = vm }, NULL);
    }
    if (strcmp(word, "reset") == 0) {
        return KMR_CTL_CALL(reset, node, &(struct reset_request){ .vm = vm },
                            NULL);
    }
    if (strcmp(word, "resync") == 0) {
        return KMR_CTL_CALL(resync, node, &(struct resync_request){ .vm = vm },
                            NULL);
    }
    return kmr_ctl_fail(-ENOTSUP, "run this on %s", node);
}

/* ---- libvirt ---- */

static bool stops_guest(const json_t *request);

#define VIRSH_REQUEST(X, OPTIONAL) \
    X(args, TEXTS)                 \
    X(input, TEXT)
#define VIRSH_REPLY(X, OPTIONAL) X(out, TEXT)
KMR_CTL_TASK(virsh, VIRSH_REQUEST, VIRSH_REPLY, .name = "virsh", .stops = true,
             .is_harmful = stops_guest);

static bool stops_guest(const json_t *request)
{
    const char **args = virsh_request_read(kmr_ctl_list_pool(), request).args;

    return args && args[0] && kmr_ctl_program_virsh_stops(args[0]);
}

static kmr_err virsh_run(const struct virsh_request *request,
                         struct virsh_reply *reply)
{
    char *out = NULL;

    if (!request->args || kmr_info_count(request->args) > KMR_CTL_ARGS_MAX) {
        return kmr_ctl_fail(-EINVAL, "the request has no valid command");
    }
    TRY(kmr_ctl_program_virsh(request->args, request->input, VIRSH_TIMEOUT_MS,
                              &out));
    reply->out = kmr_ctl_keep(out, g_free);
    return 0;
}

kmr_err kmr_ctl_remote_virsh(const char *node, const char *const *args,
                             const char *input, char **ret_out)
{
    struct virsh_request request = { .args = (const char **)args,
                                     .input = input };
    struct virsh_reply reply;

    TRY(KMR_CTL_CALL(virsh, node, &request, &reply));
    if (ret_out) {
        *ret_out = g_strdup(reply.out);
    }
    return 0;
}

/* ---- Bulk data ---- */

struct kmr_ctl_endpoint kmr_ctl_remote_endpoint(void)
{
    json_auto_t *health =
        kmr_ctl_client_query("health", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *addresses = kmr_ctl_json_str(health, "replication_address");
    const struct kmr_config *config = kmr_ctl_settings();

    return (struct kmr_ctl_endpoint){
        .addresses = kmr_ctl_text("%s", addresses),
        .port = kmr_stream_address_last_free(addresses, config->port_first,
                                             config->port_last),
    };
}
