/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_IPC_WIRE_H
#define KMR_COMMON_IPC_WIRE_H

/* What goes over the wire: shared by ipc.c and ipc_stay.c. */

#include <stdint.h>
#include <string.h>

#include <glib.h>
#include <qb/qbipc_common.h>

#include "common/ipc.h"

/* Both ends are on one machine: native numbers, but versioned. */
struct kmr_ipc_request {
    struct qb_ipc_request_header header;
    uint32_t version;
    uint32_t words;
    char text[];
};

struct kmr_ipc_response {
    struct qb_ipc_response_header header;
    uint32_t version;
    int32_t code;
    uint32_t out_len, err_len; /* each followed by a NUL */
    char text[];
};

/* The words as a request, for g_free(); NULL: too many. */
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
    request->words = (uint32_t)argc;
    for (int i = 0; i < argc; i++) {
        size_t len = strlen(argv[i]) + 1;

        memcpy(request->text + at, argv[i], len);
        at += len;
    }
    return request;
}

/* Are these `got` bytes a whole answer of our version? */
static inline bool kmr_ipc_response_is_valid(
    const struct kmr_ipc_response *answer, ssize_t got)
{
    return got >= (ssize_t)sizeof(*answer) &&
           answer->version == KMR_IPC_VERSION &&
           (uint64_t)answer->out_len + answer->err_len + 2 <=
               (size_t)got - sizeof(*answer);
}

#endif
