/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks that this node can host a VM, and creates the empty images of its
 * replica. `kemarictl check` only warns of a missing file or bridge, because it
 * may run on a node that only votes. On a host, these are errors.
 */
#include "kemarictl/define/provision_node.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/safepath.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/define/check.h"
#include "kemarictl/define/provision.h"
#include "kemarictl/define/provision_lvm.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/free_space.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/obstacles.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/vm/references.h"

#define SCAN_TIMEOUT_MS 5000u

KMR_CTL_TASK_DEFINE(provision, .name = "provision");

struct task {
    const struct provision_request *request;
    struct provision_reply *reply;
    const char *node;
    bool is_source;  /* This node has the VM's data. */
    bool has_run;    /* It has a replica of the UUID that is defined again. */
    json_t *claimed; /* the bytes that the disks so far need, by file system */
};

/* ---- The domain ---- */

static void list_missing(const struct task *task,
                         const struct kmr_ctl_domain *domain)
{
    KMR_XML_EACH(name, domain->root, KMR_CTL_READ_ONLY_FILES) {
        const char *path = kmr_ctl_xml_str(name, ".");

        if (*path && access(path, F_OK) != 0 && errno == ENOENT) {
            KMR_CTL_APPEND(task->reply->missing, path);
        }
    }
}

static void require_file(const struct task *task, const char *path)
{
    if (path && !kmr_info_contains(task->reply->missing, path) &&
        access(path, F_OK) != 0) {
        kmr_ctl_obstacles_add(&task->reply->errors,
                              "cannot access %s: %s; provide it on this node",
                              path, strerror(errno));
    }
}

/* Requires each image that Kemari does not replicate. */
static void check_files(const struct task *task,
                        const struct kmr_ctl_domain *domain)
{
    KMR_XML_EACH(file, domain->root, "os/kernel | os/initrd") {
        require_file(task, kmr_ctl_xml_str(file, "."));
    }
    KMR_CTL_EACH_DISK(disk, domain) {
        /* kemarid creates this file at the first boot. */
        if (disk->is_tpm && disk->kind == KMR_CTL_DISK_FILE) {
            continue;
        }
        KMR_CTL_EACH_LAYER(image, disk->replicated ? disk->backing : disk) {
            require_file(task, image->path);
        }
    }
}

static void check_domain(const struct task *task,
                         const struct kmr_ctl_domain *domain)
{
    const char ***errors = &task->reply->errors;
    g_autoptr(GPtrArray) findings =
        kmr_ctl_check_collect_text(task->request->xml, domain->replicated);

    for (unsigned i = 0; i < findings->len; i++) {
        const struct kmr_finding *finding = findings->pdata[i];
        g_autofree char *text = kmr_finding_text(finding);

        if (finding->error) {
            kmr_ctl_obstacles_add(errors, "%s: %s", finding->label, text);
        }
    }
    check_files(task, domain);
    kmr_ctl_references_check_here(domain, NULL, errors);
    if (!task->request->new || task->is_source) {
        return;
    }

    /* Autostart or a managed save would run that domain on the VM's disks. */
    int found = kmr_ctl_program_virsh_lists(KMR_ARGV("list", "--all", "--name"),
                                            domain->vm);

    if (found < 0) {
        kmr_ctl_obstacles_add(errors, "%s", kmr_ctl_last_error());
    } else if (found) {
        kmr_ctl_obstacles_add(
            errors, "libvirt also has a domain %s here; undefine or rename it",
            domain->name);
    }
}

/* ---- The replica ---- */

/* An image is this node's file or block device for one disk. */
struct image {
    const struct kmr_ctl_disk *disk;
    struct kmr_info_disk_size size;
};

/* Nothing is created once an obstacle is known. */
static bool applies(const struct task *task)
{
    return task->request->apply && !task->reply->errors;
}

