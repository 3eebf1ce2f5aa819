/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lays out the table of the VMs. See status_table.h. */
#include "kemarictl/monitor/status_table.h"

#include <stdio.h>
#include <string.h>

#include "kemarictl/doctor/root_cause.h"
#include "kemarictl/monitor/summary.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/terminal.h"
#include "kemarictl/util/wrap.h"
#include "kemarictl/vm/domain.h"

enum column { VM, STATE, RUNS_ON, STANDBY, LAG, SINCE, NOTE, COLUMNS };

struct row {
    const char *cells[COLUMNS];
};

static int width_of(const char *text)
{
    return (int)kmr_ctl_wrap_width(text, strlen(text));
}

/*
 * Returns the domain's name, or the VM's ID if that is shorter. A long name
 * would leave no room for the other columns.
 */
static const char *label_of(const struct kmr_info_pair *pair)
{
    const char *name = kmr_ctl_domain_name(pair->name);

    return width_of(name) <= width_of(pair->name) ? name : pair->name;
}

static struct row row_of(const struct kmr_ctl_cluster *cluster,
                         const struct kmr_info_pair *pair)
{
    bool is_ok = kmr_ctl_root_cause_verdict(pair->diagnosis) == KMR_CTL_OK;
    const char *state = kmr_ctl_summary_state(pair);

    if (kmr_ctl_summary_has_progress(pair)) {
        state = kmr_ctl_text("%s %lld%%", state, pair->progress);
    }
    return (struct row){ {
        [VM] = label_of(pair),
        [STATE] = state,
        [RUNS_ON] = pair->primary.node,
        [STANDBY] = pair->standby.node,
        [LAG] = kmr_ctl_pair_status_is(pair, "protected")
                    ? kmr_ctl_text("%lld ms", pair->lag_ms)
                    : "",
        [SINCE] = kmr_ctl_summary_since(pair),
        /* A problem gets only its ID here, and its text below the table. */
        [NOTE] = is_ok ? kmr_ctl_summary_note(cluster, pair)
                       : pair->diagnosis[0]->id,
    } };
}

/*
 * A note that does not fit goes on a line of its own. The title NOTE is left
 * out instead. A width of 0 columns is no limit.
 */
static void print_row(const int *widths, const struct row *row, bool is_title)
{
    g_autoptr(GString) line = g_string_new(NULL);
    const char *note = row->cells[NOTE];
    unsigned columns = kmr_ctl_terminal_columns();

    for (int i = 0; i < NOTE; i++) {
        g_string_append_printf(line, "%s%*s  ", row->cells[i],
                               widths[i] - width_of(row->cells[i]), "");
    }
    if (*note && (columns == 0 || line->len + strlen(note) <= columns)) {
        printf("%s%s\n", line->str, note);
        return;
    }
    puts(g_strchomp(line->str));
    if (*note && !is_title) {
        printf("  %s\n", note);
    }
}

void kmr_ctl_status_table_print(const struct kmr_ctl_cluster *cluster,
                                struct kmr_info_pair **pairs)
{
    struct row titles = { { "VM", "STATE", "RUNS ON", "STANDBY", "LAG", "SINCE",
                            "NOTE" } };
    struct row **rows = NULL;
    int widths[COLUMNS] = { 0 };

    KMR_CTL_APPEND(rows, &titles);
    KMR_INFO_EACH(pair, pairs) {
        struct row row = row_of(cluster, pair);

        KMR_CTL_APPEND_COPY(rows, row);
    }
    KMR_INFO_EACH(row, rows) {
        for (int i = 0; i < NOTE; i++) {
            widths[i] = MAX(widths[i], width_of(row->cells[i]));
        }
    }
    KMR_INFO_EACH(row, rows) {
        print_row(widths, row, row == &titles);
    }
}
