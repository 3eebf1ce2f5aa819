/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_SIM_STREAM_H
#define KMR_TESTS_SIM_STREAM_H

/* The model of a running guest, and of the checkpoint stream to its standby. */

#include <stdbool.h>
#include <stdint.h>

#include "qemu.h"

struct sim;

/* Returns when the instance's next task is due, or 0. */
uint64_t sim_stream_next_ms(const struct sim *sim, const struct sim_inst *inst);

/* Runs that task. */
void sim_stream_step(struct sim *sim, int index);

/* Resumes a stopped guest. Returns false if the engine forbids that. */
bool sim_stream_resume_guest(struct sim *sim, int index);

/* Releases the instance's output up to `number`, and checks the invariants. */
void sim_stream_release(struct sim *sim, int index, uint32_t number);

/* Returns true if both nodes are on and the replication link connects them. */
bool sim_stream_connected(const struct sim *sim, unsigned a, unsigned b);

/* Closes this end of the stream. The other end detects that later. */
void sim_stream_close(struct sim *sim, int index);

/* Breaks the stream. Its two ends detect that at different times. */
void sim_stream_break(struct sim *sim, int index);

/* Lets each stream time out whose link is down. */
void sim_stream_links_changed(struct sim *sim);

#endif
