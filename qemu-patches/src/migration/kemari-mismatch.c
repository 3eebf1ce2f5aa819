/*
 * Kemari: blocks in which two replicas differ, although they should not
 *
 * Nobody but the operator knows which side is damaged.  So no copy overwrites
 * such a block before x-kemari-verify repairs it.  A sector that the guest
 * writes is not in doubt any more, and has to be copied like all of its writes.
 *
 * The primary keeps the table, and its standby gets each change.  Management
 * stores the table on both hosts, and loads it at a boot.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-verify.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qapi/util.h"
#include "qemu/bswap.h"
#include "qemu/cutils.h"
#include "system/runstate.h"

/* Further blocks are only counted, in one entry for each other replica. */
#define MAX_LISTED 256
#define MAX_ENTRIES (MAX_LISTED + 32)

#define BLOCK_SECTORS (KEMARI_BLOCK_SIZE / BDRV_SECTOR_SIZE)

/* It travels like this, too, with big-endian numbers. */
typedef struct Mismatch {
    QemuUUID replica;           /* the one that differs from ours */
    uint64_t disk;              /* its index */
    uint64_t offset;
    uint64_t unlisted;          /* bytes, anywhere; 0 for a listed block */
    uint8_t sectors[BLOCK_SECTORS / 8];
} Mismatch;

QEMU_BUILD_BUG_ON(sizeof(Mismatch) != 56);

typedef struct MismatchList {
    uint32_t n;
    Mismatch entry[MAX_ENTRIES];
} MismatchList;

/* Protected by kemari_disks.lock */
static MismatchList table;
static bool is_valid;           /* it was loaded, received, or used */
static bool is_unsent;
static QemuUUID named_replica;  /* ours; null if it has no name */
static QemuUUID peer_replica;

/* The stream's thread: what travels with the current checkpoint */
static MismatchList in_transit;

/* It goes backwards, so the body may drop @m. */
#define FOREACH_MISMATCH(m) \
    for (Mismatch *m = table.entry + table.n; m > table.entry && m--;)

static const QemuUUID *own_replica(void)
{
    return qemu_uuid_is_null(&named_replica) ? &kemari.copy : &named_replica;
}

bool kemari_mismatch_greet(QIOChannel *ioc, Error **errp)
{
    QemuUUID ours, theirs = kemari_disks.peer_copy;

    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        ours = *own_replica();
    }
    if (kemari.version >= KEMARI_REPLICA_VERSION &&
        (!kemari_send(ioc, &ours, sizeof(ours), errp) ||
         !kemari_recv(ioc, &theirs, sizeof(theirs), errp))) {
        return false;
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    if (kemari.version < KEMARI_REPLICA_VERSION && table.n) {
        error_setg(errp, "the standby's QEMU is too old to keep mismatches");
        return false;
    }
    peer_replica = theirs;
    return true;
}

static void changed(void)
{
    is_valid = is_unsent = true;
    kemari_verify_notify();
}

static void drop(Mismatch *m)
{
    *m = table.entry[--table.n];
    changed();
}

static bool is_peers(const Mismatch *m)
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
        if (is_within(m, disk, offset, 1) && is_peers(m)) {
            return m;
        }
    }
    return NULL;
}

static Mismatch *find_unlisted(void)
{
    FOREACH_MISMATCH(m) {
        if (m->unlisted && is_peers(m)) {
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
    changed();
    return true;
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
        changed();
    }
}

void kemari_mismatch_equal(const KemariDisk *disk, int64_t offset,
                           int64_t bytes)
{
    FOREACH_MISMATCH(m) {
        if (is_within(m, disk, offset, bytes) && is_peers(m)) {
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
                changed();
            }
        }
        if (buffer_is_zero(m->sectors, sizeof(m->sectors))) {
            drop(m);
        }
    }
}

