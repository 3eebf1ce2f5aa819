/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Directs the copy of a file. Each step is a call of the task `copy`
 * (file_copy_node.h) on both the sender and the receiver:
 *
 *   "offer"   The sender describes the file, and names a free port.
 *   "check"   In a dry run, the receiver only checks its free space.
 *   "chunk"   A part of the file passes into the receiver's hidden draft.
 *   "commit"  The receiver gives the complete draft the file's name.
 *   "abort"   The receiver deletes the draft.
 *
 * A task may take only a minute, so each one passes one chunk. The tasks carry
 * the key, but never the data, which would congest Corosync.
 */
#include "kemarictl/define/file_copy.h"

#include <errno.h>

#include "kemarictl/define/file_copy_node.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/tls_channel.h"
#include "kemarictl/vm/obstacles.h"

#define CHUNK_BYTES (128 << 20) /* This needs 5 MiB/s. */

enum { SENDER, RECEIVER }; /* These are the indexes of their answers. */

/* Fails unless the list `errors` is empty. */
static kmr_err report(const struct copy_request *request, const char **errors)
{
    return kmr_ctl_obstacles_refuse(errors, -EIO,
                                    kmr_ctl_text("cannot copy %s from %s to %s",
                                                 request->path, request->from,
                                                 request->to));
}

/* Fails unless the step succeeds on both nodes. `ret_answers` is optional. */
static kmr_err run_step(struct copy_request *request, const char *step,
                        struct copy_answer ***ret_answers)
{
    const char *nodes[] = { request->from, request->to, NULL };
    struct copy_answer **answers = NULL;
    const char **errors = NULL;

    request->step = step;
    TRY(KMR_CTL_CALL_EACH(copy, nodes, request, &answers));
    /* Even after the sender's failure, "abort" must know the draft. */
    if (answers[RECEIVER]->reply.has_draft) {
        KMR_INFO_SET(request, draft, answers[RECEIVER]->reply.draft);
    }
    /* If one side fails, so does the other. Only one of them has the cause. */
    KMR_INFO_EACH(answer, answers) {
        kmr_ctl_obstacles_collect(&errors, answer->node, answer->error, NULL);
    }
    if (ret_answers) {
        *ret_answers = answers;
    }
    return report(request, errors);
}

/* The nodes keep no state, so all later requests repeat the offer. */
static kmr_err get_offer(struct copy_request *request)
{
    struct copy_answer **answers = NULL;

    TRY(run_step(request, "offer", &answers));
    const struct copy_reply *offer = &answers[SENDER]->reply;

    KMR_INFO_SET(request, bytes, offer->bytes);
    KMR_INFO_SET(request, room, offer->room);
    KMR_INFO_SET(request, mode, offer->mode);
    KMR_INFO_SET(request, stamp, offer->stamp);
    KMR_INFO_SET(request, addresses, offer->addresses);
    KMR_INFO_SET(request, port, offer->port);
    return 0;
}

static kmr_err copy_chunk(struct copy_request *request, long long offset)
{
    struct copy_answer **answers = NULL;

    request->key = kmr_ctl_keep(kmr_ctl_tls_channel_key(), g_free);
    request->offset = offset;
    request->length = MIN(request->bytes - offset, CHUNK_BYTES);
    TRY(run_step(request, "chunk", &answers));
    if (strcmp(answers[SENDER]->reply.sha256,
               answers[RECEIVER]->reply.sha256) != 0) {
        const char *errors[] = {
            "the checksums differ; check both hosts' storage", NULL
        };

        return report(request, errors);
    }
    return 0;
}

static kmr_err transfer(struct copy_request *request)
{
    const char *label =
        kmr_ctl_text("  %s: copying %s", request->to, request->path);

    for (long long at = 0; at < request->bytes; at += CHUNK_BYTES) {
        kmr_ctl_progress_bytes(label, (uint64_t)at, (uint64_t)request->bytes);
        TRY(copy_chunk(request, at));
        /* The file may have changed, or a standby may have taken the port. */
        TRY(get_offer(request));
    }
    return run_step(request, "commit", NULL);
}

kmr_err kmr_ctl_file_copy(const char *path, const char *from, const char *to,
                          bool apply, const char **ret_line)
{
    struct copy_request request = { .path = path, .from = from, .to = to };

    TRY(get_offer(&request));

    int err = apply ? transfer(&request) : run_step(&request, "check", NULL);

    if (err && apply) {
        QUIETLY(run_step(&request, "abort", NULL));
    }
    TRY(err);

    g_autofree char *size =
        g_format_size_full((guint64)request.bytes, G_FORMAT_SIZE_IEC_UNITS);

    *ret_line = kmr_ctl_text("%s a copy of %s from %s (%s)",
                             apply ? "has got" : "will get", path, from, size);
    return 0;
}
