/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Holds messages back until the state file is on disk (R3). */
#include "core/vote_queue.h"

#include <string.h>

bool kmr_vote_queue_push(struct kmr_vote_queue *box, uintptr_t message)
{
    if (box->count == KMR_VOTE_QUEUE_MAX) {
        return false;
    }
    box->list[box->count].ticket = 0;
    box->list[box->count++].message = message;
    return true;
}

void kmr_vote_queue_set_ticket(struct kmr_vote_queue *box, uint64_t ticket)
{
    for (unsigned i = 0; i < box->count; i++) {
        if (box->list[i].ticket == 0) {
            box->list[i].ticket = ticket;
        }
    }
}

bool kmr_vote_queue_pop(struct kmr_vote_queue *box, uint64_t ticket,
                        uintptr_t *ret_message)
{
    /* they are in the order of their tickets; those without come last */
    if (box->count == 0 || box->list[0].ticket == 0 ||
        box->list[0].ticket > ticket) {
        return false;
    }
    *ret_message = box->list[0].message;
    box->count--;
    memmove(&box->list[0], &box->list[1], box->count * sizeof(box->list[0]));
    return true;
}
