/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The rule that no two VMs have the same name, UUID, writable image or MAC
 * address, as after the copy of an XML. libvirt and QEMU notice that only
 * within one node. The guests outside Kemari count, too. A new name must also
 * be usable, and a path must mean the same in any directory.
 */
#include <errno.h>

#include "common/vm_id.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/guard/unique.h"
#include "kemarictl/util/new_name.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/definition.h"

const char *kmr_ctl_unique_find(const struct kmr_ctl_domain *one,
                                const struct kmr_ctl_domain *other)
{
    if (g_str_equal(one->name, other->name)) {
        return kmr_ctl_text("the name %s", one->name);
    }
    if (g_str_equal(one->uuid, other->uuid)) {
        return kmr_ctl_text("the UUID %s", one->uuid);
    }
    if (one->nvram && g_strcmp0(one->nvram, other->nvram) == 0) {
        return kmr_ctl_text("the image %s", one->nvram);
    }
    KMR_CTL_EACH_WRITABLE(ours, one) {
        KMR_CTL_EACH_DISK(theirs, other) {
            const char *image = kmr_ctl_disk_uses(theirs, ours);

            if (image) {
                return image;
            }
        }
    }
    return NULL;
}

static bool has_mac(const struct kmr_ctl_domain *domain, const char *mac)
{
    return domain && kmr_info_contains((const char **)domain->macs, mac);
}

/*
 * Returns what `new` must not share with the domain of another VM, or NULL. A
 * MAC address that its `old` definition has, too, must not prevent other
 * changes.
 */
static const char *find_conflict(const struct kmr_ctl_domain *new,
                                 const struct kmr_ctl_domain *old,
                                 const struct kmr_ctl_domain *other)
{
    const char *what = kmr_ctl_unique_find(new, other);

    if (what) {
        return what;
    }
    KMR_INFO_EACH(mac, new->macs) {
        if (has_mac(other, mac) && !has_mac(old, mac)) {
            return kmr_ctl_text("the MAC address %s", mac);
        }
    }
    /* `new` may also read an image that the other VM writes. */
    return kmr_ctl_unique_find(other, new);
}

/* A damaged definition has no claim, but still has its name. */
static bool exists(const xmlNode *config, const char *vm)
{
    g_auto(GStrv) defined = kmr_ctl_definition_list(config);

    return kmr_info_contains((const char **)defined, vm) ||
           kmr_ctl_vm_resource_primitive(config, vm);
}

/*
 * Checks the name of a new VM, and that a rename takes none that is in use. A
 * VM that exists keeps any name. `domain` is NULL if the XML is invalid.
 */
static kmr_err check_name(const struct kmr_ctl_evidence *evidence,
                          const struct kmr_ctl_effect *effect,
                          const struct kmr_ctl_domain *domain)
{
    if (!exists(evidence->cluster->config, effect->vm)) {
        g_autofree char *name = kmr_vm_id_name(effect->vm);

        return kmr_ctl_new_name_check(domain ? domain->name : name);
    }
    const struct kmr_ctl_claim *namesake =
        KMR_INFO_FIND(evidence->claims, vm, effect->vm);
    const struct kmr_ctl_domain *known = namesake ? namesake->domain : NULL;
    /* An interrupted rename may have left the VM under both names. */
    bool is_same = known && domain && g_str_equal(known->uuid, domain->uuid);

    if (effect->replaces && !is_same) {
        return kmr_ctl_fail(-EEXIST, "the cluster already has a VM named %s",
                            effect->vm);
    }
    return 0;
}

/*
 * Finds a writable image that two disks of `domain` use. QEMU locks it, so such
 * a domain does not start.
 */
static const char *find_twice(const struct kmr_ctl_domain *domain)
{
    KMR_CTL_EACH_WRITABLE(ours, domain) {
        KMR_CTL_EACH_DISK(other, domain) {
            const char *image = kmr_ctl_disk_uses(other, ours);

            if (image && other != ours &&
                !kmr_xml_child(ours->element, "shareable")) {
                return kmr_ctl_text("the disks %s and %s both use %s",
                                    ours->target, other->target, image);
            }
        }
    }
    return NULL;
}

