/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Opens the images that a domain XML names; see chain.h. */
#include "kemarictl/disk/chain.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "common/safepath.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/rbd_source.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"
#include "storage/image.h"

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

const char *kmr_ctl_chain_location(const struct kmr_ctl_disk *layer)
{
    const xmlNode *source = kmr_xml_child(layer->element, "source");
    const char *host = kmr_ctl_xml_str(source, "host[1]/@name");
    const char *port = kmr_ctl_xml_str(source, "host[1]/@port");
    const char *export = kmr_ctl_xml_str(source, "@name");

    if (layer->path && g_path_is_absolute(layer->path)) {
        return layer->path;
    }
    if (layer->kind != KMR_CTL_DISK_NBD || !*host) {
        return NULL;
    }
    return kmr_ctl_keep(g_uri_join(G_URI_FLAGS_NONE, "nbd", NULL, host,
                                   *port ? (int)g_ascii_strtoll(port, NULL, 10)
                                         : -1,
                                   kmr_ctl_text("/%s", export), NULL, NULL),
                        g_free);
}

kmr_err kmr_ctl_chain_inspect(const char *path, const char *format,
                              uint32_t scan_ms, struct kmr_image *ret_image)
{
    char why[KMR_IMAGE_WHY_MAX];
    int err = kmr_image_inspect(path, format, scan_ms, ret_image, why);

    return err ? kmr_ctl_fail(err, "%s", why) : 0;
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

kmr_err kmr_ctl_chain_open_top(const struct kmr_ctl_disk *layer,
                               struct kmr_ctl_chain **ret_chain)
{
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *image =
        kmr_ctl_chain_new(-1, kmr_ctl_chain_location(layer), layer->format);

    if (layer->kind == KMR_CTL_DISK_RBD && kmr_xml_is(layer->element, "disk") &&
        strcmp(layer->format, "raw") == 0) {
        image->kind = KMR_CTL_CHAIN_RBD;
        TRY(kmr_ctl_rbd_source(layer->element, &image->name, &image->fd));
    } else if (!image->name) {
        return kmr_ctl_fail(-ENOTSUP,
                            "an image of disk %s is not a file, a block "
                            "device or an NBD export",
                            layer->target);
    } else if (layer->kind == KMR_CTL_DISK_NBD) {
        image->kind = KMR_CTL_CHAIN_NBD;
    } else {
        TRY(open_local(image));
    }
    *ret_chain = g_steal_pointer(&image);
    return 0;
}

/* This is no defense, but the image's data would be incomplete. */
static kmr_err check_header(const struct kmr_ctl_chain *image)
{
    struct kmr_image found;

    if (image->name[0] != '/' || strcmp(image->format, "qcow2") != 0) {
        return 0;
    }
    TRY(kmr_ctl_chain_inspect(image->name, "qcow2", 0, &found));
    if (found.has_backing && !image->backing) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s names a backing image, but the XML does not; if you made "
            "this overlay, name its base in <backingStore>",
            image->name);
    }
    return 0;
}

kmr_err kmr_ctl_chain_open(const struct kmr_ctl_disk *layer,
                           struct kmr_ctl_chain **ret_chain)
{
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain = NULL;

    if (layer && kmr_xml_child(layer->element, "source")) {
        TRY(kmr_ctl_chain_open_top(layer, &chain));
        TRY(kmr_ctl_chain_open(layer->backing, &chain->backing));
        TRY(check_header(chain));
    }
    *ret_chain = g_steal_pointer(&chain);
    return 0;
}
