/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes node attributes and promotion scores with attrd_updater. */
#include "cluster/attr.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/loop.h"

#define RETRY_MIN_MS 500u
#define RETRY_MAX_MS 30000u
#define OUTPUT_MAX 1024
#define SCORE_PREFIX "master-"

enum phase {
    CLEAN,   /* The value is written. */
    DIRTY,   /* The value waits for a free child slot. */
    WRITING, /* A child is writing the value. */
    WAITING, /* The write is delayed or backing off. */
};

struct entry {
    struct kmr_attr *attr;
    char *name;
    char *value;  /* NULL deletes the attribute. */
    bool changed; /* A newer value arrived during WRITING. */
    enum phase phase;
    unsigned retry_ms; /* 0 until a write of this value fails */
    struct kmr_timer timer;
    struct kmr_child *child;
    char *lower_score; /* a lower score, delayed by KMR_ATTR_SETTLE_MS */
    struct kmr_timer settle;
};

struct kmr_attr {
    const char *updater;
    GQueue entries;      /* oldest first */
    unsigned running;    /* the number of children */
    unsigned timeout_ms; /* of the next child */
};

static void start_writes(struct kmr_attr *attr);

static void write_now(void *data)
{
    struct entry *entry = data;

    entry->phase = DIRTY;
    start_writes(entry->attr);
}

static void delay_write(struct entry *entry, unsigned ms)
{
    entry->phase = WAITING;
    kmr_timer_start(&entry->timer, ms, write_now, entry);
}

/* Schedules a retry. Failures are normal: kemarid starts before Pacemaker. */
static void back_off(struct entry *entry, const char *why)
{
    if (entry->retry_ms == 0) {
        qb_log(LOG_INFO, "cannot write node attribute %s, will retry: %.*s",
               entry->name, (int)strcspn(why, "\n"), why);
    }
    entry->retry_ms = CLAMP(2 * entry->retry_ms, RETRY_MIN_MS, RETRY_MAX_MS);
    delay_write(entry, entry->retry_ms);
}

/* Adapts the timeout to the node's speed. On a starved node, killing and
 * restarting children would only add to the load. */
static void adapt_timeout(struct kmr_attr *attr,
                          const struct kmr_child_result *res)
{
    /* Allow four times the last duration, but shrink by at most half. */
    attr->timeout_ms =
        CLAMP(MAX(4 * (uint64_t)res->took_ms, attr->timeout_ms / 2),
              KMR_ATTR_TIMEOUT_MS, KMR_ATTR_TIMEOUT_MAX_MS);
}

static void on_written(const struct kmr_child_result *res, void *user)
{
    struct entry *entry = user;

    entry->child = NULL;
    entry->attr->running--;
    adapt_timeout(entry->attr, res);
    if (entry->changed) {
        entry->changed = false;
        entry->phase = DIRTY; /* The written value is already stale. */
    } else if (res->end != KMR_CHILD_EXITED || res->code != 0) {
        back_off(entry, res->end == KMR_CHILD_TIMEOUT ? "timed out" : res->err);
    } else {
        entry->phase = CLEAN;
        entry->retry_ms = 0;
    }
    start_writes(entry->attr);
}

static void start_write(struct entry *entry)
{
    /* The form --option=value allows a value that begins with a dash. */
    g_autofree char *name = g_strconcat("--name=", entry->name, NULL);
    g_autofree char *value = g_strconcat("--update=", entry->value, NULL);
    const char *argv[] = { entry->attr->updater, name,
                           entry->value ? value : "--delete", NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = entry->attr->timeout_ms,
                                   .out_max = OUTPUT_MAX };
    int err = kmr_child_start(&spec, on_written, entry, &entry->child);

    if (err) {
        back_off(entry, strerror(-err));
    } else {
        entry->phase = WRITING;
        entry->attr->running++;
    }
}

static void start_dirty(struct kmr_attr *attr, const char *prefix)
{
    for (GList *at = attr->entries.head; at; at = at->next) {
        struct entry *entry = at->data;

        if (entry->phase == DIRTY && attr->running < KMR_ATTR_CHILDREN &&
            g_str_has_prefix(entry->name, prefix)) {
            start_write(entry);
        }
    }
}

/* Starts pending writes. Scores come first, because no VM boots without one. */
static void start_writes(struct kmr_attr *attr)
{
    start_dirty(attr, SCORE_PREFIX);
    start_dirty(attr, "");
}

struct kmr_attr *kmr_attr_new(const char *updater)
{
    struct kmr_attr attr = { .updater = updater,
                             .timeout_ms = KMR_ATTR_TIMEOUT_MS };

    return g_memdup2(&attr, sizeof(attr));
}

static void free_entry(void *data)
{
    struct entry *entry = data;

    kmr_child_cancel(entry->child);
    kmr_timer_stop(&entry->timer);
    kmr_timer_stop(&entry->settle);
    g_free(entry->name);
    g_free(entry->value);
    g_free(entry->lower_score);
    g_free(entry);
}

void kmr_attr_free(struct kmr_attr *attr)
{
    g_queue_clear_full(&attr->entries, free_entry);
    g_free(attr);
}

/*
 * Frees the oldest entry of a deleted attribute. Returns false if none exists.
 */
