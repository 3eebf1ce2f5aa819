/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_GUEST_AGENT_H
#define KMR_DAEMON_GUEST_AGENT_H

/*
 * This module looks after a guest through its agent.
 *
 * The guest's clock stands still in each pause. On request, it is set again.
 *
 * A backup program freezes the guest's file systems through the guest agent,
 * and may die before it thaws them. Even the loss of the host would not end
 * that freeze, because the standby inherits it. This module thaws a guest that
 * is frozen after a takeover, or has been frozen for a minute.
 */

#include <stdbool.h>
#include <stdint.h>

#include "hypervisor/virt.h"

/* The state for one QEMU, which starts as all zeroes. Times are monotonic. */
struct kmr_guest_agent {
    const char *vm;
    /* A silent agent must not delay the VM's other requests to libvirt. */
    struct kmr_virt_worker *worker;
    bool busy;          /* A request is in flight. */
    bool no_agent;      /* The domain has no channel for an agent. */
    bool sets_clock;    /* The caller sets this from kemari.conf. */
    bool clock_failed;  /* The last failure has been logged. */
    bool inherited;     /* Any freeze is from before a takeover. */
    uint64_t next_ms;   /* the earliest time of the next query */
    uint64_t frozen_ms; /* when the freeze was first seen, or 0 */
};

/*
 * Asks the agent, if that is due. Call this regularly while the guest runs. The
 * name `vm` must stay valid until the reset.
 */
void kmr_guest_agent_poll(struct kmr_guest_agent *agent, const char *vm);

/* Cancels any request, and clears the state. */
void kmr_guest_agent_reset(struct kmr_guest_agent *agent);

#endif
