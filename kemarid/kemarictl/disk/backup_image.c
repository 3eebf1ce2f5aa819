/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes an image of a backup, and finds its digests; see backup_image.h. */
#include "kemarictl/disk/backup_image.h"

#include <errno.h>
#include <fcntl.h>

#include "common/safepath.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/backup_sums.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/scratch.h"

#define LIST_SUFFIX ".digests"

kmr_err kmr_ctl_backup_image_digests(const char *path, const char *target,
                                     struct kmr_ctl_digest_list **ret_list)
{
    const char *name = kmr_ctl_text("%s" LIST_SUFFIX, target);
    KMR_CTL_DIGEST_LIST_AUTO struct kmr_ctl_digest_list *list = NULL;
    g_autofree char *parent = NULL;

    TRY(kmr_ctl_backup_sums_verify_file(path, name, &parent));
    int fd = kmr_ctl_root_dir_open(path, name);

    TRY(fd < 0 ? fd : kmr_ctl_digest_list_open(fd, &list));
    if (list->has_backing && !parent) {
        return kmr_ctl_fail(-EBADMSG, "%s/%s is damaged", path, name);
    }
    if (list->has_backing) {
        TRY(kmr_ctl_backup_image_digests(parent, target, &list->backing));
    }
    *ret_list = g_steal_pointer(&list);
    return 0;
}

/* With a writable descriptor, even our exit would wait for a hung server. */
static kmr_err create_file(const char *path, const char *name)
{
    KMR_CTL_FD_AUTO int fd = kmr_ctl_root_dir_create(path, name);

    TRY(MIN(fd, 0));
    int handle = kmr_safepath_reopen(fd, O_PATH);

    return handle < 0 ? kmr_ctl_error_file("open", name, handle) : handle;
}

static kmr_err copy_with_list(const struct kmr_ctl_backup_image *image,
                              const struct kmr_ctl_copy_end *source,
                              const struct kmr_ctl_chain *chain,
                              struct kmr_ctl_copy *copy)
{
    const char *name = kmr_ctl_text("%s" LIST_SUFFIX, image->target);
    KMR_CTL_FD_AUTO int fd = create_file(image->path, name);

    TRY(MIN(fd, 0));
    copy->writer =
        kmr_ctl_digest_list_begin(fd, kmr_ctl_text("%s/%s", image->path, name),
                                  image->bytes, image->backing);
    TRY(kmr_ctl_disk_copy_with(source, chain, copy));
    return kmr_ctl_digest_list_flush(copy->writer);
}

kmr_err kmr_ctl_backup_image_write(const struct kmr_ctl_backup_image *image,
                                   const struct kmr_ctl_copy_end *source,
                                   struct kmr_ctl_copy *copy)
{
    const char *name =
        kmr_ctl_text("%s" KMR_CTL_BACKUP_IMAGE_SUFFIX, image->target);
    g_autofree char *file = g_build_filename(image->path, name, NULL);
    g_autofree char *link = NULL;
    KMR_CTL_FD_AUTO int fd = create_file(image->path, name);
    KMR_CTL_DIGEST_LIST_AUTO struct kmr_ctl_digest_list *known = NULL;
    struct kmr_ctl_chain top = { .name = file, .format = "qcow2", .fd = fd };
    struct kmr_ctl_chain below;
    bool has_list = true;

    TRY(MIN(fd, 0));
    if (image->backing) {
        /* With a relative name in the header, the store can be moved. */
        link = g_build_filename(image->parent, name, NULL);
        below = *image->backing;
        below.name = link;
        top.backing = &below;
    }
    if (image->backing &&
        !(image->is_remote && kmr_ctl_disk_copy_has_bitmap(source))) {
        g_autofree char *parent =
            g_canonicalize_filename(image->parent, image->path);

        /* If the parent has no list, it is read, and this image gets none. */
        has_list = QUIETLY(kmr_ctl_backup_image_digests(parent, image->target,
                                                        &known)) == 0;
    }
    TRY(kmr_ctl_image_tool_create(&top, image->bytes));
    copy->known = known;
    return has_list ? copy_with_list(image, source, &top, copy)
                    : kmr_ctl_disk_copy_with(source, &top, copy);
}
