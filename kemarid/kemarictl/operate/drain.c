/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Puts a node in Pacemaker's standby mode, if all its guests can leave at once.
 * If one loses its standby after that check, the resource agent keeps it
 * running (resource-agents/drain.sh).
 */
#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/overview.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/operation.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define PACEMAKER_TIMEOUT_S 20u
#define STALL_MS 300000u /* The agent gives up after two minutes. */
#define POLL_MS 1000

struct drain {
    json_t *checked;       /* the overview on which the plan rests */
    char down[KMR_VM_MAX]; /* a VM whose guest has ended since, or "" */
};

static const json_t *find_host(const json_t *overview, const char *node)
{
    return kmr_ctl_json_find(json_object_get(overview, "hosts"), "name", node);
}

static bool has_role(const json_t *pair, const char *role, const char *node)
{
    return strcmp(kmr_ctl_pair_status_node(pair, role), node) == 0;
}

static bool is_in_service(const json_t *overview, const json_t *pair,
                          const char *role)
{
    const char *node = kmr_ctl_pair_status_node(pair, role);

    return kmr_ctl_json_is(find_host(overview, node), "state", "online") &&
           !kmr_ctl_pacemaker_is_down_on(node);
}

/* Returns true if it is not certain which nodes the guest needs. */
static bool is_unsettled(const json_t *pair)
{
    return kmr_ctl_pair_status_is(pair, "unknown") ||
           kmr_ctl_pair_status_is(pair, "holding") ||
           kmr_ctl_pair_status_is(pair, "migrating");
}

/*
 * Gets what the scheduler would do with `node` in standby mode, for
 * xmlFreeDoc(). Only a copy of the CIB is changed.
 */
static int simulate(const char *node, xmlDoc **ret_plan, char **ret_error)
{
    static const char script[] =
        "set -e; copy=$(mktemp); trap 'rm -f \"$copy\"' EXIT;"
        "cibadmin --query >\"$copy\"; export CIB_file=\"$copy\";"
        "crm_attribute --node \"$1\" --name=standby --lifetime=forever "
        "--update=on;"
        "crm_simulate --xml-file \"$copy\" --run --output-as=xml";
    g_autofree char *out = NULL, *error = NULL;

    if (kmr_ctl_program_run(KMR_ARGV("sh", "-c", script, "sh", node), NULL,
                            3 * PACEMAKER_TIMEOUT_S * 1000, &out,
                            &error) != 0 ||
        !(*ret_plan = kmr_xml_parse(out, strlen(out)))) {
        return kmr_ctl_error_set(ret_error, -EIO,
                                 "cannot simulate the drain: %s",
                                 error
                                     ? error
                                     : "crm_simulate has printed invalid XML");
    }
    return 0;
}

/*
 * Returns true if `plan` stops the instance that is to keep the guest. With a
 * mandatory constraint, that can happen on any node.
 */
static bool ends_guest(const xmlDoc *plan, const json_t *pair, const char *node)
{
    const char *id = kmr_ctl_json_str(pair, "resource");
    const char *role = has_role(pair, "primary", node) ? "standby" : "primary";
    /* Unlike "migrate", a "move" reboots a VM that is not a clone (ID:N). */
    g_autofree char *path = g_strdup_printf(
        "actions/rsc_action[starts-with(concat(@resource, ':'), '%s:')]"
        "[(@source|@node)='%s'][@action='restart' or @action='stop' or "
        "(@action='move' and not(contains(@resource, ':')))]",
        *id ? id : kmr_ctl_json_str(pair, "name"),
        kmr_ctl_pair_status_node(pair, role));

    return kmr_xml_find(xmlDocGetRootElement(plan), path) != NULL;
}

