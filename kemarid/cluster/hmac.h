/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_HMAC_H
#define KMR_CLUSTER_HMAC_H

/*
 * Only root may speak in the group of the kemarids. corosync lets in the whole
 * group haclient (Pacemaker asks it to), and a message can have a node start a
 * domain as root. So each message carries a sum that only who can read the
 * cluster's key can make, over the sender's node and pid, too: what corosync
 * says of them can't be chosen, so that no message can be sent again.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KMR_HMAC_BYTES 16u

struct kmr_hmac_keys {
    bool there; /* the cluster has a key */
    uint8_t key[32], streams[32];
    /* While the key is changed, the next or the previous one is valid, too. */
    bool has_second;
    uint8_t second[32];
};

/* Derives the keys from `key_file`. Without that file, messages are not sealed.
 * 0 or -errno. */
int kmr_hmac_load_keys(struct kmr_hmac_keys *seal, const char *key_file);

/* The sum of what that process sends, or has sent. */
void kmr_hmac_sign(const struct kmr_hmac_keys *seal, uint32_t nodeid,
                   uint32_t pid, const uint8_t *data, size_t len,
                   uint8_t *ret_sum);
bool kmr_hmac_verify(const struct kmr_hmac_keys *seal, uint32_t nodeid,
                     uint32_t pid, const uint8_t *data, size_t len,
                     const uint8_t *sum);

/*
 * The key (32 bytes) of the stream to the standby `instance`, a UUID that is
 * never used again: every kemarid can make it, and nobody needs to send it.
 * False: the cluster has no key.
 */
bool kmr_hmac_stream_key(const struct kmr_hmac_keys *seal, const char *instance,
                         uint8_t *ret_key);

#endif
