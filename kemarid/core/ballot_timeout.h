/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_BALLOT_TIMEOUT_H
#define KMR_CORE_BALLOT_TIMEOUT_H

/*
 * The timeout of a Paxos phase (consensus.h). No safety rule depends on it.
 *
 * With a fixed timeout, no ballot would succeed on a slow disk or a busy node.
 * The retries for many VMs would even keep that node busy forever. So the
 * timeout follows the delay of late replies. Lost ones do not lengthen it.
 */

#include <stdint.h>

#include "core/ownership_record.h"

#define KMR_ROUND_MIN_MS 400u
#define KMR_ROUND_MAX_MS 30000u

/* All zeros give the shortest timeout. */
struct kmr_ballot_timeout {
    char overdue[KMR_UUID_MAX]; /* the ID of a ballot that timed out, or "" */
    uint64_t began_ms;          /* when that ballot began */
    uint64_t latency_ms;        /* how long the last late reply took, or 0 */
};

/* Returns how long a phase waits for its replies. */
uint64_t kmr_ballot_timeout_ms(const struct kmr_ballot_timeout *timeout);

/* Returns how much longer to back off, so that a slow rival can finish. */
uint64_t kmr_ballot_timeout_rival_ms(const struct kmr_ballot_timeout *timeout);

/* Notes that the ballot `id`, which began at `began_ms`, has timed out. */
void kmr_ballot_timeout_expired(struct kmr_ballot_timeout *timeout,
                                const char *id, uint64_t began_ms);

/* Notes a reply to the ballot `id`, which may be any node's. */
void kmr_ballot_timeout_on_reply(struct kmr_ballot_timeout *timeout,
                                 const char *id, uint64_t now_ms);

#endif
