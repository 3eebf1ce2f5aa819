/*
 * Kemari: a checkpoint or a part, from its capture to its commit
 *
 * A message owns all that is sent with it, so the next one can be captured
 * meanwhile.  pipeline.h says which thread takes each step.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_MESSAGE_H
#define MIGRATION_KEMARI_MESSAGE_H

#include "io/channel-buffer.h"
#include "migration/kemari/stream/records.h"
#include "migration/kemari/stream/stream.h"
#include "migration/kemari/disk/backlog.h"

typedef struct KemariMessage {
    KemariCheckpoint c;
    QIOChannelBuffer *devices;  /* the storage of c.device, */
    QEMUFile *devices_file;     /* and the way to write it */
    GByteArray *packets;        /* the storage of c.packets */
    uint64_t epoch;             /* the last epoch that it covers */
    KemariReason reason;        /* what has triggered it */

    /* Only with replicated disks */
    KemariRecords records;
    KemariCut cut;
    KemariProgress progress;    /* of the standby's disks */
    uint64_t read_mark;         /* see kemari_mirror_captured() */

    uint64_t wire_bytes;
    int64_t packed_us, sent_us, acked_us;
    int64_t own_us;             /* time that no earlier message accounts for */
} KemariMessage;

/**
 * kemari_message_new:
 *
 * Returns a message that can be used again after each commit, or NULL on
 * failure.
 */
KemariMessage *kemari_message_new(Error **errp);

/**
 * kemari_message_free:
 *
 * Free the KemariMessage @m.
 */
void kemari_message_free(void *m);

/**
 * kemari_message_pack:
 *
 * Add the checksums and the attachments to the captured @m.  Called in the
 * stream thread, without the BQL and before the next capture.
 */
void kemari_message_pack(KemariMessage *m);

/**
 * kemari_message_is_exclusive:
 *
 * Returns true if the next capture must wait for the commit of the packed @m.
 */
bool kemari_message_is_exclusive(const KemariMessage *m);

/**
 * kemari_message_send:
 *
 * Send @m.  The caller has the channel, as for the next function.  @pause may
 * be NULL.
 */
bool kemari_message_send(QIOChannel *ioc, KemariMessage *m,
                         KemariPauseFunc *pause, Error **errp);

/**
 * kemari_message_recv_reply:
 *
 * Receive a heartbeat, a digest, or the acknowledgement of @m with its
 * attachments, which sets *@acked.  If @m is NULL, no acknowledgement is due.
 */
bool kemari_message_recv_reply(QIOChannel *ioc, KemariMessage *m, bool *acked,
                               Error **errp);

/**
 * kemari_message_commit:
 *
 * Release the output of the acknowledged @m.  Returns false if the stream must
 * end.  Called with the BQL held, in the order of the messages.
 */
bool kemari_message_commit(const KemariMessage *m);

#endif
