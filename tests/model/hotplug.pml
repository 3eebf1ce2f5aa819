/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of one replicated disk that is attached and detached under a
 * running guest (docs/design/operations.md). It checks when a resync may rely
 * on the write-intent bitmap (kemarid/core/replica_lifecycle.c).
 *
 * EQUAL: after each resync, both images of the disk have the same data.
 *
 * The disk has one region. R9 is left out, because it only refuses resyncs.
 */

#define EMPTY 0
#define OTHER (1 - owner)
#define WHEN(c, what) if :: (c) -> what :: else fi

/* This is the disk's entry in a node's replica store. */
mtype = { ABSENT, RECORDED, DROPPED };
mtype entry[2] = ABSENT;
bool changed[2]; /* The image does not match the entry's stamp. */
byte data[2];

bit owner;
bool attached, paired, dirty;

/* ---- each clause, and the -D that leaves it out ---- */
#ifdef NEW_CLEAN
#define NEW_DISK_BIT false
#else
#define NEW_DISK_BIT true
#endif
#ifdef UNRECORDED
#define MAY_INVITE true
#else
#define MAY_INVITE (!attached || entry[owner] == RECORDED)
#endif
#ifdef TRUST_EMPTIED
#define IS_NEW(n) true
#else
#define IS_NEW(n) (entry[n] == ABSENT || (entry[n] == DROPPED && !changed[n]))
#endif

#define INTACT(n) (entry[n] == RECORDED && !changed[n])
#define ADDED(n) (IS_NEW(n) && data[n] == EMPTY)

inline write(n)
{
    if
    :: data[n] = EMPTY
    :: data[n] = 1
    :: data[n] = 2
    fi
}

active proctype cluster()
{
    do
    /* `kemarictl attach` forgets an earlier disk, and may then be killed. */
    :: d_step { !attached -> entry[owner] = ABSENT }
    :: d_step { !paired && !attached -> attached = true; dirty = NEW_DISK_BIT }
    :: d_step { !paired && attached -> attached = false }

    /* The owner's store follows the live XML at any later time, or never. */
    :: d_step { attached -> entry[owner] = RECORDED; changed[owner] = false }
    :: d_step {
        !attached && entry[owner] == RECORDED -> entry[owner] = DROPPED
    }

    :: atomic { /* The guest writes. */
        attached -> write(owner);
        WHEN(entry[owner] != RECORDED, changed[owner] = true);
        if
        :: paired -> data[OTHER] = data[owner]
        :: else -> dirty = true
        fi
    }
    :: d_step { /* A standby opens its replica, and is synchronized. */
        !paired && MAY_INVITE ->
        if
        :: attached ->
            WHEN(dirty || !(INTACT(OTHER) || ADDED(OTHER)),
                 data[OTHER] = data[owner]);
            assert(data[OTHER] == data[owner]); /* EQUAL */
            entry[OTHER] = RECORDED; changed[OTHER] = false
        :: else ->
            WHEN(entry[OTHER] != ABSENT,
                 entry[OTHER] = DROPPED; changed[OTHER] = true)
        fi;
        paired = true; dirty = false
    }
    /* Either QEMU survives the pair, with its bitmap. */
    :: d_step { paired -> paired = false }
    :: d_step { paired -> paired = false; owner = OTHER }

    /* The operator fills or empties an image that no QEMU has open. */
    :: atomic { !attached -> write(owner); changed[owner] = true }
    :: atomic { !attached || !paired -> write(OTHER); changed[OTHER] = true }
    od
}
