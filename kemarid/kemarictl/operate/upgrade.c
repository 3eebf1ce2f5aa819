/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl upgrade`. A guest changes its QEMU process only by a
 * handover to its standby, so the steps are:
 *
 * 1. Check that the new emulator runs on each node.
 * 2. Replace the standby by one that runs the new emulator.
 * 3. Hand the guest over, and wait for its next standby.
 *
 * The command keeps no state, and skips the steps that the VM's status (its
 * `pair`, see pair_status.h) shows as done. It has nothing to undo either: if
 * it dies, or if step 2 fails, kemarid starts a standby with the old emulator
 * again.
 */
#include "kemarictl/operate/upgrade.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/ipc.h"
#include "core/release.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/pair_wait.h"
#include "kemarictl/util/program.h"
#include "kemarictl/operate/protect.h"

#define HANDOVER_WAIT_MS 25000 /* kemarid gives up first. */
/* Protection resumes after this time if the command dies in step 2. */
#define SUSPEND_S 20

/* The emulator to which the guests move. */
struct target {
    json_t *nodes;       /* the results of the online nodes' probes */
    const char *version; /* such as "10.2.1"; it belongs to `nodes` */
    uint16_t release;
};

enum outcome {
    UP_TO_DATE,
    NOT_UPGRADED,    /* The VM is as safe as it was. */
    LOST_PROTECTION, /* No further VM should be put at risk. */
};

/* ---- Checks ---- */

/* Prints the errors in the results of a task. Returns true if there is none. */
static bool check_results(json_t *results)
{
    bool ok = results != NULL;
    const char *node;
    json_t *result;

    json_object_foreach(results, node, result) {
        if (*kmr_ctl_json_str(result, "error")) {
            fprintf(stderr, "%s: %s\n", node,
                    kmr_ctl_json_str(result, "error"));
            ok = false;
        }
    }
    return ok;
}

/* Completes `target`, if all nodes agree. `wanted` is a release, or 0. */
static bool find_version(struct target *target, uint16_t wanted)
{
    const char *node, *first = NULL;
    json_t *result;

    json_object_foreach(target->nodes, node, result) {
        const char *version = kmr_ctl_json_str(result, "version");

        if (*version && !first) {
            first = node;
            target->version = version;
            target->release = kmr_release_parse(version, NULL);
        } else if (*version && strcmp(version, target->version) != 0) {
            fprintf(stderr,
                    "%s has QEMU %s, but %s has %s; install the same emulator "
                    "on each host\n",
                    first, target->version, node, version);
            return false;
        }
    }
    if (!first) {
        fputs("no node has an emulator; install one, or set 'emulator' in "
              "kemari.conf\n",
              stderr);
        return false;
    }
    if (wanted != 0 && wanted != target->release) {
        fprintf(stderr,
                "%s can start only QEMU %s; see 'emulator' in kemari.conf\n",
                first, target->version);
        return false;
    }
    return true;
}

static bool runs_target(const json_t *pair, const char *role,
                        const struct target *target)
{
    return strcmp(kmr_ctl_pair_status_qemu(pair, role), target->version) == 0 &&
           json_is_false(
               json_object_get(json_object_get(pair, role), "replaced"));
}

/* A guest cannot leave a new release again, so each host has to have it. */
static bool check_release(const char *vm, const json_t *pair,
                          const struct target *target)
{
    uint16_t release =
        kmr_release_parse(kmr_ctl_pair_status_qemu(pair, "primary"), NULL);
    json_auto_t *hosts = NULL;
    const char *node;
    json_t *value;

    if (release == target->release) {
        return true;
    }
    if (release > target->release) {
        fprintf(stderr,
                "%s runs on QEMU %s, and cannot go back to %s without "
                "a restart\n",
                vm, kmr_ctl_pair_status_qemu(pair, "primary"), target->version);
        return false;
    }
    hosts = kmr_ctl_nodes_hosts(vm);
    json_object_foreach(hosts, node, value) {
        const json_t *result = json_object_get(target->nodes, node);

        if (!*kmr_ctl_json_str(result, "version")) {
            fprintf(stderr,
                    "%s is not upgraded: %s %s, and each host needs QEMU %s\n",
                    vm, node, result ? "has no emulator" : "is offline",
                    target->version);
            return false;
        }
    }
    return hosts != NULL;
}

/*
 * Returns true if the VM has a standby, or should get one soon. A short
 * suspension may be left from an interrupted upgrade, and is ended.
 */
static bool expect_standby(const char *vm, const json_t *pair)
{
    long long suspended_s = kmr_ctl_json_int(pair, "suspended_s");

    if (suspended_s > 0 && suspended_s <= SUSPEND_S) {
        return kmr_ctl_protect_resume(vm) == KMR_CTL_SUCCESS;
    }
    if (suspended_s > 0 || kmr_ctl_pair_status_is(pair, "unprotected") ||
        kmr_ctl_pair_status_is(pair, "failed")) {
        fprintf(stderr, "%s is not upgraded, because it has no standby: %s\n",
                vm, kmr_ctl_json_str(pair, "reason"));
        return false;
    }
    return true;
}

/* Refuses to move a guest onto other data, or away from its network. */
static bool check_handover(const char *vm, const json_t *pair)
{
    const char *fault = *kmr_ctl_pair_status_mismatch(pair)
                            ? kmr_ctl_pair_status_mismatch(pair)
                            : kmr_ctl_pair_status_network_fault(pair);

    if (*fault) {
        fprintf(stderr, "%s is not upgraded: %s\n", vm, fault);
    }
    return !*fault;
}

/* The node of each QEMU that is replaced has to admit a new standby. */
static bool check_memory(const json_t *pair, const char *role,
                         const struct target *target)
{
    return runs_target(pair, role, target) ||
           kmr_ctl_protect_check_memory(pair, role);
}

/* ---- Steps ---- */

/* Prints why the first standby since the last suspension has failed. */
static void print_cause(const char *vm, const char *fallback)
{
    json_auto_t *events =
        kmr_ctl_client_query("events", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *cause = NULL;
    json_t *event;
    size_t i;

    json_array_foreach(events, i, event) {
        if (!kmr_ctl_json_is(event, "vm", vm)) {
            continue;
        }
        if (kmr_ctl_json_is(event, "reason_code", "suspended")) {
            cause = NULL;
        } else if (!cause && kmr_ctl_json_is(event, "to", "DEGRADED") &&
                   (kmr_ctl_json_is(event, "from", "INVITING") ||
                    kmr_ctl_json_is(event, "from", "SYNCING"))) {
            cause = kmr_ctl_json_str(event, "reason");
        }
    }
    fprintf(stderr, "%s is not upgraded: %s\n", vm, cause ? cause : fallback);
}

/* A request that has failed may still have cost the VM its standby. */
static enum outcome after_failure(const char *vm, json_t **pair)
{
    return kmr_ctl_pair_wait_replaced(vm, 0, pair) ? NOT_UPGRADED
                                                   : LOST_PROTECTION;
}

static enum outcome replace_standby(const char *vm, const struct target *target,
                                    json_t **pair)
{
    json_auto_t *request =
        json_pack("{s:s, s:s}", "vm", vm, "release", target->version);
    json_auto_t *results = NULL;

    if (!check_handover(vm, *pair)) {
        return NOT_UPGRADED;
    }
    if (kmr_ctl_protect_suspend(vm, SUSPEND_S) != KMR_CTL_SUCCESS) {
        return after_failure(vm, pair);
    }
    /* After an error here, the next standby simply has the old emulator. */
    results = kmr_ctl_nodes_run("select-emulator", request);
    check_results(results);
    printf("Starting a standby of %s with QEMU %s\n", vm, target->version);
    kmr_ctl_protect_resume(vm);
    if (!kmr_ctl_pair_wait_replaced(vm, kmr_ctl_json_int(*pair, "generation"),
                                    pair)) {
        print_cause(vm, "it has no usable standby");
        return LOST_PROTECTION;
    }
    if (!runs_target(*pair, "standby", target)) {
        print_cause(vm, "its new standby has the old emulator; try again");
        printf("%s is protected again, with the old emulator\n", vm);
        return NOT_UPGRADED;
    }
    return UP_TO_DATE;
}

static enum outcome hand_over(const char *vm, const struct target *target,
                              json_t **pair)
{
    g_autofree char *out = NULL, *error = NULL;
    int code;

    /* The new standby's resync may have found a mismatch. */
    if (!check_handover(vm, *pair)) {
        return NOT_UPGRADED;
    }
    printf("Handing %s over to %s\n", vm,
           kmr_ctl_pair_status_node(*pair, "standby"));
    code = kmr_ipc_call(2, KMR_ARGV("handover", vm), HANDOVER_WAIT_MS, &out,
                        &error);
    if (code != 0) {
        fprintf(stderr, "%s is not upgraded: %s\n", vm,
                code < 0 ? kmr_ctl_client_strerror(code) : error);
        return after_failure(vm, pair);
    }
    printf("Waiting for the next standby of %s\n", vm);
    if (!kmr_ctl_pair_wait_replaced(vm, kmr_ctl_json_int(*pair, "generation"),
                                    pair)) {
        return LOST_PROTECTION;
    }
    if (!runs_target(*pair, "primary", target) ||
        !runs_target(*pair, "standby", target)) {
        fprintf(stderr,
                "%s is protected, but still uses an old emulator; run "
                "the upgrade again\n",
                vm);
        return NOT_UPGRADED;
    }
    return UP_TO_DATE;
}

static enum outcome upgrade_pair(const char *vm, const struct target *target,
                                 json_t **pair)
{
    enum outcome outcome = UP_TO_DATE;

    if (!expect_standby(vm, *pair) ||
        !kmr_ctl_pair_wait_protected(vm, 0, pair) ||
        !check_release(vm, *pair, target) ||
        !check_memory(*pair, "standby", target) ||
        !check_memory(*pair, "primary", target)) {
        return NOT_UPGRADED;
    }
    if (!runs_target(*pair, "standby", target)) {
        outcome = replace_standby(vm, target, pair);
    }
    if (outcome == UP_TO_DATE && !runs_target(*pair, "primary", target)) {
        outcome = hand_over(vm, target, pair);
    }
    if (outcome == UP_TO_DATE) {
        printf("%s is up to date and protected: QEMU %s on %s and %s\n", vm,
               target->version, kmr_ctl_pair_status_node(*pair, "primary"),
               kmr_ctl_pair_status_node(*pair, "standby"));
    }
    return outcome;
}

static enum outcome upgrade_vm(const char *vm, const struct target *target)
{
    struct kmr_ctl_lock *lock = kmr_ctl_lock_acquire(vm, "upgrade");
    enum outcome outcome = UP_TO_DATE;
    json_auto_t *pair = NULL;

    if (!lock) {
        return NOT_UPGRADED;
    }
    kmr_ctl_pair_wait_refresh(vm, &pair);
    if (kmr_ctl_pair_status_is(pair, "stopped")) {
        printf("%s is stopped, and needs no upgrade\n", vm);
    } else if (kmr_ctl_pacemaker_target(pair) != KMR_CTL_TARGET_NONPROMOTABLE) {
        outcome = upgrade_pair(vm, target, &pair);
    } else if (runs_target(pair, "primary", target)) {
        printf("%s is up to date: QEMU %s\n", vm, target->version);
    } else {
        bool same = kmr_release_parse(kmr_ctl_pair_status_qemu(pair, "primary"),
                                      NULL) == target->release;

        fprintf(stderr,
                "%s is not promotable; to upgrade it, run: pcs resource "
                "%s %s\n",
                vm, same ? "move" : "restart",
                *kmr_ctl_json_str(pair, "resource")
                    ? kmr_ctl_json_str(pair, "resource")
                    : vm);
        outcome = NOT_UPGRADED;
    }
    kmr_ctl_lock_release(lock);
    return outcome;
}

/* Upgrades `vm`, or for NULL each VM in `status`. Returns the exit status. */
static int upgrade_vms(const json_t *status, const char *vm,
                       const char *release)
{
    json_auto_t *request = json_pack("{s:s}", "release", release);
    json_auto_t *nodes = kmr_ctl_nodes_run("probe-emulator", request);
    struct target target = { .nodes = nodes };
    enum outcome worst = UP_TO_DATE;
    const json_t *pair;
    size_t i;

    if (!check_results(nodes) ||
        !find_version(&target, kmr_release_parse(release, NULL))) {
        return KMR_CTL_FAILED;
    }
    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        const char *name = kmr_ctl_json_str(pair, "name");

        if (vm ? strcmp(vm, name) != 0
               : kmr_ctl_pair_status_is(pair, "stopped")) {
            continue;
        }
        if (worst == LOST_PROTECTION) {
            fprintf(stderr, "%s is skipped after that failure\n", name);
        } else {
            enum outcome outcome = upgrade_vm(name, &target);

            worst = MAX(worst, outcome);
        }
    }
    return worst == UP_TO_DATE ? KMR_CTL_SUCCESS : KMR_CTL_FAILED;
}

int kmr_ctl_upgrade_run(const struct kmr_ctl_args *args)
{
    const char *release = kmr_ctl_command_value(args, "--release");
    const char *vm = args->operands[0], *rest = "";
    g_autofree char *error = NULL;
    json_auto_t *status = NULL;

    if (kmr_ctl_command_flag(args, "--all") == (vm != NULL)) {
        fputs("kemarictl: upgrade needs either a VM or --all\n", stderr);
        return KMR_CTL_USAGE;
    }
    if (release && (kmr_release_parse(release, &rest) == 0 || *rest)) {
        fprintf(stderr,
                "kemarictl: '%s' is not a release of QEMU, such as 10.0\n",
                release);
        return KMR_CTL_USAGE;
    }
    status = kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, &error);
    if (!status) {
        fprintf(stderr, "kemarictl: %s\n",
                error ? error : "kemarid does not answer");
        return KMR_CTL_NO_KEMARID;
    }
    if (vm && !kmr_ctl_pair_status_find(status, vm)) {
        fprintf(stderr, "no such VM: %s\n", vm);
        return KMR_CTL_FAILED;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    puts("Checking the emulator on each node");
    return upgrade_vms(status, vm, release ? release : "");
}
