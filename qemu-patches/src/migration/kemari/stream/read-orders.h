/*
 * Kemari: mirrored reads on the wire
 *
 * With replicated disks, the standby has what the guest reads.  So the primary
 * can have it put that data into the dictionary, instead of sending it:
 *
 *   primary                     standby
 *   READ slot, range, key ->
 *                         <-    DIGEST slot
 *   KEEP or DROP slot     ->
 *
 * Both sides read the range into a private buffer.  Only if the digests are
 * equal, both append it to their dictionaries, at the place of KEEP in the
 * stream.  So no checkpoint refers to a sector that the standby has not read
 * and compared, and no acknowledgement or takeover needs a read.
 *
 * An order may precede a checkpoint, a heartbeat or any batch.  A digest may
 * precede an acknowledgement or a heartbeat.
 *
 * Only the thread that is using the channel calls these functions, unless noted
 * otherwise.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_READ_ORDERS_H
#define MIGRATION_KEMARI_READ_ORDERS_H

#include "io/channel.h"
#include "migration/kemari/base/gmac.h"
#include "wire.h"

/* The limits for one read, and for all that are neither kept nor dropped */
#define KEMARI_READ_MAX_BYTES MiB
#define KEMARI_READ_SLOTS 64
#define KEMARI_READ_WINDOW (8 * MiB)

typedef enum KemariOrderKind {
    KEMARI_ORDER_READ,
    KEMARI_ORDER_KEEP,
    KEMARI_ORDER_DROP,
} KemariOrderKind;

/* Only a READ uses the fields after @slot. */
typedef struct QEMU_PACKED KemariWireOrder {
    uint32_t magic;
    uint8_t kind;               /* KemariOrderKind */
    uint8_t slot;
    uint16_t disk;              /* KemariDisk.index */
    uint64_t offset;
    uint32_t bytes;
    uint8_t key[KEMARI_GMAC_KEY_BYTES];
} KemariWireOrder;

/* In @head, @seq is the slot, and @zero is 1 if the read has failed. */
typedef struct QEMU_PACKED KemariWireDigest {
    KemariWireSeq head;
    uint8_t gmac[KEMARI_GMAC_BYTES];
} KemariWireDigest;

/* A mirrored read.  It is reference-counted as a GAtomicRcBox. */
typedef struct KemariMirrored {
    unsigned disk;
    uint64_t offset;
    uint32_t bytes;
    uint8_t key[KEMARI_GMAC_KEY_BYTES];
    uint8_t *data;
    int64_t began_us;
    bool done;                  /* The local read has ended; atomic */
    bool ok;                    /* It has filled @data. */

    /* The standby's answer */
    bool answered;
    bool has_gmac;
    uint8_t gmac[KEMARI_GMAC_BYTES];
} KemariMirrored;

/* The standby's disks */
typedef struct KemariReader {
    unsigned n_disks;
    const int64_t *sizes;
    /* Begins to fill @data and @gmac.  Sets @done, and then @finished. */
    void (*start)(KemariMirrored *read);
    EventNotifier *finished;
} KemariReader;

/**
 * kemari_mirrored_new:
 *
 * Returns a new read with its buffer.  This function and the next are
 * thread-safe.
 */
KemariMirrored *kemari_mirrored_new(unsigned disk, uint64_t offset,
                                    uint32_t bytes, const uint8_t *key);

/**
 * kemari_mirrored_unref:
 *
 * Drop a reference to the KemariMirrored @read.
 */
void kemari_mirrored_unref(void *read);

G_DEFINE_AUTOPTR_CLEANUP_FUNC(KemariMirrored, kemari_mirrored_unref)

/**
 * kemari_orders_send_read:
 *
 * Order the standby to repeat @read.  The caller keeps within the limits.
 */
bool kemari_orders_send_read(QIOChannel *ioc, KemariMirrored *read,
                             Error **errp);

/**
 * kemari_orders_recv_digest:
 *
 * Receive the rest of the digest that begins with @head, and store it in its
 * read.  Fails if none is due.
 */
bool kemari_orders_recv_digest(QIOChannel *ioc, const KemariWireSeq *head,
                               Error **errp);

/**
 * kemari_orders_digests_due:
 *
 * Returns how many digests the standby owes.
 */
unsigned kemari_orders_digests_due(void);

/**
 * kemari_orders_send_verdict:
 *
 * Have both sides @keep or drop the answered @read.
 */
bool kemari_orders_send_verdict(QIOChannel *ioc, KemariMirrored *read,
                                bool keep, Error **errp);

/**
 * kemari_orders_accept:
 *
 * Let the standby obey orders until the end of the stream, which must have a
 * dictionary.  @reader must stay valid.
 */
void kemari_orders_accept(const KemariReader *reader);

/**
 * kemari_orders_recv_head:
 *
 * Receive the first @size bytes of the primary's next message or batch.  Until
 * then, obey orders and send digests.
 */
bool kemari_orders_recv_head(QIOChannel *ioc, void *head, size_t size,
                             Error **errp);

/**
 * kemari_orders_oldest_running:
 *
 * Returns the standby's oldest read that is not done, or NULL.
 */
const KemariMirrored *kemari_orders_oldest_running(void);

/**
 * kemari_orders_end:
 *
 * Forget all reads at the end of the stream, without waiting for any.
 */
void kemari_orders_end(void);

#endif
