/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Replaces the disks of a VM with a backup (backup_store.h), and boots it.
 *
 * The backup is checked and unpacked before the guest is shut down. Then all
 * old data is kept before any is replaced. From then until the end, the
 * resource's parameter `restoring` prevents a boot. Each step may be repeated.
 */
#include "kemarictl/backup/restore.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/domxml_disks.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/disk/restore_image.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/program.h"

#define RESOURCE_TIMEOUT_MS 600000u
#define CLOSE_TIMEOUT_US (60 * G_USEC_PER_SEC)
#define POLL_US 200000u

struct kmr_ctl_restore {
    const char *vm;
    char *store, *name; /* the backup */
    char node[256];     /* the local node */
    struct kmr_ctl_definition *definition;
    struct kmr_domxml *dom;
    struct kmr_ctl_vm_resource resource; /* its state before the restore */
    bool has_replicas; /* kemarid tracks replicas, as after any start. */
    GPtrArray *images; /* of struct kmr_ctl_restore_image */
};

/* ---- Checks that change nothing ---- */

static int choose_backup(struct kmr_ctl_restore *restore, const char *wanted,
                         char **ret_error)
{
    g_auto(GStrv) names = kmr_ctl_backup_store_list(restore->store);
    int err = kmr_ctl_root_dir_check(restore->store, NULL, ret_error);

    if (err) {
        return err;
    }
    if (!names[0]) {
        return kmr_ctl_error_set(ret_error, -ENOENT, "%s has no backup",
                                 restore->store);
    }
    if (wanted && !g_strv_contains((const char *const *)names, wanted)) {
        return kmr_ctl_error_set(
            ret_error, -ENOENT,
            "there is no backup %s; for the names, run: ls %s", wanted,
            restore->store);
    }
    restore->name = g_strdup(wanted ? wanted : names[g_strv_length(names) - 1]);
    return 0;
}

static int read_vm(struct kmr_ctl_restore *restore, char **ret_error)
{
    const char *vm = restore->vm, *xml;
    struct kmr_domxml_error error;
    int err;

    if ((err = kmr_ctl_definition_get(vm, &restore->definition, ret_error)) ||
        (err = kmr_ctl_vm_resource_get(vm, &restore->resource, ret_error))) {
        return err;
    }
    /* The next start would resume that memory on the restored disks. */
    if (kmr_saved_state_exists(vm)) {
        return kmr_ctl_error_set(ret_error, -EBUSY,
                                 "%s has a saved state; repeat the interrupted "
                                 "`kemarictl adopt` or `release` first",
                                 vm);
    }
    if (!restore->resource.managed) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "Pacemaker does not manage %s; end the maintenance first", vm);
    }
    if (restore->definition->storage == KMR_CTL_STORAGE_RESERVED) {
        return kmr_ctl_error_set(
            ret_error, -ENOTSUP,
            "only the QEMU of %s may write to its reserved disks; stop the VM, "
            "and restore them on the storage server with `qemu-img convert`",
            vm);
    }
    xml = restore->definition->xml;
    err = kmr_domxml_read_text(xml, strlen(xml), vm, &restore->dom, &error);
    return err ? kmr_ctl_error_set(ret_error, err, "%s", error.text) : 0;
}

/*
 * The restored replica overwrites those of all online nodes, and only the local
 * one is kept. So no other may have data that the local one lacks.
 */
