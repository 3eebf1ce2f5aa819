/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Lists the guard's rules, and applies them. See judge.h. */
#include "kemarictl/guard/judge.h"

static kmr_ctl_rule *const rules[] = {
    kmr_ctl_rule_nodes,      /* Each node that must take part is online. */
    kmr_ctl_rule_unique,     /* Names, UUIDs, disks and MACs stay unique. */
    kmr_ctl_rule_boot,       /* A boot is promised only if it can happen. */
    kmr_ctl_rule_bystanders, /* Nothing else stops, or moves unnamed. */
    kmr_ctl_rule_move,       /* A guest moves only to a side that is fit. */
    kmr_ctl_rule_data,       /* No data is given up without consent. */
};

struct kmr_ctl_ruling kmr_ctl_judge(const struct kmr_ctl_evidence *evidence)
{
    struct kmr_ctl_ruling ruling = {};

    /* A risk that the command declares needs a consent, too. */
    KMR_INFO_EACH(effect, evidence->plan->effects) {
        if (effect->kind == KMR_CTL_RISK) {
            KMR_CTL_REMARK(&ruling, .text = effect->text,
                           .option = effect->option, .refusal = effect->refusal,
                           .restates = effect);
        }
    }
    for (size_t i = 0; i < G_N_ELEMENTS(rules); i++) {
        rules[i](evidence, &ruling);
    }
    return ruling;
}

kmr_err kmr_ctl_judge_require(const struct kmr_ctl_ruling *ruling)
{
    g_autoptr(GString) lines = g_string_new(NULL);
    int err = 0;

    KMR_INFO_EACH(remark, ruling->remarks) {
        if (remark->err) {
            g_string_append_printf(lines, "%s%s", err ? "\n" : "",
                                   remark->text);
            err = remark->err;
        }
    }
    return err ? kmr_ctl_fail(err, "%s", lines->str) : 0;
}

bool kmr_ctl_judge_asks_for(const struct kmr_ctl_ruling *ruling,
                            const char *option)
{
    KMR_INFO_EACH(remark, ruling->remarks) {
        if (remark->option &&
            (!option || g_str_equal(remark->option, option))) {
            return true;
        }
    }
    return false;
}

kmr_err kmr_ctl_judge_plan(const struct kmr_ctl_cluster *cluster,
                           const struct kmr_ctl_plan *plan, bool hasty,
                           struct kmr_ctl_ruling *ret_ruling)
{
    struct kmr_ctl_evidence evidence = { .cluster = cluster,
                                         .plan = plan,
                                         .hasty = hasty };

    TRY(kmr_ctl_evidence_gather(&evidence));
    struct kmr_ctl_ruling ruling = kmr_ctl_judge(&evidence);

    TRY(kmr_ctl_judge_require(&ruling));
    if (ret_ruling) {
        *ret_ruling = ruling;
    }
    return 0;
}
