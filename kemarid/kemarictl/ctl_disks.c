/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * `own-disks`: kemarid asks whether a QEMU may use this node's images.
 *
 * The label /var/lib/kemari/VM.copy names the images that are this node's copy
 * of the VM's disks. Only these are booted. Only these, or empty ones, are
 * overwritten.
 *
 * `same-disks`: kemarid asks again when the QEMU has opened them.
 *
 * `assume-empty` names images in /run/kemari/VM.empty. They count as empty
 * if the search for data runs out of time.
 */
#include "ctl.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "core/disks.h"
#include "core/text.h"
#include "io/domxml_disks.h"
#include "io/file.h"
#include "io/image.h"
#include "io/statefile.h"
#include "io/xmltree.h"

#define FOLDER KMR_LOCALSTATEDIR "/lib/kemari"
/* Holes are skipped. A device has none, and reading all of it takes hours. */
#define SCAN_MS 5000u
#define BLANK "booted-empty=yes\n"
#define ASSUMED KMR_CTL_RUN_DIR "/%s.empty"

/* What an image still needs of its file system. */
struct growth {
    dev_t device;
    uint64_t bytes;
};

struct check {
    const char *vm;
    enum kmr_use use;
    const char *room; /* what the primary's images take: kmr_domxml_room() */
    GArray *growths;  /* struct growth, of each image so far */
    char *old;        /* the label; "": there is none */
    GString *label;   /* the new one */
    char *assumed;    /* the images that the operator calls empty */
    bool any_known;   /* an image of the old label, with data */
    bool any_new;
    bool any_data;
};

G_GNUC_PRINTF(1, 2) static bool refuse(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fputc('\n', stderr);
    return false;
}

static bool refuse_boot(const struct check *check, const char *what,
                        const char *why)
{
    return refuse("%s %s; on the node with the right data: kemarictl "
                  "force-boot %s",
                  what, why, check->vm);
}

/* A file keeps it when it is renamed. For g_free(); NULL: see errno. */
static char *identify(const char *path)
{
    struct kmr_shareddisk device;
    struct statx status = { 0 };

    if (kmr_shareddisk_find(path, NULL, &device) == 0) {
        return g_strdup_printf("device %s", device.id[0] ? device.id : path);
    }
    if (statx(AT_FDCWD, path, 0, STATX_INO | STATX_BTIME, &status) != 0) {
        return NULL;
    }
    return g_strdup_printf("file %llu %lld.%u",
                           (unsigned long long)status.stx_ino,
                           (long long)status.stx_btime.tv_sec,
                           status.stx_btime.tv_nsec);
}

/* Returns what all images on that file system need. */
static uint64_t add_growth(GArray *growths, struct growth growth)
{
    uint64_t sum = 0;

    g_array_append_val(growths, growth);
    for (unsigned i = 0; i < growths->len; i++) {
        const struct growth *one = &g_array_index(growths, struct growth, i);

        sum += one->device == growth.device ? one->bytes : 0;
    }
    return sum;
}

/* A copy that ends half-way would spoil an old image for nothing. */
static bool has_room(struct check *check, const char *target, const char *path)
{
    g_autofree char *key = g_strdup_printf(",%s=", target);
    const char *at = check->room ? strstr(check->room, key) : NULL;
    uint64_t bytes = at ? strtoull(at + strlen(key), NULL, 10) : 0;
    uint64_t needed, left;
    struct stat image;
    struct statvfs fs;

    if (stat(path, &image) != 0 || !S_ISREG(image.st_mode) ||
        statvfs(path, &fs) != 0) {
        return true;
    }
    bytes -= MIN(bytes, (uint64_t)image.st_blocks * 512);
    needed = add_growth(check->growths, (struct growth){ image.st_dev, bytes });
    left = (uint64_t)fs.f_bavail * fs.f_frsize;
    return needed <= left ||
           refuse("disk %s: no room for %s: it needs %" PRIu64 " MiB more, and "
                  "%" PRIu64 " MiB are free",
                  target, path, (needed >> 20) + 1, left >> 20);
}

struct image {
    char target[64], path[PATH_MAX], format[16];
};

/* Returns the image's identity, for g_free(). NULL: it was said why. */
static char *find_image(const xmlNode *disk, enum kmr_use use,
                        struct image *ret)
{
    const xmlNode *source = kmr_xml_child(disk, "source");
    char *id;

    kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", ret->target,
                 sizeof(ret->target));
    if ((!kmr_xml_prop(source, "file", ret->path, sizeof(ret->path)) &&
         !kmr_xml_prop(source, "dev", ret->path, sizeof(ret->path))) ||
        ret->path[0] != '/' || kmr_xml_child(disk, "shareable")) {
        refuse("disk %s: with disks=own it has to be a file or a block "
               "device of this node alone",
               ret->target);
        return NULL;
    }
    if (!kmr_xml_prop(kmr_xml_child(disk, "driver"), "type", ret->format,
                      sizeof(ret->format))) {
        strcpy(ret->format, "raw");
    }
    id = identify(ret->path);
    if (!id) {
        refuse("disk %s: %s: %s%s", ret->target, ret->path, strerror(errno),
               use == KMR_USE_STANDBY
                   ? "; make an empty image of the primary's size "
                     "there: qemu-img create"
                   : "");
    }
    return id;
}

