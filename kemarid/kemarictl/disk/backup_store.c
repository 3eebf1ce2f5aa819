/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names, checksums and removes the backups of a VM; see backup_store.h. */
#include "kemarictl/disk/backup_store.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <gnutls/crypto.h>

#include "common/loop.h"
#include "kemarictl/util/cleanup.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/format.h"
#include "kemarictl/util/progress.h"
#include "kemarictl/util/root_dir.h"
#include "storage/filepoll.h"
#include "storage/image.h"

#define TIME_FORMAT "%Y%m%dT%H%M%SZ"
#define TIME_PATTERN "[0-9]{8}T[0-9]{6}Z"
#define TIME_LENGTH 16
#define NAME_PATTERN TIME_PATTERN "-(full|inc|undo)"
#define PARTIAL ".partial"
#define SUMS "SHA256SUMS"
#define BEGAN "began" /* The time in a name can be too late. */
#define FORMAT "format"
#define FORMAT_VERSION 1
#define DIGEST_LENGTH 64
#define QUIET_BYTES (256u << 20) /* Smaller files show no progress. */
/* A file server may fail over or reboot in this time. */
#define HUNG_MAX_S 180u
#define BYTE_ORDER_MARK "\xef\xbb\xbf"

static const char *const suffixes[] = {
    [KMR_CTL_BACKUP_FULL] = "-full",
    [KMR_CTL_BACKUP_INCREMENT] = "-inc",
    [KMR_CTL_BACKUP_UNDO] = "-undo",
};

static bool matches(const char *pattern, const char *text)
{
    return g_regex_match_simple(pattern, text, G_REGEX_ANCHORED | G_REGEX_RAW,
                                0);
}

char *kmr_ctl_backup_store_path(const char *directory, const char *vm)
{
    g_autofree char *path = g_build_filename(directory, vm, NULL);

    return g_canonicalize_filename(path, NULL);
}

/* Its thread frees a watch that has ended. */
struct watch {
    atomic_bool ended;
    char directory[];
};

static void *run_watch(void *data)
{
    g_autofree struct watch *watch = data;
    struct kmr_filepoll *poll =
        kmr_filepoll_new(watch->directory, (struct kmr_imagestat){ 0 });

    for (unsigned hung_s = 0; !watch->ended; sleep(1)) {
        hung_s = kmr_filepoll_is_unreachable(poll) ? hung_s + 1 : 0;
        if (hung_s == 1) {
            dprintf(STDERR_FILENO,
                    "kemarictl: waiting for the file server of %s, which "
                    "does not answer\n",
                    watch->directory);
        } else if (hung_s > HUNG_MAX_S) {
            dprintf(STDERR_FILENO,
                    "kemarictl: the file server of %s has not answered for "
                    "%u s; repeat the command when it is back\n",
                    watch->directory, HUNG_MAX_S);
            /* Nothing else interrupts a system call on a hard mount. */
            _exit(KMR_CTL_FAILED);
        }
        kmr_filepoll_next(poll);
    }
    kmr_filepoll_free(poll);
    return NULL;
}

static void end_watch(void *watch)
{
    ((struct watch *)watch)->ended = true;
}

void kmr_ctl_backup_store_watch(const char *store)
{
    g_autofree char *directory = g_path_get_dirname(store);
    struct watch *watch = g_malloc0(sizeof(*watch) + strlen(directory) + 1);

    strcpy(watch->directory, directory);
    kmr_ctl_cleanup_add(end_watch, watch);
    kmr_loop_thread(run_watch, watch);
}

static GStrv list_matching(const char *directory, const char *pattern)
{
    g_autoptr(GStrvBuilder) builder = g_strv_builder_new();
    g_auto(GStrv) names = kmr_ctl_root_dir_list(directory);

    for (char **name = names; *name; name++) {
        if (matches(pattern, *name)) {
            g_strv_builder_add(builder, *name);
        }
    }
    return g_strv_builder_end(builder);
}

