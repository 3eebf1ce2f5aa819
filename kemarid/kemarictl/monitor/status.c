/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prints the status of the VMs: a summary line and a table, or the details of
 * one VM. The summary and the exit status suit a monitoring plugin.
 *
 * A `pair` is one VM's entry in kemarid's reply (pair_status.h): its primary
 * QEMU runs the guest, and it is protected if its standby QEMU can take over. A
 * replica is one node's copy of the VM's disks.
 */
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <glib.h>

#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/site_record.h"
#include "kemarictl/vm/unfinished.h"
#include "kemarictl/vm/vm.h"

#define WATCH_INTERVAL_MS 1000
#define CLEAR_SCREEN "\033[H\033[2J"

/* Formats the time of the last state change, or "" if it is unknown. */
static void format_since(const struct kmr_info_pair *pair, char *ret_text,
                         size_t size)
{
    const char *stamp = pair->since;

    ret_text[0] = '\0';
    if (*stamp) {
        kmr_ctl_timestamp_format(kmr_ctl_timestamp_parse(stamp), ret_text,
                                 size);
    }
}

/* Prints a line for `vm`, or else for each VM, that has a second site. */
static void print_sites(const char *vm)
{
    const json_t *records = kmr_ctl_site_record_cached(), *record;
    size_t i;

    json_array_foreach(records, i, record) {
        time_t copied = (time_t)kmr_ctl_json_int(record, "copied");
        char age[32];

        kmr_ctl_timestamp_age(copied, age, sizeof(age));
        if (!vm || kmr_ctl_json_is(record, "vm", vm)) {
            printf("%s: this site is %s; last copy between the sites: %s%s\n",
                   kmr_ctl_json_str(record, "vm"),
                   kmr_ctl_json_str(record, "role"), copied ? age : "NONE",
                   json_is_true(json_object_get(record, "unconfirmed"))
                       ? "; NO COPIES until you repeat `kemarictl site setup`"
                       : "");
        }
    }
}

/* Likewise prints the unfinished operations. */
static void print_operations(const char *vm)
{
    const json_t *operations = kmr_ctl_unfinished_cached(), *operation;
    size_t i;

    json_array_foreach(operations, i, operation) {
        if (!vm || kmr_ctl_json_is(operation, "vm", vm)) {
            printf("%s: %s\n", kmr_ctl_json_str(operation, "vm"),
                   kmr_ctl_json_str(operation, "text"));
        }
    }
}

/* ---- The details of one VM ---- */

static void print_instance(const char *role,
                           const struct kmr_info_instance *qemu)
{
    if (!qemu->present) {
        return;
    }
    printf("  %-9s %s (instance %s)", role, qemu->node, qemu->instance);
    if (*qemu->qemu) {
        printf(", QEMU %s", qemu->qemu);
    }
    puts(qemu->outdated ? " (old)" : "");
}

static void print_spare(const struct kmr_info_pair *pair)
{
    const struct kmr_info_instance *spare = &pair->spare;
    const char *state = spare->state;
    const char *reason = pair->spare_plan.reason;

    if (!*state && !kmr_ctl_pair_status_lacks_spare(pair)) {
        return;
    }
    print_instance("spare", &pair->spare);
    printf("  %-9s %s", *state ? "" : "spare", *state ? state : "none");
    if (strcmp(state, "copying") == 0) {
        printf(" %lld%%", spare->progress);
    } else if (strcmp(state, "following") == 0) {
        printf(", %lld ms behind", spare->lag_ms);
    }
    printf("%s%s\n", *reason ? ": " : "", reason);
}

static void print_stream(const struct kmr_info_pair *pair)
{
    const struct kmr_info_bottleneck *bottleneck = &pair->bottleneck;
    long long period_ms = pair->checkpoint_period_ms;

    if (period_ms) {
        printf("  %-9s output waits for a checkpoint every %lld ms\n", "period",
               period_ms);
    }
    if (bottleneck->present) {
        printf("  %-9s waits most for %s (%lld %% of the delay)\n", "output",
               bottleneck->text, bottleneck->percent);
    }
    if (pair->compressed) {
        printf("  %-9s compressed with zstd\n", "stream");
    }
}

