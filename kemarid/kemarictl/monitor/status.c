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
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "kemarictl/doctor/critical_nodes.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/monitor/diagnosis_text.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/terminal.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/util/wrap.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/site_record.h"

#define TIMEOUT_MS KMR_CTL_CLIENT_WAIT_MS /* for each source */
#define WATCH_INTERVAL_MS 1000
#define WATCH_PACEMAKER_ROUNDS 5 /* It is asked once in so many. */
#define CLEAR_SCREEN "\033[H\033[2J"

/* Returns the time of the last state change, or "" if it is unknown. */
static const char *since_of(const struct kmr_info_pair *pair)
{
    return *pair->since
               ? kmr_ctl_timestamp_format(kmr_ctl_timestamp_parse(pair->since))
               : "";
}

/* kemarid records a stop at the kill, but hung storage keeps QEMU alive. */
static const char *state_of(const struct kmr_info_pair *pair)
{
    return kmr_ctl_pair_status_has_stuck_qemu(pair)
               ? "stopping"
               : kmr_ctl_pair_status_state(pair);
}

/* Prints a line for `vm`, or else for each VM, that has a second site. */
static void print_sites(const xmlNode *config, const char *vm)
{
    json_auto_t *records = kmr_ctl_site_record_list(config);
    const json_t *record;
    size_t i;

    json_array_foreach(records, i, record) {
        time_t copied = (time_t)kmr_ctl_json_int(record, "copied");
        const char *age = kmr_ctl_timestamp_age(copied);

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
static void print_details(const struct kmr_ctl_cluster *cluster,
                          const struct kmr_info_pair *pair)
{
    const char *primary = pair->primary.node;
    const char *standby = pair->standby.node;
    const char *unmanaged = pair->unmanaged_on;
    const char *name = kmr_ctl_domain_name(pair->name);
    const char *backup = kmr_ctl_summary_backup_age(cluster, pair->name);

    printf("%s: %s", name, state_of(pair));
    if (has_progress(pair)) {
        long long left_s = pair->left_s;

        printf(" %lld%%", pair->progress);
        if (left_s > 120) {
            printf(" (about %lld min left)", (left_s + 30) / 60);
        } else if (left_s > 0) {
            printf(" (about %lld s left)", left_s);
        }
    }
    if (*since_of(pair)) {
        printf(" since %s", since_of(pair));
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
    if (backup) {
        printf("  %-9s %s\n", "backup", backup);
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

struct row {
    const char *cells[COLUMNS];
};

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

static struct row row_of(const struct kmr_ctl_cluster *cluster,
                         const struct kmr_info_pair *pair)
{
    bool is_ok = kmr_ctl_root_cause_verdict(pair->diagnosis) == KMR_CTL_OK;

    return (struct row){ {
        [VM] = label_of(pair),
        [STATE] = has_progress(pair) ? kmr_ctl_text("%s %lld%%", state_of(pair),
                                                    pair->progress)
                                     : state_of(pair),
        [RUNS_ON] = pair->primary.node,
        [STANDBY] = pair->standby.node,
        [LAG] = kmr_ctl_pair_status_is(pair, "protected")
                    ? kmr_ctl_text("%lld ms", pair->lag_ms)
                    : "",
        [SINCE] = since_of(pair),
        /* What is not OK has more room below the table. */
        [NOTE] = is_ok ? kmr_ctl_summary_note(cluster, pair)
                       : pair->diagnosis[0]->id,
    } };
}

/* A note that does not fit gets its own line, but its title does not. */
static void print_row(const int *widths, const struct row *row, bool is_title)
{
    g_autoptr(GString) line = g_string_new(NULL);
    const char *note = row->cells[NOTE];
    unsigned columns = kmr_ctl_terminal_columns();

    for (int i = 0; i < NOTE; i++) {
        g_string_append_printf(line, "%s%*s  ", row->cells[i],
                               widths[i] - width_of(row->cells[i]), "");
    }
    if (*note && (columns == 0 || line->len + strlen(note) <= columns)) {
        printf("%s%s\n", line->str, note);
        return;
    }
    puts(g_strchomp(line->str));
    if (*note && !is_title) {
        printf("  %s\n", note);
    }
}

static void print_rows(const struct kmr_ctl_cluster *cluster,
                       struct kmr_info_pair **pairs)
{
    struct row titles = { { "VM", "STATE", "RUNS ON", "STANDBY", "LAG", "SINCE",
                            "NOTE" } };
    struct row **rows = NULL;
    int widths[COLUMNS] = { 0 };

    KMR_CTL_APPEND(rows, &titles);
    KMR_INFO_EACH(pair, pairs) {
        struct row row = row_of(cluster, pair);

        KMR_CTL_APPEND_COPY(rows, row);
    }
    KMR_INFO_EACH(row, rows) {
        for (int i = 0; i < NOTE; i++) {
            widths[i] = MAX(widths[i], width_of(row->cells[i]));
        }
    }
    KMR_INFO_EACH(row, rows) {
        print_row(widths, row, row == &titles);
    }
}

static enum kmr_ctl_verdict print_table(const struct kmr_ctl_facts *facts,
                                        bool all)
{
    struct kmr_info_pair **pairs = kmr_ctl_summary_pairs(facts, all);
    size_t deleted =
        kmr_info_count(facts->status->pairs) - kmr_info_count(pairs);
    struct kmr_ctl_summary summary = kmr_ctl_summary_get(facts, pairs);

    kmr_ctl_summary_print(kmr_ctl_pair_status_verdict_text(summary.verdict),
                          summary.text);
    if (pairs) {
        print_rows(facts->cluster, pairs);
    }
    if (deleted > 0) {
        printf("(%zu without a resource not shown; use --all)\n", deleted);
    }
    print_sites(facts->config, NULL);
    kmr_ctl_diagnosis_text_print(facts->status->diagnosis, pairs);
    return summary.verdict;
}

/* ---- The commands ---- */

/* kemarid knows no VM until Pacemaker has told it of that. */
static int explain_unknown(const struct kmr_ctl_facts *facts, const char *name)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_info_unmet **diagnosis = facts->status->diagnosis;

    if (KMR_INFO_FIND(diagnosis, vm, name)) {
        kmr_ctl_diagnosis_text_print(diagnosis, NULL);
        return kmr_ctl_root_cause_verdict(diagnosis);
    }
    if (QUIETLY(kmr_ctl_definition_load(facts->config, name, &definition)) ==
        0) {
        printf(
            "%s is only defined so far; to boot it, run: kemarictl start %s\n",
            name, name);
    }
    return KMR_CTL_FAILED;
}

static int print_text(const struct kmr_ctl_facts *facts, bool all)
{
    if (!facts->focus) {
        return print_table(facts, all);
    }
    struct kmr_info_pair *pair =
        KMR_INFO_FIND(facts->status->pairs, name, facts->focus);

    if (!pair) {
        return explain_unknown(facts, facts->focus);
    }
    print_details(facts->cluster, pair);
    print_sites(facts->config, pair->name);
    kmr_ctl_diagnosis_text_print(pair->diagnosis,
                                 (struct kmr_info_pair *[]){ pair, NULL });
    return kmr_ctl_root_cause_verdict(pair->diagnosis);
}

static void print_full(const struct kmr_ctl_facts *facts,
                       enum kmr_ctl_format format)
{
    struct kmr_info_status status = *facts->status;
    json_auto_t *sites = kmr_ctl_site_record_list(facts->config);

    status.pairs = NULL;
    KMR_INFO_EACH(pair, facts->status->pairs) {
        if (!facts->focus || g_str_equal(pair->name, facts->focus)) {
            KMR_INFO_SET(pair, last_backup,
                         kmr_ctl_last_backup_available(facts->cluster,
                                                       pair->name)
                             .began);
            KMR_CTL_APPEND(status.pairs, pair);
        }
    }
    if (facts->config) {
        KMR_INFO_SET(&status, sites, sites);
        KMR_INFO_SET(&status, operations, facts->operations);
    }
    json_auto_t *reply = kmr_info_status_write(&status);

    kmr_ctl_domain_add_names(reply);
    kmr_ctl_output_print(reply, format);
}

/* Asks for a VM that the status lacks, so that kemarid can say why. */
static kmr_err ask_for(struct kmr_ctl_cluster *cluster, const char *vm)
{
    json_auto_t *reply = NULL;

    TRY(kmr_ctl_client_call(KMR_ARGV("status", vm), TIMEOUT_MS, &reply));

    g_autofree char *text = json_dumps(reply, JSON_COMPACT);

    return kmr_ctl_cluster_parse(cluster, NULL, NULL, text);
}

/*
 * Loads `parts`, and prints the status. Returns the -errno of a request, or 1
 * for an unknown VM. `ret_verdict` gets the exit status.
 */
static int show(const struct kmr_ctl_args *args,
                struct kmr_ctl_cluster *cluster, unsigned parts,
                int *ret_verdict)
{
    KMR_CTL_SCRATCH_SCOPE;
    const char *vm = args->operands[0];

    /* Unless they are asked to, JSON and XML never wait for Pacemaker. */
    if (args->format != KMR_CTL_TEXT && !kmr_ctl_command_flag(args, "--full") &&
        !kmr_ctl_command_flag(args, "--backups")) {
        *ret_verdict =
            kmr_ctl_client_request_amended(args, KMR_CTL_CLIENT_TIMEOUT_MS,
                                           kmr_ctl_domain_add_names, NULL);
        return *ret_verdict;
    }
    QUIETLY(kmr_ctl_cluster_load(cluster, parts));

    int err = kmr_ctl_cluster_require(cluster, KMR_CTL_CLUSTER_STATUS);

    if (!err && vm && !KMR_INFO_FIND(cluster->status->pairs, name, vm)) {
        err = ask_for(cluster, vm);
    }
    if (err < 0) {
        return err;
    }
    *ret_verdict = err;
    if (err) {
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
    }

    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(cluster);

    facts->focus = vm;
    kmr_ctl_hosts_diagnose(facts, kmr_ctl_critical_nodes_query_votes());
    if (args->format == KMR_CTL_TEXT) {
        *ret_verdict = print_text(facts, kmr_ctl_command_flag(args, "--all"));
    } else if (!err) {
        print_full(facts, args->format);
    }
    return err;
}

static int status_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = { .timeout_ms =
                                                                TIMEOUT_MS };
    int verdict = KMR_CTL_UNKNOWN;
    int err = show(args, &cluster, KMR_CTL_FACTS_PARTS, &verdict);

    if (err >= 0) {
        return verdict;
    }
    struct kmr_info_unmet *diagnosis[] = { kmr_ctl_order_describe_error(err),
                                           NULL };

    if (args->format == KMR_CTL_TEXT) {
        kmr_ctl_summary_print(diagnosis[0]->verdict, diagnosis[0]->cause);
        kmr_ctl_diagnosis_text_print(diagnosis, NULL);
    } else {
        fprintf(stderr, "kemarictl: %s\n", kmr_ctl_client_strerror(err));
    }
    return KMR_CTL_UNKNOWN;
}

/* `watch` continues whatever the verdict is. */
static int watch_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = { .timeout_ms =
                                                                TIMEOUT_MS };
    struct kmr_ctl_args status_args = *args;

    /* Send kemarid the same request, with `status` as the command. */
    status_args.request[0] = "status";
    for (unsigned round = 0;; round++) {
        unsigned parts = round % WATCH_PACEMAKER_ROUNDS == 0
                             ? KMR_CTL_FACTS_PARTS
                             : KMR_CTL_CLUSTER_STATUS;
        int verdict;

        if (isatty(STDOUT_FILENO)) {
            fputs(CLEAR_SCREEN, stdout);
        }
        int err = show(&status_args, &cluster, parts, &verdict);

        if (err != 0) {
            return kmr_ctl_client_exit_status(err);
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
    .details = "Exit status: 0 OK, 1 WARNING (for example, no standby), "
               "2 CRITICAL (a VM is\n"
               "down, or there is no quorum), 3 UNKNOWN (kemarid does not "
               "answer here\n"
               "or on a guest's node, or a VM is stopped and Pacemaker "
               "does not answer).",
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
