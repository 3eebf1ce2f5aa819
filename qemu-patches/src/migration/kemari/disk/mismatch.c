/*
 * Kemari: the table of blocks in which replicas differ unexpectedly
 *
 * The primary's and the standby's copies of a disk, the replicas, should be
 * equal wherever no write is outstanding.  disk-verify.c and resync.c compare
 * them, and list here the blocks that differ nevertheless.
 *
 * Only the operator can tell which side is corrupt.  So a resync does not
 * overwrite such a block until x-kemari-verify repairs it.  A sector that the
 * guest rewrites is no longer in doubt, and is replicated as usual.
 *
 * The entry of a lost sector names its origin, the replica that could not read
 * it.  Only the origin passes reads on to its disk, which may recover.
 *
 * The primary maintains the table, and sends it to the standby after each
 * change.  Management stores it on both hosts, and loads it at the next boot.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/lost-sectors.h"
#include "qapi/error.h"
#include "qapi/qapi-events-kemari.h"
#include "qapi/util.h"
#include "qemu/bitops.h"
#include "qemu/bswap.h"
#include "qemu/cutils.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "migration/kemari/base/change-log.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/records.h"
#include "disks.h"
#include "extents.h"
#include "mismatch.h"
#include "resync-map.h"

/* Further blocks are only counted, in one entry for each other replica. */
#define MAX_LISTED 256
#define MAX_ENTRIES (MAX_LISTED + 32)

#define BLOCK_SECTORS (KEMARI_BLOCK_SIZE / BDRV_SECTOR_SIZE)

/* This is also the wire format, with big-endian numbers. */
typedef struct Mismatch {
    QemuUUID replica; /* the one that differs from ours, or see lost_here() */
    uint64_t disk;              /* KemariDisk.index */
    uint64_t offset;
    uint64_t unlisted;          /* bytes that are only counted; 0 for a block */
    uint8_t sectors[BLOCK_SECTORS / 8]; /* bitmap of the sectors in doubt */
} Mismatch;

QEMU_BUILD_BUG_ON(sizeof(Mismatch) != 56);

typedef struct MismatchList {
    uint32_t n;
    Mismatch entry[MAX_ENTRIES];
} MismatchList;

/* Protected by kemari_disks.lock */
static MismatchList table;
static bool is_valid;           /* The table was loaded, received or changed. */
static bool is_unsent;          /* The standby lacks the latest change. */
static QemuUUID named_replica;  /* the local replica's name, or the null UUID */
static QemuUUID peer_replica;
static bool event_pending;

/* The table of the message in flight, which is then the only one */
static MismatchList in_transit;

/* This iterates backwards, so the body may drop @m. */
#define FOREACH_MISMATCH(m) \
    for (Mismatch *m = table.entry + table.n; m > table.entry && m--;)

/* Unless management has named the replica, the ID of its contents is used. */
static const QemuUUID *local_replica(void)
{
    return qemu_uuid_is_null(&named_replica) ? &kemari_settings->data_id :
                                               &named_replica;
}

bool kemari_mismatch_handshake(QIOChannel *ioc, Error **errp)
{
    QemuUUID ours, theirs;

    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        ours = *local_replica();
    }
    if (!kemari_channel_send(ioc, &ours, sizeof(ours), errp) ||
        !kemari_channel_recv(ioc, &theirs, sizeof(theirs), errp)) {
        return false;
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    peer_replica = theirs;
    return true;
}

/* Returns the name of the lost sectors whose origin is the local replica. */
static QemuUUID lost_here(void)
{
    const uint8_t *id = local_replica()->data;
    QemuUUID name;

    stq_he_p(name.data, UINT64_MAX);
    stq_he_p(name.data + 8, ldq_he_p(id) ^ ldq_he_p(id + 8));
    return name;
}

static bool is_lost(const Mismatch *m)
{
    return !m->unlisted && ldq_he_p(m->replica.data) == UINT64_MAX;
}

static bool is_lost_here(const Mismatch *m)
{
    QemuUUID name = lost_here();

    return is_lost(m) && qemu_uuid_is_equal(&m->replica, &name);
}

static void send_event(void *opaque)
{
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        event_pending = false;
    }
    qapi_event_send_kemari_verify();
}

