/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sums up the diagnosis of the VMs. See summary.h. */
#include "kemarictl/monitor/summary.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/monitor/hosts.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/last_backup.h"

/* ---- One VM ---- */

/* kemarid records a stop at the kill, but hung storage keeps QEMU alive. */
const char *kmr_ctl_summary_state(const struct kmr_info_pair *pair)
{
    return kmr_ctl_pair_status_has_stuck_qemu(pair)
               ? "stopping"
               : kmr_ctl_pair_status_state(pair);
}

bool kmr_ctl_summary_has_progress(const struct kmr_info_pair *pair)
{
    return kmr_ctl_pair_status_is(pair, "syncing") ||
           kmr_ctl_pair_status_is(pair, "migrating");
}

const char *kmr_ctl_summary_since(const struct kmr_info_pair *pair)
{
    return *pair->since
               ? kmr_ctl_timestamp_format(kmr_ctl_timestamp_parse(pair->since))
               : "";
}

const char *kmr_ctl_summary_backup_age(const struct kmr_ctl_cluster *cluster,
                                       const char *vm)
{
    auto last = kmr_ctl_last_backup_available(cluster, vm);
    const char *age = kmr_ctl_timestamp_age(last.began);

    return last.began != 0
               ? kmr_ctl_text("%s%s", age, kmr_ctl_last_backup_place(&last))
               : NULL;
}

const char *kmr_ctl_summary_note(const struct kmr_ctl_cluster *cluster,
                                 const struct kmr_info_pair *pair)
{
    const struct kmr_info_instance *spare = &pair->spare;
    const char *reason = pair->spare_plan.reason;

    if (pair->diagnosis) {
        return pair->diagnosis[0]->text;
    }
    if (*pair->unmanaged_on) {
        return kmr_ctl_text("runs on %s, outside Kemari", pair->unmanaged_on);
    }
    if (*pair->transport.fallback) {
        return "tcp instead of smc-r";
    }
    if (g_str_equal(spare->state, "following")) {
        return kmr_ctl_text("spare on %s, %.1f s behind", spare->node,
                            (double)spare->lag_ms / 1e3);
    }
    if (*spare->node) {
        return kmr_ctl_text("spare on %s: %s, %lld%%", spare->node,
                            spare->state, spare->progress);
    }
    if (kmr_ctl_pair_status_lacks_spare(pair)) {
        return kmr_ctl_text("no spare%s%s", *reason ? ": " : "", reason);
    }
    const char *age = kmr_ctl_summary_backup_age(cluster, pair->name);

    return age ? kmr_ctl_text("backed up %s", age) : "";
}

/* ---- All VMs ---- */

static int compare_names(const void *a, const void *b)
{
    const struct kmr_info_pair *const *first = a, *const *second = b;

    return strverscmp((*first)->name, (*second)->name);
}

struct kmr_info_pair **kmr_ctl_summary_pairs(const struct kmr_ctl_facts *facts,
                                             bool all)
{
    struct kmr_info_pair **pairs = NULL;

    KMR_INFO_EACH(vm, facts->vms) {
        if (vm->pair->present && (all || !vm->deleted)) {
            KMR_CTL_APPEND(pairs, vm->pair);
        }
    }
    if (pairs) {
        qsort(pairs, kmr_info_count(pairs), sizeof(*pairs), compare_names);
    }
    return pairs;
}

static bool has_case(const struct kmr_info_pair *pair, const char *id)
{
    return KMR_INFO_FIND(pair->diagnosis, id, id) != NULL;
}

/* Where a VM stands in "N of M VMs protected". */
enum standing {
    STOPPED,       /* not counted */
    NONPROMOTABLE, /* not counted */
    EXCUSED,       /* not counted: OK without protection, as a disabled VM is */
    UNPROTECTED,   /* in M */
    UNFIT,         /* in M: in sync, but its standby could not take over */
    PROTECTED,     /* in M and N */
};

