/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Maintains the policy's tables of error sources, and their leaky buckets.
 *
 * A source is a component that has reported errors, such as a DIMM or a disk.
 * Each error adds to its bucket, which drains at the rate of its threshold.
 * From the level, policy.c derives the source's color: green, yellow or red
 * (policy.h).
 */
#include "mce-monitor/policy_priv.h"

#include <stdio.h>
#include <string.h>

void kmr_policy_set_health(struct kmr_policy *policy,
                           struct kmr_policy_source *source,
                           enum kmr_color health)
{
    policy->reds -= source->health == KMR_COLOR_RED;
    policy->yellows -= source->health == KMR_COLOR_YELLOW;
    source->health = health;
    policy->reds += health == KMR_COLOR_RED;
    policy->yellows += health == KMR_COLOR_YELLOW;
}

const struct kmr_rate *kmr_policy_rate(const struct kmr_policy *policy,
                                       const struct kmr_policy_source *source)
{
    const struct kmr_health_limits *limits = &policy->limits;
    bool uncorrected = source->uncorrected;

    /* A deferred error is uncorrected, but its data has not been used yet. */
    switch (source->kind) {
    case KMR_HW_K_DIMM:
        return uncorrected ? &limits->deferred : &limits->dimm;
    case KMR_HW_K_CHANNEL:
        return uncorrected ? &limits->deferred : &limits->channel;
    case KMR_HW_K_BANK:
        return uncorrected ? &limits->deferred : &limits->bank;
    case KMR_HW_K_MEMORY:
        return &limits->deferred;
    case KMR_HW_K_PAGE:
        return &limits->page;
    case KMR_HW_K_PCI:
        return uncorrected ? &limits->pci_nonfatal : &limits->pci;
    case KMR_HW_K_DISK:
        return &limits->disk;
    case KMR_HW_K_LINK:
        return &limits->flaps;
    case KMR_HW_K_LOST:
    case KMR_HW_K_UNKNOWN:
    case KMR_HW_KIND_COUNT:
        break;
    }
    return &limits->unknown;
}

double kmr_policy_fill_at(const struct kmr_policy_source *source,
                          const struct kmr_rate *rate, uint64_t now_us)
{
    double leaked = (double)(now_us - source->fill_us) * rate->count /
                    (double)rate->period_us;

    return source->fill > leaked ? source->fill - leaked : 0;
}

void kmr_policy_fill(const struct kmr_policy *policy,
                     struct kmr_policy_source *source, uint32_t errors)
{
    const struct kmr_rate *rate = kmr_policy_rate(policy, source);

    source->fill = kmr_policy_fill_at(source, rate, policy->now_us) + errors;
    if (source->fill > rate->count) {
        /* The cap lets a source recover after an error storm. */
        source->fill = rate->count;
    }
    source->fill_us = policy->now_us;
    source->last_us = policy->now_us;
    source->errors += errors;
}

static struct kmr_policy_source *table_of(struct kmr_policy *policy,
                                          enum kmr_hw_kind kind,
                                          unsigned *ret_count)
{
    if (kind == KMR_HW_K_PAGE) {
        *ret_count = KMR_POLICY_PAGES;
        return policy->pages;
    }
    *ret_count = KMR_POLICY_SOURCES;
    return policy->sources;
}

static bool matches(const struct kmr_policy_source *source,
                    enum kmr_hw_kind kind, bool uncorrected, uint64_t key)
{
    return source->used && source->key == key && source->kind == kind &&
           source->uncorrected == uncorrected;
}

/*
 * Returns a source's slot in the index cache, by Fibonacci hashing (Knuth,
 * TAOCP volume 3, section 6.4). An error storm comes from few sources, so the
 * cache nearly always hits.
 */
static uint8_t *hint_of(struct kmr_policy *policy, enum kmr_hw_kind kind,
                        uint64_t key)
{
    uint64_t mixed =
        (key ^ (uint64_t)kind << 56) * UINT64_C(0x9e3779b97f4a7c15);

    return &policy->hints[mixed >> 56];
}

struct kmr_policy_source *kmr_policy_find(struct kmr_policy *policy,
                                          enum kmr_hw_kind kind,
                                          bool uncorrected, uint64_t key)
{
    unsigned count;
    struct kmr_policy_source *table = table_of(policy, kind, &count);
    uint8_t *hint = hint_of(policy, kind, key);

    if (matches(&table[*hint], kind, uncorrected, key)) {
        return &table[*hint];
    }
    for (unsigned i = 0; i < count && table[i].used; i++) {
        if (matches(&table[i], kind, uncorrected, key)) {
            *hint = (uint8_t)i;
            return &table[i];
        }
    }
    return NULL;
}

/*
 * Returns a free slot, or else the source to evict. That is the one with the
 * best color, then the emptiest bucket, then the oldest error.
 */
static struct kmr_policy_source *choose_slot(struct kmr_policy *policy,
                                             struct kmr_policy_source *table,
                                             unsigned count)
{
    struct kmr_policy_source *best = NULL;
    double least = 0;

    for (unsigned i = 0; i < count; i++) {
        struct kmr_policy_source *source = &table[i];
        double fill;

        if (!source->used) {
            return source;
        }
        if (source->down) {
            /* No further record would report that this link is down. */
            continue;
        }
        fill = kmr_policy_fill_at(source, kmr_policy_rate(policy, source),
                                  policy->now_us);
        if (!best || source->health < best->health ||
            (source->health == best->health &&
             (fill < least ||
              (fill == least && source->last_us < best->last_us)))) {
            best = source;
            least = fill;
        }
    }
    policy->evicted++;
    return best ? best : &table[0];
}

struct kmr_policy_source *kmr_policy_add(struct kmr_policy *policy,
                                         enum kmr_hw_kind kind,
                                         bool uncorrected, uint64_t key)
{
    unsigned count;
    struct kmr_policy_source *table = table_of(policy, kind, &count);
    struct kmr_policy_source *source = choose_slot(policy, table, count);
    /* The new source inherits the color, so an eviction never hides a fault. */
    enum kmr_color health = source->used ? source->health : KMR_COLOR_GREEN;

    memset(source, 0, sizeof(*source));
    source->used = true;
    source->kind = kind;
    source->uncorrected = uncorrected;
    source->key = key;
    source->health = health;
    source->fill_us = policy->now_us;
    source->last_us = policy->now_us;
    return source;
}

void kmr_policy_describe(const struct kmr_policy *policy, char *ret_text,
                         size_t size)
{
    unsigned listed = 0;

    ret_text[0] = '\0';
    for (int health = KMR_COLOR_RED; health > KMR_COLOR_GREEN; health--) {
        for (unsigned i = 0; i < KMR_POLICY_SOURCES + KMR_POLICY_PAGES; i++) {
            const struct kmr_policy_source *source =
                i < KMR_POLICY_SOURCES ? &policy->sources[i]
                                       : &policy->pages[i - KMR_POLICY_SOURCES];
            size_t used = strlen(ret_text);

            if (!source->used || (int)source->health != health ||
                ++listed > 3) {
                continue;
            }
            snprintf(ret_text + used, size - used, "%s%s%s%s %s",
                     used ? ", " : "", kmr_hw_kind_text(source->kind),
                     source->name[0] ? " " : "", source->name,
                     kmr_color_text(source->health));
        }
    }
}