void kemari_mismatch_notify(void)
{
    if (!event_pending) {
        event_pending = true;
        aio_bh_schedule_oneshot(qemu_get_aio_context(), send_event, NULL);
    }
}

static const BdrvLostSectors lost_ops;

static void table_changed(void)
{
    bool any_lost = false;

    FOREACH_MISMATCH(m) {
        any_lost |= is_lost(m);
    }
    qatomic_set(&bdrv_lost_sectors, any_lost ? &lost_ops : NULL);
    is_valid = is_unsent = true;
    kemari_mismatch_notify();
}

static void drop(Mismatch *m)
{
    *m = table.entry[--table.n];
    table_changed();
}

static bool is_for_peer(const Mismatch *m)
{
    return qemu_uuid_is_equal(&m->replica, &peer_replica);
}

static bool is_within(const Mismatch *m, const KemariDisk *disk, int64_t offset,
                      int64_t bytes)
{
    return !m->unlisted && m->disk == disk->index &&
           m->offset < offset + bytes && offset < m->offset + KEMARI_BLOCK_SIZE;
}

static Mismatch *find(const KemariDisk *disk, int64_t offset)
{
    FOREACH_MISMATCH(m) {
        if (is_within(m, disk, offset, 1) && is_for_peer(m)) {
            return m;
        }
    }
    return NULL;
}

/* Returns the entry that counts the peer's blocks beyond MAX_LISTED. */
static Mismatch *find_unlisted(void)
{
    FOREACH_MISMATCH(m) {
        if (m->unlisted && is_for_peer(m)) {
            return m;
        }
    }
    return NULL;
}

static bool has_sector(const Mismatch *m, int64_t offset)
{
    unsigned i = (offset - m->offset) / BDRV_SECTOR_SIZE;

    return m->sectors[i / 8] & 1 << i % 8;
}

bool kemari_mismatch_is_listed(const KemariDisk *disk, int64_t offset)
{
    return find(disk, offset);
}

bool kemari_mismatch_add(const KemariDisk *disk, int64_t offset)
{
    Mismatch *m = find(disk, offset);

    if (!m && table.n >= MAX_LISTED) {
        return false;
    }
    m = m ?: &table.entry[table.n++];
    *m = (Mismatch) { peer_replica, disk->index, offset };
    memset(m->sectors, 0xff, sizeof(m->sectors));
    table_changed();
    return true;
}

/*
 * Returns the first lost offset in a range, or -1.  With @elsewhere, only
 * sectors of another origin count.
 */
static int64_t find_lost(const KemariDisk *disk, int64_t offset, int64_t bytes,
                         bool elsewhere)
{
    int64_t first = offset + bytes;

    FOREACH_MISMATCH(m) {
        if (!is_lost(m) || !is_within(m, disk, offset, bytes) ||
            (elsewhere && is_lost_here(m))) {
            continue;
        }
        for (int64_t at = MAX(offset, m->offset);
             at < MIN(first, m->offset + KEMARI_BLOCK_SIZE);
             at = QEMU_ALIGN_UP(at + 1, BDRV_SECTOR_SIZE)) {
            first = has_sector(m, at) ? at : first;
        }
    }
    return first < offset + bytes ? first : -1;
}

static int64_t find_for_node(BlockDriverState *bs, int64_t offset,
                             int64_t bytes)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        if (kemari_disks.disk[i]->node == bs) {
            return find_lost(kemari_disks.disk[i], offset, bytes, true);
        }
    }
    return -1;
}

static bool is_known_for_device(BlockBackend *blk, int64_t offset,
                                int64_t bytes)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    for (unsigned i = 0; i < kemari_disks.n; i++) {
        if (kemari_disks.disk[i]->blk == blk) {
            return find_lost(kemari_disks.disk[i], offset, bytes, false) >= 0;
        }
    }
    return false;
}

static const BdrvLostSectors lost_ops = {
    .find = find_for_node,
    .is_known = is_known_for_device,
};

bool kemari_mismatch_has_lost(const KemariDisk *disk, int64_t offset)
{
    return find_lost(disk, QEMU_ALIGN_DOWN(offset, KEMARI_BLOCK_SIZE),
                     KEMARI_BLOCK_SIZE, false) >= 0;
}

