/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_LIBVIRT_H
#define KMR_TESTS_SIM_LIBVIRT_H

/*
 * The model of libvirt, which starts a QEMU, fails to, or does so very late.
 *
 * kemarid's side is the real core/process.c, driven as qemu_process.c does.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/command.h"
#include "core/event.h"
#include "core/pair.h"
#include "core/process.h"

struct sim;

/* How a request to libvirt or QEMU ends. */
enum sim_outcome { SIM_SUCCEEDS, SIM_FAILS, SIM_REPLY_LOST, SIM_HANGS };

/* A request to create a QEMU, or to resume its guest. */
struct sim_libvirt_request {
    uint64_t at_ms; /* when the reply arrives */
    enum kmr_command command;
    uint32_t tag;
    int inst, peer;
    uint8_t outcome; /* enum sim_outcome */
};

/* Draws the outcome of a request on node `n`. */
enum sim_outcome sim_libvirt_draw_outcome(struct sim *sim, unsigned n);

/* Begins a CREATE_PRIMARY or CREATE_STANDBY command. */
void sim_libvirt_start(struct sim *sim, unsigned n,
                       const struct kmr_effect *effect);

/* Completes the node's pending request. */
void sim_libvirt_complete(struct sim *sim, unsigned n);

/*
 * Creates a paused QEMU. Returns false if the node already has one, or if this
 * instance has existed before.
 */
bool sim_libvirt_create(struct sim *sim, unsigned n, int index,
                        enum kmr_command command, int peer);

/* Boots the guest of a newly created QEMU. */
void sim_libvirt_resume(struct sim *sim, int index);

/* Passes an event to the node's process state machine. */
void sim_libvirt_process_event(struct sim *sim, unsigned n,
                               enum kmr_process_event_type type);

/* Adopts the previous kemarid's QEMU. `event` is a KMR_EVENT_ADOPT. */
void sim_libvirt_adopt(struct sim *sim, unsigned n, struct kmr_event *event);

/* Makes the node's QEMU exit after `after_ms`. */
void sim_libvirt_kill(struct sim *sim, unsigned n, uint64_t after_ms);

/* Kills a QEMU that appeared after its start was abandoned (invariant 12). */
void sim_libvirt_kill_abandoned(struct sim *sim, unsigned n);

#endif