/* `list`: lines TARGET=ID. */
static bool is_listed(const char *list, const char *target, const char *id)
{
    char listed[PATH_MAX + 16];

    return kmr_statefile_get(list, target, listed, sizeof(listed)) &&
           strcmp(listed, id) == 0;
}

static bool check_disk(struct check *check, const xmlNode *disk)
{
    struct image image;
    const char *target = image.target, *path = image.path;
    g_autofree char *id = find_image(disk, check->use, &image);
    g_autofree char *data = NULL;
    char before[PATH_MAX + 16];
    bool labelled, same, known, empty;
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image found;

    if (!id) {
        return false;
    }
    labelled = kmr_statefile_get(check->old, target, before, sizeof(before));
    same = labelled && strcmp(before, id) == 0;
    if (kmr_image_inspect(path, image.format, SCAN_MS, &found, why) != 0) {
        return refuse("disk %s: %s", target, why);
    }
    if (found.in_use) {
        return refuse("disk %s: another process is using %s", target, path);
    }
    if (found.data == KMR_IMAGE_UNKNOWN && check->use == KMR_USE_STANDBY &&
        !same && !is_listed(check->assumed, target, id)) {
        return refuse("disk %s: %s is too large to search for data; if nobody "
                      "needs what is on it: kemarictl assume-empty FILE.xml",
                      target, path);
    }
    empty = found.data != KMR_IMAGE_DATA;
    data = g_strdup_printf("\ndata.%s=yes\n", target);
    /* qemu-img create keeps the inode */
    known = same && !(empty && strstr(check->old, data));
    if (check->use == KMR_USE_STANDBY && !known && !empty) {
        return refuse("disk %s: %s has data that Kemari did not put there; if "
                      "no node needs it, make an empty image there",
                      target, path);
    }
    if (!has_room(check, target, path)) {
        return false;
    }
    if (check->use == KMR_USE_CURRENT && labelled && !known) {
        return refuse_boot(check, path, "is not the image that the VM had");
    }
    check->any_known |= known && !empty;
    check->any_new |= !known;
    check->any_data |= !empty;
    g_string_append_printf(check->label, "%s=%s\npath.%s=%s%s", target, id,
                           target, path, empty ? "\n" : data);
    return true;
}

static bool check_disks(struct check *check, const struct kmr_domxml *dom)
{
    for (const xmlNode *disk = kmr_domxml_writable(dom, NULL); disk;
         disk = kmr_domxml_writable(dom, disk)) {
        if (!check_disk(check, disk)) {
            return false;
        }
    }
    if (check->use == KMR_USE_CURRENT && check->label->len > 0 &&
        !check->any_known) {
        return refuse_boot(check, "this node's disks",
                           "are empty, or not known as the VM's");
    }
    if (check->use == KMR_USE_STANDBY || check->label->len == 0 ||
        check->any_data) {
        return true;
    }
    /* Only an installation begins with empty disks. It may be repeated. */
    g_string_append(check->label, BLANK);
    return check->use == KMR_USE_FIRST || strstr(check->old, BLANK) ||
           refuse_boot(check, "this node's disks",
                       "are empty, and would replace all other copies");
}

/* The engine trusts its marks for as long as the copy keeps its id. */
static bool write_label(struct check *check, const char *name, char *ret_copy)
{
    g_autofree char *fresh = g_uuid_string_random();
    int err = 0;

    if (check->any_new || !check->any_known ||
        !kmr_statefile_get(check->old, "copy", ret_copy, KMR_UUID_MAX) ||
        !kmr_text_is_uuid(ret_copy)) {
        strcpy(ret_copy, fresh);
    }
    g_string_append_printf(check->label, "copy=%s\n", ret_copy);
    if (strcmp(check->label->str, check->old) != 0) {
        err = kmr_file_replace(FOLDER, name, check->label->str);
    }
    return err == 0 || refuse(FOLDER "/%s: %s", name, strerror(-err));
}

/* For g_free(); "": there is none. */
static char *read_text(const char *path)
{
    char *text;

    return g_file_get_contents(path, &text, NULL, NULL) ? text : g_strdup("");
}

static char *read_label(const char *vm)
{
    g_autofree char *path = g_strdup_printf(FOLDER "/%s.copy", vm);

    return read_text(path);
}

