/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file runs `kemarictl digest`, and keeps its results. */
#include "daemon/base_digest.h"

#include <inttypes.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/child.h"
#include "common/clock.h"
#include "common/format.h"
#include "common/loop.h"

#define CACHE_FILE KMR_STATE_DIR "/base-digests"
#define FORMAT_VERSION 1
#define RESULTS_MAX 8192 /* kemarictl has half as many in its file. */
/* A large image must not hold up all others. */
#define WORKERS_MAX 4u
/* A child that hangs on storage may be unkillable, and the VMs need theirs. */
#define CHILDREN_MAX (KMR_CHILD_MAX / 4)
#define RETRY_MS 60000u
#define REVIEW_MS 10000u /* The callers ask every second. */

struct result {
    char *digest;       /* "" after a failure, and NULL before the first end */
    uint64_t failed_ms; /* of the first failure */
    uint64_t retry_ms;
    struct kmr_child *child;
    bool dismissed;      /* The child is killed, but has not exited. */
    bool wanted;         /* since the last review */
    uint64_t read_bytes; /* by the child, at the last review */
    struct kmr_base_digests *all;
};

struct kmr_base_digests {
    GHashTable *results; /* by the stamp in hexadecimal */
    unsigned serial;
    unsigned children;
    unsigned workers; /* the children that are not dismissed */
    bool crowded;     /* An image has had to wait since the last review. */
    struct kmr_timer review;
};

static void free_result(void *data)
{
    struct result *result = data;

    kmr_child_cancel(result->child);
    g_free(result->digest);
    g_free(result);
}

static struct result *add_result(struct kmr_base_digests *digests,
                                 const char *key)
{
    struct result *result = g_new0(struct result, 1);

    result->all = digests;
    g_hash_table_insert(digests->results, g_strdup(key), result);
    return result;
}

static gboolean is_idle(G_GNUC_UNUSED void *key, void *data,
                        G_GNUC_UNUSED void *unused)
{
    const struct result *result = data;

    return result->child == NULL;
}

static void on_hashed(const struct kmr_child_result *child, void *user)
{
    struct result *result = user;
    bool ok = child->end == KMR_CHILD_EXITED && child->code == 0;

    if (g_hash_table_size(result->all->results) >= RESULTS_MAX) {
        g_hash_table_foreach_remove(result->all->results, is_idle, NULL);
    }
    result->child = NULL;
    result->all->children--;
    result->all->workers -= !result->dismissed;
    /* That is no failure, which would exempt the image from the comparison. */
    if (result->dismissed && !ok) {
        return;
    }
    /* A bad sector near the end must not keep the disk busy. */
    result->retry_ms = kmr_now_ms() + RETRY_MS + 10 * (uint64_t)child->took_ms;
    if (!ok && result->digest) {
        return;
    }
    if (!ok) {
        qb_log(LOG_INFO, "cannot hash a read-only image: %s",
               child->err[0] ? child->err : "it takes too long");
        result->failed_ms = kmr_now_ms();
    }
    g_free(result->digest);
    result->digest = g_strchomp(g_strdup(ok ? child->out : ""));
    result->all->serial++;
}

/*
 * A hung child may have read for hours before an outage of its storage, so it
 * stays until another image needs its place.
 */
static void review_child(void *, void *data, void *)
{
    struct result *result = data;
    uint64_t before_bytes = result->read_bytes;
    bool hangs;

    if (!result->child || result->dismissed) {
        return;
    }
    result->read_bytes = kmr_child_read_bytes(result->child);
    hangs = before_bytes != 0 && result->read_bytes == before_bytes;
    if (!result->wanted || (hangs && result->all->crowded)) {
        kmr_child_kill(result->child);
        result->dismissed = true;
        result->retry_ms = result->wanted ? kmr_now_ms() + RETRY_MS : 0;
        result->all->workers--;
    }
    result->wanted = false;
}

