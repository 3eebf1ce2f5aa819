/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares the guests' last boots before and after a command; see uptime.h. */
#include "kemarictl/vm/uptime.h"

#include <errno.h>

#include "core/phase.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pair_status.h"

/* The boot's time is "" if the log no longer has it. */
static int add_last_boot(json_t *boots, const char *vm, char **ret_error)
{
    json_auto_t *events = NULL;
    const char *time = "";
    const json_t *event;
    size_t i;
    int err = kmr_ctl_client_call(KMR_ARGV("events", vm),
                                  KMR_CTL_CLIENT_WAIT_MS, &events, ret_error);

    json_array_foreach(events, i, event) {
        if (kmr_ctl_json_is(event, "to", kmr_phase_text(KMR_PHASE_BOOTING))) {
            time = kmr_ctl_json_str(event, "time");
        }
    }
    json_object_set_new(boots, vm, json_string(time));
    return err;
}

int kmr_ctl_uptime_begin(const char *vm, json_t **ret_boots, char **ret_error)
{
    json_auto_t *status = NULL;
    const json_t *pair;
    size_t i;
    int err = kmr_ctl_client_call(KMR_ARGV("status"), KMR_CTL_CLIENT_WAIT_MS,
                                  &status, ret_error);

    *ret_boots = json_object();
    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        if (!err && (!vm || kmr_ctl_json_is(pair, "name", vm)) &&
            !kmr_ctl_pair_status_is(pair, "stopped") &&
            !kmr_ctl_pair_status_is(pair, "failed")) {
            err = add_last_boot(*ret_boots, kmr_ctl_json_str(pair, "name"),
                                ret_error);
        }
    }
    return err;
}

int kmr_ctl_uptime_check(json_t *boots, char **ret_error)
{
    const json_t *before;
    const char *vm;

    json_object_foreach(boots, vm, before) {
        json_auto_t *running = NULL;
        int err = kmr_ctl_uptime_begin(vm, &running, ret_error);

        if (err) {
            return err;
        }
        if (!json_object_get(running, vm) ||
            (*kmr_ctl_json_str(running, vm) &&
             !json_equal(json_object_get(running, vm), before))) {
            return kmr_ctl_error_set(ret_error, -ESRCH,
                                     "the guest of %s has stopped meanwhile; "
                                     "see: kemarictl events %s",
                                     vm, vm);
        }
    }
    return 0;
}
