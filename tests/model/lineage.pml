/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of two unrelated ownership records that meet in one cluster
 * (R11 of docs/design/ownership.md; kemarid/core/lineage.c).
 *
 * STAYS: no node gives up the record of a guest that runs.
 * ONE GUEST: the two records never have a running guest each.
 * SETTLES: if all nodes are online and a guest runs, they have one record.
 *
 * Nodes 0 and 1 have this cluster's record, with any voters, and its guest may
 * run on either. Node 2 joins later with a stopped VM of the same name, and may
 * be its only voter. A node sees all online nodes, and no others.
 */
#define N 3
#define OURS 0
#define THEIRS 1
#define NOBODY N
#define BIT(n) (1 << (n))
#define ALL (BIT(N) - 1)
#define COUNT(s) (((s) & 1) + ((s) >> 1 & 1) + ((s) >> 2 & 1))

byte holders[2];        /* the nodes that have each record */
byte voters[2];         /* those with a state file that it names */
byte size[2];           /* the number of voters that it names */
byte guest[2] = NOBODY; /* the node on which its guest runs */
byte online = 3;        /* A node whose kemarid is off keeps its guest. */

#define MINE (holders[THEIRS] >> n & 1)
#define OTHER (1 - MINE)
#define RUNS(r) (guest[r] != NOBODY && (online & BIT(guest[r])))
#define VOTES(r) COUNT(voters[r] & online)
#define CAN_DECIDE(r) (2 * VOTES(r) > size[r])

/* ---- each clause, and the -D that leaves it out ---- */
#ifdef IGNORE_UNSEEN
#define UNSEEN(r) false
#else
#define UNSEEN(r) (guest[r] != NOBODY && !RUNS(r))
#endif
#ifdef IGNORE_GUEST
#define KEEPS(r) false
#else
#define KEEPS(r) RUNS(r)
#endif
#ifdef NEED_VOTES
#define WINS(r) false
#else
#define WINS(r) RUNS(r)
#endif
#ifdef BOOT_ANYWAY
#define UNDISPUTED true
#else
#define UNDISPUTED (!(holders[OTHER] & online))
#endif

#define MUST_YIELD (!KEEPS(MINE) && (WINS(OTHER) ||                            \
    (CAN_DECIDE(OTHER) && !UNSEEN(MINE) &&                                     \
     (!CAN_DECIDE(MINE) || 2 * VOTES(OTHER) > N))))

byte changes;

proctype node(byte n)
{
end:
    do
    :: d_step { /* kemarid stops or starts. */
        changes < 5 -> changes++; online = online ^ BIT(n)
    }
    :: d_step {
        (online & BIT(n)) && (holders[OTHER] & online) && MUST_YIELD ->
        assert(guest[MINE] == NOBODY); /* STAYS */
        voters[MINE] = voters[MINE] & ~BIT(n);
        holders[OURS] = holders[OURS] ^ BIT(n);
        holders[THEIRS] = holders[THEIRS] ^ BIT(n)
    }
    :: d_step { /* Pacemaker promotes only with a quorum. */
        changes < 5 && (online & BIT(n)) && 2 * COUNT(online) > N &&
        guest[MINE] == NOBODY && CAN_DECIDE(MINE) && UNDISPUTED ->
        assert(guest[OTHER] == NOBODY); /* ONE GUEST */
        changes++; guest[MINE] = n
    }
    :: d_step {
        changes < 5 && (online & BIT(n)) && guest[MINE] == n ->
        changes++; guest[MINE] = NOBODY
    }
    od
}

init
{
    atomic {
        holders[OURS] = 3; holders[THEIRS] = BIT(2);
        voters[THEIRS] = BIT(2);
        if :: size[THEIRS] = 1 :: size[THEIRS] = 3 fi;
        if :: voters[OURS] = 1 :: voters[OURS] = 3 fi;
        if :: size[OURS] = 2 :: size[OURS] = 3 fi;
        if
        :: guest[OURS] = 0
        :: guest[OURS] = 1
        :: skip
        fi;
        run node(0); run node(1); run node(2)
    };
    timeout;
    assert(online != ALL || guest[OURS] == NOBODY ||
           holders[OURS] == ALL) /* SETTLES */
}
