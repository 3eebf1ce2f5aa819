/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The change log of a spare, for one page or disk block. See README.md, and
 * spare-log.h in the engine.
 *
 * COVERED: whichever side survives, a unit that its log lacks is equal on the
 * spare.
 */
#define WRITES 3
#define GARBAGE 99

byte primary, standby, spare = GARBAGE; /* the unit's content */
bool due = true, recent;                /* the primary's log */
bool has_log, standby_log;              /* the standby's, both bitmaps */
byte writes, takeovers;

/* A write changes the unit at once. Only its completion is replicated. */
bool writing, failed;
bool dirty;         /* The next checkpoint has the unit, */
byte completed;     /* with this content. */

mtype = { NONE, BEGUN, CAPTURED, SENT, COMMITTED };
bool paired = true;
mtype checkpoint = NONE;
bool announces, has_unit, announced;
byte content;

bool open;          /* A round may send. */
mtype feed = NONE;  /* SENT, or COMMITTED if the spare has replied */
bool ticket;        /* No pause has followed the read. */
byte fed;
bool old_feed;      /* An earlier connection may still write. */
bool cached, broken; /* The spare has not flushed; it has lost its cache. */

#ifdef TWO_SOURCES
#define ONE_SOURCE true
#else
#define ONE_SOURCE !old_feed
#endif
#ifdef SEND_RECENT
#define TO_SEND (due || dirty)
#else
#define TO_SEND due
#endif
#ifdef ANY_TICKET
#define VALID true
#else
#define VALID ticket
#endif
#if defined(NO_WRITING)
#define INCOMPLETE failed
#elif defined(NO_FAILED)
#define INCOMPLETE writing
#else
#define INCOMPLETE (writing || failed)
#endif
#ifdef TRUST_CACHE
#define USABLE true
#else
#define USABLE !broken
#endif

inline pause() { open = false; ticket = false }

active proctype all()
{
end:
    do
    /* The guest */
    :: d_step { !writing && writes < WRITES ->
        writes++; primary = writes; writing = true }
    :: d_step { writing -> writing = false; dirty = true; completed = primary }
    :: d_step { writing -> writing = false; failed = true; recent = true }

    /* The stream */
    :: d_step { paired && checkpoint == NONE ->
        checkpoint = BEGUN; announces = false }
    :: d_step { paired && checkpoint == NONE ->
        checkpoint = BEGUN; announces = true;
#ifndef PAUSE_LATE
        pause()
#endif
        }
    :: d_step { checkpoint == BEGUN -> checkpoint = CAPTURED;
        has_unit = dirty; content = completed;
        /* A disk's completions are logged at once, so none is missed. */
        recent = recent || dirty || (announces && INCOMPLETE); dirty = false }
    :: d_step { checkpoint == CAPTURED -> checkpoint = SENT;
        if
        :: announces -> pause(); due = due || recent; recent = false;
            announced = due;
#ifdef ROUND_BEFORE_ACK
            open = true
#endif
        :: else
        fi }
    :: d_step { checkpoint == SENT -> checkpoint = COMMITTED;
        standby = (has_unit -> content : standby);
#ifndef STANDBY_NO_LOG
        standby_log = standby_log || has_unit;
#endif
        if
        :: announces -> has_log = true; standby_log = announced
        :: else
        fi }
    :: d_step { checkpoint == COMMITTED -> checkpoint = NONE;
        open = open || announces }

    /* The feed */
    :: d_step { open && feed == NONE && TO_SEND && ONE_SOURCE ->
        feed = SENT; fed = primary; ticket = true;
#ifdef CLEAR_WHEN_SENT
        due = false
#endif
        }
    :: d_step { feed == SENT -> spare = fed; cached = true; feed = COMMITTED }
    :: d_step { feed == COMMITTED -> feed = NONE; due = due && !VALID }
    :: d_step { feed != NONE -> /* The link is cut. */
        old_feed = old_feed || feed == SENT; feed = NONE }
    :: d_step { old_feed -> spare = GARBAGE }
    :: d_step { old_feed -> old_feed = false } /* The spare closes it. */
    :: d_step { cached -> cached = false }
    :: d_step { cached -> spare = GARBAGE; broken = true } /* a failed flush */

    /* The standby is lost, another one joins, or it takes over. */
    :: d_step { paired -> paired = false; checkpoint = NONE }
    :: d_step { !paired && !writing -> paired = true; pause();
        recent = recent || dirty; dirty = false; failed = false;
        standby = primary; completed = primary; standby_log = false;
#ifndef JOIN_EMPTY_LOG
        has_log = false
#endif
        }
    :: d_step { paired && takeovers < 2 -> takeovers++;
        /* The superseded primary may get its acknowledgement, and go on. */
        old_feed = old_feed || feed == SENT ||
                   (TO_SEND && (open || checkpoint == COMMITTED && announces));
        primary = standby; completed = standby;
        due = standby_log || !has_log; recent = false;
        /* A reset may cancel the write that was in flight. */
        writing = false; failed = false; dirty = false;
        paired = false; checkpoint = NONE; feed = NONE; pause() }

    /* COVERED */
    :: d_step { !paired && !writing && ONE_SOURCE && USABLE ->
        assert(due || recent || dirty || spare == primary) }
    od
}