GStrv kmr_ctl_backup_store_list(const char *store)
{
    return list_matching(store, TIME_PATTERN "-(full|inc)\\z");
}

GStrv kmr_ctl_backup_store_list_all(const char *store)
{
    return list_matching(store, NAME_PATTERN "\\z");
}

bool kmr_ctl_backup_store_has(const char *store, const char *name)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list_all(store);

    return g_strv_contains((const char *const *)names, name);
}

bool kmr_ctl_backup_store_is_name(const char *text)
{
    return matches(NAME_PATTERN "\\z", text);
}

/* The file may have been saved by an editor. */
char *kmr_ctl_backup_store_label(const char *store, const char *name)
{
    g_autofree char *path = g_build_filename(store, name, NULL);
    g_autofree char *text =
        QUIETLY(kmr_ctl_root_dir_read(path, KMR_CTL_BACKUP_LABEL));
    const char *line = text;

    if (!text) {
        return NULL;
    }
    if (g_str_has_prefix(line, BYTE_ORDER_MARK)) {
        line += strlen(BYTE_ORDER_MARK);
    }
    return g_utf8_make_valid(line, (gssize)strcspn(line, "\r\n"));
}

char *kmr_ctl_backup_store_newest(const char *store)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list(store);

    return names[0] ? g_strdup(names[g_strv_length(names) - 1]) : NULL;
}

time_t kmr_ctl_backup_store_time(const char *store, const char *name)
{
    g_autofree char *path = g_build_filename(store, name, NULL);
    g_autofree char *text = QUIETLY(kmr_ctl_root_dir_read(path, BEGAN));

    return text ? (time_t)MIN(g_ascii_strtoull(text, NULL, 10), G_MAXUINT32)
                : 0;
}

/* The checksums reveal a file FORMAT that is lost or unreadable. */
static kmr_err check_format(const char *path)
{
    g_autofree char *what = g_strconcat("the backup ", path, NULL);
    g_autofree char *version = QUIETLY(kmr_ctl_root_dir_read(path, FORMAT));

    return kmr_ctl_format_check(what, version ? g_strchomp(version) : NULL,
                                FORMAT_VERSION);
}

/* A backup of an unknown format may depend on any other one in its store. */
static kmr_err check_all_formats(const char *store, GStrv names)
{
    int err = 0;

    for (char **name = names; *name && !err; name++) {
        g_autofree char *path = g_build_filename(store, *name, NULL);

        err = check_format(path);
    }
    return err;
}

kmr_err kmr_ctl_backup_store_domain(const char *path,
                                    struct kmr_domxml **ret_dom)
{
    g_autofree char *xml = NULL;
    struct kmr_domxml_error error;

    TRY(check_format(path));
    xml = kmr_ctl_root_dir_read(path, KMR_CTL_BACKUP_DOMAIN);
    if (xml &&
        kmr_domxml_read_text(xml, strlen(xml), path, ret_dom, &error) != 0) {
        return kmr_ctl_fail(-EBADMSG, "%s", error.text);
    }
    return xml ? 0 : -EBADMSG;
}

bool kmr_ctl_backup_store_is_full(const char *name)
{
    return kmr_ctl_backup_store_kind(name) == KMR_CTL_BACKUP_FULL;
}

enum kmr_ctl_backup_kind kmr_ctl_backup_store_kind(const char *name)
{
    for (unsigned kind = 0; kind < G_N_ELEMENTS(suffixes); kind++) {
        if (g_str_has_suffix(name, suffixes[kind])) {
            return kind;
        }
    }
    return KMR_CTL_BACKUP_INCREMENT;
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
    path = g_build_filename(store, names[g_strv_length(names) - 1], NULL);
    foreign = QUIETLY(kmr_ctl_backup_store_domain(path, &saved)) == 0 &&
              strcmp(kmr_domxml_uuid(saved), kmr_domxml_uuid(dom)) != 0;
    kmr_domxml_free(saved);
    return foreign;
}

/* ---- Checksums ---- */

