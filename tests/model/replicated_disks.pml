/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of replicated disks: the journal, the write-intent bitmap and
 * the resync (docs/design/disks.md).
 *
 * Each of two nodes has a replica, and neither is fenced. The model follows one
 * block of one bitmap region. The ownership record is reduced to what pair.pml
 * verifies. README.md lists the abstractions and the broken variants.
 *
 * Nodes are named by their role. When the standby's node becomes the owner, the
 * two disks swap places, so takeovers, boots and resyncs need no bound.
 *
 * With PIPELINED, a protected primary captures a checkpoint while the previous
 * one is in flight, and knows the standby's backlog only from the counts in the
 * acknowledgments, as in kemari_journal_note_progress().
 */
#ifndef WRITES
#define WRITES 2
#endif
#define BIT(i) (1 << (i))
/* The block holds the number of a write in the surviving history, or this. */
#define DIVERGED (WRITES + 1) /* a write of another history */

#define P 0 /* the primary's node */
#define S 1 /* the standby's node */
byte reads[2]; /* the value that the node's QEMU reads */
byte on_disk[2]; /* the mask of values that the next QEMU may find */
bool wrote[2]; /* LAZY_FLUSH only: this QEMU has written */

#define DEGRADED 0
#define PAIRED 1
#define TAKEN_OVER 2 /* The mode is degraded, and S is the owner. */
#define DOWN 3
byte record;
bool in_sync; /* The guest has powered off with two equal replicas. */
bool claimed; /* A claim of the pair is pending. */

/* The primary. */
#define DEAD 0
#define STANDALONE 1
#define FLUSHED 2 /* The first step of a resync is done. */
#define COPYING 3 /* The journal is enabled. */
#define COPIED 4
#define JOINED 5
byte phase;
#define CLEAN 0
#define DIRTY 1
#define SETTING 2
#define WRITABLE 3
#define CLEARING 4
#define REQUESTED 1
#define MARKED 2
byte ahead; /* the state of a mark ahead of the writer, or 0 */
byte region;
bool bitmap_valid; /* The bitmap covers all differences from S. */
#define UNKNOWN 0
#define WATCHED 1 /* The resync has read the region, and it is unchanged. */
#define RESYNCED 2 /* The next resync of S skips the region. */
byte map;
bool cleaning; /* The flush before a CLEAR is in progress. */
bool clear_due; /* The CLEAR waits for the standby's flush. */

/* The primary's guest. */
byte done; /* the last write that has completed */
byte synced; /* the last write that the guest has flushed */
#define QUEUED 1
#define ISSUED 2
#define UNJOURNALED 3 /* The write was issued before the journal began. */
byte flight; /* the state of write number done + 1 */

/* The stream. A journal record is the number of a write, or one of these. */
#define FLUSH 8
#define OWN_FLUSH 9 /* No output waits for this one, unlike for a FLUSH. */
#define MARK 16
#define CLEAR 32
#define FIRST 64 /* This tags the first resumable checkpoint. */
chan journal = [12] of { byte };
byte data; /* 1 + the resync data in flight, or 0 */
byte ack; /* the acknowledgment in flight: MARK, CLEAR, FIRST */

/* The standby, and its committed checkpoint. */
bool standby, standby_bit;
chan backlog = [12] of { byte };
bool resumable, ack_due;
byte c_done, c_synced, c_ack;
bool c_flight;

#ifdef PIPELINED
/* The counts leave out MARK and CLEAR, which never wait in the backlog. */
bool piped; /* The first resumable checkpoint is acknowledged. */
byte in_flight; /* checkpoints whose acknowledgment has not arrived */
byte later; /* the records of the second of them */
byte limit; /* So many of the newest cut records may be pending. */
byte behind; /* the cut records from an OWN_FLUSH on, until it is replayed */
bool captured; /* A checkpoint is on its way, with these contents. */
chan wire = [12] of { byte };
byte w_done, w_synced, w_limit;
bool w_flight;
byte c_limit;
chan acks = [2] of { byte, byte }; /* MARK and CLEAR, and the pending records */
hidden byte y;
#endif

