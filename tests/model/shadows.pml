/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of the way of guest RAM to the standby: the dirty log with
 * pages that stay writable, the shadows, parts, and a journal record that
 * refers to RAM for its data (docs/design/checkpoints.md).
 *
 * EQUAL: the standby has the guest's RAM of the last committed checkpoint.
 * DATA: a write that refers to RAM finds its data there.
 *
 * The guest has two pages of one bit, and the pool has one shadow. Any freeze
 * may protect the pages, leave some for a part, or scan them live. Each search
 * has one of these dirty logs:
 *
 *   (none)  TCG: a page is writable exactly while it is in QEMU's log.
 *   BITMAP  KVM's bitmap, whose pages are protected just before their scan.
 *   RING    KVM's ring, which a freeze only reads, and anybody may reset.
 *
 * With JOURNAL, the guest also writes page 0 to a disk, and reads into it.
 * With PIPELINED, two checkpoints can be in flight. Otherwise none waits.
 */
#define BIT(p) (1 << (p))
#define WHEN(c, what) if :: (c) -> what :: else fi
#define SET(mask, p, v) mask = (mask & ~BIT(p)) | ((v) << (p))
#define GET(mask, p) ((mask >> (p)) & 1)

/* These are masks of pages. */
byte guest;
byte writable;
byte logged; /* in KVM's bitmap or ring */
byte peeked; /* RING: these entries are in QEMU's log, or have been */
byte reaped; /* RING: reset, but not yet in QEMU's log */
byte unprotected; /* BITMAP: The next scan of the page protects it. */
byte log; /* QEMU's dirty log */
byte pending; /* synced, but not yet taken */
byte taken; /* The scan has yet to compare these. */

#define NOBODY 2
byte owner = NOBODY; /* the page that has the shadow */
bit shadow;
bool filled;
bool used; /* The shadow must stay until this message is packed. */
bool incomplete; /* This message has a page without a shadow. */

byte standby; /* its RAM after all changes so far, including those of parts */

#define WRITING 1
#define QUEUED 2
byte write; /* the state of the guest's disk write */
bit data;
bool in_ram;
bool reading; /* A read fills page 0, and marks it only at its end. */

#define PART 0
#define CHECKPOINT 1
#define UNSURE 2 /* a checkpoint whose read a takeover would repeat */
#define BY_REFERENCE 2 /* plus the data */
/* A checkpoint has the standby's resulting RAM, the guest's, and a write. */
chan stream = [2] of { byte, byte, byte };
byte late; /* COPY_LATE only: the reference that is still to be resolved */

hidden byte bits, kind, m_standby, m_guest, m_write;

/* ---- the dirty log ---- */

inline store(page)
{
    guest = guest ^ BIT(page);
#if defined(BITMAP) || defined(RING)
    WHEN(!(writable & BIT(page)), logged = logged | BIT(page));
    writable = writable | BIT(page)
#else
    log = log | BIT(page)
#endif
}

inline reset_ring()
{
#ifndef RESET_DROPS
    reaped = reaped | logged;
#endif
    writable = writable & ~logged; logged = 0; peeked = 0
}

inline update_log()
{
#if defined(RING)
    log = log | (logged & ~peeked) | reaped; peeked = logged; reaped = 0
#else
    log = log | logged
#endif
}

inline protect_pages(pages)
{
    bits = pages & unprotected; unprotected = unprotected & ~bits;
    writable = writable & ~bits; logged = logged & ~bits
}

inline sync(protect)
{
    update_log();
#if defined(RING) && !defined(NO_RESET)
    WHEN(protect, reset_ring(); update_log());
#endif
    pending = pending | log;
#ifdef BITMAP
    WHEN(protect, unprotected = 3);
#endif
#ifdef FORGET_HOT
    log = 0
#else
    WHEN(protect, log = 0)
#endif
}

/* ---- the scan ---- */

#ifdef EVICT_USED
#define MAY_EVICT true
#else
#define MAY_EVICT (!used)
#endif
#ifdef KEEP_FILLED
#define STILL_FILLED filled
#else
#define STILL_FILLED false
#endif

