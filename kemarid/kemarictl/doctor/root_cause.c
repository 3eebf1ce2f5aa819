/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Assigns the findings to the VMs, and orders them. See root_cause.h. */
#include "kemarictl/doctor/root_cause.h"

/* Within one verdict, the lower rank comes first. */
enum rank {
    CAUSE,  /* It explains a plight that the VM is in. */
    LOCAL,  /* It is a critical fault of this node. */
    PLIGHT, /* It is such a plight. */
    OTHER,
};

/* Each array of these has one for each finding, in the order of the rows. */
struct entry {
    struct kmr_ctl_finding *finding; /* NULL if it does not count */
    enum kmr_ctl_part part;
    enum rank rank;
};

/* Returns 0 for the verdict "ok", and more for each worse one. */
static int badness(const struct entry *entry)
{
    static const int order[] = { [KMR_CTL_OK] = 0,
                                 [KMR_CTL_WARNING] = 1,
                                 [KMR_CTL_UNKNOWN] = 2,
                                 [KMR_CTL_CRITICAL] = 3 };

    return order[kmr_ctl_pair_status_verdict_parse(
        entry->finding->unmet.verdict)];
}

static struct entry entry_of(struct kmr_ctl_finding *finding)
{
    struct entry entry = { .finding = finding,
                           .rank = finding->row->is ? PLIGHT : OTHER };

    kmr_ctl_order_find(finding->row->id, &entry.part);
    /* A node without quorum has a poor view of the guests' plights. */
    if (entry.part == KMR_CTL_PART_LOCAL &&
        finding->row->severity == KMR_CTL_SEVERITY_CRITICAL) {
        entry.rank = LOCAL;
    }
    return entry;
}

static int compare(const void *a, const void *b)
{
    const struct entry *first = a, *second = b;
    int worse = badness(second) - badness(first);

    return worse ? worse : (int)first->rank - (int)second->rank;
}

/* GLib's sort is stable, so the order of the rows decides the rest. */
static struct kmr_ctl_finding **sorted(const struct entry *entries,
                                       size_t count)
{
    g_autoptr(GArray) array = g_array_new(FALSE, FALSE, sizeof(*entries));
    struct kmr_ctl_finding **list = NULL;

    for (size_t i = 0; i < count; i++) {
        if (entries[i].finding) {
            g_array_append_val(array, entries[i]);
        }
    }
    g_array_sort(array, compare);
    for (unsigned i = 0; i < array->len; i++) {
        KMR_CTL_APPEND(list, g_array_index(array, struct entry, i).finding);
    }
    return list;
}

static struct kmr_info_unmet **diagnosis_of(const struct entry *entries,
                                            size_t count)
{
    struct kmr_info_unmet **diagnosis = NULL;

    KMR_INFO_EACH(finding, sorted(entries, count)) {
        KMR_CTL_APPEND(diagnosis, &finding->unmet);
    }
    return diagnosis;
}

/* ---- One VM ---- */

/* Gives the entry a finding of its own, which other VMs do not see change. */
static void detach(struct entry *entry)
{
    entry->finding =
        kmr_ctl_keep(g_memdup2(entry->finding, sizeof(*entry->finding)),
                     g_free);
}

/*
 * Returns true if the finding counts for the VM even if it explains nothing. A
 * precondition does so only while the guest runs, and if it is more than
 * advice.
 */
static bool counts(const struct entry *entry, const struct kmr_info_pair *pair)
{
    if (entry->part == KMR_CTL_PART_PRECONDITION) {
        return *pair->primary.node && badness(entry) > 0;
    }
    return entry->part == KMR_CTL_PART_LOCAL || *entry->finding->unmet.vm;
}

/*
 * Makes `cause` a root cause, which takes the verdict and the impact of the
 * first plight that it explains, unless it is worse by itself.
 */
static void explain(struct entry *cause, struct entry *plight)
{
    if (cause->rank != CAUSE && badness(plight) >= badness(cause)) {
        detach(cause);
        cause->finding->unmet.verdict = plight->finding->unmet.verdict;
        cause->finding->unmet.impact = plight->finding->unmet.impact;
    }
    cause->rank = CAUSE;
    /*
     * The cause has the action that helps, so the plight loses its own. Only
     * advice from kemarid stays, unless the cause's row replaces that, too.
     */
    if (!plight->finding->relays_advice ||
        (cause->finding->row->flags & KMR_CTL_ROW_REPLACES_ADVICE)) {
        detach(plight);
        kmr_ctl_condition_drop_action(plight->finding);
    }
}

/* Only an earlier one of the `entries` can be a cause of `plight`. */
static void find_causes(struct entry *entries, struct entry *plight)
{
    for (struct entry *cause = entries; cause < plight; cause++) {
        if (cause->finding &&
            (cause->finding->row->explains & plight->finding->row->is)) {
            explain(cause, plight);
        }
    }
}

/*
 * Lists an unmet precondition in the pair. The first one that makes fencing
 * unsafe, or keeps the takeover waiting for it, is its `unsafe_fencing`.
 */
