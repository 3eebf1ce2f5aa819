/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks the storage behind a disk. With shared storage, all nodes must see the
 * same image, and no write of a killed QEMU may land after a takeover (R6).
 * With replicated disks, each node needs a local image.
 *
 * Safety rule R6 is defined in docs/design/ownership.md.
 *
 * A takeover is the failover to the standby QEMU on another node. The `edits`
 * that follow each error tell the user of `kemarictl check` how to fix it.
 */
#include "kemarictl/check/parts.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "common/file.h"
#include "kemarictl/check/libvirt.h"
#include "storage/image.h"
#include "storage/shareddisk.h"
#include "storage/sharedfs.h"

#define ISCSI_DEFAULT_PORT "3260"

/* One image of a disk's backing chain. */
struct layer {
    const xmlNode *node;   /* <disk> or <backingStore> */
    const xmlNode *source; /* its <source>, or NULL */
    const xmlNode *driver; /* its <driver>, or NULL */
    const char *label;     /* name of the disk in findings */
    bool writable;         /* whether the guest writes to this image */
};

static struct layer layer_of(const xmlNode *node, const char *label,
                             bool writable)
{
    return (struct layer){
        .node = node,
        .source = kmr_xml_child(node, "source"),
        .driver = kmr_xml_child(node, "driver"),
        .label = label,
        .writable = writable,
    };
}

/* ---- Files and block devices ---- */

/*
 * `storage` describes the file system or the device, and may be "".
 *
 * The storage must suit the image:
 * - A read-only image may be local, if each node has a copy.
 * - A replicated disk should be local.
 * - Any other disk must be shared. If that is unknown, a file gets a warning,
 *   and the engine then proves it by a lock.
 */
static void check_sharing(struct kmr_check *check, const struct layer *layer,
                          const char *path, enum kmr_shared shared,
                          const char *storage)
{
    if (!layer->writable) {
        if (shared == KMR_SHARED_NO) {
            kmr_check_warning(check, layer->source, layer->label,
                              "%s is on local storage (%s)", path, storage);
            kmr_edit_manual(check->fix,
                            "make sure that every node has an identical copy");
        }
    } else if (check->replicated_disks) {
        if (shared == KMR_SHARED_YES) {
            kmr_check_warning(check, layer->source, layer->label,
                              "%s may be shared with other nodes (%s)", path,
                              storage);
            kmr_edit_manual(
                check->fix,
                "with disks=replicated, give each node a separate image");
        }
    } else if (shared == KMR_SHARED_NO) {
        kmr_check_error(
            check, layer->source, layer->label,
            "%s is on local storage (%s), which the standby cannot access",
            path, storage);
        kmr_edit_manual(check->fix,
                        "move it to shared storage (NFS, a LUN, DRBD, "
                        "NBD), or use --disks=replicated");
    } else if (shared != KMR_SHARED_YES) {
        kmr_check_warning(check, layer->source, layer->label,
                          "cannot determine whether the nodes share %s (%s)",
                          path, storage[0] ? storage : "unknown storage type");
        kmr_edit_manual(
            check->fix,
            "the VM gets a standby only on a node that has this very file");
    }
}

/* An NFS server checks the owner at each write, and not only at the open. */
static void check_nfs_owner(struct kmr_check *check, const struct layer *layer,
                            const char *path)
{
    if (kmr_image_ownership() != KMR_IMAGE_OWNER_DYNAMIC ||
        kmr_xml_find(layer->source,
                     "(seclabel | /*/seclabel)[@model='dac'][@relabel='no']")) {
        return;
    }
    kmr_check_error(check, layer->source, layer->label,
                    "when one QEMU exits, libvirt gives %s to root, and "
                    "the other loses its access",
                    path);
    kmr_edit_manual(check->fix,
                    "set dynamic_ownership = 0 in " KMR_IMAGE_QEMU_CONF
                    " on each host, restart "
                    "libvirtd, and make QEMU's user the owner of all images");
}

