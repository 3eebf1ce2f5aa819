/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of the consensus on the ownership record (R3). Each
 * generation is one instance of single-decree Paxos (Lamport, "Paxos Made
 * Simple", 2001), whose voters are named by the previous generation. State
 * files can be lost and recreated.
 *
 * Messages form a set that only grows, so a message may arrive at any time, in
 * any order, repeatedly or never. A crashed proposer is one that takes no more
 * steps. A voter persists its state before it replies, so its crash matters
 * only in the broken variants, which README.md lists.
 */
#ifndef GENS
#define GENS 3 /* generations; the first is given, except with FIRST */
#endif
#ifndef BALLOTS
#define BALLOTS 2 /* attempts per generation, 2 or 3 */
#endif
#ifndef LOSSES
#define LOSSES 1 /* the total of lost state files */
#endif
#ifndef CRASHES
#define CRASHES 1 /* the total of voter crashes */
#endif
#ifndef CONNECTED
#define CONNECTED 7 /* the mask of connected nodes once `stable` is set */
#endif

#ifndef START
#define START 7 /* the voters of generation 1 */
#endif

/* Three nodes. A slot is a state file: node n's first is n, its second n+3. */
#define N 3
#define BIT(s) (1 << (s))
#define BOTH(n) (BIT(n) | BIT((n) + N))

/* A value holds the next voters' slots, and a bit to tell two claims apart. */
#define SLOTS(v) ((v) & 63)
#define TAG 64

typedef generation {
    byte phase[BALLOTS]; /* 1: PREPARE was sent, 2: ACCEPT was sent */
    byte val[BALLOTS]; /* the value in the ACCEPT */
    byte promise[BALLOTS]; /* slots that promised */
    byte prior[BALLOTS * 2 * N]; /* per slot, 1 + its accepted ballot */
    byte accepts[BALLOTS] /* slots that accepted */
};
generation at[GENS + 1];
byte decided[GENS + 1]; /* the chosen value, or 0 */

typedef disk {
    byte file; /* which state file this is */
    byte rec; /* generation of the record; the rest is for the next one */
    byte prom; /* highest ballot promised, + 1 */
    byte acc /* highest ballot accepted, + 1 */
};
disk d[N];
byte losses, crashes;
bool stable; /* From now on nothing fails, and one node proposes. */

#ifdef LOST_VOTES /* A new state file keeps the ID of the lost one. */
#define SLOT(n) (n)
#else
#define SLOT(n) ((n) + N * d[n].file)
#endif
#define ON(n) (!stable || (CONNECTED & BIT(n)))

/* ---- majorities ---- */
#define HAS(set, n) (((set) & BOTH(n)) != 0)
#define COUNT(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2))

#ifdef FIRST /* Any state file counts for the first record. */
#define NAMED(g) ((g) == 1 -> 63 : SLOTS(decided[(g) - 1]))
#else
#define NAMED(g) SLOTS(decided[(g) - 1])
#endif
#if defined(ANY_ID) /* A node's vote counts under any ID. */
#define WIDE(v) (((v) & 7) | ((v) >> 3))
#define VOTERS(g) (WIDE(NAMED(g)) | (WIDE(NAMED(g)) << 3))
#else
#define VOTERS(g) NAMED(g)
#endif
#define MAJORITY(set, voters) (2 * COUNT((set) & (voters)) > COUNT(voters))
#if defined(HALF) /* Half of the voters are a quorum. */
#define QUORUM(g, b, set) (2 * COUNT((set) & VOTERS(g)) >= COUNT(VOTERS(g)))
#elif defined(PRESENT) /* A majority of the responders is a quorum. */
#define QUORUM(g, b, set) (COUNT((set) & VOTERS(g)) >= 1)
#elif defined(OLD_VOTERS) /* One ballot counts the previous voters. */
#define COUNTS(g, b) ((g) > 2 && (b) == 0 -> NAMED((g) - 1) : NAMED(g))
#define QUORUM(g, b, set) MAJORITY(set, COUNTS(g, b))
#else
#define QUORUM(g, b, set) MAJORITY(set, VOTERS(g))
#endif

/* ---- a proposer ---- */
#define PRIOR(g, b, s) at[g].prior[(b) * 2 * N + (s)]
#define PROMISED(g, b, s) (at[g].promise[b] & BIT(s))
/* Can this promise be in a quorum whose highest accepted ballot is x? */
#if defined(ADOPT_LOWEST)
#define FITS(g, b, s, x) (PRIOR(g, b, s) == 0 || PRIOR(g, b, s) >= x)
#elif defined(NO_ADOPT)
#define FITS(g, b, s, x) (x == 0)
#else
#define FITS(g, b, s, x) (PRIOR(g, b, s) <= x)
#endif
#define PICK(g, b, s, x) (FITS(g, b, s, x) -> PROMISED(g, b, s) : 0)
#define PICKED(g, b, x) (PICK(g, b, 0, x) | PICK(g, b, 1, x) |                 \
                         PICK(g, b, 2, x) | PICK(g, b, 3, x) |                 \
                         PICK(g, b, 4, x) | PICK(g, b, 5, x))
