/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lists and deletes all that a guest has written to on this node: its images,
 * its UEFI variables and its TPM. See storage_removal.h.
 */
#include "kemarictl/define/storage_removal.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file.h"
#include "common/proc.h"
#include "common/safepath.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/define/image_users.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cluster.h"

#define APPARMOR_PROFILE "/etc/apparmor.d/libvirt/libvirt-%s%s"
#define LIBVIRT_STATE "/var/lib/libvirt/qemu"
#define LIBVIRT_SHORT_NAME 20
#define REMOVE_TIMEOUT_MS 20000u

struct survey {
    json_t *files, *kept, *errors;
    bool replicated;
};

/* Makes a key of the message `text`, and frees that. */
static void note(json_t *set, char *text)
{
    g_autofree char *valid = g_utf8_make_valid(text, -1);

    json_object_set_new(set, valid, json_true());
    g_free(text);
}

static bool exists(const char *path)
{
    struct stat status;

    return lstat(path, &status) == 0;
}

/* ---- The survey ---- */

static void add_path(struct survey *survey, const char *path)
{
    g_autofree char *parent = g_path_get_dirname(path);

    if (exists(path) && access(parent, W_OK) != 0) {
        note(survey->errors,
             g_strdup_printf("kemarid cannot delete %s: %s; delete it yourself",
                             path, strerror(errno)));
    }
    json_object_set_new(survey->files, path, json_boolean(exists(path)));
}

/* Adds `path`, and what Kemari's commands have left beside it. */
static void add_with_leftovers(struct survey *survey, const char *path)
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

/* Only root's links are followed, so a guest's QEMU cannot choose the file. */
static void add_file(struct survey *survey, const char *path)
{
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(path, O_RDONLY | O_NONBLOCK);
    g_autofree char *target =
        fd >= 0 && g_file_test(path, G_FILE_TEST_IS_SYMLINK)
            ? g_file_read_link(KMR_CTL_FD_PATH(fd), NULL)
            : NULL;

    if (fd == -ELOOP) {
        note(survey->errors, g_strconcat(path, " " KMR_SAFEPATH_REFUSED, NULL));
        return;
    }
    /* The link goes last, so that a repeated command finds the image. */
    if (target) {
        add_with_leftovers(survey, target);
    }
    add_with_leftovers(survey, path);
}

/* Returns false unless `path` is a logical volume of this node alone. */
static bool add_volume(struct survey *survey, const char *path)
{
    struct kmr_ctl_lvm_volume volume;
    char *error = NULL;

    if (!survey->replicated || !g_str_has_prefix(path, "/dev/") ||
        QUIETLY(kmr_ctl_lvm_find(path, &volume)) != 0) {
        return false;
    }
    if (CATCH(&error, kmr_ctl_lvm_check_snapshots(&volume)) != 0) {
        note(survey->errors, error);
    }
    json_object_set_new(survey->files, path, json_true());
    return true;
}

static bool is_device(const char *path)
{
    struct stat status;

    return g_str_has_prefix(path, "/dev/") ||
           (stat(path, &status) == 0 && !S_ISREG(status.st_mode));
}

static void add_disk(struct survey *survey, const xmlNode *disk)
{
    g_autofree char *target = kmr_xml_text(kmr_xml_find(disk, "target/@dev"));
    const char *reason = NULL;
    char path[PATH_MAX];

    if (kmr_xml_child(disk, "shareable")) {
        reason = "it is shareable";
    } else if (!kmr_ctl_replica_images_source_path(disk, path)) {
        reason = "only its server can delete it";
    } else if (!is_device(path)) {
        add_file(survey, path);
    } else if (!add_volume(survey, path) && exists(path)) {
        reason = "it is a device, and no host's own logical volume";
    }
    if (reason) {
        note(survey->kept, g_strdup_printf("the disk %s is kept, because %s",
                                           target, reason));
    }
}

/*
 * libvirt leaves the directories domain-ID-NAME on a host that has crashed. It
 * shortens a long name, which may then be that of another domain.
 */
static void add_crash_remains(struct survey *survey,
                              const struct kmr_domxml *dom, const char *parent)
{
    const char *name = kmr_domxml_domain_name(dom);
    g_auto(GStrv) entries = kmr_file_list("%s", parent);
    struct kmr_proc proc;

    if (strlen(name) >= LIBVIRT_SHORT_NAME ||
        kmr_proc_of_domain(NULL, kmr_domxml_name(dom), NULL, &proc) == 0) {
        return;
    }
    for (char **entry = entries; *entry; entry++) {
        g_auto(GStrv) parts = g_strsplit(*entry, "-", 3);
        g_autofree char *path = g_build_filename(parent, *entry, NULL);

        if (g_strv_length(parts) == 3 && strcmp(parts[0], "domain") == 0 &&
            strcmp(parts[2], name) == 0) {
            json_object_set_new(survey->files, path, json_false());
        }
    }
}