static int check_replicas(struct kmr_ctl_restore *restore, char **ret_error)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const json_t *disks = kmr_ctl_pair_status_disks(
        kmr_ctl_pair_status_find(status, restore->vm));
    const json_t *current = json_object_get(disks, "current"), *replica;
    const char *better = NULL, *diverged = NULL;
    const char *origin = restore->definition->origin;
    bool has_newest = false;
    size_t i;

    if (!status) {
        return kmr_ctl_error_set(ret_error, -ENOTCONN, "%s",
                                 kmr_ctl_client_strerror(-ENOTCONN));
    }
    g_strlcpy(restore->node, kmr_ctl_json_str(status, "node"),
              sizeof(restore->node));
    restore->has_replicas = json_is_object(disks);
    if (restore->definition->storage == KMR_CTL_STORAGE_REPLICATED &&
        !restore->has_replicas && origin &&
        !kmr_ctl_json_is(status, "node", origin)) {
        return kmr_ctl_error_set(
            ret_error, -ESTALE,
            "%s has never run here; run the restore on its origin, %s",
            restore->vm, origin);
    }
    json_array_foreach(json_object_get(disks, "replicas"), i, replica) {
        const char *node = kmr_ctl_json_str(replica, "node");
        bool intact = json_is_true(json_object_get(replica, "intact"));

        if (json_is_true(json_object_get(replica, "diverged"))) {
            diverged = node;
        } else if (!kmr_ctl_json_contains(current,
                                          json_object_get(replica, "node"))) {
            continue;
        } else if (kmr_ctl_json_is(status, "node", node)) {
            /* An incomplete restore has kept this replica, and changed it. */
            has_newest =
                intact || strcmp(restore->resource.restoring, node) == 0;
        } else if (intact) {
            better = node;
        }
    }
    if (better && !has_newest) {
        return kmr_ctl_error_set(ret_error, -ESTALE,
                                 "this node lacks the newest data of %s, and "
                                 "so could not keep it; run the restore on %s",
                                 restore->vm, better);
    }
    if (diverged) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "the replica on %s has data of its own, which the restore would "
            "overwrite; discard it or move its images aside, see: "
            "kemarictl status %s",
            diverged, restore->vm);
    }
    return 0;
}

static void report_unused_images(const struct kmr_ctl_restore *restore,
                                 const char *path)
{
    g_auto(GStrv) files = kmr_ctl_root_dir_list(path);

    for (char **file = files; *file; file++) {
        g_autofree char *query =
            g_strdup_printf("devices/disk/target[@dev='%.*s']",
                            (int)strcspn(*file, ".'"), *file);

        if (g_str_has_suffix(*file, KMR_CTL_BACKUP_IMAGE_SUFFIX) &&
            !kmr_xml_find(xmlDocGetRootElement(kmr_domxml_doc(restore->dom)),
                          query)) {
            printf("  %s is NOT restored: the VM no longer has that disk\n",
                   *file);
        }
    }
}

/* Matches the VM's disks with those of the backup, and prints the result. */
static int plan(struct kmr_ctl_restore *restore, char **ret_error)
{
    g_autofree char *path =
        g_build_filename(restore->store, restore->name, NULL);
    g_autofree char *saved = g_build_filename(path, KMR_CTL_BACKUP_NVRAM, NULL);
    g_autofree char *nvram = kmr_ctl_replica_images_nvram(restore->dom);

    printf("%s: the backup %s is intact\n", restore->vm, restore->name);
    for (const xmlNode *disk = kmr_domxml_next_writable(restore->dom, NULL);
         disk; disk = kmr_domxml_next_writable(restore->dom, disk)) {
        struct kmr_ctl_restore_image *image;
        char target[64];
        int err;

        kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", target,
                     sizeof(target));
        if (!kmr_ctl_backup_store_has_disk(path, target)) {
            printf("  %s is NOT in the backup, and keeps its data\n", target);
            continue;
        }
        if (kmr_xml_child(disk, "shareable")) {
            printf("  %s is NOT restored: other VMs may be using it\n", target);
            continue;
        }
        err = kmr_ctl_restore_image_disk(disk,
                                         restore->definition->storage ==
                                             KMR_CTL_STORAGE_REPLICATED,
                                         path, &image, ret_error);
        if (err) {
            return err;
        }
        printf("  %s replaces %s\n", target, kmr_ctl_restore_image_path(image));
        g_ptr_array_add(restore->images, image);
    }
    report_unused_images(restore, path);
    if (restore->images->len == 0) {
        return kmr_ctl_error_set(ret_error, -ENOENT,
                                 "%s has none of the disks in %s", restore->vm,
                                 path);
    }
    if (nvram && access(saved, F_OK) == 0) {
        printf("  the UEFI variables replace %s\n", nvram);
        g_ptr_array_add(restore->images,
                        kmr_ctl_restore_image_nvram(nvram, saved));
    }
    return 0;
}

