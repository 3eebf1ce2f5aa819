/*
 * Kemari: the format of the feed, the primary's connection to a spare
 *
 *   primary                       spare
 *   hello, machine            ->
 *                             <-  reply
 *   DATA, ZEROES or DISCARD,
 *   ..., and then
 *   WAIT, FLUSH or COMPARE    ->
 *                             <-  reply, when all writes are complete
 *
 * The requests before one reply do not overlap.  All numbers are big-endian.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_FEED_WIRE_H
#define MIGRATION_KEMARI_FEED_WIRE_H

#include "crypto/tlscreds.h"
#include "qapi/qapi-types-sockets.h"
#include "qemu/uuid.h"
#include "migration/kemari/stream/records.h"

/* Change this number with the format, unless the reply's version suffices. */
#define KEMARI_FEED_MAGIC 0x4b4d4601

/* The packed machine description of handshake.h follows. */
typedef struct KemariFeedHello {
    uint32_t magic;
    uint32_t qemu;              /* KEMARI_QEMU_VERSION */
    QemuUUID source, spare;     /* instances */
    QemuUUID standby_data_id;   /* The spare must not have that replica. */
    KemariDigest areas;         /* from kemari_feed_wire_digest() */
    uint32_t machine_len;
} KemariFeedHello;

QEMU_BUILD_BUG_ON(sizeof(KemariFeedHello) != 92);

enum {
    KEMARI_FEED_DATA,           /* Up to KEMARI_BLOCK_SIZE bytes follow. */
    KEMARI_FEED_ZEROES,         /* up to KEMARI_REGION_SIZE bytes */
    KEMARI_FEED_WAIT,
    KEMARI_FEED_FLUSH,          /* of all disks */
    KEMARI_FEED_COMPARE,        /* KemariFeedDigests follows the reply. */
    KEMARI_FEED_DISCARD,        /* ZEROES that free RAM; KEMARI_HOLES_VERSION */
};

typedef struct QEMU_PACKED KemariFeedRequest {
    uint16_t kind;
    uint16_t area;              /* index in kemari_spare_log_list_areas() */
    uint32_t bytes;
    uint64_t offset;
} KemariFeedRequest;

typedef struct KemariFeedReply {
    char refusal[252];          /* empty on success */
    uint32_t version;           /* KEMARI_VERSION; 0 if older than 28 */
} KemariFeedReply;

typedef struct KemariFeedDigests {
    KemariDigest blocks[KEMARI_REGION_BLOCKS];
    uint64_t hole;              /* zero bytes from the region's start */
} KemariFeedDigests;

/**
 * kemari_feed_wire_digest:
 *
 * Returns a digest of the names and sizes of the KemariArea in @areas.
 */
KemariDigest kemari_feed_wire_digest(const GArray *areas);

/**
 * kemari_feed_wire_parse:
 *
 * Returns the new address of the socket @uri, or NULL on an error.  On success,
 * *@creds is a new reference to the object @tls_creds, or NULL if that is NULL.
 */
SocketAddress *kemari_feed_wire_parse(const char *uri, const char *tls_creds,
                                      QCryptoTLSCredsEndpoint endpoint,
                                      QCryptoTLSCreds **creds, Error **errp);

#endif
