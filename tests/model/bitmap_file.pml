/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of the bitmap files, which let a resync after a crash skip
 * what was not written (docs/design/disks.md).
 *
 * EQUAL: if the files let a resync skip the extent, both replicas have the same
 * data there, in the cache and on the disk.
 *
 * The disk has one extent, which holds one bit. Either node may boot, because
 * the property does not depend on which replica is current. The bitmap in
 * memory is reduced to what replicated_disks.pml verifies.
 *
 * Each search has the power failures, and one of these complications:
 *
 *   SLOW      Anything can happen while a file is being written.
 *   FAILS     A write of a file fails, or the primary gives up on it.
 *   OLD_QEMU  A QEMU does not get the file, or does not support it.
 *   RESTORE   A host goes back to a snapshot of its image and its files.
 */
#ifndef JOINS
#define JOINS 2
#endif
#ifdef RESTORE /* Positions matter only here. Each join has one CLEAR. */
#define COUNT(n) memory[n].position++
#else
#define COUNT(n) skip
#endif
#define WHEN(c, what) if :: (c) -> what :: else fi
#define P owner
#define S (1 - owner)

typedef Content {
    unsigned id : 2; /* the pairing, or 0 */
    bit mark;
    bit position; /* the number of CLEAR records of that pairing */
    bit needed /* The cleared marks rely on this position of the peer. */
};
#define COPY(to, from) to.id = from.id; to.mark = from.mark;                   \
    to.position = from.position; to.needed = from.needed
#define EMPTY(c) c.id = 0; c.mark = 0; c.position = 0; c.needed = 0

/* A host. */
bit cache[2], disk[2];
Content file[2];
bool by_last[2]; /* The last QEMU of this node has written the file. */
bool flagged[2]; /* It has flagged the image. */

/* Its QEMU. */
bool up[2], has_file[2];
Content memory[2];
bool binding[2]; /* The file may have an ID that another node has, too. */
bool durable[2]; /* The mark is durable. */
bool clean[2]; /* the state of the region in the bitmap in memory */

/* One write of a file is in progress at a time. */
#define IDLE 0
#define BEGUN 1
#define LANDED 2
byte writing;
bit writer;
Content written;

#define ALONE 0
#define COPYING 1
#define COPIED 2
#define HALF_JOINED 3 /* Only the standby has seen the join. */
#define JOINED 4
byte phase, joins;
bit owner;
bool journal; /* The standby lacks the last write. */
bool ack, overtaken; /* The acknowledgment of a CLEAR is in flight. */
bool same_peer; /* The standby had the primary's ID at the handshake. */
bool with_third; /* The primary's peer is a third node. */
bool others; /* The primary's file may have an ID that a third node has. */

#ifdef RESTORE /* Node 0 has a snapshot of its disks. */
Content old_file;
bool has_snapshot, old_by_last;
bit old_disk;
#endif

/* ---- each clause, and the -D that leaves it out ---- */
#ifdef MARK_LATE
#define MAY_WRITE(n) memory[n].mark
#else
#define MAY_WRITE(n) (memory[n].mark && (durable[n] || !binding[n]))
#endif
#ifdef ANY_WRITE
#define HAS_MARK true
#else
#define HAS_MARK written.mark
#endif
#ifdef REVOKE_EARLY
#define REVOKED !memory[S].id
#else
#define REVOKED !binding[S]
#endif
#ifdef TARGET_UNMARKED
#define MAY_COPY true
#else
#define MAY_COPY MAY_WRITE(S)
#endif
#ifdef OWN_MARKS
#define MARKED memory[P].mark
#else
#define MARKED (memory[P].mark || memory[S].mark)
#endif
#ifdef ANY_PAIRING
#define SAME_ID (memory[P].id && memory[S].id)
#else
#define SAME_ID (memory[P].id && memory[P].id == memory[S].id)
#endif
#ifdef ANY_POSITION
#define RECENT true
#else
#define RECENT (memory[P].position >= memory[S].needed &&                      \
                memory[S].position >= memory[P].needed)
#endif
#ifdef ANY_WRITER
#define BY_LAST(n) true
#elif defined(IGNORE_FLAG)
#define BY_LAST(n) by_last[n]
#else
#define BY_LAST(n) (by_last[n] && !flagged[n])
#endif
#ifdef CLEAR_DIRTY
#define CLEAN(n) true
#else
#define CLEAN(n) clean[n]
#endif
#ifdef REVOKE_ANY
#define ONLY_PEER true
#else
#define ONLY_PEER !others
#endif

inline end_stream()
{
    phase = ALONE; journal = false; ack = false; overtaken = false;
    same_peer = false; with_third = false
}

inline end_write()
{
    writing = IDLE; writer = 0; EMPTY(written)
}

inline begin_write(n)
{
    writing = BEGUN; writer = n; WHEN(memory[n].id, COPY(written, memory[n]))
}

inline land(n)
{
    writing = LANDED; COPY(file[n], written); by_last[n] = true
}

inline complete(n)
{
    WHEN(written.id == memory[n].id,
         durable[n] = HAS_MARK && memory[n].mark;
         binding[n] = (written.id != 0); others = others && n != P);
    end_write()
}

inline fail(n)
{
    memory[n].id = 0;
#ifdef GIVE_UP
    binding[n] = false
#endif
}

inline kill(n)
{
    up[n] = false; has_file[n] = false; binding[n] = false; durable[n] = false;
    clean[n] = false; EMPTY(memory[n]); end_stream();
    WHEN(n == P, others = false);
    WHEN(writing && writer == n, end_write())
}

/* The replica's metadata names the new QEMU before that starts. */
inline start(n, with_file)
{
    up[n] = true; has_file[n] = with_file; clean[n] = true;
    WHEN(with_file && BY_LAST(n) && file[n].id,
         COPY(memory[n], file[n]); binding[n] = true);
    by_last[n] = false; flagged[n] = false
}

