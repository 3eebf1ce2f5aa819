/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks the running operation whether a step is approved. See effect.h. */
#include "kemarictl/util/effect.h"

#include <errno.h>

static const struct kmr_ctl_effect_gate *current;
static bool is_exempt;

void kmr_ctl_effect_set_gate(const struct kmr_ctl_effect_gate *gate)
{
    current = gate;
}

void kmr_ctl_effect_exempt(bool exempt)
{
    is_exempt = exempt;
}

static kmr_err decide_without_gate(void)
{
    if (is_exempt) {
        return 0;
    }
    return kmr_ctl_fail(-EPERM, "this step has no approved plan, and was not "
                                "taken; please report this bug");
}

kmr_err kmr_ctl_effect_begin(unsigned kinds, const char *subject)
{
    return current ? current->begin(kinds, subject) : decide_without_gate();
}

kmr_err kmr_ctl_effect_prepare(unsigned kinds, const char *subject)
{
    return current ? current->prepare(kinds, subject) : decide_without_gate();
}

kmr_err kmr_ctl_effect_begin_commit(const xmlNode *old, const xmlNode *new)
{
    return current ? current->commit(old, new) : decide_without_gate();
}

void kmr_ctl_effect_end_commit(void)
{
    if (current) {
        current->committed();
    }
}
