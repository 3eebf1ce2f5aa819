/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a disk lies on: does QEMU reach it in a way that can be protected, and
 * is it the same for every node? */
#include "kemarictl/check/context.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "storage/image.h"
#include "storage/shareddisk.h"
#include "storage/sharedfs.h"

/* ---- on this node, or on all ---- */

static void say_place(struct kmr_check *check, const xmlNode *source,
                      const char *name, bool writable, const char *path,
                      enum kmr_shared shared, const char *what)
{
    if (check->own_disks && writable) {
        if (shared == KMR_SHARED_YES) {
            kmr_check_say(check, false, source, name,
                          "other nodes may have %s, too (%s): with disks=own "
                          "each node needs another image",
                          path, what);
        }
        return;
    }
    if (shared == KMR_SHARED_YES) {
        return;
    }
    if (!writable) {
        if (shared == KMR_SHARED_NO) {
            kmr_check_say(check, false, source, name,
                          "%s is this node's own (%s): every node needs it, "
                          "with the same content",
                          path, what);
        }
    } else if (shared == KMR_SHARED_NO) {
        kmr_check_say(check, true, source, name,
                      "%s is this node's own (%s), and a takeover would go on "
                      "with another disk: move it to storage that the nodes "
                      "share (NFS, a LUN, DRBD, NBD), or give each "
                      "node its own (--disks=own)",
                      path, what);
    } else {
        kmr_check_say(check, false, source, name,
                      "whether the nodes share %s can't be told (%s): it has "
                      "to be the same disk on each",
                      path, what[0] ? what : "of no known kind");
    }
}

static void check_file(struct kmr_check *check, const xmlNode *disk,
                       const xmlNode *source, const char *name, bool writable,
                       const char *path)
{
    const xmlNode *driver = kmr_xml_child(disk, "driver");
    struct kmr_sharedfs fs = { 0 };

    kmr_sharedfs_find(path, NULL, &fs); /* else it is not known */
    say_place(check, source, name, writable, path, fs.shared, fs.type);
    if (writable && fs.late_writes &&
        kmr_xml_prop_is(driver, "io", "threads")) {
        kmr_check_say(check, true, driver, name,
                      "with io='threads' on %s a write of a QEMU that was "
                      "killed may come after those of who took over: say "
                      "io='native'",
                      fs.type);
    }
}

void kmr_check_encryption(struct kmr_check *check, const xmlNode *node,
                          const char *name)
{
    bool named = kmr_xml_is(node, "encryption");

    kmr_check_say(check, true, node, name,
                  "an encrypted image can't be protected, so encrypt in the "
                  "guest, or what the image lies on: convert it with `qemu-img "
                  "convert` to one that is not%s",
                  named ? ", and remove it" : "");
}

static void say_data_file(struct kmr_check *check, const xmlNode *node,
                          const char *name)
{
    bool named = kmr_xml_is(node, "dataStore");

    kmr_check_say(check, true, node, name,
                  "a qcow2 image with its data in another file can't be "
                  "protected: convert it with `qemu-img convert` to one "
                  "without%s",
                  named ? ", and remove it" : "");
}

/* What the image says of itself, and its domain does not. */
static void check_image(struct kmr_check *check, const xmlNode *disk,
                        const char *name, const char *path)
{
    const xmlNode *driver = kmr_xml_child(disk, "driver");
    bool said = kmr_xml_prop_is(driver, "type", "qcow2");
    struct kmr_qcow2 image = { 0 };
    int err = kmr_image_qcow2_header(path, &image);

    if (err == -EBADMSG && said) {
        kmr_check_say(check, true, driver, name,
                      "%s is no qcow2 image: say type='raw'", path);
    } else if (err == 0 && !said) {
        kmr_check_say(check, false, driver ? driver : disk, name,
                      "%s is a qcow2 image, and the guest would find its "
                      "tables on its disk: say type='qcow2' in <driver>",
                      path);
    }
    if (err < 0 || !said) {
        return;
    }
    if (image.data_file) {
        say_data_file(check, driver, name);
    }
    if (image.encrypted && !kmr_xml_child(disk, "encryption") &&
        !kmr_xml_child(kmr_xml_child(disk, "source"), "encryption")) {
        kmr_check_encryption(check, driver, name);
    }
    if (image.lazy_refcounts && !check->own_disks) {
        kmr_check_say(check, true, driver, name,
                      "with lazy refcounts all of the image would be checked "
                      "before a takeover: `qemu-img amend -o "
                      "lazy_refcounts=off %s`",
                      path);
    }
    if (image.bitmaps) {
        kmr_check_say(check, true, driver, name,
                      "the image has bitmaps (of backups), which are stored "
                      "when it is closed, perhaps after a takeover: `qemu-img "
                      "info %s` names them, `qemu-img bitmap --remove` ends "
                      "them",
                      path);
    }
}

