/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Seals messages and derives stream keys with the cluster's key. */
#include "cluster/hmac.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

/* no other use of the key is like ours */
#define MESSAGES "kemarid's messages"
#define STREAMS "the streams between QEMUs"

static void sum_of(const uint8_t *key, size_t key_len, const void *first,
                   size_t first_len, const void *second, size_t second_len,
                   uint8_t *ret_sum)
{
    GHmac *hmac = g_hmac_new(G_CHECKSUM_SHA256, key, key_len);
    gsize len = 32;

    g_hmac_update(hmac, first, (gssize)first_len);
    g_hmac_update(hmac, second, (gssize)second_len);
    g_hmac_get_digest(hmac, ret_sum, &len);
    g_hmac_unref(hmac);
}

int kmr_hmac_load_keys(struct kmr_hmac_keys *seal, const char *key_file)
{
    FILE *file = fopen(key_file, "re");
    uint8_t key[4096]; /* corosync's largest */
    size_t len;

    memset(seal, 0, sizeof(*seal));
    if (!file) {
        return errno == ENOENT ? 0 : -errno;
    }
    len = fread(key, 1, sizeof(key), file);
    fclose(file);
    if (len == 0) {
        return -EIO;
    }
    sum_of(key, len, MESSAGES, sizeof(MESSAGES), "", 0, seal->key);
    sum_of(key, len, STREAMS, sizeof(STREAMS), "", 0, seal->streams);
    memset(key, 0, sizeof(key));
    seal->there = true;
    return 0;
}

void kmr_hmac_sign(const struct kmr_hmac_keys *seal, uint32_t nodeid,
                   uint32_t pid, const uint8_t *data, size_t len,
                   uint8_t *ret_sum)
{
    uint32_t sender[2] = { nodeid, pid }; /* one cluster, one byte order */
    uint8_t sum[32];

    memset(ret_sum, 0, KMR_HMAC_BYTES);
    if (seal->there) {
        sum_of(seal->key, sizeof(seal->key), sender, sizeof(sender), data, len,
               sum);
        memcpy(ret_sum, sum, KMR_HMAC_BYTES);
    }
}

static bool fits_key(const struct kmr_hmac_keys *seal, uint32_t nodeid,
                     uint32_t pid, const uint8_t *data, size_t len,
                     const uint8_t *sum)
{
    uint8_t right[KMR_HMAC_BYTES];
    uint8_t differs = 0;

    kmr_hmac_sign(seal, nodeid, pid, data, len, right);
    for (size_t i = 0; i < sizeof(right); i++) {
        differs |= right[i] ^ sum[i]; /* always all of it */
    }
    return differs == 0;
}

bool kmr_hmac_verify(const struct kmr_hmac_keys *seal, uint32_t nodeid,
                     uint32_t pid, const uint8_t *data, size_t len,
                     const uint8_t *sum)
{
    struct kmr_hmac_keys second = { .there = true };

    memcpy(second.key, seal->second, sizeof(second.key));
    return fits_key(seal, nodeid, pid, data, len, sum) ||
           (seal->has_second && fits_key(&second, nodeid, pid, data, len, sum));
}

bool kmr_hmac_stream_key(const struct kmr_hmac_keys *seal, const char *instance,
                         uint8_t *ret_key)
{
    if (!seal->there) {
        return false;
    }
    sum_of(seal->streams, sizeof(seal->streams), instance, strlen(instance), "",
           0, ret_key);
    return true;
}
