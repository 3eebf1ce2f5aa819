/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Converts a libvirt domain to one that can be protected. The domain is
 * checked, and the automatic edits of the findings are applied. That is
 * repeated, because one edit can expose another problem.
 *
 * A finding is a problem that `kemarictl check` reports, such as a device that
 * cannot be replicated. Its edits are the changes that fix it (check/edit.h).
 */
#include "kemarictl/define/convert.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/check/boot_risk.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/define/check.h"

#define ROUNDS_MAX 8 /* guards against edits that never converge */

/*
 * Adds to `map` the line in the user's XML for each line of `parsed`, which was
 * parsed from the text of `node`. `old` is that map for the lines of `node`, or
 * NULL if they are the user's.
 */
static void map_lines(xmlNode *node, xmlNode *parsed, GHashTable *old,
                      GHashTable *map)
{
    for (; node && parsed; node = xmlNextElementSibling(node),
                           parsed = xmlNextElementSibling(parsed)) {
        void *line = GINT_TO_POINTER(kmr_xml_line(node));

        g_hash_table_insert(map, GINT_TO_POINTER(kmr_xml_line(parsed)),
                            old ? g_hash_table_lookup(old, line) : line);
        map_lines(xmlFirstElementChild(node), xmlFirstElementChild(parsed), old,
                  map);
    }
}

/* A draft is the domain in one round, with one element on each line. */
struct draft {
    xmlDoc *doc;
    GHashTable *user_lines; /* see map_lines() */
};

static void draft_clear(struct draft *draft)
{
    g_clear_pointer(&draft->doc, xmlFreeDoc);
    g_clear_pointer(&draft->user_lines, g_hash_table_unref);
}

/*
 * Replaces `draft` by `doc`, which may be its own, and returns the text to
 * free(). Parsing that text again makes the lines match its findings.
 */
static char *draft_renew(struct draft *draft, xmlDoc *doc)
{
    char *text = kmr_edit_serialize(doc);
    struct draft next = { text ? kmr_xml_parse(text, strlen(text)) : NULL,
                          g_hash_table_new(NULL, NULL) };

    map_lines(xmlDocGetRootElement(doc), xmlDocGetRootElement(next.doc),
              draft->user_lines, next.user_lines);
    draft_clear(draft);
    *draft = next;
    return text;
}

static void report(struct kmr_ctl_conversion *result, const char *prefix,
                   const struct draft *draft, const struct kmr_finding *finding)
{
    g_autofree char *text = kmr_finding_text(finding);
    int line = GPOINTER_TO_INT(
        g_hash_table_lookup(draft->user_lines, GINT_TO_POINTER(finding->line)));

    g_string_append_printf(result->report, "%-8s ", prefix);
    if (line > 0) {
        g_string_append_printf(result->report, "line %d: ", line);
    }
    g_string_append_printf(result->report, "%s: %s\n", finding->label, text);
}

/*
 * Returns the domain without the settings that a guest cannot see, to free().
 */
static char *guest_view(xmlDoc *doc)
{
    g_autoptr(xmlDoc) copy = xmlCopyDoc(doc, 1);

    kmr_xml_drop_all(
        kmr_xml_child(xmlDocGetRootElement(copy), "devices"),
        "graphics | lease | (disk | serial | console | channel)/@type | "
        "(disk | serial | console | channel)/source");
    return kmr_edit_serialize(copy);
}

/* Fixes an error that needs no manual step. Returns true if it has done so. */
static bool apply_fix(struct draft *draft, const struct kmr_finding *finding,
                      bool allow_guest_changes,
                      struct kmr_ctl_conversion *result)
{
    if (!finding->error || !kmr_edit_is_automatic(finding->edits)) {
        return false;
    }
    g_autofree char *before = guest_view(draft->doc);

    if (!kmr_edit_apply(finding->edits, draft->doc, finding->line)) {
        return false;
    }
    g_autofree char *after = guest_view(draft->doc);
    bool visible = g_strcmp0(before, after) != 0;

