/*
 * Kemari: the thread that copies the change log's ranges to a spare
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_FEED_ROUNDS_H
#define MIGRATION_KEMARI_FEED_ROUNDS_H

#include "crypto/tlscreds.h"
#include "io/channel.h"
#include "qemu/stats64.h"
#include "qemu/timer.h"
#include "feed-wire.h"

/* One connection to a spare */
typedef struct KemariFeed {
    /* These fields are constant while the thread runs. */
    QIOChannel *ioc;            /* NULL until the socket is connected */
    QCryptoTLSCreds *creds;
    char *hostname;
    GArray *areas;              /* KemariArea; their RAM is referenced */
    QEMUTimer *watchdog;        /* cancels the feed */
    uint32_t timeout_ms;

    /* These fields are atomic. */
    bool cancelled;
    bool accepted;              /* The spare has accepted the hello. */
    uint32_t interval_ms;
    Stat64 bandwidth;           /* bytes per second, or 0 for no limit */
    Stat64 sent;

    /* The thread owns the rest. */
    KemariFeedHello hello;
    GHashTable *machine;
    GPtrArray *images;          /* see kemari_shared_images_list() */
    GByteArray *output;         /* the requests for the next reply */
    GArray *spans;              /* KemariSpan: what they bring up to date */
    uint64_t ticket;
    uint32_t version;           /* the spare's KEMARI_VERSION */
    uint64_t unflushed;         /* bytes */
    int64_t next_us;            /* earliest next send, for @bandwidth */
    int64_t yielded_us;         /* when it has last waited for a checkpoint */
    Error *err;
    bool refused;               /* Another connection would fail, too. */
} KemariFeed;

/**
 * kemari_feed_rounds_run:
 *
 * Greet the spare, and then copy one round after another.  Returns when @feed
 * is cancelled, or with @feed->err.  Called without the BQL.
 */
void kemari_feed_rounds_run(KemariFeed *feed);

#endif
