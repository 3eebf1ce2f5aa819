/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of the rule that decides whether a resync may overwrite a
 * replica (R9 of docs/design/disks.md; kemarid/core/replica.c).
 *
 * NO LOSS: a resync overwrites only data that its source also has.
 *
 * NO QUESTION: an untouched replica of the source's timeline is overwritten
 * without asking the operator.
 *
 * `data` is a set of acknowledged writes. One write per epoch is enough,
 * because the rule never looks inside an epoch.
 */

#ifndef EPOCHS
#define EPOCHS 5 /* the total of all timelines, at most 7 */
#endif
#define FOREIGN 128 /* the operator's own write */
#define NOBODY 2

/* The replicas of two nodes, and a backup of the whole host 0. */
byte data[3];
byte timeline[3], epoch[3];
byte parent[3], forked[3]; /* the earlier timeline, and its last epoch */
bool changed[3], crashed[3], outdated[3];
bool spare[3];
bool open[2];

/* The ownership record. */
byte r_timeline, r_epoch, r_min_epoch;
bool current[2];

byte owner = NOBODY;
bool paired, started, was_current;
byte timelines, writes;

#define OTHER (1 - n)
#define WHEN(c, what) if :: (c) -> what :: else fi
#define EPOCHS_LEFT (writes < EPOCHS)
#define NEW_EPOCH r_epoch++; r_min_epoch = r_epoch; writes++

/* ---- each clause, and the -D that leaves it out ---- */
#ifdef NO_STAMP
#define INTACT(n) true
#else
#define INTACT(n) (!changed[n])
#endif
#ifdef ANY_TIMELINE
#define SAME(n) true
#else
#define SAME(n) (timeline[n] == r_timeline)
#endif
#ifdef NO_MIN_EPOCH
#define RECENT(n) true
#else
#define RECENT(n) (epoch[n] >= r_min_epoch)
#endif
#ifdef TRUST_CRASHED
#define CLOSED(n) true
#else
#define CLOSED(n) (!crashed[n])
#endif
#ifdef FORK_OUTDATED
#define HAS_PAST(n) INTACT(n)
#else
#define HAS_PAST(n) (INTACT(n) && !outdated[n])
#endif
#ifdef JOIN_MARKED
#define MAY_JOIN(n) true
#else
#define MAY_JOIN(n) (!spare[n])
#endif

#define IDLE_SPARE(n) (spare[n] && epoch[n] <= forked[OTHER] + 1)
/* This is kmr_replica_compare(). A discarded replica counts as empty. */
#define MAY_OVERWRITE(n) (data[n] == 0 || (INTACT(n) && timeline[n] != 0 &&    \
    ((SAME(n) && epoch[n] <= r_epoch) ||                                       \
     (timeline[n] == parent[OTHER] &&                                          \
      ((epoch[n] <= forked[OTHER] && CLOSED(n)) || IDLE_SPARE(n))))))

inline assign(to, from)
{
    data[to] = data[from]; timeline[to] = timeline[from];
    epoch[to] = epoch[from]; parent[to] = parent[from];
    forked[to] = forked[from]; changed[to] = changed[from];
    crashed[to] = crashed[from]; outdated[to] = outdated[from];
    spare[to] = spare[from]
}

inline catch_up(n)
{
    WHEN(current[n] && epoch[n] < r_min_epoch,
         epoch[n] = r_min_epoch; outdated[n] = false)
}

inline boot(n)
{
    r_epoch++; writes++; epoch[n] = r_epoch; crashed[n] = false;
    spare[n] = false;
    open[n] = true; owner = n; paired = false; started = false;
    was_current = current[OTHER]; current[n] = true; current[OTHER] = false
}