/* Appends the line that sha256sum(1) would print for `name` in `directory`. */
static kmr_err add_sum(GString *sums, const char *directory, const char *name)
{
    static guchar buffer[1 << 20];
    g_autofree char *path = g_canonicalize_filename(name, directory);
    g_autofree char *above = g_path_get_dirname(path);
    guchar digest[DIGEST_LENGTH / 2];
    gnutls_hash_hd_t hash;
    g_autofree char *label = g_strconcat("checksumming ", path, NULL);
    int fd = kmr_ctl_root_dir_open(above, basename(path)), err;
    uint64_t done = 0;
    struct stat status;
    ssize_t bytes;

    if (fd < 0) {
        return fd;
    }
    /* GLib's SHA-256 does not use the CPU's instructions for it. */
    if (gnutls_hash_init(&hash, GNUTLS_DIG_SHA256) != 0) {
        close(fd);
        return kmr_ctl_error_file("checksum", path, -ENOTSUP);
    }
    while ((bytes = read(fd, buffer, sizeof(buffer))) > 0) {
        gnutls_hash(hash, buffer, (size_t)bytes);
        done += (uint64_t)bytes;
        if (done > QUIET_BYTES && fstat(fd, &status) == 0) {
            kmr_ctl_progress_bytes(label, done, (uint64_t)status.st_size);
        }
    }
    err = bytes < 0 ? kmr_ctl_error_file("read", path, -errno) : 0;
    close(fd);
    gnutls_hash_deinit(hash, digest);
    for (size_t i = 0; i < sizeof(digest); i++) {
        g_string_append_printf(sums, "%02x", digest[i]);
    }
    g_string_append_printf(sums, "  %s\n", name);
    return err;
}

/*
 * Gets the lines of the backup's checksums, and its parent's path or NULL. The
 * parent's line comes first and the domain's last, which reveals a truncation.
 */
static kmr_err read_sums(const char *path, GStrv *ret_lines, char **ret_parent)
{
    bool full = kmr_ctl_backup_store_is_full(path);
    g_autofree char *pattern =
        g_strconcat(full ? "" : "\\w{64}  \\.\\./" NAME_PATTERN "/" SUMS "\n",
                    "(\\w{64}  [\\w.-]+\n)+\\w{64}  " KMR_CTL_BACKUP_DOMAIN
                    "\n\\z",
                    NULL);
    g_autofree char *text = NULL, *link = NULL, *parent = NULL;
    g_auto(GStrv) lines = NULL;

    TRY(check_format(path));
    if (!(text = kmr_ctl_root_dir_read(path, SUMS))) {
        return -EBADMSG;
    }
    if (matches(pattern, text)) {
        lines = g_strsplit(g_strchomp(text), "\n", 0);
        link = g_path_get_dirname(lines[0] + DIGEST_LENGTH + strlen("  "));
        parent = full ? NULL : g_canonicalize_filename(link, path);
    }
    /* A parent is older, so a chain has no cycle. */
    if (!lines || (parent && strcmp(basename(parent), basename(path)) >= 0)) {
        return kmr_ctl_fail(-EBADMSG, "%s/" SUMS " is damaged", path);
    }
    *ret_lines = g_steal_pointer(&lines);
    *ret_parent = g_steal_pointer(&parent);
    return 0;
}

char *kmr_ctl_backup_store_parent(const char *store, const char *name)
{
    g_autofree char *path = g_build_filename(store, name, NULL);
    g_autofree char *parent = NULL;
    g_auto(GStrv) lines = NULL;

    QUIETLY(read_sums(path, &lines, &parent));
    return parent ? g_path_get_basename(parent) : NULL;
}

static kmr_err verify_chain(const char *directory)
{
    g_autofree char *parent = NULL;
    g_auto(GStrv) lines = NULL;

    printf("checking %s\n", directory);
    TRY(read_sums(directory, &lines, &parent));
    for (char **line = lines; *line; line++) {
        const char *file = *line + DIGEST_LENGTH + strlen("  ");
        g_autoptr(GString) sum = g_string_new("");

        TRY(add_sum(sum, directory, file));
        if (!g_str_has_prefix(sum->str, *line)) {
            return kmr_ctl_fail(-EBADMSG,
                                "%s/%s is damaged: its checksum has changed",
                                directory, file);
        }
    }
    return parent ? verify_chain(parent) : 0;
}

