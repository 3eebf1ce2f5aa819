/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names a VM's libvirt domain in messages. See domain.h. */
#include "kemarictl/vm/domain.h"

#include <string.h>

#include <glib.h>

#include "common/vm_id.h"
#include "core/text.h"
#include "hypervisor/domxml.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cluster.h"

/* Returns the VM's domain as a scratch value, or NULL. */
static const struct kmr_ctl_domain *look_up(const char *vm)
{
    /* An ID keeps its name, so only an unknown one needs a newer snapshot. */
    static struct kmr_ctl_cluster cluster;
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_ctl_domain *domain;

    /* The local cache comes first, so that `status` works without Pacemaker. */
    if (QUIETLY(kmr_ctl_domain_read_file(
            kmr_ctl_text(KMR_DOMXML_CACHE_DIR "%s.xml", vm), &domain)) == 0) {
        return domain;
    }
    if (QUIETLY(kmr_ctl_definition_get(cluster.config, vm, &definition)) != 0) {
        QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
        QUIETLY(kmr_ctl_definition_get(cluster.config, vm, &definition));
    }
    return definition ? kmr_ctl_domain_copy(definition->domain) : NULL;
}

const char *kmr_ctl_domain_name(const char *vm)
{
    KMR_CTL_SCRATCH_SCOPE;
    g_autofree char *name = kmr_vm_id_name(vm);
    /* kmr_vm_id_name() returns the ID itself if it does not know the name. */
    bool is_unknown = kmr_vm_id_is_derived(vm) && strcmp(name, vm) == 0;
    const struct kmr_ctl_domain *domain = is_unknown ? look_up(vm) : NULL;

    return g_intern_string(domain ? domain->name : name);
}

void kmr_ctl_domain_add_names(json_t *reply)
{
    json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(reply, "pairs"), i, pair) {
        const char *vm = kmr_ctl_json_str(pair, "name");
        const char *name = kmr_ctl_domain_name(vm);

        if (strcmp(name, vm) != 0) {
            json_object_set_new(pair, "domain", json_string(name));
        }
    }
}

const char *kmr_ctl_domain_word(const char *vm)
{
    const char *name = kmr_ctl_domain_name(vm);
    g_autofree char *quoted = NULL, *word = NULL;

    /* `virsh destroy 101` would end the domain that has the number 101. */
    if (kmr_ctl_program_virsh_mistakes(name)) {
        if (QUIETLY(kmr_ctl_program_virsh_domain(vm, &word)) == 0) {
            return g_intern_string(word);
        }
        const struct kmr_ctl_domain *domain = look_up(vm);

        if (domain) {
            return g_intern_string(domain->uuid);
        }
    }
    if (kmr_text_is_name(name)) {
        return name;
    }
    quoted = g_shell_quote(name);
    word = g_strconcat(name[0] == '-' ? "--domain=" : "", quoted, NULL);
    return g_intern_string(word);
}
