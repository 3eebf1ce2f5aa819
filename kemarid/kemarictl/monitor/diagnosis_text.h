/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_DIAGNOSIS_TEXT_H
#define KMR_KEMARICTL_MONITOR_DIAGNOSIS_TEXT_H

/*
 * Prints a diagnosis (root_cause.h) for `status` and `overview`. That is a list
 * of unmet conditions. A pair is the status of one VM, with its own such list.
 */

#include "common/info.h"

/*
 * Prints the conditions, and says which VMs each one concerns. Those are its
 * own `vm`, and the `pairs` that have it. Equal conditions are printed once.
 */
void kmr_ctl_diagnosis_text_print(struct kmr_info_unmet **diagnosis,
                                  struct kmr_info_pair **pairs);

#endif
