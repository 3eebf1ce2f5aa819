/*
 * Kemari: background reading and hashing for online verification
 *
 * No acknowledgement waits for a scan, so a slow disk does not delay output.
 * A checkpoint with KEMARI_CKPT_SCAN ends with a request.  Its acknowledgement
 * is followed by one byte, and by the result if that byte is 1.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/thread-pool.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/main-loop.h"
#include "qemu/memalign.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/records.h"
#include "disk-io.h"
#include "disk-scan.h"
#include "disks.h"

/* A guest write may have to queue behind one read of this size. */
#define READ_BYTES (1 * MiB)

/* They take turns to read, so all but one can be hashing. */
#define WORKERS 4

typedef struct QEMU_PACKED KemariWireScan {
    uint32_t disk;
    uint32_t bytes;             /* 0 polls for the result. */
    uint64_t offset;
} KemariWireScan;

typedef struct KemariScanPart {
    KemariScan *scan;
    int64_t at, end;
} KemariScanPart;

/* Private to the standby's stream thread */
static struct {
    KemariWireScan request;
    KemariScan *scan;
} standby;

static const KemariDigest unreadable = { { [0 ... 31] = 0xff } };

bool kemari_digest_is_unreadable(const KemariDigest *sum)
{
    return !memcmp(sum, &unreadable, sizeof(*sum));
}

static void scan_clear(void *opaque)
{
    KemariScan *scan = opaque;

    qemu_vfree(scan->data);
}

void kemari_disk_scan_unref(KemariScan *scan)
{
    g_atomic_rc_box_release_full(scan, scan_clear);
}

static int hash_part(void *opaque)
{
    KemariScanPart *part = opaque;

    for (int64_t at = part->at; at < part->end; at += KEMARI_BLOCK_SIZE) {
        kemari_block_digest(part->scan->data + at,
                            MIN(KEMARI_BLOCK_SIZE, part->end - at),
                            &part->scan->result
                                 .digests[at / KEMARI_BLOCK_SIZE]);
    }
    return 0;
}

/*
 * Reads and hashes in units of @step.  A failed read is retried block by
 * block.
 */
static void coroutine_fn scan_parts(KemariScan *scan, int64_t at, int64_t end,
                                    int64_t step)
{
    for (; at < end; at += step) {
        KemariScanPart part = { scan, at, MIN(at + step, end) };
        int ret;

        qemu_co_mutex_lock(&scan->reading);
        ret = kemari_disk_read(scan->disk, scan->offset + at, part.end - at,
                               scan->data + at);
        qemu_co_mutex_unlock(&scan->reading);

        /* A positive result is a hole, whose digests remain all zeroes. */
        if (ret == 0) {
            thread_pool_submit_co(hash_part, &part);
        } else if (ret < 0 && step > KEMARI_BLOCK_SIZE) {
            scan_parts(scan, at, part.end, KEMARI_BLOCK_SIZE);
        } else if (ret < 0) {
            scan->result.digests[at / KEMARI_BLOCK_SIZE] = unreadable;
        }
    }
}

/* Scans parts until none is left.  The last worker completes the scan. */
static void coroutine_fn worker_entry(void *opaque)
{
    KemariScan *scan = opaque;

    while (scan->result.hole < scan->bytes && scan->taken < scan->bytes) {
        int64_t at = scan->taken;

        scan->taken = MIN(at + READ_BYTES, scan->bytes);
        scan_parts(scan, at, scan->taken, READ_BYTES);
    }
    if (!--scan->workers) {
        qatomic_store_release(&scan->done, true);
        kemari_disk_scan_unref(scan);
    }
}

static void coroutine_fn scan_entry(void *opaque)
{
    KemariScan *scan = opaque;

    scan->result.hole = kemari_disk_hole_size(scan->disk, scan->offset);
    qemu_co_mutex_init(&scan->reading);
    scan->workers = WORKERS;
    for (int i = 0; i < WORKERS; i++) {
        aio_co_enter(qemu_get_aio_context(),
                     qemu_coroutine_create(worker_entry, scan));
    }
}

KemariScan *kemari_disk_scan_start(KemariDisk *disk, int64_t offset,
                                   int64_t bytes)
{
    KemariScan *scan = g_atomic_rc_box_new0(KemariScan);

    scan->disk = disk;
    scan->offset = offset;
    scan->bytes = bytes;
    scan->data = qemu_memalign(KEMARI_BLOCK_SIZE, bytes);
    aio_co_schedule(qemu_get_aio_context(), qemu_coroutine_create(
        scan_entry, g_atomic_rc_box_acquire(scan)));
    return scan;
}

bool kemari_disk_scan_send_request(QIOChannel *ioc, const KemariScan *scan,
                                   Error **errp)
{
    KemariWireScan request = {};

    if (scan) {
        request.disk = cpu_to_be32(scan->disk->index);
        request.bytes = cpu_to_be32(scan->bytes);
        request.offset = cpu_to_be64(scan->offset);
    }
    return kemari_channel_send(ioc, &request, sizeof(request), errp);
}

/*
 * A poll (0 bytes) is valid only while there is a scan.  A new scan is valid
 * only while there is none, and must lie within a disk.
 */
static bool check_request(const KemariWireScan *request)
{
    uint64_t size;

    if (!request->bytes) {
        return standby.scan;
    }
    if (standby.scan || request->disk >= kemari_disks.n) {
        return false;
    }
    size = kemari_disks.disk[request->disk]->size;
    return request->offset < size &&
           request->bytes <= MIN(KEMARI_SCAN_BYTES, size - request->offset);
}

bool kemari_disk_scan_recv_request(QIOChannel *ioc, Error **errp)
{
    KemariWireScan *request = &standby.request;

    if (!kemari_channel_recv(ioc, request, sizeof(*request), errp)) {
        return false;
    }
    request->disk = be32_to_cpu(request->disk);
    request->bytes = be32_to_cpu(request->bytes);
    request->offset = be64_to_cpu(request->offset);
    if (!check_request(request)) {
        error_setg(errp, "a checkpoint has a malformed scan request for "
                         "comparing the disks");
        return false;
    }
    return true;
}

bool kemari_disk_scan_is_new(void)
{
    return standby.request.bytes;
}

bool kemari_disk_scan_reply(QIOChannel *ioc, Error **errp)
{
    const KemariWireScan *request = &standby.request;
    KemariScanResult result;
    uint8_t ready;
    struct iovec iov[] = { { &ready, 1 }, { &result, sizeof(result) } };

    if (request->bytes) {
        standby.scan = kemari_disk_scan_start(kemari_disks.disk[request->disk],
                                              request->offset, request->bytes);
    }
    ready = qatomic_load_acquire(&standby.scan->done);
    if (ready) {
        result = standby.scan->result;
        cpu_to_be64s(&result.hole);
        kemari_disk_scan_end();
    }
    return kemari_channel_send_iov(ioc, iov, ready ? 2 : 1, errp);
}

void kemari_disk_scan_end(void)
{
    g_clear_pointer(&standby.scan, kemari_disk_scan_unref);
}

bool kemari_disk_scan_recv_result(QIOChannel *ioc, bool *ready,
                                  KemariScanResult *result, Error **errp)
{
    uint8_t byte;

    if (!kemari_channel_recv(ioc, &byte, 1, errp) ||
        (byte && !kemari_channel_recv(ioc, result, sizeof(*result), errp))) {
        return false;
    }
    be64_to_cpus(&result->hole);
    *ready = byte;
    return true;
}
