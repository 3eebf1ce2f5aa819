/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Opens the images that a domain XML names; see chain.h. */
#include "kemarictl/disk/chain.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

#include "common/safepath.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/rbd_source.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"

struct kmr_ctl_chain *kmr_ctl_chain_new(int fd, const char *name,
                                        const char *format)
{
    struct kmr_ctl_chain chain = { .name = g_strdup(name),
                                   .format = g_intern_string(format),
                                   .fd = fd };

    return g_memdup2(&chain, sizeof(chain));
}

void kmr_ctl_chain_cleanup(struct kmr_ctl_chain **variable)
{
    g_autofree struct kmr_ctl_chain *chain = g_steal_pointer(variable);

    if (chain) {
        kmr_ctl_chain_cleanup(&chain->backing);
        kmr_ctl_fd_close(&chain->fd);
        g_free(chain->name);
    }
}

char *kmr_ctl_chain_location(const xmlNode *layer)
{
    const xmlNode *source = kmr_xml_child(layer, "source");
    const xmlNode *server = kmr_xml_child(source, "host");
    char name[PATH_MAX], host[256], port[8];

    if (kmr_ctl_replica_images_source_path(layer, name)) {
        return g_strdup(name);
    }
    if (!kmr_xml_prop_is(source, "protocol", "nbd") ||
        !kmr_xml_prop(server, "name", host, sizeof(host))) {
        return NULL;
    }
    name[0] = '/';
    kmr_xml_prop(source, "name", name + 1, sizeof(name) - 1);
    return g_uri_join(G_URI_FLAGS_NONE, "nbd", NULL, host,
                      kmr_xml_prop(server, "port", port, sizeof(port))
                          ? (int)g_ascii_strtoll(port, NULL, 10)
                          : -1,
                      name, NULL, NULL);
}

const char *kmr_ctl_chain_format(const xmlNode *layer)
{
    g_autofree char *format =
        kmr_xml_text(kmr_xml_find(layer, "(driver|format)/@type"));

    return format ? g_intern_string(format) : "raw";
}

static kmr_err open_local(struct kmr_ctl_chain *image)
{
    struct stat status;

    image->fd = kmr_safepath_open(image->name, O_PATH);
    if (image->fd < 0 || fstat(image->fd, &status) != 0) {
        return kmr_ctl_error_file("open", image->name,
                                  image->fd < 0 ? image->fd : -errno);
    }
    if (S_ISBLK(status.st_mode)) {
        image->kind = KMR_CTL_CHAIN_DEVICE;
    } else if (!S_ISREG(status.st_mode)) {
        return kmr_ctl_error_file("open", image->name, -ENOTBLK);
    }
    image->direct = true;
    return 0;
}

kmr_err kmr_ctl_chain_open_top(const xmlNode *layer,
                               struct kmr_ctl_chain **ret_chain)
{
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *image =
        kmr_ctl_chain_new(-1, NULL, kmr_ctl_chain_format(layer));
    int err = 0;

    if (kmr_xml_find(layer, "self::disk/source[@protocol='rbd']") &&
        strcmp(image->format, "raw") == 0) {
        image->kind = KMR_CTL_CHAIN_RBD;
        err = kmr_ctl_rbd_source(layer, &image->name, &image->fd);
    } else if (!(image->name = kmr_ctl_chain_location(layer))) {
        g_autofree char *target = kmr_xml_text(
            kmr_xml_find(layer, "ancestor-or-self::disk/target/@dev"));

        err = kmr_ctl_fail(-ENOTSUP,
                           "an image of disk %s is not a file, a block "
                           "device or an NBD export",
                           target);
    } else if (image->name[0] == '/') {
        err = open_local(image);
    } else {
        image->kind = KMR_CTL_CHAIN_NBD;
    }
    if (!err) {
        *ret_chain = g_steal_pointer(&image);
    }
    return err;
}

/* This is no defense, but the image's data would be incomplete. */
static kmr_err check_header(const struct kmr_ctl_chain *image)
{
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image found;
    int err;

    if (image->name[0] != '/' || strcmp(image->format, "qcow2") != 0) {
        return 0;
    }
    if ((err = kmr_image_inspect(image->name, "qcow2", 0, &found, why))) {
        return kmr_ctl_fail(err, "%s", why);
    }
    if (found.has_backing && !image->backing) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s names a backing image, but the XML does not; if you made "
            "this overlay, name its base in <backingStore>",
            image->name);
    }
    return 0;
}

kmr_err kmr_ctl_chain_open(const xmlNode *layer,
                           struct kmr_ctl_chain **ret_chain)
{
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain = NULL;
    int err;

    if (kmr_xml_child(layer, "source") &&
        ((err = kmr_ctl_chain_open_top(layer, &chain)) ||
         (err = kmr_ctl_chain_open(kmr_xml_child(layer, "backingStore"),
                                   &chain->backing)) ||
         (err = check_header(chain)))) {
        return err;
    }
    *ret_chain = g_steal_pointer(&chain);
    return 0;
}
