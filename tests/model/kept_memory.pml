/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of one page in a synchronization with kept memory
 * (docs/design/kept-memory.md). Digests are assumed not to collide.
 *
 * EQUAL: a standby that has joined has the page of its last checkpoint.
 */

#define ZERO 0
#define OTHER (1 - owner)
#define WHEN(c, what) if :: (c) -> what :: else fi

mtype = { ALONE, MAPPED, CLEARED, DIGESTED, COPYING, JOINED };
mtype phase = ALONE;
bit owner;
byte page[2], ours, theirs, committed;
bool logged;  /* The page is in the primary's dirty log. */
bool pending; /* Pre-copy has yet to send the page. */
bool late;    /* A disk read of the other node's dead QEMU is in flight. */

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

inline write(n)
{
    if
    :: page[n] = ZERO
    :: page[n] = 1
    :: page[n] = 2
    fi
}

active proctype pair()
{
    do
    :: atomic { write(owner); logged = true }
    :: atomic { late -> write(OTHER); late = false }
    /* A superseded primary runs on, or the kept memory is damaged. */
    :: atomic { phase == ALONE -> write(OTHER) }

    /* A standby starts with the kept memory, or with new memory. */
    :: d_step { phase == ALONE && MAY_REUSE -> phase = MAPPED }
    :: d_step {
        phase == ALONE ->
        page[OTHER] = ZERO; late = false; pending = true; phase = COPYING
    }

    /* The primary compares, unless it is of an older version. */
    :: d_step { phase == MAPPED -> pending = true; phase = COPYING }
    :: d_step {
        phase == MAPPED -> theirs = page[OTHER]; logged = false; phase = CLEARED
    }
    :: d_step { phase == CLEARED -> ours = page[owner]; phase = DIGESTED }
    :: d_step {
        phase == DIGESTED ->
        pending = (ours != theirs); logged = logged && KEEPS_LOG;
        phase = COPYING
    }
    :: d_step {
        phase == COPYING && pending ->
        pending = false; logged = false;
        WHEN(IS_STORED, page[OTHER] = page[owner])
    }

    :: d_step { /* A checkpoint. */
        phase == COPYING || phase == JOINED ->
        WHEN(logged || pending, page[OTHER] = page[owner]);
        committed = page[owner]; logged = false; pending = false; phase = JOINED
    }
    /* EQUAL */
    :: d_step { phase == JOINED -> assert(page[OTHER] == committed) }

    /* The standby is lost at any time, or it takes over. */
    :: d_step { phase != ALONE -> phase = ALONE }
    :: d_step { phase == JOINED -> phase = ALONE; owner = OTHER; late = true }
    od
}
