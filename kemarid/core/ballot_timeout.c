/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Adapts the timeout of a Paxos phase to late replies. */
#include "core/ballot_timeout.h"

#include "core/text.h"

/* The rival may be dead, and the guest's output may be held meanwhile. */
#define RIVAL_MAX_MS 8000u

uint64_t kmr_ballot_timeout_ms(const struct kmr_ballot_timeout *timeout)
{
    uint64_t ms = 2 * timeout->latency_ms;

    if (ms < KMR_ROUND_MIN_MS) {
        return KMR_ROUND_MIN_MS;
    }
    return ms < KMR_ROUND_MAX_MS ? ms : KMR_ROUND_MAX_MS;
}

uint64_t kmr_ballot_timeout_rival_ms(const struct kmr_ballot_timeout *timeout)
{
    /* The rival needs two round trips. */
    uint64_t ms = 4 * timeout->latency_ms;

    return ms < RIVAL_MAX_MS ? ms : RIVAL_MAX_MS;
}

void kmr_ballot_timeout_expired(struct kmr_ballot_timeout *timeout,
                                const char *id, uint64_t began_ms)
{
    /* Keep the earlier ballot, unless its replies must have been lost. */
    if (timeout->overdue[0] == '\0' ||
        began_ms > timeout->began_ms + KMR_ROUND_MAX_MS) {
        kmr_text_set(timeout->overdue, sizeof(timeout->overdue), id);
        timeout->began_ms = began_ms;
    }
}

void kmr_ballot_timeout_on_reply(struct kmr_ballot_timeout *timeout,
                                 const char *id, uint64_t now_ms)
{
    if (timeout->overdue[0] != '\0' && kmr_text_equal(timeout->overdue, id)) {
        timeout->latency_ms = now_ms - timeout->began_ms;
        timeout->overdue[0] = '\0';
    }
}
