/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Fetches the history from kemarid, page by page. See history.h. */
#include "kemarictl/monitor/history.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/clock.h"
#include "common/ipc.h"
#include "kemarictl/monitor/incident.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"
#include "state/history_store.h"

#define REQUEST_WORDS 6
#define RECENT_EVENTS 700u
#define RECENT_DETAILS 300u
/* An incident that began this long before a time may have lasted until then. */
#define LEAD_US (UINT64_C(24) * 3600 * G_USEC_PER_SEC)
/*
 * If earlier events are left out, a handover may have lost its announcement,
 * and then looks like a failover. So each VM's first failover is dropped if it
 * begins this soon after the first event.
 */
#define CUT_S 20

void kmr_ctl_history_clear(struct kmr_ctl_history *history)
{
    g_clear_pointer(&history->events, g_array_unref);
    g_clear_pointer(&history->pages, g_ptr_array_unref);
    g_clear_pointer(&history->warning, g_free);
    g_clear_pointer(&history->session, kmr_ipc_close);
}

static int compare_events(const void *first, const void *second)
{
    const struct kmr_history_event *a = first, *b = second;

    return (a->time_us > b->time_us) - (a->time_us < b->time_us);
}

/*
 * Takes `page`, and adds its events. Pages go back in time, and each begins
 * with the `before_us` of the next one, or 0 if it is the last. Returns that.
 */
static uint64_t add_page(struct kmr_ctl_history *history, char *page)
{
    const char *cursor = page, *end = page + strlen(page);
    uint64_t before_us = strtoull(page, NULL, 10);
    struct kmr_history_event event;
    struct kmr_history_line line;

    g_ptr_array_add(history->pages, page);
    while (kmr_history_line_next(&cursor, end, &line)) {
        if (kmr_history_line_check(&line) == KMR_HISTORY_LINE_VALID) {
            kmr_history_line_split(&line, page + (line.text - page), &event);
            g_array_append_val(history->events, event);
        }
    }
    return before_us;
}

/* Gets a page, to free(), in the history's session with kemarid. */
static kmr_err fetch_page(struct kmr_ctl_history *history,
                          const char *const *request, char **ret_page)
{
    g_autofree char *page = NULL, *text = NULL;
    int code = 0;

    if (!history->session) {
        code = kmr_ipc_open(KMR_CTL_CLIENT_WAIT_MS, &history->session);
    }
    if (code == 0) {
        code = kmr_ipc_session_call(history->session, REQUEST_WORDS, request,
                                    KMR_CTL_CLIENT_WAIT_MS, &page, &text);
    }
    if (code != 0) {
        g_clear_pointer(&history->session, kmr_ipc_close);
        return kmr_ctl_fail(code, "%s",
                            code < 0 ? kmr_ctl_client_strerror(code) : text);
    }
    if (*text && !history->warning) {
        history->warning = g_steal_pointer(&text);
    }
    *ret_page = g_steal_pointer(&page);
    return 0;
}

kmr_err kmr_ctl_history_load(struct kmr_ctl_history *history, const char *vm,
                             const char *classes, uint64_t since_us,
                             unsigned limit)
{
    KMR_CTL_SCRATCH_SCOPE;
    uint64_t before_us = 0;

    if (!history->events) {
        history->events =
            g_array_new(false, false, sizeof(struct kmr_history_event));
        history->pages = g_ptr_array_new_with_free_func(free);
    }
    unsigned end = limit ? history->events->len + limit : G_MAXUINT;

    do {
        unsigned count = MIN(end - history->events->len, KMR_HISTORY_PAGE_MAX);
        const char *const request[REQUEST_WORDS] = {
            "history",
            vm,
            classes,
            kmr_ctl_text("%" PRIu64, since_us),
            kmr_ctl_text("%" PRIu64, before_us),
            kmr_ctl_text("%u", count),
        };
        char *page = NULL;

        TRY(fetch_page(history, request, &page));
        before_us = add_page(history, page);
    } while (before_us != 0 && history->events->len < end);
    history->has_more = before_us != 0;
    /* The sort is stable, so events of the same time keep kemarid's order. */
    g_array_sort(history->events, compare_events);
    return 0;
}

static const struct kmr_history_event *oldest(
    const struct kmr_ctl_history *history)
{
    return &g_array_index(history->events, struct kmr_history_event, 0);
}

/* Details are fetched apart, so that a flood of them hides no failover. */
static kmr_err load_recent(struct kmr_ctl_history *history, const char *vm)
{
    TRY(kmr_ctl_history_load(history, vm, "ln", 0, RECENT_EVENTS));
    bool has_more = history->has_more && history->events->len > 0;
    uint64_t since_us = has_more ? oldest(history)->time_us : 0;

    TRY(kmr_ctl_history_load(history, vm, "d", since_us, RECENT_DETAILS));
    history->has_more = has_more;
    return 0;
}

kmr_err kmr_ctl_history_incidents(struct kmr_ctl_history *history,
                                  const char *vm, uint64_t since_us,
                                  GPtrArray **ret_incidents)
{
    g_autoptr(GHashTable) seen = g_hash_table_new(g_str_hash, g_str_equal);

    if (since_us == 0) {
        TRY(load_recent(history, vm));
    } else {
        TRY(kmr_ctl_history_load(history, vm, "ldn",
                                 since_us - MIN(since_us, LEAD_US), 0));
    }
    double cut_s = history->has_more
                       ? kmr_ctl_incident_seconds(oldest(history)) + CUT_S
                       : 0;
    g_autoptr(GPtrArray) all =
        kmr_ctl_incident_group(history->events, kmr_wall_us());
    GPtrArray *wanted = g_ptr_array_new_with_free_func(g_free);

    for (unsigned i = 0; i < all->len; i++) {
        const struct kmr_incident *incident = all->pdata[i];
        /* See CUT_S. The insertion succeeds only once for each VM. */
        bool is_cut = incident->start_s < cut_s &&
                      incident->kind == KMR_INCIDENT_FAILOVER &&
                      g_hash_table_add(seen, (void *)(uintptr_t)incident->vm);

        if (!is_cut && incident->start_s >= (double)since_us / 1e6 &&
            (!*vm || strcmp(incident->vm, vm) == 0)) {
            g_ptr_array_add(wanted, g_steal_pointer(&all->pdata[i]));
        }
    }
    *ret_incidents = wanted;
    return 0;
}

json_t *kmr_ctl_history_recent_json(unsigned count)
{
    KMR_CTL_HISTORY_AUTO struct kmr_ctl_history history = { 0 };
    g_autoptr(GPtrArray) incidents = NULL;

    if (QUIETLY(kmr_ctl_history_incidents(&history, "", 0, &incidents)) != 0) {
        return NULL;
    }
    json_t *list = json_array();

    for (unsigned i = 0; i < incidents->len; i++) {
        if (incidents->len - i <= count) {
            json_array_append_new(list,
                                  kmr_ctl_incident_json(incidents->pdata[i]));
        }
    }
    return list;
}
