/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Gives an image keys, which are texts that do not depend on how it is named: a
 * device's WWID or number, a file's inode, or an export's addresses and name.
 */
#include "kemarictl/disk/alias.h"

#include <limits.h>
#include <linux/magic.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>

#include "common/file.h"
#include "common/job.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"

#define LOOKUP_MS 2000u
#define LOOKUP_AFTER_HANG_MS 100u

struct lookup {
    char name[PATH_MAX];
    char result[PATH_MAX]; /* It stays equal to the name after a failure. */
};

/* The storage or the name server of another VM must not block the caller. */
static const char *look_up(const struct kmr_job_ops *ops, const char *name)
{
    static bool any_hung;
    struct kmr_job *job = kmr_job_new(ops, sizeof(struct lookup), NULL);
    struct lookup *lookup = kmr_job_data(job);

    g_strlcpy(lookup->name, name, sizeof(lookup->name));
    g_strlcpy(lookup->result, name, sizeof(lookup->result));
    kmr_job_start(job);
    bool is_done =
        kmr_job_wait(job, any_hung ? LOOKUP_AFTER_HANG_MS : LOOKUP_MS);
    const char *result = kmr_ctl_text("%s", is_done ? lookup->result : name);

    any_hung |= !is_done;
    kmr_job_free(job);
    return result;
}

/* ---- Devices ---- */

/* Returns the first line of an attribute of a device in sysfs, or "". */
static const char *attribute(const char *device, const char *name)
{
    char text[PATH_MAX];

    return kmr_file_line(text, sizeof(text), "%s/%s", device, name)
               ? kmr_ctl_text("%s", text)
               : "";
}

/* Lists the devices directly below. A partition is in its disk's directory. */
static const char **list_lower(const char *device)
{
    g_auto(GStrv) slaves = kmr_file_list("%s/slaves", device);
    const char **lower = NULL;

    if (*attribute(device, "partition")) {
        KMR_CTL_APPEND(lower, kmr_ctl_text("%s/..", device));
    }
    KMR_INFO_EACH(slave, slaves) {
        KMR_CTL_APPEND(lower, kmr_ctl_text("%s/slaves/%s", device, slave));
    }
    return lower;
}

/* A multipath device and its paths get one key, and so do their partitions. */
static const char *key_of(const char *device)
{
    const char **lower = list_lower(device);
    const char *uuid = attribute(device, "dm/uuid");
    const char *wwid = attribute(device, "device/wwid");
    /* kpartx gives a partition the UUID "partNUMBER-...". */
    const char *partition = g_str_has_prefix(uuid, "part")
                                ? uuid + strlen("part")
                                : attribute(device, "partition");

    if (lower && g_str_has_prefix(uuid, "mpath-")) {
        return key_of(lower[0]);
    }
    if (lower && *partition) {
        return kmr_ctl_text("%s partition %lu", key_of(lower[0]),
                            strtoul(partition, NULL, 10));
    }
    const char *id = *wwid ? wwid : attribute(device, "dev");

    return kmr_ctl_text("device %s", *id ? id : device);
}

/* ---- Files ---- */

/* The result is "MAJ:MIN", or for a file "MAJ:MIN INODE/[MISSING-NAME]". */
static void find_inode(void *data)
{
    struct lookup *lookup = data;
    g_autofree char *parent = g_path_get_dirname(lookup->name);
    g_autofree char *base = g_path_get_basename(lookup->name);
    struct stat status;
    bool exists = stat(lookup->name, &status) == 0;

    if (!exists && stat(parent, &status) != 0) {
        return;
    }
    if (S_ISBLK(status.st_mode)) {
        g_snprintf(lookup->result, sizeof(lookup->result), "%u:%u",
                   major(status.st_rdev), minor(status.st_rdev));
        return;
    }
    g_snprintf(lookup->result, sizeof(lookup->result), "%u:%u %ju/%s",
               major(status.st_dev), minor(status.st_dev),
               (uintmax_t)status.st_ino, exists ? "" : base);
}

static const struct kmr_job_ops inode_ops = { .run = find_inode };

static void add_within(struct kmr_ctl_alias *alias, const char *device)
{
    const char *file = attribute(device, "loop/backing_file");

    KMR_CTL_APPEND(alias->within, key_of(device));
    KMR_INFO_EACH(lower, list_lower(device)) {
        add_within(alias, lower);
    }
    if (*file) {
        KMR_CTL_APPEND(alias->within, look_up(&inode_ops, file));
    }
}

struct kmr_ctl_alias kmr_ctl_alias_of_path(const char *path)
{
    const char *found = look_up(&inode_ops, path);
    struct kmr_ctl_alias alias = {};

    if (g_str_equal(found, path)) {
        KMR_CTL_APPEND(alias.keys, found);
        return alias;
    }
    const char *device =
        kmr_ctl_text("/sys/dev/block/%.*s", (int)strcspn(found, " "), found);

