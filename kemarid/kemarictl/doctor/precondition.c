/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Refuses the commands and the boots whose preconditions are unmet, and makes
 * the settings that Kemari may make itself.
 */
#include "kemarictl/doctor/precondition.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/doctor/order.h"

kmr_err kmr_ctl_precondition_check(const struct kmr_ctl_cluster *cluster,
                                   enum kmr_ctl_occasion occasion,
                                   const char *vm, bool shared)
{
    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(cluster);
    g_autoptr(GString) refusals = g_string_new(NULL);

    kmr_ctl_order_evaluate(facts, KMR_CTL_PART_PRECONDITION);
    KMR_INFO_EACH(finding, facts->findings) {
        const struct kmr_ctl_condition *row = finding->row;

        if (!kmr_ctl_condition_concerns(finding, vm, shared)) {
            continue;
        }
        if (row->refuses & occasion) {
            g_string_append_printf(refusals, "\n%s [%s]", finding->unmet.text,
                                   row->id);
        } else if (row->set) {
            printf("The cluster will get %s.\n", row->setting);
        } else if (row->severity != KMR_CTL_SEVERITY_ADVICE) {
            printf("Note: %s\n", finding->unmet.text);
        }
    }
    if (refusals->len > 0) {
        return kmr_ctl_fail(-EPERM, "the cluster cannot protect %s:%s", vm,
                            refusals->str);
    }
    return 0;
}

static kmr_err commit_setting(struct kmr_ctl_cluster *cluster,
                              const struct kmr_ctl_condition *row)
{
    xmlNode *config = NULL;

    TRY(kmr_ctl_cluster_edit(cluster, &config));
    TRY(row->set(config));
    return kmr_ctl_cluster_commit(cluster, config);
}

static kmr_err commit_missing_settings(struct kmr_ctl_cluster *cluster,
                                       FILE *log)
{
    KMR_INFO_EACH(row, kmr_ctl_order_rows(KMR_CTL_PART_PRECONDITION)) {
        /* Each commit changes the snapshot, so the facts are gathered again. */
        if (row->set &&
            !kmr_ctl_condition_evaluate(kmr_ctl_facts_gather(cluster), row)) {
            TRY(kmr_ctl_error_prefix(commit_setting(cluster, row),
                                     "cannot set %s: ", row->setting));
            fprintf(log, "The cluster now has %s.\n", row->setting);
        }
    }
    return 0;
}

kmr_err kmr_ctl_precondition_provide(struct kmr_ctl_cluster *cluster)
{
    return commit_missing_settings(cluster, stdout);
}

kmr_err kmr_ctl_precondition_check_boot(struct kmr_ctl_cluster *cluster,
                                        const char *node)
{
    struct kmr_ctl_facts *facts = kmr_ctl_facts_gather(cluster);

    /* The snapshot need not have kemarid's status, which names this node. */
    facts->local->name = node;
    KMR_INFO_EACH(row, kmr_ctl_order_rows(KMR_CTL_PART_PRECONDITION)) {
        if ((row->refuses & KMR_CTL_OCCASION_BOOT) &&
            !kmr_ctl_condition_evaluate(facts, row)) {
            return kmr_ctl_fail(-EPERM, "%s", facts->findings[0]->unmet.text);
        }
    }
    /* A failure must not prevent the boot. The status names what is unset. */
    QUIETLY(commit_missing_settings(cluster, stderr));
    return 0;
}
