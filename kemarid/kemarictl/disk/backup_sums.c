/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes and verifies the file SHA256SUMS of a backup; see backup_sums.h. */
#include "kemarictl/disk/backup_sums.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include <gnutls/crypto.h>

#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/format.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"

#define SUMS "SHA256SUMS"
#define FORMAT "format"
#define FORMAT_VERSION 1
#define DIGEST_LENGTH 64
#define QUIET_BYTES (256u << 20) /* Smaller files show no progress. */

kmr_err kmr_ctl_backup_sums_write_format(const char *path)
{
    return kmr_ctl_root_dir_write(path, FORMAT,
                                  G_STRINGIFY(FORMAT_VERSION) "\n");
}

/* The checksums reveal a file FORMAT that is lost or unreadable. */
kmr_err kmr_ctl_backup_sums_check_format(const char *path)
{
    const char *what = kmr_ctl_text("the backup %s", path);
    g_autofree char *version = QUIETLY(kmr_ctl_root_dir_read(path, FORMAT));

    return kmr_ctl_format_check(what, version ? g_strchomp(version) : NULL,
                                FORMAT_VERSION);
}

/* Appends the line that sha256sum(1) would print for `name` in `directory`. */
static kmr_err add_sum(GString *sums, const char *directory, const char *name)
{
    static guchar buffer[1 << 20];
    g_autofree char *path = g_canonicalize_filename(name, directory);
    g_autofree char *above = g_path_get_dirname(path);
    guchar digest[DIGEST_LENGTH / 2];
    gnutls_hash_hd_t hash;
    g_autofree char *label = g_strconcat("checksumming ", path, NULL);
    KMR_CTL_FD_AUTO int fd = kmr_ctl_root_dir_open(above, basename(path));
    uint64_t done = 0;
    struct stat status;
    ssize_t bytes;

    TRY(MIN(fd, 0));
    /* GLib's SHA-256 does not use the CPU's instructions for it. */
    if (gnutls_hash_init(&hash, GNUTLS_DIG_SHA256) != 0) {
        return kmr_ctl_error_file("checksum", path, -ENOTSUP);
    }
    while ((bytes = read(fd, buffer, sizeof(buffer))) > 0) {
        gnutls_hash(hash, buffer, (size_t)bytes);
        done += (uint64_t)bytes;
        if (done > QUIET_BYTES && fstat(fd, &status) == 0) {
            kmr_ctl_progress_bytes(label, done, (uint64_t)status.st_size);
        }
    }
    int err = bytes < 0 ? kmr_ctl_error_file("read", path, -errno) : 0;

    gnutls_hash_deinit(hash, digest);
    for (size_t i = 0; i < sizeof(digest); i++) {
        g_string_append_printf(sums, "%02x", digest[i]);
    }
    g_string_append_printf(sums, "  %s\n", name);
    return err;
}

static const char *file_of(const char *line)
{
    return line + DIGEST_LENGTH + strlen("  ");
}

/*
 * Gets the lines of the backup's checksums, and its parent's path or NULL. The
 * parent's line comes first and the domain's last, which reveals a truncation.
 */
static kmr_err read_sums(const char *path, GStrv *ret_lines, char **ret_parent)
{
    bool full = g_str_has_suffix(path, "-full");
    g_autofree char *pattern = g_strconcat(
        full ? ""
             : "\\w{64}  \\.\\./" KMR_CTL_BACKUP_NAME_PATTERN "/" SUMS "\n",
        "(\\w{64}  [\\w.-]+\n)+\\w{64}  " KMR_CTL_BACKUP_DOMAIN "\n\\z", NULL);

    TRY(kmr_ctl_backup_sums_check_format(path));
    g_autofree char *text = kmr_ctl_root_dir_read(path, SUMS);

    if (!text) {
        return -EBADMSG;
    }
    if (!g_regex_match_simple(pattern, text, G_REGEX_ANCHORED | G_REGEX_RAW,
                              0)) {
        return kmr_ctl_fail(-EBADMSG, "%s/" SUMS " is damaged", path);
    }
    char **lines = kmr_ctl_split(g_strchomp(text), "\n");
    g_autofree char *link = g_path_get_dirname(file_of(lines[0]));
    g_autofree char *parent = full ? NULL : g_canonicalize_filename(link, path);

    /* A parent is older, so a chain has no cycle. */
    if (parent && strcmp(basename(parent), basename(path)) >= 0) {
        return kmr_ctl_fail(-EBADMSG, "%s/" SUMS " is damaged", path);
    }
    *ret_lines = lines;
    *ret_parent = g_steal_pointer(&parent);
    return 0;
}

