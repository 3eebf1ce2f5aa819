/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_IPC_WIRE_H
#define KMR_COMMON_IPC_WIRE_H

/* The message format of the control interface, for ipc.c and ipc_async.c. */

#include <stdint.h>
#include <string.h>

#include <glib.h>
#include <qb/qbipc_common.h>

#include "common/ipc.h"

/* Numbers use the host's byte order. `text` holds `argc` NUL-terminated
 * arguments. */
struct kmr_ipc_request {
    struct qb_ipc_request_header header;
    uint32_t version;
    uint32_t argc;
    char text[];
};

struct kmr_ipc_response {
    struct qb_ipc_response_header header;
    uint32_t version;
    int32_t code;
    uint32_t out_len, err_len; /* In `text`, a NUL follows each part. */
    char text[];
};

/* Builds a request, which the caller must g_free(). Returns NULL if the
 * arguments are too many or too long. */
static inline struct kmr_ipc_request *kmr_ipc_pack(int argc,
                                                   const char *const *argv)
{
    struct kmr_ipc_request *request;
    size_t size = sizeof(*request);
    size_t at = 0;

    for (int i = 0; i < argc; i++) {
        size += strlen(argv[i]) + 1;
    }
    if (argc > KMR_IPC_ARGS_MAX || size > KMR_IPC_MAX / 2) {
        return NULL;
    }
    request = g_malloc0(size);
    request->header.size = (int32_t)size;
    request->version = KMR_IPC_VERSION;
    request->argc = (uint32_t)argc;
    for (int i = 0; i < argc; i++) {
        size_t len = strlen(argv[i]) + 1;

        memcpy(request->text + at, argv[i], len);
        at += len;
    }
    return request;
}

/* Returns true if the `got` bytes are a complete response of this version. */
static inline bool kmr_ipc_response_is_valid(
    const struct kmr_ipc_response *response, ssize_t got)
{
    return got >= (ssize_t)sizeof(*response) &&
           response->version == KMR_IPC_VERSION &&
           (uint64_t)response->out_len + response->err_len + 2 <=
               (size_t)got - sizeof(*response);
}

#endif
