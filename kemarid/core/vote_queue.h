/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_VOTE_QUEUE_H
#define KMR_CORE_VOTE_QUEUE_H

/*
 * Holds Paxos votes back until they are durable. An acceptor may send PROMISE
 * or ACCEPTED only after its state file is on disk (R3). If the write fails,
 * the vote is never sent. A "ticket" is the sequence number of a write.
 *
 * Safety rule R3 is defined in docs/design/ownership.md.
 */

#include <stdbool.h>
#include <stdint.h>

/* Further votes are dropped, which Paxos treats as lost messages. */
#define KMR_VOTE_QUEUE_MAX 256

struct kmr_vote_queue {
    unsigned count;
    struct {
        uint64_t ticket;   /* 0 until the write is submitted */
        uintptr_t message; /* an opaque handle, which the caller owns */
    } list[KMR_VOTE_QUEUE_MAX];
};

/* Appends a message. Returns false if the queue is full. */
bool kmr_vote_queue_push(struct kmr_vote_queue *queue, uintptr_t message);

/* Assigns the write `ticket` to all messages that have none yet. */
void kmr_vote_queue_set_ticket(struct kmr_vote_queue *queue, uint64_t ticket);

/*
 * Removes the oldest message if the writes up to `ticket` cover it. Returns
 * false if there is no such message.
 */
bool kmr_vote_queue_pop(struct kmr_vote_queue *queue, uint64_t ticket,
                        uintptr_t *ret_message);

#endif
