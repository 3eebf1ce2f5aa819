/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_OUTPUT_H
#define KMR_KEMARICTL_UTIL_OUTPUT_H

/* The generic output formats of kemarictl (--output-as). */

#include <stdint.h>

#include <jansson.h>

#include "kemarictl/util/command.h"

/*
 * Prints `root` to stdout. The text format has one "key: value" line for each
 * member. The XML format has the root <kemari>, an element for each member of
 * an object, and an <item> for each entry of an array. A key that is no XML
 * name becomes <item name="KEY">, and a character that XML forbids is dropped.
 */
void kmr_ctl_output_print(json_t *root, enum kmr_ctl_format format);

/*
 * Prints valid JSON as the function above would. For a large document, that
 * takes a fraction of the time of parsing and printing it.
 */
void kmr_ctl_output_print_json(const char *json);

/* A member of a flat object. It is the `number` if its `text` is NULL. */
struct kmr_ctl_output_field {
    const char *name, *text;
    int64_t number;
};

/*
 * These print an array of `count` flat objects as JSON or XML, without keeping
 * it in memory. `index` counts from 0. The fields end with one without a name.
 */
void kmr_ctl_output_item(enum kmr_ctl_format format, size_t index,
                         const struct kmr_ctl_output_field *fields);
void kmr_ctl_output_end_items(enum kmr_ctl_format format, size_t count);

#endif
