/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sends verdicts to kemarid, and queues them until kemarid answers. */
#include "mce-monitor/report.h"

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/ipc_async.h"

struct entry {
    bool sent;
    uint64_t id;
    struct kmr_hw_verdict verdict;
};

struct kmr_report {
    struct kmr_ipc_async *ipc;
    kmr_report_sources_cb sources;
    kmr_report_connected_cb reconnected;
    void *user;
    struct entry queue[KMR_REPORT_QUEUE];
    unsigned count;
    uint64_t last_id, dropped;
    bool hello; /* A hello is due before the next verdict. */
    /* These are the IDs of the requests in flight, in order. A hello has 0. */
    uint64_t in_flight[KMR_IPC_ASYNC_PENDING_MAX];
    unsigned in_flight_count;
    /* These keep a message from being logged twice. */
    bool logged_refusal, logged_unreachable;
};

/* Sends a hello, which has the state of the sources and the node's health. */
static int send_hello(struct kmr_report *report)
{
    char sources[KMR_REPORT_SOURCES_MAX] = "sources=";
    const char *args[] = { "hardware", "hello", sources };

    report->sources(sources + strlen(sources),
                    sizeof(sources) - strlen(sources), report->user);
    return kmr_ipc_async_send(report->ipc, 3, args);
}

/*
 * Sends a verdict. Its `scope` is the node or a device, and `record_us` is the
 * time of the error that caused it.
 */
static int send_entry(struct kmr_report *report, const struct entry *entry)
{
    const struct kmr_hw_verdict *verdict = &entry->verdict;
    char scope[KMR_POLICY_SCOPE + 8], health[32], record[48], id[32];
    char reason[KMR_POLICY_REASON + 8];
    const char *args[] = {
        "hardware", "report", kmr_verdict_text(verdict->action),
        scope,      health,   record,
        id,         reason
    };

    snprintf(scope, sizeof(scope), "scope=%s", verdict->scope);
    snprintf(health, sizeof(health), "health=%s",
             kmr_color_text(verdict->health));
    snprintf(record, sizeof(record), "record-us=%llu",
             (unsigned long long)verdict->record_us);
    snprintf(id, sizeof(id), "id=%llu", (unsigned long long)entry->id);
    snprintf(reason, sizeof(reason), "reason=%s", verdict->reason);
    return kmr_ipc_async_send(report->ipc,
                              (int)(sizeof(args) / sizeof(args[0])), args);
}

/* Sends a due hello, then the unsent verdicts, until a send fails. */
static void flush(struct kmr_report *report)
{
    if (report->hello) {
        if (send_hello(report) != 0) {
            return;
        }
        report->hello = false;
        report->in_flight[report->in_flight_count++] = 0;
    }
    for (unsigned i = 0; i < report->count; i++) {
        if (!report->queue[i].sent) {
            if (send_entry(report, &report->queue[i]) != 0) {
                return;
            }
            report->queue[i].sent = true;
            report->in_flight[report->in_flight_count++] = report->queue[i].id;
        }
    }
}

static void drop(struct kmr_report *report, unsigned i)
{
    report->count--;
    memmove(&report->queue[i], &report->queue[i + 1],
            (report->count - i) * sizeof(report->queue[0]));
}

static void on_up(void *user)
{
    struct kmr_report *report = user;

    qb_log(LOG_NOTICE, "connected to kemarid");
    report->hello = true;
    report->in_flight_count = 0;
    report->logged_refusal = report->logged_unreachable = false;
    flush(report);
    report->reconnected(report->user);
}

static void on_down(void *user)
{
    struct kmr_report *report = user;

    qb_log(LOG_WARNING, "lost the connection to kemarid; queueing hardware "
                        "health reports");
    for (unsigned i = 0; i < report->count; i++) {
        report->queue[i].sent = false;
    }
    report->in_flight_count = 0;
}

/*
 * Replies arrive in order, so this one completes the oldest request in flight.
 * Its verdict leaves the queue even if kemarid has refused it.
 */
static void on_reply(int code, const char *error, void *user)
{
    struct kmr_report *report = user;
    uint64_t id;

    if (code != 0 && !report->logged_refusal) {
        qb_log(LOG_WARNING, "kemarid refused a report: %s", error);
        report->logged_refusal = true;
    }
    if (report->in_flight_count == 0) {
        return;
    }
    id = report->in_flight[0];
    report->in_flight_count--;
    memmove(&report->in_flight[0], &report->in_flight[1],
            report->in_flight_count * sizeof(report->in_flight[0]));
    for (unsigned i = 0; id != 0 && i < report->count; i++) {
        if (report->queue[i].id == id) {
            drop(report, i);
            break;
        }
    }
    flush(report);
}

struct kmr_report *kmr_report_start(kmr_report_sources_cb sources,
                                    kmr_report_connected_cb reconnected,
                                    void *user)
{
    static const struct kmr_ipc_async_ops ops = { on_up, on_down, on_reply };
    struct kmr_report *report = g_new0(struct kmr_report, 1);

    report->sources = sources;
    report->reconnected = reconnected;
    report->user = user;
    report->ipc = kmr_ipc_async_start(&ops, report);
    return report;
}

void kmr_report_stop(struct kmr_report *report)
{
    if (report) {
        kmr_ipc_async_stop(report->ipc);
        g_free(report);
    }
}

void kmr_report_send(struct kmr_report *report,
                     const struct kmr_hw_verdict *verdict)
{
    struct entry *entry;

    /* A full queue drops its oldest note, or else its oldest verdict. */
    if (report->count == KMR_REPORT_QUEUE) {
        unsigned victim = 0;

        for (unsigned i = 0; i < report->count; i++) {
            if (report->queue[i].verdict.action == KMR_VERDICT_NOTE) {
                victim = i;
                break;
            }
        }
        drop(report, victim);
        report->dropped++;
    }
    entry = &report->queue[report->count++];
    entry->sent = false;
    entry->id = ++report->last_id;
    entry->verdict = *verdict;
    flush(report);
    if (!entry->sent && !report->logged_unreachable && report->count == 1) {
        qb_log(LOG_NOTICE, "kemarid is not reachable; queueing hardware health "
                           "reports");
        report->logged_unreachable = true;
    }
}

void kmr_report_hello(struct kmr_report *report)
{
    report->hello = true;
    flush(report);
}

unsigned kmr_report_waiting(const struct kmr_report *report)
{
    return report->count;
}
