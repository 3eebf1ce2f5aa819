/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Derives verdicts and notes from the status of the VMs. See summary.h. */
#include "kemarictl/monitor/summary.h"

#include <stdio.h>
#include <stdlib.h>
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
static bool has_kept_replica(const struct kmr_info_pair *pair)
{
    return pair->replicated_disks.kept > 0;
}

/*
 * Returns true if `kemarictl verify` has found a mismatch, a replica is kept,
 * or the last resync could not read some sectors.
 */
static bool replicas_differ(const struct kmr_info_pair *pair)
{
    return *pair->verify.mismatch || has_kept_replica(pair) ||
           kmr_ctl_pair_status_unreadable_bytes(pair) > 0;
}

static const struct kmr_info_unmet *first_unmet(
    const struct kmr_info_pair *pair)
{
    return pair->unmet ? pair->unmet[0] : NULL;
}

static void append_nodes(GString *text, const char *before, const char **nodes)
{
    KMR_INFO_EACH(node, nodes) {
        g_string_append_printf(text, "%s%s", before, node);
        before = " or ";
    }
}

char *kmr_ctl_summary_risk(const struct kmr_info_pair *pair)
{
    const char **missing = pair->missing_voters;
    GString *text = g_string_new(NULL);

    if (kmr_info_count(pair->critical_nodes) > 0) {
        append_nodes(text, "a failure of ", pair->critical_nodes);
        g_string_append(text, " would stop the guest");
        append_nodes(text, "; no vote from ", missing);
    } else if (kmr_ctl_pair_status_is(pair, "holding")) {
        append_nodes(text, "no vote from ", missing);
    }
    return g_string_free(text, text->len == 0);
}

static const json_t *operation_of(const struct kmr_info_pair *pair)
{
    return kmr_ctl_json_find(kmr_ctl_unfinished_cached(), "vm", pair->name);
}

/* An interrupted operation is an outage unless the guest is known to run. */
static enum kmr_ctl_verdict judge_operation(const json_t *operation,
                                            const struct kmr_info_pair *pair)
{
    if (!operation || kmr_ctl_json_bool(operation, "running")) {
        return KMR_CTL_OK;
    }
    return pair && *pair->primary.node ? KMR_CTL_WARNING : KMR_CTL_CRITICAL;
}

enum kmr_ctl_verdict kmr_ctl_summary_verdict(const struct kmr_info_pair *pair)
{
    enum kmr_ctl_verdict verdict = kmr_ctl_pair_status_verdict(pair);
    enum kmr_ctl_verdict operation = judge_operation(operation_of(pair), pair);

    verdict = MAX(verdict, operation);
    return verdict == KMR_CTL_OK &&
                   (replicas_differ(pair) || first_unmet(pair) ||
                    kmr_info_count(pair->critical_nodes) > 0)
               ? KMR_CTL_WARNING
               : verdict;
}

const char *kmr_ctl_summary_verdict_text(enum kmr_ctl_verdict verdict)
{
    static const char *const texts[] = { "ok", "warning", "critical",
                                         "unknown" };

    return texts[verdict];
}

static char *spare_remark(const struct kmr_info_pair *pair)
{
    const struct kmr_info_instance *spare = &pair->spare;
    const char *node = spare->node;
    const char *reason = pair->spare_plan.reason;

    if (g_str_equal(spare->state, "following")) {
        return g_strdup_printf("spare on %s, %.1f s behind", node,
                               (double)spare->lag_ms / 1e3);
    }
    if (*node) {
        return g_strdup_printf("spare on %s: %s, %lld%%", node, spare->state,
                               spare->progress);
    }
    return kmr_ctl_pair_status_lacks_spare(pair)
               ? g_strconcat("no spare", *reason ? ": " : "", reason, NULL)
               : NULL;
}

