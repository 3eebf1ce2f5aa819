/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of one page in a synchronization with kept memory
 * (docs/design/checkpoints.md). Digests are assumed not to collide, and the
 * page is never one of the samples.
 *
 * EQUAL: a standby that has joined has the page of its last checkpoint, unless
 * a trial load has written to it since the pair formed.
 */

#ifndef STANDBYS
#define STANDBYS 3
#endif

#define ZERO 0
#define NO_PAIR 0
#define OTHER (1 - owner)
#define WHEN(c, what) if :: (c) -> what :: else fi

mtype = { ALONE, MAPPED, CLEARED, DIGESTED, COPYING, JOINED };
mtype phase = ALONE;
bit owner;
byte page[2], ours, theirs;
byte standby; /* the instance of the last standby, and so the ID of its pair */
bool late;    /* A disk read of the other node's dead QEMU is in flight. */

/* The primary */
bool dirty;         /* The page is in QEMU's dirty log. */
bool pending;       /* Pre-copy has yet to send the page. */
bool recent, older; /* the bitmaps of ram-log.c */
byte log_pair;
#define LOGGED (dirty || recent || older)

/* A checkpoint in flight, and one that is committed but not yet applied */
bool sent, sent_has, acked, held, held_has;
byte sent_page, held_page, committed;

/* The standby, and the stamp of the other node's memory */
bool tried; /* A trial load has written to the page. */
byte stamp_pair, found_pair;
bool stamp_bit;

/* ---- each clause, and the -D that leaves it out ---- */
#ifdef NO_LOCK
#define MAY_REUSE true
#else
#define MAY_REUSE (!late)
#endif
#ifdef CLEAR_LATE
#define KEEPS_LOG false
#else
#define KEEPS_LOG true
#endif
#ifdef SKIP_ZERO
#define IS_STORED (page[owner] != ZERO)
#else
#define IS_STORED true
#endif
#ifdef ANY_PAIR
#define MATCHES (log_pair != NO_PAIR && found_pair != NO_PAIR)
#else
#define MATCHES (log_pair != NO_PAIR && found_pair == log_pair)
#endif
#ifdef FORGET_AT_ACK
#define STILL_LOGGED false
#else
#define STILL_LOGGED recent
#endif
#ifdef NO_TRIAL_LOG
#define TRIAL_BIT false
#else
#define TRIAL_BIT tried
#endif
#ifdef NO_PRECOPY_LOG
#define SYNCED false
#else
#define SYNCED dirty
#endif
#ifdef STAMP_SURVIVES
#define STAMP_OF_KILLED standby
#else
#define STAMP_OF_KILLED NO_PAIR
#endif

inline write(n)
{
    if
    :: page[n] = ZERO
    :: page[n] = 1
    :: page[n] = 2
    fi
}

inline end_stream()
{
    phase = ALONE; sent = false; acked = false; held = false; tried = false;
    pending = false; found_pair = NO_PAIR
}

/* The standby has applied all that it has committed, and runs the guest. */
inline take_over()
{
    owner = OTHER; log_pair = standby; dirty = TRIAL_BIT; recent = false;
    older = false; end_stream()
}

active proctype pair()
{
end:
    do
    :: atomic { write(owner); dirty = true }
    :: atomic { late -> write(OTHER); late = false }
    /* Memory without a stamp may have any contents. */
    :: atomic { phase == ALONE && stamp_pair == NO_PAIR -> write(OTHER) }
    :: d_step { phase == ALONE -> log_pair = NO_PAIR } /* The log expires. */
    /* The primary had a standby on a third node in between. */
    :: d_step {
        phase == ALONE && standby < STANDBYS ->
        standby++; log_pair = standby; dirty = false; recent = false;
        older = false
    }

    /* A standby starts with the kept memory, or with new memory. */
    :: d_step {
        phase == ALONE && standby < STANDBYS && MAY_REUSE ->
        standby++; found_pair = stamp_pair; stamp_pair = NO_PAIR; phase = MAPPED
    }
    :: d_step {
        phase == ALONE && standby < STANDBYS ->
        standby++; page[OTHER] = ZERO; stamp_pair = NO_PAIR; late = false;
        phase = MAPPED
    }

    /* The primary compares, unless it is of an older version. */
    :: d_step {
        phase == MAPPED -> pending = true; recent = true; phase = COPYING
    }
    :: d_step {
        phase == MAPPED ->
        theirs = page[OTHER]; recent = recent || dirty; dirty = false;
        WHEN(MATCHES, stamp_pair = found_pair);
        phase = CLEARED
    }
    :: d_step { phase == CLEARED -> ours = page[owner]; phase = DIGESTED }
    :: d_step {
        phase == DIGESTED ->
        pending = (!MATCHES || LOGGED || stamp_bit) && ours != theirs;
        dirty = dirty && KEEPS_LOG; phase = COPYING
    }
    :: d_step { /* The next round of pre-copy begins. */
        phase == COPYING ->
        pending = pending || dirty; recent = recent || SYNCED; dirty = false
    }
    :: d_step {
        phase == COPYING && pending ->
        pending = false; WHEN(IS_STORED, page[OTHER] = page[owner])
    }
    :: d_step { /* The first checkpoint is applied before it is acknowledged. */
        phase == COPYING ->
        WHEN(dirty || pending, page[OTHER] = page[owner]);
        committed = page[owner]; pending = false; dirty = false;
        log_pair = standby; recent = false; older = false;
        stamp_pair = standby; stamp_bit = false; phase = JOINED
    }

    /* Each later one is sent, committed, acknowledged and applied. */
    :: d_step {
        phase == JOINED && !sent && !acked ->
        sent = true; sent_has = dirty; sent_page = page[owner];
        recent = recent || dirty; dirty = false
    }
    :: d_step {
        sent && !held ->
        sent = false; acked = true; held = true; held_has = sent_has;
        held_page = sent_page; committed = sent_page
    }
    :: d_step { acked -> acked = false; older = STILL_LOGGED; recent = false }
    :: d_step { held -> held = false; WHEN(held_has, page[OTHER] = held_page) }
    :: atomic {
        phase == JOINED && !held ->
        write(OTHER); tried = true; stamp_bit = TRIAL_BIT
    }
    /* EQUAL */
    :: d_step {
        phase == JOINED && !held && !tried -> assert(page[OTHER] == committed)
    }

    /* The standby is lost at any time. */
    :: d_step { phase != ALONE -> end_stream() }
    /* It takes over from a primary that is killed, or that retires. */
    :: d_step {
        phase == JOINED && !held ->
        stamp_pair = STAMP_OF_KILLED; late = true; take_over()
    }
    :: d_step {
        phase == JOINED && !held ->
        stamp_pair = log_pair; stamp_bit = LOGGED; take_over()
    }
    od
}