#define HAS_PRIOR(g, b, s, x) (PROMISED(g, b, s) && PRIOR(g, b, s) == x)
#define ANY_PRIOR(g, b, x) (HAS_PRIOR(g, b, 0, x) || HAS_PRIOR(g, b, 1, x) ||  \
                           HAS_PRIOR(g, b, 2, x) || HAS_PRIOR(g, b, 3, x) ||   \
                           HAS_PRIOR(g, b, 4, x) || HAS_PRIOR(g, b, 5, x))
#ifdef LOW_ROUND /* The leader does not choose a higher ballot. */
#define LEADER 0
#else
#define LEADER (BALLOTS - 1)
#endif
#define ACTIVE(b) (!stable || (b) == LEADER)
#define KNOWN(g) (stable -> (ON(0) && d[0].rec >= (g)) ||                      \
                          (ON(1) && d[1].rec >= (g)) ||                        \
                          (ON(2) && d[2].rec >= (g))                           \
                        : (g) == 0 || decided[g] != 0)
#define READY(g, b) (at[g].phase[b] == 1 && ACTIVE(b))
#ifdef REUSE /* A ballot may be used twice. */
#define MAY_PROPOSE(g, b) (at[g].phase[b] != 0 && ACTIVE(b))
#else
#define MAY_PROPOSE(g, b) READY(g, b)
#endif

#define PREPARE(g, b)                                                          \
    :: d_step {                                                                \
        at[g].phase[b] == 0 && ACTIVE(b) && KNOWN((g) - 1) ->                  \
        at[g].phase[b] = 1                                                     \
    }
#define ADOPT(g, b, x)                                                         \
    :: d_step {                                                                \
        READY(g, b) && ANY_PRIOR(g, b, x) &&                                   \
            QUORUM(g, b, PICKED(g, b, x)) ->                                   \
        at[g].phase[b] = 2; at[g].val[b] = at[g].val[(x) - 1]                  \
    }
#define PROPOSE(g, b, allowed, v)                                              \
    :: d_step {                                                                \
        MAY_PROPOSE(g, b) && (allowed) &&                                      \
            QUORUM(g, b, PICKED(g, b, 0)) ->                                   \
        at[g].phase[b] = 2; at[g].val[b] = (v)                                 \
    }
/* A proposal may replace a voter's ID, remove a voter, or add it again. */
#define RENAME(g, b, n)                                                        \
    PROPOSE(g, b, d[n].file && (NAMED(g) & BIT(n)),                            \
        (NAMED(g) & ~BIT(n)) | BIT((n) + N))
#define CHANGES(g, b)                                                          \
    PROPOSE(g, b, true, NAMED(g))                                              \
    PROPOSE(g, b, true, NAMED(g) | TAG)                                        \
    PROPOSE(g, b, COUNT(NAMED(g)) == 3,                                        \
        NAMED(g) & ~BOTH(2))                                                   \
    PROPOSE(g, b, !(NAMED(g) & BOTH(2)),                                       \
        NAMED(g) | BIT(SLOT(2)))                                               \
    RENAME(g, b, 0) RENAME(g, b, 1) RENAME(g, b, 2)
#define CHANGE_TO(v, allowed)                                                  \
    :: d_step {                                                                \
        decided[2] == 0 && !stable && (allowed) -> decided[2] = (v)            \
    }
#define BALLOT(g, b)                                                           \
    PREPARE(g, b) CHANGES(g, b)
/* The voters of the first record are the nodes that promised. */
#define FIRST_BALLOT(b)                                                        \
    PREPARE(1, b)                                                              \
    PROPOSE(1, b, true, at[1].promise[b])                                      \
    PROPOSE(1, b, true, at[1].promise[b] | TAG)
