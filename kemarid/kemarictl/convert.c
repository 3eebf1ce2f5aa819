/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Converts a libvirt domain to one that can be protected. The domain is
 * checked, and the automatic edits of the findings are applied. That is
 * repeated, because one edit can expose another problem.
 *
 * A finding is a problem that `kemarictl check` reports, such as a device that
 * cannot be replicated. Its edits are the changes that fix it (check/edit.h).
 */
#include "kemarictl/convert.h"

#include <string.h>

#include <libxml/xpath.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/check.h"
#include "kemarictl/check/boot_risk.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/finding.h"

#define ROUNDS_MAX 8 /* guards against edits that never converge */

static void report(struct kmr_ctl_conversion *result, const char *prefix,
                   const struct kmr_finding *finding)
{
    g_autofree char *text = kmr_finding_text(finding);

    g_string_append_printf(result->report, "%-8s %s: %s\n", prefix,
                           finding->label, text);
}

/*
 * Returns the domain without the settings that a guest cannot see, to free().
 */
static char *guest_view(xmlDoc *doc)
{
    static const char *const backends[] = {
        "//devices/graphics | //devices/audio | //devices/lease",
        "//disk/@type | //disk/source | //driver/iothreads",
        "//driver/@name | //driver/@cache | //driver/@io | //driver/@iothread",
        "//driver[not(@*) and not(*)]",
    };
    xmlDoc *copy = xmlCopyDoc(doc, 1);
    xmlXPathContext *context = xmlXPathNewContext(copy);
    char *text;

    for (size_t i = 0; i < G_N_ELEMENTS(backends); i++) {
        xmlXPathObject *found = xmlXPathEval(BAD_CAST backends[i], context);
        xmlNodeSet *nodes = found ? found->nodesetval : NULL;

        /* The set must not keep a freed node, because libxml2 would read it. */
        while (nodes && nodes->nodeNr > 0) {
            kmr_xml_drop(nodes->nodeTab[--nodes->nodeNr]);
        }
        xmlXPathFreeObject(found);
    }
    text = kmr_edit_serialize(copy);
    xmlXPathFreeContext(context);
    xmlFreeDoc(copy);
    return text;
}

/* Fixes an error that needs no manual step. Returns true if it has done so. */
static bool apply_fix(xmlDoc *doc, const struct kmr_finding *finding,
                      struct kmr_ctl_conversion *result)
{
    g_autofree char *before = guest_view(doc), *after = NULL;

    if (!finding->error || !kmr_edit_is_automatic(finding->edits) ||
        !kmr_edit_apply(finding->edits, doc, finding->line)) {
        return false;
    }
    report(result, "changed", finding);
    after = guest_view(doc);
    if (g_strcmp0(before, after) != 0 &&
        !strstr(result->hardware->str, finding->label)) {
        g_string_append_printf(result->hardware, "%s%s",
                               result->hardware->len ? ", " : "",
                               finding->label);
    }
    return true;
}

/*
 * Fixes `result->xml` as far as possible, and returns the remaining findings.
 */
static GPtrArray *apply_fixes(bool replicated_disks,
                              struct kmr_ctl_conversion *result)
{
    for (unsigned round = 1;; round++) {
        /* Parsing the text again makes the lines match the findings. */
        xmlDoc *doc = kmr_xml_parse(result->xml, strlen(result->xml));
        GPtrArray *findings =
            kmr_ctl_check_collect_text(result->xml, replicated_disks);
        bool fixed = false;
        char *text;

        for (unsigned i = 0; doc && round < ROUNDS_MAX && i < findings->len;
             i++) {
            fixed |= apply_fix(doc, findings->pdata[i], result);
        }
        text = fixed ? kmr_edit_serialize(doc) : NULL;
        xmlFreeDoc(doc);
        if (!text) {
            return findings;
        }
        g_free(result->xml);
        result->xml = text;
        g_ptr_array_unref(findings);
    }
}

/*
 * Reports the changes since `before` that may keep the guest from booting.
 * Returns true if there are none, or if they are `allowed`.
 */
static bool accept_risks(xmlDoc *before, bool allowed,
                         struct kmr_ctl_conversion *result)
{
    xmlDoc *after = kmr_xml_parse(result->xml, strlen(result->xml));
    g_auto(GStrv) risks = NULL;

    if (!after) {
        return false;
    }
    risks = kmr_boot_risk_find(before, after);
    xmlFreeDoc(after);
    for (char **risk = risks; *risk; risk++) {
        g_string_append_printf(result->report, "%-8s guest: %s\n",
                               allowed ? "WARNING" : "ERROR", *risk);
    }
    if (risks[0] && !allowed) {
        g_string_append(result->report,
                        "The guest may not boot after these changes. Prepare "
                        "it, then add --allow-guest-changes\n");
    }
    return allowed || !risks[0];
}

struct kmr_ctl_conversion kmr_ctl_convert(xmlDoc *doc, bool replicated_disks,
                                          bool allow_guest_changes)
{
    struct kmr_ctl_conversion result = {
        .xml = kmr_edit_serialize(doc),
        .report = g_string_new(""),
        .hardware = g_string_new(""),
    };
    g_autoptr(GPtrArray) findings = NULL;

    if (!result.xml) {
        return result;
    }
    findings = apply_fixes(replicated_disks, &result);
    for (unsigned i = 0; i < findings->len; i++) {
        const struct kmr_finding *finding = findings->pdata[i];

        report(&result, finding->error ? "ERROR" : "note", finding);
    }
    if (!accept_risks(doc, allow_guest_changes, &result) ||
        kmr_finding_count_errors(findings) > 0) {
        g_clear_pointer(&result.xml, g_free);
    }
    return result;
}

void kmr_ctl_convert_clear(struct kmr_ctl_conversion *conversion)
{
    g_free(conversion->xml);
    g_string_free(conversion->report, TRUE);
    g_string_free(conversion->hardware, TRUE);
}