static enum standing classify(const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_pair *pair = vm->pair;
    enum kmr_ctl_verdict verdict = kmr_ctl_root_cause_guest_verdict(pair);

    if (has_case(pair, "guest-stopped")) {
        return STOPPED;
    }
    if (vm->target == KMR_CTL_TARGET_NONPROMOTABLE) {
        return NONPROMOTABLE;
    }
    if (!kmr_ctl_pair_status_is(pair, "protected")) {
        return verdict == KMR_CTL_OK ? EXCUSED : UNPROTECTED;
    }
    if (pair->stale || verdict == KMR_CTL_CRITICAL) {
        return UNPROTECTED;
    }
    bool is_unfit = *pair->unsafe_fencing ||
                    has_case(pair, "standby-storage") ||
                    has_case(pair, "standby-network");

    return is_unfit ? UNFIT : PROTECTED;
}

static void count_vm(struct kmr_ctl_summary *totals,
                     const struct kmr_ctl_vm_facts *vm, bool quorate)
{
    const struct kmr_info_pair *pair = vm->pair;
    enum standing standing = classify(vm);

    totals->expected += standing >= UNPROTECTED;
    /* Without quorum, no standby can take over. */
    totals->protected += standing == PROTECTED && quorate;
    /* The summary has to explain each difference from the table's states. */
    totals->stopped += standing == STOPPED;
    totals->nonpromotable += standing == NONPROMOTABLE;
    totals->unfit += standing == UNFIT;
    /* These are remarks, of which a VM may get several. */
    totals->host_only +=
        standing == PROTECTED && has_case(pair, "network-host-only");
    totals->mismatched +=
        has_case(pair, "replica-kept") || has_case(pair, "replicas-differ");
    totals->at_risk += kmr_info_count(pair->critical_nodes) > 0;
    totals->unmet += kmr_info_count(pair->unmet) > 0;
    totals->outdated += kmr_ctl_pair_status_is_outdated(pair);
    totals->down += kmr_ctl_root_cause_guest_verdict(pair) == KMR_CTL_CRITICAL;
    totals->unknown += has_case(pair, "guest-unreachable") ||
                       has_case(pair, "guest-unreported");
}

/* Counts the cases of a condition. kemarid need not know their VMs. */
static unsigned count_cases(const struct kmr_info_status *status,
                            const char *id)
{
    unsigned count = 0;

    KMR_INFO_EACH(unmet, status->diagnosis) {
        count += g_str_equal(unmet->id, id);
    }
    return count;
}

static void append_count(GString *text, unsigned count, const char *what)
{
    if (count > 0) {
        g_string_append_printf(text, ", %u %s", count, what);
    }
}

struct kmr_ctl_summary kmr_ctl_summary_get(const struct kmr_ctl_facts *facts,
                                           struct kmr_info_pair **pairs)
{
    const struct kmr_info_status *status = facts->status;
    bool quorate = status->quorate;
    g_autoptr(GString) text = g_string_new(NULL);
    unsigned not_started = count_cases(status, "guest-not-started");
    struct kmr_ctl_summary totals = {
        .verdict = kmr_ctl_root_cause_verdict(status->diagnosis),
        .expected = not_started,
    };

    KMR_INFO_EACH(pair, pairs) {
        count_vm(&totals, KMR_INFO_FIND(facts->vms, name, pair->name), quorate);
    }
    g_string_printf(text, "%u of %u VMs protected", totals.protected,
                    totals.expected);
    append_count(text, totals.down, "down");
    append_count(text, totals.stopped, "stopped");
    append_count(text, totals.unknown, "in an unknown state");
    append_count(text, count_cases(status, "qemu-stuck"),
                 "whose QEMU cannot exit");
    append_count(text, count_cases(status, "image-deleted"),
                 "with a deleted image");
    append_count(text, totals.unfit, "whose standby could not take over");
    append_count(text, totals.host_only, "whose connections would not survive");
    append_count(text, totals.at_risk, "that one more failure would stop");
    append_count(text, totals.unmet, "with an unmet precondition");
    append_count(text, count_cases(status, "operation-unfinished"),
                 "with an unfinished operation");
    append_count(text, not_started, "not started");
    append_count(text, totals.mismatched, "with replicas that differ");
    append_count(text, totals.outdated, "on an old emulator");
    append_count(text, totals.nonpromotable, "non-promotable");
    g_string_append(text, "; ");
    kmr_ctl_hosts_sum_up(facts, text);
    g_string_append(text, quorate ? "quorate" : "NO QUORUM on this node");
    if (!facts->has_pacemaker) {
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