#if BALLOTS == 2
#define ADOPTIONS(g) ADOPT(g, 1, 1) ADOPT(g, 0, 2)
#define BALLOTS_OF(g) BALLOT(g, 0) BALLOT(g, 1) ADOPTIONS(g)
#define FIRST_BALLOTS FIRST_BALLOT(0) FIRST_BALLOT(1) ADOPTIONS(1)
#else
#define ADOPTIONS(g)                                                           \
    ADOPT(g, 1, 1) ADOPT(g, 2, 1) ADOPT(g, 2, 2)                               \
    ADOPT(g, 0, 2) ADOPT(g, 0, 3) ADOPT(g, 1, 3)
#define BALLOTS_OF(g)                                                          \
    BALLOT(g, 0) BALLOT(g, 1) BALLOT(g, 2) ADOPTIONS(g)
#define FIRST_BALLOTS                                                          \
    FIRST_BALLOT(0) FIRST_BALLOT(1) FIRST_BALLOT(2) ADOPTIONS(1)
#endif

/* ---- a voter ---- */
#if defined(FIRST) && !defined(FIRST_LOST)
/* A node whose file was lost does not vote on the first record. */
#define VOTES(n, g) ((g) == 1 -> d[n].file == 0                                \
                               : (VOTERS(g) & BIT(SLOT(n))) != 0)
#else
#define VOTES(n, g) ((ACCEPTORS(g) & BIT(SLOT(n))) != 0)
#endif
#ifdef OLD_VOTERS
#define ACCEPTORS(g) (COUNTS(g, 0) | COUNTS(g, 1))
#else
#define ACCEPTORS(g) VOTERS(g)
#endif
#ifdef ANSWER_OLD /* A voter also answers for a decided generation. */
#define BASE(n, g) (d[n].rec >= (g) - 1)
#else
#define BASE(n, g) (d[n].rec == (g) - 1)
#endif
#if defined(ONE_PROMISE) /* A voter promises only once. */
#define MAY_PROMISE(n, b) (d[n].prom == 0 || d[n].prom == (b) + 1)
#elif defined(ANY_PROMISE) /* A voter ignores its earlier promise. */
#define MAY_PROMISE(n, b) true
#else
#define MAY_PROMISE(n, b) (d[n].prom <= (b) + 1)
#endif
#ifdef ANY_ACCEPT /* A voter ignores its earlier promise. */
#define MAY_ACCEPT(n, b) true
#else
#define MAY_ACCEPT(n, b) (d[n].prom <= (b) + 1)
#endif

#define PROMISE(n, g, b)                                                       \
    :: d_step {                                                                \
        at[g].phase[b] != 0 && ON(n) && VOTES(n, g) &&                         \
            BASE(n, g) && MAY_PROMISE(n, b) &&                                 \
            !(at[g].promise[b] & BIT(SLOT(n))) ->                              \
        at[g].promise[b] = at[g].promise[b] | BIT(SLOT(n));                    \
        if                                                                     \
        :: d[n].rec == (g) - 1 ->                                              \
            PRIOR(g, b, SLOT(n)) = d[n].acc; d[n].prom = (b) + 1               \
        :: else /* With ANSWER_OLD, that state is gone. */                     \
        fi                                                                     \
    }
/* AGREEMENT: a generation is decided once. */
#define ACCEPT(n, g, b)                                                        \
    :: d_step {                                                                \
        at[g].phase[b] == 2 && ON(n) && VOTES(n, g) &&                         \
            d[n].rec == (g) - 1 && MAY_ACCEPT(n, b) &&                         \
            d[n].acc != (b) + 1 ->                                             \
        d[n].prom = (b) + 1; d[n].acc = (b) + 1;                               \
        at[g].accepts[b] = at[g].accepts[b] | BIT(SLOT(n));                    \
        if                                                                     \
        :: QUORUM(g, b, at[g].accepts[b]) ->                                   \
            assert(decided[g] == 0 || decided[g] == at[g].val[b]);             \
            decided[g] = at[g].val[b]                                          \
        :: else                                                                \
        fi                                                                     \
    }
/* A node learns a record from DECIDED, STATUS, or the base of a message. */
#ifdef NO_CATCH_UP
#define LEARNS !stable
#else
#define LEARNS true
#endif
#define LEARN(n, g)                                                            \
    :: d_step {                                                                \
        decided[g] != 0 && d[n].rec < (g) && ON(n) && LEARNS &&                \
            (KNOWN(g) || (ACTIVE(LEADER) && at[g].phase[LEADER] == 2           \
                          && QUORUM(g, LEADER, at[g].accepts[LEADER]))) ->     \
        d[n].rec = (g); d[n].prom = 0; d[n].acc = 0                            \
    }

