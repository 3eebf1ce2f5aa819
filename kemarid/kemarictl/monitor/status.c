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

#include "kemarictl/doctor/critical_nodes.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/monitor/diagnosis_text.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/terminal.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/util/wrap.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/pacemaker.h"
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

static void print_cost(const struct kmr_info_cost *cost)
{
    if (!cost->present) {
        return;
    }
    printf("  %-9s %.1f Mbit/s", "cost", (double)cost->bytes_per_s * 8 / 1e6);
    if (cost->link_mbit) {
        printf(", %.1f %% of the link", (double)cost->link_permille / 10);
    }
    printf("; frozen %.1f %% of the time\n",
           (double)cost->frozen_permille / 10);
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

static void print_network(const struct kmr_info_pair *pair)
{
    if (*pair->network.reason ||
        (*pair->network.state && kmr_ctl_pair_status_is(pair, "protected"))) {
        printf("  %-9s %s\n", "network", pair->network.state);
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

/* The first line is like "vm0: protected since 14:02:11 (node1 -> node2)". */
static void print_details(const struct kmr_info_pair *pair)
{
    const char *primary = pair->primary.node;
    const char *standby = pair->standby.node;
    const char *unmanaged = pair->unmanaged_on;
    const char *name = kmr_ctl_domain_name(pair->name);
    char when[32];

    printf("%s: %s", name, kmr_ctl_pair_status_state(pair));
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
    /* A monitoring system may show only the first line. */
    if (pair->diagnosis && kmr_ctl_terminal_columns() == 0) {
        printf(": %s", pair->diagnosis[0]->cause);
    }
    putchar('\n');
    if (strcmp(name, pair->name) != 0) {
        printf("  %-9s %s\n", "ID", pair->name);
    }
    if (*unmanaged) {
        printf("  %-9s a domain of this name runs on %s, outside Kemari\n",
               "libvirt", unmanaged);
    }
    print_instance("primary", &pair->primary);
    print_instance("standby", &pair->standby);
    print_spare(pair);
    print_transport(pair);
    print_network(pair);
    if (*pair->display) {
        printf("  %-9s %s on %s\n", "display", pair->display, primary);
    }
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
    print_cost(&pair->cost);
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

static int width_of(const char *text)
{
    return (int)kmr_ctl_wrap_width(text, strlen(text));
}

/* A long name would leave no room for the other columns. */
static const char *label_of(const struct kmr_info_pair *pair)
{
    const char *name = kmr_ctl_domain_name(pair->name);

    return width_of(name) <= width_of(pair->name) ? name : pair->name;
}

static void fill_row(const struct kmr_info_pair *pair,
                     char (*ret_cells)[CELL_MAX])
{
    /* What is not OK has more room below the table. */
    g_autofree char *note =
        kmr_ctl_root_cause_verdict(pair->diagnosis) == KMR_CTL_OK
            ? kmr_ctl_summary_note(pair)
            : g_strdup(pair->diagnosis[0]->id);

    set_cell(ret_cells[VM], "%s", label_of(pair));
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
        int width = width_of(cells[i]);

        widths[i] = width > widths[i] ? width : widths[i];
    }
}

/* Prints the row of `pair`, or the column titles if `pair` is NULL. */
static void print_row(const int *widths, const struct kmr_info_pair *pair)
{
    char cells[COLUMNS][CELL_MAX], line[COLUMNS * (CELL_MAX + 2)];
    const char *note = pair ? cells[NOTE] : titles[NOTE];
    unsigned columns = kmr_ctl_terminal_columns();
    size_t used = 0;

    if (pair) {
        fill_row(pair, cells);
    }
    for (int i = 0; i < NOTE; i++) {
        const char *cell = pair ? cells[i] : titles[i];

        used += (size_t)sprintf(line + used, "%s%*s  ", cell,
                                widths[i] - width_of(cell), "");
    }
    if (*note && (columns == 0 || used + strlen(note) <= columns)) {
        printf("%s%s\n", line, note);
        return;
    }
    puts(g_strchomp(line));
    if (pair && *note) {
        printf("  %s\n", note);
    }
}

static enum kmr_ctl_verdict print_table(const struct kmr_info_status *status,
                                        bool all)
{
    struct kmr_info_pair **pairs = kmr_ctl_summary_pairs(status, all);
    size_t shown = kmr_info_count(pairs);
    size_t deleted = kmr_info_count(status->pairs) - shown;
    struct kmr_ctl_summary summary = kmr_ctl_summary_get(status, pairs);
    int widths[COLUMNS] = { 0 };

    kmr_ctl_summary_print(kmr_ctl_pair_status_verdict_text(summary.verdict),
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
    kmr_ctl_diagnosis_text_print(status->diagnosis, pairs);
    return summary.verdict;
}

/* ---- The commands ---- */

static void diagnose(struct kmr_info_status *status)
{
    g_autofree char *votes = kmr_ctl_critical_nodes_query_votes();

    kmr_ctl_hosts_diagnose(status, NULL, votes);
}

static int print_status(const json_t *reply, const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    KMR_INFO_AUTO struct kmr_info_status *status = kmr_info_status_new(reply);
    struct kmr_info_pair *pair =
        vm ? KMR_INFO_FIND(status->pairs, name, vm) : NULL;

    diagnose(status);
    if (!pair) {
        return print_table(status, kmr_ctl_command_flag(args, "--all"));
    }
    print_details(pair);
    print_sites(vm);
    kmr_ctl_diagnosis_text_print(pair->diagnosis,
                                 (struct kmr_info_pair *[]){ pair, NULL });
    return kmr_ctl_root_cause_verdict(pair->diagnosis);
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
    diagnose(status);
    json_object_update_new(reply, kmr_info_status_write(status));
    kmr_ctl_domain_add_names(reply);
}

static int request_status(const struct kmr_ctl_args *args,
                          kmr_ctl_client_printer print_text)
{
    bool full = kmr_ctl_command_flag(args, "--full") ||
                kmr_ctl_command_flag(args, "--backups");

    if (full || args->format == KMR_CTL_TEXT) {
        kmr_ctl_pacemaker_prefetch();
    }
    kmr_ctl_cib_share_queries();
    return kmr_ctl_client_request_amended(args, KMR_CTL_CLIENT_TIMEOUT_MS,
                                          full && args->format != KMR_CTL_TEXT
                                              ? add_from_pacemaker
                                              : kmr_ctl_domain_add_names,
                                          print_text);
}

/* kemarid answers "no such VM" until Pacemaker has told it of the VM. */
static int explain_unknown(const char *name)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = name };
    struct kmr_info_unmet **diagnosis = NULL;

    if (KMR_INFO_FIND(status->pairs, name, name)) {
        return KMR_CTL_WARNING; /* That has the same number as a failure. */
    }
    diagnose(status);
    KMR_INFO_EACH(unmet, status->diagnosis) {
        if (!*unmet->vm || g_str_equal(unmet->vm, name)) {
            KMR_INFO_APPEND(status->pool, diagnosis, unmet);
        }
    }
    if (KMR_INFO_FIND(diagnosis, vm, name)) {
        kmr_ctl_diagnosis_text_print(diagnosis, NULL);
        return kmr_ctl_root_cause_verdict(diagnosis);
    }
    if (QUIETLY(kmr_ctl_definition_load(kmr_ctl_former()->config, name,
                                        &vm.definition)) == 0) {
        printf(
            "%s is only defined so far; to boot it, run: kemarictl start %s\n",
            name, name);
    }
    return KMR_CTL_FAILED;
}

static void print_error(int err)
{
    g_autoptr(GPtrArray) pool = g_ptr_array_new_with_free_func(g_free);
    struct kmr_info_unmet *diagnosis[] = {
        kmr_ctl_condition_of_error(pool, err), NULL
    };

    kmr_ctl_summary_print(diagnosis[0]->verdict, diagnosis[0]->cause);
    kmr_ctl_diagnosis_text_print(diagnosis, NULL);
}

static int status_main(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    int result = request_status(args, print_status);

    if (result >= 0) {
        return vm && result == KMR_CTL_FAILED && args->format == KMR_CTL_TEXT
                   ? explain_unknown(vm)
                   : result;
    }
    if (args->format == KMR_CTL_TEXT) {
        print_error(result);
    } else {
        fprintf(stderr, "kemarictl: %s\n", kmr_ctl_client_strerror(result));
    }
    return KMR_CTL_UNKNOWN;
}

/* `watch` continues whatever the verdict is. */
static int print_watched(const json_t *reply, const struct kmr_ctl_args *args)
{
    print_status(reply, args);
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
    { "--full", NULL, "Add the diagnosis, backups and sites to JSON or XML",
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