/* Claims the image's room on the file system of `path`. */
static kmr_err claim_room(const struct task *task, const struct image *image,
                          const char *path)
{
    struct kmr_ctl_free_space space;
    struct stat status;

    TRY(kmr_ctl_free_space_get(path, &space));

    const char *key = kmr_ctl_text("%ju", (uintmax_t)space.device);
    long long needed = kmr_ctl_json_int(task->claimed, key) + image->size.room;

    /* A preallocated image already has its room. */
    if (!task->request->grow && stat(path, &status) == 0 &&
        S_ISREG(status.st_mode)) {
        needed -=
            MIN(image->size.room, (long long)status.st_blocks * S_BLKSIZE);
    }
    json_object_set_new(task->claimed, key, json_integer(needed));
    if (needed > (long long)space.bytes) {
        return kmr_ctl_fail(
            -ENOSPC,
            "not enough space for %s: it needs %lld MiB, and %ju MiB are free",
            image->disk->path, (needed >> 20) + 1,
            (uintmax_t)space.bytes >> 20);
    }
    return 0;
}

static const struct kmr_ctl_disk *local_base(const struct kmr_ctl_disk *disk)
{
    const struct kmr_ctl_disk *base = disk->backing;

    return base && base->path && g_path_is_absolute(base->path) ? base : NULL;
}

/*
 * Creates the image in the open `directory`. It gets its name only when it is
 * complete, and never replaces a file.
 */
static kmr_err create_in(int directory, const struct image *image)
{
    const struct kmr_ctl_disk *disk = image->disk, *base = local_base(disk);
    g_autofree char *name = g_path_get_basename(disk->path);
    const char *draft = kmr_ctl_text(".%s.kemari-new", name);
    int fd = kmr_image_create_file(directory, draft);

    if (fd < 0) {
        return kmr_ctl_fail(-errno, "%s", strerror(errno));
    }

    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain =
        kmr_ctl_chain_new(fd, disk->path, disk->format);

    chain->backing =
        base ? kmr_ctl_chain_new(-1, base->path, base->format) : NULL;

    int err = kmr_ctl_image_tool_create(chain, (uint64_t)image->size.bytes);

    if (!err &&
        (fsync(fd) != 0 || linkat(directory, draft, directory, name, 0) != 0)) {
        err = kmr_ctl_fail(-errno, "%s", strerror(errno));
    }
    unlinkat(directory, draft, 0);
    TRY(err);
    return fsync(directory) == 0 ? 0
                                 : kmr_ctl_fail(-errno, "%s", strerror(errno));
}

static const char *quote(const char *word)
{
    return kmr_ctl_keep(g_shell_quote(word), g_free);
}

static kmr_err refuse_creation(const struct image *image, const char *parent,
                               const char *cause)
{
    const struct kmr_ctl_disk *disk = image->disk, *base = local_base(disk);
    const char *options =
        base ? kmr_ctl_text(" -u -b %s -F %s", quote(base->path), base->format)
             : "";

    return kmr_ctl_fail(-EIO,
                        "kemarid cannot create an image in %s: %s; run on that "
                        "node: qemu-img create -f %s%s %s %lld",
                        parent, cause, disk->format, options, quote(disk->path),
                        image->size.bytes);
}

static kmr_err provide_file(const struct task *task, const struct image *image)
{
    g_autofree char *parent = g_path_get_dirname(image->disk->path);
    g_autofree char *size =
        g_format_size_full((guint64)image->size.bytes, G_FORMAT_SIZE_IEC_UNITS);
    KMR_CTL_FD_AUTO int directory =
        kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);

    if (directory == -ENOENT) {
        return kmr_ctl_fail(-ENOENT,
                            "there is no directory %s; create or mount it",
                            parent);
    }
    if (directory < 0 || access(parent, W_OK) != 0) {
        return refuse_creation(image, parent,
                               strerror(directory < 0 ? -directory : errno));
    }
    TRY(claim_room(task, image, parent));
    if (applies(task) && create_in(directory, image) != 0) {
        return refuse_creation(image, parent, kmr_ctl_last_error());
    }
    if (!task->reply->errors) {
        kmr_ctl_obstacles_add(&task->reply->actions,
                              "%s the empty image %s (%s)",
                              applies(task) ? "created" : "will get",
                              image->disk->path, size);
    }
    return 0;
}

