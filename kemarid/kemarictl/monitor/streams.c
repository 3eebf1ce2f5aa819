/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Collects the statistics that only the node of each primary has. */
#include <stdio.h>
#include <stdlib.h>

#include "kemarictl/util/command.h"
#include "kemarictl/util/output.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/task.h"

#define SENDER(X, OPTIONAL) \
    X(name, TEXT)           \
    X(node, TEXT)           \
    X(stream, OBJECT(stream))
KMR_INFO_TYPE(sender, SENDER);

#define STREAMS_REPLY(X, OPTIONAL) X(items, LIST(sender))
KMR_CTL_TASK(streams, KMR_CTL_NO_FIELDS, STREAMS_REPLY, .name = "streams",
             .form = KMR_CTL_REPLY_ITEMS);

static kmr_err streams_run(const struct streams_request *,
                           struct streams_reply *reply)
{
    /* The reply points into the status, and the process ends with the task. */
    static struct kmr_info_status *status;

    TRY(kmr_ctl_client_get_status(NULL, &status));
    KMR_INFO_EACH(pair, status->pairs) {
        struct kmr_info_sender sender = { .name = pair->name,
                                          .node = kmr_ctl_task_node(),
                                          .stream = pair->stream };

        if (pair->stream.present) {
            KMR_CTL_APPEND_COPY(reply->items, sender);
        }
    }
    return 0;
}

static int compare_names(const void *a, const void *b)
{
    const struct kmr_info_sender *const *left = a, *const *right = b;

    return strverscmp((*left)->name, (*right)->name);
}

static kmr_err collect(struct kmr_info_sender ***ret_senders)
{
    struct streams_answer **answers = NULL;
    struct kmr_info_sender **senders = NULL;

    TRY(KMR_CTL_CALL_ALL(streams, kmr_ctl_online_nodes,
                         &(struct streams_request){}, &answers));
    KMR_INFO_EACH(answer, answers) {
        KMR_INFO_EACH(sender, answer->reply.items) {
            KMR_CTL_APPEND(senders, sender);
        }
    }
    if (senders) {
        qsort(senders, kmr_info_count(senders), sizeof(void *), compare_names);
    }
    *ret_senders = senders;
    return 0;
}

static void print_text(struct kmr_info_sender **senders)
{
    int width = (int)strlen("VM");

    KMR_INFO_EACH(sender, senders) {
        width = MAX(width, (int)strlen(sender->name));
    }
    printf("%-*s  %10s  %10s  %10s  RUNS ON\n", width, "VM", "HOLD P50",
           "HOLD P99", "SENT");
    KMR_INFO_EACH(sender, senders) {
        const struct kmr_info_stream *stream = &sender->stream;

        printf("%-*s  %7.1f ms  %7.1f ms  %6.2f GiB  %s\n", width, sender->name,
               (double)stream->hold_us.p50 / 1000,
               (double)stream->hold_us.p99 / 1000,
               (double)stream->bytes / (1 << 30), sender->node);
    }
}

static int streams_main(const struct kmr_ctl_args *args)
{
    struct kmr_info_sender **senders = NULL;
    int err = collect(&senders);

    if (err) {
        return kmr_ctl_error_report(err);
    }
    if (args->format == KMR_CTL_TEXT) {
        print_text(senders);
    } else {
        json_auto_t *root =
            json_pack("{s:o}", "pairs", kmr_info_sender_write_list(senders));

        kmr_ctl_output_print(root, args->format);
    }
    return KMR_CTL_SUCCESS;
}

KMR_CTL_COMMAND(streams) = {
    .name = "streams",
    .group = KMR_CTL_GROUP_MONITORING,
    .summary = "Show the hold time and the traffic of all protected VMs",
    .unprivileged = true,
    .main = streams_main,
};
