/*
 * Kemari: background reading and hashing for online verification
 *
 * A scan computes a digest of each block in a range of the local disk.  To
 * compare the primary's disks with the standby's, disk-verify.c has both sides
 * scan the same range.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_DISK_SCAN_H
#define MIGRATION_KEMARI_DISK_SCAN_H

#include "io/channel.h"
#include "qemu/coroutine.h"
#include "migration/kemari/stream/records.h"
#include "disks.h"

/* The maximum size of one scan */
#define KEMARI_SCAN_BLOCKS 256
#define KEMARI_SCAN_BYTES (KEMARI_SCAN_BLOCKS * KEMARI_BLOCK_SIZE)

typedef struct KemariScanResult {
    uint64_t hole;              /* bytes of leading hole; may exceed the scan */
    KemariDigest digests[KEMARI_SCAN_BLOCKS];
} KemariScanResult;

typedef struct KemariScan {
    KemariDisk *disk;
    int64_t offset, bytes;
    bool done;                  /* atomic; then @data and @result are valid */
    uint8_t *data;              /* undefined for blocks of zeroes */
    KemariScanResult result;

    /* Private to the scan's coroutines, which all run in the main loop */
    CoMutex reading;
    int64_t taken;              /* bytes that a worker has begun to scan */
    unsigned workers;
} KemariScan;

/**
 * kemari_digest_is_unreadable:
 *
 * Returns true if @sum stands for a block that could not be read.
 */
bool kemari_digest_is_unreadable(const KemariDigest *sum);

/**
 * kemari_disk_scan_unref:
 *
 * Drop a reference to @scan.  A running scan still completes.
 */
void kemari_disk_scan_unref(KemariScan *scan);

/**
 * kemari_disk_scan_start:
 *
 * Start to scan up to KEMARI_SCAN_BYTES in the main loop.  The caller polls
 * the field @done, and releases the result with kemari_disk_scan_unref().
 */
KemariScan *kemari_disk_scan_start(KemariDisk *disk, int64_t offset,
                                   int64_t bytes);

/**
 * kemari_disk_scan_send_request:
 *
 * Ask the standby to scan the same range as @scan.  NULL polls for the result.
 */
bool kemari_disk_scan_send_request(QIOChannel *ioc, const KemariScan *scan,
                                   Error **errp);

/**
 * kemari_disk_scan_recv_request:
 *
 * Receive and validate a request on the standby.
 */
bool kemari_disk_scan_recv_request(QIOChannel *ioc, Error **errp);

/**
 * kemari_disk_scan_is_new:
 *
 * Returns true if that request starts a scan, and does not only poll.
 */
bool kemari_disk_scan_is_new(void);

/**
 * kemari_disk_scan_reply:
 *
 * Start the requested scan on the standby, and send the result if it is ready.
 * Called after the checkpoint was replayed and acknowledged.
 */
bool kemari_disk_scan_reply(QIOChannel *ioc, Error **errp);

/**
 * kemari_disk_scan_end:
 *
 * Drop the standby's scan, if there is one.
 */
void kemari_disk_scan_end(void);

/**
 * kemari_disk_scan_recv_result:
 *
 * Receive the standby's reply.  @result is valid only if *@ready is set.
 */
bool kemari_disk_scan_recv_result(QIOChannel *ioc, bool *ready,
                                  KemariScanResult *result, Error **errp);

#endif