static kmr_err require_unused(const struct task *task, const char *path,
                              const struct kmr_image *found)
{
    if (found->in_use) {
        return kmr_ctl_fail(
            -EBUSY,
            "%s is in use, and is not overwritten; "
            "a replicated disk needs its own image on each host",
            path);
    }
    if (found->data != KMR_IMAGE_DATA || task->request->keep_data) {
        return 0;
    }
    if (task->has_run && task->request->adopts) {
        return kmr_ctl_fail(-EEXIST,
                            "%s is a replica of this VM, and may be newer "
                            "than the image on %s; to boot the newest replica, "
                            "use kemarictl define --start instead; move this "
                            "one aside only to give up its data",
                            path, task->request->source_);
    }
    /* The command's node has no history, and would boot its image unasked. */
    if (task->has_run) {
        return kmr_ctl_fail(-EEXIST,
                            "%s is a replica of this VM, and may be the "
                            "newest; run this command on %s, or give a new VM "
                            "another <uuid>",
                            path, task->node);
    }
    return kmr_ctl_fail(
        -EEXIST,
        "%s has data, and is not overwritten; move it aside, "
        "unless the nodes share it; only if it is newer, first stop the "
        "guest and copy it from %s to %s",
        path, task->node, task->request->source_);
}

static kmr_err check_device(const struct task *task, const struct image *image,
                            const struct kmr_image *found)
{
    const char *path = image->disk->path;
    long long bytes = image->size.bytes;

    if (found->allocated_bytes < (uint64_t)bytes) {
        return kmr_ctl_fail(
            -ENOSPC,
            "the device %s has less than %lld bytes; extend or rescan it", path,
            bytes);
    }
    if (!task->request->grow && found->data == KMR_IMAGE_UNKNOWN) {
        kmr_ctl_obstacles_add(
            &task->reply->actions,
            "%s is too large to be proved empty; this node gets a standby "
            "only after `kemarictl discard` there",
            path);
    }
    return 0;
}

/* Checks an existing image, which must be empty unless its disk grows. */
static kmr_err check_image(const struct task *task, const struct image *image)
{
    const char *path = image->disk->path, *format = image->disk->format;
    long long bytes = image->size.bytes;
    bool grow = task->request->grow;
    bool is_device = image->disk->kind == KMR_CTL_DISK_BLOCK;
    /* A disk grows to the end of a raw device, so its replicas must agree. */
    bool needs_exact_size = !grow || (is_device && image->disk->replicated &&
                                      strcmp(format, "raw") == 0);
    char why[KMR_IMAGE_WHY_MAX];
    struct kmr_image found;

    if (kmr_image_inspect(path, format, grow ? 0 : SCAN_TIMEOUT_MS, &found,
                          why) != 0) {
        return kmr_ctl_fail(-EIO, "%s; it must be a %s image of %lld bytes",
                            why, format, bytes);
    }
    if (!grow) {
        TRY(require_unused(task, path, &found));
    }
    if (needs_exact_size && found.virtual_bytes != (uint64_t)bytes) {
        return kmr_ctl_fail(-EINVAL, "%s has %ju bytes; resize it to %lld",
                            path, (uintmax_t)found.virtual_bytes, bytes);
    }
    if (is_device) {
        return check_device(task, image, &found);
    }
    if (grow && access(path, W_OK) != 0) {
        return kmr_ctl_fail(-errno, "kemarid cannot grow %s: %s", path,
                            strerror(errno));
    }
    return claim_room(task, image, path);
}

