/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Puts a node in Pacemaker's standby mode, if all its guests can leave at once.
 * If one loses its standby after that check, the resource agent keeps it
 * running (resource-agents/drain.sh).
 */
#include "kemarictl/operate/drain.h"

#include <poll.h>
#include <stdio.h>

#include <glib.h>

#include "common/clock.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/monitor/overview.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/program.h"

#define PACEMAKER_TIMEOUT_S 20u
#define STALL_MS 300000u /* The agent gives up after two minutes. */
#define POLL_MS 1000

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
 * Returns what the scheduler would do with `node` in standby mode, for
 * xmlFreeDoc(), or NULL after a message. Only a copy of the CIB is changed.
 */
static xmlDoc *simulate(const char *node)
{
    static const char script[] =
        "set -e; copy=$(mktemp); trap 'rm -f \"$copy\"' EXIT;"
        "cibadmin --query >\"$copy\"; export CIB_file=\"$copy\";"
        "crm_attribute --node \"$1\" --name=standby --lifetime=forever "
        "--update=on;"
        "crm_simulate --xml-file \"$copy\" --run --output-as=xml";
    g_autofree char *out = NULL, *error = NULL;
    xmlDoc *plan = NULL;

    if (kmr_ctl_program_run(KMR_ARGV("sh", "-c", script, "sh", node), NULL,
                            3 * PACEMAKER_TIMEOUT_S * 1000, &out,
                            &error) != 0 ||
        !(plan = kmr_xml_parse(out, strlen(out)))) {
        fprintf(stderr, "cannot simulate the drain: %s\n",
                error ? error : "crm_simulate has printed invalid XML");
    }
    return plan;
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
    if (*kmr_ctl_pair_status_network_fault(pair)) {
        return "has a network fault; see kemarictl status";
    }
    return is_in_service(overview, pair, "standby")
               ? NULL
               : "has its standby on a node that is out of service";
}

/* Prints the plan and any obstacles. Returns true if there is no obstacle. */
static bool check(const json_t *overview, const xmlDoc *plan, const char *node)
{
    const json_t *pair;
    bool ok = true;
    size_t i;

    if (kmr_ctl_json_is(find_host(overview, node), "state", "maintenance")) {
        fputs("Pacemaker moves nothing in maintenance mode; end that first\n",
              stderr);
        return false;
    }
    json_array_foreach(json_object_get(overview, "pairs"), i, pair) {
        const char *obstacle = find_obstacle(overview, pair, node);
        const char *vm = kmr_ctl_json_str(pair, "name");

        if (obstacle) {
            fprintf(stderr, "%s %s\n", vm, obstacle);
            ok = false;
        } else if (ends_guest(plan, pair, node)) {
            fprintf(stderr,
                    "%s would be stopped or restarted by Pacemaker; check its "
                    "constraints and its group\n",
                    vm);
            ok = false;
        } else if (has_role(pair, "primary", node)) {
            printf("%s moves to %s, and needs a new standby\n", vm,
                   kmr_ctl_pair_status_node(pair, "standby"));
        } else if (has_role(pair, "standby", node)) {
            printf("%s needs a new standby\n", vm);
        }
    }
    return ok;
}

static bool set_standby_mode(const char *node, bool on)
{
    g_autofree char *error = NULL;

    if (kmr_ctl_program_run(KMR_ARGV("crm_attribute", "--node", node,
                                     "--name=standby", "--lifetime=forever",
                                     on ? "--update=on" : "--delete"),
                            NULL, PACEMAKER_TIMEOUT_S * 1000, NULL,
                            &error) != 0) {
        fprintf(stderr, "kemarictl: %s\n", error);
        return false;
    }
    printf("%s is %s\n", node, on ? "in standby mode" : "back in service");
    return true;
}

/* Returns what the drain still waits for, or "", to g_free(). */
static char *list_remaining(const char *node)
{
    json_auto_t *overview = kmr_ctl_overview_collect();
    g_autofree char *idle = g_strdup_printf(
        "node[@name='%s'][@standby='true'][@resources_running=0]", node);
    GString *text = g_string_new(NULL);
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(overview, "pairs"), i, pair) {
        if (has_role(pair, "primary", node) ||
            has_role(pair, "standby", node) || is_unsettled(pair)) {
            g_string_append_printf(text, "%s%s", text->len ? ", " : "",
                                   kmr_ctl_json_str(pair, "name"));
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

static bool wait_until_empty(const char *node)
{
    uint64_t changed_ms = kmr_now_ms();
    g_autofree char *shown = NULL;

    while (kmr_now_ms() - changed_ms < STALL_MS) {
        g_autofree char *remaining = list_remaining(node);

        if (!*remaining) {
            printf("%s is drained; to undo this, run: kemarictl drain %s "
                   "--cancel\n",
                   node, node);
            return true;
        }
        if (g_strcmp0(remaining, shown) != 0) {
            printf("waiting for %s\n", remaining);
            g_free(shown);
            shown = g_steal_pointer(&remaining);
            changed_ms = kmr_now_ms();
        }
        poll(NULL, 0, POLL_MS);
    }
    fprintf(stderr,
            "%s is not empty yet, and stays in standby mode; "
            "see crm_mon -1\n",
            node);
    return false;
}

/* Returns a complete overview that has `node`, or NULL after a message. */
static json_t *collect(const char *node)
{
    json_auto_t *overview = NULL;

    /* The overview by itself would give up on a busy Pacemaker. */
    kmr_ctl_pacemaker_refresh(0, PACEMAKER_TIMEOUT_S);
    overview = kmr_ctl_overview_collect();
    if (*kmr_ctl_json_str(overview, "problem") ||
        !kmr_ctl_json_bool(overview, "pacemaker")) {
        fprintf(stderr, "%s is unchanged: %s\n", node,
                kmr_ctl_json_str(overview, "summary"));
        return NULL;
    }
    if (!find_host(overview, node)) {
        fprintf(stderr, "no such node: %s; see kemarictl overview\n", node);
        return NULL;
    }
    return json_incref(overview);
}

static bool drain(const char *node, bool cancel, bool dry_run)
{
    json_auto_t *overview = collect(node);
    xmlDoc *plan;
    bool ok;

    if (!overview) {
        return false;
    }
    if (cancel) {
        return dry_run || set_standby_mode(node, false);
    }
    plan = simulate(node);
    /* Another node may have failed or been drained during the simulation. */
    json_decref(overview);
    overview = collect(node);
    ok = plan && overview && check(overview, plan, node);
    xmlFreeDoc(plan);
    if (!ok) {
        fprintf(stderr, "%s cannot be drained now\n", node);
        return false;
    }
    if (dry_run) {
        printf("%s can be drained\n", node);
        return true;
    }
    return set_standby_mode(node, true) && wait_until_empty(node);
}

int kmr_ctl_drain_run(const struct kmr_ctl_args *args)
{
    bool cancel = kmr_ctl_command_flag(args, "--cancel");
    bool dry_run = kmr_ctl_command_flag(args, "--dry-run");
    struct kmr_ctl_lock *lock = NULL;
    bool ok;

    setlinebuf(stdout);
    /* Two drains could each count on the node that the other one empties. */
    if (!cancel && !dry_run) {
        lock = kmr_ctl_lock_acquire("standby-mode", "drain");
        if (!lock) {
            return KMR_CTL_FAILED;
        }
    }
    ok = drain(args->operands[0], cancel, dry_run);
    kmr_ctl_lock_release(lock);
    return ok ? KMR_CTL_SUCCESS : KMR_CTL_FAILED;
}