uint64_t kemari_mismatch_lost_bytes(const KemariDisk *disk)
{
    uint64_t sectors = 0;

    QEMU_LOCK_GUARD(&kemari_disks.lock);
    FOREACH_MISMATCH(m) {
        if (is_lost(m) && m->disk == disk->index) {
            for (unsigned i = 0; i < sizeof(m->sectors); i++) {
                sectors += ctpop8(m->sectors[i]);
            }
        }
    }
    return sectors * BDRV_SECTOR_SIZE;
}

void kemari_mismatch_retry_lost(KemariDisk *disk, unsigned long *todo)
{
    FOREACH_MISMATCH(m) {
        if (is_lost_here(m) && is_within(m, disk, 0, disk->size)) {
            disk->regions[m->offset / KEMARI_REGION_SIZE] = KEMARI_REGION_DIRTY;
            kemari_resync_map_invalidate(disk, m->offset, 1);
            set_bit(m->offset / KEMARI_REGION_SIZE, todo);
        }
    }
}

/* Lists 512 bytes as lost here.  Returns false if the table is full. */
static bool add_lost(const KemariDisk *disk, int64_t offset)
{
    unsigned i = offset % KEMARI_BLOCK_SIZE / BDRV_SECTOR_SIZE;
    Mismatch *entry = NULL;

    /* The read has failed because of that entry, not because of the disk. */
    if (find_lost(disk, offset, 1, true) >= 0) {
        return true;
    }
    FOREACH_MISMATCH(m) {
        entry = is_lost_here(m) && is_within(m, disk, offset, 1) ? m : entry;
    }
    if (!entry && table.n >= MAX_LISTED) {
        return false;
    }
    if (!entry) {
        entry = &table.entry[table.n++];
        *entry = (Mismatch) {
            lost_here(), disk->index, QEMU_ALIGN_DOWN(offset, KEMARI_BLOCK_SIZE)
        };
    }
    entry->sectors[i / 8] |= 1 << i % 8;
    return true;
}

static bool add_bad_sector(const KemariDisk *disk, const KemariBadSector *bad)
{
    int64_t block = QEMU_ALIGN_DOWN(bad->offset, KEMARI_BLOCK_SIZE);
    bool ok = true;

    if (bad->peer_has_it) {
        return find(disk, block) || kemari_mismatch_add(disk, block);
    }
    for (int64_t at = 0; at < disk->sector_size; at += BDRV_SECTOR_SIZE) {
        ok = ok && add_lost(disk, bad->offset + at);
    }
    return ok;
}

bool kemari_mismatch_update_lost(Error **errp)
{
    g_autofree MismatchList *old = g_memdup2(&table, sizeof(table));

    FOREACH_MISMATCH(m) {
        if (is_lost_here(m)) {
            *m = table.entry[--table.n];
        }
    }
    for (unsigned d = 0; d < kemari_disks.n; d++) {
        KemariDisk *disk = kemari_disks.disk[d];

        for (unsigned i = 0; i < disk->bad->len; i++) {
            KemariBadSector *bad = &g_array_index(disk->bad, KemariBadSector,
                                                  i);

            if (bad->failed && !add_bad_sector(disk, bad)) {
                table = *old;
                table_changed();
                error_setg(errp, "the primary's disk '%s' can't be read, and "
                           "more than %d blocks are damaged", disk->name,
                           MAX_LISTED);
                return false;
            }
        }
    }
    table_changed();
    return true;
}

bool kemari_mismatch_exists(void)
{
    return table.n;
}

uint64_t kemari_mismatch_unlisted(void)
{
    Mismatch *m = find_unlisted();

    return m ? m->unlisted : 0;
}

void kemari_mismatch_set_unlisted(uint64_t bytes)
{
    Mismatch *m = find_unlisted();

    if (m) {
        drop(m);
    }
    if (bytes && table.n < MAX_ENTRIES) {
        table.entry[table.n++] = (Mismatch) {
            .replica = peer_replica, .unlisted = bytes,
        };
        table_changed();
    }
}

void kemari_mismatch_equal(const KemariDisk *disk, int64_t offset,
                           int64_t bytes)
{
    FOREACH_MISMATCH(m) {
        if (is_within(m, disk, offset, bytes) && is_for_peer(m)) {
            drop(m);
        }
    }
}

