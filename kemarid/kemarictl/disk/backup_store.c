/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names, checksums and removes the backups of a VM; see backup_store.h. */
#include "kemarictl/disk/backup_store.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <gnutls/crypto.h>

#include "common/file.h"
#include "kemarictl/util/error.h"

#define TIME_FORMAT "%Y%m%dT%H%M%SZ"
#define TIME_PATTERN "[0-9]{8}T[0-9]{6}Z"
#define TIME_LENGTH 16
#define NAME_PATTERN TIME_PATTERN "-(full|inc)"
#define PARTIAL ".partial"
#define SUMS "SHA256SUMS"
#define BEGAN "began" /* The time in a name can be too late. */
#define DIGEST_LENGTH 64
#define PROGRESS_US (5 * G_USEC_PER_SEC)

static bool matches(const char *pattern, const char *text)
{
    return g_regex_match_simple(pattern, text, G_REGEX_ANCHORED | G_REGEX_RAW,
                                0);
}

static int fail(const char *verb, const char *path, int err, char **ret_error)
{
    return kmr_ctl_error_set(ret_error, err, "cannot %s %s: %s", verb, path,
                             strerror(-err));
}

char *kmr_ctl_backup_store_path(const char *directory, const char *vm)
{
    g_autofree char *path = g_build_filename(directory, vm, NULL);

    return g_canonicalize_filename(path, NULL);
}

char *kmr_ctl_backup_store_image(const char *path, const char *target)
{
    return g_strdup_printf("%s/%s" KMR_CTL_BACKUP_IMAGE_SUFFIX, path, target);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static GStrv list_matching(const char *directory, const char *pattern)
{
    g_autoptr(GStrvBuilder) builder = g_strv_builder_new();
    g_auto(GStrv) names = kmr_file_list("%s", directory);

    qsort(names, g_strv_length(names), sizeof(*names), compare_names);
    for (char **name = names; *name; name++) {
        if (matches(pattern, *name)) {
            g_strv_builder_add(builder, *name);
        }
    }
    return g_strv_builder_end(builder);
}

GStrv kmr_ctl_backup_store_list(const char *store)
{
    return list_matching(store, NAME_PATTERN "$");
}

char *kmr_ctl_backup_store_newest(const char *store)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list(store);

    return names[0] ? g_strdup(names[g_strv_length(names) - 1]) : NULL;
}

time_t kmr_ctl_backup_store_time(const char *store, const char *name)
{
    char text[24];

    kmr_file_read(text, sizeof(text), "%s/%s/" BEGAN, store, name);
    return (time_t)MIN(g_ascii_strtoull(text, NULL, 10), G_MAXUINT32);
}

bool kmr_ctl_backup_store_is_full(const char *name)
{
    return g_str_has_suffix(name, "-full");
}

bool kmr_ctl_backup_store_is_foreign(const char *store,
                                     const struct kmr_domxml *dom)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list(store);
    g_autofree char *path = NULL;
    struct kmr_domxml *saved = NULL;
    bool foreign;

    if (!names[0]) {
        return false;
    }
    path = g_build_filename(store, names[g_strv_length(names) - 1],
                            KMR_CTL_BACKUP_DOMAIN, NULL);
    foreign = kmr_domxml_read_file(path, &saved, NULL) == 0 &&
              strcmp(kmr_domxml_uuid(saved), kmr_domxml_uuid(dom)) != 0;
    kmr_domxml_free(saved);
    return foreign;
}

/* ---- Checksums ---- */