bool kemari_mismatch_keeps(const KemariDisk *disk, int64_t offset,
                           int64_t *bytes)
{
    const Mismatch *m = find(disk, offset);

    if (!m) {
        return false;
    }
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
        if (is_within(m, disk, offset, next - offset) && is_peers(m)) {
            next = MAX(m->offset, offset);
        }
    }
    return next;
}

static void mark_for_copy(const Mismatch *m)
{
    if (m->unlisted || m->disk >= kemari_disks.n ||
        m->offset >= kemari_disks.disk[m->disk]->size) {
        kemari_disks.known_copy = (QemuUUID) {};
    } else {
        kemari_disks.disk[m->disk]->regions[m->offset / KEMARI_REGION_SIZE] =
            KEMARI_REGION_MARKED;
    }
}

void kemari_mismatch_give_up(bool except_peers)
{
    FOREACH_MISMATCH(m) {
        if (!except_peers) {
            mark_for_copy(m);
            drop(m);
        } else if (!is_peers(m)) {
            drop(m); /* The marks are the peer's, so all will be compared. */
        }
    }
    changed();
}

bool kemari_mismatch_may_copy(Error **errp)
{
    if (find_unlisted()) {
        error_setg(errp, "the replicas differ in more than %d blocks that "
                   "should be equal: choose the one to keep", MAX_LISTED);
        return false;
    }
    changed(); /* A new standby needs the table, even if it is empty. */
    return true;
}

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
    if (!is_unsent || kemari.version < KEMARI_REPLICA_VERSION) {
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

    return kemari_send_iov(ioc, iov, ARRAY_SIZE(iov), errp);
}

static bool check_entry(const Mismatch *m, Error **errp)
{
    if (m->disk >= kemari_disks.n || m->offset > BDRV_MAX_LENGTH ||
        m->offset % KEMARI_BLOCK_SIZE || m->unlisted > BDRV_MAX_LENGTH) {
        error_setg(errp, "a mismatch does not name a block of a disk");
        return false;
    }
    return true;
}

bool kemari_mismatch_recv(QIOChannel *ioc, Error **errp)
{
    uint32_t n;

    if (!kemari_recv(ioc, &n, sizeof(n), errp)) {
        return false;
    }
    if (be32_to_cpu(n) > MAX_ENTRIES) {
        error_setg(errp, "a checkpoint has too many mismatches");
        return false;
    }
    in_transit.n = be32_to_cpu(n);
    if (!kemari_recv(ioc, in_transit.entry, in_transit.n * sizeof(Mismatch),
                     errp)) {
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
    FOREACH_MISMATCH(m) {
        if (qemu_uuid_is_equal(&m->replica, own_replica())) {
            m->replica = peer_replica;
        }
    }
    changed();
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

void qmp_x_kemari_load_mismatches(const char *replica,
                                  KemariMismatchList *mismatches, Error **errp)
{
    g_autofree MismatchList *list = g_new0(MismatchList, 1);
    QemuUUID uuid;

    if (qemu_uuid_parse(replica, &uuid) < 0) {
        error_setg(errp, "replica '%s' is not a UUID", replica);
        return;
    }
    WITH_QEMU_LOCK_GUARD(&kemari_disks.lock) {
        if (is_valid) {
            return;
        }
        named_replica = uuid;
    }
    if (runstate_check(RUN_STATE_INMIGRATE) || !mismatches) {
        return;
    }
    if (kemari.state != KEMARI_STATE_NONE) {
        error_setg(errp, "mismatches can't be loaded in a pair");
        return;
    }
    if (!kemari.own_disks && !kemari_disks_attach(false, errp)) {
        return;
    }
    kemari.own_disks = true;
    for (KemariMismatchList *at = mismatches; at; at = at->next) {
        if (!parse_entry(at->value, list, errp)) {
            return;
        }
    }
    QEMU_LOCK_GUARD(&kemari_disks.lock);
    table = *list;
    changed();
}
