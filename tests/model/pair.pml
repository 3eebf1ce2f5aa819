/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of a pair: which QEMU runs, which output is released, and
 * which standby may take over (R1, R2 and R4 to R8 of
 * docs/design/ownership.md).
 *
 * Consensus is reduced to what paxos.pml and two_voters.pml verify. Any one
 * claim on the last record may be decided at any time, even after its claimant
 * has died. Each node learns of that later, or never.
 *
 * There are four QEMUs: 0 is the first owner, 1 and 2 are standby candidates,
 * and 3 boots from the disk. Time counts checkpoint intervals, and checkpoint k
 * covers all output of the intervals up to k. A ghost variable serves only the
 * assertions. Most #ifdefs select a broken variant; README.md lists them.
 */
#ifndef GENS
#define GENS 4
#endif
#ifndef LAST
#define LAST 3 /* the number of checkpoints */
#endif
#define I 4
#define NOBODY 4
#define BIT(i) (1 << (i))
#define PAIRS(M) M(0, 1) M(0, 2) M(1, 2)
#define ALL(M) M(0) M(1) M(2) M(3)

#define DEGRADED 1
#define PAIRED 2
#define DOWN 3
typedef record { byte mode, owner, standby, earlier };
record rec[GENS + 1];
byte gen; /* the last decided generation */

/* The pending claims on rec[gen], as a bit mask. */
byte claims;
#define C_PAIR01 1
#define C_PAIR02 2
#define C_PAIR12 4
#define C_DEGRADE 8
#define C_TAKEOVER 16
#define C_BOOT 32
#define C_DOWN 64
#define C_PAIR(p, q) (1 << ((p) + (q) - 1))

#define FRESH 0
#define STANDBY 1
#define RUNNING 2
#define FROZEN 3
#define DEAD 4
#define HOLD 0 /* No output is released. */
#define FREE 1 /* Output is released without an acknowledgment. */
#define ACKED 2
typedef qemu {
    byte state;
    byte known_gen; /* the generation that its kemarid knows */
    /* As a primary */
    byte mode; /* HOLD, FREE, ACKED */
    byte now; /* the current interval */
    byte peer; /* its candidate or standby */
    bool link; /* The stream to the peer is up. */
    byte sent; /* last checkpoint sent */
    byte since; /* the first checkpoint since it buffers output, or 0 */
    byte claim_gen; /* generation on which its claim to pair is based */
    byte acked; /* last acknowledgment that arrived */
    bool write; /* A released write is in flight to the shared disk. */
    /* As a standby */
    byte committed; /* last checkpoint committed */
    byte ack_sent; /* last acknowledgment sent */
    /* ghost */
    byte fork /* the checkpoint from which a successor runs, or NO_FORK */
};
qemu q[I];
byte dead; /* the mask of QEMUs that are confirmed dead */
byte frozen[2]; /* per QEMU, the mask of generations with a handover */
byte did_free, did_confirm; /* masks of QEMUs with a possibly hung command */
byte writer; /* the holder of the reservation */
byte writer_gen; /* the generation of the reservation */
byte reserve_gen[I]; /* the generation of a pending reserve command */
byte head; /* ghost: the QEMU whose history continues */
byte visible; /* ghost: the last released output of that history */
#define NO_FORK (LAST + 2)

#define R rec[gen]
#define K(i) rec[q[i].known_gen]
#define LIVE(i) (q[i].state == STANDBY || q[i].state == RUNNING ||             \
    q[i].state == FROZEN)
#define OWNS(i) (K(i).owner == (i) && K(i).mode != DOWN)

/* ---- claims ---- */
#ifdef NO_BASE /* A claim may build on a superseded record. */
#define BASED(i) true
#else
#define BASED(i) (q[i].known_gen == gen)
#endif
#define CLAIM(i, c) BASED(i) && !(claims & (c)) && gen < GENS

/*
 * Releases the output up to k. ONE HISTORY: a superseded QEMU releases only
 * what its successor also has.
 */
#define RELEASE(i, k)                                                          \
    if                                                                         \
    :: head == (i) -> visible = (visible < (k) -> (k) : visible)               \
    :: else -> assert((k) <= q[i].fork)                                        \
    fi
#define DECIDED(m, o, s, e)                                                    \
    rec[gen + 1].mode = (m); rec[gen + 1].owner = (o);                         \
    rec[gen + 1].standby = (s);                                                \
    rec[gen + 1].earlier = (e) & ~dead;                                        \
    gen++; claims = 0
