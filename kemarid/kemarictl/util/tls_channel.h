/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_TLS_CHANNEL_H
#define KMR_KEMARICTL_UTIL_TLS_CHANNEL_H

/*
 * A TCP connection between two nodes, with TLS 1.3 and a pre-shared key. The
 * functions block for at most about 20 s without progress, and follow error.h.
 */

#include <stddef.h>

#include <glib.h>

#include "kemarictl/util/error.h"

struct kmr_ctl_tls_channel;

/* Returns a new random key in hexadecimal, to g_free(). */
char *kmr_ctl_tls_channel_key(void);

/*
 * Waits for the peer with `key`, or connects to it. Either side may come first.
 * `addresses` are those of the `server`, as a list for kmr_links_split(). It
 * gives up after `meet_ms`.
 */
kmr_err kmr_ctl_tls_channel_open(bool server, const char *addresses,
                                 unsigned port, const char *key,
                                 unsigned meet_ms,
                                 struct kmr_ctl_tls_channel **ret_channel);

/* Sends or receives exactly `bytes`. */
kmr_err kmr_ctl_tls_channel_pass(struct kmr_ctl_tls_channel *channel,
                                 bool sends, char *data, size_t bytes);

/* Closes a channel. NULL is allowed. */
void kmr_ctl_tls_channel_free(struct kmr_ctl_tls_channel *channel);
typedef struct kmr_ctl_tls_channel kmr_ctl_tls_channel;
G_DEFINE_AUTOPTR_CLEANUP_FUNC(kmr_ctl_tls_channel, kmr_ctl_tls_channel_free)

#endif
