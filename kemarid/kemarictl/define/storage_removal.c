/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lists and deletes all that a guest has written to: its images, its UEFI
 * variables and its TPM. See storage_removal.h.
 *
 * Both steps are tasks (task.h), whose function NAME_run() runs on each host.
 * The survey changes nothing, and its `errors` are obstacles to the deletion.
 */
#include "kemarictl/define/storage_removal.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file.h"
#include "common/proc.h"
#include "common/safepath.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/image_users.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cluster.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/obstacles.h"

#define APPARMOR_PROFILE "/etc/apparmor.d/libvirt/libvirt-%s"
#define LIBVIRT_STATE "/var/lib/libvirt/qemu"
#define LIBVIRT_SHORT_NAME 20 /* characters of a name in its directories */
#define REMOVE_TIMEOUT_MS 20000u

#define SURVEY_REQUEST(X, OPTIONAL) X(vm, TEXT)
#define SURVEY_REPLY(X, OPTIONAL)    \
    X(storage, OBJECT(host_storage)) \
    X(errors, TEXTS)
KMR_CTL_TASK(survey_storage, SURVEY_REQUEST, SURVEY_REPLY,
             .name = "survey-storage", .since = KMR_CTL_SINCE_0_4);

#define DELETE_REQUEST(X, OPTIONAL)                            \
    X(vm, TEXT) /* The effect must be approved for this VM. */ \
    X(hosts, LIST(host_storage))
#define DELETE_REPLY(X, OPTIONAL) X(errors, TEXTS)
KMR_CTL_TASK(delete_storage, DELETE_REQUEST, DELETE_REPLY,
             .name = "delete-storage", .since = KMR_CTL_SINCE_0_4,
             .destroys = true);

static bool exists(const char *path)
{
    struct stat status;

    return lstat(path, &status) == 0;
}

/* ---- The survey ---- */

/* The preview names only the files that have data. */
enum content { NO_DATA, HAS_DATA };

static void list_for_deletion(struct survey_storage_reply *survey,
                              const char *path, enum content content)
{
    path = kmr_ctl_text("%s", path); /* The reply needs its own copy. */
    KMR_CTL_APPEND(survey->storage.files, path);
    if (content == HAS_DATA) {
        KMR_CTL_APPEND(survey->storage.existing, path);
    }
}

static void add_path(struct survey_storage_reply *survey, const char *path)
{
    g_autofree char *parent = g_path_get_dirname(path);

    if (exists(path) && access(parent, W_OK) != 0) {
        kmr_ctl_obstacles_add(
            &survey->errors, "kemarid cannot delete %s: %s; delete it yourself",
            path, strerror(errno));
    }
    list_for_deletion(survey, path, exists(path) ? HAS_DATA : NO_DATA);
}

/* Adds `path`, and what Kemari's commands have left beside it. */
static void add_with_leftovers(struct survey_storage_reply *survey,
                               const char *path)
{
    g_autofree char *parent = g_path_get_dirname(path);
    g_autofree char *base = g_path_get_basename(path);
    g_autofree char *name = g_regex_escape_string(base, -1);
    g_autofree char *pattern = g_strdup_printf(
        "^\\.?%s\\.(before-restore-[0-9T.]+Z|before-kemari-[0-9a-f]+|"
        "kemari-(new|restore|spare))$",
        name);
    g_autoptr(GDir) directory = g_dir_open(parent, 0, NULL);
    const char *entry;

    add_path(survey, path);
    while (directory && (entry = g_dir_read_name(directory))) {
        g_autofree char *found = g_build_filename(parent, entry, NULL);

        if (g_regex_match_simple(pattern, entry, G_REGEX_RAW, 0)) {
            add_path(survey, found);
        }
    }
}

/*
 * Adds an image file, and its target if it is a symbolic link. Only root's
 * links are followed, so that a guest's QEMU cannot choose the file.
 */
static void add_file(struct survey_storage_reply *survey, const char *path)
{
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(path, O_RDONLY | O_NONBLOCK);
    g_autofree char *target =
        fd >= 0 && g_file_test(path, G_FILE_TEST_IS_SYMLINK)
            ? g_file_read_link(KMR_CTL_FD_PATH(fd), NULL)
            : NULL;

    if (fd == -ELOOP) {
        kmr_ctl_obstacles_add(&survey->errors, "%s " KMR_SAFEPATH_REFUSED,
                              path);
        return;
    }
    /* The link goes last, so that a repeated command finds the image. */
    if (target) {
        add_with_leftovers(survey, target);
    }
    add_with_leftovers(survey, path);
}

