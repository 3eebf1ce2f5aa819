/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_MONITOR_RING_PAGE_H
#define KMR_MCE_MONITOR_RING_PAGE_H

/*
 * Iterates over one page of the kernel's trace ring buffer, as read from
 * trace_pipe_raw. A page may come from a file, so every length is checked.
 * libtraceevent's kbuffer is not used because it trusts them.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* These offsets and sizes, in bytes, come from events/header_page. */
struct kmr_ring_page_layout {
    size_t commit_at, commit_size; /* the field with the data length */
    size_t data_at;
    size_t size; /* size of the page */
};

struct kmr_ring_page {
    const uint8_t *data;
    size_t used;    /* bytes of data */
    size_t at;      /* offset of the next entry */
    uint64_t time;  /* timestamp of the last entry read, in nanoseconds */
    uint64_t lost;  /* records that the kernel dropped before this page */
    bool lost_some; /* `lost` is only a lower bound. */
    bool broken;    /* The page has an invalid length. */
};

/*
 * Starts an iteration. `bytes` must outlive `page`. Returns false if the layout
 * is invalid, or if the page is shorter than its header.
 */
bool kmr_ring_page_open(struct kmr_ring_page *page,
                        const struct kmr_ring_page_layout *layout,
                        const void *bytes, size_t size);

/*
 * Returns the next record, which points into the page. Returns false at the end
 * of the page, and at an invalid length.
 */
bool kmr_ring_page_next(struct kmr_ring_page *page, const uint8_t **ret_record,
                        size_t *ret_size, uint64_t *ret_time_ns);

#endif