static void print_quantiles(const char *title,
                            const struct kmr_info_quantiles *quantiles)
{
    if (quantiles->max > 0) {
        printf("  %-9s p50 %lld  p95 %lld  p99 %lld  max %lld us\n", title,
               quantiles->p50, quantiles->p95, quantiles->p99, quantiles->max);
    }
}

static void print_verify(const struct kmr_info_pair *pair)
{
    const struct kmr_info_verify *verify = &pair->verify;
    time_t verified = (time_t)verify->verified;
    char when[32];
    struct tm tm;

    if (g_str_equal(verify->state, "running")) {
        printf("  %-9s %d %% done\n", "verify",
               kmr_ctl_pair_status_verify_percent(pair));
    } else if (verified && localtime_r(&verified, &tm) &&
               strftime(when, sizeof(when), "%F %R", &tm)) {
        printf("  %-9s %s\n", "verified", when);
    }
    if (*pair->verify.mismatch) {
        printf("  %-9s %s\n", "MISMATCH", pair->verify.mismatch);
    }
}

static void print_disks(const struct kmr_info_replicated_disks *disks)
{
    size_t count = 0;

    if (!disks->present) {
        return;
    }
    printf("  %-9s replicated", "disks");
    KMR_INFO_EACH(node, disks->current) {
        const struct kmr_info_replica *replica =
            KMR_INFO_FIND(disks->replicas, node, node);

        if (!replica || !replica->unusable) {
            printf("%s %s", count++ ? " and" : "; up to date on", node);
        }
    }
    putchar('\n');
    KMR_INFO_EACH(disk, disks->disks) {
        printf("  %-9s %s\n", "", disk->text);
    }
    KMR_INFO_EACH(replica, disks->replicas) {
        printf("  %-9s %s\n", "", replica->text);
        /* Each choice suggests a command for this replica. */
        KMR_INFO_EACH(choice, replica->choices) {
            printf("  %-11s %s\n", "", choice);
        }
    }
}

/* Prints the network state. A fault from the first line is not repeated. */
static void print_network(const struct kmr_info_pair *pair)
{
    const char *state = pair->network.state;
    const char *fault = pair->network.reason;

    if (*fault && strcmp(fault, pair->reason) != 0) {
        printf("  %-9s %s: %s\n", "network", state, fault);
    } else if (*state && kmr_ctl_pair_status_is(pair, "protected")) {
        printf("  %-9s %s\n", "network", state);
    }
}

static bool has_progress(const struct kmr_info_pair *pair)
{
    return kmr_ctl_pair_status_is(pair, "syncing") ||
           kmr_ctl_pair_status_is(pair, "migrating");
}

static void print_transport(const struct kmr_info_pair *pair)
{
    const char *used = pair->transport.used;

    if (*pair->transport.fallback) {
        printf("  %-9s tcp instead of smc-r: %s\n", "transport",
               pair->transport.fallback);
    } else if (*used) {
        printf("  %-9s %s%s\n", "transport", used,
               strcmp(used, "smc-r") == 0 ? " (RDMA, experimental)" : "");
    }
}

static void print_unmet(const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(unmet, pair->unmet) {
        printf("  %-9s %s [%s]\n", "WARNING", unmet->text, unmet->id);
    }
}