static void mark_unmet(struct kmr_info_pair *pair,
                       struct kmr_ctl_finding *finding)
{
    const struct kmr_ctl_condition *row = finding->row;
    bool awaits_fencing = kmr_ctl_pair_status_needs_fencing(pair) &&
                          kmr_ctl_pair_status_is(pair, "protected");
    bool refuses_boots = row->refuses & KMR_CTL_OCCASION_BOOT;
    bool stalls_takeover =
        awaits_fencing && (row->flags & KMR_CTL_ROW_STALLS_FENCING);

    KMR_CTL_APPEND(pair->unmet, &finding->unmet);
    if (!pair->has_unsafe_fencing && (refuses_boots || stalls_takeover)) {
        KMR_INFO_SET(pair, unsafe_fencing, finding->unmet.text);
    }
}

/*
 * Reduces the `entries` of all findings to those of `pair`, in three passes.
 * The first drops those about other VMs, and the second marks the causes. Only
 * then can the third drop what neither is a cause nor counts by itself.
 */
static void diagnose_pair(struct kmr_info_pair *pair, struct entry *entries,
                          size_t count)
{
    bool shared = kmr_ctl_pair_status_needs_fencing(pair);
    const struct entry *end = entries + count;

    KMR_INFO_SET(pair, unmet, NULL);
    for (struct entry *entry = entries; entry < end; entry++) {
        if (!kmr_ctl_condition_concerns(entry->finding, pair->name, shared)) {
            entry->finding = NULL;
        } else if (entry->part == KMR_CTL_PART_PRECONDITION &&
                   counts(entry, pair)) {
            mark_unmet(pair, entry->finding);
        }
    }
    for (struct entry *entry = entries; entry < end; entry++) {
        if (entry->finding) {
            find_causes(entries, entry);
        }
    }
    for (struct entry *entry = entries; entry < end; entry++) {
        if (entry->finding && entry->rank != CAUSE && !counts(entry, pair)) {
            entry->finding = NULL;
        }
    }
    KMR_INFO_SET(pair, diagnosis, diagnosis_of(entries, count));
    KMR_INFO_SET(pair, verdict,
                 pair->diagnosis ? pair->diagnosis[0]->verdict : "ok");
}

/* ---- The cluster ---- */

/* For the cluster, each case is as bad as for the VM that it harms most. */
static void keep_worst(struct entry *worst, const struct entry *own,
                       size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (own[i].finding && badness(&own[i]) > 0 &&
            (!worst[i].finding || compare(&own[i], &worst[i]) < 0)) {
            worst[i] = own[i];
        }
    }
}

struct kmr_ctl_finding **kmr_ctl_root_cause_diagnose(
    struct kmr_ctl_facts *facts)
{
    kmr_ctl_order_evaluate(facts, KMR_CTL_PART_LOCAL);
    kmr_ctl_order_evaluate(facts, KMR_CTL_PART_PRECONDITION);
    kmr_ctl_order_evaluate(facts, KMR_CTL_PART_INCIDENT);

    size_t count = kmr_info_count(facts->findings);
    /* The spare entry keeps the arrays from being NULL without findings. */
    g_autofree struct entry *all = g_new0(struct entry, count + 1);
    g_autofree struct entry *worst = g_new0(struct entry, count + 1);

    for (size_t i = 0; i < count; i++) {
        all[i] = entry_of(facts->findings[i]);
    }
    KMR_INFO_EACH(vm, facts->vms) {
        g_autofree struct entry *own =
            g_memdup2(all, (count + 1) * sizeof(*all));

        if (facts->focus && !g_str_equal(facts->focus, vm->name)) {
            continue;
        }
        diagnose_pair(vm->pair, own, count);
        kmr_ctl_advice_judge_choices(facts, vm);
        /* Each interface shows a stale state as unknown. */
        vm->pair->stale |= vm->isolated;
        keep_worst(worst, own, count);
    }
    /* The status gets `worst`. The caller gets all, each at its worst. */
    for (size_t i = 0; i < count; i++) {
        if (worst[i].finding) {
            all[i] = worst[i];
        } else if (all[i].part == KMR_CTL_PART_LOCAL) {
            worst[i] = all[i]; /* This node's faults count without a VM. */
        }
    }
    KMR_INFO_SET(facts->status, diagnosis, diagnosis_of(worst, count));
    return sorted(all, count);
}

enum kmr_ctl_verdict kmr_ctl_root_cause_verdict(
    struct kmr_info_unmet **diagnosis)
{
    return diagnosis && diagnosis[0]
               ? kmr_ctl_pair_status_verdict_parse(diagnosis[0]->verdict)
               : KMR_CTL_OK;
}

const struct kmr_info_unmet *kmr_ctl_root_cause_of(
    const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(unmet, pair->diagnosis) {
        if (kmr_ctl_order_find(pair->diagnosis[0]->id, NULL)->explains &
            kmr_ctl_order_find(unmet->id, NULL)->is) {
            return pair->diagnosis[0];
        }
    }
    return NULL;
}

enum kmr_ctl_verdict kmr_ctl_root_cause_guest_verdict(
    const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(unmet, pair->diagnosis) {
        if (kmr_ctl_order_find(unmet->id, NULL)->is) {
            return kmr_ctl_pair_status_verdict_parse(unmet->verdict);
        }
    }
    return *pair->unsafe_fencing ? KMR_CTL_WARNING : KMR_CTL_OK;
}
