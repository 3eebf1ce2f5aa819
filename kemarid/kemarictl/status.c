/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "kemarictl/ctl.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

/* `kemarictl status` for people. */

static const json_t *side(const json_t *pair, const char *which)
{
    return json_object_get(pair, which);
}

static bool is(const json_t *pair, const char *state)
{
    return strcmp(kmr_ctl_text(pair, "state"), state) == 0;
}

const json_t *kmr_ctl_pair(const json_t *root, const char *vm)
{
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(root, "pairs"), i, pair) {
        if (strcmp(kmr_ctl_text(pair, "name"), vm) == 0) {
            return pair;
        }
    }
    return NULL;
}

const char *kmr_ctl_network_fault(const json_t *pair)
{
    return kmr_ctl_text(json_object_get(pair, "network"), "reason");
}

bool kmr_ctl_network_is(const json_t *pair, const char *state)
{
    return strcmp(kmr_ctl_text(json_object_get(pair, "network"), "state"),
                  state) == 0;
}

enum kmr_ctl_verdict kmr_ctl_judge(const json_t *pair)
{
    enum kmr_ctl_plan plan = kmr_ctl_plan(pair);

    if (kmr_ctl_network_is(pair, "primary-down")) {
        return KMR_CTL_CRITICAL;
    }
    if (is(pair, "protected") && *kmr_ctl_network_fault(pair)) {
        return KMR_CTL_WARNING;
    }
    if (is(pair, "protected") || plan == KMR_CTL_PLAN_STOPPED ||
        plan == KMR_CTL_PLAN_NONE) {
        return KMR_CTL_OK;
    }
    if (is(pair, "stopped")) {
        /* kemarid does not know whether it is to run */
        return plan == KMR_CTL_PLAN_UNKNOWN ? KMR_CTL_OK : KMR_CTL_CRITICAL;
    }
    if (is(pair, "holding") || is(pair, "failed")) {
        return KMR_CTL_CRITICAL;
    }
    return plan == KMR_CTL_PLAN_ALONE ? KMR_CTL_OK : KMR_CTL_WARNING;
}

bool kmr_ctl_is_deleted(const json_t *pair)
{
    return is(pair, "stopped") && kmr_ctl_plan(pair) == KMR_CTL_PLAN_NONE;
}

const char *kmr_ctl_mismatch(const json_t *pair)
{
    return kmr_ctl_text(json_object_get(pair, "verify"), "mismatch");
}

int kmr_ctl_verify_percent(const json_t *pair)
{
    const json_t *verify = json_object_get(pair, "verify");
    long long done = kmr_ctl_number(verify, "done");
    long long total = kmr_ctl_number(verify, "total");

    return done < 0 || done >= total
               ? 100
               : (int)(100.0 * (double)done / (double)total);
}

long long kmr_ctl_unreadable_bytes(const json_t *pair)
{
    const json_t *own_disks = json_object_get(pair, "replicated_disks");
    const json_t *disk;
    unsigned long long bytes = 0;
    size_t i;

    json_array_foreach(json_object_get(own_disks, "disks"), i, disk) {
        bytes += (unsigned long long)kmr_ctl_number(disk, "unreadable");
    }
    return (long long)bytes;
}

static bool has_kept_replica(const json_t *pair)
{
    return kmr_ctl_number(json_object_get(pair, "replicated_disks"), "kept") >
           0;
}

/* kmr_ctl_judge() leaves these out, because they have their own metrics. */
static bool replicas_differ(const json_t *pair)
{
    return *kmr_ctl_mismatch(pair) || has_kept_replica(pair) ||
           kmr_ctl_unreadable_bytes(pair) > 0;
}

static enum kmr_ctl_verdict exit_code(const json_t *pair)
{
    enum kmr_ctl_verdict verdict = kmr_ctl_judge(pair);

    return verdict == KMR_CTL_OK && replicas_differ(pair) ? KMR_CTL_WARNING
                                                          : verdict;
}

