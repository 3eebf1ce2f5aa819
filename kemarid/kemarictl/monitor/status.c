/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The commands `status` and `watch`. They print a summary line and a table, or
 * the details of one VM. The summary and the exit status suit a monitoring
 * plugin. A `pair` is one VM's entry in kemarid's reply (pair_status.h).
 */
#include <poll.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "kemarictl/doctor/critical_nodes.h"
#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/monitor/diagnosis_text.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/monitor/status_details.h"
#include "kemarictl/monitor/status_table.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/output.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/site_record.h"

#define TIMEOUT_MS KMR_CTL_CLIENT_WAIT_MS /* for each source */
#define WATCH_INTERVAL_MS 1000
#define WATCH_PACEMAKER_ROUNDS 5 /* It is asked once in so many. */
#define CLEAR_SCREEN "\033[H\033[2J"

/* ---- The output ---- */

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

static enum kmr_ctl_verdict print_all_vms(const struct kmr_ctl_facts *facts,
                                          bool all)
{
    struct kmr_info_pair **pairs = kmr_ctl_summary_pairs(facts, all);
    size_t deleted =
        kmr_info_count(facts->status->pairs) - kmr_info_count(pairs);
    struct kmr_ctl_summary summary = kmr_ctl_summary_get(facts, pairs);

    kmr_ctl_summary_print(kmr_ctl_pair_status_verdict_text(summary.verdict),
                          summary.text);
    if (pairs) {
        kmr_ctl_status_table_print(facts->cluster, pairs);
    }
    if (deleted > 0) {
        printf("(%zu without a resource not shown; use --all)\n", deleted);
    }
    print_sites(facts->config, NULL);
    kmr_ctl_diagnosis_text_print(facts->status->diagnosis, pairs);
    return summary.verdict;
}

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

static int print_one_vm(const struct kmr_ctl_facts *facts)
{
    struct kmr_info_pair *pair =
        KMR_INFO_FIND(facts->status->pairs, name, facts->focus);

    if (!pair) {
        return explain_unknown(facts, facts->focus);
    }
    kmr_ctl_status_details_print(facts->cluster, pair);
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

/* ---- The commands ---- */

/* Requires only kemarid's status, which must have the optional `vm`. */
static kmr_err load(struct kmr_ctl_cluster *cluster, unsigned parts,
                    const char *vm)
{
    json_auto_t *reply = NULL;

    QUIETLY(kmr_ctl_cluster_load(cluster, parts));
    TRY(kmr_ctl_cluster_require(cluster, KMR_CTL_CLUSTER_STATUS));
    if (!vm || KMR_INFO_FIND(cluster->status->pairs, name, vm)) {
        return 0;
    }
    /* Ask for the VM that the status lacks, so that kemarid can say why. */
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
    int err = load(cluster, parts, vm);

    if (err < 0) {
        return err;
    }
    if (err) {
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
    }

    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(cluster);

    facts->focus = vm;
    kmr_ctl_hosts_diagnose(facts, kmr_ctl_critical_nodes_query_votes());
    if (args->format == KMR_CTL_TEXT && vm) {
        *ret_verdict = print_one_vm(facts);
    } else if (args->format == KMR_CTL_TEXT) {
        *ret_verdict =
            print_all_vms(facts, kmr_ctl_command_flag(args, "--all"));
    } else if (err) {
        *ret_verdict = err;
    } else {
        print_full(facts, args->format);
        *ret_verdict = KMR_CTL_OK;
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
