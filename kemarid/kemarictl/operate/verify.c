/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Verifies replicated disks online, like `drbdadm verify`. QEMU does the work.
 * This command sends the request through the local kemarid to the primary, and
 * polls the status, so interrupting it does not stop the verification.
 *
 * The functions here return an exit status, and have printed the error if it is
 * not 0. They keep `*pair` up to date with the VM's status.
 *
 * The primary, which runs the guest, and its standby each have a copy of the
 * disks, a replica. A mismatch is a block in which the two differ. Kemari
 * cannot tell which is right, so a repair needs --keep=NODE.
 */
#include "kemarictl/operate/verify.h"

#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/clock.h"
#include "common/ipc.h"
#include "core/verify.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define POLL_MS 300
#define PRIMARY_TIMEOUT_MS 30000 /* for the primary to act on a request */

struct options {
    const char *keep, *mib_s; /* values of --keep and --bandwidth, or NULL */
    bool all, here, cancel;
};

G_GNUC_PRINTF(1, 2)
static int fail(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fputc('\n', stderr);
    return KMR_CTL_FAILED;
}

/* Sends a request to kemarid. `ret_reply` may be NULL. */
static int call(int argc, const char *const *argv, json_t **ret_reply)
{
    g_autofree char *out = NULL, *err = NULL;
    int code = kmr_ipc_call(argc, argv, KMR_CTL_CLIENT_WAIT_MS, &out, &err);

    if (code < 0) {
        return kmr_ctl_client_exit_status(code);
    }
    if (code > 0) {
        return fail("%s", err ? err : "");
    }
    if (ret_reply) {
        *ret_reply = json_loads(out ? out : "", 0, NULL);
    }
    return KMR_CTL_SUCCESS;
}

/* Replaces `*pair` with the VM's current status. */
static int refresh(const char *vm, json_t **pair)
{
    json_auto_t *root = NULL;
    int code = call(2, (const char *[]){ "status", vm }, &root);

    json_decref(*pair);
    *pair = json_deep_copy(kmr_ctl_pair_status_find(root, vm));
    return code;
}

static const char *nested_str(const json_t *pair, const char *part,
                              const char *key)
{
    return kmr_ctl_json_str(json_object_get(pair, part), key);
}

static long long verify_int(const json_t *pair, const char *key)
{
    return kmr_ctl_json_int(json_object_get(pair, "verify"), key);
}

/* With "" as `node`, this returns true if no node has the role. */
static bool role_is_on(const json_t *pair, const char *role, const char *node)
{
    return strcmp(kmr_ctl_pair_status_node(pair, role), node) == 0;
}

static bool is_protected(const json_t *pair)
{
    return kmr_ctl_json_is(pair, "state", "protected");
}

static bool job_is(const json_t *pair, const char *state)
{
    return strcmp(nested_str(pair, "verify", "state"), state) == 0;
}

/*
 * Sends `action` to the primary, and waits until its counter of requests shows
 * that it has accepted or rejected the action.
 */
static int request(const char *vm, json_t **pair, const char *action,
                   const char *mib_s)
{
    /* "instance" is the ID of a QEMU. Rate 0 selects the configured limit. */
    const char *argv[] = { "verify", vm, action,
                           nested_str(*pair, "primary", "instance"),
                           mib_s ? mib_s : "0" };
    long long before = verify_int(*pair, "requests");
    uint64_t deadline_ms = kmr_now_ms() + PRIMARY_TIMEOUT_MS;
    int code = call(G_N_ELEMENTS(argv), argv, NULL);

    while (code == 0 && verify_int(*pair, "requests") == before) {
        if (kmr_now_ms() > deadline_ms) {
            return fail(
                "%s: the primary does not respond; see kemarictl status %s", vm,
                vm);
        }
        poll(NULL, 0, POLL_MS);
        code = refresh(vm, pair);
    }
    if (code == 0 && *nested_str(*pair, "verify", "error")) {
        return fail("%s: %s", vm, nested_str(*pair, "verify", "error"));
    }
    return code;
}

/* Prints the progress until the job ends. Fails if a mismatch remains. */
static int wait_for_job(const char *vm, json_t **pair)
{
    int shown = -1, code = 0;

    while (code == 0 && job_is(*pair, "running")) {
        int percent = kmr_ctl_pair_status_verify_percent(*pair);

        if (percent != shown) {
            printf("%s: %d %% of %lld MiB\n", vm, percent,
                   verify_int(*pair, "total") >> 20);
            shown = percent;
        }
        poll(NULL, 0, POLL_MS);
        code = refresh(vm, pair);
    }
    if (code != 0) {
        return code;
    }
    if (!job_is(*pair, "done")) {
        code = fail("%s: the verification was canceled or interrupted; see "
                    "kemarictl events %s",
                    vm, vm);
    } else if (verify_int(*pair, "skipped") > 0) {
        printf("%s: %lld KiB were skipped, because they were being written\n",
               vm, verify_int(*pair, "skipped") >> 10);
    }
    return *kmr_ctl_pair_status_mismatch(*pair)
               ? fail("%s: %s", vm, kmr_ctl_pair_status_mismatch(*pair))
               : code;
}