static void since(const json_t *pair, char *ret_text, size_t size)
{
    const char *stamp = kmr_ctl_text(pair, "since");

    ret_text[0] = '\0';
    if (*stamp) {
        kmr_ctl_local_time(stamp, ret_text, size);
    }
}

/* ---- one VM ---- */

static void show_side(const json_t *pair, const char *which)
{
    const json_t *qemu = side(pair, which);

    if (json_is_object(qemu)) {
        printf("  %-9s %s (instance %s)\n", which, kmr_ctl_text(qemu, "node"),
               kmr_ctl_text(qemu, "instance"));
    }
}

static void show_quantiles(const char *what, const json_t *q)
{
    if (json_is_object(q) && kmr_ctl_number(q, "max") > 0) {
        printf("  %-9s p50 %lld  p95 %lld  p99 %lld  max %lld us\n", what,
               kmr_ctl_number(q, "p50"), kmr_ctl_number(q, "p95"),
               kmr_ctl_number(q, "p99"), kmr_ctl_number(q, "max"));
    }
}

static void show_verify(const json_t *pair)
{
    const json_t *verify = json_object_get(pair, "verify");
    time_t verified = (time_t)kmr_ctl_number(verify, "verified");
    char when[32];
    struct tm tm;

    if (strcmp(kmr_ctl_text(verify, "state"), "running") == 0) {
        printf("  %-9s %d %% done\n", "verify", kmr_ctl_verify_percent(pair));
    } else if (verified && localtime_r(&verified, &tm) &&
               strftime(when, sizeof(when), "%F %R", &tm)) {
        printf("  %-9s %s\n", "verified", when);
    }
    if (*kmr_ctl_mismatch(pair)) {
        printf("  %-9s %s\n", "MISMATCH", kmr_ctl_mismatch(pair));
    }
}

static void show_disks(const json_t *own)
{
    const json_t *item;
    size_t i;

    if (!json_is_object(own)) {
        return;
    }
    printf("  %-9s own", "disks");
    json_array_foreach(json_object_get(own, "current"), i, item) {
        printf("%s %s", i ? " and" : "; the newest are on",
               json_string_value(item));
    }
    putchar('\n');
    json_array_foreach(json_object_get(own, "disks"), i, item) {
        printf("  %-9s %s\n", "", kmr_ctl_text(item, "text"));
    }
    json_array_foreach(json_object_get(own, "replicas"), i, item) {
        const json_t *choice;
        size_t k;

        printf("  %-9s %s\n", "", kmr_ctl_text(item, "text"));
        json_array_foreach(json_object_get(item, "choices"), k, choice) {
            printf("  %-11s %s\n", "", json_string_value(choice));
        }
    }
}

static void show_network(const json_t *pair)
{
    const char *state = kmr_ctl_text(json_object_get(pair, "network"), "state");
    const char *fault = kmr_ctl_network_fault(pair);

    if (*fault && strcmp(fault, kmr_ctl_text(pair, "reason")) != 0) {
        printf("  %-9s %s: %s\n", "network", state, fault);
    } else if (*state && is(pair, "protected")) {
        printf("  %-9s %s\n", "network", state);
    }
}

