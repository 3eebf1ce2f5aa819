/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Estimates the rate and the end of long work. See progress.h. */
#include "kemarictl/util/progress.h"

#include <stdio.h>

#include <glib.h>

#include "common/clock.h"
#include "kemarictl/util/terminal.h"

#define REDRAW_MS 200u
#define FIRST_LINE_MS 10000u
#define LINE_MAX_MS 600000u
/* The rate is that of the last one or two windows, so it follows a change. */
#define WINDOW_MS 15000u
#define RATE_MIN_MS 1000u

struct sample {
    uint64_t ms, done; /* a time, and the bytes or percent done by then */
};

static struct work {
    char *label;
    struct sample older, newer; /* the beginnings of the last two windows */
    struct sample last;
    uint64_t due_ms;      /* of the next line */
    uint64_t interval_ms; /* between the lines in a pipe */
} work;

/* Records a sample, and returns true if a line is due. */
static bool advance(const char *label, uint64_t done)
{
    struct sample now = { kmr_now_ms(), done };

    if (g_strcmp0(label, work.label) != 0 || done < work.last.done) {
        g_free(work.label);
        work = (struct work){ .label = g_strdup(label),
                              .older = now,
                              .newer = now,
                              .interval_ms = FIRST_LINE_MS };
    }
    if (now.ms - work.newer.ms >= WINDOW_MS) {
        work.older = work.newer;
        work.newer = now;
    }
    work.last = now;
    return now.ms >= work.due_ms;
}

/* Returns the units per second, or a negative value if it is too early. */
static double get_rate(void)
{
    uint64_t ms = work.last.ms - work.older.ms;

    return ms < RATE_MIN_MS
               ? -1
               : (double)(work.last.done - work.older.done) * 1000 / (double)ms;
}

/* Returns the seconds that are left, or 0 if that is unknown. */
static double predict_s(uint64_t total)
{
    return get_rate() > 0 && total > work.last.done
               ? (double)(total - work.last.done) / get_rate()
               : 0;
}

static void append_bytes(GString *line, double bytes)
{
    static const char *const units[] = { "KiB", "MiB", "GiB", "TiB" };
    size_t unit = 0;

    bytes /= 1024;
    while (bytes >= 1024 && unit + 1 < G_N_ELEMENTS(units)) {
        bytes /= 1024;
        unit++;
    }
    g_string_append_printf(line, "%.1f %s", bytes, units[unit]);
}

/* Adds the time left, prints the line, and sets when the next one is due. */
static void show(GString *line, double left_s)
{
    if (left_s > 2 * 3600) {
        g_string_append_printf(line, ", %.1f h left", left_s / 3600);
    } else if (left_s > 2 * 60) {
        g_string_append_printf(line, ", %.0f min left", left_s / 60);
    } else if (left_s > 0) {
        g_string_append_printf(line, ", %.0f s left", MAX(left_s, 1));
    }
    if (kmr_ctl_terminal_show(line->str)) {
        work.due_ms = work.last.ms + REDRAW_MS;
        return;
    }
    puts(line->str);
    fflush(stdout);
    work.due_ms = work.last.ms + work.interval_ms;
    work.interval_ms = MIN(2 * work.interval_ms, LINE_MAX_MS);
}

void kmr_ctl_progress_bytes(const char *label, uint64_t done_bytes,
                            uint64_t total_bytes)
{
    if (!advance(label, done_bytes)) {
        return;
    }
    g_autoptr(GString) line = g_string_new(label);

    g_string_append(line, ": ");
    if (total_bytes != 0) {
        double share = MIN((double)done_bytes / (double)total_bytes, 1);

        g_string_append_printf(line, "%d%% of ", (int)(100 * share));
    }
    append_bytes(line, (double)(total_bytes ? total_bytes : done_bytes));
    if (get_rate() >= 0) {
        g_string_append(line, ", ");
        append_bytes(line, get_rate());
        g_string_append(line, "/s");
    }
    show(line, predict_s(total_bytes));
}

void kmr_ctl_progress_percent(const char *label, uint64_t percent,
                              uint64_t left_s)
{
    if (!advance(label, percent)) {
        return;
    }
    g_autoptr(GString) line = g_string_new(NULL);

    g_string_printf(line, "%s: %d%%", label, (int)percent);
    if (get_rate() >= 1) {
        g_string_append_printf(line, ", %.1f%%/s", get_rate());
    } else if (get_rate() > 0) {
        g_string_append_printf(line, ", %.0f%%/min", 60 * get_rate());
    }
    show(line, left_s ? (double)left_s : predict_s(100));
}