/* Returns why a VM forbids the drain of `node`, or NULL. */
static const char *find_obstacle(const json_t *overview, const json_t *pair,
                                 const char *node)
{
    if (is_unsettled(pair)) {
        return "may still need this node; see kemarictl status";
    }
    if (has_role(pair, "standby", node) &&
        !is_in_service(overview, pair, "primary")) {
        return "runs on a node that is out of service, and needs this one";
    }
    if (!has_role(pair, "primary", node)) {
        return NULL;
    }
    if (kmr_ctl_json_is(pair, "target", "non-promotable")) {
        return "is non-promotable, and might reboot; move its resource first";
    }
    if (!kmr_ctl_pair_status_is(pair, "protected")) {
        return "is not protected; wait for that with kemarictl protect";
    }
    if (kmr_ctl_pair_status_network_is(pair, "host-only")) {
        return "would lose its connections; to accept that, first run "
               "kemarictl handover";
    }
    if (*kmr_ctl_pair_status_network_fault(pair)) {
        return "has a network fault; see kemarictl status";
    }
    return is_in_service(overview, pair, "standby")
               ? NULL
               : "has its standby on a node that is out of service";
}

/* An unfinished operation may have to boot its VM on `node`. */
static int check_operations(const json_t *overview, const char *node,
                            char **ret_error)
{
    const json_t *all = json_object_get(overview, "operations");
    const json_t *found = kmr_ctl_json_find(all, "node", node);

    found = found ? found : kmr_ctl_json_find(all, "node", "");
    return found ? kmr_ctl_error_set(ret_error, -EBUSY,
                                     "%s cannot be drained now: %s", node,
                                     kmr_ctl_json_str(found, "text"))
                 : 0;
}

/* Prints the plan. The error has a line for each obstacle. */
static int check_guests(const json_t *overview, const xmlDoc *plan,
                        const char *node, char **ret_error)
{
    g_autoptr(GString) errors = g_string_new(NULL);
    const json_t *pair;
    size_t i;

    if (kmr_ctl_json_is(find_host(overview, node), "state", "maintenance")) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "Pacemaker moves nothing in maintenance mode; end that first");
    }
    json_array_foreach(json_object_get(overview, "pairs"), i, pair) {
        const char *obstacle = find_obstacle(overview, pair, node);
        const char *vm = kmr_ctl_json_str(pair, "name");

        if (obstacle || ends_guest(plan, pair, node)) {
            g_string_append_printf(
                errors, "\n%s %s", vm,
                obstacle
                    ? obstacle
                    : "would be stopped or restarted by Pacemaker; check its "
                      "constraints and its group");
        } else if (has_role(pair, "primary", node)) {
            printf("%s moves to %s, and needs a new standby\n", vm,
                   kmr_ctl_pair_status_node(pair, "standby"));
        } else if (has_role(pair, "standby", node)) {
            printf("%s needs a new standby\n", vm);
        }
    }
    if (errors->len > 0) {
        return kmr_ctl_error_set(ret_error, -EBUSY,
                                 "%s cannot be drained now:%s", node,
                                 errors->str);
    }
    kmr_ctl_hosts_warn_of_shutdown(node);
    printf("%s can be drained\n", node);
    return 0;
}

static bool is_down(const json_t *pair)
{
    return !pair || kmr_ctl_pair_status_is(pair, "stopped") ||
           kmr_ctl_pair_status_is(pair, "failed");
}

/* Returns what the drain still waits for, or "", to g_free(). */
static char *list_remaining(struct drain *drain, const char *node)
{
    json_auto_t *overview = kmr_ctl_overview_collect();
    g_autofree char *idle = g_strdup_printf(
        "node[@name='%s'][@standby='true'][@resources_running=0]", node);
    GString *text = g_string_new(NULL);
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(overview, "pairs"), i, pair) {
        const char *vm = kmr_ctl_json_str(pair, "name");

        if (is_down(pair) &&
            !is_down(kmr_ctl_pair_status_find(drain->checked, vm))) {
            g_strlcpy(drain->down, vm, sizeof(drain->down));
        }
        if (has_role(pair, "primary", node) ||
            has_role(pair, "standby", node) || is_unsettled(pair)) {
            g_string_append_printf(text, "%s%s", text->len ? ", " : "", vm);
        }
    }
    if (*kmr_ctl_json_str(overview, "problem")) {
        g_string_printf(text, "the cluster (%s)",
                        kmr_ctl_json_str(overview, "summary"));
    } else if (text->len == 0 &&
               !kmr_xml_find(kmr_ctl_pacemaker_section("nodes"), idle)) {
        g_string_assign(text, "Pacemaker");
    }
    return g_string_free(text, false);
}

