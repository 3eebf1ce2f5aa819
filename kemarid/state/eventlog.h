/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_EVENTLOG_H
#define KMR_STATE_EVENTLOG_H

/*
 * The recent events of all nodes, for commands that follow a VM, and for the
 * history until they are on the disk (daemon/history.h).
 *
 * A ring buffer in memory is mirrored to a file of JSON lines, so that it
 * survives a crash of kemarid. The event loop writes that file, so it must be
 * on a tmpfs. No decision depends on the log, and I/O errors are ignored.
 * A full file is renamed to PATH.old.
 */

#include <stdint.h>

#include <jansson.h>

#include "core/ownership_record.h"

/* In entries. At about 20 per failover, 30 VMs can each fail over 13 times. */
#define KMR_EVENTLOG_MAX 8192

struct kmr_transition {
    uint64_t time_us, mono_us; /* the node's wall and monotonic clocks */
    char node[KMR_NODE_MAX];
    char vm[KMR_VM_MAX]; /* "" for a change of the node's health */
    char from[32], to[32];
    char reason[KMR_REASON_MAX];
    char object[KMR_NODE_MAX]; /* see history_line.h */
    uint32_t silent_ms;        /* likewise */
    uint8_t reason_code;       /* enum kmr_reason_code */
};

struct kmr_eventlog;

/* Opens the log at `path`, and loads its entries. Never returns NULL. */
struct kmr_eventlog *kmr_eventlog_new(const char *path);

/* Frees the log, and keeps its file. NULL is allowed. */
void kmr_eventlog_free(struct kmr_eventlog *log);

/* Appends a copy of `transition`. A full log drops its oldest entry. */
void kmr_eventlog_add(struct kmr_eventlog *log,
                      const struct kmr_transition *transition);

/* Returns the number of entries, at most KMR_EVENTLOG_MAX. */
unsigned kmr_eventlog_count(const struct kmr_eventlog *log);

/* Returns entry `i`, valid until the next addition. Entry 0 is the oldest, and
 * `i` must be less than the count. */
const struct kmr_transition *kmr_eventlog_at(const struct kmr_eventlog *log,
                                             unsigned i);

/* Formats a time as RFC 3339, in UTC with microseconds. 64 bytes suffice. */
void kmr_eventlog_format_time(uint64_t time_us, char *ret_when, size_t size);

#endif
