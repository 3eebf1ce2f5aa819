/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Holds messages back until the state file is on disk (R3). */
#include "core/outbox.h"

#include <string.h>

bool kmr_outbox_add(struct kmr_outbox *box, uintptr_t message)
{
    if (box->count == KMR_OUTBOX_MAX) {
        return false;
    }
    box->list[box->count].ticket = 0;
    box->list[box->count++].message = message;
    return true;
}

void kmr_outbox_handed(struct kmr_outbox *box, uint64_t ticket)
{
    for (unsigned i = 0; i < box->count; i++) {
        if (box->list[i].ticket == 0) {
            box->list[i].ticket = ticket;
        }
    }
}

bool kmr_outbox_take(struct kmr_outbox *box, uint64_t ticket,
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
