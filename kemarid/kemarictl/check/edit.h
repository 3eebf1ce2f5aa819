/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_EDIT_H
#define KMR_KEMARICTL_CHECK_EDIT_H

/*
 * Does to a domain what a finding of the check says. The words that it knows
 * are those of check_priv.h.
 */

#include <stdbool.h>

struct _xmlDoc;

/* Does the finding need a person, for example to convert an image or choose a
 * bridge? */
bool kmr_follow_needs_people(const char *text);

/*
 * Changes `doc` as `text` says, which is about the element of that line. Lines
 * stay those of the text that `doc` was read from; what is new has none. false:
 * that line's element is gone, or nothing of it was understood.
 */
bool kmr_follow(struct _xmlDoc *doc, int line, const char *text);

/* `doc` with each element on a line of its own, so that a finding's line says
 * which. free() it; NULL: no memory. */
char *kmr_follow_write(struct _xmlDoc *doc);

#endif
