/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_MONITOR_TRACE_PARSER_H
#define KMR_MCE_MONITOR_TRACE_PARSER_H

/*
 * Parses pages of the kernel's trace ring buffer into records. Field offsets
 * differ between kernels, so they come from the tracefs format files of the
 * kernel that wrote the pages.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "mce-monitor/record.h"

#define KMR_TRACE_PARSER_FORMAT_MAX 65536 /* largest format file, in bytes */
#define KMR_TRACE_PARSER_SIZE_MAX 65536   /* largest page, in bytes */

struct kmr_trace_parser;

struct kmr_trace_parser_stats {
    uint64_t pages;
    uint64_t records; /* records passed to the callback */
    uint64_t foreign; /* records of other events */
    uint64_t broken;  /* truncated records and malformed pages */
    uint64_t lost;    /* lower bound of the records that the kernel dropped */
};

typedef void (*kmr_trace_parser_cb)(const struct kmr_hw_record *record,
                                    void *user);

/*
 * Creates a parser. The directory `events` has the files SYSTEM/EVENT/format,
 * and it or its parent has header_page. Returns 0, or -errno if header_page is
 * unreadable or invalid. A missing event is not an error.
 */
int kmr_trace_parser_new(const char *events,
                         struct kmr_trace_parser **ret_parser);

/* Frees a parser. NULL is allowed. */
void kmr_trace_parser_free(struct kmr_trace_parser *parser);

/* Returns a static text on why a tracepoint is unavailable, or NULL. */
const char *kmr_trace_parser_error(const struct kmr_trace_parser *parser,
                                   enum kmr_hw_event event);

/* Returns the size of a ring buffer page, in bytes. */
size_t kmr_trace_parser_page_size(const struct kmr_trace_parser *parser);

/* Returns the counters, which belong to the parser. */
const struct kmr_trace_parser_stats *kmr_trace_parser_stats(
    const struct kmr_trace_parser *parser);

/*
 * Parses one page, and calls `cb` for each record. If the kernel dropped
 * records before this page, a KMR_HW_LOST record comes first. A record is valid
 * only during the call.
 */
void kmr_trace_parser_read(struct kmr_trace_parser *parser, const void *page,
                           size_t size, kmr_trace_parser_cb cb, void *user);

/*
 * Returns the offset and the size of a field, for tests that generate pages. If
 * `name` is NULL, it returns the size of the record's fixed part in `ret_at`,
 * and the event ID in `ret_size`. Returns false if the field or the event does
 * not exist.
 */
bool kmr_trace_parser_locate(const struct kmr_trace_parser *parser,
                             enum kmr_hw_event event, const char *name,
                             unsigned *ret_at, unsigned *ret_size,
                             bool *ret_dynamic);

#endif