/* libvirt's files for a domain outlast a transient one. */
static void add_host_files(struct survey *survey, const struct kmr_domxml *dom)
{
    const char *uuid = kmr_domxml_uuid(dom);
    g_autofree char *tpm = g_build_filename(KMR_SWTPM_DIR, uuid, NULL);
    g_autofree char *profile = g_strdup_printf(APPARMOR_PROFILE, uuid, "");
    g_autofree char *rules = g_strdup_printf(APPARMOR_PROFILE, uuid, ".files");
    g_autofree char *memory = kmr_saved_state_path(kmr_domxml_name(dom));

    add_with_leftovers(survey, tpm);
    add_path(survey, memory);
    /* These have no data, so the preview need not name them. */
    json_object_set_new(survey->files, profile, json_false());
    json_object_set_new(survey->files, rules, json_false());
    add_crash_remains(survey, dom, LIBVIRT_STATE);
    add_crash_remains(survey, dom, LIBVIRT_STATE "/channel/target");
}

static void survey_vm(struct survey *survey, const char *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    g_autofree char *nvram = NULL;
    const xmlNode *disk = NULL;
    struct kmr_domxml *dom;
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    char *error = NULL;

    if (CATCH(&error, kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG)
                          ?: kmr_ctl_definition_get(cluster.config, vm,
                                                    &definition)) != 0 ||
        !(dom = kmr_ctl_definition_conflict_parse(definition))) {
        note(survey->errors, error ? error : g_strdup("the XML is invalid"));
        return;
    }
    survey->replicated = definition->storage == KMR_CTL_STORAGE_REPLICATED;
    while ((disk = kmr_domxml_next_writable(dom, disk))) {
        add_disk(survey, disk);
    }
    if ((nvram = kmr_ctl_replica_images_nvram(dom)) && !is_device(nvram)) {
        add_file(survey, nvram);
    }
    add_host_files(survey, dom);
    kmr_ctl_image_users_find(cluster.config, dom, survey->files,
                             survey->errors);
    kmr_domxml_free(dom);
}

/* ---- The deletion ---- */

static kmr_err delete_volume(const char *path)
{
    if (exists(path)) {
        kmr_ctl_lvm_clear_blank(kmr_ctl_replica_images_stamp(path));
    }
    return kmr_ctl_lvm_remove(path);
}

/* On shared storage, another node may have been faster. */
static kmr_err delete_file(const char *path)
{
    g_autofree char *parent = g_path_get_dirname(path);
    g_autofree char *name = g_path_get_basename(path);
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);
    int err = MIN(fd, 0);

    if (!exists(path)) {
        return 0;
    }
    if (!err && (unlinkat(fd, name, 0) != 0 || fsync(fd) != 0)) {
        err = -errno;
    }
    if (err == -EISDIR && g_str_has_prefix(path, "/var/lib/libvirt/")) {
        /* QEMU's user could exchange a directory on the way. */
        g_autofree char *opened =
            g_strdup_printf("/proc/%d/fd/%d/%s", getpid(), fd, name);

        return kmr_ctl_program_run(KMR_ARGV("rm", "-rf", "--one-file-system",
                                            opened),
                                   NULL, REMOVE_TIMEOUT_MS, NULL);
    }
    return !err || err == -ENOENT || err == -ESTALE
               ? 0
               : kmr_ctl_error_file("delete", path, err);
}

static void delete_all(json_t *files, json_t *errors)
{
    const char *path;
    json_t *unused;

    json_object_foreach(files, path, unused) {
        char *error = NULL;

        if ((g_str_has_prefix(path, "/dev/")
                 ? CATCH(&error, delete_volume(path))
                 : CATCH(&error, delete_file(path)))) {
            note(errors, error);
        }
    }
}

json_t *kmr_ctl_storage_removal_node(const char *node, const json_t *request)
{
    const json_t *surveys = json_object_get(request, "surveys");
    struct survey survey = { json_object(), json_object(), json_object(),
                             false };

    if (surveys) {
        delete_all(json_object_get(json_object_get(surveys, node), "files"),
                   survey.errors);
    } else if (json_object_get(json_object_get(request, "hosts"), node) &&
               !kmr_ctl_settings()->vote_only) {
        survey_vm(&survey, kmr_ctl_json_str(request, "vm"));
    }
    return json_pack("{s:o, s:o, s:o}", "files", survey.files, "kept",
                     survey.kept, "errors", survey.errors);
}