    KMR_CTL_APPEND(alias.keys, strchr(found, ' ') ? found : key_of(device));
    add_within(&alias, device);
    return alias;
}

/* A volatile file's result is empty. A boot empties /tmp even on a disk. */
static void find_volatile(void *data)
{
    struct lookup *lookup = data;
    g_autofree char *parent = g_path_get_dirname(lookup->name);
    char real[PATH_MAX];
    struct statfs fs;

    if (!realpath(lookup->name, real) && !realpath(parent, real)) {
        return;
    }
    if (g_regex_match_simple("^/tmp(/|$)", real, 0, 0) ||
        (g_regex_match_simple("^/(run|dev)(/|$)", real, 0, 0) &&
         statfs(real, &fs) == 0 && fs.f_type == TMPFS_MAGIC)) {
        lookup->result[0] = '\0';
    }
}

bool kmr_ctl_alias_is_volatile(const char *path)
{
    static const struct kmr_job_ops ops = { .run = find_volatile };

    return !*look_up(&ops, path);
}

/* ---- Exports ---- */

/* The result has each address of the host, between spaces. */
static void find_addresses(void *data)
{
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    struct lookup *lookup = data;
    struct addrinfo *all = NULL;

    if (getaddrinfo(lookup->name, NULL, &hints, &all) != 0) {
        return;
    }
    for (const struct addrinfo *each = all; each; each = each->ai_next) {
        char address[NI_MAXHOST];

        if (getnameinfo(each->ai_addr, each->ai_addrlen, address,
                        sizeof(address), NULL, 0, NI_NUMERICHOST) == 0) {
            g_strlcat(lookup->result, " ", sizeof(lookup->result));
            g_strlcat(lookup->result, address, sizeof(lookup->result));
        }
    }
    freeaddrinfo(all);
}

static void read_file(void *data)
{
    struct lookup *lookup = data;

    kmr_file_read(lookup->result, sizeof(lookup->result), "%s", lookup->name);
}

/* A ceph.conf that lacks one of the monitors may be another cluster's. */
static const char *find_fsid(const xmlNode *source)
{
    static const struct kmr_job_ops ops = { .run = read_file };
    const char *file = kmr_ctl_xml_str(source, "config/@file");
    const char *text = look_up(&ops, *file ? file : KMR_CTL_DISK_CEPH_CONF);
    g_auto(GStrv) parts =
        g_regex_split_simple("(?m)^\\s*fsid\\s*=\\s*([-0-9a-f]{36})", text, 0,
                             0);

    KMR_XML_EACH(host, source, "host/@name") {
        g_autofree char *name =
            g_regex_escape_string(kmr_ctl_xml_str(host, "."), -1);

        if (!g_regex_match_simple(kmr_ctl_text("(?m)^[^#;\\n]*\\b%s\\b", name),
                                  text, 0, 0)) {
            return NULL;
        }
    }
    return g_strv_length(parts) > 1 ? kmr_ctl_text("%s", parts[1]) : NULL;
}

struct kmr_ctl_alias kmr_ctl_alias_of_export(const struct kmr_ctl_disk *image)
{
    static const struct kmr_job_ops ops = { .run = find_addresses };
    const xmlNode *source = kmr_xml_child(image->element, "source");
    const char *name = kmr_ctl_xml_str(source, "@name");
    struct kmr_ctl_alias alias = {};

    /* Any monitor leads to the image, and so does ceph.conf without one. */
    if (image->kind == KMR_CTL_DISK_RBD) {
        KMR_CTL_APPEND(alias.keys, kmr_ctl_text("rbd %s", name));
        alias.fsid = find_fsid(source);
        return alias;
    }
    KMR_XML_EACH(host, source, "host[@name]") {
        const char *port =
            kmr_ctl_xml_str(host, "@port[.!=" KMR_CTL_DISK_NBD_PORT "]");
        char **addresses =
            kmr_ctl_split(look_up(&ops, kmr_ctl_xml_str(host, "@name")), " ");

        KMR_INFO_EACH(address, addresses) {
            KMR_CTL_APPEND(alias.keys, kmr_ctl_text("export %s %s %s", address,
                                                    port, name));
        }
    }
    return alias;
}

/* ---- The comparison ---- */

static bool contains(const struct kmr_ctl_alias *whole,
                     const struct kmr_ctl_alias *part)
{
    KMR_INFO_EACH(key, whole->keys) {
        if (kmr_info_contains(part->keys, key) ||
            kmr_info_contains(part->within, key)) {
            return true;
        }
    }
    return false;
}

bool kmr_ctl_alias_overlaps(const struct kmr_ctl_alias *one,
                            const struct kmr_ctl_alias *other)
{
    if (one->fsid && other->fsid && !g_str_equal(one->fsid, other->fsid)) {
        return false;
    }
    return contains(one, other) || contains(other, one);
}