static bool evict_deleted(struct kmr_attr *attr)
{
    for (GList *at = attr->entries.head; at; at = at->next) {
        struct entry *entry = at->data;

        if (entry->phase == CLEAN && !entry->value) {
            g_queue_delete_link(&attr->entries, at);
            free_entry(entry);
            return true;
        }
    }
    return false;
}

/* Attribute names are limited to the characters of the CIB's ids. */
static bool is_valid_name(const char *name)
{
    size_t len = strlen(name);

    return len > 0 && len <= KMR_ATTR_NAME_MAX && name[0] != '-' &&
           strspn(name, G_CSET_A_2_Z G_CSET_a_2_z G_CSET_DIGITS "._-#:") == len;
}

static bool is_valid_value(const char *value)
{
    for (const char *at = value; *at; at++) {
        if (g_ascii_iscntrl(*at)) {
            return false;
        }
    }
    return strlen(value) <= KMR_ATTR_VALUE_MAX;
}

static struct entry *find(struct kmr_attr *attr, const char *name)
{
    for (GList *at = attr->entries.head; at; at = at->next) {
        if (strcmp(((struct entry *)at->data)->name, name) == 0) {
            return at->data;
        }
    }
    return NULL;
}

static void make_dirty(struct entry *entry)
{
    kmr_timer_stop(&entry->timer);
    entry->retry_ms = 0;
    if (entry->phase == WRITING) {
        entry->changed = true;
    } else {
        entry->phase = DIRTY;
    }
}

/* Records a new value, and schedules its write. `wait_ms` may delay it. */
static int set(struct kmr_attr *attr, const char *name, const char *value,
               unsigned wait_ms)
{
    struct entry *entry = find(attr, name);
    bool delayed;

    if (!is_valid_name(name) || (value && !is_valid_value(value))) {
        return -EINVAL;
    }
    if (entry) {
        /* This value replaces a delayed lower score. */
        kmr_timer_stop(&entry->settle);
        if (g_strcmp0(entry->value, value) == 0) {
            return 0; /* The value is already written or queued. */
        }
    } else if (attr->entries.length < KMR_ATTR_NAMES_MAX ||
               evict_deleted(attr)) {
        /* There is room, if only because an entry was just evicted. */
        entry = g_new0(struct entry, 1);
        entry->attr = attr;
        entry->name = g_strdup(name);
        g_queue_push_tail(&attr->entries, entry);
    } else {
        return -ENOBUFS;
    }
    g_free(entry->value);
    entry->value = g_strdup(value);
    if (wait_ms != 0 && entry->phase == WAITING && entry->retry_ms == 0) {
        return 0; /* The delay counts from the first change. */
    }
    /* A write that is already queued or running is not delayed again. */
    delayed =
        wait_ms != 0 && (entry->phase == CLEAN || entry->phase == WAITING);
    make_dirty(entry);
    if (delayed) {
        delay_write(entry, wait_ms);
    }
    start_writes(attr);
    return 0;
}

int kmr_attr_set(struct kmr_attr *attr, const char *name, const char *value)
{
    return set(attr, name, value, 0);
}

int kmr_attr_set_later(struct kmr_attr *attr, const char *name,
                       const char *value)
{
    return set(attr, name, value, KMR_ATTR_LATER_MS);
}

static void on_score_settled(void *data)
{
    struct entry *entry = data;

    kmr_attr_set(entry->attr, entry->name, entry->lower_score);
}

static char *score_name(const char *resource)
{
    return g_strconcat(SCORE_PREFIX, resource, NULL);
}

static char *score_value(int32_t score)
{
    return score == KMR_ATTR_SCORE_NONE ? NULL : g_strdup_printf("%d", score);
}

int kmr_attr_set_score(struct kmr_attr *attr, const char *resource,
                       int32_t score)
{
    g_autofree char *name = score_name(resource);
    g_autofree char *value = score_value(score);
    struct entry *entry = find(attr, name);

    /* Only the loss of a chance to be promoted waits for KMR_ATTR_SETTLE_MS. */
    if (!entry || !entry->value || atoi(entry->value) < 0 ||
        (value && score >= atoi(entry->value))) {
        return kmr_attr_set(attr, name, value);
    }
    g_free(entry->lower_score);
    entry->lower_score = g_steal_pointer(&value);
    /* Do not restart a running timer. */
    if (!entry->settle.due_ms) {
        kmr_timer_start(&entry->settle, KMR_ATTR_SETTLE_MS, on_score_settled,
                        entry);
    }
    return 0;
}

bool kmr_attr_score_is_pending(struct kmr_attr *attr, const char *resource,
                               int32_t score)
{
    g_autofree char *name = score_name(resource);
    g_autofree char *value = score_value(score);
    const struct entry *entry = find(attr, name);

    return !entry ||
           (entry->retry_ms == 0 &&
            (entry->phase != CLEAN || g_strcmp0(entry->value, value) != 0));
}

bool kmr_attr_is_idle(const struct kmr_attr *attr)
{
    for (GList *at = attr->entries.head; at; at = at->next) {
        const struct entry *entry = at->data;

        if (entry->phase != CLEAN || entry->settle.due_ms) {
            return false;
        }
    }
    return true;
}

void kmr_attr_rewrite(struct kmr_attr *attr)
{
    for (GList *at = attr->entries.head; at; at = at->next) {
        make_dirty(at->data);
    }
    start_writes(attr);
}
