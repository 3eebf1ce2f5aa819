/* SPDX-License-Identifier: GPL-2.0-or-later */
/* `kemarictl verify` sends a request to the primary, and follows its status. */
#include "kemarictl/ctl.h"

#include <errno.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "core/verify.h"
#include "common/clock.h"
#include "common/ipc.h"

#define POLL_MS 300
#define ANSWER_MS 12000
#define PRIMARY_MS 30000 /* The primary has so long to react. */

static int fail(const char *format, ...) G_GNUC_PRINTF(1, 2);

static int fail(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fputc('\n', stderr);
    return KMR_CTL_FAILED;
}

/* Returns an exit code, and has printed why it is not 0. */
static int call(int count, const char *const *words, json_t **ret_answer)
{
    g_autofree char *out = NULL, *err = NULL;
    int code = kmr_ipc_call(count, words, ANSWER_MS, &out, &err);

    if (code < 0) {
        fail("kemarictl: no answer from kemarid: %s", strerror(-code));
        return code == -ENOTCONN ? KMR_CTL_NO_KEMARID : KMR_CTL_FAILED;
    }
    if (code > 0) {
        return fail("%s", err ? err : "");
    }
    if (ret_answer) {
        *ret_answer = json_loads(out ? out : "", 0, NULL);
    }
    return KMR_CTL_DONE;
}

/* Replaces `*pair` by the VM's present status. Returns as call() does. */
static int refresh(const char *vm, json_t **pair)
{
    json_auto_t *root = NULL;
    int code = call(2, (const char *[]){ "status", vm }, &root);

    json_decref(*pair);
    *pair = json_deep_copy(kmr_ctl_pair(root, vm));
    return code;
}

static const char *text(const json_t *pair, const char *part, const char *key)
{
    return kmr_ctl_text(json_object_get(pair, part), key);
}

static long long number(const json_t *pair, const char *key)
{
    return kmr_ctl_number(json_object_get(pair, "verify"), key);
}

static bool is_on(const json_t *pair, const char *side, const char *node)
{
    return strcmp(text(pair, side, "node"), node) == 0;
}

static bool is_protected(const json_t *pair)
{
    return strcmp(kmr_ctl_text(pair, "state"), "protected") == 0;
}

static bool run_is(const json_t *pair, const char *state)
{
    return strcmp(text(pair, "verify", "state"), state) == 0;
}

/* Returns when the primary's status shows the outcome of the request. */
static int request(const char *vm, json_t **pair, const char *action,
                   const char *mib_s)
{
    const char *words[] = { "verify", vm, action,
                            text(*pair, "primary", "instance"),
                            mib_s ? mib_s : "0" };
    long long before = number(*pair, "requests");
    uint64_t end_ms = kmr_now_ms() + PRIMARY_MS;
    int code = call(G_N_ELEMENTS(words), words, NULL);

    while (code == 0 && number(*pair, "requests") == before) {
        if (kmr_now_ms() > end_ms) {
            return fail("%s: its primary does not answer: kemarictl status %s",
                        vm, vm);
        }
        poll(NULL, 0, POLL_MS);
        code = refresh(vm, pair);
    }
    if (code == 0 && *text(*pair, "verify", "error")) {
        return fail("%s: %s", vm, text(*pair, "verify", "error"));
    }
    return code;
}

/* Shows the progress until the run ends. It fails if a mismatch is left. */
static int follow(const char *vm, json_t **pair)
{
    int shown = -1, code = 0;

    while (code == 0 && run_is(*pair, "running")) {
        int percent = kmr_ctl_verify_percent(*pair);

        if (percent != shown) {
            printf("%s: %d %% of %lld MiB\n", vm, percent,
                   number(*pair, "total") >> 20);
            shown = percent;
        }
        poll(NULL, 0, POLL_MS);
        code = refresh(vm, pair);
    }
    if (code != 0) {
        return code;
    }
    if (!run_is(*pair, "done")) {
        code = fail("%s: it was cancelled, or its pair or kemarid has ended: "
                    "kemarictl events %s",
                    vm, vm);
    } else if (number(*pair, "skipped") > 0) {
        printf("%s: %lld KiB were skipped, because they were being written\n",
               vm, number(*pair, "skipped") >> 10);
    }
    return *kmr_ctl_mismatch(*pair)
               ? fail("%s: %s", vm, kmr_ctl_mismatch(*pair))
               : code;
}