inline join(n, peer_has_file)
{
    memory[n].id = (has_file[n] && peer_has_file -> joins : 0);
    memory[n].position = 0; memory[n].needed = 0;
    WHEN(memory[n].id && !binding[n], binding[n] = true; durable[n] = false)
}

proctype node(bit n)
{
end:
    do
    :: d_step { !up[n] && !up[1 - n] -> owner = n; start(n, true) }
    :: d_step { !up[n] && up[1 - n] && n == S -> start(n, true) }
#ifdef OLD_QEMU
    :: d_step { !up[n] && !up[1 - n] -> owner = n; start(n, false) }
    :: d_step { !up[n] && up[1 - n] && n == S -> start(n, false) }
#endif
    :: d_step { up[n] -> kill(n) }
    :: d_step { !up[n] -> cache[n] = disk[n] } /* The power fails. */
    :: d_step { disk[n] = cache[n] }

    /* ---- the file ---- */
    :: d_step { up[n] -> memory[n].mark = 1 }
    :: d_step {
        phase == JOINED && CLEAN(n) && memory[n].mark -> memory[n].mark = 0;
        durable[n] = false; memory[n].needed = memory[n].position
    }
#ifdef SLOW
    :: d_step { binding[n] && !writing -> begin_write(n) }
    :: d_step { writing == BEGUN && writer == n -> land(n) }
    :: d_step { writing == LANDED && writer == n -> complete(n) }
#else
    :: d_step { binding[n] -> begin_write(n); land(n); complete(n) }
#endif
#ifdef FAILS /* A failed write leaves the old contents, or none, or the new. */
    :: d_step { binding[n] -> fail(n) }
    :: d_step { binding[n] -> EMPTY(file[n]); fail(n) }
    :: d_step { binding[n] -> begin_write(n); land(n); end_write(); fail(n) }
    :: d_step {
        binding[n] -> flagged[n] = true; memory[n].id = 0; binding[n] = false;
        others = others && n != P
    }
#endif
    od
}

active proctype pair()
{
    atomic { run node(0); run node(1) }
end:
    do
    /* ---- the guest ---- */
    :: d_step {
        up[P] && MAY_WRITE(P) && !journal -> cache[P] = 1 - cache[P];
        clean[P] = false; journal = phase >= COPIED; overtaken = ack;
        WHEN(phase >= HALF_JOINED, clean[S] = false)
    }
    :: d_step {
        journal && MAY_WRITE(S) -> cache[S] = cache[P]; journal = false
    }

    /* ---- the resync ---- */
    :: d_step {
        phase == ALONE && up[P] && up[S] && !with_third -> disk[P] = cache[P];
        same_peer = memory[P].id && memory[P].id == memory[S].id;
        if
        :: SAME_ID && RECENT && !MARKED ->
            assert(cache[P] == cache[S] && disk[S] == cache[S]); /* EQUAL */
            phase = COPIED
        :: else -> phase = COPYING
        fi
    }
    :: d_step {
        phase == COPYING && cache[S] != cache[P] && MAY_COPY ->
        cache[S] = cache[P]
    }
    :: d_step {
        phase == COPYING && cache[S] == cache[P] -> phase = COPIED;
#ifndef COPY_UNFLUSHED
        disk[S] = cache[S]
#endif
    }
    :: d_step {
        phase == COPIED && joins < JOINS -> joins++; phase = HALF_JOINED;
        clean[S] = clean[P]; join(S, has_file[P])
    }
    :: d_step {
        phase == HALF_JOINED -> phase = JOINED;
        others = others || (binding[P] && !same_peer); same_peer = false;
        join(P, has_file[S])
    }
    :: d_step { /* The primary pairs with a third node. */
        phase == ALONE && up[P] && !up[S] && joins < JOINS -> joins++;
        others = others || binding[P]; join(P, true);
        disk[P] = cache[P]; clean[P] = true; memory[P].mark = 0;
        durable[P] = false; with_third = true
    }
    :: d_step { with_third -> with_third = false }
    :: d_step { /* A third node begins to overwrite the standby's replica. */
        phase == ALONE && up[S] && MAY_COPY -> cache[S] = 1 - cache[S];
        clean[S] = false
    }
#ifdef FAILS
    :: d_step { /* A third node empties its file for the primary. */
        with_third && ONLY_PEER -> memory[P].id = 0; binding[P] = false
    }
    :: d_step { phase == JOINED -> memory[S].id = 0 } /* REVOKE arrives. */
    :: d_step { /* It is acknowledged. */
        phase == JOINED && REVOKED && ONLY_PEER ->
        memory[P].id = 0; binding[P] = false
    }
#endif

    /* ---- the bitmap in memory ---- */
    :: d_step {
        phase == JOINED && !clean[P] && !journal && !ack &&
        !memory[S].position ->
        disk[P] = cache[P]; disk[S] = cache[S];
        clean[S] = true; COUNT(S); ack = true
    }
    :: d_step {
        ack -> clean[P] = !overtaken; COUNT(P);
        ack = false; overtaken = false
    }

    /* ---- failures ---- */
    :: d_step { !up[P] && up[S] -> owner = S } /* a takeover */
    :: d_step { phase != ALONE -> kill(S) }
#ifdef RESTORE
    :: d_step {
        !has_snapshot -> has_snapshot = true; COPY(old_file, file[0]);
        old_by_last = by_last[0]; old_disk = disk[0]
    }
    :: d_step {
        has_snapshot && !up[0] -> COPY(file[0], old_file);
        by_last[0] = old_by_last; disk[0] = old_disk; cache[0] = old_disk
    }
#endif
    od
}
