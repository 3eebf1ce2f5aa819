/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Holds Paxos votes back until the state file is on disk (R3).
 *
 * Safety rule R3 is defined in docs/design/ownership.md.
 */
#include "core/vote_queue.h"

#include <string.h>

bool kmr_vote_queue_push(struct kmr_vote_queue *queue, uintptr_t message)
{
    if (queue->count == KMR_VOTE_QUEUE_MAX) {
        return false;
    }
    queue->list[queue->count].ticket = 0;
    queue->list[queue->count++].message = message;
    return true;
}

void kmr_vote_queue_set_ticket(struct kmr_vote_queue *queue, uint64_t ticket)
{
    for (unsigned i = 0; i < queue->count; i++) {
        if (queue->list[i].ticket == 0) {
            queue->list[i].ticket = ticket;
        }
    }
}

bool kmr_vote_queue_pop(struct kmr_vote_queue *queue, uint64_t ticket,
                        uintptr_t *ret_message)
{
    /* The list is sorted by ticket, and entries without one come last. */
    if (queue->count == 0 || queue->list[0].ticket == 0 ||
        queue->list[0].ticket > ticket) {
        return false;
    }
    *ret_message = queue->list[0].message;
    queue->count--;
    memmove(&queue->list[0], &queue->list[1],
            queue->count * sizeof(queue->list[0]));
    return true;
}