static void check_path(struct kmr_check *check, const xmlNode *disk,
                       const xmlNode *source, const char *name, bool writable)
{
    bool is_file = !kmr_xml_prop_is(disk, "type", "block");
    const char *attr = is_file ? "file" : "dev";
    struct kmr_shareddisk device = { 0 };
    struct statx status;
    char path[PATH_MAX];

    if (!kmr_xml_prop(source, attr, path, sizeof(path)) || !path[0]) {
        return; /* an empty drive */
    }
    if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_TYPE, &status) < 0) {
        kmr_check_say(check, false, source, name,
                      "%s: %s: it has to be on every node, and the same%s",
                      path, strerror(errno),
                      kmr_xml_prop_is(kmr_xml_child(disk, "driver"), "io",
                                      "threads")
                          ? "; if that is NFS, say io='native'"
                          : "");
    } else if (S_ISBLK(status.stx_mode) && is_file) {
        kmr_check_say(check, true, disk, name,
                      "%s is a block device: say type='block', write <source "
                      "dev='%s'/>",
                      path, path);
    } else if (S_ISREG(status.stx_mode) && !is_file) {
        kmr_check_say(check, true, disk, name,
                      "%s is a file: say type='file', write <source "
                      "file='%s'/>",
                      path, path);
    } else {
        if (is_file) {
            check_file(check, disk, source, name, writable, path);
        } else {
            kmr_shareddisk_find(path, NULL, &device);
            say_place(check, source, name, writable, path, device.shared,
                      device.what);
        }
        if (writable) {
            check_image(check, disk, name, path);
        }
    }
}

/* ---- by network ---- */

static bool is_this_host(const xmlNode *host)
{
    char name[KMR_CHECK_VALUE_MAX];

    return !kmr_xml_prop(host, "name", name, sizeof(name)) ||
           strcmp(name, "localhost") == 0 || strcmp(name, "::1") == 0 ||
           strncmp(name, "127.", strlen("127.")) == 0;
}

static void check_nbd(struct kmr_check *check, const xmlNode *source,
                      const char *name)
{
    const xmlNode *host = kmr_xml_child(source, "host");

    if (kmr_xml_prop_is(source, "tls", "yes")) {
        kmr_check_say(check, true, source, name,
                      "with TLS a write may be sent after QEMU has ended: "
                      "remove tls=, and give storage a network of its own");
    }
    if (kmr_xml_child(source, "reconnect")) {
        kmr_check_say(check, true, source, name,
                      "a connection that is made anew may write after a "
                      "takeover: remove <reconnect>");
    }
    if (is_this_host(host)) {
        kmr_check_say(check, true, host ? host : source, name,
                      "an NBD server on this host, or behind a tunnel, is "
                      "another one on each node: name the server by the "
                      "address that all nodes reach");
    }
}

/* IQN and number of a LUN, as udev names it. */
static void say_iscsi(struct kmr_check *check, const xmlNode *disk,
                      const char *name, const char *image, const char *auth)
{
    const xmlNode *host = kmr_xml_child(kmr_xml_child(disk, "source"), "host");
    char server[KMR_CHECK_VALUE_MAX], port[16];
    size_t len = strcspn(image, "/");

    kmr_xml_prop(host, "name", server, sizeof(server));
    if (!kmr_xml_prop(host, "port", port, sizeof(port))) {
        snprintf(port, sizeof(port), "3260");
    }
    kmr_check_say(check, true, disk, name,
                  "protocol='iscsi' can't be protected, but a LUN of the nodes "
                  "can: log in on them (`iscsiadm`), say type='block', write "
                  "<source dev='/dev/disk/by-path/ip-%s:%s-iscsi-%.*s-lun-%s'/>"
                  "%s",
                  server, port, (int)len, image,
                  image[len] ? image + len + 1 : "0", auth);
}

/* What to do with a protocol that QEMU would speak itself: the node can. */
static void say_protocol(struct kmr_check *check, const xmlNode *disk,
                         const char *name, const char *protocol)
{
    const char *auth = kmr_xml_child(disk, "auth") ? ", remove <auth>" : "";
    char image[KMR_CHECK_VALUE_MAX];
    const char *file;

    kmr_xml_prop(kmr_xml_child(disk, "source"), "name", image, sizeof(image));
    if (strcmp(protocol, "rbd") == 0) {
        kmr_check_say(check, true, disk, name,
                      "protocol='rbd' can't be protected, but a device of the "
                      "nodes can: map it on them (`rbd map %s`), say "
                      "type='block', write <source dev='/dev/rbd/%s'/>%s",
                      image, image, auth);
    } else if (strcmp(protocol, "iscsi") == 0) {
        say_iscsi(check, disk, name, image, auth);
    } else {
        file = strrchr(image, '/');
        kmr_check_say(check, true, disk, name,
                      "protocol='%s' is none that Kemari's emulator has: put "
                      "the image where all nodes have it, as /mnt/vm, say "
                      "type='file', write <source file='/mnt/vm/%s'/>%s",
                      protocol, file ? file + 1 : image, auth);
    }
}

