/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_CONDITION_H
#define KMR_KEMARICTL_DOCTOR_CONDITION_H

/*
 * Evaluates the table of conditions. Each case of a row becomes a struct
 * kmr_info_unmet in the pool of the status. The functions may wait for
 * Pacemaker.
 */

#include "kemarictl/doctor/condition_table.h"
#include "kemarictl/vm/pair_status.h"

/* Returns the CIB's <configuration>, or NULL. A cache owns it for 5 s. */
const xmlNode *kmr_ctl_condition_config(void);

/* Does the same, but does not wait again if crm_mon has failed. */
const xmlNode *kmr_ctl_condition_config_if_answering(void);

/* This takes `fresh`, which has newer facts about this node than kemarid. */
struct kmr_ctl_facts kmr_ctl_condition_gather(
    const xmlNode *config, const struct kmr_info_status *status,
    const char *local, json_t *fresh);

/* Frees the members. The attribute does so at the end of a scope. */
void kmr_ctl_condition_clear_facts(struct kmr_ctl_facts *facts);
#define KMR_CTL_FACTS_AUTO \
    __attribute__((cleanup(kmr_ctl_condition_clear_facts)))

/* Appends the row's cases to `facts->unmet`. Returns true if there is none. */
bool kmr_ctl_condition_evaluate_row(struct kmr_ctl_facts *facts,
                                    const struct kmr_ctl_precondition *row);

/* Does so for each row of `part`. */
void kmr_ctl_condition_evaluate(struct kmr_ctl_facts *facts,
                                enum kmr_ctl_condition_part part);

/* Returns a case of the row `id`, which has no check of its own. */
struct kmr_info_unmet *kmr_ctl_condition_new(GPtrArray *pool, const char *id,
                                             const struct kmr_ctl_case *found);

/* Returns the condition for the -errno of a request to kemarid. */
struct kmr_info_unmet *kmr_ctl_condition_of_error(GPtrArray *pool, int err);

/* Takes the action and the command out of `unmet`. */
void kmr_ctl_condition_drop_action(GPtrArray *pool,
                                   struct kmr_info_unmet *unmet);

/* Returns true if the case is about `vm`, whose disks may be `shared`. */
bool kmr_ctl_condition_concerns(const struct kmr_info_unmet *unmet,
                                const char *vm, bool shared);

#endif
