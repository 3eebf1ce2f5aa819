/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Resolves the names of images. See alias.h. */
#include "kemarictl/disk/alias.h"

#include <limits.h>
#include <netdb.h>
#include <string.h>
#include <sys/stat.h>

#include "common/job.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"

#define LOOKUP_MS 2000u
#define LOOKUP_AFTER_HANG_MS 100u

struct lookup {
    char name[PATH_MAX];
    char result[PATH_MAX]; /* It begins as a copy of the name. */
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

/* ---- Files and devices ---- */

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
        g_snprintf(lookup->result, sizeof(lookup->result), "device %ju",
                   (uintmax_t)status.st_rdev);
        return;
    }
    g_snprintf(lookup->result, sizeof(lookup->result), "inode %ju:%ju/%s",
               (uintmax_t)status.st_dev, (uintmax_t)status.st_ino,
               exists ? "" : base);
}

const char *kmr_ctl_alias_of_path(const char *path)
{
    static const struct kmr_job_ops ops = { .run = find_inode };

    return look_up(&ops, path);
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

char **kmr_ctl_alias_of_export(const struct kmr_ctl_disk *image)
{
    static const struct kmr_job_ops ops = { .run = find_addresses };
    const char *name = kmr_ctl_xml_str(image->element, "source/@name");
    g_autoptr(GStrvBuilder) keys = g_strv_builder_new();

    /* Any monitor leads to the image, and so does ceph.conf without one. */
    if (image->kind == KMR_CTL_DISK_RBD) {
        g_strv_builder_add(keys, kmr_ctl_text("rbd %s", name));
        return g_strv_builder_end(keys);
    }
    KMR_XML_EACH(host, image->element, "source/host[@name]") {
        const char *port =
            kmr_ctl_xml_str(host, "@port[.!=" KMR_CTL_DISK_NBD_PORT "]");
        char **addresses =
            kmr_ctl_split(look_up(&ops, kmr_ctl_xml_str(host, "@name")), " ");

        for (char **address = addresses; *address; address++) {
            g_strv_builder_add(keys, kmr_ctl_text("export %s %s %s", *address,
                                                  port, name));
        }
    }
    return g_strv_builder_end(keys);
}