/* The first line is like "vm0: protected since 14:02:11 (node1 -> node2)". */
static void print_details(const struct kmr_info_pair *pair)
{
    const char *primary = pair->primary.node;
    const char *standby = pair->standby.node;
    const char *reason = kmr_ctl_pair_status_reason(pair);
    const char *unmanaged = pair->unmanaged_on;
    g_autofree char *risk = kmr_ctl_summary_risk(pair);
    char when[32];

    printf("%s: %s", pair->name, kmr_ctl_pair_status_state(pair));
    if (has_progress(pair)) {
        long long left_s = pair->left_s;

        printf(" %lld%%", pair->progress);
        if (left_s > 120) {
            printf(" (about %lld min left)", (left_s + 30) / 60);
        } else if (left_s > 0) {
            printf(" (about %lld s left)", left_s);
        }
    }
    format_since(pair, when, sizeof(when));
    if (*when) {
        printf(" since %s", when);
    }
    if (*primary) {
        printf(" (%s%s%s)", primary, *standby ? " -> " : "", standby);
    }
    printf("%s%s\n", *reason ? ": " : "", reason);
    if (*unmanaged) {
        printf("  %-9s a domain of this name runs on %s, outside Kemari\n",
               "libvirt", unmanaged);
    }
    print_instance("primary", &pair->primary);
    print_instance("standby", &pair->standby);
    print_spare(pair);
    if (kmr_ctl_pair_status_is_outdated(pair)) {
        printf("  %-9s a newer one is installed; run: kemarictl upgrade %s\n",
               "emulator", pair->name);
    }
    print_unmet(pair);
    if (risk) {
        printf("  %-9s %s\n", "WARNING", risk);
    }
    print_transport(pair);
    print_network(pair);
    print_disks(&pair->replicated_disks);
    if (pair->reserved) {
        printf("  %-9s reserved: only the primary can write\n", "disks");
    }
    print_verify(pair);
    if (kmr_ctl_last_backup_age(pair->name, when, sizeof(when))) {
        printf("  %-9s %s\n", "backup", when);
    }
    if (pair->checkpoints > 0) {
        printf("  %-9s %lld checkpoints, the last one %lld ms ago\n", "engine",
               pair->checkpoints, pair->lag_ms);
    }
    if (pair->throttle > 0) {
        printf("  %-9s throttled %lld %% of the time: the guest dirties memory "
               "faster than it can be replicated\n",
               "overload", pair->throttle);
    }
    /* Each checkpoint freezes the guest, and then awaits the standby's ack. */
    print_quantiles("freeze", &pair->freeze_us);
    print_quantiles("ack", &pair->ack_us);
    print_quantiles("hold", &pair->stream.hold_us);
    print_stream(pair);
}

/* ---- The table of all VMs ---- */

enum column { VM, STATE, RUNS_ON, STANDBY, LAG, SINCE, NOTE, COLUMNS };

static const char *const titles[COLUMNS] = { "VM",      "STATE", "RUNS ON",
                                             "STANDBY", "LAG",   "SINCE",
                                             "NOTE" };

#define CELL_MAX 512

G_GNUC_PRINTF(2, 3)
static void set_cell(char *ret_text, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(ret_text, CELL_MAX, format, args);
    va_end(args);
}

static void fill_row(const struct kmr_info_pair *pair,
                     char (*ret_cells)[CELL_MAX])
{
    g_autofree char *note = kmr_ctl_summary_note(pair);

    set_cell(ret_cells[VM], "%s", pair->name);
    if (has_progress(pair)) {
        set_cell(ret_cells[STATE], "%s %lld%%", kmr_ctl_pair_status_state(pair),
                 pair->progress);
    } else {
        set_cell(ret_cells[STATE], "%s", kmr_ctl_pair_status_state(pair));
    }
    set_cell(ret_cells[RUNS_ON], "%s", pair->primary.node);
    set_cell(ret_cells[STANDBY], "%s", pair->standby.node);
    ret_cells[LAG][0] = '\0';
    if (kmr_ctl_pair_status_is(pair, "protected")) {
        set_cell(ret_cells[LAG], "%lld ms", pair->lag_ms);
    }
    format_since(pair, ret_cells[SINCE], CELL_MAX);
    set_cell(ret_cells[NOTE], "%s", note);
}