kmr_err kmr_ctl_backup_store_verify(const char *store, const char *name)
{
    g_autofree char *path = g_build_filename(store, name, NULL);

    return verify_chain(path);
}

/* The header tells only whether there is a backing image, and not which one. */
kmr_err kmr_ctl_backup_store_chain(const char *path, const char *target,
                                   struct kmr_ctl_chain **ret_chain,
                                   uint64_t *ret_bytes)
{
    g_autofree char *file =
        g_strdup_printf("%s/%s" KMR_CTL_BACKUP_IMAGE_SUFFIX, path, target);
    int fd = kmr_ctl_root_dir_open(path, basename(file)), err;
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain =
        kmr_ctl_chain_new(fd, file, "qcow2");
    g_autofree char *parent = NULL;
    g_auto(GStrv) lines = NULL;
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image image;

    TRY(MIN(fd, 0));
    TRY(read_sums(path, &lines, &parent));
    if ((err = kmr_image_inspect(file, "qcow2", 0, &image, why))) {
        return kmr_ctl_fail(err, "%s", why);
    }
    if (image.has_backing && !parent) {
        return kmr_ctl_fail(-EBADMSG, "%s is damaged: it names a backing image",
                            file);
    }
    if (image.has_backing &&
        (err = kmr_ctl_backup_store_chain(parent, target, &chain->backing,
                                          ret_bytes))) {
        return err;
    }
    *ret_chain = g_steal_pointer(&chain);
    *ret_bytes = image.virtual_bytes;
    return 0;
}

/* ---- Creation and removal ---- */

static void remove_matching(const char *store, const char *pattern)
{
    g_auto(GStrv) names = list_matching(store, pattern);

    for (char **name = names; *name; name++) {
        kmr_ctl_root_dir_remove(store, *name);
    }
}

void kmr_ctl_backup_store_clean(const char *store)
{
    remove_matching(store, TIME_PATTERN ".*\\" PARTIAL "$");
}

kmr_err kmr_ctl_backup_store_begin(const char *store, char **ret_path)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list_all(store);
    g_autofree char *path = NULL;
    unsigned count = g_strv_length(names);
    time_t now = time(NULL);
    g_autofree char *began = g_strdup_printf("%lld\n", (long long)now);
    struct tm tm = { 0 };
    char name[32];

    /* The names must stay in order, even if the nodes' clocks differ. */
    if (count > 0 && strptime(names[count - 1], TIME_FORMAT, &tm)) {
        now = MAX(now, timegm(&tm) + 1);
    }
    strftime(name, sizeof(name), TIME_FORMAT, gmtime_r(&now, &tm));
    /* A partitioned node may still write to its own incomplete backup. */
    path = g_strdup_printf("%s/%s-%08x" PARTIAL, store, name, g_random_int());
    TRY(check_all_formats(store, names));
    kmr_ctl_backup_store_clean(store);
    TRY(kmr_ctl_root_dir_make(store));
    TRY(kmr_ctl_root_dir_make(path));
    TRY(kmr_ctl_root_dir_write(path, FORMAT, G_STRINGIFY(FORMAT_VERSION) "\n"));
    TRY(kmr_ctl_root_dir_write(path, BEGAN, began));
    *ret_path = g_steal_pointer(&path);
    return 0;
}