#define OLD_OWNERS (R.earlier | (R.owner < I -> BIT(R.owner) : 0))
#define DECIDE                                                                 \
    :: d_step { claims & C_PAIR(0, 1) -> DECIDED(PAIRED, 0, 1, R.earlier) }    \
    :: d_step { claims & C_PAIR(0, 2) -> DECIDED(PAIRED, 0, 2, R.earlier) }    \
    :: d_step { claims & C_PAIR(1, 2) -> DECIDED(PAIRED, 1, 2, R.earlier) }    \
    :: d_step { claims & C_DEGRADE ->                                          \
        DECIDED(DEGRADED, R.owner, NOBODY, R.earlier) }                        \
    :: d_step { claims & C_TAKEOVER ->                                         \
        DECIDED(DEGRADED, R.standby, NOBODY, OLD_OWNERS) }                     \
    :: d_step { claims & C_BOOT -> DECIDED(DEGRADED, 3, NOBODY, OLD_OWNERS) }  \
    :: d_step { claims & C_DOWN -> DECIDED(DOWN, R.owner, NOBODY, R.earlier) }
#define LEARN(i)                                                               \
    :: d_step { q[i].known_gen < gen && q[i].state != DEAD ->                  \
        q[i].known_gen = gen }

/* ---- the stream ---- */
#define STREAM(p, s)                                                           \
    :: d_step { /* The owner invites a candidate. */                           \
        q[p].state == RUNNING && OWNS(p) && K(p).mode == DEGRADED &&           \
        q[p].mode == FREE && q[p].peer == NOBODY &&                            \
        q[s].state == FRESH && ((s) == 1 || q[1].state != FRESH) ->            \
        q[p].peer = (s); q[p].link = true; q[p].sent = 0;                      \
        q[p].acked = 0; q[p].since = 0; q[s].state = STANDBY;                  \
        q[s].known_gen = q[p].known_gen                                        \
    }                                                                          \
    :: d_step { /* The standby commits and acknowledges. */                    \
        q[p].peer == (s) && q[p].link && q[s].state == STANDBY &&              \
        q[s].committed < q[p].sent ->                                          \
        q[s].committed = q[p].sent; q[s].ack_sent = q[p].sent                  \
    }                                                                          \
    LATE_ACK(p, s)                                                             \
    :: d_step {                                                                \
        q[p].peer == (s) && LIVE(p) && q[p].acked < q[s].ack_sent ->           \
        q[p].acked = q[s].ack_sent                                             \
    }                                                                          \
    :: d_step { q[p].peer == (s) && q[p].link -> q[p].link = false }           \
    :: d_step { /* The owner claims the pair. */                               \
        q[p].peer == (s) && q[p].state == RUNNING && BUFFERING(p) &&           \
        SYNCED(p) && OWNS(p) && K(p).mode == DEGRADED &&                       \
        q[p].claim_gen < q[p].known_gen &&                                     \
        CLAIM(p, C_PAIR(p, s)) ->                                              \
        claims = claims | C_PAIR(p, s); q[p].claim_gen = q[p].known_gen        \
    }                                                                          \
    :: d_step { /* The candidate is lost before that claim. */                 \
        q[p].peer == (s) && q[p].state == RUNNING && !q[p].link &&             \
        K(p).mode == DEGRADED && OWNS(p) && UNCLAIMED(p) ->                    \
        q[p].peer = NOBODY; q[p].mode = FREE; q[p].since = 0                   \
    }                                                                          \
    :: d_step { /* kemarid confirms the decided pair to the engine. */         \
        q[p].peer == (s) && q[p].state == RUNNING && BUFFERING(p) &&           \
        OWNS(p) && K(p).mode == PAIRED && K(p).standby == (s) ->               \
        q[p].mode = ACKED; did_confirm = did_confirm | BIT(p)                  \
    }                                                                          \
    TAKEOVER(p, s)
#ifdef OLD_CHECKPOINT /* Any acknowledged checkpoint is enough. */
#define SYNCED(p) (q[p].acked > 0 && q[p].since != 0)
#elif defined(UNSYNCED) /* An invitation is enough. */
#define SYNCED(p) (q[p].since != 0)
#else
#define SYNCED(p) (q[p].since != 0 && q[p].acked >= q[p].since)
#endif
#ifdef ABANDON /* The owner may abandon its claim of a pair. */
#define UNCLAIMED(p) true
#else
#define UNCLAIMED(p) (q[p].claim_gen < q[p].known_gen)
#endif
#ifdef KEEP_ACKING /* The standby acknowledges after its takeover. */
#define LATE_ACK(p, s)                                                         \
    :: d_step {                                                                \
        q[p].peer == (s) && q[p].link && q[s].state == RUNNING &&              \
        q[s].ack_sent < q[p].sent -> q[s].ack_sent = q[p].sent                 \
    }