static void widen_columns(int *widths, const struct kmr_info_pair *pair)
{
    char cells[COLUMNS][CELL_MAX];

    fill_row(pair, cells);
    for (int i = 0; i < NOTE; i++) {
        int width = (int)strlen(cells[i]);

        widths[i] = width > widths[i] ? width : widths[i];
    }
}

/* Prints the row of `pair`, or the column titles if `pair` is NULL. */
static void print_row(const int *widths, const struct kmr_info_pair *pair)
{
    char cells[COLUMNS][CELL_MAX], line[COLUMNS * (CELL_MAX + 2)];
    size_t used = 0;

    if (pair) {
        fill_row(pair, cells);
    }
    for (int i = 0; i < COLUMNS; i++) {
        used += (size_t)sprintf(line + used, "%-*s  ", i < NOTE ? widths[i] : 0,
                                pair ? cells[i] : titles[i]);
    }
    while (used > 0 && line[used - 1] == ' ') {
        used--;
    }
    printf("%.*s\n", (int)used, line);
}

static enum kmr_ctl_verdict print_table(const struct kmr_info_status *status,
                                        bool all)
{
    struct kmr_info_pair **pairs = kmr_ctl_summary_pairs(status, all);
    size_t shown = kmr_info_count(pairs);
    size_t deleted = kmr_info_count(status->pairs) - shown;
    struct kmr_ctl_summary summary = kmr_ctl_summary_get(status, pairs);
    int widths[COLUMNS] = { 0 };

    kmr_ctl_summary_print(kmr_ctl_summary_verdict_text(summary.verdict),
                          summary.text);
    KMR_INFO_EACH(pair, pairs) {
        widen_columns(widths, pair);
    }
    for (int i = 0; i < COLUMNS; i++) {
        int width = (int)strlen(titles[i]);

        widths[i] = width > widths[i] ? width : widths[i];
    }
    if (shown > 0) {
        print_row(widths, NULL);
    }
    KMR_INFO_EACH(pair, pairs) {
        print_row(widths, pair);
    }
    if (deleted > 0) {
        printf("(%zu without a resource not shown; use --all)\n", deleted);
    }
    print_sites(NULL);
    return summary.verdict;
}

/* ---- The commands ---- */

static int print_status(const json_t *reply, const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(reply);
    const struct kmr_info_pair *pair =
        vm ? KMR_INFO_FIND(status->pairs, name, vm) : NULL;
    enum kmr_ctl_verdict verdict;

    if (!pair) {
        return print_table(status, kmr_ctl_command_flag(args, "--all"));
    }
    print_details(pair);
    verdict = kmr_ctl_summary_verdict(pair);
    if (!status->quorate) {
        printf("  %-9s this node has no quorum\n", "CRITICAL");
        verdict = KMR_CTL_CRITICAL;
    } else if (verdict == KMR_CTL_UNKNOWN) {
        printf("  %-9s Pacemaker does not answer\n", "UNKNOWN");
    }
    print_sites(vm);
    return verdict;
}

static void add_critical_nodes(json_t *reply)
{
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(reply);
    g_autofree char *votes = kmr_ctl_hosts_query_votes();

    kmr_ctl_hosts_mark_critical(status, votes);
    json_object_update_new(reply, kmr_info_status_write(status));
}

/* This is optional, because JSON and XML otherwise never wait for Pacemaker. */
static void add_from_pacemaker(json_t *reply)
{
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(reply);

    KMR_INFO_EACH(pair, status->pairs) {
        KMR_INFO_SET(pair, last_backup, kmr_ctl_last_backup_get(pair->name));
    }
    status->sites = kmr_ctl_site_record_cached();
    status->has_sites = status->sites != NULL;
    status->operations = kmr_ctl_unfinished_cached();
    status->has_operations = status->operations != NULL;
    json_object_update_new(reply, kmr_info_status_write(status));
    add_critical_nodes(reply);
}

