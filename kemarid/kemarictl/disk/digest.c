/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Hashes files. The digests of base images are kept by their stamps, so that a
 * host reads each one once, however many clones it has.
 */
#include "kemarictl/disk/digest.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>

#include <gnutls/crypto.h>

#include "common/file.h"
#include "common/safepath.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/format.h"
#include "kemarictl/util/scratch.h"
#include "storage/imagewatch.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define CACHE_NAME "base-digests"
#define FORMAT_VERSION 1
#define CACHE_MAX 4096 /* A copy of a forgotten image counts as changed. */
#define SHA256_BYTES 32
#define LOCK_TRIES 500
#define LOCK_RETRY_US 20000

int kmr_ctl_digest_range(int fd, off_t offset, off_t bytes, char **ret_text)
{
    static char buffer[1 << 20];
    uint8_t digest[SHA256_BYTES];
    gnutls_hash_hd_t hash;
    ssize_t len = 1;
    int err = 0;

    if (gnutls_hash_init(&hash, GNUTLS_DIG_SHA256) != 0) {
        return -ENOMEM;
    }
    /* The cache misses what another node has written to a shared device. */
    posix_fadvise(fd, offset, bytes, POSIX_FADV_DONTNEED);
    for (off_t at = 0; len > 0 && at < bytes; at += len) {
        len = pread(fd, buffer, MIN(sizeof(buffer), (size_t)(bytes - at)),
                    offset + at);
        err = len < 0 ? -errno : 0;
        gnutls_hash(hash, buffer, (size_t)MAX(len, 0));
    }
    gnutls_hash_deinit(hash, digest);
    if (!err) {
        *ret_text = g_base64_encode(digest, sizeof(digest));
    }
    return err;
}

/* Returns NULL if the version is unknown. */
static json_t *load_cache(void)
{
    json_auto_t *cache = json_load_file(STATE_DIR "/" CACHE_NAME, 0, NULL);

    if (kmr_ctl_format_check_json(STATE_DIR "/" CACHE_NAME, cache,
                                  FORMAT_VERSION) != 0) {
        return NULL;
    }
    json_object_del(cache, KMR_FORMAT_KEY);
    return json_is_object(cache) ? json_incref(cache) : json_object();
}

bool kmr_ctl_digest_equal(uint64_t stamp, uint64_t other)
{
    json_auto_t *cache = QUIETLY(load_cache());

    return json_equal(json_object_get(cache, kmr_ctl_text("%" PRIx64, stamp)),
                      json_object_get(cache, kmr_ctl_text("%" PRIx64, other)));
}

static int check_stamp(int fd, const char *stamp)
{
    if (kmr_imagewatch_stat(KMR_CTL_FD_PATH(fd)).stamp ==
        g_ascii_strtoull(stamp, NULL, 16)) {
        return 0;
    }
    return -ESTALE;
}

/* kemarid names a file that has left its path by a descriptor of its QEMU. */
static int open_image(const char *path)
{
    KMR_CTL_FD_AUTO int found = -1;

    if (!g_str_has_prefix(path, "/proc/")) {
        return kmr_safepath_open(path, O_RDONLY | O_NONBLOCK);
    }
    found = open(path, O_PATH | O_CLOEXEC);
    return found < 0 ? -errno
                     : kmr_safepath_reopen(found, O_RDONLY | O_NONBLOCK);
}

/* kemarid runs several of these commands, which must not lose each other's. */
static void add_to_cache(const char *stamp, const char *digest)
{
    for (unsigned i = 0;
         i < LOCK_TRIES && kmr_file_lock(KMR_CTL_RUN_DIR, CACHE_NAME) != 0;
         i++) {
        g_usleep(LOCK_RETRY_US);
    }
    json_auto_t *cache = QUIETLY(load_cache());

    if (!cache) {
        return;
    }
    if (json_object_size(cache) >= CACHE_MAX) {
        json_object_del(cache, json_object_iter_key(json_object_iter(cache)));
    }
    json_object_set_new(cache, stamp, json_string(digest));
    json_object_set_new(cache, KMR_FORMAT_KEY, json_integer(FORMAT_VERSION));
    g_autofree char *text = json_dumps(cache, JSON_INDENT(1));

    kmr_file_replace(STATE_DIR, CACHE_NAME, text); /* It only saves time. */
}

static int hash_image(const char *path, const char *stamp, char **ret_digest)
{
    KMR_CTL_FD_AUTO int fd = open_image(path);
    struct stat status;

    TRY(MIN(fd, 0));
    /* A device's stamp means nothing outside of this run of kemarid. */
    if (fstat(fd, &status) == 0 && S_ISBLK(status.st_mode)) {
        return kmr_ctl_digest_range(fd, 0, INT64_MAX, ret_digest);
    }
    TRY(check_stamp(fd, stamp));
    TRY(kmr_ctl_digest_range(fd, 0, INT64_MAX, ret_digest));
    TRY(check_stamp(fd, stamp));
    add_to_cache(stamp, *ret_digest);
    return 0;
}

static int digest_main(const struct kmr_ctl_args *args)
{
    const char *path = args->operands[0], *stamp = args->operands[1];
    g_autofree char *digest = NULL;
    json_auto_t *cache = load_cache();
    int err;

    if (!cache) {
        return kmr_ctl_error_report(-EIO);
    }
    digest = g_strdup(json_string_value(json_object_get(cache, stamp)));
    err = digest ? 0 : hash_image(path, stamp, &digest);
    if (err) {
        fprintf(stderr, "%s: %s\n", path,
                err == -ESTALE ? "it has changed meanwhile" : strerror(-err));
        return KMR_CTL_FAILED;
    }
    puts(digest);
    return KMR_CTL_SUCCESS;
}

KMR_CTL_COMMAND(digest) = {
    .name = "digest",
    .operands = "FILE STAMP",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Print and remember the digest of a read-only image",
    .unprivileged = true,
    .main = digest_main,
};
