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
    CLEAN,   /* written */
    DIRTY,   /* waits for a child */
    WRITING, /* a child is at it */
    WAITING, /* it failed, or is in no hurry: the timer makes it dirty */
};

struct entry {
    struct kmr_attr *attr;
    char *name;
    char *value;  /* NULL: to be removed */
    bool changed; /* a newer value came while WRITING */
    enum phase phase;
    unsigned retry_ms; /* 0: this value has not failed */
    struct kmr_timer timer;
    struct kmr_child *child;
    char *lower; /* a score that waits for `settle`: see attr.h */
    struct kmr_timer settle;
};

struct kmr_attr {
    const char *updater;
    GQueue entries; /* in order of appearance: fair */
    unsigned running;
    unsigned timeout_ms; /* of the next child */
};

static void pump(struct kmr_attr *attr);

static void write_now(void *data)
{
    struct entry *e = data;

    e->phase = DIRTY;
    pump(e->attr);
}

static void wait_for(struct entry *e, unsigned ms)
{
    e->phase = WAITING;
    kmr_timer_start(&e->timer, ms, write_now, e);
}

/* Not an error: kemarid starts before Pacemaker. */
static void back_off(struct entry *e, const char *why)
{
    if (e->retry_ms == 0) {
        qb_log(LOG_INFO, "attribute %s is not written yet: %.*s", e->name,
               (int)strcspn(why, "\n"), why);
    }
    e->retry_ms = CLAMP(2 * e->retry_ms, RETRY_MIN_MS, RETRY_MAX_MS);
    wait_for(e, e->retry_ms);
}

/* A child that is killed on a starved node has only added to the load. */
static void adapt_timeout(struct kmr_attr *attr,
                          const struct kmr_child_result *res)
{
    attr->timeout_ms =
        CLAMP(MAX(4 * (uint64_t)res->took_ms, attr->timeout_ms / 2),
              KMR_ATTR_TIMEOUT_MS, KMR_ATTR_TIMEOUT_MAX_MS);
}

static void written(const struct kmr_child_result *res, void *user)
{
    struct entry *e = user;

    e->child = NULL;
    e->attr->running--;
    adapt_timeout(e->attr, res);
    if (e->changed) {
        e->changed = false;
        e->phase = DIRTY; /* what was written is old news */
    } else if (res->end != KMR_CHILD_EXITED || res->code != 0) {
        back_off(e, res->end == KMR_CHILD_TIMEOUT ? "no answer" : res->err);
    } else {
        e->phase = CLEAN;
        e->retry_ms = 0;
    }
    pump(e->attr);
}

static void start(struct entry *e)
{
    /* one word each: a value may begin with a dash */
    g_autofree char *name = g_strconcat("--name=", e->name, NULL);
    g_autofree char *value = g_strconcat("--update=", e->value, NULL);
    const char *argv[] = { e->attr->updater, name,
                           e->value ? value : "--delete", NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = e->attr->timeout_ms,
                                   .out_max = OUTPUT_MAX };
    int err = kmr_child_start(&spec, written, e, &e->child);

    if (err) {
        back_off(e, strerror(-err));
    } else {
        e->phase = WRITING;
        e->attr->running++;
    }
}

static void start_dirty(struct kmr_attr *attr, const char *prefix)
{
    for (GList *at = attr->entries.head; at; at = at->next) {
        struct entry *e = at->data;

        if (e->phase == DIRTY && attr->running < KMR_ATTR_CHILDREN &&
            g_str_has_prefix(e->name, prefix)) {
            start(e);
        }
    }
}

/* Scores come first, because no VM boots without one. */
static void pump(struct kmr_attr *attr)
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
    struct entry *e = data;

    kmr_child_cancel(e->child);
    kmr_timer_stop(&e->timer);
    kmr_timer_stop(&e->settle);
    g_free(e->name);
    g_free(e->value);
    g_free(e->lower);
    g_free(e);
}

void kmr_attr_free(struct kmr_attr *attr)
{
    g_queue_clear_full(&attr->entries, free_entry);
    g_free(attr);
}

/* Forgets the oldest attribute that has been removed. False: there is none. */
static bool make_room(struct kmr_attr *attr)
{
    for (GList *at = attr->entries.head; at; at = at->next) {
        struct entry *e = at->data;

        if (e->phase == CLEAN && !e->value) {
            g_queue_delete_link(&attr->entries, at);
            free_entry(e);
            return true;
        }
    }
    return false;
}

/* As an XML id is. */
static bool name_ok(const char *name)
{
    size_t len = strlen(name);

    return len > 0 && len <= KMR_ATTR_NAME_MAX && name[0] != '-' &&
           strspn(name, G_CSET_A_2_Z G_CSET_a_2_z G_CSET_DIGITS "._-#:") == len;
}

static bool value_ok(const char *value)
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

static void make_dirty(struct entry *e)
{
    kmr_timer_stop(&e->timer);
    e->retry_ms = 0;
    if (e->phase == WRITING) {
        e->changed = true;
    } else {
        e->phase = DIRTY;
    }
}

static int set(struct kmr_attr *attr, const char *name, const char *value,
               unsigned wait_ms)
{
    struct entry *e = find(attr, name);
    bool waits;

    if (!name_ok(name) || (value && !value_ok(value))) {
        return -EINVAL;
    }
    if (e) {
        kmr_timer_stop(&e->settle); /* overtaken */
        if (g_strcmp0(e->value, value) == 0) {
            return 0; /* it is that, or is about to be */
        }
    } else if (attr->entries.length < KMR_ATTR_NAMES_MAX || make_room(attr)) {
        e = g_new0(struct entry, 1);
        e->attr = attr;
        e->name = g_strdup(name);
        g_queue_push_tail(&attr->entries, e);
    } else {
        return -ENOBUFS;
    }
    g_free(e->value);
    e->value = g_strdup(value);
    if (wait_ms != 0 && e->phase == WAITING && e->retry_ms == 0) {
        return 0; /* since the first change: this one goes with it */
    }
    waits = wait_ms != 0 && (e->phase == CLEAN || e->phase == WAITING);
    make_dirty(e);
    if (waits) {
        wait_for(e, wait_ms);
    }
    pump(attr);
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

static void settled(void *data)
{
    struct entry *e = data;

    kmr_attr_set(e->attr, e->name, e->lower);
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
    struct entry *e = find(attr, name);

    if (!e || !e->value || (value && score >= atoi(e->value))) {
        return kmr_attr_set(attr, name, value);
    }
    g_free(e->lower);
    e->lower = g_steal_pointer(&value);
    if (!e->settle.due_ms) {
        kmr_timer_start(&e->settle, KMR_ATTR_SETTLE_MS, settled, e);
    }
    return 0;
}

bool kmr_attr_score_is_pending(struct kmr_attr *attr, const char *resource,
                               int32_t score)
{
    g_autofree char *name = score_name(resource);
    g_autofree char *value = score_value(score);
    const struct entry *e = find(attr, name);

    return !e || (e->retry_ms == 0 &&
                  (e->phase != CLEAN || g_strcmp0(e->value, value) != 0));
}

bool kmr_attr_is_idle(const struct kmr_attr *attr)
{
    for (GList *at = attr->entries.head; at; at = at->next) {
        const struct entry *e = at->data;

        if (e->phase != CLEAN || e->settle.due_ms) {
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
    pump(attr);
}
