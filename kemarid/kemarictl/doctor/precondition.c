/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Refuses the commands and the boots whose preconditions are unmet. */
#include "kemarictl/doctor/precondition.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/doctor/condition.h"
#include "kemarictl/doctor/needs_fencing.h"
#include "kemarictl/doctor/survey.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/client.h"

static const struct kmr_ctl_precondition *row_of(
    const struct kmr_info_unmet *unmet)
{
    return kmr_ctl_condition_table_find(unmet->id, NULL);
}

kmr_err kmr_ctl_precondition_require(enum kmr_ctl_occasion occasion,
                                     const char *vm, bool shared)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    KMR_CTL_FACTS_AUTO struct kmr_ctl_facts facts =
        kmr_ctl_condition_gather(kmr_ctl_condition_config(), status,
                                 status->node, kmr_ctl_survey_settings());
    g_autoptr(GString) refusals = g_string_new(NULL);

    kmr_ctl_condition_evaluate(&facts, KMR_CTL_CONDITION_PRECONDITION);
    KMR_INFO_EACH(unmet, facts.unmet) {
        const struct kmr_ctl_precondition *row = row_of(unmet);
        const char *text = unmet->text;

        if (!kmr_ctl_condition_concerns(unmet, vm, shared)) {
            continue;
        }
        if (row->refuses & occasion) {
            g_string_append_printf(refusals, "\n%s [%s]", text, row->id);
        } else if (row->set) {
            printf("The cluster will get %s.\n", row->setting);
        } else if (row->severity != KMR_CTL_PRECONDITION_ADVICE) {
            printf("Note: %s\n", text);
        }
    }
    return refusals->len == 0
               ? 0
               : kmr_ctl_fail(-EPERM, "the cluster cannot protect %s:%s", vm,
                              refusals->str);
}

static kmr_err establish(struct kmr_ctl_facts *facts, FILE *log)
{
    for (const struct kmr_ctl_precondition *row = kmr_ctl_precondition_table;
         row->id; row++) {
        int err;

        if (!row->set || kmr_ctl_condition_evaluate_row(facts, row)) {
            continue;
        }
        if ((err = row->set())) {
            return kmr_ctl_error_prefix(err, "cannot set %s: ", row->setting);
        }
        fprintf(log, "The cluster now has %s.\n", row->setting);
    }
    return 0;
}

kmr_err kmr_ctl_precondition_establish(void)
{
    KMR_INFO_AUTO struct kmr_info_status *empty = kmr_info_status_new(NULL);
    KMR_CTL_FACTS_AUTO struct kmr_ctl_facts facts =
        kmr_ctl_condition_gather(kmr_ctl_condition_config(), empty, "",
                                 json_object());

    return establish(&facts, stdout);
}

kmr_err kmr_ctl_precondition_prepare_boot(const char *node)
{
    KMR_INFO_AUTO struct kmr_info_status *empty = kmr_info_status_new(NULL);
    KMR_CTL_FACTS_AUTO struct kmr_ctl_facts facts =
        kmr_ctl_condition_gather(kmr_ctl_condition_config(), empty, node,
                                 kmr_ctl_survey_settings());

    for (const struct kmr_ctl_precondition *row = kmr_ctl_precondition_table;
         row->id; row++) {
        if ((row->refuses & KMR_CTL_OCCASION_BOOT) &&
            !kmr_ctl_condition_evaluate_row(&facts, row)) {
            return kmr_ctl_fail(-EPERM, "%s", facts.unmet[0]->text);
        }
    }
    /* After a failure, the status names what is still unset. */
    QUIETLY(establish(&facts, stderr));
    return 0;
}

long kmr_ctl_precondition_watchdog_s(void)
{
    KMR_INFO_AUTO struct kmr_info_status *empty = kmr_info_status_new(NULL);
    KMR_CTL_FACTS_AUTO struct kmr_ctl_facts facts =
        kmr_ctl_condition_gather(kmr_ctl_condition_config_if_answering(), empty,
                                 "", kmr_ctl_survey_settings());

    return kmr_ctl_needs_fencing_watchdog_s(&facts);
}
