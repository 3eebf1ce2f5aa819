/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Collects from kemarid what `doctor` and `metrics` show. */
#include "kemarictl/ctl.h"

#include <stdio.h>
#include <stdlib.h>

#include <glib.h>

#include "common/ipc.h"

#define DOCTOR_MS 25000 /* kemarid's own deadline for all nodes comes first. */

/* What the node says of itself. */
static json_t *examine(int timeout_ms, const char *config_path)
{
    const char *question = "health";
    g_autofree char *health = NULL, *lacks = NULL;

    kmr_ipc_call(1, &question, timeout_ms, &health, &lacks);
    return kmr_ctl_examine(health, lacks, config_path);
}

/* The same of all, by their kemarids; NULL: ours does not ask them. */
static json_t *examine_all(void)
{
    const char *question = "doctor";
    g_autofree char *answer = NULL, *err = NULL;
    int code = kmr_ipc_call(1, &question, DOCTOR_MS, &answer, &err);
    json_t *root = code == 0 && answer ? json_loads(answer, 0, NULL) : NULL;
    json_t *nodes = json_incref(json_object_get(root, "nodes"));

    if (code > 0 && err && *err) {
        fprintf(stderr, "only this node is looked at: %s\n", err);
    }
    json_decref(root);
    return nodes;
}

int kmr_ctl_collect_doctor(bool here, enum kmr_ctl_format format,
                           int timeout_ms, const char *config_path)
{
    json_t *nodes = here ? NULL : examine_all();
    int code;

    if (!nodes) {
        json_t *facts = examine(timeout_ms, config_path);

        if (here && format == KMR_CTL_JSON) { /* kemarid asks */
            json_dumpf(facts, stdout, JSON_COMPACT);
            json_decref(facts);
            return KMR_CTL_DONE;
        }
        nodes = json_pack("{s:o}", "this node", facts);
    }
    code = kmr_ctl_doctor(nodes, format);
    json_decref(nodes);
    return code;
}

/* Never fails: that nobody answers is a value, too. */
int kmr_ctl_collect_metrics(int timeout_ms)
{
    static const char *const questions[] = { "status", "health" };
    char *answers[2] = { NULL, NULL };

    for (int i = 0; i < 2; i++) {
        char *err = NULL;

        kmr_ipc_call(1, &questions[i], timeout_ms, &answers[i], &err);
        free(err);
    }
    kmr_ctl_metrics(answers[0], answers[1]);
    free(answers[0]);
    free(answers[1]);
    return KMR_CTL_DONE;
}
