/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Fuzzes the history's lines, and what kemarictl derives from them. Each line
 * that begins with '#' gets a valid checksum, so that mutations get past it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/phase.h"
#include "core/text.h"
#include "kemarictl/monitor/availability.h"
#include "kemarictl/monitor/incident.h"
#include "kemarictl/monitor/notification.h"
#include "kemarictl/util/scratch.h"
#include "state/history_store.h"

#define NOW_US UINT64_C(1800000100000000)
#define ID_LEN 16

int LLVMFuzzerInitialize(int *argc, char ***argv);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static unsigned long event_count, incident_count, message_count;

static void check(bool ok, const char *what)
{
    if (!ok) {
        fprintf(stderr, "history: %s\n", what);
        abort();
    }
}

static void add_checksums(GString *text)
{
    const char *cursor = text->str;
    struct kmr_history_line line;
    char id[ID_LEN + 1];

    while (kmr_history_line_next(&cursor, text->str + text->len, &line)) {
        if (line.len > ID_LEN && line.text[0] == '#') {
            g_snprintf(id, sizeof(id), "%016" PRIx64,
                       kmr_fnv1a(KMR_FNV1A_INIT, line.text + ID_LEN + 1,
                                 line.len - ID_LEN - 1));
            g_string_overwrite(text, (size_t)(line.text - text->str), id);
        }
    }
}

static void derive(const GArray *events)
{
    KMR_CTL_SCRATCH_SCOPE;
    g_autoptr(GPtrArray) incidents = kmr_ctl_incident_group(events, NOW_US);
    g_autoptr(GPtrArray) periods = kmr_ctl_availability_periods(events);
    bool pending;
    json_auto_t *messages = kmr_ctl_notification_list(events, NOW_US, &pending);

    for (unsigned i = 0; i < incidents->len; i++) {
        json_auto_t *json = kmr_ctl_incident_json(incidents->pdata[i]);

        check(json != NULL, "an incident is not valid JSON");
    }
    for (unsigned i = 0; i < periods->len; i++) {
        const struct kmr_period *period = periods->pdata[i];

        check(period->end_us >= period->start_us,
              "a period ends before it begins");
    }
    event_count += events->len;
    incident_count += incidents->len;
    message_count += json_array_size(messages);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct kmr_history_query all = {
        .before_us = UINT64_MAX, .lasting = true, .details = true, .limit = 20
    };
    g_autoptr(GString) text =
        g_string_new_len((const char *)data, (gssize)size);
    g_autoptr(GArray) events =
        g_array_new(false, false, sizeof(struct kmr_history_event));
    g_autofree char *page = NULL;
    struct kmr_history_event event;
    struct kmr_history_line line;
    const char *cursor, *end;

    add_checksums(text);
    page = kmr_history_store_query(NULL, text, &all);
    cursor = strchr(page, '\n') + 1;
    end = page + strlen(page);
    while (kmr_history_line_next(&cursor, end, &line)) {
        check(kmr_history_line_check(&line) == KMR_HISTORY_LINE_VALID,
              "a page has a damaged line");
        kmr_history_line_split(&line, page + (line.text - page), &event);
        g_array_append_val(events, event);
    }
    derive(events);
    return 0;
}

static void add_line(GString *text, const char *vm, const char *node,
                     const char *from, const char *to, const char *object)
{
    g_string_append_printf(text,
                           "################\t1\t%" PRIu64
                           "\t%s\t%s\t0\t%s\t%s\t0\tx\t%s\n",
                           NOW_US - 100000000 + text->len * 50000, vm, node,
                           from, to, object);
}

/* Each seed has a failover, and then one more change of phase. */
static void write_seeds(const char *directory)
{
#define X(name, text, qemu, owner) text,
    static const char *const phases[] = { KMR_PHASES(X) };
#undef X

    for (int phase = 0; phase < KMR_PHASE_COUNT; phase++) {
        g_autofree char *path = g_strdup_printf("%s/%d", directory, phase);
        g_autoptr(GString) text = g_string_new(NULL);

        add_line(text, "", "a", "notify", "enabled", "");
        add_line(text, "v", "a", "IN_SYNC", "PROTECTED", "b");
        add_line(text, "", "b", "host", "lost", "a");
        add_line(text, "v", "b", "PRIMARY_LOST", "CLAIMED", "a");
        add_line(text, "v", "b", "TAKING_OVER", "DEGRADED", "");
        add_line(text, "v", "b", "PROTECTED", phases[phase], "");
        add_line(text, "", "b", "quorate", "lost", "");
        add_line(text, "v", "b", "command", "failed", "backup");
        check(g_file_set_contents(path, text->str, -1, NULL),
              "cannot write a seed");
    }
}

static void report(void)
{
    fprintf(stderr, "accepted: %lu events, %lu incidents, %lu messages\n",
            event_count, incident_count, message_count);
}

/* NOLINTNEXTLINE(readability-non-const-parameter): libFuzzer declares it. */
int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    if (*argc == 3 && strcmp((*argv)[1], "--seeds") == 0) {
        write_seeds((*argv)[2]);
        exit(0);
    }
    return atexit(report);
}