/* Appends the line that sha256sum(1) would print for `name` in `directory`. */
static int add_sum(GString *sums, const char *directory, const char *name,
                   char **ret_error)
{
    static guchar buffer[1 << 20];
    g_autofree char *path = g_canonicalize_filename(name, directory);
    guchar digest[DIGEST_LENGTH / 2];
    gnutls_hash_hd_t hash;
    int64_t report_us = g_get_monotonic_time() + PROGRESS_US;
    int fd = open(path, O_RDONLY | O_CLOEXEC), err;
    long long done = 0;
    ssize_t bytes;

    if (fd < 0) {
        return fail("open", path, -errno, ret_error);
    }
    /* GLib's SHA-256 does not use the CPU's instructions for it. */
    if (gnutls_hash_init(&hash, GNUTLS_DIG_SHA256) != 0) {
        close(fd);
        return fail("checksum", path, -ENOTSUP, ret_error);
    }
    while ((bytes = read(fd, buffer, sizeof(buffer))) > 0) {
        gnutls_hash(hash, buffer, (size_t)bytes);
        done += bytes;
        if (g_get_monotonic_time() >= report_us) {
            report_us = g_get_monotonic_time() + PROGRESS_US;
            printf("%s: %lld MiB checksummed\n", path, done >> 20);
        }
    }
    err = bytes < 0 ? fail("read", path, -errno, ret_error) : 0;
    close(fd);
    gnutls_hash_deinit(hash, digest);
    for (size_t i = 0; i < sizeof(digest); i++) {
        g_string_append_printf(sums, "%02x", digest[i]);
    }
    g_string_append_printf(sums, "  %s\n", name);
    return err;
}

/*
 * Checks one backup, and gets the name of its parent, if any. The parent's line
 * comes first and the domain's last, which reveals a truncated list.
 */
static int verify_one(const char *store, const char *name, char **ret_parent,
                      char **ret_error)
{
    g_autofree char *directory = g_build_filename(store, name, NULL);
    g_autofree char *path = g_build_filename(directory, SUMS, NULL);
    bool full = kmr_ctl_backup_store_is_full(name);
    g_autofree char *pattern =
        g_strconcat(full ? "" : "\\w{64}  \\.\\./" NAME_PATTERN "/" SUMS "\n",
                    "(\\w{64}  [\\w.-]+\n)+\\w{64}  " KMR_CTL_BACKUP_DOMAIN
                    "\n\\z",
                    NULL);
    g_autofree char *text = NULL;
    g_auto(GStrv) lines = NULL;

    printf("checking %s\n", directory);
    if (!g_file_get_contents(path, &text, NULL, NULL) ||
        !matches(pattern, text)) {
        return kmr_ctl_error_set(ret_error, -EBADMSG,
                                 "%s is missing or damaged", path);
    }
    lines = g_strsplit(g_strchomp(text), "\n", 0);
    for (char **line = lines; *line; line++) {
        const char *file = *line + DIGEST_LENGTH + strlen("  ");
        g_autoptr(GString) sum = g_string_new("");
        int err = add_sum(sum, directory, file, ret_error);

        if (err) {
            return err;
        }
        if (!g_str_has_prefix(sum->str, *line)) {
            return kmr_ctl_error_set(
                ret_error, -EBADMSG,
                "%s/%s is damaged: its checksum has changed", directory, file);
        }
    }
    *ret_parent = full ? NULL : g_path_get_dirname(strchr(lines[0], '/') + 1);
    return 0;
}

int kmr_ctl_backup_store_verify(const char *store, const char *name,
                                char **ret_error)
{
    char *next = g_strdup(name);
    int err = 0;

    while (next) {
        g_autofree char *current = g_steal_pointer(&next);

        err = verify_one(store, current, &next, ret_error);
    }
    return err;
}

/* ---- Creation and removal ---- */

static void remove_matching(const char *store, const char *pattern)
{
    g_auto(GStrv) names = list_matching(store, pattern);

    for (char **name = names; *name; name++) {
        g_autofree char *directory = g_build_filename(store, *name, NULL);
        g_autoptr(GDir) files = g_dir_open(directory, 0, NULL);
        const char *file;

        while (files && (file = g_dir_read_name(files))) {
            g_autofree char *path = g_build_filename(directory, file, NULL);

            unlink(path);
        }
        rmdir(directory);
    }
}

void kmr_ctl_backup_store_clean(const char *store)
{
    remove_matching(store, TIME_PATTERN ".*\\" PARTIAL "$");
}

int kmr_ctl_backup_store_write(const char *path, const char *name,
                               const char *text, char **ret_error)
{
    int err = kmr_file_replace(path, name, text);

    return err ? kmr_ctl_error_set(ret_error, err, "cannot write %s/%s: %s",
                                   path, name, strerror(-err))
               : 0;
}