void kemari_mismatch_written(const KemariDisk *disk, int64_t offset,
                             int64_t bytes)
{
    FOREACH_MISMATCH(m) {
        if (!is_within(m, disk, offset, bytes)) {
            continue;
        }
        for (unsigned i = 0; i < BLOCK_SECTORS; i++) {
            int64_t at = m->offset + i * BDRV_SECTOR_SIZE;

            if (at < offset + bytes && offset < at + BDRV_SECTOR_SIZE &&
                has_sector(m, at)) {
                m->sectors[i / 8] &= ~(1 << i % 8);
                table_changed();
            }
        }
        if (buffer_is_zero(m->sectors, sizeof(m->sectors))) {
            drop(m);
        }
    }
}

bool kemari_mismatch_protects(const KemariDisk *disk, int64_t offset,
                              int64_t *bytes)
{
    const Mismatch *m = find(disk, offset);

    if (!m) {
        return false;
    }
    /* Cut the range at the first sector that has the other answer. */
    for (int64_t n = BDRV_SECTOR_SIZE; n < *bytes; n += BDRV_SECTOR_SIZE) {
        if (has_sector(m, offset + n) != has_sector(m, offset)) {
            *bytes = n;
        }
    }
    return has_sector(m, offset);
}

int64_t kemari_mismatch_next(const KemariDisk *disk, int64_t offset)
{
    int64_t next = disk->size;

    FOREACH_MISMATCH(m) {
        if (is_within(m, disk, offset, next - offset) && is_for_peer(m)) {
            next = MAX(m->offset, offset);
        }
    }
    return next;
}

void kemari_mismatch_renumber(void)
{
    FOREACH_MISMATCH(m) {
        if (m->unlisted) {
            continue;
        }
        if (kemari_disks.disk[m->disk]->blk) {
            m->disk = kemari_disks.disk[m->disk]->index;
        } else {
            drop(m);
        }
    }
}

/* Makes the next resync cover @m, if need be by comparing everything. */
static void mark_for_resync(const Mismatch *m)
{
    /* Both would replace the bitmap, and know only the guest's writes. */
    kemari_extents_distrust();
    kemari_change_log_stop(&kemari_handover_log, NULL);
    if (m->unlisted || m->disk >= kemari_disks.n ||
        m->offset >= kemari_disks.disk[m->disk]->size) {
        /* Declare the write-intent bitmaps valid for no peer. */
        kemari_disks.bitmap_data_id = (QemuUUID) {};
    } else {
        kemari_disks.disk[m->disk]->regions[m->offset / KEMARI_REGION_SIZE] =
            KEMARI_REGION_DIRTY;
    }
}

void kemari_mismatch_resolve(bool except_peers)
{
    FOREACH_MISMATCH(m) {
        if (is_lost(m)) {
            continue;
        }
        if (!except_peers) {
            mark_for_resync(m);
            drop(m);
        } else if (!is_for_peer(m)) {
            /*
             * This entry is for a third replica.  The write-intent bitmaps
             * refer only to the peer, so the third gets a full resync anyway.
             */
            drop(m);
        }
    }
    table_changed();
}

bool kemari_mismatch_check_resync(Error **errp)
{
    if (find_unlisted()) {
        error_setg(errp, "the replicas differ in more than %d blocks that "
                   "should be equal: choose the one to keep", MAX_LISTED);
        return false;
    }
    table_changed(); /* A new standby needs the table, even if it is empty. */
    return true;
}

/* Converts between host and wire byte order, in either direction. */
static void swap_in_transit(void)
{
    for (unsigned i = 0; i < in_transit.n; i++) {
        cpu_to_be64s(&in_transit.entry[i].disk);
        cpu_to_be64s(&in_transit.entry[i].offset);
        cpu_to_be64s(&in_transit.entry[i].unlisted);
    }
}

bool kemari_mismatch_pack(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (!is_unsent) {
        return false;
    }
    is_unsent = false;
    in_transit = table;
    swap_in_transit();
    return true;
}

