/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks Pacemaker (crm_mon) about the cluster and its plan for a VM. */
#include "kemarictl/ctl.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include <libxml/parser.h>

#include "hypervisor/xmltree.h"

#define ASK_S 30 /* `watch` would ask each second */

static xmlDoc *ask_pacemaker(void)
{
    static xmlDoc *doc;
    static time_t asked;
    FILE *pipe;

    if (asked != 0 && time(NULL) < asked + ASK_S) {
        return doc;
    }
    asked = time(NULL);
    xmlFreeDoc(doc);
    doc = NULL;
    pipe = popen("timeout 10 crm_mon -1 --inactive --output-as=xml 2>/dev/null",
                 "re");
    if (pipe) {
        doc = xmlReadFd(fileno(pipe), NULL, NULL,
                        XML_PARSE_NONET | XML_PARSE_NOERROR |
                            XML_PARSE_NOWARNING);
        if (pclose(pipe) != 0) {
            xmlFreeDoc(doc);
            doc = NULL;
        }
    }
    return doc;
}

const xmlNode *kmr_ctl_pacemaker(const char *part)
{
    xmlDoc *doc = ask_pacemaker();

    return kmr_xml_child(doc ? xmlDocGetRootElement(doc) : NULL, part);
}

/* Below `parent`, however deep: groups may have clones. */
static const xmlNode *find_resource(const xmlNode *parent, const char *name)
{
    for (const xmlNode *n = parent ? parent->children : NULL; n; n = n->next) {
        const xmlNode *found =
            kmr_xml_is(n, "resource") && kmr_xml_prop_is(n, "id", name)
                ? n
                : find_resource(n, name);

        if (found) {
            return found;
        }
    }
    return NULL;
}

enum kmr_ctl_plan kmr_ctl_plan(const json_t *pair)
{
    const char *name = kmr_ctl_text(pair, "resource");
    const xmlNode *resources = kmr_ctl_pacemaker("resources");
    const xmlNode *resource, *clone;

    if (!resources) {
        return KMR_CTL_PLAN_UNKNOWN;
    }
    resource =
        find_resource(resources, *name ? name : kmr_ctl_text(pair, "name"));
    if (!resource) {
        return KMR_CTL_PLAN_NONE;
    }
    clone = kmr_xml_is(resource->parent, "clone") ? resource->parent : NULL;
    if (kmr_xml_prop_is(resource, "target_role", "Stopped") ||
        kmr_xml_prop_is(clone, "disabled", "true")) {
        return KMR_CTL_PLAN_STOPPED;
    }
    return kmr_xml_prop_is(clone, "multi_state", "true") ? KMR_CTL_PLAN_PAIR
                                                         : KMR_CTL_PLAN_ALONE;
}
