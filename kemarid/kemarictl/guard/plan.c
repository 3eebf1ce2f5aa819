/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Collects the effects of a command. See plan.h. */
#include "kemarictl/guard/plan.h"

#include "common/info.h"

/* Makes the plan own `block`, and returns that. */
static void *keep(struct kmr_ctl_plan *plan, void *block)
{
    if (!plan->pool) {
        plan->pool = g_ptr_array_new_with_free_func(g_free);
    }
    return kmr_info_keep(plan->pool, block);
}

void kmr_ctl_plan_add(struct kmr_ctl_plan *plan,
                      const struct kmr_ctl_effect *effect)
{
    struct kmr_ctl_effect *copy = keep(plan, g_memdup2(effect, sizeof(*copy)));
    const char **texts[] = { &copy->vm,    &copy->node,   &copy->path,
                             &copy->text,  &copy->xml,    &copy->replaces,
                             &copy->heir,  &copy->option, &copy->refusal,
                             &copy->origin };

    /* A text may point into kemarid's status, which the next refresh frees. */
    for (size_t i = 0; i < G_N_ELEMENTS(texts); i++) {
        *texts[i] = keep(plan, g_strdup(*texts[i]));
    }
    KMR_INFO_APPEND(plan->pool, plan->effects, copy);
}

void kmr_ctl_plan_summarize(struct kmr_ctl_plan *plan, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    plan->summary = keep(plan, g_strdup_vprintf(format, args));
    va_end(args);
}

void kmr_ctl_plan_note(struct kmr_ctl_plan *plan, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    g_autofree char *text = g_strdup_vprintf(format, args);
    va_end(args);
    KMR_CTL_PLAN(plan, KMR_CTL_NOTE, .text = text);
}

const struct kmr_ctl_effect *kmr_ctl_plan_find(const struct kmr_ctl_plan *plan,
                                               unsigned kinds, const char *vm)
{
    KMR_INFO_EACH(effect, plan->effects) {
        if ((effect->kind & kinds) && (!vm || g_strcmp0(effect->vm, vm) == 0)) {
            return effect;
        }
    }
    return NULL;
}

void kmr_ctl_plan_clear(struct kmr_ctl_plan *plan)
{
    g_clear_pointer(&plan->pool, g_ptr_array_unref);
    *plan = (struct kmr_ctl_plan){};
}
