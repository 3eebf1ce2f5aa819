/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Asks the primary's kemarid to reset a guest. Unlike `virsh reset`, that also
 * resumes a guest that a fault has stopped, and only while it is the owner.
 * The command does not take the VM's lock, which a backup may hold for hours.
 */
#include "kemarictl/operate/reset.h"

#include <stdio.h>

#include <glib.h>

#include "common/ipc.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/program.h"

json_t *kmr_ctl_reset_node(const char *node, const json_t *request)
{
    g_autofree char *out = NULL, *error = NULL;
    int code = 0;

    if (kmr_ctl_json_is(request, "node", node)) {
        code =
            kmr_ipc_call(2, KMR_ARGV("reset", kmr_ctl_json_str(request, "vm")),
                         KMR_CTL_CLIENT_WAIT_MS, &out, &error);
    }
    return code == 0
               ? json_object()
               : json_pack("{s:s}", "error",
                           code < 0 ? kmr_ctl_client_strerror(code) : error);
}

static int reset_on(const char *vm, const char *primary)
{
    json_auto_t *request = json_pack("{s:s, s:s}", "vm", vm, "node", primary);
    json_auto_t *results = kmr_ctl_nodes_run("reset", request);
    const json_t *result = json_object_get(results, primary);

    if (!result) {
        fprintf(stderr,
                "the reset of %s is not confirmed; see kemarid's log on %s\n",
                vm, primary);
        return KMR_CTL_FAILED;
    }
    if (json_object_get(result, "error")) {
        fprintf(stderr, "cannot reset %s on %s: %s\n", vm, primary,
                kmr_ctl_json_str(result, "error"));
        return KMR_CTL_FAILED;
    }
    printf("%s was reset, and is booting on %s\n", vm, primary);
    return KMR_CTL_SUCCESS;
}

int kmr_ctl_reset_run(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const json_t *pair = kmr_ctl_pair_status_find(status, vm);
    const char *primary = kmr_ctl_pair_status_node(pair, "primary");

    if (primary[0]) {
        return reset_on(vm, primary);
    }
    if (!status) {
        fputs("kemarid does not answer; run: systemctl status kemarid\n",
              stderr);
    } else if (!pair) {
        fprintf(stderr, "no such VM: %s\n", vm);
    } else {
        fprintf(stderr, "%s is not running; see: kemarictl status %s\n", vm,
                vm);
    }
    return KMR_CTL_FAILED;
}
