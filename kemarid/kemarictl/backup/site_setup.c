/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sets a VM up for two sites; see docs/design/operations.md. */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/backup/backup.h"
#include "kemarictl/backup/site_disks.h"
#include "kemarictl/backup/site_ticket.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/vm/cib.h"
#include "storage/sharedfs.h"

static kmr_err set_directory(const char *directory, const char *vm,
                             char *ret_path, size_t size)
{
    g_autofree char *path = kmr_ctl_backup_store_path(directory, vm);
    struct kmr_sharedfs fs;

    if (kmr_sharedfs_find(directory, NULL, &fs) == 0 && fs.hides_changes) {
        return kmr_ctl_fail(
            -EINVAL,
            "a copy to %s could hang, or seem outdated; on each host, mount it "
            "with soft,lookupcache=none",
            directory);
    }
    if (!g_utf8_validate(path, -1, NULL) ||
        g_strlcpy(ret_path, path, size) >= size) {
        return kmr_ctl_fail(-EINVAL, "the path %s is too long, or not UTF-8",
                            path);
    }
    return kmr_ctl_backup_check_store(path);
}

static kmr_err refuse_one_directory(const struct kmr_ctl_site *site)
{
    return kmr_ctl_fail(
        -EINVAL,
        "%s and %s are one directory; each site needs one on its own storage",
        site->incoming, site->outgoing);
}

/* Two mounts of one export have different paths and device numbers. */
static kmr_err require_two_directories(const struct kmr_ctl_site *site)
{
    g_autofree char *name = g_uuid_string_random();
    g_autofree char *here = g_build_filename(site->incoming, name, NULL);
    g_autofree char *there = g_build_filename(site->outgoing, name, NULL);
    bool same =
        QUIETLY(kmr_ctl_root_dir_make(here)) == 0 && access(there, F_OK) == 0;

    kmr_ctl_root_dir_remove(site->incoming, name);
    return same ? refuse_one_directory(site) : 0;
}

/* The demotion of one VM would stop all others that have its ticket. */
static kmr_err require_own_ticket(const xmlNode *config,
                                  const struct kmr_ctl_site *site)
{
    KMR_INFO_EACH(other, kmr_ctl_site_record_all(config)) {
        if (g_str_equal(other->ticket, site->ticket) &&
            !g_str_equal(other->vm, site->vm)) {
            return kmr_ctl_fail(
                -EEXIST, "the ticket %s belongs to %s; give each VM its own",
                site->ticket, other->vm);
        }
    }
    return kmr_ctl_site_ticket_check(site->ticket);
}

/* With swapped directories, this would be the other site's record. */
static kmr_err require_unused(const struct kmr_ctl_site *site)
{
    g_autofree char *path =
        g_build_filename(site->incoming, KMR_CTL_SITE_FILE, NULL);

    if (access(path, F_OK) == 0) {
        return kmr_ctl_fail(
            -EEXIST,
            "%s exists; name this site's directory first, or delete the "
            "file if its cluster is gone",
            path);
    }
    return 0;
}

/* Only the peer's record can show that it has no newer data. */
static kmr_err plan_primary(struct kmr_ctl_site *site)
{
    struct kmr_ctl_site peer;

    TRY(kmr_ctl_site_record_peer(site, &peer));
    if (peer.generation > site->generation) {
        return kmr_ctl_fail(
            -EEXIST,
            "the other site has newer data of %s; disable its resource here",
            site->vm);
    }
    if (site->generation == 0) {
        site->generation = site->disks = time(NULL);
    }
    site->role = KMR_CTL_SITE_PRIMARY;
    return 0;
}

/* Lets the VM run only while this site holds the ticket. */
static kmr_err require_ticket(xmlNode *config, const struct kmr_ctl_site *site)
{
    TRY(kmr_ctl_vm_resource_create(config, site->vm));
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(
        kmr_ctl_vm_resource_primitive(config, site->vm));
    const char *id = resource.clone[0] ? resource.clone : resource.id;

    kmr_ctl_cib_put(kmr_xml_child(config, "constraints"),
                    "<rsc_ticket id='kemari-ticket-%s' rsc='%s' ticket='%s' "
                    "loss-policy='stop'/>",
                    id, id, site->ticket);
    return 0;
}

