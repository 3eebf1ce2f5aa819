/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DIAGNOSIS_H
#define KMR_KEMARICTL_DOCTOR_DIAGNOSIS_H

/*
 * The results of `kemarictl doctor`. They are JSON objects, because they are
 * sent between the nodes: "severity" is "ok", "warning" or "error", "what" is a
 * short topic such as "fencing", and "text" is the message.
 */

#include <stdbool.h>

#include <glib.h>
#include <jansson.h>

enum kmr_ctl_severity { KMR_DIAG_OK, KMR_DIAG_WARNING, KMR_DIAG_ERROR };

/*
 * Appends a result to the array `findings`. The message for a warning or an
 * error should name the command that fixes it.
 */
void kmr_ctl_diagnosis_add(json_t *findings, enum kmr_ctl_severity severity,
                           const char *topic, const char *format, ...)
    G_GNUC_PRINTF(4, 5);

/* Returns true if `findings` has an error of this topic. */
bool kmr_ctl_diagnosis_has_error(const json_t *findings, const char *topic);

#endif
