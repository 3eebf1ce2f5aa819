/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes a stream's TLS key into the directory where QEMU reads it. */
#include "hypervisor/streamkey.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/vm_id.h"
#include "hypervisor/xmltree.h"

#define FILE_NAME "keys.psk"

int kmr_streamkey_find_dir(const char *rundir, const char *vm, char *ret_dir,
                           size_t size)
{
    g_autofree char *domain = kmr_vm_id_name(vm);
    char path[512];
    xmlDoc *doc;
    const xmlNode *lib_dir;
    int err = 0;

    if (snprintf(path, sizeof(path), "%s/%s.xml",
                 rundir ? rundir : "/run/libvirt/qemu",
                 domain) >= (int)sizeof(path)) {
        return -ENAMETOOLONG;
    }
    if (access(path, R_OK) < 0) {
        return -errno;
    }
    doc = kmr_xml_read_file(path);
    if (!doc) {
        return -EBADMSG;
    }
    lib_dir = kmr_xml_child(xmlDocGetRootElement(doc), "libDir");
    if (!kmr_xml_prop(lib_dir, "path", ret_dir, size) || ret_dir[0] != '/') {
        err = -EBADMSG;
    }
    xmlFreeDoc(doc);
    return err;
}

/* QEMU's user owns the directory and could plant a file or link there. So the
 * key always goes into a newly created file. */
static int write_file(int dir, const uint8_t key[KMR_STREAMKEY_BYTES])
{
    char line[sizeof("kemari:\n") + 2 * KMR_STREAMKEY_BYTES] = "kemari:";
    size_t len = strlen(line);
    struct stat owner;
    ssize_t written;
    int fd, err = 0;

    if (fstat(dir, &owner) < 0 ||
        (unlinkat(dir, FILE_NAME, 0) < 0 && errno != ENOENT)) {
        return -errno;
    }
    fd = openat(dir, FILE_NAME,
                O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0400);
    if (fd < 0) {
        return -errno;
    }
    for (unsigned i = 0; i < KMR_STREAMKEY_BYTES; i++) {
        len += (size_t)snprintf(line + len, sizeof(line) - len, "%02x", key[i]);
    }
    line[len++] = '\n';
    written = write(fd, line, len);
    if (written != (ssize_t)len) {
        err = written < 0 ? -errno : -EIO;
    } else if (fchown(fd, owner.st_uid, owner.st_gid) < 0) {
        err = -errno;
    }
    explicit_bzero(line, sizeof(line));
    close(fd);
    return err;
}

int kmr_streamkey_write(const char *directory,
                        const uint8_t key[KMR_STREAMKEY_BYTES])
{
    int dir = open(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    int err;

    if (dir < 0) {
        return -errno;
    }
    err = write_file(dir, key);
    close(dir);
    return err;
}
