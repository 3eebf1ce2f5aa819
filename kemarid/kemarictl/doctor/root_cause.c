/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Assigns the conditions to the VMs, and orders them. See root_cause.h. */
#include "kemarictl/doctor/root_cause.h"

#include "kemarictl/doctor/precondition.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/unfinished.h"

/* Within one verdict, the lower rank comes first. */
enum rank { CAUSE, LOCAL, PLIGHT, OTHER };

struct entry {
    struct kmr_info_unmet *unmet; /* NULL if the case does not count */
    const struct kmr_ctl_precondition *row;
    enum kmr_ctl_condition_part part;
    enum rank rank;
};

static int badness(const struct kmr_info_unmet *unmet)
{
    static const int order[] = { [KMR_CTL_OK] = 0,
                                 [KMR_CTL_WARNING] = 1,
                                 [KMR_CTL_UNKNOWN] = 2,
                                 [KMR_CTL_CRITICAL] = 3 };

    return order[kmr_ctl_pair_status_verdict_parse(unmet->verdict)];
}

/* A node without quorum has a poor view of the guests' plights. */
static enum rank rank_of(const struct entry *entry)
{
    if (entry->part == KMR_CTL_CONDITION_LOCAL &&
        entry->row->severity == KMR_CTL_PRECONDITION_CRITICAL) {
        return LOCAL;
    }
    return entry->row->is ? PLIGHT : OTHER;
}

static int compare(const void *a, const void *b)
{
    const struct entry *first = a, *second = b;
    int worse = badness(second->unmet) - badness(first->unmet);

    return worse ? worse : (int)first->rank - (int)second->rank;
}

/* GLib's sort is stable, so the order of the table decides the rest. */
static struct kmr_info_unmet **sorted(GPtrArray *pool,
                                      const struct entry *entries, size_t count)
{
    g_autoptr(GArray) array = g_array_new(FALSE, FALSE, sizeof(*entries));
    struct kmr_info_unmet **list = NULL;

    for (size_t i = 0; i < count; i++) {
        if (entries[i].unmet) {
            g_array_append_val(array, entries[i]);
        }
    }
    g_array_sort(array, compare);
    for (unsigned i = 0; i < array->len; i++) {
        KMR_INFO_APPEND(pool, list,
                        g_array_index(array, struct entry, i).unmet);
    }
    return list;
}

/* ---- The VMs that kemarid does not know ---- */

static void add_stopped(struct kmr_ctl_facts *facts, const char *name)
{
    GPtrArray *pool = facts->status->pool;
    struct kmr_info_pair pair = *kmr_ctl_pair_status_none();

    KMR_INFO_EACH(known, facts->pairs) {
        if (g_str_equal(known->name, name) ||
            g_str_equal(known->resource, name)) {
            return;
        }
    }
    pair.name = kmr_info_keep(pool, g_strdup(name));
    pair.state = "stopped";
    KMR_INFO_APPEND_COPY(pool, facts->pairs, pair);
}

/* Pacemaker may have failed to start a VM, or an adoption may have stopped. */
static void add_unknown_vms(struct kmr_ctl_facts *facts)
{
    const json_t *operations = kmr_ctl_unfinished_cached(), *operation;
    g_auto(GStrv) resources = kmr_ctl_pacemaker_vms();
    size_t i;

    facts->pairs = NULL;
    KMR_INFO_EACH(pair, facts->status->pairs) {
        KMR_INFO_APPEND(facts->status->pool, facts->pairs, pair);
    }
    json_array_foreach(operations, i, operation) {
        add_stopped(facts, kmr_ctl_json_str(operation, "vm"));
    }
    for (char **id = resources; facts->status->present && *id; id++) {
        add_stopped(facts, *id);
    }
}

/* ---- One VM ---- */

static struct kmr_info_unmet *copy(GPtrArray *pool,
                                   const struct kmr_info_unmet *unmet)
{
    return kmr_info_keep(pool, g_memdup2(unmet, sizeof(*unmet)));
}

/* Returns true if the case counts for the VM even if it explains nothing. */
static bool counts(const struct entry *entry, const struct kmr_info_pair *pair)
{
    if (entry->part == KMR_CTL_CONDITION_PRECONDITION) {
        return *pair->primary.node && badness(entry->unmet) > 0;
    }
    return entry->part == KMR_CTL_CONDITION_LOCAL || *entry->unmet->vm;
}

/* kemarid's advice stays, unless the cause knows better. */
static void explain(GPtrArray *pool, struct entry *cause, struct entry *plight)
{
    bool has_own_advice =
        (plight->row->flags & KMR_CTL_PRECONDITION_RELAYS) &&
        !*plight->unmet->command &&
        g_strcmp0(plight->unmet->action, plight->row->action) != 0;

    if (cause->rank != CAUSE &&
        badness(plight->unmet) >= badness(cause->unmet)) {
        cause->unmet = copy(pool, cause->unmet);
        cause->unmet->verdict = plight->unmet->verdict;
        cause->unmet->impact = plight->unmet->impact;
    }
    cause->rank = CAUSE;
    if (!has_own_advice ||
        (cause->row->flags & KMR_CTL_PRECONDITION_REPLACES_ADVICE)) {
        plight->unmet = copy(pool, plight->unmet);
        kmr_ctl_condition_drop_action(pool, plight->unmet);
    }
}