/* Finds a disk with a relative path, unless `old` has it already. */
static const char *find_relative(const struct kmr_ctl_domain *new,
                                 const struct kmr_ctl_domain *old)
{
    KMR_CTL_EACH_DISK(disk, new) {
        auto known = old ? kmr_ctl_domain_disk(old, disk->target) : NULL;

        if (disk->path && !g_path_is_absolute(disk->path) &&
            !(known && g_strcmp0(known->path, disk->path) == 0)) {
            return kmr_ctl_text("%s is not an absolute path", disk->path);
        }
    }
    return NULL;
}

/*
 * Finds an image that holds the data of another VM, although that VM's
 * definition does not name it. This happens after an older CIB has returned.
 */
static const char *find_lost_image(const struct kmr_ctl_evidence *evidence,
                                   const struct kmr_ctl_domain *new,
                                   const char *own_vm)
{
    KMR_INFO_EACH(pair, evidence->cluster->status->pairs) {
        KMR_CTL_EACH_DISK(disk, new) {
            if (disk->path && !g_str_equal(pair->name, own_vm) &&
                KMR_INFO_FIND(pair->redefined_disks, current, disk->path)) {
                return kmr_ctl_text("the image %s has the data of the VM %s",
                                    disk->path, pair->name);
            }
        }
    }
    return NULL;
}

/*
 * Returns the first conflict of `new`, or NULL. `former` is its VM's ID now.
 * Adds a warning to `ruling` for each definition that cannot be read.
 */
static const char *find_clash(const struct kmr_ctl_evidence *evidence,
                              const struct kmr_ctl_domain *new,
                              const char *former, struct kmr_ctl_ruling *ruling)
{
    auto old = KMR_INFO_FIND(evidence->claims, vm, former);
    const char *relative = find_relative(new, old ? old->domain : NULL);

    if (relative) {
        return relative;
    }
    KMR_INFO_EACH(claim, evidence->claims) {
        if (g_str_equal(claim->vm, new->vm) || g_str_equal(claim->vm, former)) {
            continue;
        }
        if (!claim->domain) {
            KMR_CTL_REMARK(ruling,
                           .text =
                               kmr_ctl_text("warning: cannot read %s; check "
                                            "that %s has other disks",
                                            claim->file, claim->vm));
            continue;
        }
        const char *what =
            find_conflict(new, old ? old->domain : NULL, claim->domain);

        if (what) {
            return kmr_ctl_text("%s belongs to the VM %s", what, claim->vm);
        }
    }
    if (evidence->rivals) {
        return evidence->rivals[0];
    }
    const char *twice = find_twice(new);

    return twice ? twice : find_lost_image(evidence, new, former);
}

static void judge_definition(const struct kmr_ctl_evidence *evidence,
                             const struct kmr_ctl_effect *effect,
                             struct kmr_ctl_ruling *ruling)
{
    const char *former = effect->replaces ? effect->replaces : effect->vm;
    auto new = kmr_ctl_domain_try(effect->xml);
    char *refusal = NULL;
    int err = CATCH(&refusal, check_name(evidence, effect, new));

    if (err) {
        KMR_CTL_REMARK(ruling, .err = err,
                       .text = kmr_ctl_keep(refusal, g_free));
        return;
    }
    const char *clash = new ? find_clash(evidence, new, former, ruling) : NULL;

    if (clash) {
        KMR_CTL_REMARK(ruling, .err = -EEXIST,
                       .text = kmr_ctl_text("%s; choose another", clash));
    }
}

void kmr_ctl_rule_unique(const struct kmr_ctl_evidence *evidence,
                         struct kmr_ctl_ruling *ruling)
{
    KMR_INFO_EACH(effect, evidence->plan->effects) {
        if (effect->kind == KMR_CTL_DEFINE) {
            judge_definition(evidence, effect, ruling);
        }
    }
    KMR_INFO_EACH(doubt, evidence->doubts) {
        KMR_CTL_REMARK(ruling, .text = kmr_ctl_text("warning: %s", doubt));
    }
}
