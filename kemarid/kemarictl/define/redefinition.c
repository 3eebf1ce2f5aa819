/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares a new definition with the VM's past. See redefinition.h. */
#include "kemarictl/define/redefinition.h"

#include <errno.h>
#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/vm/records.h"

kmr_err kmr_ctl_redefinition_plan(struct kmr_ctl_operation *op,
                                  const struct kmr_ctl_definition *new,
                                  const char *former)
{
    KMR_CTL_PLAN(&op->plan, KMR_CTL_DEFINE, .vm = new->vm, .xml = new->xml,
                 .replaces = former,
                 .origin = new->storage == KMR_CTL_STORAGE_REPLICATED
                               ? new->origin
                               : NULL);
    TRY(kmr_ctl_judge_plan(&op->vm.cluster, &op->plan, false, NULL));
    return kmr_ctl_definition_validate(new);
}

/* ---- The disks of a guest ---- */

struct kmr_ctl_domain *kmr_ctl_redefinition_put_back(
    const struct kmr_ctl_vm *vm, const struct kmr_ctl_domain *new)
{
    struct kmr_ctl_domain *domain = kmr_ctl_domain_copy(vm->definition->domain);

    KMR_INFO_EACH(lost, vm->pair->redefined_disks) {
        auto disk = kmr_ctl_domain_disk(new, lost->disk);
        auto wrong = kmr_ctl_domain_disk(domain, lost->disk);

        if (!disk || g_strcmp0(disk->path ? disk->path : disk->identity[0],
                               lost->current) != 0) {
            continue;
        }
        xmlNode *copy = xmlDocCopyNode(disk->element, domain->root->doc, true);

        if (wrong) {
            xmlFreeNode(xmlReplaceNode(wrong->element, copy));
        } else {
            xmlAddChild(kmr_xml_ensure_child(domain->root, "devices"), copy);
        }
    }
    /* Only a copy has fields that describe the edited tree. */
    return kmr_ctl_domain_copy(domain);
}

static bool has_same_images(const struct kmr_ctl_disk *one,
                            const struct kmr_ctl_disk *other)
{
    if (!one || !other) {
        return one == other;
    }
    return g_strv_equal((const char **)one->identity,
                        (const char **)other->identity) &&
           has_same_images(one->backing, other->backing);
}

/* Returns true if `domain` writes to all that `other` writes to. */
static bool has_writable_disks_of(const struct kmr_ctl_domain *domain,
                                  const struct kmr_ctl_domain *other)
{
    KMR_CTL_EACH_WRITABLE(disk, other) {
        auto own = kmr_ctl_domain_disk(domain, disk->target);

        if (!has_same_images(own, disk) || !own->writable ||
            !g_str_equal(own->format, disk->format)) {
            return false;
        }
    }
    return g_strcmp0(domain->nvram, other->nvram) == 0;
}

/*
 * The definition must name the disks that the guest is writing to. A new
 * standby, the guard, the libvirt hook and a site's final copy all rely on
 * that.
 */
static kmr_err check_disks(const struct kmr_ctl_vm *vm,
                           const struct kmr_ctl_domain *new)
{
    const struct kmr_ctl_domain *used = kmr_ctl_redefinition_put_back(vm, new);

    if (has_writable_disks_of(used, new) && has_writable_disks_of(new, used)) {
        return 0;
    }
    KMR_INFO_EACH(lost, vm->pair->redefined_disks) {
        if (!has_same_images(kmr_ctl_domain_disk(used, lost->disk),
                             kmr_ctl_domain_disk(new, lost->disk))) {
            return kmr_ctl_fail(-EBUSY,
                                "the data of disk %s of %s is in %s; give it "
                                "that source",
                                lost->disk, vm->name, lost->current);
        }
    }
    return kmr_ctl_fail(
        -EBUSY,
        "to change the writable disks of %s, use `kemarictl attach` and "
        "`detach`, or first run: kemarictl stop %s",
        vm->name, vm->name);
}

kmr_err kmr_ctl_redefinition_check(const struct kmr_ctl_vm *vm,
                                   const struct kmr_ctl_definition *new)
{
    const struct kmr_ctl_definition *old = vm->definition;

    if (!old) {
        return 0;
    }
    if (!g_str_equal(old->domain->uuid, new->domain->uuid)) {
        return kmr_ctl_fail(-EEXIST,
                            "%s already exists with the UUID %s; keep "
                            "that <uuid>, or choose another <name>",
                            vm->name, old->domain->uuid);
    }
    if (!vm->resource.active && !vm->resource.enabled && !vm->primary[0]) {
        return 0;
    }
    if (old->storage != new->storage ||
        g_strcmp0(old->origin, new->origin) != 0) {
        return kmr_ctl_fail(-EBUSY,
                            "to change the storage mode or origin of %s, "
                            "first run: kemarictl stop %s",
                            vm->name, vm->name);
    }
    return check_disks(vm, new->domain);
}

/* ---- The first boot ---- */

/*
 * Warns that a new origin has no effect: the ownership record says which
 * replica boots, and it outlives the resource and the definition.
 */
static void warn_of_record(struct kmr_ctl_plan *plan,
                           const struct kmr_ctl_vm *vm, const char *origin)
{
    kmr_ctl_plan_note(plan,
                      "warning: %s has run in this cluster before. Unless its "
                      "UUID is new, that overrides the origin:",
                      vm->name);
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (vm->replicas[i].reported) {
            kmr_ctl_plan_note(plan, "  %s", vm->replicas[i].text);
        }
    }
    kmr_ctl_plan_note(plan,
                      "To boot the images on %s, run there before the start: "
                      "kemarictl force-boot %s",
                      origin, vm->name);
}

/*
 * The origin, whose images boot first, is by default the node on which the
 * command is typed. A missing image suggests that this is the wrong one.
 */
static void warn_of_origin(struct kmr_ctl_plan *plan,
                           const struct kmr_ctl_domain *domain,
                           const char *node)
{
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        if (disk->path && !disk->is_tpm && access(disk->path, F_OK) != 0 &&
            errno == ENOENT) {
            kmr_ctl_plan_note(plan,
                              "warning: %s first boots on %s, which lacks %s. "
                              "If another node has the data, define it again "
                              "with --origin=NODE.",
                              domain->vm, node, disk->path);
        }
    }
}

void kmr_ctl_redefinition_warn(struct kmr_ctl_plan *plan,
                               const struct kmr_ctl_vm *vm,
                               const struct kmr_ctl_definition *new)
{
    const char *old_origin = vm->definition ? vm->definition->origin : NULL;

    /* A generation of 0 means that no guest has booted under this name. */
    if (new->origin && vm->generation == 0) {
        /* A replica's history follows the UUID, as in a rename by hand. */
        if (kmr_ctl_records_is_history_of(vm->name, new->domain->uuid)) {
            kmr_ctl_plan_note(
                plan, "Its UUID has run in this cluster before, "
                      "so its newest replica boots, whatever the origin is.");
        }
        if (g_str_equal(new->origin, vm->node)) {
            warn_of_origin(plan, new->domain, vm->node);
        }
    } else if (vm->replicated && new->origin &&
               g_strcmp0(old_origin, new->origin) != 0) {
        warn_of_record(plan, vm, new->origin);
    }
}
