/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * follow FILE <FINDINGS: does to a domain what all errors of `kemarictl check
 * --output-as=json` say, also where that begins with work for people. The
 * domain goes to stdout; the errors of which nothing was understood to stderr,
 * a line each. Without findings: the domain, an element a line.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>
#include <libxml/parser.h>

#include "kemarictl/check/edit.h"

int main(int argc, char **argv)
{
    xmlDoc *doc = argc == 2 ? xmlReadFile(argv[1], NULL, XML_PARSE_NONET) : 0;
    json_t *root = json_loadf(stdin, JSON_DISABLE_EOF_CHECK, NULL), *finding;
    char *text;
    size_t i;

    if (!doc) {
        return 1;
    }
    json_array_foreach(json_object_get(root, "findings"), i, finding) {
        const char *severity, *said;
        int line;

        if (json_unpack(finding, "{s:s,s:s,s:i}", "severity", &severity, "text",
                        &said, "line", &line) < 0) {
            return 1;
        }
        if (strcmp(severity, "error") == 0 && !kmr_follow(doc, line, said)) {
            fprintf(stderr, "%s\n", said);
        }
    }
    text = kmr_follow_write(doc);
    fputs(text ? text : "", stdout);
    free(text);
    json_decref(root);
    xmlFreeDoc(doc);
    return text ? 0 : 1;
}
