/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks that this node can host a VM, and creates the empty images of its
 * replica. `kemarictl check` only warns of a missing file or bridge, because it
 * may run on a node that only votes. On a host, these are errors.
 */
#include "kemarictl/define/provision_node.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <glib.h>

#include "common/safepath.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/define/check.h"
#include "kemarictl/define/provision_lvm.h"
#include "kemarictl/define/references.h"
#include "kemarictl/disk/disk.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"

#define SCAN_TIMEOUT_MS 5000u

struct task {
    const json_t *request;
    const char *node;
    bool is_source; /* This node has the VM's data. */
    json_t *errors, *actions, *missing;
    json_t *claimed; /* the bytes that the disks so far need, by file system */
};

/* An image is this node's file or block device for one replicated disk. */
struct image {
    char target[64], path[PATH_MAX], format[16];
    const xmlNode *base;   /* its <backingStore>, or NULL */
    long long bytes, room; /* see provision_node.h */
};

G_GNUC_PRINTF(2, 3) static void add(json_t *list, const char *format, ...)
{
    g_autofree char *text = NULL, *valid = NULL;
    va_list args;

    va_start(args, format);
    text = g_strdup_vprintf(format, args);
    va_end(args);
    valid = g_utf8_make_valid(text, -1);
    json_array_append_new(list, json_string(valid));
}

static bool has_flag(const struct task *task, const char *name)
{
    return json_is_true(json_object_get(task->request, name));
}

/* ---- The domain ---- */

/* Returns true if `virsh ARGS` prints `name` on a line of its own. */
static bool libvirt_lists(struct task *task, const char *const *args,
                          const char *name)
{
    g_autofree char *error = NULL;
    int found = CATCH(&error, kmr_ctl_program_virsh_lists(args, name));

    if (found < 0) {
        add(task->errors, "%s", error);
    }
    return found > 0;
}

static void list_missing(struct task *task, const struct kmr_domxml *dom)
{
    const xmlNode *root = xmlDocGetRootElement(kmr_domxml_doc(dom)), *name;

    for (int i = 1;
         (name = kmr_xml_findf(root, KMR_CTL_READ_ONLY_FILES "[%d]", i)); i++) {
        g_autofree char *path = kmr_xml_text(name);

        if (path && access(path, F_OK) != 0 && errno == ENOENT) {
            json_object_set_new(task->missing, path, json_true());
        }
    }
}

static void require_file(struct task *task, const char *path)
{
    if (path && !json_object_get(task->missing, path) &&
        access(path, F_OK) != 0) {
        add(task->errors, "cannot access %s: %s; provide it on this node", path,
            strerror(errno));
    }
}

/* Requires each image of the disk that Kemari does not replicate. */
static void check_disk(struct task *task, const xmlNode *disk)
{
    bool replicated =
        has_flag(task, "replicated") && kmr_domxml_is_writable(disk);
    char path[PATH_MAX];

    /* kemarid creates this file at the first boot. */
    if (kmr_domxml_tpm_is_image(disk) && kmr_xml_find(disk, "source/@file")) {
        return;
    }
    for (const xmlNode *n = replicated ? kmr_xml_child(disk, "backingStore")
                                       : disk;
         kmr_ctl_replica_images_source_path(n, path);
         n = kmr_xml_child(n, "backingStore")) {
        require_file(task, path);
    }
}

static void check_domain(struct task *task, const struct kmr_domxml *dom)
{
    static const char *const boot_files[] = { "kernel", "initrd" };
    const xmlNode *root = xmlDocGetRootElement(kmr_domxml_doc(dom));
    const xmlNode *devices = kmr_xml_child(root, "devices");
    const char *vm = kmr_domxml_name(dom);
    g_autoptr(GPtrArray) findings =
        kmr_ctl_check_collect_text(kmr_ctl_json_str(task->request, "xml"),
                                   has_flag(task, "replicated"));

    for (unsigned i = 0; i < findings->len; i++) {
        const struct kmr_finding *finding = findings->pdata[i];
        g_autofree char *text = kmr_finding_text(finding);

        if (finding->error) {
            add(task->errors, "%s: %s", finding->label, text);
        }
    }
    for (size_t i = 0; i < G_N_ELEMENTS(boot_files); i++) {
        g_autofree char *path = kmr_xml_text(
            kmr_xml_child(kmr_xml_child(root, "os"), boot_files[i]));

        require_file(task, path);
    }
    for (const xmlNode *n = devices ? devices->children : NULL; n;
         n = n->next) {
        if (kmr_xml_is(n, "disk")) {
            check_disk(task, n);
        }
    }
    kmr_ctl_references_check_here(root, NULL, task->errors);
    /* Autostart or a managed save would run that domain on the VM's disks. */
    if (has_flag(task, "new") && !task->is_source &&
        libvirt_lists(task, KMR_ARGV("list", "--all", "--name"), vm)) {
        add(task->errors,
            "libvirt also has a domain %s here; undefine or rename it",
            kmr_domxml_domain_name(dom));
    }
}