static int prepare(struct kmr_ctl_restore *restore, const char *wanted,
                   char **ret_error)
{
    g_autofree char *damage = NULL;
    int err;

    if (geteuid() != 0) {
        return kmr_ctl_error_set(ret_error, -EPERM,
                                 "only root may restore a VM");
    }
    if ((err = choose_backup(restore, wanted, ret_error)) ||
        (err = read_vm(restore, ret_error)) ||
        (err = check_replicas(restore, ret_error))) {
        return err;
    }
    if (!wanted &&
        kmr_ctl_backup_store_is_foreign(restore->store, restore->dom)) {
        return kmr_ctl_error_set(
            ret_error, -EEXIST,
            "%s has the backups of a VM with another UUID; to use them "
            "anyway, add --from=%s",
            restore->store, restore->name);
    }
    err = kmr_ctl_backup_store_verify(restore->store, restore->name, &damage);
    return err ? kmr_ctl_error_set(ret_error, err,
                                   "%s; choose another backup with --from",
                                   damage)
               : plan(restore, ret_error);
}

/* ---- The restore ---- */

static bool is_closed(const char *vm)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const json_t *pair = kmr_ctl_pair_status_find(status, vm), *replica;
    size_t i;

    json_array_foreach(json_object_get(kmr_ctl_pair_status_disks(pair),
                                       "replicas"),
                       i, replica) {
        if (json_is_true(json_object_get(replica, "open"))) {
            return false;
        }
    }
    return status && !*kmr_ctl_pair_status_node(pair, "primary");
}

static int set_running(const char *vm, bool running, char **ret_error)
{
    int err;

    printf("%s: %s\n", vm, running ? "booting" : "shutting down");
    err = kmr_ctl_vm_resource_enable(vm, running, ret_error);
    return err ? err
               : kmr_ctl_vm_resource_wait(vm, running, RESOURCE_TIMEOUT_MS,
                                          ret_error);
}

/* Saving a disk can take hours, in which someone may have started the VM. */
static int require_disabled(const char *vm, char **ret_error)
{
    struct kmr_ctl_vm_resource resource;
    int err = kmr_ctl_vm_resource_get(vm, &resource, ret_error);

    if (!err && (resource.enabled || resource.active)) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "%s was enabled during the restore; repeat the command", vm);
    }
    return err;
}

int kmr_ctl_restore_stop(const char *vm, char **ret_error)
{
    int err = set_running(vm, false, ret_error);
    int64_t deadline_us = g_get_monotonic_time() + CLOSE_TIMEOUT_US;

    while (!err && !is_closed(vm)) {
        if (g_get_monotonic_time() >= deadline_us) {
            return kmr_ctl_error_set(
                ret_error, -ETIMEDOUT,
                "a QEMU may still use the disks; see: kemarictl status %s", vm);
        }
        g_usleep(POLL_US);
    }
    return err;
}

static int stop_and_keep(struct kmr_ctl_restore *restore, char **ret_error)
{
    g_autoptr(GDateTime) now = g_date_time_new_now_utc();
    g_autofree char *suffix =
        g_date_time_format(now, ".before-restore-%Y%m%dT%H%M%S.%fZ");
    int err = kmr_ctl_restore_stop(restore->vm, ret_error);

    /* The guest may have moved since the first check. */
    err = err ? err : check_replicas(restore, ret_error);
    for (unsigned i = 0; !err && i < restore->images->len; i++) {
        err = kmr_ctl_restore_image_keep(restore->images->pdata[i],
                                         restore->store, suffix, ret_error);
    }
    if (!err && restore->resource.restoring[0]) {
        printf("%s: this data is partly restored; the original is what the "
               "first attempt has kept\n",
               restore->vm);
    }
    return err ? err : require_disabled(restore->vm, ret_error);
}

