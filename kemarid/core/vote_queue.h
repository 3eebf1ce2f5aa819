/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_VOTE_QUEUE_H
#define KMR_CORE_VOTE_QUEUE_H

/*
 * R3: what a node promises or accepts may only be said when it is on its disk.
 * Messages wait here until the state is written as it was when they were made.
 * If it can't be written they are never sent. Tickets number the writes, and
 * grow.
 */

#include <stdbool.h>
#include <stdint.h>

#define KMR_VOTE_QUEUE_MAX \
    256 /* messages; what does not fit is as if it were lost */

struct kmr_vote_queue {
    unsigned count;
    struct {
        uint64_t ticket; /* 0: its state was not handed over yet */
        uintptr_t message;
    } list[KMR_VOTE_QUEUE_MAX];
};

/* False: it is full. */
bool kmr_vote_queue_push(struct kmr_vote_queue *box, uintptr_t message);
/* The state as it is now goes to the disk under this ticket, or did. */
void kmr_vote_queue_set_ticket(struct kmr_vote_queue *box, uint64_t ticket);
/* Takes out the oldest message if its ticket is at most `ticket`. False: there
 * is none. */
bool kmr_vote_queue_pop(struct kmr_vote_queue *box, uint64_t ticket,
                        uintptr_t *ret_message);

#endif
