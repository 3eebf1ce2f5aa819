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

/* Adds the guest of `pair`. Its boot is "" if the log no longer has that. */
static kmr_err add_guest(json_t *guests, const struct kmr_info_status *status,
                         const struct kmr_info_pair *pair)
{
    const char *vm = pair->name, *boot = "";
    json_auto_t *events = NULL;
    const json_t *event;
    size_t i;

    TRY(kmr_ctl_client_call(KMR_ARGV("events", vm), KMR_CTL_CLIENT_WAIT_MS,
                            &events));

    json_array_foreach(events, i, event) {
        if (kmr_ctl_json_is(event, "to", kmr_phase_text(KMR_PHASE_BOOTING))) {
            boot = kmr_ctl_json_str(event, "time");
        }
    }
    json_object_set_new(guests, vm,
                        json_pack("{s:s, s:s, s:I}", "boot", boot, "qemu",
                                  pair->primary.instance, "connected",
                                  status->connected_mono_us));
    return 0;
}

kmr_err kmr_ctl_uptime_begin(const char *vm, json_t **ret_guests)
{
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;


    *ret_guests = json_object();
    TRY(kmr_ctl_client_get_status(NULL, &status));
    KMR_INFO_EACH(pair, status->pairs) {
        if ((!vm || g_str_equal(pair->name, vm)) &&
            !kmr_ctl_pair_status_is(pair, "stopped") &&
            !kmr_ctl_pair_status_is(pair, "failed")) {
            TRY(add_guest(*ret_guests, status, pair));
        }
    }
    return 0;
}

static bool differs(const json_t *before, const json_t *now, const char *key)
{
    return !json_equal(json_object_get(before, key), json_object_get(now, key));
}

/* `now` is NULL if the guest is down. */
static kmr_err compare(const char *vm, const json_t *before, const json_t *now)
{
    if (!now ||
        (*kmr_ctl_json_str(now, "boot") && differs(before, now, "boot"))) {
        return kmr_ctl_fail(-ESRCH,
                            "the guest of %s has stopped meanwhile; "
                            "see: kemarictl events %s",
                            vm, vm);
    }
    if (differs(before, now, "qemu") && differs(before, now, "connected")) {
        return kmr_ctl_fail(
            -ENODATA,
            "cannot tell whether %s has moved or rebooted, because this node's "
            "kemarid was down or without quorum; on another node, see: "
            "kemarictl events %s",
            vm, vm);
    }
    return 0;
}

kmr_err kmr_ctl_uptime_check(json_t *guests)
{
    const json_t *before;
    const char *vm;

    json_object_foreach(guests, vm, before) {
        json_auto_t *running = NULL;

        TRY(kmr_ctl_uptime_begin(vm, &running));
        TRY(compare(vm, before, json_object_get(running, vm)));
    }
    return 0;
}