static void on_review(void *data)
{
    struct kmr_base_digests *digests = data;

    g_hash_table_foreach(digests->results, review_child, nullptr);
    digests->crowded = false;
    if (digests->workers > 0) {
        kmr_timer_start(&digests->review, REVIEW_MS, on_review, digests);
    }
}

static void start_child(struct result *result, const char *path,
                        const char *key)
{
    const char *argv[] = { "kemarictl", "digest", path, key, NULL };
    const struct kmr_child_spec spec = { .argv = argv,
                                         .timeout_ms = KMR_CHILD_JOB_MAX_MS,
                                         .out_max = KMR_CHILD_OUTPUT_MAX };
    struct kmr_base_digests *digests = result->all;

    if (digests->workers >= WORKERS_MAX || digests->children >= CHILDREN_MAX) {
        digests->crowded = true;
        return;
    }
    if (kmr_child_start(&spec, on_hashed, result, &result->child) != 0) {
        return;
    }
    digests->children++;
    digests->workers++;
    result->dismissed = false;
    result->read_bytes = 0;
    if (digests->review.due_ms == 0) {
        kmr_timer_start(&digests->review, REVIEW_MS, on_review, digests);
    }
}

const char *kmr_base_digest_get(struct kmr_daemon *daemon, const char *path,
                                uint64_t stamp)
{
    g_autofree char *key = g_strdup_printf("%" PRIx64, stamp);
    struct kmr_base_digests *digests = daemon->base_digests;
    struct result *result = g_hash_table_lookup(digests->results, key);

    if (!result) {
        result = add_result(digests, key);
    }
    result->wanted = true;
    if ((!result->digest || !*result->digest) && !result->child &&
        kmr_now_ms() >= result->retry_ms) {
        start_child(result, path, key);
    }
    return result->digest;
}

GArray *kmr_base_digest_stamps(const struct kmr_daemon *daemon,
                               const char *digest)
{
    GArray *stamps = g_array_new(false, false, sizeof(uint64_t));
    GHashTableIter results;
    void *key, *value;

    g_hash_table_iter_init(&results, daemon->base_digests->results);
    while (*digest && g_hash_table_iter_next(&results, &key, &value)) {
        const struct result *result = value;
        uint64_t stamp = g_ascii_strtoull(key, NULL, 16);

        if (g_strcmp0(result->digest, digest) == 0) {
            g_array_append_val(stamps, stamp);
        }
    }
    return stamps;
}

uint64_t kmr_base_digest_failed_ms(const struct kmr_daemon *daemon,
                                   uint64_t stamp)
{
    g_autofree char *key = g_strdup_printf("%" PRIx64, stamp);
    const struct result *result =
        g_hash_table_lookup(daemon->base_digests->results, key);

    return result && result->failed_ms ? kmr_now_ms() - result->failed_ms : 0;
}

unsigned kmr_base_digest_serial(const struct kmr_daemon *daemon)
{
    return daemon->base_digests->serial;
}

/* With the stored digests, no boot waits for a child after a restart. */
void kmr_base_digest_start(struct kmr_daemon *daemon)
{
    struct kmr_base_digests *digests = g_new0(struct kmr_base_digests, 1);
    json_auto_t *cache = json_load_file(CACHE_FILE, 0, NULL);
    const char *key;
    json_t *digest;

    daemon->base_digests = digests;
    digests->results =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, free_result);
    if (kmr_format_check_json(CACHE_FILE, cache, FORMAT_VERSION, NULL) != 0) {
        return;
    }
    json_object_foreach(cache, key, digest) {
        if (json_is_string(digest)) {
            add_result(digests, key)->digest =
                g_strdup(json_string_value(digest));
        }
    }
}

void kmr_base_digest_stop(struct kmr_daemon *daemon)
{
    g_autofree struct kmr_base_digests *digests =
        g_steal_pointer(&daemon->base_digests);

    if (digests) {
        kmr_timer_stop(&digests->review);
        g_hash_table_unref(digests->results);
    }
}