static kmr_err assume_setup(xmlNode *config, const void *data)
{
    const struct kmr_ctl_site *site = data;

    if (kmr_ctl_site_record_is_primary(site)) {
        TRY(kmr_ctl_site_ticket_assume_granted(config, site->ticket));
    }
    return require_ticket(config, site);
}

/* Fills in the new record. A repeated setup keeps the role. */
static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *ticket = kmr_ctl_command_value(op->args, "--ticket");
    const char *vm = op->vm.name, *const *operands = op->args->operands;
    struct kmr_ctl_site *site = &op->vm.site;
    bool primary = site->generation == 0 ? op->vm.resource.enabled
                                         : kmr_ctl_site_record_is_primary(site);

    /* A VM whose resource was deleted gets a new one. */
    if (op->vm.has_resource || !op->vm.has_site) {
        TRY(kmr_ctl_vm_require(&op->vm, KMR_CTL_NEEDS_RESOURCE));
    }
    if (site->unconfirmed) {
        kmr_ctl_plan_summarize(
            &op->plan,
            "the record of %s is trusted, if it has these directories.", vm);
        KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = vm);
        return 0;
    }
    g_strlcpy(site->vm, vm, sizeof(site->vm));
    if (ticket || !op->vm.has_site) {
        g_strlcpy(site->ticket, ticket ? ticket : vm, sizeof(site->ticket));
    }
    TRY(kmr_ctl_site_disks_check(&op->vm));
    TRY(require_own_ticket(op->vm.cluster.config, site));
    TRY(set_directory(operands[1], vm, site->incoming, sizeof(site->incoming)));
    TRY(set_directory(operands[2], vm, site->outgoing, sizeof(site->outgoing)));
    if (strcmp(site->incoming, site->outgoing) == 0) {
        TRY(refuse_one_directory(site));
    }
    if (!op->vm.has_site) {
        TRY(require_unused(site));
    }
    if (primary) {
        TRY(plan_primary(site));
    }
    kmr_ctl_plan_summarize(&op->plan,
                           "this site is %s, and %s needs the ticket %s.",
                           kmr_ctl_site_record_role(site), vm, site->ticket);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = vm, .edit = assume_setup,
                 .data = site);
    return 0;
}

static kmr_err set_up(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_site *site = &op->vm.site;

    if (site->unconfirmed) {
        TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, kmr_ctl_site_record_confirm,
                                   site, op->args->operands[1],
                                   op->args->operands[2]));
        printf("%s: the record is confirmed; this site is %s\n", site->vm,
               kmr_ctl_site_record_role(site));
        return 0;
    }
    TRY(kmr_ctl_root_dir_make(site->incoming));
    TRY(kmr_ctl_root_dir_make(site->outgoing));
    TRY(require_two_directories(site));
    /* Without the ticket, the constraint would stop the guest. */
    if (kmr_ctl_site_record_is_primary(site)) {
        TRY(kmr_ctl_site_ticket_grant(site->ticket));
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster, require_ticket, site));
    TRY(kmr_ctl_site_record_save(&op->vm.cluster, site, site->role));
    puts("On each host, run: systemctl enable --now kemari-site.timer");
    return 0;
}

static const struct kmr_ctl_option options[] = {
    { "--ticket", "NAME", "Use this ticket of booth (default: the VM's name)",
      false },
    { 0 },
};

KMR_CTL_COMMAND(site_setup) = {
    .name = "site setup",
    .operands = "VM IN OUT",
    .options = options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Keep a copy of a VM at a second site (experimental)",
    .details =
        "This site receives copies in the directory IN, and sends them to OUT.",
    .needs = KMR_CTL_NEEDS_DEFINITION,
    /* To finish another operation, the directories may have to change. */
    .tolerates = KMR_CTL_UNFINISHED_ANY & ~KMR_CTL_UNFINISHED_TRANSFER,
    .check = check,
    .run = set_up,
};