bool earlier; /* An earlier owner on S can still write to the region. */

/* These variables serve only the assertions. */
byte seen; /* the last write that clients may know as completed */
byte durable; /* the last write that clients may know as flushed */
bool partial; /* The resync of S is incomplete. */

hidden byte x;

/* ---- each clause, and the -D that leaves it out ---- */
#ifdef WRITE_EARLY
#define MAY_WRITE (region == WRITABLE || region == SETTING)
#else
#define MAY_WRITE (region == WRITABLE)
#endif
#ifdef CLEAR_BUSY
#define QUIET true
#else
#define QUIET (flight < ISSUED)
#endif
#ifdef NO_WAIT
#define WAITED true
#else
#define WAITED (flight != UNJOURNALED)
#endif
#ifdef AT_END
#define JOURNALED true
#else
#define JOURNALED (phase >= COPYING)
#endif
#ifdef TRUST_BITMAP
#define BITMAP_VALID true
#else
#define BITMAP_VALID bitmap_valid
#endif
#ifdef DATA_LATE
#define DATA_FIRST true
#else
#define DATA_FIRST (!data)
#endif
#if defined(PIPELINED)
#define APPLIED (len(backlog) <= c_limit)
#elif defined(ACK_EARLY)
#define APPLIED (len(backlog) == 0 || (resumable && !(c_ack & FIRST)))
#else
#define APPLIED (len(backlog) == 0 || (resumable && !backlog??[FLUSH]))
#endif
#ifdef CLEAR_UNREPLAYED
#define REPLAYED (len(backlog) < 2) /* This only bounds the backlog. */
#elif defined(PIPELINED)
#define REPLAYED (standby && !journal??[OWN_FLUSH] && !behind)
#else
#define REPLAYED (standby && !journal??[OWN_FLUSH] && !backlog??[OWN_FLUSH])
#endif
#ifdef UNMARK_REQUESTED
#define MAY_UNMARK ahead
#else
#define MAY_UNMARK (ahead == MARKED)
#endif
#ifdef UNWRITTEN
#define WRITTEN true
#else
#define WRITTEN (len(backlog) == 0)
#endif
#ifdef DEGRADE_EARLY
#define IS_DEGRADED true
#else
#define IS_DEGRADED (record == DEGRADED && !claimed)
#endif
#ifdef CLEAR_ANY
#define STILL_CLEARING true
#else
#define STILL_CLEARING (region == CLEARING)
#endif
#ifdef CLEAN_LATE
#define STILL_JOINED true
#else
#define STILL_JOINED (phase == JOINED)
#endif
#ifdef ANY_REPLICA
#define S_CURRENT true
#else
#define S_CURRENT (record == PAIRED || (record == DOWN && in_sync))
#endif
#ifdef RESUME_WRITTEN
#define COMPLETED skip
#else
#define COMPLETED map = UNKNOWN
#endif
#ifdef RESUME_REPLAYED
#define SENT skip
#else
#define SENT map = UNKNOWN
#endif
#ifdef LAZY_FLUSH
#define WROTE(n) wrote[n] = true
#define FLUSHES(n) wrote[n]
#else
#define WROTE(n) skip
#define FLUSHES(n) true
#endif

#define WHEN(c, what) if :: (c) -> what :: else fi
#define DROP(c) do :: c?_ :: empty(c) -> break od; skip
#define PUT(n, v) reads[n] = v; on_disk[n] = on_disk[n] | BIT(v); WROTE(n)
/* A flush does not cover a write in flight. */
#define FLUSH_P WHEN(FLUSHES(P), on_disk[P] = on_disk[P] & (BIT(done) |        \
    BIT(reads[P])))