static int compare(const char *vm, json_t **pair, const char *mib_s)
{
    int code;

    if (!is_protected(*pair)) {
        return fail(
            "%s is %s, so nothing can be compared: kemarictl protect %s", vm,
            kmr_ctl_text(*pair, "state"), vm);
    }
    if ((code = request(vm, pair, "compare", mib_s)) ||
        (code = follow(vm, pair))) {
        return code;
    }
    printf("%s: the replicas are equal\n", vm);
    return KMR_CTL_DONE;
}

/* Blocks only travel from the primary, so the good replica has to be its. */
static int move_to(const char *vm, json_t **pair, const char *node)
{
    uint64_t end_ms = kmr_now_ms() + PRIMARY_MS;
    int code;

    if (!is_protected(*pair) || !is_on(*pair, "standby", node)) {
        return fail("%s has no replica of %s with the guest's latest writes. "
                    "Wait until it has the standby, or see VERIFICATION in "
                    "kemarictl(8).",
                    node, vm);
    }
    printf("%s: handing it over to %s\n", vm, node);
    code = call(2, (const char *[]){ "handover", vm }, NULL);
    while (code == 0 && !is_on(*pair, "primary", node)) {
        if (kmr_now_ms() > end_ms) {
            return fail("%s has not moved to %s: kemarictl events %s", vm, node,
                        vm);
        }
        poll(NULL, 0, POLL_MS);
        code = refresh(vm, pair);
    }
    return code;
}

static int keep(const char *vm, json_t **pair, const char *node,
                const char *mib_s)
{
    int code;

    if (!*kmr_ctl_mismatch(*pair)) {
        printf("%s has no known mismatch: nothing is overwritten\n", vm);
        return KMR_CTL_DONE;
    }
    if ((!is_on(*pair, "primary", node) && (code = move_to(vm, pair, node))) ||
        (code = request(vm, pair, "repair", mib_s)) ||
        (code = follow(vm, pair))) {
        return code;
    }
    printf(is_protected(*pair)
               ? "%s: both replicas have the blocks of %s\n"
               : "%s: the other replica gets the blocks of %s when it joins\n",
           vm, node);
    return KMR_CTL_DONE;
}

static bool is_replicated(const json_t *pair)
{
    return json_is_object(json_object_get(pair, "replicated_disks"));
}

static int verify_one(const char *vm, const struct kmr_ctl_verify *options)
{
    json_auto_t *pair = NULL;
    int code = refresh(vm, &pair);

    if (code != 0) {
        return code;
    }
    if (!is_replicated(pair)) {
        return fail("%s has shared disks: there are no replicas to compare",
                    vm);
    }
    if (is_on(pair, "primary", "")) {
        return fail("%s does not run: start it first", vm);
    }
    if (options->cancel) {
        return request(vm, &pair, "cancel", NULL);
    }
    return options->keep ? keep(vm, &pair, options->keep, options->mib_s)
                         : compare(vm, &pair, options->mib_s);
}

/* One VM follows the other, so the bandwidth limit holds for all together. */
static int verify_all(const struct kmr_ctl_verify *options)
{
    json_auto_t *root = NULL;
    int code = call(1, (const char *[]){ "status" }, &root);
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(root, "pairs"), i, pair) {
        if (is_replicated(pair) && !is_on(pair, "primary", "") &&
            kmr_ctl_plan(pair) != KMR_CTL_PLAN_ALONE &&
            (!options->here ||
             is_on(pair, "primary", kmr_ctl_text(root, "node"))) &&
            verify_one(kmr_ctl_text(pair, "name"), options) != 0) {
            code = KMR_CTL_FAILED;
        }
    }
    return code;
}

static const char *usage_fault(const char *vm,
                               const struct kmr_ctl_verify *options)
{
    if (vm ? options->all || options->here : !options->all) {
        return "name one VM, or give --all [--here]";
    }
    if (options->keep && (!vm || !options->keep[0] || options->cancel)) {
        return "--keep=NODE is for one VM, and not for --cancel";
    }
    if (options->mib_s &&
        !g_ascii_string_to_unsigned(options->mib_s, 10, 1, KMR_VERIFY_MAX_MIB_S,
                                    NULL, NULL)) {
        return "--bandwidth is in MiB a second, 1 to 100000";
    }
    return NULL;
}

int kmr_ctl_verify(const char *vm, const struct kmr_ctl_verify *options)
{
    const char *fault = usage_fault(vm, options);

    if (fault) {
        fail("kemarictl verify: %s", fault);
        return KMR_CTL_USAGE;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    return vm ? verify_one(vm, options) : verify_all(options);
}