static int request_status(const struct kmr_ctl_args *args,
                          kmr_ctl_client_printer print_text)
{
    return kmr_ctl_client_request_amended(
        args, KMR_CTL_CLIENT_TIMEOUT_MS,
        kmr_ctl_command_flag(args, "--full") ||
                kmr_ctl_command_flag(args, "--backups")
            ? add_from_pacemaker
        : args->format == KMR_CTL_TEXT ? add_critical_nodes
                                       : NULL,
        print_text);
}

/* kemarid answers "no such VM" until Pacemaker has told it of the VM. */
static void explain_unknown(const char *name)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = name };

    if (kmr_ctl_vm_refresh(&vm, NULL) != 0 || vm.pair->present) {
        return;
    }
    if (kmr_ctl_vm_resource_get(name, &vm.resource, NULL) == 0 &&
        vm.resource.failure[0]) {
        printf("Pacemaker has failed to start %s: %s\n"
               "To try again, run: kemarictl start %s\n",
               name, vm.resource.failure, name);
    } else if (kmr_ctl_definition_load(name, &vm.definition, NULL) == 0) {
        printf(
            "%s is only defined so far; to boot it, run: kemarictl start %s\n",
            name, name);
    }
}

static int status_main(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    int result = request_status(args, print_status);

    /* kemarid may not know the VM yet, as early in an adoption. */
    if (result >= 0 && args->format == KMR_CTL_TEXT) {
        if (vm && result == KMR_CTL_FAILED) {
            explain_unknown(vm);
        }
        print_operations(vm);
    }
    if (result < 0) {
        fprintf(stderr, "kemarictl: %s\n", kmr_ctl_client_strerror(result));
        return KMR_CTL_UNKNOWN;
    }
    return result;
}

/* `watch` continues whatever the verdict is. */
static int print_watched(const json_t *reply, const struct kmr_ctl_args *args)
{
    print_status(reply, args);
    print_operations(args->operands[0]);
    return KMR_CTL_SUCCESS;
}

static int watch_main(const struct kmr_ctl_args *args)
{
    struct kmr_ctl_args status_args = *args;
    int result;

    /* Send kemarid the same request, with `status` as the command. */
    status_args.request[0] = "status";
    while (true) {
        if (isatty(STDOUT_FILENO)) {
            fputs(CLEAR_SCREEN, stdout);
        }
        result = request_status(&status_args, print_watched);
        if (result != 0) {
            return kmr_ctl_client_exit_status(result);
        }
        if (fflush(stdout) != 0) {
            return KMR_CTL_FAILED;
        }
        poll(NULL, 0, WATCH_INTERVAL_MS);
    }
}

static const struct kmr_ctl_option status_options[] = {
    { "--all", NULL, "Include VMs whose resource was deleted", false },
    { "--full", NULL, "Add risks, backups, sites, operations to JSON or XML",
      false },
    { "--backups", NULL, NULL, false },
    { 0 },
};

KMR_CTL_COMMAND(status) = {
    .name = "status",
    .operands = "[VM]",
    .options = status_options,
    .group = KMR_CTL_GROUP_MONITORING,
    .summary = "Show the state of all VMs, or the details of one",
    .details =
        "Exit status: 0 OK, 1 WARNING (for example, no standby), "
        "2 CRITICAL (a VM is\n"
        "down, or there is no quorum), 3 UNKNOWN (kemarid does not answer, or\n"
        "a VM is stopped and Pacemaker does not answer).",
    .unprivileged = true,
    .main = status_main,
};

KMR_CTL_COMMAND(watch) = {
    .name = "watch",
    .operands = "[VM]",
    .options = status_options,
    .group = KMR_CTL_GROUP_MONITORING,
    .summary = "Show the status and refresh it every second",
    .unprivileged = true,
    .main = watch_main,
};