/* ---- The replica ---- */

/* Claims the image's room on the file system of `path`. */
static void check_room(struct task *task, const struct image *image,
                       const char *path)
{
    g_autofree char *key = NULL;
    long long needed, available;
    struct stat status;
    struct statvfs fs;

    if (stat(path, &status) != 0 || statvfs(path, &fs) != 0) {
        add(task->errors, "disk %s: cannot access %s: %s", image->target, path,
            strerror(errno));
        return;
    }
    key = g_strdup_printf("%ju", (uintmax_t)status.st_dev);
    needed = kmr_ctl_json_int(task->claimed, key) + image->room;
    /* A preallocated image already has its room. */
    if (S_ISREG(status.st_mode) && !has_flag(task, "grow")) {
        needed -= MIN(image->room, (long long)status.st_blocks * 512);
    }
    available = (long long)(fs.f_bavail * fs.f_frsize);
    json_object_set_new(task->claimed, key, json_integer(needed));
    if (needed > available) {
        add(task->errors,
            "disk %s: not enough space for %s: it needs %lld MiB, and %lld MiB "
            "are free",
            image->target, image->path, (needed >> 20) + 1, available >> 20);
    }
}

/* Returns the image with the name of its base. It takes over `fd`. */
static struct kmr_ctl_chain *chain_of(const struct image *image, int fd)
{
    struct kmr_ctl_chain *chain =
        kmr_ctl_chain_new(fd, image->path, image->format);
    const struct kmr_ctl_disk *base = kmr_ctl_disk_read((xmlNode *)image->base);

    if (base->path && g_path_is_absolute(base->path)) {
        chain->backing = kmr_ctl_chain_new(-1, base->path, base->format);
    }
    return chain;
}

/*
 * Creates the image in the open `directory`. It gets its name only when it is
 * complete, and never replaces a file. Returns an error to g_free(), or NULL.
 */
static char *create_in(int directory, const struct image *image)
{
    g_autofree char *name = g_path_get_basename(image->path);
    g_autofree char *draft = g_strdup_printf(".%s.kemari-new", name);
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain = NULL;
    char *error = NULL;
    int fd;

    fd = kmr_image_create_file(directory, draft);
    if (fd < 0) {
        return g_strdup(strerror(errno));
    }
    chain = chain_of(image, fd);
    if (CATCH(&error,
              kmr_ctl_image_tool_create(chain, (uint64_t)image->bytes)) == 0 &&
        (fsync(fd) != 0 || linkat(directory, draft, directory, name, 0) != 0)) {
        error = g_strdup(strerror(errno));
    }
    unlinkat(directory, draft, 0);
    return error || fsync(directory) == 0 ? error : g_strdup(strerror(errno));
}

static void provide_file(struct task *task, const struct image *image)
{
    g_autofree char *parent = g_path_get_dirname(image->path), *error = NULL;
    g_autofree char *size =
        g_format_size_full((guint64)image->bytes, G_FORMAT_SIZE_IEC_UNITS);
    int directory = kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);
    bool apply = has_flag(task, "apply");

    if (directory < 0 || access(parent, W_OK) != 0) {
        error = g_strdup(strerror(directory < 0 ? -directory : errno));
    } else {
        check_room(task, image, parent);
        if (apply && json_array_size(task->errors) == 0) {
            error = create_in(directory, image);
        }
    }
    if (directory >= 0) {
        close(directory);
    }
    if (directory == -ENOENT) {
        add(task->errors,
            "disk %s: there is no directory %s; create or mount it",
            image->target, parent);
    } else if (error) {
        KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain = chain_of(image, -1);
        const struct kmr_ctl_chain *base = chain->backing;
        g_autofree char *path = g_shell_quote(image->path);
        g_autofree char *backing = base ? g_shell_quote(base->name) : NULL;
        g_autofree char *options =
            base ? g_strdup_printf(" -u -b %s -F %s", backing, base->format)
                 : g_strdup("");

        add(task->errors,
            "disk %s: kemarid cannot create an image in %s: %s; run on that "
            "node: qemu-img create -f %s%s %s %lld",
            image->target, parent, error, image->format, options, path,
            image->bytes);
    } else if (json_array_size(task->errors) == 0) {
        add(task->actions, "%s the empty image %s (%s)",
            apply ? "created" : "will get", image->path, size);
    }
}

