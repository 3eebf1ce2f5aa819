/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the cluster's properties for the checks. See property.h. */
#include "kemarictl/doctor/property.h"

#include <stdlib.h>

struct kmr_ctl_property **kmr_ctl_property_list(
    const struct kmr_ctl_facts *facts, const char *names)
{
    struct kmr_ctl_property **list = NULL;

    KMR_XML_EACH(nvpair, facts->config,
                 "crm_config/*/nvpair[@value != '#default']"
                 "[contains(' %s ', concat(' ', @name, ' '))]",
                 names) {
        struct kmr_ctl_property property = {
            .name = kmr_ctl_xml_str(nvpair, "@name"),
            .value = kmr_ctl_xml_str(nvpair, "@value"),
        };

        /* pcs changes only this set. In any other, the command needs the ID. */
        if (!kmr_xml_prop_is(nvpair->parent, "id", "cib-bootstrap-options")) {
            property.id = kmr_ctl_xml_str(nvpair, "@id");
        }
        KMR_CTL_APPEND_COPY(list, property);
    }
    return list;
}

void kmr_ctl_property_report(struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_property *property,
                             const char *wanted)
{
    const char *command =
        kmr_ctl_text("pcs property set %s=%s", property->name, wanted);

    if (property->id) {
        command = kmr_ctl_text("crm_attribute --name %s --id %s --update %s",
                               property->name, property->id, wanted);
    }
    KMR_CTL_UNMET(facts, .name = property->name, .value = property->value,
                  .command = command);
}

long kmr_ctl_property_seconds(const struct kmr_ctl_property *property)
{
    char *unit;
    long value = strtol(property->value, &unit, 10);

    if (value < 0) {
        return -1;
    }
    value = MIN(value, G_MAXINT);
    unit += strspn(unit, " ");
    if (g_ascii_strncasecmp(unit, "ms", 2) == 0) {
        return (value + 999) / 1000;
    }
    if (g_ascii_tolower(*unit) == 'h') {
        return value * 3600;
    }
    return g_ascii_tolower(*unit) == 'm' ? value * 60 : value;
}
