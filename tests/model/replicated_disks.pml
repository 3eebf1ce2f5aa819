/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Own disks: each of two nodes has one, and nobody is fenced. One block of one
 * region is watched. The record is what pair.pml shows it to be. README.md
 * says what is abstracted, and lists every -D.
 *
 * Nodes are named by their role. When the standby's node goes on, the two disks
 * change places. So takeovers, boots and joins need no limit.
 */
#ifndef WRITES
#define WRITES 2
#endif
#define BIT(i) (1 << (i))
/* The block holds the number of a write in the history that goes on, or: */
#define ALIEN (WRITES + 1) /* a write of another history */

#define P 0 /* the primary's node */
#define S 1 /* the other one */
byte reads[2]; /* what its QEMU reads from the disk */
byte may[2];   /* what the next QEMU may find there: bits */
bool wrote[2]; /* LAZY_FLUSH only: this QEMU has written */

#define SOLO 0
#define PAIRED 1
#define TAKEN 2 /* solo, and S is the owner */
#define DOWN 3
byte record;
bool in_sync; /* The guest has powered off with two equal replicas. */
bool claimed; /* the pair: it is decided at any time, or never */

/* The primary. */
#define DEAD 0
#define ALONE 1
#define FLUSHED 2 /* the first step of a join */
#define COPYING 3 /* the journal is on */
#define COPIED 4
#define JOINED 5
byte phase;
#define CLEAN 0
#define MARKED 1
#define ASKED 2
#define OPEN 3
#define COOLING 4
byte region;
bool knows;    /* the other node's copy */
bool cleaning; /* its flush is under way */

/* Its guest. */
byte done;   /* the last write that has completed */
byte synced; /* ... and that it has flushed */
#define WAITS 1
#define GOES 2
#define UNHEARD 3 /* goes, and began before the journal was on */
byte flight;      /* write done + 1 */

/* The stream. A line is the number of a write, or one of these. */
#define FLUSH 8
#define MARK 16
#define CLEAR 32
#define FIRST 64 /* no line: the first counting checkpoint */
chan journal = [12] of { byte };
byte data; /* the copy that is under way, plus 1 */
byte ack;  /* under way: MARK, CLEAR, FIRST */

/* The standby, and its committed checkpoint. */
bool standby, mark;
chan lines = [12] of { byte };
bool counts, owes; /* owes: the acknowledgement */
byte c_done, c_synced, c_ack;
bool c_flight;

bool earlier; /* an earlier owner lives on S, and can write to the region */

/* Only for the properties. */
byte seen;    /* the outside may have seen this write complete */
byte durable; /* ... and this one flushed */
bool half;    /* the disk of S is a half copy */

hidden byte x;

/* ---- each clause, and the -D that leaves it out ---- */
#ifdef WRITE_EARLY
#define MAY_WRITE (region == OPEN || region == ASKED)
#else
#define MAY_WRITE (region == OPEN)
#endif
#ifdef COOL_BUSY
#define QUIET true
#else
#define QUIET (flight < GOES)
#endif
#ifdef NO_WAIT
#define WAITED true
#else
#define WAITED (flight != UNHEARD)
#endif
#ifdef AT_END
#define HEARD true
#else
#define HEARD (phase >= COPYING)
#endif
#ifdef TRUSTING
#define KNOWS true
#else
#define KNOWS knows
#endif
#ifdef DATA_LATE
#define DATA_FIRST true
#else
#define DATA_FIRST (!data)
#endif
#ifdef ACK_EARLY
#define CARRIED_OUT (len(lines) == 0 || (len(lines) == 1 && lines?[FLUSH]))
#else
#define CARRIED_OUT (len(lines) == 0)
#endif
#ifdef UNWRITTEN
#define WRITTEN true
#else
#define WRITTEN (len(lines) == 0)
#endif
#ifdef SOLO_EARLY
#define IS_SOLO true
#else
#define IS_SOLO (record == SOLO && !claimed)
#endif
#ifdef CLEAR_ANY
#define STILL_COOLING true
#else
#define STILL_COOLING (region == COOLING)
#endif
#ifdef CLEAN_LATE
#define STILL_JOINED true
#else
#define STILL_JOINED (phase == JOINED)
#endif
#ifdef ANY_COPY
#define S_CURRENT true
#else
#define S_CURRENT (record == PAIRED || (record == DOWN && in_sync))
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
#define PUT(n, v) reads[n] = v; may[n] = may[n] | BIT(v); WROTE(n)
/* A flush does not cover a write in flight. */
#define FLUSH_P WHEN(FLUSHES(P), may[P] = may[P] & (BIT(done) | BIT(reads[P])))
/* Lines that nobody will ever get are not kept. */
#define APPEND(l) WHEN(standby && phase >= COPYING, journal!l)
#define SHOW WHEN(phase != JOINED, seen = done; durable = synced)
#define NEWEST (done + (flight != 0))
#define CAN_CUT (!owes && len(lines) == 0)

