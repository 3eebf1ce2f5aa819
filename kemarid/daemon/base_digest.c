/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file runs `kemarictl digest`, and keeps its results. */
#include "daemon/base_digest.h"

#include <inttypes.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/child.h"

#define RESULTS_MAX 4096 /* kemarictl has them in a file, too. */

struct kmr_base_digests {
    GHashTable *results; /* by the stamp in hexadecimal */
    unsigned serial;
    struct kmr_child *child;
    char *stamp; /* the child's, or NULL */
};

static void on_hashed(const struct kmr_child_result *result, void *user)
{
    struct kmr_base_digests *digests = user;
    bool ok = result->end == KMR_CHILD_EXITED && result->code == 0;

    if (!ok) {
        qb_log(LOG_INFO, "cannot hash a base image: %s",
               result->err[0] ? result->err : "it takes too long");
    }
    if (g_hash_table_size(digests->results) >= RESULTS_MAX) {
        g_hash_table_remove_all(digests->results);
    }
    g_hash_table_insert(digests->results, g_steal_pointer(&digests->stamp),
                        g_strdup(ok ? result->out : ""));
    digests->child = NULL;
    digests->serial++;
}

const char *kmr_base_digest_get(struct kmr_daemon *daemon, const char *path,
                                uint64_t stamp)
{
    g_autofree char *key = g_strdup_printf("%" PRIx64, stamp);
    const char *argv[] = { "kemarictl", "digest", path, key, NULL };
    const struct kmr_child_spec spec = { .argv = argv,
                                         .timeout_ms =
                                             KMR_CHILD_DEADLINE_MAX_MS,
                                         .out_max = KMR_CHILD_OUTPUT_MAX };
    struct kmr_base_digests *digests = daemon->base_digests;
    const char *digest;

    if (!digests) {
        digests = daemon->base_digests = g_new0(struct kmr_base_digests, 1);
        digests->results =
            g_hash_table_new_full(g_str_hash, g_str_equal, g_free, g_free);
    }
    digest = g_hash_table_lookup(digests->results, key);
    if (!digest && !digests->stamp &&
        kmr_child_start(&spec, on_hashed, digests, &digests->child) == 0) {
        digests->stamp = g_steal_pointer(&key);
    }
    return digest;
}

unsigned kmr_base_digest_serial(const struct kmr_daemon *daemon)
{
    return daemon->base_digests ? daemon->base_digests->serial : 0;
}

void kmr_base_digest_stop(struct kmr_daemon *daemon)
{
    g_autofree struct kmr_base_digests *digests =
        g_steal_pointer(&daemon->base_digests);

    if (digests) {
        kmr_child_cancel(digests->child);
        g_hash_table_unref(digests->results);
        g_free(digests->stamp);
    }
}
