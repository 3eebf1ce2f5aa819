/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Usage: derive FILE [replicated]
 *
 * Prints the XML that kemarid would pass to libvirt for the domain in FILE.
 */
#include <stdio.h>
#include <stdlib.h>

#include "hypervisor/domxml.h"

int main(int argc, char **argv)
{
    const struct kmr_domxml_pair plain = { .role = KMR_DOMXML_PLAIN,
                                           .replicated = argc > 2 };
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    char *text;

    if (argc < 2 || kmr_domxml_read_file(argv[1], &dom, &error) < 0 ||
        kmr_domxml_derive(dom, NULL, &plain, &text) < 0) {
        fprintf(stderr, "derive: %s\n", error.text);
        return 1;
    }
    puts(text);
    free(text);
    kmr_domxml_free(dom);
    return 0;
}
