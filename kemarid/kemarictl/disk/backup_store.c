/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names, creates and removes the backups of a VM; see backup_store.h. */
#include "kemarictl/disk/backup_store.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/loop.h"
#include "kemarictl/disk/backup_sums.h"
#include "kemarictl/util/cleanup.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"
#include "storage/filepoll.h"
#include "storage/image.h"

#define TIME_FORMAT "%Y%m%dT%H%M%SZ"
#define TIME_LENGTH 16
#define PARTIAL ".partial"
#define BEGAN "began"     /* The time in a name can be too late. */
#define DAMAGED "damaged" /* in a store, with the reason */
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
    return list_matching(store, KMR_CTL_BACKUP_TIME_PATTERN "-(full|inc)\\z");
}

GStrv kmr_ctl_backup_store_list_all(const char *store)
{
    return list_matching(store, KMR_CTL_BACKUP_NAME_PATTERN "\\z");
}

bool kmr_ctl_backup_store_has(const char *store, const char *name)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list_all(store);

    return g_strv_contains((const char *const *)names, name);
}

bool kmr_ctl_backup_store_is_name(const char *text)
{
    return matches(KMR_CTL_BACKUP_NAME_PATTERN "\\z", text);
}

/* The file may have been saved by an editor. */
char *kmr_ctl_backup_store_label(const char *store, const char *name)
{
    g_autofree char *text =
        QUIETLY(kmr_ctl_root_dir_read(kmr_ctl_text("%s/%s", store, name),
                                      KMR_CTL_BACKUP_LABEL));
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
    g_autofree char *text = QUIETLY(
        kmr_ctl_root_dir_read(kmr_ctl_text("%s/%s", store, name), BEGAN));

    return text ? (time_t)MIN(g_ascii_strtoull(text, NULL, 10), G_MAXUINT32)
                : 0;
}

/* A backup of an unknown format may depend on any other one in its store. */
static kmr_err check_all_formats(const char *store, GStrv names)
{
    for (char **name = names; *name; name++) {
        TRY(kmr_ctl_backup_sums_check_format(
            kmr_ctl_text("%s/%s", store, *name)));
    }
    return 0;
}

kmr_err kmr_ctl_backup_store_domain(const char *path,
                                    struct kmr_ctl_domain **ret_domain)
{
    TRY(kmr_ctl_backup_sums_check_format(path));
    g_autofree char *xml = kmr_ctl_root_dir_read(path, KMR_CTL_BACKUP_DOMAIN);

