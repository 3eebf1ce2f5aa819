/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of Kemari's exception to Paxos for two voters (R3). The
 * survivor may decide by itself if its peer is confirmed power-fenced, and if
 * it knows what the peer may have decided.
 *
 * Ballots are as in paxos.pml. kemarid can restart, and nodes can be fenced and
 * reboot. A node that is off is modeled as one that has booted and sent nothing
 * yet. README.md lists the broken variants.
 */
#ifndef GENS
#define GENS 2 /* generations; the first is given, with both voters */
#endif
#ifndef BOOTS
#define BOOTS 2 /* boots per node, after which it stays off */
#endif
#ifndef BALLOTS
#define BALLOTS 2 /* ballots per generation, 2 or 3 */
#endif
#define BIT(n) (1 << (n))
#define PEER(n) (1 - (n))

/* A value holds the mask of the next voters, and its proposer. */
#define VOTE(v) ((v) & 3)
#define OF(n) (4 << (n))

typedef generation {
    byte phase[BALLOTS]; /* 1: preparing, 2: accepting; plus 2 if abandoned */
    byte by[BALLOTS];
    byte boot[BALLOTS]; /* the boot of the proposer `by` */
    byte val[BALLOTS];
    bool adopted[BALLOTS];
    byte promise[BALLOTS]; /* nodes that promised */
    byte prior[BALLOTS * 2]; /* per node, 1 + its accepted ballot */
    byte peer_boot[BALLOTS]; /* the boot in which the peer promised */
    byte accepts[BALLOTS] /* nodes that accepted */
};
generation at[GENS + 1];
byte decided[GENS + 1];

typedef node {
    byte rec, prom, acc; /* durable: record, promised and accepted ballot */
    byte boot;
    byte seen; /* volatile: the peer's last known boot */
    bool exchanged; /* volatile: The peer's accepted value is known. */
    bool fenced; /* volatile: The peer was fenced, and is silent since. */
    byte fencing; /* the peer's fencing: 1 if requested, 2 if done */
    byte bound /* the boot to which that fencing applies */
};
node a[2];
bool stable; /* From now on nothing fails, and node 0 proposes. */
#define RUNS(n) (a[n].boot <= BOOTS)
#define LEADER (BALLOTS - 1)

/* ---- restarts ---- */
#define DROP(n, g, b)                                                          \
    if                                                                         \
    :: at[g].by[b] == (n) && (at[g].phase[b] == 1 ||                           \
                              at[g].phase[b] == 2) ->                          \
        at[g].phase[b] = at[g].phase[b] + 2                                    \
    :: else                                                                    \
    fi;
#if BALLOTS == 2
#define DROPS(n, g) DROP(n, g, 0) DROP(n, g, 1)
#else
#define DROPS(n, g) DROP(n, g, 0) DROP(n, g, 1) DROP(n, g, 2)
#endif
#if GENS == 2
#define DROP_ALL(n) DROPS(n, 2)
#else
#define DROP_ALL(n) DROPS(n, 2) DROPS(n, 3)
#endif
#ifdef KEEP_EXCHANGE /* An exchange stays valid across a restart. */
#define FORGET_EXCHANGE(n)
#else
#define FORGET_EXCHANGE(n) a[n].exchanged = false;
#endif
#define RESET(n)                                                               \
    FORGET_EXCHANGE(n) a[n].fenced = false; a[n].seen = 0; DROP_ALL(n)
#define RESTART(n)                                                             \
    :: d_step { /* kemarid restarts. */                                        \
        !stable && RUNS(n) &&                                                  \
        (a[n].exchanged || a[n].fenced || a[n].seen != 0) -> RESET(n)          \
    }                                                                          \
    :: d_step { /* The node reboots. */                                        \
        !stable && RUNS(n) -> a[n].boot++; RESET(n)                            \
    }

/* ---- messages ---- */
#ifdef NO_VOID /* A fencing stays valid when the peer sends again. */
#define VOID(n)
#else
#define VOID(n) a[n].fenced = false;
#endif
#define RECEIVED(n, k)                                                         \
    VOID(n) a[n].seen = (a[n].seen < (k) -> (k) : a[n].seen)
#ifdef ANY_MESSAGE /* Any message of the peer's newest boot is enough. */
#define EXCHANGE(n, k) a[n].exchanged = a[n].exchanged ||                      \
    (k) == a[PEER(n)].boot;
#else
#define EXCHANGE(n, k)
#endif
#define RECEIVE(n, k)                                                          \
    :: d_step {                                                                \
        !stable && RUNS(n) && (k) <= a[PEER(n)].boot &&                        \
        (a[n].seen < (k) || a[n].fenced) ->                                    \
        EXCHANGE(n, k) RECEIVED(n, k)                                          \
    }
