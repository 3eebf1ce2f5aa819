/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_FINDING_H
#define KMR_KEMARICTL_CHECK_FINDING_H

/*
 * A finding is one problem that `kemarictl check` has found in a domain XML or
 * on the host, together with the edits that fix it. A list of findings is a
 * GPtrArray, sorted by line; findings without a line come last.
 */

#include <glib.h>
#include <jansson.h>

/* An adoption needs the user's consent to a warning that ends like this. */
#define KMR_FINDING_HOST_ONLY \
    "ends at this host, so a takeover breaks the guest's connections"

struct kmr_finding {
    bool error;    /* true for an error, false for a warning */
    int line;      /* line in the domain XML, or 0 */
    char *tag;     /* name of the element on that line, or NULL */
    char *label;   /* subject for the user, such as "disk vda" or "host" */
    char *problem; /* one line without a final period */
    json_t *edits; /* the fix (edit.h); may be empty */
};

/* Returns an empty list. g_ptr_array_unref() frees it and its findings. */
GPtrArray *kmr_finding_list_new(void);

/*
 * Inserts a finding without a tag or edits into `list`, which owns it, and
 * returns it. The strings are copied.
 */
struct kmr_finding *kmr_finding_add(GPtrArray *list, bool error, int line,
                                    const char *label, const char *problem);

/* Returns the number of errors in `list`. */
unsigned kmr_finding_count_errors(const GPtrArray *list);

/* Returns "PROBLEM; ADVICE" as a string to g_free(). */
char *kmr_finding_text(const struct kmr_finding *finding);

/* Returns a new JSON object, as `kemarictl check` outputs it. */
json_t *kmr_finding_to_json(const struct kmr_finding *finding);

#endif
