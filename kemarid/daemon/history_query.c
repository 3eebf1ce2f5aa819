/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads pages of the history for kemarictl. See history_query.h. */
#include "daemon/history_query.h"

#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/child.h"
#include "common/job.h"
#include "core/text.h"
#include "daemon/history.h"
#include "state/history_line.h"
#include "state/history_store.h"

#define HUNG_MS 2000u
#define TIME_MAX_US (UINT64_C(1) << 54)

G_STATIC_ASSERT(KMR_HISTORY_PAGE_BYTES_MAX + 8192 < KMR_IPC_MAX);

enum source { DISK, MEMORY, SOURCES };

struct request {
    struct kmr_ipc_client *client;
    struct kmr_history_query query;
};

struct search {
    const char *directory;
    struct kmr_history_query query;
    GArray *entries;
    char *page;
};

/* The requests are served in order, and are as many as the clients at most. */
struct kmr_history_queries {
    GQueue requests;
    struct kmr_job *jobs[SOURCES];
    enum source serving; /* for the first request; SOURCES if none does */
    struct kmr_timer timer;
};

static void clear_search(void *data)
{
    struct search *search = data;

    g_clear_pointer(&search->entries, g_array_unref);
    g_clear_pointer(&search->page, g_free);
}

static void run_search(void *data)
{
    struct search *search = data;
    g_autoptr(GString) unsaved = g_string_new(NULL);

    setpriority(PRIO_PROCESS, (id_t)gettid(), KMR_CHILD_NICE);
    kmr_history_format(unsaved, search->entries);
    search->page =
        kmr_history_store_query(search->directory, unsaved, &search->query);
}

static void answer(struct kmr_history_queries *queries, int code,
                   const char *page, const char *error)
{
    g_autofree struct request *request = g_queue_pop_head(&queries->requests);

    kmr_ipc_reply(request->client, code, page, error);
    kmr_timer_stop(&queries->timer);
    queries->serving = SOURCES;
}

static void serve(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_history_queries *queries = daemon->history_queries;
    const struct request *request = g_queue_peek_head(&queries->requests);
    enum source source = kmr_job_data(queries->jobs[DISK]) ? DISK : MEMORY;
    struct search *search = kmr_job_data(queries->jobs[source]);

    if (!request) {
        return;
    }
    /* If the disk's thread is still busy then, the memory takes its place. */
    kmr_timer_start(&queries->timer, HUNG_MS, serve, daemon);
    if (search) {
        clear_search(search);
        search->directory = source == DISK ? KMR_HISTORY_DIR : NULL;
        search->query = request->query;
        search->entries = kmr_history_copy_recent(daemon, source == MEMORY);
        queries->serving = source;
        kmr_job_start(queries->jobs[source]);
    }
}

static void on_searched(void *owner, void *unused)
{
    struct kmr_daemon *daemon = owner;
    struct kmr_history_queries *queries = daemon->history_queries;
    struct search *search = queries && queries->serving != SOURCES
                                ? kmr_job_data(queries->jobs[queries->serving])
                                : NULL;

    (void)unused;
    if (search && search->page) {
        answer(queries, 0, search->page,
               search->directory ? ""
                                 : KMR_HISTORY_DIR
                   " does not respond, so "
                   "earlier events are missing");
        clear_search(search);
        serve(daemon);
    }
}

static struct kmr_history_queries *get_queries(struct kmr_daemon *daemon)
{
    static const struct kmr_job_ops ops = { run_search, clear_search,
                                            on_searched };

    if (!daemon->history_queries) {
        daemon->history_queries = g_new0(struct kmr_history_queries, 1);
        daemon->history_queries->serving = SOURCES;
        for (int i = 0; i < SOURCES; i++) {
            daemon->history_queries->jobs[i] =
                kmr_job_new(&ops, sizeof(struct search), daemon);
        }
    }
    return daemon->history_queries;
}

void kmr_history_query_request(struct kmr_daemon *daemon,
                               struct kmr_ipc_client *client,
                               const char *const *argv)
{
    struct kmr_history_queries *queries = get_queries(daemon);
    struct request request = { .client = client };
    guint64 since_us, before_us, limit;

    if (!g_ascii_string_to_unsigned(argv[2], 10, 0, TIME_MAX_US, &since_us,
                                    NULL) ||
        !g_ascii_string_to_unsigned(argv[3], 10, 0, TIME_MAX_US, &before_us,
                                    NULL) ||
        !g_ascii_string_to_unsigned(argv[4], 10, 1, KMR_HISTORY_PAGE_MAX,
                                    &limit, NULL)) {
        kmr_ipc_reply(client, 2, "",
                      "usage: history VM CLASSES SINCE_US BEFORE_US LIMIT");
        return;
    }
    request.query = (struct kmr_history_query){
        .since_us = since_us,
        .before_us = before_us ? before_us : TIME_MAX_US,
        .lasting = strchr(argv[1], 'l') != NULL,
        .details = strchr(argv[1], 'd') != NULL,
        .nodes = strchr(argv[1], 'n') != NULL,
        .old_subjects = strchr(argv[1], 'o') != NULL,
        .states = strchr(argv[1], 's') != NULL,
        .limit = (unsigned)limit,
    };
    kmr_text_set(request.query.vm, sizeof(request.query.vm), argv[0]);
    g_queue_push_tail(&queries->requests, g_memdup2(&request, sizeof(request)));
    if (queries->requests.length == 1) {
        serve(daemon);
    }
}

void kmr_history_query_stop(struct kmr_daemon *daemon)
{
    g_autofree struct kmr_history_queries *queries =
        g_steal_pointer(&daemon->history_queries);

    while (queries && queries->requests.length > 0) {
        answer(queries, 1, "", "kemarid is stopping");
    }
    for (int i = 0; queries && i < SOURCES; i++) {
        kmr_job_free(queries->jobs[i]);
    }
}