static int compare(const char *vm, json_t **pair, const char *mib_s)
{
    int code;

    if (!is_protected(*pair)) {
        return fail("%s is %s, but only a protected VM can be verified; run "
                    "kemarictl protect %s",
                    vm, kmr_ctl_json_str(*pair, "state"), vm);
    }
    if ((code = request(vm, pair, "compare", mib_s)) ||
        (code = wait_for_job(vm, pair))) {
        return code;
    }
    printf("%s: the replicas are equal\n", vm);
    return KMR_CTL_SUCCESS;
}

/* Makes `node` the primary, because a repair copies only from the primary. */
static int hand_over_to(const char *vm, json_t **pair, const char *node)
{
    uint64_t deadline_ms = kmr_now_ms() + PRIMARY_TIMEOUT_MS;
    int code;

    if (!is_protected(*pair) || !role_is_on(*pair, "standby", node)) {
        return fail("%s has no replica of %s with the guest's latest writes. "
                    "Wait until it is the standby, or see VERIFICATION in "
                    "kemarictl(8).",
                    node, vm);
    }
    printf("%s: handing over to %s\n", vm, node);
    code = call(2, (const char *[]){ "handover", vm }, NULL);
    while (code == 0 && !role_is_on(*pair, "primary", node)) {
        if (kmr_now_ms() > deadline_ms) {
            return fail("%s has not moved to %s; see kemarictl events %s", vm,
                        node, vm);
        }
        poll(NULL, 0, POLL_MS);
        code = refresh(vm, pair);
    }
    return code;
}

/*
 * Overwrites the mismatched blocks with those of `node`: makes it the primary
 * if necessary, requests the repair, and waits. The first error ends the
 * sequence.
 */
static int repair(const char *vm, json_t **pair, const char *node,
                  const char *mib_s)
{
    int code;

    if (!*kmr_ctl_pair_status_mismatch(*pair)) {
        printf("%s has no known mismatch; nothing was overwritten\n", vm);
        return KMR_CTL_SUCCESS;
    }
    if ((!role_is_on(*pair, "primary", node) &&
         (code = hand_over_to(vm, pair, node))) ||
        (code = request(vm, pair, "repair", mib_s)) ||
        (code = wait_for_job(vm, pair))) {
        return code;
    }
    printf(is_protected(*pair) ? "%s: both replicas have the blocks of %s\n"
                               : "%s: the other replica will get the blocks of "
                                 "%s at its next resync\n",
           vm, node);
    return KMR_CTL_SUCCESS;
}

static bool is_replicated(const json_t *pair)
{
    return kmr_ctl_pair_status_disks(pair) != NULL;
}

static int verify_one(const char *vm, const struct options *options)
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
    if (role_is_on(pair, "primary", "")) {
        return fail("%s is not running; start it first", vm);
    }
    if (options->cancel) {
        return request(vm, &pair, "cancel", NULL);
    }
    return options->keep ? repair(vm, &pair, options->keep, options->mib_s)
                         : compare(vm, &pair, options->mib_s);
}

/* The VMs are verified in sequence, so the bandwidth limit is a total. */
static int verify_all(const struct options *options)
{
    json_auto_t *root = NULL;
    int code = call(1, (const char *[]){ "status" }, &root);
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(root, "pairs"), i, pair) {
        /*
         * Verify each running VM that has replicated disks and can have a
         * standby; with --here, only if it runs on this node.
         */
        if (is_replicated(pair) && !role_is_on(pair, "primary", "") &&
            kmr_ctl_pacemaker_target(pair) != KMR_CTL_TARGET_NONPROMOTABLE &&
            (!options->here ||
             role_is_on(pair, "primary", kmr_ctl_json_str(root, "node"))) &&
            verify_one(kmr_ctl_json_str(pair, "name"), options) != 0) {
            code = KMR_CTL_FAILED;
        }
    }
    return code;
}

/* Returns the message for an invalid command line, or NULL. */
static const char *validate_options(const char *vm,
                                    const struct options *options)
{
    if (vm ? options->all || options->here : !options->all) {
        return "specify either one VM or --all [--here]";
    }
    if (options->keep && (!vm || !options->keep[0] || options->cancel)) {
        return "--keep=NODE requires a VM, and cannot be combined with "
               "--cancel";
    }
    if (options->mib_s &&
        !g_ascii_string_to_unsigned(options->mib_s, 10, 1, KMR_VERIFY_MAX_MIB_S,
                                    NULL, NULL)) {
        return "--bandwidth must be between 1 and 100000 MiB/s";
    }
    return NULL;
}

int kmr_ctl_verify_run(const struct kmr_ctl_args *args)
{
    const struct options options = {
        .keep = kmr_ctl_command_value(args, "--keep"),
        .mib_s = kmr_ctl_command_value(args, "--bandwidth"),
        .all = kmr_ctl_command_flag(args, "--all"),
        .here = kmr_ctl_command_flag(args, "--here"),
        .cancel = kmr_ctl_command_flag(args, "--cancel"),
    };
    const char *vm = args->operands[0];
    const char *error = validate_options(vm, &options);

    if (error) {
        fail("kemarictl verify: %s", error);
        return KMR_CTL_USAGE;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    return vm ? verify_one(vm, &options) : verify_all(&options);
}
