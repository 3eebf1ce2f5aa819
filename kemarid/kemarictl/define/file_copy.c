/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Directs the copy of a file. A node's task may take only a minute, so each
 * task passes one chunk. The tasks carry the key, but never the data, which
 * would congest Corosync.
 */
#include "kemarictl/define/file_copy.h"

#include <errno.h>
#include <stdio.h>

#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/tls_channel.h"
#include "kemarictl/vm/nodes.h"

#define CHUNK_BYTES (128 << 20) /* This needs 5 MiB/s. */

/* Adds the result of the node in `role` to `copy`, or its error to `errors`. */
static const json_t *collect(json_t *copy, const char *role,
                             const json_t *results, GString *errors)
{
    const char *node = kmr_ctl_json_str(copy, role);
    json_t *result = json_object_get(results, node);
    const char *error =
        result ? kmr_ctl_json_str(result, "error") : "it is offline";

    if (*error) {
        g_string_append_printf(errors, "\n%s: %s", node, error);
    }
    json_object_update(copy, result);
    return json_object_get(result, "sha256");
}

/* Runs a step of file_copy_node.h. */
static kmr_err run_step(json_t *copy, const char *step)
{
    json_auto_t *results = NULL;
    g_autoptr(GString) errors = g_string_new(NULL);
    const json_t *sent, *received;

    json_object_set_new(copy, "step", json_string(step));
    TRY(kmr_ctl_nodes_run("copy", copy, &results));
    sent = collect(copy, "from", results, errors);
    received = collect(copy, "to", results, errors);
    if (errors->len > 0) {
        return kmr_ctl_fail(-EIO, "%s", errors->str + 1);
    }
    return !sent || json_equal(sent, received)
               ? 0
               : kmr_ctl_fail(
                     -EIO, "the checksums differ; check both hosts' storage");
}

static kmr_err transfer(json_t *copy)
{
    json_int_t bytes = kmr_ctl_json_int(copy, "bytes");
    g_autofree char *label =
        g_strdup_printf("  %s: copying %s", kmr_ctl_json_str(copy, "to"),
                        kmr_ctl_json_str(copy, "path"));
    int err = 0;

    for (json_int_t at = 0; !err && at < bytes; at += CHUNK_BYTES) {
        g_autofree char *key = kmr_ctl_tls_channel_key();

        kmr_ctl_progress_bytes(label, (uint64_t)at, (uint64_t)bytes);
        json_object_update_new(copy, json_pack("{s:s, s:I, s:I}", "key", key,
                                               "offset", at, "length",
                                               MIN(bytes - at, CHUNK_BYTES)));
        err = run_step(copy, "chunk");
        /* The file may have changed, or a standby may have taken the port. */
        err = err ? err : run_step(copy, "offer");
    }
    if (err || (err = run_step(copy, "commit"))) {
        QUIETLY(run_step(copy, "abort"));
    }
    return err;
}

kmr_err kmr_ctl_file_copy(const char *path, const char *from, const char *to,
                          bool apply)
{
    json_auto_t *copy =
        json_pack("{s:s, s:s, s:s}", "path", path, "from", from, "to", to);
    g_autofree char *size = NULL;
    int err;

    if ((err = run_step(copy, "offer")) ||
        (err = apply ? transfer(copy) : run_step(copy, "check"))) {
        return kmr_ctl_error_prefix(err, "cannot copy %s from %s to %s:\n",
                                    path, from, to);
    }
    size = g_format_size_full((guint64)kmr_ctl_json_int(copy, "bytes"),
                              G_FORMAT_SIZE_IEC_UNITS);
    printf("  %s: %s a copy of %s from %s (%s)\n", to,
           apply ? "has got" : "will get", path, from, size);
    return 0;
}
