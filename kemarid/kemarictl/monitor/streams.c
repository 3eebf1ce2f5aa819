/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Collects the statistics that only the node of each primary has. */
#include "kemarictl/monitor/streams.h"

#include <stdio.h>

#include <glib.h>

#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/output.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"

json_t *kmr_ctl_streams_node(const char *node, const json_t *request)
{
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    json_t *list = json_array();

    (void)request;
    KMR_INFO_EACH(pair, status->pairs) {
        if (pair->stream.present) {
            json_array_append_new(
                list,
                json_pack("{s:s, s:s, s:o}", "name", pair->name, "node", node,
                          "stream", kmr_info_stream_write(&pair->stream)));
        }
    }
    return list;
}

static void print_text(const json_t *pairs)
{
    int width = (int)strlen("VM");
    const json_t *pair;
    size_t i;

    json_array_foreach(pairs, i, pair) {
        width = MAX(width, (int)strlen(kmr_ctl_json_str(pair, "name")));
    }
    printf("%-*s  %10s  %10s  %10s  RUNS ON\n", width, "VM", "HOLD P50",
           "HOLD P99", "SENT");
    json_array_foreach(pairs, i, pair) {
        struct kmr_info_stream stream =
            kmr_info_stream_read(NULL, json_object_get(pair, "stream"));

        printf("%-*s  %7.1f ms  %7.1f ms  %6.2f GiB  %s\n", width,
               kmr_ctl_json_str(pair, "name"),
               (double)stream.hold_us.p50 / 1000,
               (double)stream.hold_us.p99 / 1000,
               (double)stream.bytes / (1 << 30),
               kmr_ctl_json_str(pair, "node"));
    }
}

static int streams_main(const struct kmr_ctl_args *args)
{
    json_auto_t *results = NULL;
    g_autofree char *error = NULL;
    json_t *pairs = json_array(), *result;
    json_auto_t *root = json_pack("{s:o}", "pairs", pairs);
    const char *node;

    if (CATCH(&error, kmr_ctl_nodes_run("streams", NULL, &results)) != 0) {
        return kmr_ctl_error_exit_status(error);
    }
    json_object_foreach(results, node, result) {
        for (size_t i = 0; i < json_array_size(result); i++) {
            kmr_ctl_json_insert_by_name(pairs, json_array_get(result, i));
        }
    }
    if (args->format == KMR_CTL_TEXT) {
        print_text(pairs);
    } else {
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
