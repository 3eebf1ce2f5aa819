/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prints the conditions under headings, which neighbors share if they are
 * equal:
 *
 *     VERDICT   vm0, vm1: the impact on their guests
 *       [id] the text of a condition, which only a terminal wraps
 */
#include "kemarictl/monitor/diagnosis_text.h"

#include <stdio.h>

#define NAMES_MAX 6 /* VMs that a heading names */

static bool is_equal(const struct kmr_info_unmet *a,
                     const struct kmr_info_unmet *b)
{
    return g_str_equal(a->id, b->id) && g_str_equal(a->text, b->text) &&
           g_str_equal(a->verdict, b->verdict) &&
           g_str_equal(a->impact, b->impact);
}

static const struct kmr_info_unmet *find(struct kmr_info_unmet **list,
                                         const struct kmr_info_unmet *wanted)
{
    KMR_INFO_EACH(unmet, list) {
        if (is_equal(unmet, wanted)) {
            return unmet;
        }
    }
    return NULL;
}

static void add_name(GString *text, unsigned *count, const char *name)
{
    if (++*count <= NAMES_MAX) {
        g_string_append_printf(text, "%s%s", *count > 1 ? ", " : "", name);
    }
}

static char *heading(const struct kmr_info_unmet *unmet,
                     struct kmr_info_unmet **diagnosis,
                     struct kmr_info_pair **pairs)
{
    g_autofree char *verdict =
        g_ascii_strup(g_str_equal(unmet->verdict, "ok") ? "note"
                                                        : unmet->verdict,
                      -1);
    GString *text = g_string_new(NULL);
    unsigned count = 0;

    g_string_printf(text, "%-8s  ", verdict);
    KMR_INFO_EACH(pair, pairs) {
        if (find(pair->diagnosis, unmet)) {
            add_name(text, &count, pair->name);
        }
    }
    /* A condition may also name a VM that kemarid does not know. */
    KMR_INFO_EACH(other, diagnosis) {
        if (*other->vm && is_equal(other, unmet) &&
            !KMR_INFO_FIND(pairs, name, other->vm)) {
            add_name(text, &count, other->vm);
        }
    }
    if (count > NAMES_MAX) {
        g_string_append_printf(text, " and %u more", count - NAMES_MAX);
    }
    g_string_append_printf(text, "%s%s", count && *unmet->impact ? ": " : "",
                           unmet->impact);
    return g_string_free(text, FALSE);
}

void kmr_ctl_diagnosis_text_print(struct kmr_info_unmet **diagnosis,
                                  struct kmr_info_pair **pairs)
{
    g_autofree char *last = NULL;

    KMR_INFO_EACH(unmet, diagnosis) {
        char *now;

        if (find(diagnosis, unmet) != unmet) {
            continue; /* An equal condition was printed before. */
        }
        now = heading(unmet, diagnosis, pairs);
        if (g_strcmp0(now, last) != 0) {
            printf("\n%s\n", now);
        }
        g_free(last);
        last = now;
        printf("  [%s] %s\n", unmet->id, unmet->text);
    }
}
