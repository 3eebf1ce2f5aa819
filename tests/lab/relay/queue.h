/* SPDX-License-Identifier: GPL-2.0-or-later */

/*
 * The relay keeps delayed frames in this priority queue. Frames with the same
 * due time stay in their order of arrival. A zeroed queue is empty.
 */
#ifndef KMR_LAB_QUEUE_H
#define KMR_LAB_QUEUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KMR_QUEUE_MAX 8192 /* frames */

struct kmr_frame {
    int64_t due_ns;
    /* position in the order of arrival */
    uint64_t number;
    /* index of the relay's output descriptor */
    int to;
    size_t len;
    uint8_t data[];
};

struct kmr_queue {
    struct kmr_frame *heap[KMR_QUEUE_MAX];
    size_t count;
    uint64_t next_number;
};

/*
 * Queues a copy of a frame. Returns false if the queue or the memory is full.
 */
bool kmr_queue_put(struct kmr_queue *queue, int to, int64_t due_ns,
                   const uint8_t *data, size_t len);

/* Returns the earliest frame, or NULL if there is none. The queue owns it. */
struct kmr_frame *kmr_queue_first(struct kmr_queue *queue);

/* Removes and frees the earliest frame, if there is one. */
void kmr_queue_drop_first(struct kmr_queue *queue);

/* Removes and frees all frames. */
void kmr_queue_clear(struct kmr_queue *queue);

#endif