/* Returns the first remark that applies, to g_free(), or NULL. */
static char *first_remark(const struct kmr_info_pair *pair)
{
    const char *vm = pair->name;
    const char *reason = kmr_ctl_pair_status_reason(pair);
    const char *fault = pair->network.reason;
    long long throttle = pair->throttle;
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
    if (*pair->unsafe_fencing) {
        return g_strdup(pair->unsafe_fencing);
    }
    if (risk && !*reason) {
        return g_strdup(risk);
    }
    if (risk && !protected && !g_str_equal(pair->reason_code, "blocked")) {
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
        return g_strdup(first_unmet(pair)->text);
    }
    if (kmr_ctl_pair_status_is_outdated(pair)) {
        return g_strdup_printf("old emulator; run: kemarictl upgrade %s", vm);
    }
    if (*pair->transport.fallback) {
        return g_strdup_printf("tcp instead of smc-r; see kemarictl status %s",
                               vm);
    }
    return spare_remark(pair);
}

char *kmr_ctl_summary_note(const struct kmr_info_pair *pair)
{
    const char *mismatch = pair->verify.mismatch;
    g_autofree char *remark = first_remark(pair);
    char age[32];

    if (remark) {
        return g_strconcat(remark, *mismatch ? "; " : "", mismatch, NULL);
    }
    if (!*mismatch && kmr_ctl_last_backup_age(pair->name, age, sizeof(age))) {
        return g_strdup_printf("backed up %s", age);
    }
    return g_strdup(mismatch);
}

/* ---- All VMs ---- */

static int compare_names(const void *a, const void *b)
{
    const struct kmr_info_pair *const *first = a, *const *second = b;

    return strverscmp((*first)->name, (*second)->name);
}

struct kmr_info_pair **kmr_ctl_summary_pairs(
    const struct kmr_info_status *status, bool all)
{
    struct kmr_info_pair **pairs = NULL;

    KMR_INFO_EACH(pair, status->pairs) {
        if (all || !kmr_ctl_pair_status_is_deleted(pair)) {
            KMR_INFO_APPEND(status->pool, pairs, pair);
        }
    }
    if (pairs) {
        qsort(pairs, kmr_info_count(pairs), sizeof(*pairs), compare_names);
    }
    return pairs;
}

/*
 * Adds a VM to the totals. A VM that is OK without being protected, such as a
 * disabled one, is not expected to be protected.
 */
static void count_pair(struct kmr_ctl_summary *totals,
                       const struct kmr_info_pair *pair)
{
    enum kmr_ctl_verdict verdict = kmr_ctl_pair_status_verdict(pair);
    enum kmr_ctl_target target = kmr_ctl_pacemaker_target(pair);

    totals->unprotected += verdict == KMR_CTL_WARNING;
    totals->mismatched += replicas_differ(pair);
    totals->at_risk += kmr_info_count(pair->critical_nodes) > 0;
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
static unsigned count_not_started(struct kmr_info_pair **pairs)
{
    unsigned count = kmr_ctl_pacemaker_count_promotable();

    for (size_t i = 0; count > 0 && pairs && pairs[i]; i++) {
        count -=
            kmr_ctl_pacemaker_target(pairs[i]) == KMR_CTL_TARGET_PROMOTABLE;
    }
    return count;
}

/* Counts the interrupted operations, whose VMs kemarid need not know. */
static unsigned count_unfinished(struct kmr_info_pair **pairs,
                                 enum kmr_ctl_verdict *worst)
{
    const json_t *operations = kmr_ctl_unfinished_cached(), *operation;
    unsigned count = 0;
    size_t i;

    json_array_foreach(operations, i, operation) {
        const char *vm = kmr_ctl_json_str(operation, "vm");
        enum kmr_ctl_verdict verdict =
            judge_operation(operation, KMR_INFO_FIND(pairs, name, vm));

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

struct kmr_ctl_summary kmr_ctl_summary_get(const struct kmr_info_status *status,
                                           struct kmr_info_pair **pairs)
{
    size_t nodes = kmr_info_count(status->nodes);
    bool quorate = status->quorate;
    g_autoptr(GString) text = g_string_new(NULL);
    unsigned not_started = count_not_started(pairs);
    struct kmr_ctl_summary totals = { .expected = not_started,
                                      .unprotected = not_started };

    KMR_INFO_EACH(pair, pairs) {
        count_pair(&totals, pair);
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
