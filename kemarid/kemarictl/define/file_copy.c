/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Directs the copy of a file. A node's task may take only a minute, so each
 * task passes one chunk. The tasks carry the key, but never the data, which
 * would congest Corosync.
 */
#include "kemarictl/define/file_copy.h"

#include <errno.h>

#include "kemarictl/define/file_copy_node.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/tls_channel.h"
#include "kemarictl/vm/obstacles.h"

#define CHUNK_BYTES (128 << 20) /* This needs 5 MiB/s. */

static void accept_offer(struct copy_request *copy,
                         const struct copy_reply *offer)
{
    KMR_INFO_SET(copy, bytes, offer->bytes);
    KMR_INFO_SET(copy, room, offer->room);
    KMR_INFO_SET(copy, mode, offer->mode);
    KMR_INFO_SET(copy, stamp, offer->stamp);
    KMR_INFO_SET(copy, addresses, offer->addresses);
    KMR_INFO_SET(copy, port, offer->port);
}

/* Runs a step on both nodes, and notes in `copy` what they report. */
static kmr_err run_step(struct copy_request *copy, const char *step)
{
    const char *nodes[] = { copy->from, copy->to, NULL }, **errors = NULL;
    struct copy_answer **answers = NULL;

    copy->step = step;
    TRY(KMR_CTL_CALL_EACH(copy, nodes, copy, &answers));

    const struct copy_reply *sent = &answers[0]->reply,
                            *received = &answers[1]->reply;

    if (sent->has_stamp) {
        accept_offer(copy, sent);
    }
    if (received->has_draft) {
        KMR_INFO_SET(copy, draft, received->draft);
    }
    /* If one side fails, so does the other. Only one of them has the cause. */
    KMR_INFO_EACH(answer, answers) {
        kmr_ctl_obstacles_collect(&errors, answer->node, answer->error, NULL);
    }
    if (!errors && strcmp(sent->sha256, received->sha256) != 0) {
        kmr_ctl_obstacles_add(
            &errors, "the checksums differ; check both hosts' storage");
    }
    return kmr_ctl_obstacles_refuse(errors, -EIO,
                                    kmr_ctl_text("cannot copy %s from %s to %s",
                                                 copy->path, copy->from,
                                                 copy->to));
}

static kmr_err transfer(struct copy_request *copy)
{
    const char *label = kmr_ctl_text("  %s: copying %s", copy->to, copy->path);

    for (long long at = 0; at < copy->bytes; at += CHUNK_BYTES) {
        kmr_ctl_progress_bytes(label, (uint64_t)at, (uint64_t)copy->bytes);
        copy->key = kmr_ctl_keep(kmr_ctl_tls_channel_key(), g_free);
        copy->offset = at;
        copy->length = MIN(copy->bytes - at, CHUNK_BYTES);
        TRY(run_step(copy, "chunk"));
        /* The file may have changed, or a standby may have taken the port. */
        TRY(run_step(copy, "offer"));
    }
    return run_step(copy, "commit");
}

kmr_err kmr_ctl_file_copy(const char *path, const char *from, const char *to,
                          bool apply, const char **ret_line)
{
    struct copy_request copy = { .path = path, .from = from, .to = to };

    TRY(run_step(&copy, "offer"));

    int err = apply ? transfer(&copy) : run_step(&copy, "check");

    if (err && apply) {
        QUIETLY(run_step(&copy, "abort"));
    }
    TRY(err);

    g_autofree char *size =
        g_format_size_full((guint64)copy.bytes, G_FORMAT_SIZE_IEC_UNITS);

    *ret_line = kmr_ctl_text("%s a copy of %s from %s (%s)",
                             apply ? "has got" : "will get", path, from, size);
    return 0;
}