/* Records that no standby will receive are not kept. */
#define APPEND(l) WHEN(standby && phase >= COPYING, journal!l)
#define RELEASE WHEN(phase != JOINED, seen = done; durable = synced)
#define NEWEST (done + (flight != 0))
#define CAN_COMMIT (!ack_due)

#ifdef PIPELINED
#define BOTH 48 /* MARK | CLEAR */
#define IN_TURN (phase != JOINED)
#define NONE_CAPTURED (!captured)
#define MARK_ACKED ((ack & MARK) || acks??[MARK, _] || acks??[BOTH, _])
#define EMPTY_WIRE captured = false; w_done = 0; w_synced = 0; w_limit = 0;    \
    w_flight = false; DROP(wire)
#define END_PIPELINE piped = false; in_flight = 0; later = 0; limit = 0;       \
    behind = 0; do :: acks?_, _ :: empty(acks) -> break od; skip
#define LOSE_CAPTURED c_limit = 0; EMPTY_WIRE
#define SEND_ACK                                                               \
    if :: piped -> acks!c_ack, len(backlog)                                    \
    :: else -> WHEN(phase != DEAD, ack = ack | c_ack) fi; c_limit = 0
#define BEGIN_PIPELINE piped = (phase == JOINED)
#else
#define IN_TURN true
#define NONE_CAPTURED true
#define MARK_ACKED (ack & MARK)
#define END_PIPELINE skip
#define LOSE_CAPTURED skip
#define SEND_ACK WHEN(phase != DEAD, ack = ack | c_ack)
#define BEGIN_PIPELINE skip
#endif

/* Updates the region's state for a write. */
inline touch()
{
    if
    :: phase != JOINED -> region = DIRTY
    :: phase == JOINED && ahead ->
        region = (ahead == MARKED -> WRITABLE : SETTING); ahead = 0
    :: phase == JOINED && !ahead && region != WRITABLE && region != SETTING ->
        region = SETTING; APPEND(MARK)
    :: else
    fi
}

/* The standby receives record x. The bitmap's records overtake the backlog. */
inline receive()
{
    if
    :: x & (MARK | CLEAR) -> standby_bit = (x == MARK); c_ack = c_ack | x
    :: else -> backlog!x
    fi
}

/* The primary learns that the standby has these bitmap records. */
inline acknowledged(records)
{
    WHEN((records & CLEAR) && region == CLEARING, region = CLEAN);
    WHEN((records & MARK) && region == SETTING, region = WRITABLE);
    WHEN((records & MARK) && ahead == REQUESTED, ahead = MARKED)
}

/* Takes and commits a checkpoint. A lost checkpoint changes nothing. */
inline checkpoint()
{
    do
    :: journal?x ->
        receive();
        WHEN(x != FLUSH && x != OWN_FLUSH, SENT)
    :: empty(journal) -> break
    od;
    ack_due = true;
    WHEN(phase == JOINED,
         resumable = true; c_done = done; c_synced = synced;
         c_flight = (flight != 0))
}

inline kill_primary()
{
    done = NEWEST; flight = 0; phase = DEAD; region = CLEAN;
    bitmap_valid = false; map = UNKNOWN; ahead = 0; clear_due = false;
    cleaning = false; ack = 0; reads[P] = 0; wrote[P] = false; DROP(journal);
    END_PIPELINE
}

inline kill_standby()
{
    standby = false; standby_bit = false; resumable = false; ack_due = false;
    data = 0;
    c_done = 0; c_synced = 0; c_flight = false; c_ack = 0;
    reads[S] = 0; wrote[S] = false; DROP(backlog); DROP(journal); LOSE_CAPTURED
}

/* The old primary gets no new acknowledgment, but one may be in flight. */
inline swap_roles()
{
    assert(!partial); /* NO PARTIAL RESYNC */
    earlier = phase != DEAD &&
              (phase != JOINED || MAY_WRITE || flight >= ISSUED ||
              ahead == MARKED || MARK_ACKED);
    kill_primary();
    x = on_disk[P]; on_disk[P] = on_disk[S]; on_disk[S] = x
}

