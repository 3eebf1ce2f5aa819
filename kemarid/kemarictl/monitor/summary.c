/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Derives verdicts and notes from the status of the VMs. See summary.h. */
#include "kemarictl/monitor/summary.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "kemarictl/util/json.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/unfinished.h"

/* ---- One VM ---- */

/*
 * A kept replica may hold data that the primary lacks, so it is not overwritten
 * until the administrator has decided.
 */
static bool has_kept_replica(const json_t *pair)
{
    return kmr_ctl_json_int(kmr_ctl_pair_status_disks(pair), "kept") > 0;
}

/*
 * Returns true if `kemarictl verify` has found a mismatch, a replica is kept,
 * or the last resync could not read some sectors.
 */
static bool replicas_differ(const json_t *pair)
{
    return *kmr_ctl_pair_status_mismatch(pair) || has_kept_replica(pair) ||
           kmr_ctl_pair_status_unreadable_bytes(pair) > 0;
}

size_t kmr_ctl_summary_critical_nodes(const json_t *pair)
{
    return json_array_size(json_object_get(pair, "critical_nodes"));
}

static const json_t *first_unmet(const json_t *pair)
{
    return json_array_get(json_object_get(pair, "unmet"), 0);
}

static void append_nodes(GString *text, const char *before, const json_t *nodes)
{
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        g_string_append_printf(text, "%s%s", i ? " or " : before,
                               json_string_value(json_array_get(nodes, i)));
    }
}

char *kmr_ctl_summary_risk(const json_t *pair)
{
    const json_t *missing = json_object_get(pair, "missing_voters");
    GString *text = g_string_new(NULL);

    if (kmr_ctl_summary_critical_nodes(pair) > 0) {
        append_nodes(text, "a failure of ",
                     json_object_get(pair, "critical_nodes"));
        g_string_append(text, " would stop the guest");
        append_nodes(text, "; no vote from ", missing);
    } else if (kmr_ctl_pair_status_is(pair, "holding")) {
        append_nodes(text, "no vote from ", missing);
    }
    return g_string_free(text, text->len == 0);
}

static const json_t *operation_of(const json_t *pair)
{
    return kmr_ctl_json_find(kmr_ctl_unfinished_cached(), "vm",
                             kmr_ctl_json_str(pair, "name"));
}

/* An interrupted operation is an outage unless the guest is known to run. */
static enum kmr_ctl_verdict judge_operation(const json_t *operation,
                                            const json_t *pair)
{
    if (!operation || kmr_ctl_json_bool(operation, "running")) {
        return KMR_CTL_OK;
    }
    return *kmr_ctl_pair_status_node(pair, "primary") ? KMR_CTL_WARNING
                                                      : KMR_CTL_CRITICAL;
}

enum kmr_ctl_verdict kmr_ctl_summary_verdict(const json_t *pair)
{
    enum kmr_ctl_verdict verdict = kmr_ctl_pair_status_verdict(pair);
    enum kmr_ctl_verdict operation = judge_operation(operation_of(pair), pair);

    verdict = MAX(verdict, operation);
    return verdict == KMR_CTL_OK &&
                   (replicas_differ(pair) || first_unmet(pair) ||
                    kmr_ctl_summary_critical_nodes(pair) > 0)
               ? KMR_CTL_WARNING
               : verdict;
}

const char *kmr_ctl_summary_verdict_text(enum kmr_ctl_verdict verdict)
{
    static const char *const texts[] = { "ok", "warning", "critical",
                                         "unknown" };

    return texts[verdict];
}

static char *spare_remark(const json_t *pair)
{
    const json_t *spare = json_object_get(pair, "spare");
    const char *node = kmr_ctl_json_str(spare, "node");
    const char *reason = kmr_ctl_pair_status_spare_reason(pair);

    if (kmr_ctl_json_is(spare, "state", "following")) {
        return g_strdup_printf("spare on %s, %.1f s behind", node,
                               (double)kmr_ctl_json_int(spare, "lag_ms") / 1e3);
    }
    if (*node) {
        return g_strdup_printf("spare on %s: %s, %lld%%", node,
                               kmr_ctl_json_str(spare, "state"),
                               kmr_ctl_json_int(spare, "progress"));
    }
    return kmr_ctl_pair_status_lacks_spare(pair)
               ? g_strconcat("no spare", *reason ? ": " : "", reason, NULL)
               : NULL;
}