/* Returns false unless `path` is a logical volume. */
static bool find_volume(const char *path, struct kmr_ctl_lvm_volume *ret_volume)
{
    return g_str_has_prefix(path, "/dev/") &&
           QUIETLY(kmr_ctl_lvm_find(path, ret_volume)) == 0;
}

static bool is_device(const char *path)
{
    struct stat status;

    return g_str_has_prefix(path, "/dev/") ||
           (stat(path, &status) == 0 && !S_ISREG(status.st_mode));
}

static void add_disk(struct survey_storage_reply *survey,
                     const struct kmr_ctl_disk *disk)
{
    struct kmr_ctl_lvm_volume volume;
    const char *why_kept = NULL;

    if (kmr_xml_child(disk->element, "shareable")) {
        why_kept = "it is shareable";
    } else if (!disk->path || !g_path_is_absolute(disk->path)) {
        why_kept = "only its server can delete it";
    } else if (!is_device(disk->path)) {
        add_file(survey, disk->path);
    } else if (disk->replicated && find_volume(disk->path, &volume)) {
        if (kmr_ctl_lvm_check_snapshots(&volume) != 0) {
            kmr_ctl_obstacles_add(&survey->errors, "%s", kmr_ctl_last_error());
        }
        list_for_deletion(survey, disk->path, HAS_DATA);
    } else if (exists(disk->path)) {
        why_kept = "it is a device, and no host's own logical volume";
    }
    if (why_kept) {
        kmr_ctl_obstacles_add(&survey->storage.kept,
                              "the disk %s is kept, because %s", disk->target,
                              why_kept);
    }
}

/*
 * libvirt leaves the directories domain-ID-NAME on a host that has crashed. It
 * shortens a long name, which may then be that of another domain.
 */
static void add_crash_remains(struct survey_storage_reply *survey,
                              const struct kmr_ctl_domain *domain,
                              const char *parent)
{
    g_auto(GStrv) entries = kmr_file_list("%s", parent);
    struct kmr_proc proc;

    if (strlen(domain->name) >= LIBVIRT_SHORT_NAME ||
        kmr_proc_of_domain(NULL, domain->vm, NULL, &proc) == 0) {
        return;
    }
    for (char **entry = entries; *entry; entry++) {
        g_auto(GStrv) parts = g_strsplit(*entry, "-", 3);

        if (g_strv_length(parts) == 3 && strcmp(parts[0], "domain") == 0 &&
            strcmp(parts[2], domain->name) == 0) {
            list_for_deletion(survey, kmr_ctl_text("%s/%s", parent, *entry),
                              NO_DATA);
        }
    }
}

/* libvirt's files for a domain outlast a transient one. */
static void add_host_files(struct survey_storage_reply *survey,
                           const struct kmr_ctl_domain *domain)
{
    g_autofree char *memory = kmr_saved_state_path(domain->vm);
    const char *profile = kmr_ctl_text(APPARMOR_PROFILE, domain->uuid);

    add_with_leftovers(survey, kmr_ctl_text(KMR_SWTPM_DIR "/%s", domain->uuid));
    add_path(survey, memory);
    list_for_deletion(survey, profile, NO_DATA);
    list_for_deletion(survey, kmr_ctl_text("%s.files", profile), NO_DATA);
    add_crash_remains(survey, domain, LIBVIRT_STATE);
    add_crash_remains(survey, domain, LIBVIRT_STATE "/channel/target");
}

static kmr_err survey_storage_run(const struct survey_storage_request *request,
                                  struct survey_storage_reply *survey)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = { 0 };
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;

    survey->storage.vm = request->vm;
    survey->storage.node = kmr_ctl_task_node();
    if (kmr_ctl_settings()->vote_only) {
        return 0;
    }
    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    TRY(kmr_ctl_definition_get(cluster.config, request->vm, &definition));

    struct kmr_ctl_domain *domain = definition->domain;

    if (!domain) {
        return kmr_ctl_fail(-EBADMSG, "the XML is invalid");
    }
    kmr_ctl_domain_set_replicated(domain, definition->storage ==
                                              KMR_CTL_STORAGE_REPLICATED);
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        add_disk(survey, disk);
    }
    if (domain->nvram && !is_device(domain->nvram)) {
        add_file(survey, domain->nvram);
    }
    add_host_files(survey, domain);

    json_auto_t *files = kmr_info_write_keys(survey->storage.files);
    const char **uses =
        kmr_ctl_image_users_find(cluster.config, domain->dom, files);

    KMR_INFO_EACH(use, uses) {
        kmr_ctl_obstacles_add(&survey->errors, "%s", use);
    }
    return 0;
}

