/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_OUTPUT_H
#define KMR_KEMARICTL_UTIL_OUTPUT_H

/* The generic output formats of kemarictl (--output-as). */

#include <jansson.h>

#include "kemarictl/util/command.h"

/*
 * Prints `root` to stdout. The text format has one "key: value" line for each
 * member. The XML format has the root <kemari>, an element for each member of
 * an object, and an <item> for each entry of an array.
 */
void kmr_ctl_output_print(json_t *root, enum kmr_ctl_format format);

/*
 * Prints valid JSON as the function above would. For a large document, that
 * takes a fraction of the time of parsing and printing it.
 */
void kmr_ctl_output_print_json(const char *json);

#endif