/* Returns the first remark that applies, to g_free(), or NULL. */
static char *first_remark(const json_t *pair)
{
    const char *vm = kmr_ctl_json_str(pair, "name");
    const char *reason = kmr_ctl_pair_status_reason(pair);
    const char *fault = kmr_ctl_pair_status_network_fault(pair);
    long long throttle = kmr_ctl_json_int(pair, "throttle");
    bool protected = strcmp(kmr_ctl_pair_status_state(pair), "protected") == 0;
    const json_t *operation = operation_of(pair);
    g_autofree char *risk = kmr_ctl_summary_risk(pair);

    if (operation && !kmr_ctl_json_bool(operation, "running")) {
        return g_strdup_printf("unfinished %s%s%s",
                               kmr_ctl_json_str(operation, "operation"),
                               *reason ? "; " : "", reason);
    }
    if (!protected && kmr_ctl_pair_status_network_is(pair, "primary-down")) {
        return g_strdup_printf("%s; %s", reason, fault);
    }
    if (*kmr_ctl_pair_status_fencing_fault(pair)) {
        return g_strdup(kmr_ctl_pair_status_fencing_fault(pair));
    }
    if (risk && !*reason) {
        return g_strdup(risk);
    }
    if (risk && !protected &&
        !kmr_ctl_json_is(pair, "reason_code", "blocked")) {
        return g_strdup_printf("%s; %s", reason, risk);
    }
    if (protected && throttle > 0 && !*fault && !first_unmet(pair)) {
        return g_strdup_printf("throttled %lld %% of the time", throttle);
    }
    if (*reason) {
        return g_strdup(reason);
    }
    if (has_kept_replica(pair)) {
        return g_strdup_printf(
            "a diverged replica is kept; see kemarictl status %s", vm);
    }
    if (first_unmet(pair)) {
        return g_strdup(kmr_ctl_json_str(first_unmet(pair), "text"));
    }
    if (kmr_ctl_pair_status_is_outdated(pair)) {
        return g_strdup_printf("old emulator; run: kemarictl upgrade %s", vm);
    }
    if (*kmr_ctl_pair_status_fallback(pair)) {
        return g_strdup_printf("tcp instead of smc-r; see kemarictl status %s",
                               vm);
    }
    return spare_remark(pair);
}

char *kmr_ctl_summary_note(const json_t *pair)
{
    const char *mismatch = kmr_ctl_pair_status_mismatch(pair);
    g_autofree char *remark = first_remark(pair);
    char age[32];

    if (remark) {
        return g_strconcat(remark, *mismatch ? "; " : "", mismatch, NULL);
    }
    if (!*mismatch && kmr_ctl_last_backup_age(kmr_ctl_json_str(pair, "name"),
                                              age, sizeof(age))) {
        return g_strdup_printf("backed up %s", age);
    }
    return g_strdup(mismatch);
}

/* ---- All VMs ---- */

json_t *kmr_ctl_summary_pairs(const json_t *status, bool all)
{
    json_t *pairs = json_array(), *pair;
    size_t i;

    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        if (all || !kmr_ctl_pair_status_is_deleted(pair)) {
            kmr_ctl_json_insert_by_name(pairs, pair);
        }
    }
    return pairs;
}

/*
 * Adds a VM to the totals. A VM that is OK without being protected, such as a
 * disabled one, is not expected to be protected.
 */
static void count_pair(struct kmr_ctl_summary *totals, const json_t *pair)
{
    enum kmr_ctl_verdict verdict = kmr_ctl_pair_status_verdict(pair);
    enum kmr_ctl_target target = kmr_ctl_pacemaker_target(pair);

    totals->unprotected += verdict == KMR_CTL_WARNING;
    totals->mismatched += replicas_differ(pair);
    totals->at_risk += kmr_ctl_summary_critical_nodes(pair) > 0;
    totals->unmet += first_unmet(pair) != NULL;
    totals->outdated += kmr_ctl_pair_status_is_outdated(pair);
    totals->down += verdict == KMR_CTL_CRITICAL;
    if (verdict == KMR_CTL_UNKNOWN) {
        totals->unknown++;
    } else if (target == KMR_CTL_TARGET_NONPROMOTABLE) {
        totals->nonpromotable++;
    } else if (verdict != KMR_CTL_OK ||
               kmr_ctl_pair_status_is(pair, "protected")) {
        totals->expected++;
        totals->protected +=
            kmr_ctl_pair_status_is(pair, "protected") && verdict == KMR_CTL_OK;
    }
}