/* Writes that are newer than the surviving guest have diverged. */
#define FORK(n) WHEN(on_disk[n] >= BIT(NEWEST + 1),                            \
                     on_disk[n] = (on_disk[n] & (BIT(NEWEST + 1) - 1)) |       \
                     BIT(DIVERGED))
inline resume()
{
    FORK(P); FORK(S); record = DEGRADED; claimed = false; phase = STANDALONE;
    RELEASE;
    in_sync = false
}

/*
 * A new QEMU finds any write since the last flush. Older ones may come back
 * after it; newer ones are lost for good.
 */
#define FINDS(n, v) :: on_disk[n] & BIT(v) -> reads[n] = v
#define START(n)                                                               \
    if FINDS(n, 0) FINDS(n, 1) FINDS(n, 2) FINDS(n, 3) FINDS(n, 4) fi

active proctype all()
{
    d_step { on_disk[P] = BIT(0); on_disk[S] = BIT(DIVERGED);
    phase = STANDALONE }
end:
    do
    /* ---- the guest ---- */
    :: d_step {
        phase != DEAD && !flight && done < WRITES -> flight = QUEUED; touch()
    }
    :: d_step { /* The guest retries, or writes elsewhere in the region. */
        phase != DEAD -> touch()
    }
    :: d_step {
        flight == QUEUED && (phase != JOINED || MAY_WRITE) ->
        touch(); flight = (JOURNALED -> ISSUED : UNJOURNALED)
    }
    :: d_step { flight >= ISSUED && reads[P] == done -> PUT(P, done + 1) }
    :: d_step { /* The write completes. */
        flight >= ISSUED && reads[P] != done -> done++;
        WHEN(flight == ISSUED, APPEND(done));
        flight = 0; COMPLETED; RELEASE
    }
    :: d_step {
        phase != DEAD && synced != done -> FLUSH_P; synced = done;
        WHEN(phase == JOINED, APPEND(FLUSH));
        RELEASE
    }
#ifdef OVERLAP /* Two writes complete in the opposite of their disk order. */
    :: d_step {
        flight == ISSUED && reads[P] != done && done + 2 <= WRITES &&
        phase == JOINED && MAY_WRITE -> done = done + 2; PUT(P, done);
        APPEND(done); APPEND(done - 1); flight = 0
    }
#endif
#ifdef FAILED /* A failed write changes the disk, but has no record. */
    :: d_step { flight >= ISSUED && reads[P] != done -> done++; flight = 0;
        RELEASE }
#endif
    :: d_step {
        earlier -> on_disk[S] = on_disk[S] | BIT(DIVERGED);
        WHEN(standby, reads[S] = DIVERGED)
    }

    /* ---- checkpoints ---- */
    :: d_step {
        phase >= COPYING && standby && CAN_COMMIT && DATA_FIRST && IN_TURN ->
        checkpoint()
    }
#ifdef PIPELINED
    :: d_step { /* The primary cuts the journal. */
        piped && standby && in_flight < 2 && !captured ->
        do
        :: journal?x ->
            wire!x;
            WHEN(x != FLUSH && x != OWN_FLUSH, SENT);
            WHEN(!(x & (MARK | CLEAR)),
                 later = later + in_flight;
                 limit = (x == FLUSH -> 0 : limit + 1);
                 behind = (x == OWN_FLUSH -> 1 : behind + (behind != 0)))
        :: empty(journal) -> break
        od;
        captured = true; in_flight++;
        w_done = done; w_synced = synced; w_flight = (flight != 0);
        w_limit = limit
    }
    :: d_step { /* The standby commits, even after the primary's death. */
        captured && CAN_COMMIT ->
        do :: wire?x -> receive() :: empty(wire) -> break od;
        ack_due = true; c_done = w_done; c_synced = w_synced;
        c_flight = w_flight; c_limit = w_limit; EMPTY_WIRE
    }
#ifdef LAST_LIMIT /* A later checkpoint's limit replaces this one's. */
    :: d_step { ack_due && captured -> c_limit = w_limit }
#endif
    :: d_step { /* The acknowledgment of the older checkpoint arrives. */
        acks?x, y;
#ifdef LAST_RECORDS /* It is taken for the records of the newer one, too. */
        WHEN(wire??[MARK], x = x | MARK);
#endif
        acknowledged(x);
#ifdef OWN_PENDING
        WHEN(y < behind, behind = 0);
#endif
        y = y + later;
        WHEN(y < behind, behind = 0);
        WHEN(y < limit, limit = y);
        in_flight--; later = 0
    }
#endif
    :: d_step {
        backlog?x ->
        if
        :: x == FLUSH || x == OWN_FLUSH ->
            WHEN(FLUSHES(S), on_disk[S] = BIT(reads[S])); partial = false
        :: else -> PUT(S, x); partial = partial || !resumable
        fi
    }
    :: d_step { /* The standby acknowledges, so output may become visible. */
        ack_due && APPLIED && !(ack && c_ack) ->
        WHEN(resumable && len(backlog) == 0,
             assert(reads[S] == c_done ||
                    reads[S] == c_done + c_flight)); /* EQUAL */
        WHEN(phase == JOINED && resumable, seen = c_done; durable = c_synced);
        SEND_ACK;
        ack_due = false; c_ack = 0
    }
    :: d_step { /* The acknowledgment arrives, even in degraded mode. */
        ack ->
        acknowledged(ack);
        WHEN(ack & FIRST, bitmap_valid = true; map = UNKNOWN;
             claimed = (phase == JOINED); BEGIN_PIPELINE);
        ack = 0
    }

    /* ---- marks ahead of the writer ---- */
    :: d_step {
        phase == JOINED && region == CLEAN && !ahead && len(journal) < 2 ->
        ahead = REQUESTED; APPEND(MARK)
    }
    :: d_step { phase == JOINED && MAY_UNMARK -> ahead = 0; APPEND(CLEAR) }

    /* ---- clearing the bitmap ---- */
    :: d_step { /* A flush covers only the writes before its start. */
        phase == JOINED && region == WRITABLE && QUIET && !cleaning &&
        !clear_due ->
        region = CLEARING; cleaning = true;
#ifndef CLEAR_NO_LOCAL_FLUSH
        FLUSH_P
#endif
    }
#ifdef CLEAR_TWICE /* A second clearing begins, and its flush is slow. */
    :: d_step {
        phase == JOINED && region == WRITABLE && QUIET && cleaning ->
        region = CLEARING
    }
#endif
    :: d_step {
        cleaning -> cleaning = false; clear_due = true;
#ifndef CLEAR_NO_PEER_FLUSH
        WHEN(phase == JOINED, APPEND(OWN_FLUSH));
#endif
#ifdef CLEAN_EARLY
        WHEN(phase == JOINED && region == CLEARING, region = CLEAN)
#endif
    }
    :: d_step {
        clear_due && REPLAYED -> clear_due = false;
        WHEN(STILL_JOINED && STILL_CLEARING, APPEND(CLEAR))
    }

    /* ---- resync ---- */
    :: d_step {
        phase == STANDALONE -> phase = FLUSHED;
#ifndef JOIN_NO_LOCAL_FLUSH
        FLUSH_P
#endif
    }
    :: atomic {
#ifndef TWO_QEMUS
        !earlier &&
#endif
        phase == FLUSHED -> START(S);
#ifndef OLD_ACK
        ack = 0;
#endif
        standby = true; phase = COPYING; WHEN(map == WATCHED, map = UNKNOWN)
    }
    :: d_step {
        phase == COPYING && standby && WAITED && CAN_COMMIT -> phase = COPIED;
        WHEN((region != CLEAN || !BITMAP_VALID) && map != RESYNCED,
             data = reads[P] + 1; map = WATCHED)
    }
    :: d_step { /* The target flushes, after all earlier messages. */
        phase == COPIED && standby && map == WATCHED && !data && CAN_COMMIT ->
#ifndef RESUME_UNFLUSHED
        WHEN(FLUSHES(S), on_disk[S] = BIT(reads[S]));
#endif
        map = RESYNCED
    }
    :: d_step {
        data -> x = data - 1; data = 0;
        WHEN(reads[S] != x, PUT(S, x); partial = true)
    }
    :: d_step { /* The primary takes the first resumable checkpoint. */
        phase == COPIED && !data && CAN_COMMIT -> phase = JOINED;
#ifndef JOIN_NO_PEER_FLUSH
        APPEND(FLUSH);
#else
        partial = false; /* This variant should fail by its data loss. */
#endif
#ifndef JOIN_NO_BITMAP
        WHEN(region != CLEAN, region = SETTING; APPEND(MARK));
#endif
#ifdef VALID_EARLY
        bitmap_valid = true;
#endif
        WHEN(standby, c_ack = FIRST; checkpoint())
    }
    :: d_step { phase >= FLUSHED && !standby && IS_DEGRADED ->
        phase = STANDALONE; ahead = 0; RELEASE; END_PIPELINE }

    /* ---- the record: a claim may be decided after its QEMU died ---- */
    :: d_step { claimed -> claimed = false; record = PAIRED }
    :: d_step { claimed || record == PAIRED -> claimed = false;
        record = DEGRADED }
    :: d_step { record == PAIRED -> record = TAKEN_OVER }
    :: d_step { /* A clean stop: the last checkpoint flushes both disks. */
        phase == JOINED && standby && resumable && !flight && !ack_due &&
        len(journal) == 0 && len(backlog) == 0 && NONE_CAPTURED ->
        FLUSH_P;
#ifndef STOP_UNFLUSHED
        on_disk[S] = BIT(reads[S]);
#endif
        synced = done; kill_primary(); in_sync = true
    }
    :: d_step {
        phase == DEAD && record <= PAIRED ->
#ifdef DOWN_BOTH
        in_sync = true;
#endif
        in_sync = in_sync && record == PAIRED;
        record = DOWN; claimed = false; durable = synced
    }
    :: d_step { /* The standby stops acknowledging, and resumes. */
        record == TAKEN_OVER && resumable && WRITTEN ->
        assert(c_done >= seen && c_synced >= durable); /* NOTHING MISSING */
        assert(reads[S] == c_done ||
               reads[S] == c_done + c_flight); /* CONSISTENT */
        swap_roles();
        reads[P] = reads[S]; wrote[P] = wrote[S]; bitmap_valid = true;
        done = c_done; synced = c_synced; flight = (c_flight -> QUEUED : 0);
#ifndef BITMAP_LOST
        region = (standby_bit -> DIRTY : CLEAN);
#endif
        kill_standby(); resume()
    }
    :: atomic { /* One of the nodes boots the guest. */
        if
        :: !standby && phase == DEAD && record != TAKEN_OVER
        :: d_step {
            !standby && (record == TAKEN_OVER || (phase == DEAD &&
            S_CURRENT)) ->
            swap_roles()
        }
        fi;
        START(P);
        d_step {
            assert(reads[P] <= done);    /* ONE HISTORY */
            assert(reads[P] >= durable); /* NOTHING MISSING */
            done = reads[P]; synced = durable;
            bitmap_valid = in_sync && record == DOWN;
            on_disk[P] = on_disk[P] & (BIT(done + 1) - 1);
            resume()
        }
    }

    /* ---- a QEMU is killed, or its node loses the power ---- */
    :: d_step { phase != DEAD -> kill_primary() }
    :: d_step { standby -> kill_standby() }
    :: d_step { earlier -> earlier = false }
    od
}
