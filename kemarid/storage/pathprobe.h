/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_PATHPROBE_H
#define KMR_STORAGE_PATHPROBE_H

/* Tests this node's path to a shared disk that is not a file, in a thread. */

#include <stdbool.h>

struct kmr_pathprobe;

/*
 * `target` is the path of a block device, or a list of URIs such as
 * "nbd://HOST:PORT" that are separated by spaces. A device must be readable.
 * Of the servers, one must accept a connection.
 */
struct kmr_pathprobe *kmr_pathprobe_new(const char *target);

/* Does not wait for the thread. */
void kmr_pathprobe_free(struct kmr_pathprobe *probe);

/* Starts a test if one is due. Returns false if the path has failed. */
bool kmr_pathprobe_poll(struct kmr_pathprobe *probe);

#endif
