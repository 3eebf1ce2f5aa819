/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Usage: apply_edits FILE < FINDINGS
 *
 * Applies the edits of all errors in the output of `kemarictl check
 * --output-as=json` to a domain, and prints it with one element per line.
 * Unlike `kemarictl import`, it assumes that the manual steps were taken.
 * Errors without an applicable edit are printed to stderr.
 */
#include <stdio.h>
#include <string.h>

#include <libxml/parser.h>

#include "kemarictl/check/edit.h"

int main(int argc, char **argv)
{
    xmlDoc *doc = argc == 2 ? xmlReadFile(argv[1], NULL, XML_PARSE_NONET) : 0;
    json_auto_t *root = json_loadf(stdin, JSON_DISABLE_EOF_CHECK, NULL);
    g_autofree char *xml = NULL;
    json_t *finding, *edits;
    size_t i;

    if (!doc) {
        return 1;
    }
    json_array_foreach(json_object_get(root, "findings"), i, finding) {
        const char *severity, *text;
        int line;

        if (json_unpack(finding, "{s:s,s:s,s:i,s:o}", "severity", &severity,
                        "text", &text, "line", &line, "edits", &edits) < 0) {
            return 1;
        }
        if (strcmp(severity, "error") == 0 &&
            !kmr_edit_apply(edits, doc, line)) {
            fprintf(stderr, "%s\n", text);
        }
    }
    xml = kmr_edit_serialize(doc);
    fputs(xml ? xml : "", stdout);
    xmlFreeDoc(doc);
    return xml ? 0 : 1;
}