    return xml ? kmr_ctl_domain_parse(xml, path, ret_domain) : -EBADMSG;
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

bool kmr_ctl_backup_store_is_foreign(const char *store, const char *uuid)
{
    g_autofree char *newest = kmr_ctl_backup_store_newest(store);
    struct kmr_ctl_domain *saved = NULL;

    if (newest) {
        QUIETLY(
            kmr_ctl_backup_store_domain(kmr_ctl_text("%s/%s", store, newest),
                                        &saved));
    }
    return saved && strcmp(saved->uuid, uuid) != 0;
}

/* ---- Chains ---- */

char *kmr_ctl_backup_store_parent(const char *store, const char *name)
{
    g_autofree char *path = g_build_filename(store, name, NULL);
    g_autofree char *parent = NULL;

    QUIETLY(kmr_ctl_backup_sums_parent(path, &parent));
    return parent ? g_path_get_basename(parent) : NULL;
}

kmr_err kmr_ctl_backup_store_verify(const char *store, const char *name,
                                    bool quick)
{
    return kmr_ctl_backup_sums_verify(kmr_ctl_text("%s/%s", store, name),
                                      quick);
}

/* A store may be read-only or full, and then gets no backup either. */
kmr_err kmr_ctl_backup_store_note_damage(const char *store, kmr_err err)
{
    if (!err) {
        return 0;
    }
    const char *reason = kmr_ctl_text("%s", kmr_ctl_last_error());

    QUIETLY(kmr_ctl_root_dir_write(store, DAMAGED, reason));
    return kmr_ctl_fail(err, "%s", reason);
}

bool kmr_ctl_backup_store_has_damage(const char *store)
{
    g_autofree char *reason = QUIETLY(kmr_ctl_root_dir_read(store, DAMAGED));

    return reason;
}

void kmr_ctl_backup_store_forget_damage(const char *store)
{
    kmr_ctl_root_dir_remove(store, DAMAGED);
}

/* The header tells only whether there is a backing image, and not which one. */
kmr_err kmr_ctl_backup_store_chain(const char *path, const char *target,
                                   struct kmr_ctl_chain **ret_chain,
                                   uint64_t *ret_bytes)
{
    const char *file =
        kmr_ctl_text("%s/%s" KMR_CTL_BACKUP_IMAGE_SUFFIX, path, target);
    int fd = kmr_ctl_root_dir_open(path, basename(file));
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain =
        kmr_ctl_chain_new(fd, file, "qcow2");
    g_autofree char *parent = NULL;
    struct kmr_image image;

    TRY(MIN(fd, 0));
    TRY(kmr_ctl_backup_sums_parent(path, &parent));
    TRY(kmr_ctl_chain_inspect(file, "qcow2", 0, &image));
    if (image.has_backing && !parent) {
        return kmr_ctl_fail(-EBADMSG, "%s is damaged: it names a backing image",
                            file);
    }
    if (image.has_backing) {
        TRY(kmr_ctl_backup_store_chain(parent, target, &chain->backing,
                                       ret_bytes));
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
    remove_matching(store, KMR_CTL_BACKUP_TIME_PATTERN ".*\\" PARTIAL "$");
}

kmr_err kmr_ctl_backup_store_begin(const char *store, char **ret_path)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list_all(store);
    g_autofree char *path = NULL;
    unsigned count = g_strv_length(names);
    time_t began = time(NULL), named = began;
    struct tm tm = { 0 };
    char name[32];

    /* The names must stay in order, even if the nodes' clocks differ. */
    if (count > 0 && strptime(names[count - 1], TIME_FORMAT, &tm)) {
        named = MAX(began, timegm(&tm) + 1);
    }
    strftime(name, sizeof(name), TIME_FORMAT, gmtime_r(&named, &tm));
    /* A partitioned node may still write to its own incomplete backup. */
    path = g_strdup_printf("%s/%s-%08x" PARTIAL, store, name, g_random_int());
    TRY(check_all_formats(store, names));
    kmr_ctl_backup_store_clean(store);
    TRY(kmr_ctl_root_dir_make(store));
    TRY(kmr_ctl_root_dir_make(path));
    TRY(kmr_ctl_backup_sums_write_format(path));
    TRY(kmr_ctl_root_dir_write(path, BEGAN,
                               kmr_ctl_text("%lld\n", (long long)began)));
    *ret_path = g_steal_pointer(&path);
    return 0;
}

kmr_err kmr_ctl_backup_store_commit(const char *path,
                                    enum kmr_ctl_backup_kind kind,
                                    const char *parent, char **ret_path)
{
    g_autofree char *store = g_path_get_dirname(path);
    g_autofree char *final =
        g_strdup_printf("%s/%.*s%s", store, TIME_LENGTH, strrchr(path, '/') + 1,
                        suffixes[kind]);

    TRY(kmr_ctl_backup_sums_write(path, parent));
    TRY(kmr_ctl_root_dir_rename(store, basename(path), basename(final)));
    *ret_path = g_steal_pointer(&final);
    return 0;
}

static bool is_intact(const char *store, const char *name)
{
    if (kmr_ctl_backup_store_verify(store, name, false) != 0) {
        fprintf(stderr, "kemarictl: %s; keeping an older chain\n",
                kmr_ctl_last_error());
        return false;
    }
    return true;
}

/* A label that cannot be read now still protects its backup. */
static bool has_label(const char *store, const char *name)
{
    const char *path = kmr_ctl_text("%s/%s/" KMR_CTL_BACKUP_LABEL, store, name);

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

/*
 * Returns what need not stay beside `keep` chains. An increment goes before its
 * parent, so that each remaining backup works.
 */
static GStrv list_expired(const char *store, GStrv names, unsigned keep,
                          bool verify)
{
    g_autoptr(GHashTable) needed =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    g_autoptr(GStrvBuilder) expired = g_strv_builder_new();
    /* This may have been made without reading its chain. */
    g_autofree char *newest = kmr_ctl_backup_store_newest(store);

    for (unsigned i = g_strv_length(names); i-- > 0;) {
        if (keep > 0 || g_hash_table_contains(needed, names[i]) ||
            has_label(store, names[i])) {
            need_parent(needed, store, names, i);
            if (keep > 0 && kmr_ctl_backup_store_is_full(names[i])) {
                if (!verify || is_intact(store, newest ? newest : names[i])) {
                    keep--;
                } else if (newest) {
                    (void)kmr_ctl_backup_store_note_damage(store, -EBADMSG);
                }
                g_clear_pointer(&newest, g_free);
            }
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
    g_auto(GStrv) most = NULL, expired = NULL;
    unsigned chains = 0;

    for (char **name = names; *name; name++) {
        chains += kmr_ctl_backup_store_is_full(*name);
    }
    if (chains <= keep) {
        return 0;
    }
    TRY(check_all_formats(store, names));
    /* Labels can keep surplus chains for good, which must not cost a read. */
    most = list_expired(store, names, keep, false);
    expired = list_expired(store, names, keep, most[0] != NULL);
    for (char **name = expired; *name; name++) {
        printf("removing %s/%s\n", store, *name);
        TRY(kmr_ctl_root_dir_rename(store, *name,
                                    kmr_ctl_text("%s" PARTIAL, *name)));
    }
    /* Another site may be writing its next backup. */
    remove_matching(store, KMR_CTL_BACKUP_NAME_PATTERN "\\" PARTIAL "$");
    return 0;
}