proctype node(byte n)
{
end:
    do
    :: d_step { /* A current replica boots (R8). */
        EPOCHS_LEFT && !open[0] && !open[1] && current[n] && INTACT(n) &&
        timeline[n] == r_timeline && RECENT(n) && !outdated[n] -> boot(n)
    }
    :: d_step { /* A first boot, a lost record or force-boot forks. */
        EPOCHS_LEFT && !open[0] && !open[1] && timelines < 2 ->
        parent[n] = (HAS_PAST(n) -> timeline[n] : 0);
        forked[n] = (HAS_PAST(n) -> epoch[n] : 0);
        timelines++; timeline[n] = timelines; r_timeline = timelines;
        changed[n] = false; outdated[n] = false;
        r_epoch = 0; r_min_epoch = 0; current[OTHER] = false; boot(n)
    }
    :: d_step { /* The boot fails. */
        owner == n && !started ->
        owner = NOBODY; open[n] = false; current[OTHER] = was_current;
        was_current = false
    }
    :: d_step { owner == n && !started -> started = true; was_current = false }
    :: d_step { /* The guest acknowledges a write. */
        owner == n && started && (!paired || open[OTHER]) ->
        data[n] = data[n] | 1 << (writes - 1);
        WHEN(paired, data[OTHER] = data[n])
    }
    :: d_step { /* A resync begins if R9 allows it. */
        owner == OTHER && started && !paired && !open[n] ->
        if
        :: MAY_OVERWRITE(n) ->
            assert((data[n] & ~data[OTHER]) == 0); /* NO LOSS */
            timeline[n] = r_timeline; epoch[n] = r_epoch;
            parent[n] = parent[OTHER]; forked[n] = forked[OTHER];
            changed[n] = false; crashed[n] = false; outdated[n] = true;
            open[n] = true; spare[n] = false
        :: else ->
            assert(changed[n] || timeline[n] != r_timeline) /* NO QUESTION */
        fi
    }
#ifdef SPARES
    :: d_step { /* It is for a spare. The standby is not modeled. */
        owner == OTHER && started && !paired && !open[n] && MAY_OVERWRITE(n) ->
        timeline[n] = r_timeline; epoch[n] = r_epoch;
        parent[n] = parent[OTHER]; forked[n] = forked[OTHER];
        changed[n] = false; crashed[n] = false; outdated[n] = true;
        open[n] = true; spare[n] = true
    }
    :: d_step { open[n] && spare[n] -> spare[n] = false } /* It joins. */
#endif
    :: d_step { /* The resync completes, and the pair is recorded. */
        EPOCHS_LEFT && owner == OTHER && !paired && open[n] && MAY_JOIN(n) ->
        data[n] = data[OTHER]; paired = true; current[n] = true; NEW_EPOCH
    }
    :: d_step { /* The survivor continues degraded, or takes over. */
        EPOCHS_LEFT && paired && open[n] && !open[OTHER] ->
        owner = n; paired = false; current[OTHER] = false; NEW_EPOCH
    }
    :: d_step { /* The guest stops cleanly. */
        EPOCHS_LEFT && owner == n && started -> owner = NOBODY; paired = false;
        NEW_EPOCH
    }
    /* The metadata follows the record at any later time. */
    :: d_step { open[n] -> catch_up(n) }
    :: d_step {
        open[n] -> catch_up(n); open[n] = false;
        WHEN(owner == n, owner = NOBODY)
    }
    :: d_step {
        open[n] -> crashed[n] = true; open[n] = false;
        WHEN(owner == n, owner = NOBODY)
    }
    :: d_step {
        !open[n] && !current[n] && timeline[n] == r_timeline &&
        epoch[n] < r_min_epoch && r_min_epoch == r_epoch ->
        epoch[n] = r_min_epoch; outdated[n] = true; crashed[n] = false
    }

    /* ---- the operator ---- */
    :: d_step { !open[n] -> data[n] = FOREIGN; changed[n] = true }
    :: d_step { !open[n] -> data[n] = 0; changed[n] = true }
    :: d_step { n == 0 && !open[0] && !changed[0] -> assign(2, 0) }
    :: d_step { n == 0 && !open[0] -> assign(0, 2) }
    od
}

init
{
    atomic { run node(0); run node(1) }
}