static int replace(const struct kmr_ctl_restore *restore, char **ret_error)
{
    int err = kmr_ctl_vm_resource_set_restoring(restore->vm, restore->node,
                                                ret_error);

    /* A start may have come just before the parameter. */
    err = err ? err : require_disabled(restore->vm, ret_error);
    for (unsigned i = 0; !err && i < restore->images->len; i++) {
        err =
            kmr_ctl_restore_image_replace(restore->images->pdata[i], ret_error);
    }
    if (!err && restore->has_replicas) {
        printf("%s: selecting this node's replica\n", restore->vm);
        err = kmr_ctl_client_call(KMR_ARGV("force-boot", restore->vm,
                                           "--accept-data-loss"),
                                  120000, NULL, ret_error);
    }
    return err ? err
               : kmr_ctl_vm_resource_set_restoring(restore->vm, NULL,
                                                   ret_error);
}

int kmr_ctl_restore_apply(struct kmr_ctl_restore *restore, char **ret_error)
{
    const char *vm = restore->vm;
    int err;

    for (unsigned i = 0; i < restore->images->len; i++) {
        if ((err = kmr_ctl_restore_image_unpack(restore->images->pdata[i],
                                                ret_error))) {
            return err;
        }
    }
    if ((err = stop_and_keep(restore, ret_error))) {
        bool enabled = restore->resource.enabled &&
                       kmr_ctl_vm_resource_enable(vm, true, NULL) == 0;

        fprintf(stderr, "%s: no disk was changed%s\n", vm,
                enabled ? ", and the resource is enabled again" : "");
    } else if ((err = replace(restore, ret_error))) {
        fprintf(stderr, "%s: the restore is incomplete; repeat the command\n",
                vm);
    }
    return err;
}

/* ---- The entry points ---- */

static struct kmr_ctl_restore *new_restore(const char *vm, const char *store)
{
    struct kmr_ctl_restore restore = {
        .vm = vm,
        .store = g_strdup(store),
        .images = g_ptr_array_new_with_free_func(kmr_ctl_restore_image_free),
    };

    return g_memdup2(&restore, sizeof(restore));
}

void kmr_ctl_restore_cleanup(struct kmr_ctl_restore **variable)
{
    struct kmr_ctl_restore *restore = *variable;

    if (restore) {
        g_ptr_array_unref(restore->images);
        kmr_domxml_free(restore->dom);
        kmr_ctl_definition_free(restore->definition);
        g_free(restore->store);
        g_free(restore->name);
        g_free(restore);
    }
}

int kmr_ctl_restore_check(const char *vm, char **ret_error)
{
    KMR_CTL_RESTORE_AUTO struct kmr_ctl_restore *restore =
        new_restore(vm, NULL);
    int err = read_vm(restore, ret_error);

    if (err) {
        return err;
    }
    for (const xmlNode *disk = kmr_domxml_next_writable(restore->dom, NULL);
         disk; disk = kmr_domxml_next_writable(restore->dom, disk)) {
        g_autofree char *path = kmr_ctl_chain_location(disk);
        char target[64];

        kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", target,
                     sizeof(target));
        if (!path || kmr_xml_child(disk, "shareable")) {
            return kmr_ctl_error_set(
                ret_error, -ENOTSUP,
                "disk %s of %s could not be restored, because it is %s", target,
                vm,
                path ? "shareable"
                     : "not a file, a block device or an NBD export");
        }
    }
    return 0;
}

