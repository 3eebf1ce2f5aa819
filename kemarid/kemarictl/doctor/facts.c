/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Gives the checks of the preconditions access to their sources. */
#include "kemarictl/doctor/facts.h"

#include <stdlib.h>

#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/domain.h"

#define TOOL_TIMEOUT_MS 2000u

static json_t *valid_text(const char *text)
{
    g_autofree char *valid = g_utf8_make_valid(text ? text : "", -1);

    return json_string(valid);
}

void kmr_ctl_facts_report(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_case *found)
{
    const char *vm = found->vm ? found->vm : facts->vm;
    json_auto_t *item =
        json_pack("{s:o, s:o, s:o, s:o, s:o, s:o, s:o, s:o}", "node",
                  valid_text(found->node), "vm", valid_text(vm), "domain",
                  valid_text(vm ? kmr_ctl_domain_word(vm) : NULL), "name",
                  valid_text(found->name), "value", valid_text(found->value),
                  "wanted", valid_text(found->wanted), "command",
                  valid_text(found->command), "at", valid_text(found->at));

    if (!kmr_ctl_json_contains(facts->cases, item)) {
        json_array_append(facts->cases, item);
    }
}

bool kmr_ctl_facts_next_property(const struct kmr_ctl_facts *facts,
                                 const char *names,
                                 struct kmr_ctl_property *property)
{
    const xmlNode *pair =
        kmr_xml_findf(facts->config,
                      "(crm_config/*/nvpair[@value != '#default']"
                      "[contains(' %s ', concat(' ', @name, ' '))])[%d]",
                      names, ++property->position);

    kmr_xml_prop(pair, "id", property->id, sizeof(property->id));
    kmr_xml_prop(pair, "name", property->name, sizeof(property->name));
    kmr_xml_prop(pair, "value", property->value, sizeof(property->value));
    property->is_plain =
        pair && kmr_xml_prop_is(pair->parent, "id", "cib-bootstrap-options");
    return pair != NULL;
}

void kmr_ctl_facts_report_property(struct kmr_ctl_facts *facts,
                                   const struct kmr_ctl_property *property,
                                   const char *value)
{
    g_autofree char *command =
        property->is_plain
            ? g_strdup_printf("pcs property set %s=%s", property->name, value)
            : g_strdup_printf("crm_attribute --name %s --id %s --update %s",
                              property->name, property->id, value);

    KMR_CTL_UNMET(facts, .name = property->name, .value = property->value,
                  .wanted = command);
}

GStrv kmr_ctl_facts_nodes(const struct kmr_ctl_facts *facts)
{
    g_autoptr(GStrvBuilder) names = g_strv_builder_new();
    const xmlNode *node;
    char name[256];

    for (int i = 1;
         (node = kmr_xml_findf(facts->config,
                               "nodes/node[not(@type='remote')][%d]", i));
         i++) {
        /* The names become parts of XPaths. */
        if (kmr_xml_prop(node, "uname", name, sizeof(name)) &&
            kmr_text_is_name(name)) {
            g_strv_builder_add(names, name);
        }
    }
    return g_strv_builder_end(names);
}

const struct kmr_info_member *kmr_ctl_facts_member(
    const struct kmr_ctl_facts *facts, const char *node)
{
    return KMR_INFO_FIND(facts->status->members, name, node);
}

bool kmr_ctl_facts_only_votes(const struct kmr_ctl_facts *facts,
                              const char *node)
{
    const struct kmr_info_member *member = kmr_ctl_facts_member(facts, node);

    return member && member->vote_only;
}

/* libcmap has no timeout, and would wait forever for a hung Corosync. */
long kmr_ctl_facts_corosync(const char *key, long unset)
{
    g_autofree char *out = NULL;
    const char *value;

    QUIETLY(kmr_ctl_program_run(KMR_ARGV("corosync-cmapctl", "-g", key), NULL,
                                TOOL_TIMEOUT_MS, &out));
    value = out ? strchr(out, '=') : NULL;
    return value ? strtol(value + 1, NULL, 10) : unset;
}

bool kmr_ctl_facts_has_qdevice(void)
{
    return kmr_ctl_facts_corosync("quorum.device.model", -1) >= 0;
}