bool kemari_mismatch_send(QIOChannel *ioc, Error **errp)
{
    uint32_t n = cpu_to_be32(in_transit.n);
    struct iovec iov[] = {
        { &n, sizeof(n) },
        { in_transit.entry, in_transit.n * sizeof(Mismatch) },
    };

    return kemari_channel_send_iov(ioc, iov, ARRAY_SIZE(iov), errp);
}

static bool check_entry(const Mismatch *m, Error **errp)
{
    if (m->disk >= kemari_disks.n || m->offset > BDRV_MAX_LENGTH ||
        m->offset % KEMARI_BLOCK_SIZE || m->unlisted > BDRV_MAX_LENGTH) {
        error_setg(errp,
                   "a mismatch entry has an invalid disk, offset or size");
        return false;
    }
    return true;
}

bool kemari_mismatch_recv(QIOChannel *ioc, Error **errp)
{
    uint32_t n;

    if (!kemari_channel_recv(ioc, &n, sizeof(n), errp)) {
        return false;
    }
    if (be32_to_cpu(n) > MAX_ENTRIES) {
        error_setg(errp, "a checkpoint has too many mismatches between the "
                         "disk replicas");
        return false;
    }
    in_transit.n = be32_to_cpu(n);
    if (!kemari_channel_recv(ioc, in_transit.entry,
                             in_transit.n * sizeof(Mismatch), errp)) {
        return false;
    }
    swap_in_transit();
    for (unsigned i = 0; i < in_transit.n; i++) {
        if (!check_entry(&in_transit.entry[i], errp)) {
            return false;
        }
    }
    return true;
}

void kemari_mismatch_commit(void)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    table = in_transit;
    /*
     * The entries have the primary's view.  Where its replica differs from
     * ours, ours differs from the primary's.
     */
    FOREACH_MISMATCH(m) {
        if (qemu_uuid_is_equal(&m->replica, local_replica())) {
            m->replica = peer_replica;
        }
    }
    table_changed();
}

void kemari_mismatch_query(KemariVerifyInfo *info)
{
    info->has_mismatches = is_valid;
    FOREACH_MISMATCH(m) {
        KemariMismatch *one = g_new0(KemariMismatch, 1);

        one->disk = g_strdup(m->disk < kemari_disks.n ?
                             kemari_disks.disk[m->disk]->name : "");
        one->replica = qemu_uuid_unparse_strdup(&m->replica);
        one->offset = m->offset;
        one->bytes = m->unlisted ?: KEMARI_BLOCK_SIZE;
        if (!m->unlisted) {
            one->sectors = g_base64_encode(m->sectors, sizeof(m->sectors));
        }
        QAPI_LIST_PREPEND(info->mismatches, one);
    }
}

/*
 * Appends @from to @list.  An entry with sectors names one block of a disk, and
 * an entry without them counts the bytes that did not fit into the table.
 */
static bool parse_entry(const KemariMismatch *from, MismatchList *list,
                        Error **errp)
{
    Mismatch m = { .offset = from->offset };
    g_autofree uint8_t *sectors = NULL;
    gsize size = sizeof(m.sectors);

    if (from->sectors) {
        sectors = g_base64_decode(from->sectors, &size);
    }
    if (qemu_uuid_parse(from->replica, &m.replica) < 0 ||
        size != sizeof(m.sectors) || list->n == MAX_ENTRIES) {
        error_setg(errp, "the list of mismatches is malformed, or too long");
        return false;
    }
    if (sectors) {
        memcpy(m.sectors, sectors, size);
        while (m.disk < kemari_disks.n &&
               strcmp(kemari_disks.disk[m.disk]->name, from->disk)) {
            m.disk++;
        }
    } else {
        m.unlisted = from->bytes;
    }
    if (m.disk == kemari_disks.n) {
        return true; /* The VM does not have that disk any more. */
    }
    list->entry[list->n++] = m;
    return check_entry(&m, errp);
}

bool kemari_mismatch_name_replica(const QemuUUID *name)
{
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (!is_valid) {
        named_replica = *name;
    }
    return !is_valid;
}

void kemari_mismatch_load(KemariMismatchList *mismatches, Error **errp)
{
    g_autofree MismatchList *list = g_new0(MismatchList, 1);

    for (KemariMismatchList *at = mismatches; at; at = at->next) {
        if (!parse_entry(at->value, list, errp)) {
            return;
        }
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    table = *list;
    table_changed();
}
