/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CLUSTER_HMAC_H
#define KMR_CLUSTER_HMAC_H

/*
 * Authenticates messages between kemarids with HMAC-SHA-256 (RFC 2104).
 *
 * Pacemaker has corosync admit the whole group haclient to CPG, but a message
 * can make a node start a domain as root. So the HMAC's key is derived from
 * corosync's authkey, which only root can read. The HMAC also covers the
 * sender's node ID and pid, on which the defense against replays in cpg.c
 * relies. That group can also read the messages, so secrets are encrypted.
 *
 * The same authkey yields the TLS keys of the streams, the connections over
 * which a VM's primary QEMU sends checkpoints to its standby.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KMR_HMAC_BYTES 16u /* The digest is truncated to 128 bits. */
#define KMR_HMAC_KEY_BYTES 32u
#define KMR_HMAC_AEAD_BYTES 28u /* Encryption adds a nonce and a tag. */

struct kmr_hmac_keys {
    bool present;                        /* The cluster has a key. */
    uint8_t key[KMR_HMAC_KEY_BYTES];     /* for messages */
    uint8_t streams[KMR_HMAC_KEY_BYTES]; /* for deriving stream keys */
    /* During a key rotation, the next or the previous key is also accepted. */
    bool has_second;
    uint8_t second[KMR_HMAC_KEY_BYTES];
};

/* Derives the keys from `key_file`. Returns 0 or -errno. A missing file is not
 * an error: `present` is then false, and every HMAC is all zeroes. */
int kmr_hmac_load_keys(struct kmr_hmac_keys *keys, const char *key_file);

/* Computes the HMAC of a message from the process `pid` on node `nodeid`. */
void kmr_hmac_sign(const struct kmr_hmac_keys *keys, uint32_t nodeid,
                   uint32_t pid, const uint8_t *data, size_t len,
                   uint8_t ret_mac[KMR_HMAC_BYTES]);

/* Returns true if `mac` is valid under the current or the second key. */
bool kmr_hmac_verify(const struct kmr_hmac_keys *keys, uint32_t nodeid,
                     uint32_t pid, const uint8_t *data, size_t len,
                     const uint8_t mac[KMR_HMAC_BYTES]);

/*
 * Encrypts with AES-256-GCM, and writes `len` + KMR_HMAC_AEAD_BYTES bytes.
 * Returns false if the cluster has no key, or if GnuTLS fails.
 */
bool kmr_hmac_encrypt(const struct kmr_hmac_keys *keys, const uint8_t *data,
                      size_t len, uint8_t *ret_data);

/* Reverses that with the current or the second key, or returns false. */
bool kmr_hmac_decrypt(const struct kmr_hmac_keys *keys, const uint8_t *data,
                      size_t len, uint8_t *ret_data);

/*
 * Derives the TLS pre-shared key for the stream to the standby `instance`, a
 * UUID that is never reused. Both nodes derive the key, so it is never sent.
 * Returns false if the cluster has no key.
 */
bool kmr_hmac_stream_key(const struct kmr_hmac_keys *keys, const char *instance,
                         uint8_t ret_key[KMR_HMAC_KEY_BYTES]);

#endif