#if BOOTS == 1
#define RECEIVE_ANY(n) RECEIVE(n, 1)
#elif BOOTS == 2
#define RECEIVE_ANY(n) RECEIVE(n, 1) RECEIVE(n, 2)
#else
#define RECEIVE_ANY(n) RECEIVE(n, 1) RECEIVE(n, 2) RECEIVE(n, 3)
#endif
#define LEARN(n, g)                                                            \
    :: d_step {                                                                \
        RUNS(n) && a[n].rec < (g) && a[PEER(n)].rec >= (g) &&                  \
        (!stable || RUNS(PEER(n))) ->                                          \
        a[n].rec = (g); a[n].prom = 0; a[n].acc = 0                            \
    }

/* ---- fencing ---- */
#ifdef NO_BIND /* A fencing also applies to later boots. */
#define BINDS(n) true
#else
#define BINDS(n) (a[n].seen == 0 || a[n].seen == a[n].bound)
#endif
#ifdef FABRIC /* Fencing cuts the storage, but not the power. */
#define POWER_CYCLE(n) skip
#else
#define POWER_CYCLE(n)                                                         \
    if                                                                         \
    :: RUNS(n) -> a[n].boot++; RESET(n)                                        \
    :: else                                                                    \
    fi
#endif
#ifdef SILENCE /* A silent peer counts as fenced. */
#define FENCE(n)                                                               \
    :: d_step { RUNS(n) && !a[n].fenced -> a[n].fenced = true }
#else
#define FENCE(n)                                                               \
    :: d_step {                                                                \
        RUNS(n) && (a[n].fencing == 0 || (a[n].fencing == 2 &&                 \
                    a[n].seen > a[n].bound)) && a[n].seen != 0 &&              \
        CAN_FENCE(n) ->                                                        \
        a[n].fencing = 1; a[n].bound = a[n].seen                               \
    }                                                                          \
    :: d_step {                                                                \
        a[n].fencing == 1 && CAN_FENCE(n) ->                                   \
        a[n].fencing = 2; POWER_CYCLE(PEER(n))                                 \
    }                                                                          \
    :: d_step {                                                                \
        RUNS(n) && a[n].fencing == 2 && !a[n].fenced && BINDS(n) &&            \
        CAN_FENCE(n) -> a[n].fenced = true                                     \
    }
#endif
/* Once `stable` is set, only a node that stays off can be fenced. */
#define CAN_FENCE(n) (!stable || !RUNS(PEER(n)))

/* ---- deciding ---- */
#ifdef NO_EXCHANGE /* The survivor needs no knowledge of its peer. */
#define KNOWS(n) true
#else
#define KNOWS(n) a[n].exchanged
#endif
#ifdef NO_EXCEPTION
#define SURVIVOR(n, g) false
#else
#define SURVIVOR(n, g) (VOTE(decided[(g) - 1]) == 3 && a[n].fenced && KNOWS(n))
#endif
#define VOTES(n, g)                                                            \
    (RUNS(n) && a[n].rec == (g) - 1 && (VOTE(decided[(g) - 1]) & BIT(n)))
#define QUORUM(g, set)                                                         \
    (((set) & VOTE(decided[(g) - 1])) == VOTE(decided[(g) - 1]))
#define MINE(n, g, b, p)                                                       \
    (at[g].by[b] == (n) && at[g].phase[b] == (p) && VOTES(n, g))
/* The survivor's own value must remove its peer from the voters. */
#ifdef ANY_VALUE
#define ALLOWED(v, n) true
#else
#define ALLOWED(v, n) (VOTE(v) == BIT(n))
#endif
#ifdef REMOVE_ONLY /* That also holds for an adopted value. */
#define DONE(g, b, n) ALLOWED(at[g].val[b], n)
#else
#define DONE(g, b, n) (ALLOWED(at[g].val[b], n) || at[g].adopted[b])
#endif
#ifdef NO_ADOPT
#define HIGHEST(g, b, n) 0
#else
#define MAX(x, y) ((x) < (y) -> (y) : (x))
#define GOT(g, b, n)                                                           \
    ((at[g].promise[b] & BIT(n)) -> at[g].prior[(b) * 2 + (n)] : 0)
#define HIGHEST(g, b, n) MAX(GOT(g, b, 0), GOT(g, b, 1))
#endif
#define OTHER(n, g, set) (VOTE(decided[(g) - 1]) == 3 && ((set) & BIT(PEER(n))))
/* The survivor decides as if no promise of its peer had arrived. */
#ifdef NO_ADOPT
#define OWN_HIGHEST(g, b, n) 0
#else
#define OWN_HIGHEST(g, b, n) GOT(g, b, n)
#endif
#define SELF(g, b, n, set) (((set) & BIT(n)) && SURVIVOR(n, g))