kmr_err kmr_ctl_storage_removal_survey(const char **hosts, const char *vm,
                                       struct kmr_info_host_storage ***ret_list)
{
    struct survey_storage_request request = { .vm = vm };
    struct survey_storage_answer **answers = NULL;
    struct kmr_info_host_storage **list = NULL;
    const char **errors = NULL;

    TRY(KMR_CTL_CALL_ALL(survey_storage, hosts, &request, &answers));
    KMR_INFO_EACH(answer, answers) {
        kmr_ctl_obstacles_collect(&errors, answer->node, "",
                                  answer->reply.errors);
        KMR_CTL_APPEND(list, &answer->reply.storage);
    }
    TRY(kmr_ctl_obstacles_refuse(errors, -EBUSY, "nothing was removed"));
    *ret_list = list;
    return 0;
}

/* ---- The deletion ---- */

/* A new volume's mark as blank (lvm.h) is a file, which is deleted with it. */
static kmr_err delete_volume(const char *path)
{
    if (exists(path)) {
        kmr_ctl_lvm_clear_blank(kmr_ctl_replica_images_stamp(path));
    }
    return kmr_ctl_lvm_remove(path);
}

static kmr_err delete_file(const char *path)
{
    g_autofree char *parent = g_path_get_dirname(path);
    g_autofree char *name = g_path_get_basename(path);
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);
    int err = fd < 0 ? fd : 0;

    if (!exists(path)) {
        return 0;
    }
    if (!err && (unlinkat(fd, name, 0) != 0 || fsync(fd) != 0)) {
        err = -errno;
    }
    if (err == -EISDIR && g_str_has_prefix(path, "/var/lib/libvirt/")) {
        /*
         * rm starts from the opened parent, because QEMU's user could replace a
         * directory of the path by a link.
         */
        g_autofree char *opened =
            g_strdup_printf("/proc/%d/fd/%d/%s", getpid(), fd, name);

        return kmr_ctl_program_run(KMR_ARGV("rm", "-rf", "--one-file-system",
                                            opened),
                                   NULL, REMOVE_TIMEOUT_MS, NULL);
    }
    /* On shared storage, another node may have been faster. */
    bool is_gone = err == 0 || err == -ENOENT || err == -ESTALE;

    return is_gone ? 0 : kmr_ctl_error_file("delete", path, err);
}

static kmr_err delete_storage_run(const struct delete_storage_request *request,
                                  struct delete_storage_reply *reply)
{
    const struct kmr_info_host_storage *own =
        KMR_INFO_FIND(request->hosts, node, kmr_ctl_task_node());

    KMR_INFO_EACH(path, own ? own->files : NULL) {
        int err = g_str_has_prefix(path, "/dev/") ? delete_volume(path)
                                                  : delete_file(path);

        if (err) {
            kmr_ctl_obstacles_add(&reply->errors, "%s", kmr_ctl_last_error());
        }
    }
    return 0;
}

kmr_err kmr_ctl_storage_removal_delete(struct kmr_info_host_storage **list)
{
    struct delete_storage_request request = { .hosts = list };
    struct delete_storage_answer **answers = NULL;
    const char **hosts = NULL, **errors = NULL;

    KMR_INFO_EACH(storage, list) {
        request.vm = storage->vm;
        KMR_CTL_APPEND(hosts, storage->node);
    }
    TRY(KMR_CTL_CALL_ALL(delete_storage, hosts, &request, &answers));
    KMR_INFO_EACH(answer, answers) {
        kmr_ctl_obstacles_collect(&errors, answer->node, "",
                                  answer->reply.errors);
    }
    return kmr_ctl_obstacles_refuse(errors, -EBUSY,
                                    "not all images were deleted");
}
