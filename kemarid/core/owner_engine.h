/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_OWNER_ENGINE_H
#define KMR_CORE_OWNER_ENGINE_H

/*
 * The handlers of a VM's state machine (pair.h) on the owner, the node that
 * runs the guest. pair_step.c calls them for events (event.h) from a node that
 * was invited to start a standby, and from the engine, which is the
 * checkpointing code in the local QEMU.
 */

#include "core/step.h"

/* Handles READY, which starts the synchronization, and REFUSED. */
void kmr_owner_engine_on_invite_reply(struct kmr_step *step);

/* Handles the result of the pending command. */
void kmr_owner_engine_on_done(struct kmr_step *step);

/* Handles an ENGINE event. */
void kmr_owner_engine_on_state(struct kmr_step *step);

/*
 * Returns true if an ENGINE event shows that SYNC stopped after the first of
 * its QMP commands. Such an engine holds no output. It refuses RELEASE, and
 * accepts another SYNC.
 */
bool kmr_owner_engine_is_only_prepared(const struct kmr_event *event);

#endif