#else
#define LATE_ACK(p, s)
#endif

#define PRIMARY(p)                                                             \
    :: d_step { /* The primary takes a checkpoint. */                          \
        q[p].state == RUNNING && q[p].peer != NOBODY && q[p].now <= LAST ->    \
        q[p].sent = q[p].now; q[p].now++                                       \
    }                                                                          \
    :: d_step { /* It begins to buffer output. */                              \
        q[p].state == RUNNING && q[p].peer != NOBODY && q[p].mode == FREE &&   \
        q[p].since == 0 ->                                                     \
        STOP_RELEASE(p); q[p].since = q[p].now                                 \
    }                                                                          \
    :: d_step { /* It releases unacknowledged output. */                       \
        q[p].state == RUNNING && q[p].mode == FREE && MAY_RELEASE(p) ->        \
        RELEASE(p, q[p].now); q[p].write = CAN_WRITE(p)                        \
    }                                                                          \
    :: d_step { /* It releases acknowledged output. */                         \
        q[p].state == RUNNING && RELEASES(p) && q[p].acked > 0 ->              \
        RELEASE(p, q[p].acked); q[p].write = CAN_WRITE(p)                      \
    }                                                                          \
    :: d_step { /* It claims degraded mode. */                                 \
        OWNS(p) && K(p).mode == PAIRED && LIVE(p) &&                           \
        CLAIM(p, C_DEGRADE) -> claims = claims | C_DEGRADE;                    \
        FREE_ON_CLAIM(p)                                                       \
    }                                                                          \
    :: d_step {                                                                \
        LIVE(p) && OWNS(p) && K(p).mode == DEGRADED &&                         \
        (q[p].state == FROZEN || q[p].mode == ACKED ||                         \
         (q[p].mode == HOLD && q[p].peer != NOBODY &&                          \
          q[p].claim_gen != 0 && q[p].claim_gen < q[p].known_gen &&            \
          q[p].since != 0)) ->                                                 \
        q[p].state = RUNNING; q[p].mode = FREE; q[p].peer = NOBODY;            \
        q[p].link = false; q[p].since = 0;                                     \
        did_free = did_free | BIT(p)                                           \
    }                                                                          \
    STALE(p)
#define MAY_RELEASE(p) (head != (p) || visible < q[p].now || !q[p].write)
#ifdef KEEP_RELEASING /* Buffering begins only when the pair is decided. */
#define STOP_RELEASE(p) skip
#define BUFFERING(p) (q[p].mode != ACKED)
#else
#define STOP_RELEASE(p) q[p].mode = HOLD
#define BUFFERING(p) (q[p].mode == HOLD)
#endif
#ifdef NO_WAIT /* Acknowledgments count before the pair is decided. */
#define RELEASES(p) (q[p].mode == ACKED || (q[p].mode == HOLD &&               \
    q[p].claim_gen != 0 && q[p].claim_gen == q[p].known_gen))
#else
#define RELEASES(p) (q[p].mode == ACKED)
#endif
#ifdef DEGRADE_EARLY /* Output is released before the claim is decided. */
#define FREE_ON_CLAIM(p) q[p].mode = FREE
#else
#define FREE_ON_CLAIM(p) skip
#endif
#ifdef STALE_FREE /* An old release command arrives again. */
#define STALE(p)                                                               \
    :: d_step {                                                                \
        q[p].state == RUNNING && (did_free & BIT(p)) &&                        \
        q[p].mode != FREE -> q[p].mode = FREE                                  \
    }
#elif defined(STALE_CONFIRM) /* An old confirm command arrives again. */
#define STALE(p)                                                               \
    :: d_step {                                                                \
        q[p].state == RUNNING && (did_confirm & BIT(p)) &&                     \
        q[p].mode == HOLD && q[p].peer != NOBODY -> q[p].mode = ACKED          \
    }
#else
#define STALE(p)
#endif

/* ---- takeover ---- */
#ifdef ANY_STANDBY /* A mere candidate may take over. */
#define MAY_TAKE(p, s) (q[s].state == STANDBY && R.owner == (p))
#define CLAIM_TAKEOVER(s) DECIDED(DEGRADED, s, NOBODY, OLD_OWNERS)
#else
#define MAY_TAKE(p, s) (q[s].state == STANDBY &&                               \
    K(s).mode == PAIRED && K(s).standby == (s) && K(s).owner == (p))
