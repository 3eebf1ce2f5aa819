/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PAIR_TIMING_H
#define KMR_CORE_PAIR_TIMING_H

/*
 * The fixed timeouts and retry intervals of a VM's state machine. Safety never
 * depends on them. timeouts.h has those that an operator can set.
 *
 * The "engine" is the checkpointing code in QEMU. The "record"
 * (ownership_record.h) names the owner, which runs the guest, and its standby.
 * "Overload" means that the guest dirties memory faster than it can be
 * replicated.
 */

/* The engine has this long to carry out a command. */
#define KMR_COMMAND_TIMEOUT_MS 10000u

/* A QEMU's death is announced at this interval until it is recorded. */
#define KMR_ANNOUNCE_MS 2000u

/*
 * An offline node keeps its vote for this long. The takeovers that its failure
 * has caused come first, and a restart of kemarid changes no record.
 */
#define KMR_KEEP_VOTER_MS 3000u
/* A former primary has this long to store its dirty log and to exit. */
#define KMR_RETIRE_MS 500u

/* A kill is repeated at this interval until QEMU exits. */
#define KMR_KILL_MS 1000u

/*
 * A QEMU that kemarid finds at startup, and that no record names, has this long
 * to answer.
 */
#define KMR_ADOPT_MS 15000u

/* A synchronization outlasts the standby's kemarid for this long. */
#define KMR_RESTART_MS 15000u

/* An owner reports the progress of a synchronization at this interval. */
#define KMR_PROGRESS_MS 5000u

/* A standby has this long to load a checkpoint after the owner has died. */
#define KMR_LOAD_MS 20000u

/* A standby that no record names is killed this long after its stream broke. */
#define KMR_ORPHAN_TIMEOUT_MS 2000u

/*
 * After a takeover, the guest gets the CPU for this long before a QEMU starts.
 * The shorter time applies with a spare, and on a host with idle CPUs.
 */
#define KMR_SETTLE_MS 800u
#define KMR_SETTLE_SHORT_MS 100u

/*
 * A node with kept memory has this long to become available, before another one
 * gets a full copy. The owner checks at the given interval.
 */
#define KMR_KEPT_MEMORY_WAIT_MS 5000u
#define KMR_KEPT_MEMORY_POLL_MS 50u

/* The backoff after a failed standby or command doubles within this range. */
#define KMR_BACKOFF_MIN_MS 1000u
#define KMR_BACKOFF_MAX_MS 60000u

/* A standby's wrong checksum stays in the status until somebody can see it. */
#define KMR_WRONG_CHECKSUM_MS (24u * 3600 * 1000)

/* After an overload, the guest runs without a standby for this long. */
#define KMR_OVERLOAD_MS 60000u

/* A new pair ignores overload for this long: the initial sync may cause it. */
#define KMR_OVERLOAD_GRACE_MS 3000u

/* After a failed boot, the node cannot be promoted for this long. */
#define KMR_FAILURE_MS 30000u

/* The power button is pressed at this interval until the guest powers off. */
#define KMR_POWER_BUTTON_RETRY_MS 5000u

/* A node whose guest is off keeps its role this long without a verdict. */
#define KMR_OFF_MS 30000u

/* A start or promote waits this long for a VM that seems to run elsewhere. */
#define KMR_ELSEWHERE_MS 3000u

/* A request to kill the standby (DROP) is repeated at this interval. */
#define KMR_DROP_MS 1000u

/*
 * The engine is queried at this interval while the peer is unreachable. A
 * primary that holds no output has a longer one, because its queries would
 * compete with the takeovers of other VMs.
 */
#define KMR_UNREACHABLE_POLL_MS 20u
#define KMR_UNREACHABLE_IDLE_POLL_MS 100u

/* A request for a move expires after this time, unless it is repeated. */
#define KMR_MOVE_LEASE_MS 20000u

/* Its spare is kept for this long, in case the command is run again. */
#define KMR_SPARE_LINGER_MS 120000u

/*
 * kemarid moves a standby by itself at most at this interval. It also gives a
 * standby's node this long to get the guest's network back.
 */
#define KMR_MOVE_REST_MS 60000u

/* The backoff after a failed spare doubles up to this time. */
#define KMR_SPARE_BACKOFF_MAX_MS 900000u

/* A JOIN message is repeated at this interval. */
#define KMR_JOIN_MS 250u

/* After a post-copy attempt has failed, pre-copy is tried for this long. */
#define KMR_FALLBACK_MS 60000u

/* An announced stop expires, because Pacemaker announces no change of mind. */
#define KMR_DRAIN_MS 60000u

#endif
