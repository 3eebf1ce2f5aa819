/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_ADOPT_H
#define KMR_CORE_ADOPT_H

/*
 * Adopts a QEMU that was already running when kemarid started.
 *
 * pair_step.c passes in QEMU's answer to a query of its replication state. That
 * is the ENGINE event, for which a VM waits in the phase ADOPTING (phase.h).
 */

#include "core/step.h"

/* Handles ENGINE in ADOPTING: enters the matching phase, or kills QEMU. */
void kmr_adopt_on_engine(struct kmr_step *step);

/* Handles DONE for a query that has not ended the adoption. */
void kmr_adopt_on_done(struct kmr_step *step);

#endif
