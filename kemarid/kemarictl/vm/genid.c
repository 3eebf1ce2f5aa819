/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives a VM a new generation ID; see genid.h. */
#include "kemarictl/vm/genid.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"

static bool has_fixed_id(const struct kmr_ctl_domain *domain)
{
    return domain && domain->genid && *domain->genid;
}

bool kmr_ctl_genid_replace(struct kmr_ctl_domain *domain)
{
    if (!has_fixed_id(domain)) {
        return false;
    }
    g_free(domain->genid);
    domain->genid = g_uuid_string_random();
    xmlNodeSetContent(kmr_xml_child(domain->root, "genid"),
                      BAD_CAST domain->genid);
    return true;
}

kmr_err kmr_ctl_genid_renew(xmlNode *config, const char *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    int err = kmr_ctl_definition_load(config, vm, &definition);

    if (err) {
        return err == -ENOENT ? 0 : err;
    }
    if (!kmr_ctl_genid_replace(definition->domain)) {
        return 0;
    }
    g_free(definition->xml);
    definition->xml = g_strdup(kmr_ctl_domain_dump(definition->domain));
    return kmr_ctl_definition_set(config, definition);
}

const char *kmr_ctl_genid_describe(const struct kmr_ctl_definition *definition)
{
    if (!definition || !has_fixed_id(definition->domain)) {
        return NULL;
    }
    if (definition->file) {
        return kmr_ctl_text("WARNING: the guest keeps its generation ID, and "
                            "will not notice that it goes back in time; first "
                            "empty the <genid> in %s, on each host",
                            definition->file);
    }
    return "  the guest gets a new generation ID";
}