static void check_file(struct kmr_check *check, const struct layer *layer,
                       const char *path)
{
    struct kmr_sharedfs fs = { 0 };

    /* If the lookup fails, `fs` describes an unknown file system. */
    kmr_sharedfs_find(path, NULL, &fs);
    check_sharing(check, layer, path, fs.shared, fs.type);
    if (!layer->writable || check->replicated_disks) {
        return;
    }
    if (fs.unsafe_option) {
        kmr_check_error(check, layer->source, layer->label,
                        "%s is on an NFS mount with the option %s", path,
                        fs.unsafe_option);
        kmr_edit_manual(check->fix,
                        "mount it with the options hard and lock on each host");
    }
    if (g_str_has_prefix(fs.type, "nfs")) {
        check_nfs_owner(check, layer, path);
    } else if (fs.shared == KMR_SHARED_YES) {
        kmr_check_warning(check, layer->source, layer->label,
                          "a takeover waits until %s has released the dead "
                          "host's lock on %s",
                          fs.type, path);
        kmr_edit_manual(check->fix,
                        "test a power cut, or use --disks=replicated");
    }
}

/* A pair replicates a discard as a write of zeroes, if that is cheap. */
static void check_discard(struct kmr_check *check, const struct layer *layer,
                          const char *path)
{
    struct stat device;
    char limit[24];

    if (kmr_xml_prop_is(layer->driver, "discard", "unmap") &&
        !kmr_xml_prop_is(layer->driver, "type", "qcow2") &&
        stat(path, &device) == 0 &&
        kmr_file_line(limit, sizeof(limit),
                      "/sys/dev/block/%u:%u/queue/write_zeroes_max_bytes",
                      major(device.st_rdev), minor(device.st_rdev)) &&
        strcmp(limit, "0") == 0) {
        kmr_check_warning(check, layer->driver, layer->label,
                          "the guest's discards are ignored, because %s "
                          "cannot zero blocks without writing them",
                          path);
        kmr_edit_manual(
            check->fix,
            "if it is a thin volume, leave room for its full size in the pool");
    }
}

static void check_block_device(struct kmr_check *check,
                               const struct layer *layer, const char *path)
{
    struct kmr_shareddisk device = { 0 };

    kmr_shareddisk_find(path, NULL, &device);
    if (!layer->writable || check->replicated_disks ||
        device.shared == KMR_SHARED_NO) {
        check_sharing(check, layer, path, device.shared, device.what);
    } else if (!kmr_shareddisk_is_identifiable(&device)) {
        kmr_check_error(check, layer->source, layer->label,
                        "%s has no WWID or serial number, so nothing "
                        "proves that the nodes share it",
                        path);
        kmr_edit_manual(check->fix, "%s", kmr_shareddisk_id_advice(&device));
    }
    if (layer->writable && check->replicated_disks) {
        check_discard(check, layer, path);
    }
}

void kmr_check_disk_source_encrypted(struct kmr_check *check,
                                     const xmlNode *node, const char *label)
{
    kmr_check_error(check, node, label,
                    "encrypted images are not supported (encryption in "
                    "the guest or below the image is)");
    kmr_edit_manual(check->fix, "decrypt the image with `qemu-img convert`");
    if (kmr_xml_is(node, "encryption")) {
        kmr_edit_remove(check->fix);
    }
}

static void reject_data_file(struct kmr_check *check, const xmlNode *node,
                             const char *label)
{
    kmr_check_error(
        check, node, label,
        "a qcow2 image with an external data file is not supported");
    kmr_edit_manual(check->fix,
                    "convert it to a single file with `qemu-img convert`");
    if (kmr_xml_is(node, "dataStore")) {
        kmr_edit_remove(check->fix);
    }
}