/* AGREEMENT: a generation is decided once. */
#define DECIDE(g, v)                                                           \
    assert(decided[g] == 0 || decided[g] == (v));                              \
    decided[g] = (v)
#define PASS(n, g, b)                                                          \
    if                                                                         \
    :: OTHER(n, g, at[g].promise[b]) -> RECEIVED(n, at[g].peer_boot[b])        \
    :: else                                                                    \
    fi
#define PROPOSE(n, g, b, w)                                                    \
    :: d_step {                                                                \
        MINE(n, g, b, 1) && QUORUM(g, at[g].promise[b]) &&                     \
        HIGHEST(g, b, n) == 0 ->                                               \
        at[g].phase[b] = 2; at[g].val[b] = (w); PASS(n, g, b)                  \
    }                                                                          \
    :: d_step {                                                                \
        MINE(n, g, b, 1) && SELF(g, b, n, at[g].promise[b]) &&                 \
        OWN_HIGHEST(g, b, n) == 0 && ALLOWED(w, n) ->                          \
        at[g].phase[b] = 2; at[g].val[b] = (w)                                 \
    }
#ifdef UNKNOWN /* A promise with an unknown value also counts. */
#define NOTHING_NEW(n, g, b) true
#else
#define NOTHING_NEW(n, g, b) (at[g].prior[(b) * 2 + PEER(n)] <= a[n].acc)
#endif
#ifdef OLD_START /* A ballot from before a restart also counts. */
#define STARTED(n, g, b) (at[g].by[b] == (n) && VOTES(n, g))
#else
#define STARTED(n, g, b) (MINE(n, g, b, 1) || MINE(n, g, b, 2))
#endif
#define ACTIVE(n, b) (!stable || ((n) == 0 && (b) == LEADER))
/* A proposer has one ballot at a time, each higher than its previous one. */
#define BUSY(n, g, b) (at[g].by[b] == (n) && at[g].phase[b] != 0 &&            \
                       at[g].phase[b] <= 2)
#ifdef AT_ONCE
#define HIGHER(n, g, b) true
#define LOWER_END(n, g, b)
#elif BALLOTS == 2
#define HIGHER(n, g, b) ((b) == 1 || !BUSY(n, g, 1))
#define LOWER_END(n, g, b) DROP(n, g, 0)
#else
#define HIGHER(n, g, b) (((b) == 2 || !BUSY(n, g, 2)) &&                       \
                         ((b) >= 1 || !BUSY(n, g, 1)))
#define LOWER_END(n, g, b) DROP(n, g, 0) DROP(n, g, 1)
#endif
#define PROPOSER(n, g, b)                                                      \
    :: d_step {                                                                \
        at[g].phase[b] == 0 && VOTES(n, g) && ACTIVE(n, b) &&                  \
        HIGHER(n, g, b) ->                                                     \
        LOWER_END(n, g, b)                                                     \
        at[g].phase[b] = 1; at[g].by[b] = (n);                                 \
        at[g].boot[b] = a[n].boot                                              \
    }                                                                          \
    PROPOSE(n, g, b, 3 | OF(n)) PROPOSE(n, g, b, BIT(n) | OF(n))               \
    :: d_step {                                                                \
        MINE(n, g, b, 1) && QUORUM(g, at[g].promise[b]) &&                     \
        HIGHEST(g, b, n) != 0 ->                                               \
        at[g].phase[b] = 2; at[g].adopted[b] = true;                           \
        at[g].val[b] = at[g].val[HIGHEST(g, b, n) - 1];                        \
        PASS(n, g, b)                                                          \
    }                                                                          \
    :: d_step {                                                                \
        MINE(n, g, b, 1) && SELF(g, b, n, at[g].promise[b]) &&                 \
        OWN_HIGHEST(g, b, n) != 0 ->                                           \
        at[g].phase[b] = 2; at[g].adopted[b] = true;                           \
        at[g].val[b] = at[g].val[OWN_HIGHEST(g, b, n) - 1]                     \
    }                                                                          \
    :: d_step { /* The peer's promise arrives. */                              \
        STARTED(n, g, b) && OTHER(n, g, at[g].promise[b]) &&                   \
        NOTHING_NEW(n, g, b) && !a[n].exchanged ->                             \
        a[n].exchanged = true; RECEIVED(n, at[g].peer_boot[b])                 \
    }                                                                          \
    :: d_step { /* The survivor decides, but not yet durably. */               \
        MINE(n, g, b, 2) && SELF(g, b, n, at[g].accepts[b]) &&                 \
        DONE(g, b, n) && decided[g] != at[g].val[b] ->                         \
        DECIDE(g, at[g].val[b])                                                \
    }                                                                          \
    :: d_step { /* The survivor persists its decision. */                      \
        MINE(n, g, b, 2) && decided[g] == at[g].val[b] &&                      \
        SELF(g, b, n, at[g].accepts[b]) && DONE(g, b, n) ->                    \
        a[n].rec = (g); a[n].prom = 0; a[n].acc = 0                            \
    }                                                                          \
    :: d_step { /* Both have accepted, which is also an exchange. */           \
        MINE(n, g, b, 2) && QUORUM(g, at[g].accepts[b]) ->                     \
        a[n].rec = (g); a[n].prom = 0; a[n].acc = 0;                           \
        if                                                                     \
        :: OTHER(n, g, at[g].accepts[b]) ->                                    \
            a[n].exchanged = true; RECEIVED(n, at[g].peer_boot[b])             \
        :: else                                                                \
        fi                                                                     \
    }