#ifdef NO_BASE
#define CLAIM_TAKEOVER(s) DECIDED(DEGRADED, s, NOBODY, OLD_OWNERS)
#else
#define CLAIM_TAKEOVER(s) claims = claims | C_TAKEOVER
#endif
#endif
#ifdef EARLY_RESUME /* The standby resumes before its claim is decided. */
#define NAMED(s) ((K(s).mode == PAIRED && K(s).standby == (s)) ||              \
                  (K(s).mode == DEGRADED && OWNS(s)))
#else
#define NAMED(s) (K(s).mode == DEGRADED && OWNS(s))
#endif
/* On shared storage, no write of the old owner may complete later. */
#if !defined(SHARED) || defined(RESUME_ANY)
#define QUIET(p, s) true
#elif defined(RESERVED)
#define QUIET(p, s) (writer == (s))
#elif defined(FROZEN_EVER) /* A handover of any generation counts. */
#define QUIET(p, s) ((dead & BIT(p)) || frozen[p] != 0)
#else
#define QUIET(p, s) ((dead & BIT(p)) ||                                        \
                     (frozen[p] & BIT(q[s].known_gen - 1)))
#endif
/* With reserved disks, a command may reach the storage late or repeatedly. */
#ifdef RESERVED
#define CAN_WRITE(p) (writer == (p))
#ifdef NO_ABORT /* Preemption does not abort queued writes. */
#define ABORT skip
#else
#define ABORT q[writer].write = false
#endif
#ifdef ANY_GENERATION /* The storage does not compare generations. */
#define NEWER(s) (writer != (s))
#else
#define NEWER(s) (reserve_gen[s] > writer_gen)
#endif
#ifdef RESERVE_EARLY /* The standby reserves before it is the owner. */
#define MAY_RESERVE(s) (K(s).mode == PAIRED && K(s).standby == (s))
#else
#define MAY_RESERVE(s) NAMED(s)
#endif
/* RESERVATION: the running owner of the last record is never preempted. */
#define RESERVE(s)                                                             \
    :: d_step {                                                                \
        q[s].state == STANDBY && MAY_RESERVE(s) && reserve_gen[s] == 0 ->      \
        reserve_gen[s] = q[s].known_gen                                        \
    }                                                                          \
    :: d_step {                                                                \
        reserve_gen[s] != 0 && NEWER(s) ->                                     \
        assert(R.owner != writer || q[writer].state != RUNNING);               \
        ABORT; writer = (s); writer_gen = reserve_gen[s]                       \
    }
#else
#define CAN_WRITE(p) true
#define RESERVE(s)
#endif
#define TAKEOVER(p, s)                                                         \
    :: d_step {                                                                \
        MAY_TAKE(p, s) && CLAIM(s, C_TAKEOVER) -> CLAIM_TAKEOVER(s)            \
    }                                                                          \
    :: d_step { /* The standby resumes with NOTHING MISSING. */                \
        q[s].state == STANDBY && NAMED(s) && q[p].peer == (s) &&               \
        QUIET(p, s) ->                                                         \
        assert(head == (p) && visible <= q[s].committed &&                     \
        q[s].committed > 0);                                                   \
        q[p].fork = q[s].committed; head = (s); visible = q[s].committed;      \
        q[s].state = RUNNING; q[s].mode = FREE; q[s].now = q[s].committed + 1  \
    }
/* The primary drains its writes, sends a last checkpoint and freezes. */
#define HANDOVER(p)                                                            \
    :: d_step {                                                                \
        q[p].state == RUNNING && q[p].mode == ACKED && OWNS(p) &&              \
        K(p).mode == PAIRED && q[p].now <= LAST ->                             \
        q[p].sent = q[p].now; q[p].now++; q[p].state = FROZEN;                 \
        q[p].write = false;                                                    \
        frozen[p] = frozen[p] | BIT(q[p].known_gen)                            \
    }

/* ---- death, and booting ---- */
#define DIE(i) q[i].state = DEAD; q[i].write = false
#define CRASH(i)                                                               \
    :: d_step { LIVE(i) -> DIE(i) }                                            \
    :: d_step {                                                                \
        PROVEN_DEAD(i) && !(dead & BIT(i)) -> dead = dead | BIT(i)             \
    }