/* What a write does to the state of its region. */
inline touch()
{
    if
    :: phase != JOINED -> region = MARKED
    :: phase == JOINED && region != OPEN && region != ASKED ->
        region = ASKED; APPEND(MARK)
    :: else
    fi
}

/* A checkpoint is cut and committed. One that is lost changes nothing. */
inline checkpoint()
{
    do
    :: journal?x -> lines!x; c_ack = c_ack | (x & (MARK | CLEAR))
    :: empty(journal) -> break
    od;
    owes = true;
    WHEN(phase == JOINED,
         counts = true; c_done = done; c_synced = synced;
         c_flight = (flight != 0))
}

inline end_primary()
{
    done = NEWEST; flight = 0; phase = DEAD; region = CLEAN; knows = false;
    cleaning = false; ack = 0; reads[P] = 0; wrote[P] = false; DROP(journal)
}

inline end_standby()
{
    standby = false; mark = false; counts = false; owes = false; data = 0;
    c_done = 0; c_synced = 0; c_flight = false; c_ack = 0;
    reads[S] = 0; wrote[S] = false; DROP(lines); DROP(journal)
}

/* The old primary gets no new acknowledgement, but one may be under way. */
inline change_places()
{
    assert(!half); /* NO HALF COPY */
    earlier = phase != DEAD &&
              (phase != JOINED || MAY_WRITE || flight >= GOES || (ack & MARK));
    end_primary();
    x = may[P]; may[P] = may[S]; may[S] = x
}

/* What is newer than the guest that goes on belongs to another history. */
#define FORK(n) WHEN(may[n] >= BIT(NEWEST + 1), \
                     may[n] = (may[n] & (BIT(NEWEST + 1) - 1)) | BIT(ALIEN))
inline go_on()
{
    FORK(P); FORK(S); record = SOLO; claimed = false; phase = ALONE; SHOW;
    in_sync = false
}

/*
 * A new QEMU finds any write since the last flush. Older ones may come back
 * after it; newer ones are lost for good.
 */
#define FINDS(n, v) :: may[n] & BIT(v) -> reads[n] = v
#define START(n) \
    if FINDS(n, 0) FINDS(n, 1) FINDS(n, 2) FINDS(n, 3) FINDS(n, 4) fi

