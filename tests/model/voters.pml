/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of a pair that loses voters: of the removal of an offline
 * voter, and of force-quorum (kemarid/core/force_quorum.c). Any set of nodes
 * can lose its power or its state file.
 *
 * Node 0 has the primary, and node 1 the standby. A vote is one step, in which
 * any majority accepts a value that only its proposer learns. paxos.pml shows
 * that each record has one successor.
 */
#ifndef N
#define N 3 /* nodes, 3 or 4 */
#endif
#ifndef RECORDS
#define RECORDS 4
#endif

#define BIT(n) (1 << (n))
#define ALL (BIT(N) - 1)
#define COUNT(s) (((s) & 1) + ((s) >> 1 & 1) + ((s) >> 2 & 1) + ((s) >> 3 & 1))
#define MAJORITY(set, of) (2 * COUNT((set) & (of)) > COUNT(of))
#define PAIRED 2
#define WHEN(c, what) if :: (c) -> what :: else fi

/* The records are numbered from 1. */
byte records = 1;
byte generation[RECORDS + 1], voters[RECORDS + 1];
byte owner[RECORDS + 1];    /* the node that may go on alone, or PAIRED */
byte intact[RECORDS + 1];   /* the voters that have the recorded state file */
byte accepted[RECORDS + 1]; /* the voters that have chosen its successor */
byte timeline[RECORDS + 1];

byte known[4]; /* each node's record, or 0 */
byte on = ALL, qemus = 3;
byte wrote[2]; /* the timeline in which that QEMU has gone on alone */
byte i;

#define R known[n]
#define ON(n) (on & BIT(n))
#define ALIVE(n) (qemus & BIT(n))
#define AT(m, r) (ON(m) && known[m] == (r) -> BIT(m) : 0)
#define KNOWS(r) (AT(0, r) | AT(1, r) | AT(2, r) | AT(3, r))
#define SURVIVOR (n == 0 || !(qemus & SEEN & 1))
#define NAMED(n) (ALIVE(n) && R != 0 && owner[R] != 1 - n)

/* ---- each clause, and the -D that leaves it out ---- */
#if defined(KEEP_EVEN)
#define REMOVES false
#elif defined(REMOVE_ODD)
#define REMOVES true
#else
#define REMOVES (COUNT(voters[R]) == 4)
#endif
#ifdef NOT_OFF /* A node that is only isolated counts as lost. */
#define SEEN BIT(n)
#else
#define SEEN on
#endif
#ifdef OLD_RECORD
#define SYNCED true
#else
#define SYNCED ((KNOWS(R) & SEEN) == SEEN)
#endif
#ifdef IGNORE_ACCEPTED
#define UNDECIDED true
#else
#define UNDECIDED (!(accepted[R] & BIT(n)))
#endif
#if defined(SHARED) && !defined(ANY_DISKS)
#define DISKS_FIT (COUNT(voters[R]) <= 2 && (intact[R] & BIT(n)) && UNDECIDED)
#else
#define DISKS_FIT true
#endif
#if defined(SHARED) || defined(NO_FORK)
#define FORK 1
#else
#define FORK records
#endif
#ifdef NO_GAP
#define FORCED (generation[R] + 1)
#else
#define FORCED (10 * records) /* `records` serves as the clock. */
#endif

inline learn(m, r)
{
    known[m] = r;
    WHEN(m < 2 && (owner[r] == 1 - m || (wrote[m] && owner[r] != m)),
         qemus = qemus & ~BIT(m))
}

inline decide(quorum, next_owner, next_voters)
{
    accepted[R] = quorum; records++;
    generation[records] = generation[R] + 1; timeline[records] = timeline[R];
    owner[records] = next_owner; voters[records] = next_voters;
    intact[records] = intact[R] & voters[records];
    R = records
}

#define CAN_DECIDE(q) (records < RECORDS && ON(n) && R != 0 && !accepted[R] && \
    ((q) & KNOWS(R) & intact[R]) == (q) && MAJORITY(q, voters[R]))