/* `ret_copy` NULL: only a try, which changes nothing. */
static bool use_copy(const struct kmr_domxml *dom, enum kmr_use use,
                     const char *room, char *ret_copy)
{
    const char *vm = kmr_domxml_name(dom);
    g_autofree char *name = g_strdup_printf("%s.copy", vm);
    g_autofree char *old = read_label(vm);
    g_autofree char *assumed_path = g_strdup_printf(ASSUMED, vm);
    g_autofree char *assumed = read_text(assumed_path);
    g_autoptr(GString) label = g_string_new("");
    g_autoptr(GArray) growths =
        g_array_new(false, false, sizeof(struct growth));
    struct check check = { .vm = vm,
                           .use = use,
                           .room = room,
                           .growths = growths,
                           .old = old,
                           .label = label,
                           .assumed = assumed };

    if (use == KMR_USE_FIRST && old[0]) {
        /* The new record calls this copy current. Without its label the next
         * boot is refused, too. */
        if (ret_copy) {
            kmr_file_replace(FOLDER, name, "");
        }
        return refuse_boot(&check, vm,
                           "had own disks before, and no record says which "
                           "are the newest");
    }
    if (!check_disks(&check, dom) ||
        (ret_copy && !write_label(&check, name, ret_copy))) {
        return false;
    }
    if (ret_copy) {
        unlink(assumed_path); /* the label names them now */
    }
    return true;
}

int kmr_ctl_own_disks(const char *path, const char *use_text, const char *room,
                      bool only_try)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    char copy[KMR_UUID_MAX];
    enum kmr_use use = 0;
    bool good;

    while (strcmp(kmr_use_text(use), use_text) != 0) {
        if (++use == KMR_USE_COUNT) {
            refuse("own-disks: unknown use %s", use_text);
            return KMR_CTL_USAGE;
        }
    }
    if (kmr_domxml_read_file(path, &dom, &error) != 0) {
        refuse("%s", error.text);
        return KMR_CTL_FAILED;
    }
    good = use_copy(dom, use, room, only_try ? NULL : copy);
    if (good && !only_try) {
        puts(copy);
    }
    if (good) {
        xmlDocDump(stdout, kmr_domxml_doc(dom));
    }
    kmr_domxml_free(dom);
    return good ? KMR_CTL_DONE : KMR_CTL_FAILED;
}

int kmr_ctl_same_disks(const char *vm)
{
    g_autofree char *label = read_label(vm);
    g_auto(GStrv) lines = g_strsplit(label, "\n", -1);

    for (char **line = lines; *line; line++) {
        char *target, *path = strchr(*line, '=');
        g_autofree char *id = NULL;

        if (!g_str_has_prefix(*line, "path.") || !path) {
            continue;
        }
        target = *line + strlen("path.");
        *path++ = '\0';
        id = identify(path);
        if (!id || !is_listed(label, target, id)) {
            refuse("disk %s: %s was replaced while QEMU started", target, path);
            return KMR_CTL_FAILED;
        }
    }
    return KMR_CTL_DONE;
}

static bool assume_empty(const struct kmr_domxml *dom)
{
    const char *vm = kmr_domxml_name(dom);
    g_autofree char *path = g_strdup_printf(ASSUMED, vm);
    g_autoptr(GString) list = g_string_new("");
    g_autoptr(GString) said = g_string_new("");
    g_autoptr(GError) error = NULL;

    for (const xmlNode *disk = kmr_domxml_writable(dom, NULL); disk;
         disk = kmr_domxml_writable(dom, disk)) {
        struct image image;
        g_autofree char *id = find_image(disk, KMR_USE_STANDBY, &image);

        if (!id) {
            return false;
        }
        g_string_append_printf(list, "%s=%s\n", image.target, id);
        g_string_append_printf(
            said, "%s may overwrite %s, unless data is found in it\n", vm,
            image.path);
    }
    if (!g_file_set_contents(path, list->str, -1, &error)) {
        return refuse("%s", error->message);
    }
    fputs(said->str, stdout);
    return true;
}

int kmr_ctl_assume_empty(const char *path)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    bool good;

    if (kmr_domxml_read_file(path, &dom, &error) != 0) {
        refuse("%s", error.text);
        return KMR_CTL_FAILED;
    }
    good = assume_empty(dom);
    kmr_domxml_free(dom);
    return good ? KMR_CTL_DONE : KMR_CTL_FAILED;
}

void kmr_ctl_warn_of_label(const char *vm)
{
    g_autofree char *label = read_label(vm);

    if (label[0]) {
        printf("  %s had own disks before, and the newest of "
               "those would replace these.\n"
               "  To keep these: kemarictl force-boot %s\n",
               vm, vm);
    }
}

static void tell_time(const char *what, const char *words, int64_t seconds)
{
    g_autoptr(GDateTime) time = g_date_time_new_from_unix_local(seconds);
    g_autofree char *when = time ? g_date_time_format(time, "%F %T") : NULL;

    if (when) {
        fprintf(stderr, "%s %s %s.\n", what, words, when);
    }
}

void kmr_ctl_tell_age(const char *vm)
{
    g_autofree char *label = read_label(vm);
    g_auto(GStrv) lines = g_strsplit(label, "\n", -1);
    char noted[32];

    if (kmr_file_line(noted, sizeof(noted), FOLDER "/%s.current", vm)) {
        tell_time("This node's disks", "were last known to be current at",
                  strtoll(noted, NULL, 10));
    }
    for (char **line = lines; *line; line++) {
        const char *path = strchr(*line, '/');
        struct stat status;

        if (g_str_has_prefix(*line, "path.") && path &&
            stat(path, &status) == 0 && S_ISREG(status.st_mode)) {
            tell_time(path, "has nothing that is newer than", status.st_mtime);
        }
    }
}