#ifdef PEER_BALLOT /* A request from the peer counts as an exchange. */
#define ASKED(n) a[n].exchanged = true;
#else
#define ASKED(n)
#endif
#define FROM(n, g, b)                                                          \
    if                                                                         \
    :: at[g].by[b] != (n) -> ASKED(n) RECEIVED(n, at[g].boot[b]);              \
        at[g].peer_boot[b] = a[n].boot                                         \
    :: else                                                                    \
    fi
#define DELIVERABLE(b) (!stable || ((b) == LEADER && at[2].by[LEADER] == 0))
#define VOTER(n, g, b)                                                         \
    :: d_step {                                                                \
        at[g].phase[b] != 0 && VOTES(n, g) && DELIVERABLE(b) &&                \
        a[n].prom <= (b) + 1 && !(at[g].promise[b] & BIT(n)) ->                \
        at[g].promise[b] = at[g].promise[b] | BIT(n);                          \
        at[g].prior[(b) * 2 + (n)] = a[n].acc;                                 \
        a[n].prom = (b) + 1;                                                   \
        FROM(n, g, b)                                                          \
    }                                                                          \
    :: d_step {                                                                \
        (at[g].phase[b] == 2 || at[g].phase[b] == 4) &&                        \
        VOTES(n, g) && a[n].prom <= (b) + 1 && DELIVERABLE(b) &&               \
        a[n].acc != (b) + 1 ->                                                 \
        a[n].prom = (b) + 1; a[n].acc = (b) + 1;                               \
        at[g].accepts[b] = at[g].accepts[b] | BIT(n);                          \
        FROM(n, g, b);                                                         \
        if                                                                     \
        :: QUORUM(g, at[g].accepts[b]) -> DECIDE(g, at[g].val[b])              \
        :: else                                                                \
        fi                                                                     \
    }
#define GEN_B(g, b) GEN_BY(g, b, PROPOSER(0, g, b) PROPOSER(1, g, b))
#define GEN_BY(g, b, who) who VOTER(0, g, b) VOTER(1, g, b)
#define FIRST_B(g) PROPOSER(0, g, 0) VOTER(0, g, 0) VOTER(1, g, 0)
#if defined(IN_TURN) /* ballots of 0, of 1, and of 0 again */
#define MORE_B(g)                                                              \
    GEN_BY(g, 1, PROPOSER(1, g, 1)) GEN_BY(g, 2, PROPOSER(0, g, 2))
#elif BALLOTS == 2
#define MORE_B(g) GEN_B(g, 1)
#else
#define MORE_B(g) GEN_B(g, 1) GEN_B(g, 2)
#endif

active proctype all()
{
    d_step {
        decided[1] = 3;
        a[0].rec = 1; a[0].boot = 1; a[1].rec = 1; a[1].boot = 1;
        /* The nodes have already exchanged their state. */
        a[0].seen = 1; a[0].exchanged = true; a[1].seen = 1;
        a[1].exchanged = true
    }
end:
    do
#ifdef PROGRESS
    PROPOSER(1, 2, 0)
#endif
    /* By symmetry, the first ballot can be that of node 0. */
    FIRST_B(2) MORE_B(2) LEARN(0, 2) LEARN(1, 2)
#if GENS == 3
    FIRST_B(3) PROPOSER(1, 3, 0) MORE_B(3) LEARN(0, 3) LEARN(1, 3)
#endif
    RECEIVE_ANY(0) RECEIVE_ANY(1) FENCE(0) FENCE(1) RESTART(0) RESTART(1)
#ifdef PROGRESS
    /* PROGRESS: both nodes are online, or one is an informed survivor. */
    :: !stable && RUNS(0) && at[2].phase[LEADER] == 0 &&
        (RUNS(1) || (a[0].exchanged && a[0].fencing == 2 && BINDS(0))) ->
        stable = true
    :: timeout ->
        assert(!stable || a[0].rec >= 2);
        break
#endif
    od
}