static void mark_unmet(GPtrArray *pool, struct kmr_info_pair *pair,
                       const struct entry *entry)
{
    const struct kmr_ctl_precondition *row = entry->row;
    bool awaits_fencing = kmr_ctl_pair_status_needs_fencing(pair) &&
                          kmr_ctl_pair_status_is(pair, "protected");

    KMR_INFO_APPEND(pool, pair->unmet, entry->unmet);
    if (!pair->has_unsafe_fencing &&
        ((row->refuses & KMR_CTL_OCCASION_BOOT) ||
         (awaits_fencing &&
          (row->flags & KMR_CTL_PRECONDITION_STALLS_FENCING)))) {
        KMR_INFO_SET(pair, unsafe_fencing, entry->unmet->text);
    }
}

/* Reduces the `entries` of all cases to those of `pair`. */
static void diagnose_pair(GPtrArray *pool, struct kmr_info_pair *pair,
                          struct entry *entries, size_t count)
{
    bool shared = kmr_ctl_pair_status_needs_fencing(pair);

    KMR_INFO_SET(pair, unmet, NULL);
    for (struct entry *entry = entries; entry < entries + count; entry++) {
        if (!kmr_ctl_condition_concerns(entry->unmet, pair->name, shared)) {
            entry->unmet = NULL;
        } else if (entry->part == KMR_CTL_CONDITION_PRECONDITION &&
                   counts(entry, pair)) {
            mark_unmet(pool, pair, entry);
        }
    }
    for (struct entry *plight = entries; plight < entries + count; plight++) {
        for (struct entry *cause = entries; plight->unmet && cause < plight;
             cause++) {
            if (cause->unmet && (cause->row->explains & plight->row->is)) {
                explain(pool, cause, plight);
            }
        }
    }
    for (struct entry *entry = entries; entry < entries + count; entry++) {
        if (entry->unmet && entry->rank != CAUSE && !counts(entry, pair)) {
            entry->unmet = NULL;
        }
    }
    KMR_INFO_SET(pair, diagnosis, sorted(pool, entries, count));
    KMR_INFO_SET(pair, verdict,
                 pair->diagnosis ? pair->diagnosis[0]->verdict : "ok");
}

/* ---- The cluster ---- */

struct kmr_info_unmet **kmr_ctl_root_cause_diagnose(
    struct kmr_info_status *status, const json_t *health, json_t *survey)
{
    KMR_CTL_FACTS_AUTO struct kmr_ctl_facts facts =
        kmr_ctl_condition_gather(kmr_ctl_condition_config_if_answering(),
                                 status, status->node, survey);
    g_autofree struct entry *all = NULL;
    g_autofree struct entry *worst = NULL;
    size_t count;

    facts.health = health;
    add_unknown_vms(&facts);
    for (int part = 0; part < KMR_CTL_CONDITION_PARTS; part++) {
        kmr_ctl_condition_evaluate(&facts, (enum kmr_ctl_condition_part)part);
    }
    count = kmr_info_count(facts.unmet);
    all = g_new0(struct entry, count + 1);
    worst = g_new0(struct entry, count + 1);
    for (size_t i = 0; i < count; i++) {
        all[i].unmet = facts.unmet[i];
        all[i].row =
            kmr_ctl_condition_table_find(facts.unmet[i]->id, &all[i].part);
        all[i].rank = rank_of(&all[i]);
    }
    KMR_INFO_EACH(pair, facts.pairs) {
        g_autofree struct entry *own =
            g_memdup2(all, (count + 1) * sizeof(*all));

        diagnose_pair(status->pool, pair, own, count);
        for (size_t i = 0; i < count; i++) {
            if (own[i].unmet && badness(own[i].unmet) > 0 &&
                (!worst[i].unmet || compare(&own[i], &worst[i]) < 0)) {
                worst[i] = own[i];
            }
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (all[i].part == KMR_CTL_CONDITION_LOCAL && !worst[i].unmet) {
            worst[i] = all[i];
        }
    }
    KMR_INFO_SET(status, diagnosis, sorted(status->pool, worst, count));
    for (size_t i = 0; i < count; i++) {
        all[i] = worst[i].unmet ? worst[i] : all[i];
    }
    return sorted(status->pool, all, count);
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
        if (kmr_ctl_condition_table_find(pair->diagnosis[0]->id, NULL)
                ->explains &
            kmr_ctl_condition_table_find(unmet->id, NULL)->is) {
            return pair->diagnosis[0];
        }
    }
    return NULL;
}

enum kmr_ctl_verdict kmr_ctl_root_cause_guest_verdict(
    const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(unmet, pair->diagnosis) {
        if (kmr_ctl_condition_table_find(unmet->id, NULL)->is) {
            return kmr_ctl_pair_status_verdict_parse(unmet->verdict);
        }
    }
    return *pair->unsafe_fencing ? KMR_CTL_WARNING : KMR_CTL_OK;
}