kmr_err kmr_ctl_backup_sums_parent(const char *path, char **ret_parent)
{
    char **lines = NULL;

    return read_sums(path, &lines, ret_parent);
}

static kmr_err verify_line(const char *path, const char *line)
{
    g_autoptr(GString) sum = g_string_new("");

    TRY(add_sum(sum, path, file_of(line)));
    if (!g_str_has_prefix(sum->str, line)) {
        return kmr_ctl_fail(-EBADMSG,
                            "%s/%s is damaged: its checksum has changed", path,
                            file_of(line));
    }
    return 0;
}

/* The file is opened, because it then has its server's present times. */
static bool get_status(const char *path, const char *name, struct stat *ret)
{
    KMR_CTL_FD_AUTO int fd = QUIETLY(kmr_ctl_root_dir_open(path, name));

    return fd >= 0 && fstat(fd, ret) == 0;
}

static int64_t to_ns(struct timespec time)
{
    return MIN(time.tv_sec, G_MAXUINT32) * INT64_C(1000000000) + time.tv_nsec;
}

/*
 * No program can set a ctime, and the checksums are written last. But if they
 * are dated ahead, a change would get an earlier time.
 */
static bool is_untouched_image(const char *path, const char *name)
{
    struct stat image, sums;

    return g_str_has_suffix(name, KMR_CTL_BACKUP_IMAGE_SUFFIX) &&
           get_status(path, name, &image) && to_ns(image.st_ctim) > 0 &&
           get_status(path, SUMS, &sums) &&
           sums.st_mtim.tv_sec <= g_get_real_time() / G_USEC_PER_SEC &&
           to_ns(image.st_ctim) <= to_ns(sums.st_mtim);
}

kmr_err kmr_ctl_backup_sums_verify(const char *path, bool quick)
{
    g_autofree char *parent = NULL;
    char **lines = NULL;

    printf("checking %s%s\n", path, quick ? " for changed files" : "");
    TRY(read_sums(path, &lines, &parent));
    for (char **line = lines; *line; line++) {
        if (!quick || !is_untouched_image(path, file_of(*line))) {
            TRY(verify_line(path, *line));
        }
    }
    return parent ? kmr_ctl_backup_sums_verify(parent, quick) : 0;
}

kmr_err kmr_ctl_backup_sums_verify_file(const char *path, const char *name,
                                        char **ret_parent)
{
    char **lines = NULL;

    TRY(read_sums(path, &lines, ret_parent));
    for (char **line = lines; *line; line++) {
        if (g_str_equal(file_of(*line), name)) {
            return verify_line(path, *line);
        }
    }
    return kmr_ctl_fail(-ENOENT, "%s has no %s", path, name);
}

kmr_err kmr_ctl_backup_sums_write(const char *path, const char *parent)
{
    g_auto(GStrv) files = kmr_ctl_root_dir_list(path);
    g_autoptr(GString) sums = g_string_new("");

    if (parent) {
        TRY(add_sum(sums, path, kmr_ctl_text("../%s/" SUMS, parent)));
    }
    for (char **file = files; *file; file++) {
        if (strcmp(*file, KMR_CTL_BACKUP_DOMAIN) == 0) {
            continue;
        }
        KMR_CTL_FD_AUTO int fd = kmr_ctl_root_dir_open(path, *file);

        TRY(MIN(fd, 0));
        if (fsync(fd) != 0) {
            return kmr_ctl_error_file("flush", path, -errno);
        }
        TRY(add_sum(sums, path, *file));
    }
    TRY(add_sum(sums, path, KMR_CTL_BACKUP_DOMAIN));
    return kmr_ctl_root_dir_write(path, SUMS, sums->str);
}