/* This may evict the shadow of a page that the same scan has taken. */
inline take(page)
{
    pending = pending & ~BIT(page); taken = taken | BIT(page);
#ifndef PROTECT_LATE
    protect_pages(BIT(page));
#endif
    WHEN(owner != page && MAY_EVICT,
         owner = page; used = true; filled = STILL_FILLED)
}

#ifdef NOT_CLEARED
#define NEW_DIFFERS(page) GET(guest, page)
#else
#define NEW_DIFFERS(page) true
#endif

inline compare(page)
{
    WHEN((owner == page && filled -> GET(guest, page) != shadow
                                   : NEW_DIFFERS(page)),
         SET(standby, page, GET(guest, page)));
    if
    :: owner == page -> shadow = GET(guest, page); filled = true; used = true
    :: else -> incomplete = true
    fi;
    taken = taken & ~BIT(page)
}

inline take_some()
{
    if :: pending & 1 -> take(0) :: skip fi;
    if :: pending & 2 -> take(1) :: skip fi
}

/* ---- the standby ---- */

inline commit()
{
    stream?m_standby, m_guest, m_write;
    assert(m_standby == m_guest); /* EQUAL */
#ifdef COPY_LATE
    bits = late; late = m_write; m_write = bits;
#endif
    assert(!m_write || m_write == BY_REFERENCE + (m_standby & 1)) /* DATA */
}

/* ---- the end of a capture ---- */

#ifdef IGNORE_INCOMPLETE
#define MAY_BE_SENT false
#else
#define MAY_BE_SENT incomplete
#endif
#if defined(NO_WRITING)
#define COMPARED (write == QUEUED)
#elif defined(PART_UNCOMPARED)
#define COMPARED (write && kind != PART)
#else
#define COMPARED write
#endif

inline pack()
{
    kind = (pending -> PART : (reading -> UNSURE : CHECKPOINT));
    m_write = 0;
#ifndef IGNORE_READ
    WHEN(kind == UNSURE && write == QUEUED, in_ram = false);
#endif
    if
    :: COMPARED && owner == 0 -> in_ram = (shadow == data)
    :: COMPARED && owner != 0 && MAY_BE_SENT -> in_ram = false
    :: else
    fi;
    WHEN(kind != PART && write == QUEUED,
         m_write = (in_ram -> BY_REFERENCE + data : 0);
         write = 0; data = 0; in_ram = false);
    m_guest = (kind == UNSURE -> (guest & 2) | (standby & 1) : guest);
    WHEN(kind != PART, stream!standby(m_guest, m_write));
    used = false; incomplete = false;
#ifndef PIPELINED
    WHEN(kind != PART, commit())
#endif
}

active proctype all()
{
end:
    do
    /* ---- the guest, which also runs between two parts ---- */
    :: d_step { store(0) }
    :: d_step { store(1) }
#ifdef JOURNAL
    :: d_step { !write -> write = WRITING; data = guest & 1; in_ram = true }
    :: d_step { write == WRITING -> write = QUEUED }
    :: d_step { reading = true; guest = guest ^ 1 }
    :: d_step { reading -> reading = false; log = log | 1 }
#endif
#ifdef RING
    :: d_step { reset_ring() }
#endif
    :: d_step { update_log() } /* The throttle polls the log. */

    /* ---- a freeze ---- */
    :: atomic {
        !taken && nfull(stream) ->
        if :: d_step { sync(true) } :: d_step { sync(false) } fi;
        take_some();
        if
        :: taken /* The guest runs during this scan. */
        :: d_step {
            WHEN(taken & 1, compare(0));
            WHEN(taken & 2, compare(1));
            pack()
        }
        fi
    }

    /* ---- a live scan ---- */
    :: d_step { taken & 1 -> compare(0) }
    :: d_step { taken & 2 -> compare(1) }
#ifdef PROTECT_LATE
    :: d_step { !taken -> protect_pages(3) }
#endif
#ifdef REREAD /* The guest writes between the diff and the shadow's update. */
    :: d_step {
        taken & 1 && owner == 0 -> compare(0); store(0); shadow = guest & 1
    }
#endif

    /* ---- the standby ---- */
    :: d_step { nempty(stream) -> commit() }
    od
}