/* Checks an existing image, which must be empty unless its disk grows. */
static void check_image(struct task *task, const struct image *image,
                        bool is_device)
{
    bool grow = has_flag(task, "grow");
    /* A disk grows to the end of a raw device, so its replicas must agree. */
    bool resizable = grow && (!is_device || strcmp(image->format, "raw") != 0 ||
                              !has_flag(task, "replicated"));
    char error[KMR_IMAGE_WHY_MAX];
    struct kmr_image found;

    if (kmr_image_inspect(image->path, image->format,
                          grow ? 0 : SCAN_TIMEOUT_MS, &found, error) != 0) {
        add(task->errors, "disk %s: %s; it must be a %s image of %lld bytes",
            image->target, error, image->format, image->bytes);
    } else if (!grow && found.in_use) {
        add(task->errors,
            "disk %s: %s is in use, and is not overwritten; "
            "a replicated disk needs its own image on each host",
            image->target, image->path);
    } else if (!grow && found.data == KMR_IMAGE_DATA &&
               !has_flag(task, "keep_data")) {
        add(task->errors,
            "disk %s: %s has data, and is not overwritten; move it aside, "
            "unless the nodes share it; only if it is newer, first stop the "
            "guest and copy it from %s to %s",
            image->target, image->path, task->node,
            kmr_ctl_json_str(task->request, "source"));
    } else if (!resizable && found.virtual_bytes != (uint64_t)image->bytes) {
        add(task->errors, "disk %s: %s has %ju bytes; resize it to %lld",
            image->target, image->path, (uintmax_t)found.virtual_bytes,
            image->bytes);
    } else if (grow && !is_device && access(image->path, W_OK) != 0) {
        add(task->errors, "disk %s: kemarid cannot grow %s: %s", image->target,
            image->path, strerror(errno));
    } else if (!is_device) {
        check_room(task, image, image->path);
    } else if (found.allocated_bytes < (uint64_t)image->bytes) {
        add(task->errors,
            "disk %s: the device %s has less than %lld bytes; extend or "
            "rescan it",
            image->target, image->path, image->bytes);
    } else if (!grow && found.data == KMR_IMAGE_UNKNOWN) {
        add(task->actions,
            "%s is too large to be proved empty; this node gets a standby "
            "only after `kemarictl discard` there",
            image->path);
    }
}

static void provide_device(struct task *task, const struct image *image,
                           const json_t *size)
{
    const struct kmr_ctl_provision_lvm volume = {
        .path = image->path,
        .size = size,
        .claimed = task->claimed,
        .is_source = task->is_source,
        .grow = has_flag(task, "grow"),
        .apply = has_flag(task, "apply") && json_array_size(task->errors) == 0,
    };
    g_autofree char *text = NULL;
    int result =
        has_flag(task, "replicated") && strcmp(image->format, "raw") == 0
            ? kmr_ctl_provision_lvm(&volume, &text)
            : 0;

    if (result == 0) {
        check_image(task, image, true);
    } else if (result < 0) {
        add(task->errors, "disk %s: %s", image->target, text);
    } else if (text) {
        add(task->actions, "%s", text);
    }
}

static void provide_disk(struct task *task, const xmlNode *disk)
{
    struct image image = { .base = kmr_xml_child(disk, "backingStore") };
    bool is_device = kmr_xml_prop_is(disk, "type", "block");
    bool grow = has_flag(task, "grow");
    const json_t *sizes;

    kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", image.target,
                 sizeof(image.target));
    sizes =
        json_object_get(json_object_get(task->request, "sizes"), image.target);
    /* A shared file has one size, but a node may see a device's old one. */
    if (!sizes || (task->is_source && !grow) ||
        (!is_device && !has_flag(task, "replicated")) ||
        !kmr_ctl_replica_images_source_path(disk, image.path)) {
        return;
    }
    if (!kmr_xml_prop(kmr_xml_child(disk, "driver"), "type", image.format,
                      sizeof(image.format))) {
        strcpy(image.format, "raw");
    }
    image.bytes = kmr_ctl_json_int(sizes, "bytes");
    image.room = kmr_ctl_json_int(sizes, "room");
    if (has_flag(task, "only_missing") && access(image.path, F_OK) == 0) {
        return;
    }
    if (is_device) {
        provide_device(task, &image, sizes);
    } else if (grow || access(image.path, F_OK) == 0) {
        check_image(task, &image, false);
    } else {
        provide_file(task, &image);
    }
}

json_t *kmr_ctl_provision_node(const char *node, const json_t *request)
{
    const char *xml = kmr_ctl_json_str(request, "xml");
    json_auto_t *claimed = json_object();
    struct task task = {
        .request = request,
        .node = node,
        .is_source = kmr_ctl_json_is(request, "source", node),
        .errors = json_array(),
        .actions = json_array(),
        .missing = json_object(),
        .claimed = claimed,
    };
    json_t *result =
        json_pack("{s:o, s:o, s:o}", "errors", task.errors, "actions",
                  task.actions, "missing", task.missing);
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;

    if (!json_object_get(json_object_get(request, "hosts"), node)) {
        return result;
    }
    if (kmr_domxml_read_text(xml, strlen(xml), "the domain XML", &dom,
                             &error) != 0) {
        add(task.errors, "%s", error.text);
        return result;
    }
    if (has_flag(&task, "copies")) {
        list_missing(&task, dom);
    }
    if (!has_flag(&task, "apply")) {
        check_domain(&task, dom);
    }
    for (const xmlNode *disk = kmr_domxml_next_writable(dom, NULL); disk;
         disk = kmr_domxml_next_writable(dom, disk)) {
        provide_disk(&task, disk);
    }
    kmr_domxml_free(dom);
    return result;
}