/* "vm0: protected since 14:02:11 (node1 -> node2)" */
static void show_pair(const json_t *pair)
{
    const char *primary = kmr_ctl_text(side(pair, "primary"), "node");
    const char *standby = kmr_ctl_text(side(pair, "standby"), "node");
    const char *reason = kmr_ctl_text(pair, "reason");
    char when[32];

    printf("%s: %s", kmr_ctl_text(pair, "name"), kmr_ctl_text(pair, "state"));
    if (is(pair, "syncing")) {
        printf(" %lld%%", kmr_ctl_number(pair, "progress"));
    }
    since(pair, when, sizeof(when));
    if (*when) {
        printf(" since %s", when);
    }
    if (*primary) {
        printf(" (%s%s%s)", primary, *standby ? " -> " : "", standby);
    }
    printf("%s%s\n", *reason ? ": " : "", reason);
    show_side(pair, "primary");
    show_side(pair, "standby");
    show_network(pair);
    show_disks(json_object_get(pair, "replicated_disks"));
    if (json_is_true(json_object_get(pair, "reserved"))) {
        printf("  %-9s reserved: only the primary can write\n", "disks");
    }
    show_verify(pair);
    if (kmr_ctl_number(pair, "checkpoints") > 0) {
        printf("  %-9s %lld checkpoints, the last one %lld ms ago\n", "engine",
               kmr_ctl_number(pair, "checkpoints"),
               kmr_ctl_number(pair, "lag_ms"));
    }
    if (kmr_ctl_number(pair, "throttle") > 0) {
        printf("  %-9s held for %lld %% of the time: it dirties memory "
               "faster than the link carries it\n",
               "overload", kmr_ctl_number(pair, "throttle"));
    }
    show_quantiles("freeze", json_object_get(pair, "freeze_us"));
    show_quantiles("ack", json_object_get(pair, "ack_us"));
}

/* ---- all of them ---- */

enum column { VM, STATE, RUNS_ON, STANDBY, LAG, SINCE, NOTE, COLUMNS };

static const char *const titles[COLUMNS] = { "VM",      "STATE", "RUNS ON",
                                             "STANDBY", "LAG",   "SINCE",
                                             "NOTE" };

#define CELL_MAX 512

