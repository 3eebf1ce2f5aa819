/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Backs up a VM into a chain of qcow2 images (backup_store.h).
 *
 * An increment holds the blocks in which a disk differs from the previous
 * backup. A dirty bitmap only saves reading the others. So a chain continues
 * without one, as after a failover or a boot, and for a raw disk.
 */
#include "kemarictl/backup/backup.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "common/throwaway.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/backup/backup_job.h"
#include "kemarictl/backup/backup_stopped.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/image_tool.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/disk/disk_copy.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/last_backup.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/command.h"

#define CHAIN_MAX 14u /* backups in a chain */
#define KEEP_MAX 10000u
#define SCRATCH_DEFAULT "/var/lib/libvirt/images"

struct options {
    const char *directory;
    struct kmr_ctl_backup backup;
    unsigned keep; /* chains, or 0 for all */
};

/* Returns the name of the backup to build on, or NULL to begin a chain. */
static char *choose_parent(const char *vm, const char *store,
                           const struct kmr_ctl_backup *backup)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list(store);
    g_autofree char *error = NULL;
    unsigned count = g_strv_length(names), length = 0;

    for (unsigned i = 0; i < count; i++) {
        length = kmr_ctl_backup_store_is_full(names[i]) ? 1 : length + 1;
    }
    if (count == 0 || length >= backup->chain_max) {
        return NULL;
    }
    if (!backup->trust_chain &&
        kmr_ctl_backup_store_verify(store, names[count - 1], &error) != 0) {
        fprintf(stderr, "%s: WARNING: %s; beginning a new chain\n", vm, error);
        return NULL;
    }
    return g_strdup(names[count - 1]);
}

/* `parent` is the path of the previous backup relative to `path`, or NULL. */
static int copy_disk(const char *vm, struct kmr_ctl_disk source,
                     const char *target, const char *path, const char *parent,
                     char **ret_error)
{
    g_autofree char *label = g_strdup_printf("%s: copying %s", vm, target);
    g_autofree char *name =
        g_strconcat(target, KMR_CTL_BACKUP_IMAGE_SUFFIX, NULL);
    g_autofree char *file = g_build_filename(path, name, NULL);
    g_autofree char *below =
        parent ? g_canonicalize_filename(parent, path) : NULL;
    int fd = kmr_ctl_root_dir_create(path, name, ret_error);
    KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *image =
        kmr_ctl_chain_new(fd, file, "qcow2");
    uint64_t bytes = 0, old_bytes;
    int err = fd < 0 ? fd : kmr_ctl_disk_copy_size(&source, &bytes, ret_error);

    if (err) {
        return err;
    }
    /* The parent lacks a disk that was attached later. */
    if (below && kmr_ctl_backup_store_chain(below, target, &image->backing,
                                            &old_bytes, NULL) == 0) {
        /* With a relative name in the header, the store can be moved. */
        g_free(image->backing->name);
        image->backing->name = g_build_filename(parent, name, NULL);
        /* A resize sets no bits, although it may uncover data. */
        source.bitmap = old_bytes == bytes ? KMR_CTL_BACKUP_JOB_BITMAP : NULL;
    }
    err = kmr_ctl_image_tool_create(image, bytes, ret_error);
    return err ? err : kmr_ctl_disk_copy(&source, image, label, ret_error);
}

/* Copies the UEFI variables and the disks. A stopped VM has no `socket`. */
static int copy_all(const char *vm, const char *socket, const char *path,
                    const char *parent, char **ret_error)
{
    g_autofree char *nvram = NULL;
    struct kmr_domxml *dom;
    int err = kmr_ctl_backup_store_domain(path, &dom, ret_error);

    if (err) {
        return err;
    }
    if ((nvram = kmr_ctl_replica_images_nvram(dom))) {
        KMR_CTL_FD_AUTO int fd =
            kmr_ctl_root_dir_create(path, KMR_CTL_BACKUP_NVRAM, ret_error);

        err = fd < 0 ? fd : kmr_ctl_disk_copy_nvram(nvram, fd, ret_error);
    }
    for (const xmlNode *disk = kmr_domxml_next_writable(dom, NULL);
         disk && !err; disk = kmr_domxml_next_writable(dom, disk)) {
        KMR_CTL_CHAIN_AUTO struct kmr_ctl_chain *chain = NULL;
        char target[64];
        const struct kmr_ctl_disk export = { .socket = socket,
                                             .export = target };

        kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", target,
                     sizeof(target));
        err = socket ? 0 : kmr_ctl_chain_open(disk, &chain, ret_error);
        err = err ? err
                  : copy_disk(vm, chain ? *KMR_CTL_DISK(chain) : export, target,
                              path, parent, ret_error);
    }
    kmr_domxml_free(dom);
    return err;
}

