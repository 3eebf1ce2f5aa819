/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks that a site's copies can replace a VM's disks; see site_disks.h. */
#include "kemarictl/backup/site_disks.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/backup/restore_plan.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/scratch.h"

kmr_err kmr_ctl_site_disks_check(const struct kmr_ctl_vm *vm)
{
    if (vm->definition->storage == KMR_CTL_STORAGE_RESERVED) {
        return kmr_ctl_fail(-ENOTSUP,
                            "%s has reserved disks, and so can have no "
                            "second site",
                            vm->name);
    }
    TRY(kmr_ctl_restore_plan_check_no_state(vm->name));
    KMR_CTL_EACH_WRITABLE(disk, vm->definition->domain) {
        const char *path = kmr_ctl_chain_location(disk);

        if (!path || kmr_xml_child(disk->element, "shareable")) {
            return kmr_ctl_fail(
                -ENOTSUP,
                "disk %s of %s could not be restored, because it is %s",
                disk->target, vm->name,
                path ? "shareable"
                     : "not a file, a block device or an NBD export");
        }
    }
    return 0;
}

static bool has_disks_of(const struct kmr_ctl_domain *other,
                         const struct kmr_ctl_domain *domain)
{
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        if (!kmr_ctl_restore_plan_counterpart(other, disk) ||
            kmr_xml_child(disk->element, "shareable")) {
            return false;
        }
    }
    return true;
}

kmr_err kmr_ctl_site_disks_match(const struct kmr_ctl_vm *vm, const char *store,
                                 const char *name)
{
    const struct kmr_ctl_domain *domain = vm->definition->domain;
    const char *path = kmr_ctl_text("%s/%s", store, name);
    struct kmr_ctl_domain *saved = NULL;

    TRY(kmr_ctl_restore_plan_check_no_state(vm->name));
    TRY(kmr_ctl_backup_store_domain(path, &saved));
    if (!g_str_equal(domain->uuid, saved->uuid)) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s has another UUID than in %s; undefine it, and define it again",
            vm->name, path);
    }
    if (!has_disks_of(domain, saved) || !has_disks_of(saved, domain)) {
        return kmr_ctl_fail(
            -EINVAL, "%s has other disks than in %s; run: kemarictl edit %s",
            vm->name, path, vm->name);
    }
    return 0;
}