int kmr_ctl_backup_store_begin(const char *store, char **ret_path,
                               char **ret_error)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list(store);
    g_autofree char *above = g_path_get_dirname(store), *path = NULL;
    unsigned count = g_strv_length(names);
    time_t now = time(NULL);
    g_autofree char *began = g_strdup_printf("%lld\n", (long long)now);
    struct tm tm = { 0 };
    char name[32];
    int err;

    /* The names must stay in order, even if the nodes' clocks differ. */
    if (count > 0 && strptime(names[count - 1], TIME_FORMAT, &tm)) {
        now = MAX(now, timegm(&tm) + 1);
    }
    strftime(name, sizeof(name), TIME_FORMAT, gmtime_r(&now, &tm));
    /* A partitioned node may still write to its own incomplete backup. */
    path = g_strdup_printf("%s/%s-%08x" PARTIAL, store, name, g_random_int());
    if (mkdir(store, 0700) == 0) {
        kmr_file_sync(above);
    } else if (errno != EEXIST) {
        return fail("create", store, -errno, ret_error);
    }
    kmr_ctl_backup_store_clean(store);
    if (mkdir(path, 0700) != 0) {
        return fail("create", path, -errno, ret_error);
    }
    if (!(err = kmr_ctl_backup_store_write(path, BEGAN, began, ret_error))) {
        *ret_path = g_steal_pointer(&path);
    }
    return err;
}

static int write_sums(const char *path, const char *parent, char **ret_error)
{
    g_auto(GStrv) files = list_matching(path, "(?!" KMR_CTL_BACKUP_DOMAIN "$)");
    g_autoptr(GString) sums = g_string_new("");
    int err = 0;

    if (parent) {
        g_autofree char *link = g_build_filename("..", parent, SUMS, NULL);

        err = add_sum(sums, path, link, ret_error);
    }
    for (char **file = files; *file && !err; file++) {
        g_autofree char *file_path = g_build_filename(path, *file, NULL);

        err = kmr_file_sync(file_path);
        err = err ? fail("flush", file_path, err, ret_error)
                  : add_sum(sums, path, *file, ret_error);
    }
    if (err || (err = add_sum(sums, path, KMR_CTL_BACKUP_DOMAIN, ret_error))) {
        return err;
    }
    err = kmr_file_replace(path, SUMS, sums->str);
    return err ? fail("write " SUMS " in", path, err, ret_error) : 0;
}

int kmr_ctl_backup_store_commit(const char *path, const char *parent,
                                char **ret_path, char **ret_error)
{
    g_autofree char *store = g_path_get_dirname(path);
    g_autofree char *final =
        g_strdup_printf("%s/%.*s-%s", store, TIME_LENGTH,
                        strrchr(path, '/') + 1, parent ? "inc" : "full");
    int err = write_sums(path, parent, ret_error);

    if (err) {
        return err;
    }
    err = rename(path, final) == 0 ? kmr_file_sync(store) : -errno;
    if (err) {
        return fail("rename", path, err, ret_error);
    }
    *ret_path = g_steal_pointer(&final);
    return 0;
}

/* An increment goes before its parent, so that each remaining backup works. */
static bool is_intact(const char *store, const char *name)
{
    g_autofree char *error = NULL;

    if (kmr_ctl_backup_store_verify(store, name, &error) != 0) {
        fprintf(stderr, "kemarictl: %s; keeping an older chain\n", error);
        return false;
    }
    return true;
}

int kmr_ctl_backup_store_prune(const char *store, unsigned keep,
                               char **ret_error)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list(store);
    unsigned chains = 0;

    for (char **name = names; *name; name++) {
        chains += kmr_ctl_backup_store_is_full(*name);
    }
    if (chains <= keep) {
        return 0;
    }
    for (unsigned i = g_strv_length(names); i-- > 0;) {
        g_autofree char *path = g_build_filename(store, names[i], NULL);
        g_autofree char *partial = g_strconcat(path, PARTIAL, NULL);

        if (keep > 0) {
            keep -= kmr_ctl_backup_store_is_full(names[i]) &&
                    is_intact(store, names[i]);
            continue;
        }
        printf("removing %s\n", path);
        if (rename(path, partial) != 0) {
            return fail("remove", path, -errno, ret_error);
        }
    }
    /* Another site may be writing its next backup. */
    remove_matching(store, NAME_PATTERN "\\" PARTIAL "$");
    return 0;
}
