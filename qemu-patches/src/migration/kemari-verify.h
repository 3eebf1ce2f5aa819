/*
 * Kemari: verification of own disks, and the mismatches that it finds
 *
 * Offsets and lengths are in bytes.  "The peer" is the standby of the current
 * stream.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_VERIFY_H
#define MIGRATION_KEMARI_VERIFY_H

#include "kemari-disks.h"

/* kemari-mismatch.c, with kemari_disks.lock */
bool kemari_mismatch_is_listed(const KemariDisk *disk, int64_t offset);
/* The block at @offset differs from the peer's.  False if the table is full. */
bool kemari_mismatch_add(const KemariDisk *disk, int64_t offset);
/* So many bytes differ from the peer's, and did not fit into the table. */
uint64_t kemari_mismatch_unlisted(void);
void kemari_mismatch_set_unlisted(uint64_t bytes);
/* These whole blocks equal the peer's. */
void kemari_mismatch_equal(const KemariDisk *disk, int64_t offset,
                           int64_t bytes);
void kemari_mismatch_written(const KemariDisk *disk, int64_t offset,
                             int64_t bytes);
/*
 * True if a copy must not overwrite the peer's sector at @offset.  *@bytes,
 * which lie in one block, are cut to those with the same answer.
 */
bool kemari_mismatch_keeps(const KemariDisk *disk, int64_t offset,
                           int64_t *bytes);
/* Returns the first listed block from @offset on, or the disk's size. */
int64_t kemari_mismatch_next(const KemariDisk *disk, int64_t offset);
/* The next copy overwrites the other replicas' blocks. */
void kemari_mismatch_give_up(bool except_peers);
/* Fails if a copy to the peer could overwrite a mismatch that is not listed. */
bool kemari_mismatch_may_copy(Error **errp);
void kemari_mismatch_query(KemariVerifyInfo *info);

/* kemari-mismatch.c, in the stream's thread: each side names its replica. */
bool kemari_mismatch_greet(QIOChannel *ioc, Error **errp);
/* For KEMARI_CKPT_MISMATCHES */
bool kemari_mismatch_pack(void); /* false if the standby has the table */
bool kemari_mismatch_send(QIOChannel *ioc, Error **errp);
bool kemari_mismatch_recv(QIOChannel *ioc, Error **errp);
void kemari_mismatch_commit(void);

/* kemari-scan.c: blocks are read and hashed in the background. */
#define KEMARI_SCAN_BLOCKS 256
#define KEMARI_SCAN_BYTES (KEMARI_SCAN_BLOCKS * KEMARI_BLOCK_SIZE)

typedef struct KemariScanResult {
    uint64_t hole;              /* zeroes from its start on, also beyond it */
    KemariSum sums[KEMARI_SCAN_BLOCKS];
} KemariScanResult;

typedef struct KemariScan {
    KemariDisk *disk;
    int64_t offset, bytes;
    bool done;                  /* by qatomic; the rest is valid after it */
    uint8_t *data;              /* undefined where the sum says zeroes */
    KemariScanResult result;
} KemariScan;

KemariScan *kemari_scan_start(KemariDisk *disk, int64_t offset, int64_t bytes);
void kemari_scan_unref(KemariScan *scan);
bool kemari_sum_is_unreadable(const KemariSum *sum);

/* kemari-scan.c, in the primary's thread: KEMARI_CKPT_SCAN */
/* The standby is to scan what @scan does.  NULL only asks for its result. */
bool kemari_scan_send_request(QIOChannel *ioc, const KemariScan *scan,
                              Error **errp);
bool kemari_scan_recv_result(QIOChannel *ioc, bool *ready,
                             KemariScanResult *result, Error **errp);

/* kemari-scan.c, in the standby's thread */
bool kemari_scan_recv_request(QIOChannel *ioc, Error **errp);
bool kemari_scan_answer(QIOChannel *ioc, Error **errp);
void kemari_scan_end(void);

/* kemari-verify.c, with kemari_disks.lock */
void kemari_verify_notify(void);
/* A write of the guest has ended with @ret. */
void kemari_verify_written(KemariDisk *disk, int64_t offset, int64_t bytes,
                           int ret);

/* kemari-verify.c, in the primary's thread */
bool kemari_verify_begin_stream(Error **errp);
void kemari_verify_end_stream(void);
/* Before a checkpoint is taken.  True if it is to have KEMARI_CKPT_SCAN. */
bool kemari_verify_step(void);
bool kemari_verify_send(QIOChannel *ioc, Error **errp);
bool kemari_verify_recv(QIOChannel *ioc, Error **errp);
/* Returns how long the next step can wait. */
uint32_t kemari_verify_delay_ms(void);

#endif