/* Returns true if `other` can restore each writable disk of `dom`. */
static bool has_disks_of(const struct kmr_domxml *other,
                         const struct kmr_domxml *dom)
{
    for (const xmlNode *disk = kmr_domxml_next_writable(dom, NULL); disk;
         disk = kmr_domxml_next_writable(dom, disk)) {
        g_autofree char *query = NULL;
        char target[64];

        kmr_xml_prop(kmr_xml_child(disk, "target"), "dev", target,
                     sizeof(target));
        query = g_strdup_printf(
            "devices/disk[target/@dev='%s'][not(readonly|shareable)]", target);
        if (!kmr_xml_find(xmlDocGetRootElement(kmr_domxml_doc(other)), query)) {
            return false;
        }
    }
    return true;
}

int kmr_ctl_restore_match(const char *vm, const char *store, const char *name,
                          char **ret_error)
{
    g_autofree char *path = g_build_filename(store, name, NULL);
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_domxml *dom = NULL, *saved = NULL;
    struct kmr_domxml_error error;
    int err = kmr_ctl_definition_get(vm, &definition, ret_error);

    if (err || (err = kmr_ctl_backup_store_domain(path, &saved, ret_error))) {
        return err;
    }
    if ((err = kmr_domxml_read_text(definition->xml, strlen(definition->xml),
                                    vm, &dom, &error))) {
        kmr_ctl_error_set(ret_error, err, "%s", error.text);
    } else if (strcmp(kmr_domxml_uuid(dom), kmr_domxml_uuid(saved)) != 0) {
        err = kmr_ctl_error_set(
            ret_error, -EINVAL,
            "%s has another UUID than in %s; undefine it, and define it again",
            vm, path);
    } else if (!has_disks_of(dom, saved) || !has_disks_of(saved, dom)) {
        err = kmr_ctl_error_set(
            ret_error, -EINVAL,
            "%s has other disks than in %s; run: kemarictl edit %s", vm, path,
            vm);
    }
    kmr_domxml_free(dom);
    kmr_domxml_free(saved);
    return err;
}

int kmr_ctl_restore_prepare(const char *vm, const char *store, const char *name,
                            struct kmr_ctl_restore **ret_restore,
                            char **ret_error)
{
    KMR_CTL_RESTORE_AUTO struct kmr_ctl_restore *restore =
        new_restore(vm, store);
    int err = prepare(restore, name, ret_error);

    if (err || (err = kmr_ctl_restore_match(vm, store, name, ret_error))) {
        return err;
    }
    *ret_restore = g_steal_pointer(&restore);
    return 0;
}

static int restore_main(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    g_autofree char *store = kmr_ctl_backup_store_path(args->operands[1], vm);
    KMR_CTL_RESTORE_AUTO struct kmr_ctl_restore *restore =
        new_restore(vm, store);
    g_autofree char *error = NULL;

    setlinebuf(stdout);
    if (prepare(restore, kmr_ctl_command_value(args, "--from"), &error) != 0) {
        return kmr_ctl_error_exit_status(error);
    }
    if (!kmr_ctl_command_flag(args, "--accept-data-loss")) {
        fprintf(
            stderr,
            "%s would be shut down, and boot without its later writes. The "
            "old images would be kept.\nTo proceed, add --accept-data-loss\n",
            vm);
        return KMR_CTL_USAGE;
    }
    if (kmr_ctl_restore_apply(restore, &error) == 0 &&
        set_running(vm, true, &error) == 0) {
        printf("%s: restored from %s; to follow its synchronization: kemarictl "
               "protect %s\n",
               vm, restore->name, vm);
    }
    return kmr_ctl_error_exit_status(error);
}

static const struct kmr_ctl_option restore_options[] = {
    { "--from", "BACKUP", "Restore BACKUP instead of the newest one", false },
    { "--accept-data-loss", NULL, "Proceed; otherwise only check the backup",
      false },
    { 0 },
};

KMR_CTL_COMMAND(restore) = {
    .name = "restore",
    .operands = "VM DIRECTORY",
    .options = restore_options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Boot a VM from a backup, and keep its old disks",
    .locks_vm = true,
    .unprivileged = true,
    .main = restore_main,
};