static void check_qcow2_features(struct kmr_check *check,
                                 const struct layer *layer, const char *path,
                                 const struct kmr_qcow2 *header)
{
    if (header->data_file) {
        reject_data_file(check, layer->driver, layer->label);
    }
    /* An <encryption> element has been reported already. */
    if (header->encrypted && !kmr_xml_child(layer->node, "encryption") &&
        !kmr_xml_child(layer->source, "encryption")) {
        kmr_check_disk_source_encrypted(check, layer->driver, layer->label);
    }
    if (header->lazy_refcounts && !check->replicated_disks) {
        kmr_check_error(check, layer->driver, layer->label,
                        "with lazy refcounts, a takeover would have to "
                        "check the whole image");
        kmr_edit_manual(check->fix,
                        "run `qemu-img amend -o lazy_refcounts=off %s`", path);
    }
    if (header->bitmaps) {
        kmr_check_error(check, layer->driver, layer->label,
                        "the image has persistent dirty bitmaps, which "
                        "the old primary could write after a takeover");
        kmr_edit_manual(check->fix, "list them with `qemu-img info %s`", path);
        kmr_edit_manual(check->fix,
                        "delete them with `qemu-img bitmap --remove`");
    }
}

/* Compares the image's header with the format that the XML declares. */
static void check_header(struct kmr_check *check, const struct layer *layer,
                         const char *path)
{
    bool declared_qcow2 = kmr_xml_prop_is(layer->driver, "type", "qcow2");
    struct kmr_qcow2 header = { 0 };
    int err = kmr_image_qcow2_header(path, &header);

    if (err == -EBADMSG && declared_qcow2) {
        kmr_check_error(check, layer->driver, layer->label,
                        "%s is not a qcow2 image", path);
        kmr_edit_set_attribute(check->fix, "type", "raw");
    } else if (err == 0 && !declared_qcow2) {
        kmr_check_warning(check, layer->driver ? layer->driver : layer->node,
                          layer->label,
                          "%s is a qcow2 image, but is not declared as one",
                          path);
        kmr_edit_manual(check->fix, "set type='qcow2' in <driver>");
    } else if (err == 0) {
        check_qcow2_features(check, layer, path, &header);
    }
}

/*
 * Checks that a local image exists and is of the declared type (file or block
 * device), and then checks its storage and its header.
 */
static void check_path(struct kmr_check *check, const struct layer *layer)
{
    bool is_file = !kmr_xml_prop_is(layer->node, "type", "block");
    struct statx status;
    const char *path =
        kmr_check_attr(layer->source, is_file ? "file" : "dev", "");

    if (!path[0]) {
        return; /* The drive is empty. */
    }
    /* That means another file here than in QEMU. The guard refuses it. */
    if (!g_path_is_absolute(path)) {
        kmr_check_warning(check, layer->source, layer->label,
                          "%s is not an absolute path", path);
        kmr_edit_manual(check->fix, "give the whole path");
        return;
    }
    if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_TYPE, &status) < 0) {
        kmr_check_warning(check, layer->source, layer->label,
                          "cannot access %s: %s", path, strerror(errno));
        kmr_edit_manual(check->fix, "provide the image on every node");
    } else if (S_ISBLK(status.stx_mode) && is_file) {
        kmr_check_error(check, layer->node, layer->label,
                        "%s is a block device, but the XML declares "
                        "type='file'",
                        path);
        kmr_edit_set_attribute(check->fix, "type", "block");
        kmr_edit_set_child(check->fix, "<source dev='%s'/>", path);
    } else if (S_ISREG(status.stx_mode) && !is_file) {
        kmr_check_error(check, layer->node, layer->label,
                        "%s is a regular file, but the XML declares "
                        "type='block'",
                        path);
        kmr_edit_set_attribute(check->fix, "type", "file");
        kmr_edit_set_child(check->fix, "<source file='%s'/>", path);
    } else {
        if (is_file) {
            check_file(check, layer, path);
        } else {
            check_block_device(check, layer, path);
        }
        if (layer->writable) {
            check_header(check, layer, path);
        }
    }
}

/* ---- Network disks ---- */

static bool is_localhost(const xmlNode *host)
{
    const char *name = kmr_check_attr(host, "name", "localhost");

    return strcmp(name, "localhost") == 0 || strcmp(name, "::1") == 0 ||
           g_str_has_prefix(name, "127.");
}