static int wait_until_empty(struct drain *drain, const char *node,
                            char **ret_error)
{
    struct kmr_ctl_wait wait = { .timeout_ms = STALL_MS,
                                 .interval_ms = POLL_MS };

    while (kmr_ctl_wait_next(&wait)) {
        g_autofree char *remaining = list_remaining(drain, node);

        if (!*remaining && drain->down[0]) {
            return kmr_ctl_error_set(
                ret_error, -EIO,
                "%s is empty, but the guest of %s has stopped meanwhile; "
                "see: kemarictl status %s",
                node, drain->down, drain->down);
        }
        if (!*remaining) {
            printf("%s is drained; to undo this, run: kemarictl drain %s "
                   "--cancel\n",
                   node, node);
            return 0;
        }
        if (kmr_ctl_wait_progress(&wait, "waiting for %s", remaining)) {
            kmr_ctl_wait_restart(&wait);
        }
    }
    return kmr_ctl_error_set(
        ret_error, -ETIMEDOUT,
        "%s is not empty yet, and stays in standby mode; see crm_mon -1", node);
}

/* Replaces `*overview`, and requires that it is complete and has `node`. */
static int collect(const char *node, json_t **overview, char **ret_error)
{
    /* The overview by itself would give up on a busy Pacemaker. */
    kmr_ctl_pacemaker_refresh(0, PACEMAKER_TIMEOUT_S);
    json_decref(*overview);
    *overview = kmr_ctl_overview_collect();
    if (*kmr_ctl_json_str(*overview, "problem") ||
        !kmr_ctl_json_bool(*overview, "pacemaker")) {
        return kmr_ctl_error_set(ret_error, -EIO, "%s is unchanged: %s", node,
                                 kmr_ctl_json_str(*overview, "summary"));
    }
    return find_host(*overview, node)
               ? 0
               : kmr_ctl_error_set(ret_error, -ENOENT,
                                   "no such node: %s; see kemarictl overview",
                                   node);
}

/* A drain that is stuck must not keep another node from returning. */
static int parse(struct kmr_ctl_operation *op, char **ret_error)
{
    (void)ret_error;
    if (kmr_ctl_command_flag(op->args, "--cancel")) {
        op->locking = KMR_CTL_LOCK_NONE;
    }
    return 0;
}

static int check(struct kmr_ctl_operation *op, char **ret_error)
{
    const char *node = op->args->operands[0];
    struct drain *drain = op->state;
    xmlDoc *plan = NULL;
    int err = collect(node, &drain->checked, ret_error);

    if (err || kmr_ctl_command_flag(op->args, "--cancel")) {
        return err;
    }
    /* Another node may fail or be drained during the simulation. */
    if (!(err = check_operations(drain->checked, node, ret_error)) &&
        !(err = simulate(node, &plan, ret_error)) &&
        !(err = collect(node, &drain->checked, ret_error))) {
        err = check_guests(drain->checked, plan, node, ret_error);
    }
    xmlFreeDoc(plan);
    return err;
}

static int run(struct kmr_ctl_operation *op, char **ret_error)
{
    bool cancel = kmr_ctl_command_flag(op->args, "--cancel");
    const char *node = op->args->operands[0];
    int err =
        kmr_ctl_program_run(KMR_ARGV("crm_attribute", "--node", node,
                                     "--name=standby", "--lifetime=forever",
                                     cancel ? "--delete" : "--update=on"),
                            NULL, PACEMAKER_TIMEOUT_S * 1000, NULL, ret_error);

    if (!err) {
        printf("%s is %s\n", node,
               cancel ? "back in service" : "in standby mode");
    }
    return err || cancel ? err : wait_until_empty(op->state, node, ret_error);
}

static void clear(void *state)
{
    json_decref(((struct drain *)state)->checked);
}

static const struct kmr_ctl_option options[] = {
    { "--cancel", NULL, "Return the node to service", false },
    { 0 },
};

KMR_CTL_COMMAND(drain) = {
    .name = "drain",
    .operands = "NODE",
    .options = options,
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Move all VMs off a node, and keep them off",
    .unprivileged = true,
    /* Two drains could each count on the node that the other one empties. */
    .lock = KMR_CTL_LOCK_CLUSTER,
    .state_size = sizeof(struct drain),
    .parse = parse,
    .check = check,
    .run = run,
    .clear = clear,
};
