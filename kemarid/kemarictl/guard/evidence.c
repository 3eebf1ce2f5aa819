/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gathers what the guard needs beyond the snapshot. See evidence.h. */
#include "kemarictl/guard/evidence.h"

#include "kemarictl/guard/boot_hosts.h"
#include "kemarictl/guard/forecast.h"
#include "kemarictl/guard/rivals.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/task.h"

static void add_claim(struct kmr_ctl_evidence *evidence, const char *vm,
                      const struct kmr_ctl_definition *definition,
                      const char *file)
{
    struct kmr_ctl_claim claim = {
        .vm = kmr_ctl_text("%s", vm),
        .domain = definition ? kmr_ctl_domain_copy(definition->domain) : NULL,
        .file = kmr_ctl_text("%s", file),
    };

    KMR_CTL_APPEND_COPY(evidence->claims, claim);
}

/* A definition is in the CIB, or in the file of the parameter `config`. */
static void gather_claims(struct kmr_ctl_evidence *evidence)
{
    const xmlNode *config = evidence->cluster->config;
    g_auto(GStrv) vms = kmr_ctl_definition_list(config);

    KMR_INFO_EACH(vm, vms) {
        KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *stored = NULL;

        /* A VM with a damaged definition cannot boot. */
        if (QUIETLY(kmr_ctl_definition_load(config, vm, &stored)) == 0) {
            add_claim(evidence, vm, stored, "");
        }
    }
    KMR_XML_EACH(primitive, config,
                 "resources//" KMR_CTL_CIB_VM
                 "[*/nvpair[@name='config']/@value!='']") {
        KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *from_file =
            kmr_ctl_definition_of_primitive(primitive);
        struct kmr_ctl_vm_resource resource =
            kmr_ctl_vm_resource_parse(primitive);
        g_autofree char *vm = kmr_ctl_vm_resource_vm(&resource);

        add_claim(evidence, vm, from_file, resource.config);
    }
}

/*
 * Returns true if the guard has to check that the guest of `effect` can boot.
 * That holds for each RESTART. It does not for an urgent BOOT, or for that of a
 * guest that runs and that the plan does not stop.
 */
static bool boots(const struct kmr_ctl_evidence *evidence,
                  const struct kmr_ctl_effect *effect)
{
    if (effect->urgent || effect->kind != KMR_CTL_BOOT) {
        return effect->kind == KMR_CTL_RESTART;
    }
    return !*kmr_ctl_evidence_pair(evidence, effect->vm)->primary.node ||
           kmr_ctl_plan_find(evidence->plan, KMR_CTL_STOPS, effect->vm);
}

kmr_err kmr_ctl_evidence_gather(struct kmr_ctl_evidence *evidence)
{
    if (kmr_ctl_plan_find(evidence->plan, KMR_CTL_DEFINE, NULL)) {
        TRY(kmr_ctl_cluster_require(evidence->cluster, KMR_CTL_CLUSTER_CONFIG));
        gather_claims(evidence);
    }
    KMR_INFO_EACH(effect, evidence->plan->effects) {
        /* A definition that has `begun` has passed this check already. */
        if (effect->kind == KMR_CTL_DEFINE && !effect->begun &&
            !evidence->hasty) {
            TRY(kmr_ctl_rivals_find(evidence, effect));
        }
        if (boots(evidence, effect)) {
            KMR_CTL_APPEND(evidence->boots,
                           kmr_ctl_boot_hosts_inspect(evidence, effect));
        }
    }
    return kmr_ctl_forecast(evidence);
}
