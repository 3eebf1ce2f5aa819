/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps and formats the findings of `kemarictl check`. See finding.h. */
#include "kemarictl/check/finding.h"

#include "kemarictl/check/edit.h"

static void free_finding(void *data)
{
    struct kmr_finding *finding = data;

    g_free(finding->tag);
    g_free(finding->label);
    g_free(finding->problem);
    json_decref(finding->edits);
    g_free(finding);
}

GPtrArray *kmr_finding_list_new(void)
{
    return g_ptr_array_new_with_free_func(free_finding);
}

struct kmr_finding *kmr_finding_add(GPtrArray *list, bool error, int line,
                                    const char *label, const char *problem)
{
    struct kmr_finding *finding = g_new0(struct kmr_finding, 1);
    int index = (int)list->len;

    finding->error = error;
    finding->line = line;
    finding->label = g_strdup(label);
    /* The text may quote another program, and JSON requires UTF-8. */
    finding->problem = g_utf8_make_valid(problem, -1);
    finding->edits = json_array();
    /* Keep the list sorted by line. Findings without a line come last. */
    for (; line > 0 && index > 0; index--) {
        const struct kmr_finding *previous = list->pdata[index - 1];

        if (previous->line != 0 && previous->line <= line) {
            break;
        }
    }
    g_ptr_array_insert(list, index, finding);
    return finding;
}

unsigned kmr_finding_count_errors(const GPtrArray *list)
{
    unsigned errors = 0;

    for (unsigned i = 0; i < list->len; i++) {
        const struct kmr_finding *finding = list->pdata[i];

        errors += finding->error;
    }
    return errors;
}

char *kmr_finding_text(const struct kmr_finding *finding)
{
    GString *text = g_string_new(finding->problem);

    if (json_array_size(finding->edits) > 0) {
        g_string_append(text, "; ");
        kmr_edit_describe(finding->edits, finding->tag, text);
    }
    return g_string_free(text, FALSE);
}

json_t *kmr_finding_to_json(const struct kmr_finding *finding)
{
    g_autofree char *text = kmr_finding_text(finding);

    return json_pack("{s:s,s:i,s:s,s:s,s:O}", "severity",
                     finding->error ? "error" : "warning", "line",
                     finding->line, "element", finding->label, "text", text,
                     "edits", finding->edits);
}