active proctype all()
{
    d_step { may[P] = BIT(0); may[S] = BIT(ALIEN); phase = ALONE }
end:
    do
    /* ---- the guest ---- */
    :: d_step {
        phase != DEAD && !flight && done < WRITES -> flight = WAITS; touch()
    }
    :: d_step { /* it writes to another block of the region; or tries again */
        phase != DEAD -> touch()
    }
    :: d_step {
        flight == WAITS && (phase != JOINED || MAY_WRITE) ->
        touch(); flight = (HEARD -> GOES : UNHEARD)
    }
    :: d_step { flight >= GOES && reads[P] == done -> PUT(P, done + 1) }
    :: d_step { /* the write completes */
        flight >= GOES && reads[P] != done -> done++;
        WHEN(flight == GOES, APPEND(done));
        flight = 0; SHOW
    }
    :: d_step {
        phase != DEAD && synced != done -> FLUSH_P; synced = done;
        WHEN(phase == JOINED, APPEND(FLUSH));
        SHOW
    }
#ifdef OVERLAP /* two writes land in one order and complete in the other */
    :: d_step {
        flight == GOES && reads[P] != done && done + 2 <= WRITES &&
        phase == JOINED && MAY_WRITE -> done = done + 2; PUT(P, done);
        APPEND(done); APPEND(done - 1); flight = 0
    }
#endif
#ifdef FAILED /* a write lands and fails: no line, but the guest can read it */
    :: d_step { flight >= GOES && reads[P] != done -> done++; flight = 0; SHOW }
#endif
    :: d_step {
        earlier -> may[S] = may[S] | BIT(ALIEN); WHEN(standby, reads[S] = ALIEN)
    }

    /* ---- checkpoints ---- */
    :: d_step {
        phase >= COPYING && standby && CAN_CUT && DATA_FIRST -> checkpoint()
    }
    :: d_step {
        lines?x ->
        if
        :: x == FLUSH -> WHEN(FLUSHES(S), may[S] = BIT(reads[S])); half = false
        :: x == MARK -> mark = true
        :: x == CLEAR -> mark = false
        :: else -> PUT(S, x); half = half || !counts
        fi
    }
    :: d_step { /* it acknowledges: the output may be seen from now on */
        owes && CARRIED_OUT && !(ack && c_ack) ->
        WHEN(counts,
             assert(reads[S] == c_done ||
                    reads[S] == c_done + c_flight)); /* EQUAL */
        WHEN(phase == JOINED && counts, seen = c_done; durable = c_synced);
        WHEN(phase != DEAD, ack = ack | c_ack);
        owes = false; c_ack = 0
    }
    :: d_step { /* the acknowledgement arrives, also when solo is decided */
        ack ->
        WHEN((ack & CLEAR) && region == COOLING, region = CLEAN);
        WHEN((ack & MARK) && region == ASKED, region = OPEN);
        WHEN(ack & FIRST, knows = true; claimed = (phase == JOINED));
        ack = 0
    }

    /* ---- cleaning ---- */
    :: d_step { /* a flush covers only what was there when it began */
        phase == JOINED && region == OPEN && QUIET && !cleaning ->
        region = COOLING; cleaning = true;
#ifndef CLEAR_NO_OWN
        FLUSH_P
#endif
    }
#ifdef COOL_TWICE /* a second cleaning, whose flush takes long */
    :: d_step {
        phase == JOINED && region == OPEN && QUIET && cleaning ->
        region = COOLING
    }
#endif
    :: d_step {
        cleaning -> cleaning = false;
#ifndef CLEAR_NO_LINE
        WHEN(phase == JOINED, APPEND(FLUSH));
#endif
        WHEN(STILL_JOINED && STILL_COOLING, APPEND(CLEAR));
#ifdef CLEAN_EARLY
        WHEN(phase == JOINED && region == COOLING, region = CLEAN)
#endif
    }

    /* ---- joining ---- */
    :: d_step {
        phase == ALONE -> phase = FLUSHED;
#ifndef JOIN_NO_OWN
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
        standby = true; phase = COPYING
    }
    :: d_step {
        phase == COPYING && standby && WAITED -> phase = COPIED;
        WHEN(region != CLEAN || !KNOWS, data = reads[P] + 1)
    }
    :: d_step {
        data -> x = data - 1; data = 0;
        WHEN(reads[S] != x, PUT(S, x); half = true)
    }
    :: d_step { /* the first counting checkpoint */
        phase == COPIED && !data && CAN_CUT -> phase = JOINED;
#ifndef JOIN_NO_LINE
        APPEND(FLUSH);
#else
        half = false; /* let it fail by lost data */
#endif
#ifndef JOIN_NO_MARKS
        WHEN(region != CLEAN, region = ASKED; APPEND(MARK));
#endif
#ifdef KNOWS_EARLY
        knows = true;
#endif
        WHEN(standby, c_ack = FIRST; checkpoint())
    }
    :: d_step { phase >= FLUSHED && !standby && IS_SOLO -> phase = ALONE; SHOW }

    /* ---- the record: a claim may be decided after its QEMU died ---- */
    :: d_step { claimed -> claimed = false; record = PAIRED }
    :: d_step { claimed || record == PAIRED -> claimed = false; record = SOLO }
    :: d_step { record == PAIRED -> record = TAKEN }
    :: d_step { /* A clean stop: the last checkpoint flushes both disks. */
        phase == JOINED && standby && counts && !flight && !owes &&
        len(journal) == 0 && len(lines) == 0 ->
        FLUSH_P;
#ifndef STOP_UNFLUSHED
        may[S] = BIT(reads[S]);
#endif
        synced = done; end_primary(); in_sync = true
    }
    :: d_step {
        phase == DEAD && record <= PAIRED ->
#ifdef DOWN_BOTH
        in_sync = true;
#endif
        in_sync = in_sync && record == PAIRED;
        record = DOWN; claimed = false; durable = synced
    }
    :: d_step { /* the standby shuts its acknowledgements, and resumes */
        record == TAKEN && counts && WRITTEN ->
        assert(c_done >= seen && c_synced >= durable); /* NOTHING MISSING */
        assert(reads[S] == c_done ||
               reads[S] == c_done + c_flight); /* AS BELIEVED */
        change_places();
        reads[P] = reads[S]; wrote[P] = wrote[S]; knows = true;
        done = c_done; synced = c_synced; flight = (c_flight -> WAITS : 0);
#ifndef MARKS_LOST
        region = (mark -> MARKED : CLEAN);
#endif
        end_standby(); go_on()
    }
    :: atomic { /* a boot */
        if
        :: !standby && phase == DEAD && record != TAKEN
        :: d_step {
            !standby && (record == TAKEN || (phase == DEAD && S_CURRENT)) ->
            change_places()
        }
        fi;
        START(P);
        d_step {
            assert(reads[P] <= done);    /* ONE HISTORY */
            assert(reads[P] >= durable); /* NOTHING MISSING */
            done = reads[P]; synced = durable;
            knows = in_sync && record == DOWN;
            may[P] = may[P] & (BIT(done + 1) - 1);
            go_on()
        }
    }

    /* ---- a QEMU is killed, or its node loses the power ---- */
    :: d_step { phase != DEAD -> end_primary() }
    :: d_step { standby -> end_standby() }
    :: d_step { earlier -> earlier = false }
    od
}
