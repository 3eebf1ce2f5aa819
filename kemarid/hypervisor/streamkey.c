/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes a stream's TLS key into the folder where QEMU reads it. */
#include "hypervisor/streamkey.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <libxml/parser.h>

#include "hypervisor/xmltree.h"

#define FILE_NAME "keys.psk"

static int find_folder(const char *rundir, const char *domain, char *ret_dir,
                       size_t size)
{
    char path[512];
    xmlDoc *doc;
    const xmlNode *folder;
    int err = 0;

    if (snprintf(path, sizeof(path), "%s/%s.xml",
                 rundir ? rundir : "/run/libvirt/qemu",
                 domain) >= (int)sizeof(path)) {
        return -ENAMETOOLONG;
    }
    if (access(path, R_OK) < 0) {
        return -errno;
    }
    doc =
        xmlReadFile(path, NULL,
                    XML_PARSE_NONET | XML_PARSE_NOERROR | XML_PARSE_NOWARNING);
    if (!doc) {
        return -EBADMSG;
    }
    folder = kmr_xml_child(xmlDocGetRootElement(doc), "libDir");
    if (!kmr_xml_prop(folder, "path", ret_dir, size) || ret_dir[0] != '/') {
        err = -EBADMSG;
    }
    xmlFreeDoc(doc);
    return err;
}

/* The folder's owner is QEMU's user, who may put there what he likes: an old
 * file is not written to, and a link not followed. */
static int write_file(int dir, const uint8_t *key)
{
    char line[sizeof("kemari:\n") + 2 * KMR_STREAMKEY_BYTES] = "kemari:";
    size_t len = strlen(line);
    struct stat owner;
    int fd, err = 0;

    for (unsigned i = 0; i < KMR_STREAMKEY_BYTES; i++) {
        len += (size_t)snprintf(line + len, sizeof(line) - len, "%02x", key[i]);
    }
    line[len++] = '\n';
    if (fstat(dir, &owner) < 0 ||
        (unlinkat(dir, FILE_NAME, 0) < 0 && errno != ENOENT)) {
        return -errno;
    }
    fd = openat(dir, FILE_NAME,
                O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0400);
    if (fd < 0) {
        return -errno;
    }
    if (write(fd, line, len) != (ssize_t)len) {
        err = errno ? -errno : -EIO;
    } else if (fchown(fd, owner.st_uid, owner.st_gid) < 0) {
        err = -errno;
    }
    explicit_bzero(line, sizeof(line));
    close(fd);
    return err;
}

int kmr_streamkey_write(const char *rundir, const char *domain,
                        const uint8_t *key, char *ret_dir, size_t size)
{
    int err = find_folder(rundir, domain, ret_dir, size);
    int dir;

    if (err) {
        return err;
    }
    dir = open(ret_dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (dir < 0) {
        return -errno;
    }
    err = write_file(dir, key);
    close(dir);
    return err;
}
