/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the state of Pacemaker's nodes and resources from crm_mon. */
#include "kemarictl/vm/pacemaker.h"

#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "common/clock.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/program.h"

/* Without a cache, `kemarictl watch` would run crm_mon every second. */
#define CACHE_S 30
#define TIMEOUT_S 10

static xmlDoc *doc; /* the output of crm_mon, or NULL if it has failed */
static uint64_t cached_ms;
static struct kmr_ctl_program_job *job;

static bool is_cached(unsigned max_age_s)
{
    return cached_ms != 0 && kmr_now_ms() < cached_ms + max_age_s * 1000;
}

/* The excluded sections would be most of the output. */
static void start(unsigned timeout_s)
{
    if (!job) {
        job = kmr_ctl_program_start(
            KMR_ARGV("crm_mon", "-1", "--inactive", "--output-as=xml",
                     "--exclude=attributes,failcounts,fencing,operations"),
            timeout_s * 1000);
    }
}

void kmr_ctl_pacemaker_prefetch(void)
{
    if (!is_cached(CACHE_S)) {
        start(TIMEOUT_S);
    }
}

void kmr_ctl_pacemaker_refresh(unsigned max_age_s, unsigned timeout_s)
{
    g_autofree char *out = NULL;

    if (is_cached(max_age_s)) {
        return;
    }
    xmlFreeDoc(doc);
    start(timeout_s);
    out = kmr_ctl_program_finish(g_steal_pointer(&job));
    doc = out ? kmr_xml_parse(out, strlen(out)) : NULL;
    cached_ms = kmr_now_ms();
}

const xmlNode *kmr_ctl_pacemaker_section(const char *name)
{
    kmr_ctl_pacemaker_refresh(CACHE_S, TIMEOUT_S);
    return kmr_xml_child(doc ? xmlDocGetRootElement(doc) : NULL, name);
}

bool kmr_ctl_pacemaker_fencing_is_disabled(void)
{
    return kmr_xml_find(kmr_ctl_pacemaker_section("summary"),
                        "cluster_options[@stonith-enabled='false']") != NULL;
}

bool kmr_ctl_pacemaker_is_down_on(const char *node)
{
    g_autofree char *path =
        g_strdup_printf("node[@name='%s'][@online='false' or @shutdown='true']",
                        node);

    return kmr_xml_find(kmr_ctl_pacemaker_section("nodes"), path) != NULL;
}

/* Searches recursively, because resources are nested in clones and groups. */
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

unsigned kmr_ctl_pacemaker_fence_devices(const xmlNode *resources)
{
    unsigned count = 0;
    char agent[256];

    for (const xmlNode *n = resources->children; n; n = n->next) {
        if (kmr_xml_prop(n, "resource_agent", agent, sizeof(agent))) {
            count += strncmp(agent, "stonith:", 8) == 0 &&
                     kmr_xml_prop_is(n, "active", "true") &&
                     kmr_xml_prop_is(n, "failed", "false");
        } else if (kmr_xml_is(n, "clone") || kmr_xml_is(n, "group")) {
            count += kmr_ctl_pacemaker_fence_devices(n);
        }
        if (count > 0 && kmr_xml_is(resources, "clone")) {
            break; /* The other instances are the same devices. */
        }
    }
    return count;
}

static void add_vms(GStrvBuilder *ids, const xmlNode *parent)
{
    char id[256], agent[64];

    for (const xmlNode *n = parent ? parent->children : NULL; n; n = n->next) {
        if (!kmr_xml_is(n, "resource")) {
            add_vms(ids, n);
        } else if (kmr_xml_prop(n, "id", id, sizeof(id)) &&
                   kmr_xml_prop(n, "resource_agent", agent, sizeof(agent)) &&
                   g_str_has_suffix(agent, ":kemari:vm") &&
                   !kmr_xml_prop_is(n, "orphaned", "true")) {
            g_strv_builder_add(ids, id);
        }
    }
}

GStrv kmr_ctl_pacemaker_vms(void)
{
    g_autoptr(GStrvBuilder) ids = g_strv_builder_new();

    add_vms(ids, kmr_ctl_pacemaker_section("resources"));
    return g_strv_builder_end(ids);
}

enum kmr_ctl_target kmr_ctl_pacemaker_target(const struct kmr_info_pair *pair)
{
    const char *name = pair->resource;
    const xmlNode *resources = kmr_ctl_pacemaker_section("resources");
    const xmlNode *resource, *clone;

    if (!resources) {
        return KMR_CTL_TARGET_UNKNOWN;
    }
    /* If kemarid does not know the resource ID, try the VM's name. */
    resource = find_resource(resources, *name ? name : pair->name);
    if (!resource) {
        return KMR_CTL_TARGET_NONE;
    }
    clone = kmr_xml_is(resource->parent, "clone") ? resource->parent : NULL;
    if (kmr_xml_prop_is(resource, "target_role", "Stopped") ||
        kmr_xml_prop_is(clone, "disabled", "true")) {
        return KMR_CTL_TARGET_STOPPED;
    }
    return kmr_xml_prop_is(clone, "multi_state", "true")
               ? KMR_CTL_TARGET_PROMOTABLE
               : KMR_CTL_TARGET_NONPROMOTABLE;
}
