/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_EVENTLOG_H
#define KMR_STATE_EVENTLOG_H

/*
 * The last transitions of all pairs, for `kemarictl events`. Kept in memory and
 * as lines of JSON in a file, which the next kemarid reads: also after a
 * SIGKILL. The file is to be on a tmpfs (/run): it is written in the loop.
 * Nothing depends on it; what can't be written or read is left out.
 */

#include <stdint.h>

#include <jansson.h>

#include "core/record.h"

#define KMR_EVENTLOG_MAX 512 /* transitions; the file has at most twice that */

struct kmr_transition {
    uint64_t time_us, mono_us; /* since 1970; CLOCK_MONOTONIC of its node */
    char node[KMR_NODE_MAX];
    char vm[KMR_VM_MAX]; /* "": of the node's health */
    char from[32], to[32];
    char reason[KMR_REASON_MAX];
    uint8_t reason_code; /* enum kmr_reason_code */
};

struct kmr_eventlog;

/* Reads what is in `path`. */
struct kmr_eventlog *kmr_eventlog_new(const char *path);
void kmr_eventlog_free(struct kmr_eventlog *log); /* NULL is allowed */

void kmr_eventlog_add(struct kmr_eventlog *log,
                      const struct kmr_transition *transition);
unsigned kmr_eventlog_count(const struct kmr_eventlog *log);
/* The oldest is number 0; `i` is less than the count. */
const struct kmr_transition *kmr_eventlog_at(const struct kmr_eventlog *log,
                                             unsigned i);

/* RFC 3339 with microseconds, UTC; `ret_when`: 64 bytes are enough. */
void kmr_eventlog_format_time(uint64_t time_us, char *ret_when, size_t size);

#endif
