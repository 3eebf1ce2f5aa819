/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Signs and encrypts messages, and derives keys from corosync's authkey. */
#include "cluster/hmac.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <gnutls/crypto.h>

/* These labels separate the derived keys from each other and from corosync's
 * own. They are part of the protocol and must not change. */
#define MESSAGE_KEY_LABEL "kemarid's messages"
#define STREAM_KEY_LABEL "the streams between QEMUs"
/* No signed text begins like this, because no node has the ID 0. */
#define CIPHER_KEY_LABEL "\0\0\0\0encryption"

#define NONCE_BYTES 12u
#define TAG_BYTES (KMR_HMAC_AEAD_BYTES - NONCE_BYTES)

/* Computes the 32-byte HMAC of the concatenation of two buffers. */
static void hmac_sha256(const uint8_t *key, size_t key_len, const void *first,
                        size_t first_len, const void *second, size_t second_len,
                        uint8_t *ret_mac)
{
    GHmac *hmac = g_hmac_new(G_CHECKSUM_SHA256, key, key_len);
    gsize len = 32;

    g_hmac_update(hmac, first, (gssize)first_len);
    g_hmac_update(hmac, second, (gssize)second_len);
    g_hmac_get_digest(hmac, ret_mac, &len);
    g_hmac_unref(hmac);
}

int kmr_hmac_load_keys(struct kmr_hmac_keys *keys, const char *key_file)
{
    FILE *file = fopen(key_file, "re");
    uint8_t key[4096]; /* corosync's maximum key length */
    size_t len;

    memset(keys, 0, sizeof(*keys));
    if (!file) {
        return errno == ENOENT ? 0 : -errno;
    }
    len = fread(key, 1, sizeof(key), file);
    fclose(file);
    if (len == 0) {
        return -EIO;
    }
    hmac_sha256(key, len, MESSAGE_KEY_LABEL, sizeof(MESSAGE_KEY_LABEL), "", 0,
                keys->key);
    hmac_sha256(key, len, STREAM_KEY_LABEL, sizeof(STREAM_KEY_LABEL), "", 0,
                keys->streams);
    explicit_bzero(key, sizeof(key));
    keys->present = true;
    return 0;
}

void kmr_hmac_sign(const struct kmr_hmac_keys *keys, uint32_t nodeid,
                   uint32_t pid, const uint8_t *data, size_t len,
                   uint8_t ret_mac[KMR_HMAC_BYTES])
{
    /* All nodes of a cluster have the same byte order. */
    uint32_t sender[2] = { nodeid, pid };
    uint8_t mac[32];

    memset(ret_mac, 0, KMR_HMAC_BYTES);
    if (keys->present) {
        hmac_sha256(keys->key, sizeof(keys->key), sender, sizeof(sender), data,
                    len, mac);
        memcpy(ret_mac, mac, KMR_HMAC_BYTES);
    }
}

static bool verify_with_key(const struct kmr_hmac_keys *keys, uint32_t nodeid,
                            uint32_t pid, const uint8_t *data, size_t len,
                            const uint8_t mac[KMR_HMAC_BYTES])
{
    uint8_t expected[KMR_HMAC_BYTES];
    uint8_t differs = 0;

    kmr_hmac_sign(keys, nodeid, pid, data, len, expected);
    /* The comparison takes constant time. */
    for (size_t i = 0; i < sizeof(expected); i++) {
        differs |= expected[i] ^ mac[i];
    }
    return differs == 0;
}

bool kmr_hmac_verify(const struct kmr_hmac_keys *keys, uint32_t nodeid,
                     uint32_t pid, const uint8_t *data, size_t len,
                     const uint8_t mac[KMR_HMAC_BYTES])
{
    struct kmr_hmac_keys second = { .present = true };

    memcpy(second.key, keys->second, sizeof(second.key));
    return verify_with_key(keys, nodeid, pid, data, len, mac) ||
           (keys->has_second &&
            verify_with_key(&second, nodeid, pid, data, len, mac));
}

/* Encrypts or decrypts `in`. The ciphertext begins with its nonce. */
static bool run_cipher(const uint8_t *message_key, bool encrypt,
                       const uint8_t *in, size_t len, uint8_t *out)
{
    size_t room = encrypt ? len + TAG_BYTES : len - KMR_HMAC_AEAD_BYTES;
    uint8_t key[KMR_HMAC_KEY_BYTES];
    gnutls_aead_cipher_hd_t cipher;
    int err;

    hmac_sha256(message_key, sizeof(key), CIPHER_KEY_LABEL,
                sizeof(CIPHER_KEY_LABEL), "", 0, key);
    if (gnutls_aead_cipher_init(&cipher, GNUTLS_CIPHER_AES_256_GCM,
                                &(gnutls_datum_t){ key, sizeof(key) }) != 0) {
        return false;
    }
    if (encrypt) {
        err = gnutls_aead_cipher_encrypt(cipher, out, NONCE_BYTES, NULL, 0,
                                         TAG_BYTES, in, len, out + NONCE_BYTES,
                                         &room);
    } else {
        err = gnutls_aead_cipher_decrypt(cipher, in, NONCE_BYTES, NULL, 0,
                                         TAG_BYTES, in + NONCE_BYTES,
                                         len - NONCE_BYTES, out, &room);
    }
    gnutls_aead_cipher_deinit(cipher);
    return err == 0;
}

bool kmr_hmac_encrypt(const struct kmr_hmac_keys *keys, const uint8_t *data,
                      size_t len, uint8_t *ret_data)
{
    return keys->present &&
           gnutls_rnd(GNUTLS_RND_NONCE, ret_data, NONCE_BYTES) == 0 &&
           run_cipher(keys->key, true, data, len, ret_data);
}

bool kmr_hmac_decrypt(const struct kmr_hmac_keys *keys, const uint8_t *data,
                      size_t len, uint8_t *ret_data)
{
    return keys->present && len > KMR_HMAC_AEAD_BYTES &&
           (run_cipher(keys->key, false, data, len, ret_data) ||
            (keys->has_second &&
             run_cipher(keys->second, false, data, len, ret_data)));
}

bool kmr_hmac_stream_key(const struct kmr_hmac_keys *keys, const char *instance,
                         uint8_t ret_key[KMR_HMAC_KEY_BYTES])
{
    if (!keys->present) {
        return false;
    }
    hmac_sha256(keys->streams, sizeof(keys->streams), instance,
                strlen(instance), "", 0, ret_key);
    return true;
}