static int copy_stopped(const char *vm, const char *path, const char *link,
                        char **ret_error)
{
    g_autofree char *xml = NULL;
    int err;

    if ((err = kmr_ctl_backup_stopped_domain(vm, &xml, ret_error)) ||
        (err = kmr_ctl_root_dir_write(path, KMR_CTL_BACKUP_DOMAIN, xml,
                                      ret_error))) {
        return err;
    }
    return copy_all(vm, NULL, path, link, ret_error);
}

/* Fills the directory `path`. `link` is the way to the parent, or is NULL. */
static int run_job(const char *vm, const char *scratch, const char *path,
                   const char *link, char **ret_error)
{
    g_autofree char *below = link ? g_build_filename(path, link, NULL) : NULL;
    struct kmr_ctl_backup_job job;
    int err;

    /* After Ctrl-Z, a drain in QEMU would wait for us to read its reply. */
    signal(SIGTSTP, SIG_IGN);
    err = kmr_ctl_backup_job_start(vm, scratch, path, below, &job, ret_error);
    if (!err) {
        err = copy_all(vm, job.socket, path, link, ret_error);
        kmr_ctl_backup_job_end(&job);
    }
    if (err == -ECONNRESET) {
        fprintf(stderr,
                "%s: QEMU has ended the backup: the VM has moved or stopped, "
                "or the scratch directory %s is full (see --scratch)\n",
                vm, scratch);
    }
    return err;
}

int kmr_ctl_backup_make(const char *vm, const char *store,
                        const struct kmr_ctl_backup *backup, char **ret_name,
                        char **ret_error)
{
    const char *wanted = backup->scratch ? backup->scratch : SCRATCH_DEFAULT;
    g_autofree char *parent = choose_parent(vm, store, backup);
    g_autofree char *link =
        parent ? g_build_filename("..", parent, NULL) : NULL;
    g_autofree char *path = NULL, *final = NULL, *scratch = NULL;
    int err;

    /* libvirt creates the scratch files by name, and gives them to QEMU. */
    if (!backup->stopped &&
        (err = kmr_ctl_root_dir_check(wanted, &scratch, ret_error))) {
        return kmr_ctl_error_prefix(ret_error, err, "--scratch: ");
    }
    if (!(err = kmr_ctl_backup_store_begin(store, &path, ret_error))) {
        printf("%s: starting %s backup\n", vm,
               parent ? "an incremental" : "a full");
        err = backup->stopped ? copy_stopped(vm, path, link, ret_error)
                              : run_job(vm, scratch, path, link, ret_error);
    }
    if (err ||
        (err = kmr_ctl_backup_store_commit(path, parent, &final, ret_error))) {
        kmr_ctl_backup_store_clean(store);
        return err;
    }
    printf("%s: backed up to %s\n", vm, final);
    *ret_name = g_path_get_basename(final);
    return 0;
}

static int back_up_locked(const char *vm, const struct options *options)
{
    g_autofree char *store = kmr_ctl_backup_store_path(options->directory, vm);
    g_autofree char *name = NULL, *error = NULL;
    time_t began;

    if (kmr_ctl_backup_make(vm, store, &options->backup, &name, &error) != 0) {
        fprintf(stderr, "kemarictl: %s was not backed up: %s\n", vm, error);
        return KMR_CTL_FAILED;
    }
    began = kmr_ctl_backup_store_time(store, name);
    if (kmr_ctl_last_backup_set(vm, began, &error) == 0 && options->keep > 0) {
        kmr_ctl_backup_store_prune(store, options->keep, &error);
    }
    return kmr_ctl_error_exit_status(error);
}

