/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "kemarictl/ctl.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/ipc.h"

/* `protect` and `drill`: what takes its time, with what happens meanwhile. */

#define LOOK_MS 300
#define ANSWER_MS 12000

/* The answer to `command VM` as data, or NULL: then `ret_error` has why. */
static json_t *ask(const char *command, const char *vm, char **ret_error)
{
    const char *words[] = { command, vm };
    g_autofree char *out = NULL, *err = NULL;
    int code = kmr_ipc_call(vm ? 2 : 1, words, ANSWER_MS, &out, &err);
    json_t *root = code == 0 && out ? json_loads(out, 0, NULL) : NULL;

    g_free(*ret_error);
    *ret_error =
        root ? NULL : g_strdup(code < 0 ? "no answer from kemarid" : err);
    return root;
}

static void advise_resource(const char *vm, const json_t *pair)
{
    const json_t *current =
        json_object_get(json_object_get(pair, "replicated_disks"), "current");
    const char *origin = json_string_value(json_array_get(current, 0));
    const char *disks = origin ? " disks=own origin="
                        : json_is_true(json_object_get(pair, "reserved"))
                            ? " disks=reserved"
                            : "";

    printf("%s has no resource: pcs resource create %s ocf:kemari:vm "
           "config=/etc/kemari/%s.xml%s%s promotable %s\n",
           vm, vm, vm, disks, origin ? origin : "",
           disks[0] ? KMR_CTL_CLONE_OWN : KMR_CTL_CLONE);
}

/* Says why waiting is in vain, and what helps; false: it is not. */
static bool is_in_vain(const char *vm, const json_t *pair)
{
    switch (kmr_ctl_plan(pair)) {
    case KMR_CTL_PLAN_NONE:
        advise_resource(vm, pair);
        return true;
    case KMR_CTL_PLAN_STOPPED:
        printf("%s is disabled: pcs resource enable %s\n", vm, vm);
        return true;
    case KMR_CTL_PLAN_ALONE:
        printf("%s has a resource without promotable: pcs resource promotable "
               "%s " KMR_CTL_CLONE "\n",
               vm, vm);
        return true;
    case KMR_CTL_PLAN_UNKNOWN:
    case KMR_CTL_PLAN_PAIR:
        break;
    }
    return false;
}

/* A line for each thing that is new. */
static void tell(const json_t *pair, char *last, size_t size)
{
    const char *state = kmr_ctl_text(pair, "state");
    const char *reason = kmr_ctl_text(pair, "reason");
    char line[512];

    if (strcmp(state, "syncing") == 0 && kmr_ctl_number(pair, "progress") > 0) {
        snprintf(line, sizeof(line), "syncing %lld%%",
                 kmr_ctl_number(pair, "progress") / 10 * 10);
    } else if (strcmp(state, "protected") == 0) {
        reason = kmr_ctl_network_fault(pair);
        snprintf(line, sizeof(line), "in sync; %s",
                 *reason ? reason : "its network is being probed");
    } else {
        snprintf(line, sizeof(line), "%s%s%s", state, *reason ? ": " : "",
                 reason);
    }
    if (strcmp(line, last) != 0) {
        printf("  %s\n", line);
        fflush(stdout);
        snprintf(last, size, "%s", line);
    }
}

/* Returns true if kemarid answers, and does not know `vm`. */
static bool is_unknown(const char *vm)
{
    g_autofree char *error = NULL;
    json_auto_t *root = ask("status", NULL, &error);

    return root && !kmr_ctl_pair(root, vm);
}

/* Its status. A resource that was just made is unknown to kemarid until
 * Pacemaker starts it. */
static json_t *ask_status(const char *vm, char **ret_error)
{
    json_t *root = ask("status", vm, ret_error);
    json_t *unknown;

    if (root || !is_unknown(vm)) {
        return root;
    }
    unknown = json_pack("{s:s,s:s,s:s}", "name", vm, "state", "stopped",
                        "reason", "Pacemaker has not started it yet");
    if (kmr_ctl_plan(unknown) == KMR_CTL_PLAN_UNKNOWN) {
        json_decref(unknown);
        return NULL;
    }
    return json_pack("{s:[o]}", "pairs", unknown);
}

int kmr_ctl_protect(const char *vm)
{
    g_autofree char *error = NULL;
    char last[512] = "";
    bool asked = false;

    while (true) {
        json_auto_t *root = ask_status(vm, &error);
        const json_t *pair = kmr_ctl_pair(root, vm);
        bool is_protected =
            strcmp(kmr_ctl_text(pair, "state"), "protected") == 0;

        /* These two states end by themselves. */
        if (is_protected && (kmr_ctl_network_is(pair, "probing") ||
                             kmr_ctl_network_is(pair, "blocked"))) {
            tell(pair, last, sizeof(last));
            poll(NULL, 0, LOOK_MS);
            continue;
        }
        if (is_protected && *kmr_ctl_network_fault(pair)) {
            fprintf(stderr, "%s is in sync, but %s\n", vm,
                    kmr_ctl_network_fault(pair));
            return KMR_CTL_FAILED;
        }
        if (!pair) {
            fprintf(stderr, "%s\n", error ? error : "kemarid makes no sense");
        } else if (is_protected) {
            printf("%s is protected: it runs on %s, its standby is on %s\n", vm,
                   kmr_ctl_text(json_object_get(pair, "primary"), "node"),
                   kmr_ctl_text(json_object_get(pair, "standby"), "node"));
        }
        if (!pair || is_protected || is_in_vain(vm, pair)) {
            return is_protected ? KMR_CTL_DONE : KMR_CTL_FAILED;
        }
        tell(pair, last, sizeof(last));
        if (!asked && strcmp(kmr_ctl_text(pair, "state"), "degraded") == 0) {
            json_decref(ask("resync", vm, &error));
            asked = true;
        }
        poll(NULL, 0, LOOK_MS);
    }
}

/* From the order until the guest ran again, by the clocks of both nodes; < 0:
 * it can't be told. */
static double stood_still(const char *vm)
{
    g_autofree char *error = NULL;
    json_auto_t *root = ask("events", vm, &error);
    json_t *event;
    double begun = 0, seconds = -1;
    size_t i;

    json_array_foreach(root, i, event) {
        double when = kmr_ctl_seconds(kmr_ctl_text(event, "time"));

        if (strcmp(kmr_ctl_text(event, "to"), "HANDING_OVER") == 0) {
            begun = when;
            seconds = -1;
        } else if (strcmp(kmr_ctl_text(event, "from"), "TAKING_OVER") == 0 &&
                   begun != 0 && seconds < 0) {
            seconds = when - begun;
        }
    }
    return seconds;
}

int kmr_ctl_drill(const char *vm)
{
    g_autofree char *error = NULL;
    double seconds;
    int code = kmr_ctl_protect(vm);

    if (code != KMR_CTL_DONE) {
        return code;
    }
    json_decref(ask("handover", vm, &error));
    if (error && *error) {
        fprintf(stderr, "%s\n", error);
        return KMR_CTL_FAILED;
    }
    poll(NULL, 0, LOOK_MS); /* its new owner has to say so */
    code = kmr_ctl_protect(vm);
    seconds = stood_still(vm);
    if (seconds >= 0 && seconds < 60) {
        printf("The guest stood still for %.0f ms.\n", seconds * 1e3);
    }
    return code;
}