/* NEVER WORSE: whoever had a majority before a removal still has one. */
#define REMOVE(q, m)                                                           \
    :: d_step {                                                                \
        n == 0 && NAMED(0) && CAN_DECIDE(q) && REMOVES &&                      \
            (voters[R] & ~on & BIT(m)) ->                                      \
        for (i : 0 .. ALL) {                                                   \
            assert(!MAJORITY(i, voters[R]) ||                                  \
                   MAJORITY(i, voters[R] & ~BIT(m)))                           \
        }                                                                      \
        i = 0; decide(q, owner[R], voters[R] & ~BIT(m))                        \
    }
/* A QEMU claims the guest, a kemarid shuts down, or a voter is removed. */
#define VOTES(q)                                                               \
    :: d_step {                                                                \
        FAULTS && NAMED(n) && owner[R] == PAIRED && CAN_DECIDE(q) ->           \
        decide(q, n, voters[R])                                                \
    }                                                                          \
    :: d_step {                                                                \
        n == 2 && (voters[R] & 4) && CAN_DECIDE(q) ->                          \
        decide(q, owner[R], voters[R] & ~4)                                    \
    }                                                                          \
    REMOVE(q, 2) REMOVE(q, 3)
#define LEARN(m)                                                               \
    :: d_step {                                                                \
        ON(n) && ON(m) && generation[known[m]] > generation[R] ->              \
        learn(n, known[m])                                                     \
    }

#ifdef MAINTENANCE /* Node 2 goes off at any time, and nothing else fails. */
#define FAULTS false
#else
#define FAULTS true
#endif

proctype node(byte n)
{
end:
    do
    VOTES(3) VOTES(5) VOTES(6) VOTES(7)
#if N == 4
    VOTES(9) VOTES(10) VOTES(11) VOTES(13) VOTES(14)
#endif
    LEARN(0) LEARN(1) LEARN(2) LEARN(3)
    :: d_step { /* A ballot completes a value whose proposer is gone. */
        ON(n) && R != 0 && R + 1 == records && accepted[R] &&
            generation[records] == generation[R] + 1 &&
            MAJORITY(KNOWS(R) & intact[R], voters[R]) ->
        learn(n, records)
    }
    :: d_step { /* The guest goes on alone. */
        NAMED(n) && owner[R] == n && !wrote[n] ->
        wrote[n] = timeline[R];
        assert(!(wrote[1 - n] && ALIVE(1 - n))); /* ONE GUEST */
        assert(wrote[0] != wrote[1]) /* KEPT */
    }
    :: d_step { /* The operator runs force-quorum. */
        records < RECORDS && NAMED(n) && SYNCED && SURVIVOR && DISKS_FIT &&
            !MAJORITY(SEEN & intact[R], voters[R]) ->
        assert(!(wrote[1 - n] && ALIVE(1 - n))); /* ONE GUEST */
        records++; generation[records] = FORCED; timeline[records] = FORK;
        owner[records] = n; voters[records] = BIT(n); intact[records] = BIT(n);
        for (i : 1 .. records - 1) {
            assert(generation[i] < generation[records]) /* OVERRIDES */
        }
        R = records;
        WHEN(SEEN & BIT(1 - n), learn((1 - n), records));
        i = 0
    }
    :: d_step {
        ON(n) && (FAULTS || n == 2) ->
        on = on & ~BIT(n); qemus = qemus & ~BIT(n)
    }
    :: d_step { FAULTS && !ON(n) -> on = on | BIT(n) }
    :: d_step { /* The state file is lost. */
        FAULTS && R != 0 ->
        for (i : 1 .. records) { intact[i] = intact[i] & ~BIT(n) }
        i = 0; R = 0
    }
    od
}

init
{
    atomic {
        generation[1] = 1; timeline[1] = 1; owner[1] = PAIRED;
        voters[1] = ALL; intact[1] = ALL;
        for (i : 0 .. N - 1) { known[i] = 1; run node(i) }
        i = 0
    }
#ifdef MAINTENANCE
    timeout;
    for (i : 0 .. N - 1) { /* TOLERANT */
        assert(MAJORITY(on & ~BIT(i), voters[known[0]]))
    }
#endif
}