static int back_up(const char *vm, const struct options *options)
{
    /* The timer for a second site must not make a nightly backup fail. */
    struct kmr_ctl_lock *lock =
        kmr_ctl_lock_acquire_after(vm, "backup", "site");
    int status = lock ? back_up_locked(vm, options) : KMR_CTL_FAILED;

    kmr_ctl_lock_release(lock);
    return status;
}

static bool runs_here(const json_t *status, const json_t *pair)
{
    return kmr_ctl_json_is(status, "node",
                           kmr_ctl_pair_status_node(pair, "primary"));
}

static int back_up_all(const json_t *status, const struct options *options)
{
    const json_t *pair;
    bool failed = false;
    size_t i;

    json_array_foreach(json_object_get(status, "pairs"), i, pair) {
        const char *vm = kmr_ctl_json_str(pair, "name");

        if (runs_here(status, pair) && !kmr_throwaway_is(vm)) {
            failed |= back_up(vm, options) != 0;
        }
    }
    return failed ? KMR_CTL_FAILED : KMR_CTL_SUCCESS;
}

static int back_up_one(const json_t *status, const char *vm,
                       const struct options *options)
{
    const json_t *pair = kmr_ctl_pair_status_find(status, vm);
    const char *node = kmr_ctl_pair_status_node(pair, "primary");

    if (runs_here(status, pair)) {
        return back_up(vm, options);
    }
    if (*node) {
        fprintf(stderr, "kemarictl: %s runs on %s; run the backup there\n", vm,
                node);
    } else {
        fprintf(stderr, "kemarictl: %s is not running; see: kemarictl status\n",
                vm);
    }
    return KMR_CTL_FAILED;
}

/* A missing directory is not created, because it may be an unmounted share. */
static bool require_directory(const char *path)
{
    bool exists = g_file_test(path, G_FILE_TEST_IS_DIR);

    if (!exists) {
        fprintf(stderr,
                "kemarictl: %s is not a directory; create or mount it\n", path);
    }
    return exists;
}

static int backup_main(const struct kmr_ctl_args *args)
{
    const char *keep = kmr_ctl_command_value(args, "--keep");
    const char *scratch = kmr_ctl_command_value(args, "--scratch");
    bool all = kmr_ctl_command_flag(args, "--all");
    struct options options = {
        .directory = args->operands[args->operand_count - 1],
        .backup.scratch = scratch,
        .backup.chain_max =
            kmr_ctl_command_flag(args, "--full") ? 1 : CHAIN_MAX,
    };
    json_auto_t *status = NULL;
    guint64 chains = 0;

    if (args->operand_count != (all ? 1 : 2)) {
        fputs("kemarictl backup: name a VM or --all, and a directory\n",
              stderr);
        return KMR_CTL_USAGE;
    }
    if (keep &&
        !g_ascii_string_to_unsigned(keep, 10, 1, KEEP_MAX, &chains, NULL)) {
        fprintf(stderr, "kemarictl backup: --keep must be 1 to %u\n", KEEP_MAX);
        return KMR_CTL_USAGE;
    }
    options.keep = (unsigned)chains;
    if (geteuid() != 0) {
        return kmr_ctl_error_exit_status("only root may back up a VM");
    }
    if (!require_directory(options.directory) ||
        !require_directory(scratch ? scratch : SCRATCH_DEFAULT)) {
        return KMR_CTL_FAILED;
    }
    status = kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    if (!status) {
        return kmr_ctl_client_exit_status(-ENOTCONN);
    }
    setlinebuf(stdout);
    return all ? back_up_all(status, &options)
               : back_up_one(status, args->operands[0], &options);
}

static const struct kmr_ctl_option backup_options[] = {
    { "--all", NULL, "Back up all VMs that run on this node", false },
    { "--full", NULL, "Begin a new chain with a full backup", false },
    { "--keep", "COUNT", "Then remove all but the newest COUNT chains", false },
    { "--scratch", "DIR", "Buffer overwritten data in DIR meanwhile", false },
    { 0 },
};

KMR_CTL_COMMAND(backup) = {
    .name = "backup",
    .operands = "VM|--all DIRECTORY",
    .options = backup_options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Back up the disks of a running VM, incrementally",
    .details = "Run this command on the primary node.",
    .unprivileged = true,
    .main = backup_main,
};