/* ---- all of it ---- */

/* What a <source> may have in it. */
static const char *const parts[] = { "address", "auth",        "host",
                                     "index",   "privateData", "reconnect",
                                     "seclabel" };

static void check_parts(struct kmr_check *check, const xmlNode *source,
                        const char *name)
{
    for (const xmlNode *n = source ? source->children : NULL; n; n = n->next) {
        bool known = n->type != XML_ELEMENT_NODE;

        for (size_t i = 0; i < G_N_ELEMENTS(parts); i++) {
            known |= kmr_xml_is(n, parts[i]);
        }
        if (kmr_xml_is(n, "dataStore")) {
            kmr_check_say(check, true, n, name,
                          "a qcow2 image with its data in another file can't "
                          "be protected: convert it with `qemu-img convert` to "
                          "one without, and remove <dataStore>");
        } else if (kmr_xml_is(n, "encryption")) {
            kmr_check_encryption(check, n, name);
        } else if (!known) {
            kmr_check_say(check, true, n, name,
                          "<%s> belongs to this host, or was not tried with "
                          "Kemari: remove it",
                          (const char *)n->name);
        }
    }
}

/* The images below an image: read only, the same on every node. */
static void check_chain(struct kmr_check *check, const xmlNode *above,
                        const char *name)
{
    const xmlNode *below = kmr_xml_child(above, "backingStore");
    const xmlNode *source = kmr_xml_child(below, "source");
    char format[KMR_CHECK_VALUE_MAX], protocol[KMR_CHECK_VALUE_MAX];

    if (!below) {
        return;
    }
    if (kmr_xml_prop(kmr_xml_child(below, "format"), "type", format,
                     sizeof(format)) &&
        strcmp(format, "raw") != 0 && strcmp(format, "qcow2") != 0) {
        kmr_check_say(check, true, below, name,
                      "a backing image of format %s can't be protected: "
                      "convert it with `qemu-img convert` to qcow2",
                      format);
    }
    if (kmr_xml_prop(source, "protocol", protocol, sizeof(protocol))) {
        if (strcmp(protocol, "nbd") != 0) {
            say_protocol(check, below, name, protocol);
        }
    } else {
        check_path(check, below, source, name, false);
    }
    check_chain(check, below, name);
}

void kmr_check_source(struct kmr_check *check, const xmlNode *disk,
                      const char *name, bool writable)
{
    const xmlNode *source = kmr_xml_child(disk, "source");
    char type[KMR_CHECK_VALUE_MAX], protocol[KMR_CHECK_VALUE_MAX];

    if (!kmr_xml_prop(disk, "type", type, sizeof(type))) {
        snprintf(type, sizeof(type), "file"); /* as libvirt takes it */
    }
    kmr_xml_prop(source, "protocol", protocol, sizeof(protocol));
    check_parts(check, source, name);
    if (strcmp(type, "file") == 0 || strcmp(type, "block") == 0) {
        check_path(check, disk, source, name, writable);
    } else if (strcmp(type, "network") == 0 && check->own_disks && writable) {
        kmr_check_say(check, true, disk, name,
                      "with disks=own a disk is a file or a block device of "
                      "each node: convert it with `qemu-img convert` to one");
    } else if (strcmp(type, "network") == 0 && strcmp(protocol, "nbd") == 0) {
        check_nbd(check, source, name);
    } else if (strcmp(type, "network") == 0) {
        say_protocol(check, disk, name, protocol);
    } else if (strcmp(type, "volume") == 0) {
        char pool[KMR_CHECK_VALUE_MAX], volume[KMR_CHECK_VALUE_MAX];

        kmr_xml_prop(source, "pool", pool, sizeof(pool));
        kmr_xml_prop(source, "volume", volume, sizeof(volume));
        kmr_check_say(check, true, disk, name,
                      "another node's pool '%s' may be another one: name the "
                      "path that `virsh vol-path --pool %s %s` prints, with "
                      "type='file' or 'block'",
                      pool, pool, volume);
    } else {
        kmr_check_say(check, true, disk, name,
                      "type='%s' goes past QEMU's block layer, or was not "
                      "tried: use type='file', 'block' or 'network'",
                      type);
    }
    check_chain(check, disk, name);
}