static void check_nbd(struct kmr_check *check, const xmlNode *source,
                      const char *label)
{
    const xmlNode *host = kmr_xml_child(source, "host");

    if (kmr_xml_prop_is(source, "tls", "yes")) {
        kmr_check_error(
            check, source, label,
            "with NBD over TLS, a write can be sent after QEMU has exited");
        kmr_edit_remove_attribute(check->fix, "tls");
        kmr_edit_manual(check->fix, "use a dedicated storage network");
    }
    if (kmr_xml_child(source, "reconnect")) {
        kmr_check_error(
            check, source, label,
            "an NBD client that reconnects can write after a takeover");
        kmr_edit_remove_child(check->fix, "reconnect");
    }
    if (is_localhost(host)) {
        kmr_check_error(check, host ? host : source, label,
                        "a local NBD address refers to a different "
                        "server or tunnel on each node");
        kmr_edit_manual(check->fix,
                        "use a server address that all nodes can reach");
    }
}

/* QEMU checks the rest when it starts, because only it has the Ceph key. */
static void check_rbd(struct kmr_check *check, const struct layer *layer)
{
    const xmlNode *shareable = kmr_xml_child(layer->node, "shareable");

    if (layer->writable && shareable) {
        kmr_check_error(check, shareable, layer->label,
                        "fencing allows only one writer of an RBD "
                        "image");
        kmr_edit_manual(check->fix,
                        "remove <shareable/> if no other VM uses it");
    }
    if (layer->writable && kmr_xml_prop_is(layer->driver, "type", "qcow2")) {
        kmr_check_error(check, layer->driver, layer->label,
                        "QEMU reads qcow2 metadata before it has "
                        "fenced the RBD image's last writer");
        kmr_edit_manual(check->fix,
                        "convert it with `qemu-img convert -O raw`");
    }
}

/* Adds the edits that use udev's path for the LUN `name` ("IQN/LUN"). */
static void use_host_iscsi(json_t *edits, const xmlNode *source,
                           const char *name)
{
    const xmlNode *host = kmr_xml_child(source, "host");
    const char *slash = strchr(name, '/');
    g_autofree char *iqn = g_strndup(name, strcspn(name, "/"));
    const char *server = kmr_check_attr(host, "name", "");
    const char *port = kmr_check_attr(host, "port", ISCSI_DEFAULT_PORT);

    kmr_edit_manual(edits,
                    "log in to the target on every node with `iscsiadm`");
    kmr_edit_set_attribute(edits, "type", "block");
    kmr_edit_set_child(edits,
                       "<source dev='/dev/disk/by-path/"
                       "ip-%s:%s-iscsi-%s-lun-%s'/>",
                       server, port, iqn, slash ? slash + 1 : "0");
}

/* QEMU may use only NBD and RBD itself. The hosts must attach other storage. */
static void reject_protocol(struct kmr_check *check, const struct layer *layer,
                            const char *protocol)
{
    const char *name = kmr_check_attr(layer->source, "name", "");

    kmr_check_error(check, layer->node, layer->label,
                    "protocol='%s' is not supported", protocol);
    if (strcmp(protocol, "iscsi") == 0) {
        use_host_iscsi(check->fix, layer->source, name);
    } else {
        const char *slash = strrchr(name, '/');

        kmr_edit_manual(check->fix,
                        "put the image in a shared directory such as /mnt/vm");
        kmr_edit_set_attribute(check->fix, "type", "file");
        kmr_edit_set_child(check->fix, "<source file='/mnt/vm/%s'/>",
                           slash ? slash + 1 : name);
    }
    if (kmr_xml_child(layer->node, "auth")) {
        kmr_edit_remove_child(check->fix, "auth");
    }
}

static void check_network_disk(struct kmr_check *check,
                               const struct layer *layer)
{
    const char *protocol = kmr_check_attr(layer->source, "protocol", "");

    if (check->replicated_disks && layer->writable) {
        kmr_check_error(check, layer->node, layer->label,
                        "a network disk cannot be replicated");
        kmr_edit_manual(
            check->fix,
            "copy it to a local file or block device with `qemu-img convert`");
    } else if (strcmp(protocol, "nbd") == 0) {
        check_nbd(check, layer->source, layer->label);
    } else if (strcmp(protocol, "rbd") == 0) {
        check_rbd(check, layer);
    } else {
        reject_protocol(check, layer, protocol);
    }
}

/* ---- The <source> element and the backing chain ---- */