static kmr_err write_sums(const char *path, const char *parent)
{
    g_auto(GStrv) files = list_matching(path, "(?!" KMR_CTL_BACKUP_DOMAIN "$)");
    g_autoptr(GString) sums = g_string_new("");
    int err = 0;

    if (parent) {
        g_autofree char *link = g_build_filename("..", parent, SUMS, NULL);

        err = add_sum(sums, path, link);
    }
    for (char **file = files; *file && !err; file++) {
        KMR_CTL_FD_AUTO int fd = kmr_ctl_root_dir_open(path, *file);

        err = fd < 0           ? fd
              : fsync(fd) != 0 ? kmr_ctl_error_file("flush", path, -errno)
                               : add_sum(sums, path, *file);
    }
    if (err) {
        return err;
    }
    TRY(add_sum(sums, path, KMR_CTL_BACKUP_DOMAIN));
    return kmr_ctl_root_dir_write(path, SUMS, sums->str);
}

kmr_err kmr_ctl_backup_store_commit(const char *path,
                                    enum kmr_ctl_backup_kind kind,
                                    const char *parent, char **ret_path)
{
    g_autofree char *store = g_path_get_dirname(path);
    g_autofree char *final =
        g_strdup_printf("%s/%.*s%s", store, TIME_LENGTH, strrchr(path, '/') + 1,
                        suffixes[kind]);

    TRY(write_sums(path, parent));
    TRY(kmr_ctl_root_dir_rename(store, basename(path), basename(final)));
    *ret_path = g_steal_pointer(&final);
    return 0;
}

/* An increment goes before its parent, so that each remaining backup works. */
static bool is_intact(const char *store, const char *name)
{
    g_autofree char *error = NULL;

    if (CATCH(&error, kmr_ctl_backup_store_verify(store, name)) != 0) {
        fprintf(stderr, "kemarictl: %s; keeping an older chain\n", error);
        return false;
    }
    return true;
}

/* A label that cannot be read now still protects its backup. */
static bool has_label(const char *store, const char *name)
{
    g_autofree char *path =
        g_build_filename(store, name, KMR_CTL_BACKUP_LABEL, NULL);

    return access(path, F_OK) == 0 || errno != ENOENT;
}

/* Without readable checksums, all back to the previous full backup stay. */
static void need_parent(GHashTable *needed, const char *store, GStrv names,
                        unsigned index)
{
    char *parent = kmr_ctl_backup_store_parent(store, names[index]);

    if (parent) {
        g_hash_table_add(needed, parent);
        return;
    }
    while (index > 0 && !kmr_ctl_backup_store_is_full(names[index])) {
        g_hash_table_add(needed, g_strdup(names[--index]));
    }
}

/* Returns what need not stay beside `keep` chains, each before its parent. */
static GStrv list_expired(const char *store, GStrv names, unsigned keep,
                          bool verify)
{
    g_autoptr(GHashTable) needed =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    g_autoptr(GStrvBuilder) expired = g_strv_builder_new();

    for (unsigned i = g_strv_length(names); i-- > 0;) {
        if (keep > 0 || g_hash_table_contains(needed, names[i]) ||
            has_label(store, names[i])) {
            need_parent(needed, store, names, i);
            keep -= keep > 0 && kmr_ctl_backup_store_is_full(names[i]) &&
                    (!verify || is_intact(store, names[i]));
        } else {
            g_strv_builder_add(expired, names[i]);
        }
    }
    return g_strv_builder_end(expired);
}

GStrv kmr_ctl_backup_store_list_expiring(const char *store, unsigned keep)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list_all(store);

    return list_expired(store, names, keep - 1, false);
}

kmr_err kmr_ctl_backup_store_prune(const char *store, unsigned keep)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list_all(store);
    g_auto(GStrv) expired = NULL;
    unsigned chains = 0;

    for (char **name = names; *name; name++) {
        chains += kmr_ctl_backup_store_is_full(*name);
    }
    if (chains <= keep) {
        return 0;
    }
    TRY(check_all_formats(store, names));
    expired = list_expired(store, names, keep, true);
    for (char **name = expired; *name; name++) {
        g_autofree char *partial = g_strconcat(*name, PARTIAL, NULL);

        printf("removing %s/%s\n", store, *name);
        TRY(kmr_ctl_root_dir_rename(store, *name, partial));
    }
    /* Another site may be writing its next backup. */
    remove_matching(store, NAME_PATTERN "\\" PARTIAL "$");
    return 0;
}
