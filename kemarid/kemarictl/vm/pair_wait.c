/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Polls a VM's status until it has a new standby. */
#include "kemarictl/vm/pair_wait.h"

#include <poll.h>
#include <stdio.h>

#include <glib.h>

#include "common/ipc.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/program.h"
#include "kemarictl/operate/protect.h"

#define POLL_MS 300
/* A wait ends when no standby has been synchronizing for so long in total. */
#define NO_STANDBY_MS 90000

void kmr_ctl_pair_wait_refresh(const char *vm, json_t **pair)
{
    g_autofree char *out = NULL, *error = NULL;
    int code = kmr_ipc_call(2, KMR_ARGV("status", vm), KMR_CTL_CLIENT_WAIT_MS,
                            &out, &error);
    json_auto_t *status = code == 0 ? json_loads(out, 0, NULL) : NULL;

    json_decref(*pair);
    *pair = json_deep_copy(kmr_ctl_pair_status_find(status, vm));
}

bool kmr_ctl_pair_wait_protected(const char *vm, long long generation,
                                 json_t **pair)
{
    char last[512] = "";

    for (unsigned idle_ms = 0; idle_ms < NO_STANDBY_MS;) {
        kmr_ctl_pair_wait_refresh(vm, pair);
        if (kmr_ctl_pair_status_is_fresh(*pair, "protected") &&
            kmr_ctl_json_int(*pair, "generation") > generation &&
            *kmr_ctl_pair_status_qemu(*pair, "primary") &&
            *kmr_ctl_pair_status_qemu(*pair, "standby") &&
            !kmr_ctl_pair_status_network_is_pending(*pair)) {
            return true;
        }
        if (*pair) {
            kmr_ctl_protect_print_progress(*pair, last, sizeof(last));
        }
        poll(NULL, 0, POLL_MS);
        if (!kmr_ctl_pair_status_is(*pair, "syncing") &&
            !kmr_ctl_json_is(*pair, "reason_code", "queued")) {
            idle_ms += POLL_MS;
        }
    }
    fprintf(stderr,
            "gave up waiting for a usable standby of %s; see kemarictl "
            "status %s\n",
            vm, vm);
    return false;
}

bool kmr_ctl_pair_wait_replaced(const char *vm, long long generation,
                                json_t **pair)
{
    return kmr_ctl_pair_wait_protected(vm, generation, pair) &&
           kmr_ctl_protect_check_network(vm, *pair);
}