#ifdef SILENCE /* Silence or fabric fencing counts as death. */
#define PROVEN_DEAD(i) LIVE(i)
#else
#define PROVEN_DEAD(i) (q[i].state == DEAD)
#endif
/* LATE WRITES: no write completes after a successor has resumed. */
#ifdef SHARED
#define LAND(i)                                                                \
    :: d_step {                                                                \
        q[i].write -> assert(q[i].fork == NO_FORK || q[i].state == DEAD);      \
        q[i].write = false                                                     \
    }
#else
#define LAND(i)
#endif
#ifdef DOWN_FIRST /* A stop claims "down" before it kills QEMU. */
#define STOPPED(i) LIVE(i)
#else
#define STOPPED(i) (q[i].state == DEAD)
#endif
#define STOP(i)                                                                \
    :: d_step {                                                                \
        STOPPED(i) && OWNS(i) && q[i].known_gen == gen &&                      \
        CLAIM(i, C_DOWN) -> claims = claims | C_DOWN                           \
    }
#ifdef BOOT_OWNER /* A boot does not wait for the owner's death. */
#define OWNER_GONE true
#else
#define OWNER_GONE (dead & BIT(R.owner))
#endif
#ifdef BOOT_EARLIER /* A boot does not wait for earlier owners. */
#define EARLIER_GONE true
#else
#define EARLIER_GONE (!(R.earlier & ~dead))
#endif
#ifdef BOOT_STANDBY /* A boot does not wait for the standby. */
#define STANDBY_GONE true
#else
#define STANDBY_GONE (R.mode != PAIRED || (dead & BIT(R.standby)))
#endif
#ifdef DOWN_ENOUGH /* A "down" record allows a boot by itself. */
#define MAY_BOOT (R.mode == DOWN || (OWNER_GONE && EARLIER_GONE &&             \
                                     STANDBY_GONE))
#else
#define MAY_BOOT ((R.mode == DOWN || OWNER_GONE) && EARLIER_GONE &&            \
                  STANDBY_GONE)
#endif
#ifdef BOOT_STALE /* A boot may rely on a superseded record. */
#define BY_OLD (R.mode != PAIRED && rec[1].mode == DEGRADED &&                 \
                (dead & BIT(rec[1].owner)))
#else
#define BY_OLD false
#endif
/* COLD BOOT: no other guest runs, and no live standby is discarded. */
#define IDLE(i) (q[i].state != RUNNING && q[i].state != FROZEN && !q[i].write)
#define COLD_BOOT                                                              \
    :: d_step {                                                                \
        q[3].state == FRESH && gen < GENS && !(claims & C_BOOT) &&             \
        (MAY_BOOT || BY_OLD) -> claims = claims | C_BOOT;                      \
        assert(R.mode != PAIRED || q[R.standby].state != STANDBY)              \
    }                                                                          \
    :: d_step {                                                                \
        q[3].state == FRESH && R.owner == 3 ->                                 \
        assert(IDLE(0) && IDLE(1) && IDLE(2));                                 \
        q[3].state = DEAD                                                      \
    }

active proctype all()
{
    d_step {
        gen = 1; rec[1].mode = DEGRADED; rec[1].owner = 0;
        rec[1].standby = NOBODY;
        q[0].state = RUNNING; q[0].mode = FREE; q[0].now = 1;
        q[0].known_gen = 1;
        q[0].peer = NOBODY; q[1].peer = NOBODY; q[2].peer = NOBODY;
        q[3].peer = NOBODY;
        did_free = 1; /* Generation 1 had a release command. */
#ifdef START_PAIRED
        rec[1].mode = PAIRED; rec[1].standby = 1;
        q[0].mode = ACKED; q[0].peer = 1; q[0].link = true;
        q[0].sent = 1; q[0].acked = 1; q[0].now = 2; q[0].since = 1;
        visible = 1; did_confirm = 1;
        q[1].state = STANDBY; q[1].committed = 1; q[1].ack_sent = 1;
        q[1].known_gen = 1;
#endif
        q[0].fork = NO_FORK; q[1].fork = NO_FORK; q[2].fork = NO_FORK
    }
end:
    do
    DECIDE
    PAIRS(STREAM)
    PRIMARY(0) PRIMARY(1)
    LEARN(0) LEARN(1) LEARN(2)
    HANDOVER(0) HANDOVER(1)
    RESERVE(1) RESERVE(2)
    CRASH(0) CRASH(1) CRASH(2)
    LAND(0) LAND(1)
    STOP(0) STOP(1)
    COLD_BOOT
    od
}
