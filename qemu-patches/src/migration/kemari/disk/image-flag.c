/*
 * Kemari: a flag on an image file that invalidates the bitmap file
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <sys/xattr.h>
#include "image-flag.h"

#define ATTRIBUTE "user.kemari.unmarked"

bool kemari_image_flag_is_supported(const char *path)
{
    return g_file_test(path, G_FILE_TEST_IS_REGULAR) &&
           (getxattr(path, ATTRIBUTE, NULL, 0) >= 0 || errno != ENOTSUP);
}

bool kemari_image_flag_set(const GPtrArray *paths, const QemuUUID *writer)
{
    bool done = false;

    for (unsigned i = 0; !done && i < paths->len; i++) {
        int fd = qemu_open(paths->pdata[i], O_RDONLY, NULL);

        if (fd >= 0) {
            done = !fsetxattr(fd, ATTRIBUTE, writer, sizeof(*writer), 0) &&
                   !fsync(fd);
            close(fd);
        }
    }
    return done;
}

bool kemari_image_flag_test(const GPtrArray *paths, const QemuUUID *writer)
{
    for (unsigned i = 0; i < paths->len; i++) {
        QemuUUID named = {};

        if (getxattr(paths->pdata[i], ATTRIBUTE, &named, sizeof(named)) < 0 ?
            errno != ENODATA : qemu_uuid_is_equal(&named, writer)) {
            return true;
        }
    }
    return false;
}
