/*
 * Kemari: the file that keeps a coarse write-intent bitmap across a crash
 *
 * extents.h explains what the file means.  This header has its contents, and
 * the thread that stores them.  Only extents.c changes the contents.
 *
 * The functions are called with kemari_disks.lock held, which also protects
 * kemari_bitmap.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_BITMAP_FILE_H
#define MIGRATION_KEMARI_BITMAP_FILE_H

#include "qapi/qapi-types-kemari-common.h"
#include "disks.h"

#define KEMARI_MAX_EXTENTS 8192 /* for each disk */

/* The reason why a bitmap has no pairing.  The stream has these values. */
typedef enum KemariDoubt {
    KEMARI_DOUBT_NO_FILE,
    KEMARI_DOUBT_EMPTY,
    KEMARI_DOUBT_DAMAGED,
    KEMARI_DOUBT_FOREIGN,
    KEMARI_DOUBT_STALE,
    KEMARI_DOUBT_TOUCHED,
    KEMARI_DOUBT_DISKS_CHANGED,
    KEMARI_DOUBT_IO_ERROR,
    KEMARI_DOUBT_PEER,
    KEMARI_DOUBT_DIFFERENCE,
    KEMARI_DOUBT_UNSUPPORTED,
    KEMARI_DOUBT__MAX,
} KemariDoubt;

/* The file and the stream have this structure, with big-endian numbers. */
typedef struct QEMU_PACKED KemariPairing {
    QemuUUID id;                /* names the last join; null if in doubt */
    uint64_t position;          /* number of CLEAR records since that join */
    uint64_t needed;            /* The cleared marks rely on so many of them. */
} KemariPairing;

/* The functions of qemu/uuid.h need an alignment that a packed id may lack. */
static inline bool kemari_pairing_id_is_equal(const KemariPairing *a,
                                              const KemariPairing *b)
{
    return !memcmp(&a->id, &b->id, sizeof(a->id));
}

static inline bool kemari_pairing_is_null(const KemariPairing *pairing)
{
    return kemari_pairing_id_is_equal(pairing, &(KemariPairing) {});
}

/* The file and the stream have one bit for each extent. */
typedef struct KemariMarks {
    uint8_t bits[KEMARI_MAX_EXTENTS / 8];
} KemariMarks;

typedef struct KemariExtent {
    bool marked;
    bool durable;               /* The file has the mark. */
    uint8_t age;                /* passes for which it has been clean */
    uint32_t last_region;       /* the region that was written last */
} KemariExtent;

typedef struct KemariBitmapDisk {
    KemariDisk *disk;
    int64_t size;
    size_t extent_regions;      /* the size of an extent */
    size_t sample;              /* @last_region of the last cleared extent */
    KemariExtent extent[KEMARI_MAX_EXTENTS];
    KemariMarks peer;           /* the standby's marks at the handshake */
} KemariBitmapDisk;

typedef struct KemariBitmap {
    bool open;
    bool supported;             /* It is open, and an image can be flagged. */
    KemariBitmapDisk *disk;     /* in the order of kemari_disks */
    unsigned n;
    KemariPairing pairing;
    KemariDoubt doubt;          /* valid if @pairing.id is null */

    /*
     * The file may name a pairing that another node's file also names.  Only
     * then does a write have to wait for its mark.
     */
    bool binding;
    bool others;                /* That node may not be the present peer. */
    CoQueue waiting;            /* for a durable mark, or until !@binding */
} KemariBitmap;

extern KemariBitmap kemari_bitmap;

static inline bool kemari_marks_test(const KemariMarks *marks, size_t extent)
{
    return marks->bits[extent / 8] & 1 << extent % 8;
}

/**
 * kemari_bitmap_file_open:
 *
 * Take over and read the file @fd, and start its threads.  x-kemari-open-bitmap
 * explains the UUIDs.  Called once, with the BQL and without the lock.
 */
void kemari_bitmap_file_open(int fd, const QemuUUID *data_id,
                             const QemuUUID *writer, const QemuUUID *previous);

/**
 * kemari_bitmap_file_get_marks:
 *
 * Fill @marks with the marks of @disk in memory.
 */
void kemari_bitmap_file_get_marks(const KemariBitmapDisk *disk,
                                  KemariMarks *marks);

/**
 * kemari_bitmap_file_set_disks:
 *
 * Note that kemari_bitmap lists new disks, without marks.  The first call takes
 * the marks from the file, if it describes these disks.  Called with the BQL
 * held.
 */
void kemari_bitmap_file_set_disks(void);

/**
 * kemari_bitmap_file_store:
 *
 * Start to store kemari_bitmap, if the file is binding.
 */
void kemari_bitmap_file_store(void);

/**
 * kemari_bitmap_file_bind:
 *
 * Start to store the new pairing @id, unless the file is still stuck after a
 * revocation.
 */
void kemari_bitmap_file_bind(const QemuUUID *id);

/**
 * kemari_bitmap_file_invalidate:
 *
 * Drop the pairing because of @doubt.  The file stays binding until it is
 * durably empty.
 */
void kemari_bitmap_file_invalidate(KemariDoubt doubt);

/**
 * kemari_bitmap_file_wait_unbound:
 *
 * Block until an invalidation is durable.  This drops the lock meanwhile.
 */
void kemari_bitmap_file_wait_unbound(void);

/**
 * kemari_bitmap_file_revoked:
 *
 * Note that the standby has emptied its file, so that ours binds no more.
 */
void kemari_bitmap_file_revoked(void);

/**
 * kemari_bitmap_file_report:
 *
 * Emit KEMARI_BITMAP_FILE.
 */
void G_GNUC_PRINTF(2, 3)
kemari_bitmap_file_report(KemariBitmapFileStatus status, const char *fmt, ...);

#endif
