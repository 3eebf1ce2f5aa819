/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The rule that no two VMs have the same name, UUID, writable image or MAC
 * address, as after the copy of an XML. libvirt and QEMU notice that only
 * within one node. A new name must also be usable.
 */
#include <errno.h>

#include "common/vm_id.h"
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

/* An address that `old` has, too, must not prevent other changes. */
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
    return kmr_ctl_unique_find(other, new);
}

/* A damaged definition has no claim, but still has its name. */
static bool exists(const xmlNode *config, const char *vm)
{
    g_auto(GStrv) defined = kmr_ctl_definition_list(config);

    return kmr_info_contains((const char **)defined, vm) ||
           kmr_ctl_vm_resource_primitive(config, vm);
}

/* A VM that exists keeps any name. `new` is NULL if the XML is invalid. */
static kmr_err check_name(const struct kmr_ctl_evidence *evidence,
                          const struct kmr_ctl_effect *effect,
                          const struct kmr_ctl_domain *new)
{
    if (!exists(evidence->cluster->config, effect->vm)) {
        g_autofree char *name = kmr_vm_id_name(effect->vm);

        return kmr_ctl_new_name_check(new ? new->name : name);
    }
    const struct kmr_ctl_claim *namesake =
        KMR_INFO_FIND(evidence->claims, vm, effect->vm);
    const struct kmr_ctl_domain *known = namesake ? namesake->domain : NULL;
    /* An interrupted rename may have left the VM under both names. */
    bool is_same = new != NULL &&known &&g_str_equal(known->uuid, new->uuid);

    if (effect->replaces && !is_same) {
        return kmr_ctl_fail(-EEXIST, "the cluster already has a VM named %s",
                            effect->vm);
    }
    return 0;
}

static void judge_definition(const struct kmr_ctl_evidence *evidence,
                             const struct kmr_ctl_effect *effect,
                             struct kmr_ctl_ruling *ruling)
{
    const char *former = effect->replaces ? effect->replaces : effect->vm;
    auto old = KMR_INFO_FIND(evidence->claims, vm, former);
    auto new = kmr_ctl_domain_try(effect->xml);
    char *refusal = NULL;
    int err = CATCH(&refusal, check_name(evidence, effect, new));

    if (err) {
        KMR_CTL_REMARK(ruling, .err = err,
                       .text = kmr_ctl_keep(refusal, g_free));
        return;
    }
    KMR_INFO_EACH(claim, evidence->claims) {
        if (!new || g_str_equal(claim->vm, effect->vm) ||
            g_str_equal(claim->vm, former)) {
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
            KMR_CTL_REMARK(ruling, .err = -EEXIST,
                           .text = kmr_ctl_text("%s belongs to the VM %s; "
                                                "choose another",
                                                what, claim->vm));
            return;
        }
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
}