    report(result, visible && !allow_guest_changes ? "ERROR" : "changed", draft,
           finding);
    if (visible && !strstr(result->hardware->str, finding->label)) {
        g_string_append_printf(result->hardware, "%s%s",
                               result->hardware->len ? ", " : "",
                               finding->label);
    }
    return true;
}

/*
 * Fixes `draft` and `result->xml` as far as possible, and reports the remaining
 * findings. Returns true if no error is among them.
 */
static bool apply_fixes(struct draft *draft, bool replicated_disks,
                        bool allow_guest_changes,
                        struct kmr_ctl_conversion *result)
{
    for (unsigned round = 1; draft->doc; round++) {
        g_autoptr(GPtrArray) findings =
            kmr_ctl_check_collect_text(result->xml, replicated_disks);
        bool fixed = false;

        for (unsigned i = 0; round < ROUNDS_MAX && i < findings->len; i++) {
            fixed |= apply_fix(draft, findings->pdata[i], allow_guest_changes,
                               result);
        }
        if (!fixed) {
            for (unsigned i = 0; i < findings->len; i++) {
                const struct kmr_finding *finding = findings->pdata[i];

                report(result, finding->error ? "ERROR" : "note", draft,
                       finding);
            }
            return kmr_finding_count_errors(findings) == 0;
        }
        g_free(result->xml);
        result->xml = draft_renew(draft, draft->doc);
    }
    return false;
}

static void report_boot_risks(xmlDoc *before, xmlDoc *after,
                              struct kmr_ctl_conversion *result)
{
    g_auto(GStrv) risks = kmr_boot_risk_find(before, after);

    for (char **risk = risks; *risk; risk++) {
        g_string_append_printf(result->report, "WARNING  guest: %s\n", *risk);
    }
}

struct kmr_ctl_conversion kmr_ctl_convert(xmlDoc *doc, bool replicated_disks,
                                          bool allow_guest_changes)
{
    struct draft draft = { 0 };
    struct kmr_ctl_conversion result = {
        .xml = draft_renew(&draft, doc),
        .report = g_string_new(""),
        .hardware = g_string_new(""),
    };
    bool ok =
        apply_fixes(&draft, replicated_disks, allow_guest_changes, &result);

    if (draft.doc) {
        report_boot_risks(doc, draft.doc, &result);
    }
    result.lacks_consent = result.hardware->len > 0 && !allow_guest_changes;
    if (result.lacks_consent) {
        g_string_append_printf(
            result.report,
            "The guest would see the changes of: %s. To have "
            "them made, add --allow-guest-changes\n",
            result.hardware->str);
        ok = false;
    }
    if (!ok) {
        g_clear_pointer(&result.xml, g_free);
    }
    draft_clear(&draft);
    return result;
}

kmr_err kmr_ctl_convert_accept(struct kmr_ctl_operation *op,
                               const struct kmr_ctl_conversion *conversion,
                               const char *refusal, char **ret_xml)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan risks = {};

    fputs(conversion->report->str, stdout);
    if (conversion->lacks_consent) {
        KMR_CTL_PLAN(&risks, KMR_CTL_RISK, .option = "--allow-guest-changes",
                     .refusal = refusal);
    }
    if (strstr(conversion->report->str, KMR_FINDING_HOST_ONLY) &&
        !kmr_ctl_command_flag(op->args, "--allow-host-network")) {
        KMR_CTL_PLAN(&risks, KMR_CTL_RISK, .option = "--allow-host-network",
                     .text = "ERROR    a network ends at this host; to accept "
                             "that, add --allow-host-network",
                     .refusal = refusal);
    }
    /* The rest of the plan depends on these consents, so they come first. */
    if (risks.effects) {
        TRY(kmr_ctl_operation_amend(op, &risks));
    }
    if (!conversion->xml) {
        return kmr_ctl_fail(-EINVAL, "%s", refusal);
    }
    *ret_xml = g_strdup(conversion->xml);
    return 0;
}

void kmr_ctl_convert_clear(struct kmr_ctl_conversion *conversion)
{
    g_free(conversion->xml);
    g_string_free(conversion->report, TRUE);
    g_string_free(conversion->hardware, TRUE);
}
