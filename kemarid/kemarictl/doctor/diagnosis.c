/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Builds the results of `kemarictl doctor`. See diagnosis.h. */
#include "kemarictl/doctor/diagnosis.h"

#include <stdarg.h>

#include "kemarictl/util/json.h"

void kmr_ctl_diagnosis_add(json_t *findings, enum kmr_ctl_severity severity,
                           const char *topic, const char *format, ...)
{
    static const char *const names[] = {
        [KMR_DIAG_OK] = "ok",
        [KMR_DIAG_WARNING] = "warning",
        [KMR_DIAG_ERROR] = "error",
    };
    g_autofree char *text = NULL;
    va_list args;

    va_start(args, format);
    text = g_strdup_vprintf(format, args);
    va_end(args);
    json_array_append_new(findings, json_pack("{s:s,s:s,s:s}", "severity",
                                              names[severity], "what", topic,
                                              "text", text));
}

bool kmr_ctl_diagnosis_has_error(const json_t *findings, const char *topic)
{
    const json_t *finding;
    size_t i;

    json_array_foreach(findings, i, finding) {
        if (kmr_ctl_json_is(finding, "what", topic) &&
            kmr_ctl_json_is(finding, "severity", "error")) {
            return true;
        }
    }
    return false;
}