static void cell(char *ret_text, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void cell(char *ret_text, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(ret_text, CELL_MAX, format, args);
    va_end(args);
}

static void fill_row(const json_t *pair, char (*ret_cells)[CELL_MAX])
{
    long long throttle = kmr_ctl_number(pair, "throttle");

    cell(ret_cells[VM], "%s", kmr_ctl_text(pair, "name"));
    if (is(pair, "syncing")) {
        cell(ret_cells[STATE], "syncing %lld%%",
             kmr_ctl_number(pair, "progress"));
    } else {
        cell(ret_cells[STATE], "%s", kmr_ctl_text(pair, "state"));
    }
    cell(ret_cells[RUNS_ON], "%s", kmr_ctl_text(side(pair, "primary"), "node"));
    cell(ret_cells[STANDBY], "%s", kmr_ctl_text(side(pair, "standby"), "node"));
    ret_cells[LAG][0] = '\0';
    if (is(pair, "protected")) {
        cell(ret_cells[LAG], "%lld ms", kmr_ctl_number(pair, "lag_ms"));
    }
    since(pair, ret_cells[SINCE], CELL_MAX);
    if (!is(pair, "protected") && kmr_ctl_network_is(pair, "primary-down")) {
        cell(ret_cells[NOTE], "%s; %s", kmr_ctl_text(pair, "reason"),
             kmr_ctl_network_fault(pair));
    } else if (is(pair, "protected") && throttle > 0 &&
               !*kmr_ctl_network_fault(pair)) {
        cell(ret_cells[NOTE], "held back %lld %% of the time", throttle);
    } else {
        cell(ret_cells[NOTE], "%s", kmr_ctl_text(pair, "reason"));
    }
    if (has_kept_replica(pair) && !ret_cells[NOTE][0]) {
        cell(ret_cells[NOTE], "another replica is kept: kemarictl status %s",
             kmr_ctl_text(pair, "name"));
    }
    if (*kmr_ctl_mismatch(pair)) {
        size_t used = strlen(ret_cells[NOTE]);

        snprintf(ret_cells[NOTE] + used, CELL_MAX - used, "%s%s",
                 used ? "; " : "", kmr_ctl_mismatch(pair));
    }
}

static void widen(int *widths, const json_t *pair)
{
    char cells[COLUMNS][CELL_MAX];

    fill_row(pair, cells);
    for (int i = 0; i < NOTE; i++) {
        int width = (int)strlen(cells[i]);

        widths[i] = width > widths[i] ? width : widths[i];
    }
}

static void show_row(const int *widths, const json_t *pair)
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

struct count {
    unsigned wanted, protected, unprotected, down, alone, mismatched;
};

static void count_pair(struct count *count, const json_t *pair)
{
    enum kmr_ctl_verdict verdict = kmr_ctl_judge(pair);
    enum kmr_ctl_plan plan = kmr_ctl_plan(pair);

    count->unprotected += verdict == KMR_CTL_WARNING;
    count->mismatched += replicas_differ(pair);
    count->down += verdict == KMR_CTL_CRITICAL;
    if (plan == KMR_CTL_PLAN_ALONE) {
        count->alone++;
    } else if (verdict != KMR_CTL_OK || is(pair, "protected")) {
        count->wanted++;
        count->protected +=
            is(pair, "protected") && !*kmr_ctl_network_fault(pair);
    }
}

/* "OK: 2 of 2 VMs protected; 3 nodes, quorate" */
static enum kmr_ctl_verdict show_verdict(const json_t *root,
                                         const struct count *count)
{
    size_t nodes = json_array_size(json_object_get(root, "nodes"));
    bool quorate = json_is_true(json_object_get(root, "quorate"));
    enum kmr_ctl_verdict verdict = !quorate || count->down ? KMR_CTL_CRITICAL
                                   : count->unprotected || count->mismatched
                                       ? KMR_CTL_WARNING
                                       : KMR_CTL_OK;

    printf("%s: %u of %u VMs protected",
           verdict == KMR_CTL_OK        ? "OK"
           : verdict == KMR_CTL_WARNING ? "WARNING"
                                        : "CRITICAL",
           count->protected, count->wanted);
    if (count->down) {
        printf(", %u down", count->down);
    }
    if (count->mismatched) {
        printf(", %u with replicas that differ", count->mismatched);
    }
    if (count->alone) {
        printf(", %u without promotable", count->alone);
    }
    if (nodes > 0) {
        printf("; %zu node%s", nodes, nodes == 1 ? "" : "s");
    }
    printf("%s %s\n", nodes > 0 ? "," : ";",
           quorate ? "quorate" : "NO QUORUM: nothing is decided here");
    return verdict;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(kmr_ctl_text(*(const json_t *const *)a, "name"),
                  kmr_ctl_text(*(const json_t *const *)b, "name"));
}

int kmr_ctl_tell_status(const json_t *root, const char *vm, bool all)
{
    const json_t *pairs = json_object_get(root, "pairs"), *pair;
    const json_t **list =
        calloc(json_array_size(pairs) + 1, sizeof(const json_t *));
    struct count count = { 0 };
    int widths[COLUMNS] = { 0 };
    unsigned shown = 0, deleted = 0;
    enum kmr_ctl_verdict verdict;
    size_t i;

    pair = vm ? kmr_ctl_pair(root, vm) : NULL;
    if (pair) {
        show_pair(pair);
    }
    if (pair || !list) {
        free(list);
        return pair ? exit_code(pair) : KMR_CTL_UNKNOWN;
    }
    json_array_foreach(pairs, i, pair) {
        if (!all && kmr_ctl_is_deleted(pair)) {
            deleted++;
            continue;
        }
        list[shown++] = pair;
        widen(widths, pair);
        count_pair(&count, pair);
    }
    qsort(list, shown, sizeof(list[0]), by_name);
    verdict = show_verdict(root, &count);
    for (i = 0; i < COLUMNS; i++) {
        int width = (int)strlen(titles[i]);

        widths[i] = width > widths[i] ? width : widths[i];
    }
    if (shown > 0) {
        show_row(widths, NULL);
    }
    for (i = 0; i < shown; i++) {
        show_row(widths, list[i]);
    }
    if (deleted > 0) {
        printf("(%u without a resource any more: kemarictl status --all)\n",
               deleted);
    }
    free(list);
    return verdict;
}