/* ---- faults ---- */
#define LOSE(n)                                                                \
    :: d_step {                                                                \
        !stable && losses < LOSSES && d[n].file == 0 ->                        \
        losses++; d[n].file = 1;                                               \
        d[n].rec = 0; d[n].prom = 0; d[n].acc = 0                              \
    }
#if defined(PROMISE_LATE) /* A voter replies before its state is durable. */
#define FORGET(n) d[n].prom != d[n].acc -> d[n].prom = d[n].acc
#elif defined(ACCEPT_LATE)
#define FORGET(n) d[n].acc != 0 -> d[n].acc = 0
#elif defined(TWO_FILES) /* The record and the promises are stored apart. */
#define FORGET(n) d[n].rec > 1 ->                                              \
    d[n].rec = d[n].rec - 1; d[n].prom = 0; d[n].acc = 0
#elif defined(ROLLED_BACK) /* A restored state file goes unnoticed. */
#define FORGET(n) (d[n].prom != 0 || d[n].rec > 1) ->                          \
    d[n].rec = 1; d[n].prom = 0; d[n].acc = 0
#else
#define FORGET(n) false -> skip
#endif
#define CRASH(n)                                                               \
    :: d_step { !stable && crashes < CRASHES && FORGET(n); crashes++ }

#define VOTER_B(n, b)                                                          \
    VOTER(n, 1, b) VOTER(n, 2, b) VOTER(n, 3, b)
#define VOTER(n, g, b) PROMISE(n, g, b) ACCEPT(n, g, b)
#if BALLOTS == 2
#define VOTING(n, g) VOTER(n, g, 0) VOTER(n, g, 1)
#else
#define VOTING(n, g) VOTER(n, g, 0) VOTER(n, g, 1) VOTER(n, g, 2)
#endif
#define VOTERS_OF(g)                                                           \
    VOTING(0, g) VOTING(1, g) VOTING(2, g)                                     \
    LEARN(0, g) LEARN(1, g) LEARN(2, g)

/* ---- progress ---- */
#define ONLINE(n, g) ((CONNECTED & BIT(n)) && (NAMED(g) & BIT(SLOT(n))))
#define ONLINE_COUNT(g) ((ONLINE(0, g) -> 1 : 0) + (ONLINE(1, g) -> 1 : 0)     \
                    + (ONLINE(2, g) -> 1 : 0))
#define MAJORITY_ONLINE(g) (2 * ONLINE_COUNT(g) > COUNT(NAMED(g)))
/*
 * PROGRESS: when no step is left, no generation is undecided although a
 * majority of its voters is connected.
 */
#define STUCK(g) (KNOWN((g) - 1) && !KNOWN(g) && MAJORITY_ONLINE(g))

active proctype all()
{
    d_step {
#ifndef FIRST
        decided[1] = START; d[0].rec = 1; d[1].rec = 1; d[2].rec = 1;
#endif
        skip
    }
end:
    do
#ifdef FIRST
    FIRST_BALLOTS VOTERS_OF(1)
#endif
#ifndef FIRST
    LEARN(0, 1) LEARN(1, 1) LEARN(2, 1) /* A new state file catches up. */
#endif
#ifdef CHANGE /* Generation 2 changes the voters, without ballots. */
    CHANGE_TO(SLOTS(decided[1]) & ~BOTH(2), true)
    CHANGE_TO((SLOTS(decided[1]) & ~BOTH(0)) | BIT(3), d[0].file)
#ifdef JUMP /* Two voters are removed at once. */
    CHANGE_TO(1, true)
#endif
    LEARN(0, 2) LEARN(1, 2) LEARN(2, 2)
#elif GENS >= 2
    BALLOTS_OF(2) VOTERS_OF(2)
#endif
#if GENS >= 3
    BALLOTS_OF(3) VOTERS_OF(3)
#endif
#if GENS >= 4
    BALLOTS_OF(4) VOTERS_OF(4)
#endif
    LOSE(0) LOSE(1) LOSE(2)
    CRASH(0) CRASH(1) CRASH(2)
#ifdef PROGRESS
    :: !stable -> stable = true
    :: timeout ->
        assert(stable);
#ifndef CHANGE
        assert(!STUCK(2));
#endif
#if GENS >= 3
        assert(!STUCK(3));
#endif
        break
#endif
    od
}