static kmr_err provide_device(const struct task *task,
                              const struct image *image)
{
    struct kmr_ctl_provision_lvm volume = {
        .path = image->disk->path,
        .size = &image->size,
        .claimed = task->claimed,
        .is_source = task->is_source,
        .grow = task->request->grow,
        .apply = applies(task),
    };

    if (image->disk->replicated && strcmp(image->disk->format, "raw") == 0) {
        TRY(kmr_ctl_provision_lvm(&volume));
    }
    if (volume.action) {
        KMR_CTL_APPEND(task->reply->actions, volume.action);
    }
    return volume.provided ? 0 : check_image(task, image);
}

static kmr_err provide_disk(const struct task *task,
                            const struct kmr_ctl_disk *disk)
{
    const struct provision_request *request = task->request;
    const struct image image = {
        disk, kmr_info_disk_size_read(NULL, json_object_get(request->sizes,
                                                            disk->target))
    };
    bool is_device = disk->kind == KMR_CTL_DISK_BLOCK;
    bool is_local = disk->path && g_path_is_absolute(disk->path);
    bool is_original = task->is_source && !request->grow;
    /* A shared file has one size, but a node may see a device's old one. */
    bool is_shared_file = !is_device && !disk->replicated;

    if (!image.size.present || !is_local || is_original || is_shared_file) {
        return 0;
    }

    bool exists = access(disk->path, F_OK) == 0;

    if (request->only_missing && exists) {
        return 0;
    }
    if (is_device) {
        return provide_device(task, &image);
    }
    return request->grow || exists ? check_image(task, &image)
                                   : provide_file(task, &image);
}

static void provide(const char *node, const struct provision_request *request,
                    struct provision_reply *reply)
{
    struct task task = {
        .request = request,
        .reply = reply,
        .node = node,
        .is_source = strcmp(request->source_, node) == 0,
        .claimed = kmr_ctl_keep_json(json_object()),
    };
    struct kmr_ctl_domain *domain = NULL;

    if (kmr_ctl_domain_parse(request->xml, "the domain XML", &domain) != 0) {
        kmr_ctl_obstacles_add(&reply->errors, "%s", kmr_ctl_last_error());
        return;
    }
    task.has_run = (request->defines || request->adopts) &&
                   kmr_ctl_records_is_history_of(domain->vm, domain->uuid);
    kmr_ctl_domain_set_replicated(domain, request->replicated);
    if (request->copies) {
        list_missing(&task, domain);
    }
    if (!request->apply) {
        check_domain(&task, domain);
    }
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        if (provide_disk(&task, disk) != 0) {
            kmr_ctl_obstacles_add(&reply->errors, "disk %s: %s", disk->target,
                                  kmr_ctl_last_error());
        }
    }
}

/* This never fails, because release 0.3 reads only the reply's `errors`. */
static kmr_err provision_run(const struct provision_request *request,
                             struct provision_reply *reply)
{
    if (kmr_info_contains(request->hosts, kmr_ctl_task_node())) {
        provide(kmr_ctl_task_node(), request, reply);
    }
    return 0;
}

void kmr_ctl_provision_say(struct kmr_ctl_plan *plan, const char *node,
                           const char *text)
{
    if (plan) {
        kmr_ctl_plan_note(plan, "  %s: %s", node, text);
    } else {
        printf("  %s: %s\n", node, text);
    }
}

kmr_err kmr_ctl_provision_here(const char *node, const char *xml, json_t *sizes,
                               struct kmr_ctl_plan *plan)
{
    const struct provision_request request = {
        .xml = xml,
        .source_ = "",
        .sizes = sizes,
        .replicated = true,
        .copies = true,
        .apply = !plan,
    };
    struct provision_reply reply = { 0 };

    if (json_object_size(sizes) > 0) {
        provide(node, &request, &reply);
    }
    if (reply.errors) {
        return kmr_ctl_fail(-EINVAL, "%s: %s", node, reply.errors[0]);
    }
    KMR_INFO_EACH(action, reply.actions) {
        kmr_ctl_provision_say(plan, node, action);
    }
    return 0;
}