static void reject_volume(struct kmr_check *check, const struct layer *layer)
{
    const char *path = NULL;
    const char *pool = kmr_check_attr(layer->source, "pool", "");
    const char *volume = kmr_check_attr(layer->source, "volume", "");

    kmr_check_error(check, layer->node, layer->label,
                    "the storage pool '%s' may differ between the nodes", pool);
    /* Without a declared format, libvirt may take that of the volume. */
    if (kmr_xml_find(layer->driver, "@type")) {
        path = kmr_check_libvirt_volume_path(check, pool, volume);
    }
    if (path) {
        bool block = g_str_has_prefix(path, "/dev/");

        kmr_edit_set_attribute(check->fix, "type", block ? "block" : "file");
        kmr_edit_set_child(check->fix, "<source %s='%s'/>",
                           block ? "dev" : "file", path);
        return;
    }
    kmr_edit_manual(check->fix,
                    "use type='file' or 'block' with the path that `virsh "
                    "vol-path --pool %s %s` prints",
                    pool, volume);
}

static void check_children(struct kmr_check *check, const xmlNode *source,
                           const char *label)
{
    static const char *const supported[] = {
        "address",   "auth",     "host",   "index",    "privateData",
        "reconnect", "seclabel", "config", "snapshot", NULL,
    };

    KMR_XML_EACH(n, source, "*") {
        if (kmr_xml_is(n, "dataStore")) {
            reject_data_file(check, n, label);
        } else if (kmr_xml_is(n, "encryption")) {
            kmr_check_disk_source_encrypted(check, n, label);
        } else if (kmr_xml_is(n, "slices")) {
            /* Without the element, the guest would write outside its slice. */
            kmr_check_error(check, n, label,
                            "<slices> is not tested with Kemari");
            kmr_edit_manual(check->fix,
                            "copy the slice to an image of its own");
        } else if (!kmr_check_is_one_of(n, supported)) {
            kmr_check_error(
                check, n, label, "<%s> %s", (const char *)n->name,
                kmr_xml_is(n, "reservations")
                    ? "binds the guest's SCSI reservations to this host"
                    : "is not tested with Kemari");
            kmr_edit_remove(check->fix);
        }
    }
}

/* A backing image is read-only, and must be identical on all nodes. */
static void check_backing_store(struct kmr_check *check, const xmlNode *node,
                                const char *label)
{
    struct layer layer = layer_of(node, label, false);
    const char *protocol = kmr_check_attr(layer.source, "protocol", NULL);
    const char *format =
        kmr_check_attr(kmr_xml_child(node, "format"), "type", "raw");

    if (strcmp(format, "raw") != 0 && strcmp(format, "qcow2") != 0) {
        kmr_check_error(check, node, label,
                        "a backing image in %s format is not supported",
                        format);
        kmr_edit_manual(check->fix,
                        "convert it with `qemu-img convert -O qcow2`");
    }
    if (!protocol) {
        check_path(check, &layer);
    } else if (strcmp(protocol, "nbd") != 0 && strcmp(protocol, "rbd") != 0) {
        reject_protocol(check, &layer, protocol);
    }
}

void kmr_check_disk_source(struct kmr_check *check, const xmlNode *disk,
                           const char *label, bool writable)
{
    struct layer layer = layer_of(disk, label, writable);
    const char *type = kmr_check_attr(disk, "type", "file");

    check_children(check, layer.source, label);
    if (strcmp(type, "file") == 0 || strcmp(type, "block") == 0) {
        check_path(check, &layer);
    } else if (strcmp(type, "network") == 0) {
        check_network_disk(check, &layer);
    } else if (strcmp(type, "volume") == 0) {
        reject_volume(check, &layer);
    } else {
        kmr_check_error(check, disk, label,
                        "type='%s' bypasses QEMU's block layer, or is "
                        "not tested with Kemari",
                        type);
        kmr_edit_manual(check->fix, "use type='file', 'block' or 'network'");
    }
    for (const xmlNode *n = kmr_xml_child(disk, "backingStore"); n;
         n = kmr_xml_child(n, "backingStore")) {
        check_backing_store(check, n, label);
    }
}