/* Counts the resources that no kemarid knows yet. */
static unsigned count_not_started(const json_t *pairs)
{
    unsigned count = kmr_ctl_pacemaker_count_promotable();

    for (size_t i = 0; count > 0 && i < json_array_size(pairs); i++) {
        count -= kmr_ctl_pacemaker_target(json_array_get(pairs, i)) ==
                 KMR_CTL_TARGET_PROMOTABLE;
    }
    return count;
}

/* Counts the interrupted operations, whose VMs kemarid need not know. */
static unsigned count_unfinished(const json_t *pairs,
                                 enum kmr_ctl_verdict *worst)
{
    const json_t *operations = kmr_ctl_unfinished_cached(), *operation;
    unsigned count = 0;
    size_t i;

    json_array_foreach(operations, i, operation) {
        enum kmr_ctl_verdict verdict = judge_operation(
            operation, kmr_ctl_json_find(pairs, "name",
                                         kmr_ctl_json_str(operation, "vm")));

        count += verdict != KMR_CTL_OK;
        *worst = MAX(*worst, verdict);
    }
    return count;
}

static void append_count(GString *text, unsigned count, const char *what)
{
    if (count > 0) {
        g_string_append_printf(text, ", %u %s", count, what);
    }
}

struct kmr_ctl_summary kmr_ctl_summary_get(const json_t *status,
                                           const json_t *pairs)
{
    size_t nodes = json_array_size(json_object_get(status, "nodes"));
    bool quorate = kmr_ctl_json_bool(status, "quorate");
    g_autoptr(GString) text = g_string_new(NULL);
    unsigned not_started = count_not_started(pairs);
    struct kmr_ctl_summary totals = { .expected = not_started,
                                      .unprotected = not_started };

    for (size_t i = 0; i < json_array_size(pairs); i++) {
        count_pair(&totals, json_array_get(pairs, i));
    }
    if (!quorate) {
        totals.protected = 0; /* No standby can take over. */
    }
    totals.verdict = !quorate || totals.down ? KMR_CTL_CRITICAL
                     : totals.unknown        ? KMR_CTL_UNKNOWN
                     : totals.unprotected || totals.mismatched ||
                             totals.at_risk || totals.unmet
                         ? KMR_CTL_WARNING
                         : KMR_CTL_OK;
    g_string_printf(text, "%u of %u VMs protected", totals.protected,
                    totals.expected);
    append_count(text, totals.down, "down");
    append_count(text, totals.unknown, "stopped");
    append_count(text, totals.at_risk, "that one more failure would stop");
    append_count(text, totals.unmet, "with an unmet precondition");
    append_count(text, count_unfinished(pairs, &totals.verdict),
                 "with an unfinished operation");
    append_count(text, not_started, "not started");
    append_count(text, totals.mismatched, "with replicas that differ");
    append_count(text, totals.outdated, "on an old emulator");
    append_count(text, totals.nonpromotable, "non-promotable");
    g_string_append(text, "; ");
    if (nodes > 0) {
        g_string_append_printf(text, "%zu node%s, ", nodes,
                               nodes == 1 ? "" : "s");
    }
    g_string_append(text, quorate ? "quorate" : "NO QUORUM on this node");
    if (!kmr_ctl_pacemaker_section("resources")) {
        g_string_append(text, "; Pacemaker does not answer");
    }
    g_strlcpy(totals.text, text->str, sizeof(totals.text));
    return totals;
}

void kmr_ctl_summary_print(const char *verdict, const char *text)
{
    g_autofree char *word = g_ascii_strup(verdict, -1);

    printf("%s: %s\n", word, text);
}
