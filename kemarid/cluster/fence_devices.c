/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads the fence devices and their topology in the CIB. */
#include "cluster/fence_devices.h"

#include <string.h>

#include <glib.h>
#include <libxml/xpath.h>

/* The predicate runs for each VM, so it must not search the whole CIB. */
#define DEVICES                                                         \
    "resources//primitive[@class='stonith' or (@template and @template" \
    "=ancestor::resources/template[@class='stonith']/@id)]"
#define PARAMETER(name) "instance_attributes/nvpair[@name='" name "']/@value"
#define META(name) "meta_attributes/nvpair[@name='" name "']/@value"
#define WATCHDOG_AGENT "fence_watchdog"
#define SEPARATORS " \t\n,;"

G_DEFINE_AUTOPTR_CLEANUP_FUNC(xmlXPathObject, xmlXPathFreeObject)

/* These agents succeed without stopping the node's processors. */
static const char fabric_agents[] =
    "fence_aws_vpc_net fence_brocade fence_cisco_mds fence_compute "
    "fence_evacuate fence_heuristics_ping fence_ifmib fence_mpath "
    "fence_sanbox2 fence_scsi";
/* Unless told otherwise, these reboot with method=cycle. */
static const char cycling_agents[] = "fence_gce fence_rcd_serial";
/* These cannot fence a node that has lost its power. */
static const char auxiliary_agents[] =
    "fence_heuristics_ping fence_kdump fence_kemari " WATCHDOG_AGENT;

static xmlXPathObject *select_all(const xmlNode *node, const char *path)
{
    xmlXPathContext *context = node ? xmlXPathNewContext(node->doc) : NULL;
    xmlXPathObject *result =
        context ? xmlXPathNodeEval((xmlNode *)node, BAD_CAST path, context)
                : NULL;

    xmlXPathFreeContext(context);
    return result;
}

static xmlNode *item(const xmlXPathObject *nodes, int index)
{
    return nodes ? xmlXPathNodeSetItem(nodes->nodesetval, index) : NULL;
}

/* Returns the text of the first match, or "", to g_free(). */
static char *text_of(const xmlNode *node, const char *path)
{
    g_autoptr(xmlXPathObject) nodes = select_all(node, path);
    xmlChar *content = xmlNodeGetContent(item(nodes, 0));
    char *text = g_strdup(content ? (char *)content : "");

    xmlFree(content);
    return text;
}

static bool text_is(const xmlNode *node, const char *path, const char *value)
{
    g_autofree char *text = text_of(node, path);

    return g_ascii_strcasecmp(text, value) == 0;
}

/* Returns the first match of `path` whose `key` is `value`, or NULL. */
static const xmlNode *find_by(const xmlNode *node, const char *path,
                              const char *key, const char *value)
{
    g_autoptr(xmlXPathObject) nodes = select_all(node, path);
    const xmlNode *found;

    for (int i = 0; (found = item(nodes, i)); i++) {
        g_autofree char *text = text_of(found, key);

        if (strcmp(text, value) == 0) {
            break;
        }
    }
    return found;
}

/* Like text_of(), but falls back to the device's template. */
static char *setting_of(const xmlNode *device, const char *path)
{
    g_autofree char *own = text_of(device, path);
    g_autofree char *id = text_of(device, "@template");

    return *own || !*id
               ? g_steal_pointer(&own)
               : text_of(find_by(device, "//template", "@id", id), path);
}

/*
 * Returns true if the setting can have another value than `allowed`.
 * Each of its values counts, because a rule may select any of them.
 */
static bool may_differ(const xmlNode *device, const char *path,
                       const char *preset, const char *allowed)
{
    g_autofree char *own = text_of(device, path);
    g_autofree char *id = text_of(device, "@template");
    g_autoptr(xmlXPathObject) values =
        select_all(*own || !*id ? device
                                : find_by(device, "//template", "@id", id),
                   path);
    const xmlNode *value;

    for (int i = 0; (value = item(values, i)); i++) {
        if (!text_is(value, ".", allowed)) {
            return true;
        }
    }
    return !item(values, 0) && strcmp(preset, allowed) != 0;
}

/* An entry of pcmk_host_map continues with a colon or an equals sign. */
static bool has_word(const char *list, const char *word)
{
    g_auto(GStrv) entries = g_strsplit_set(list, SEPARATORS, -1);

    for (char **entry = entries; *word && *entry; entry++) {
        (*entry)[strcspn(*entry, ":=")] = '\0';
        if (g_ascii_strcasecmp(*entry, word) == 0) {
            return true;
        }
    }
    return false;
}

static bool has_agent(const xmlNode *device, const char *agents)
{
    g_autofree char *agent = setting_of(device, "@type");

    return has_word(agents, agent);
}

static bool is_enabled(const xmlNode *device)
{
    return !text_is(device, META("target-role"), "Stopped") &&
           !text_is(device->parent, META("target-role"), "Stopped");
}

static bool reaches(const xmlNode *device, const char *target)
{
    g_autofree char *check = setting_of(device, PARAMETER("pcmk_host_check"));
    g_autofree char *list = setting_of(device, PARAMETER("pcmk_host_list"));
    g_autofree char *map = setting_of(device, PARAMETER("pcmk_host_map"));
    bool is_static = *check ? strcmp(check, "static-list") == 0 : *list || *map;

    return is_enabled(device) &&
           (!is_static || has_word(list, target) || has_word(map, target));
}

static bool is_fabric(const xmlNode *device, const char *listed)
{
    g_autofree char *id = text_of(device, "@id");
    g_autofree char *provides = setting_of(device, META("provides"));

    /* SBD's unfencing only clears the message that has reset the node. */
    return has_word(listed, id) || has_agent(device, fabric_agents) ||
           (strcmp(provides, "unfencing") == 0 &&
            !has_agent(device, "fence_sbd"));
}

/*
 * With method=cycle, an agent succeeds once its device has accepted the reboot,
 * and does not wait for the power to go. fence_sbd waits for the watchdog.
 */
static bool reboot_only_cycles(const xmlNode *device)
{
    return !has_agent(device, "fence_sbd") &&
           may_differ(device, PARAMETER("method"),
                      has_agent(device, cycling_agents) ? "cycle" : "onoff",
                      "onoff");
}

/* `path` is the parameter by which Pacemaker replaces the action `preset`. */
static enum kmr_fence_doubt doubt_action(const xmlNode *device,
                                         const char *path, const char *preset)
{
    if (!may_differ(device, path, preset, "off")) {
        return KMR_FENCE_DOUBT_NONE;
    }
    if (may_differ(device, path, preset, "reboot")) {
        return KMR_FENCE_DOUBT_ACTION;
    }
    return reboot_only_cycles(device) ? KMR_FENCE_DOUBT_CYCLE
                                      : KMR_FENCE_DOUBT_NONE;
}

/* For a level with several devices, Pacemaker turns a reboot into "off". */
static enum kmr_fence_doubt doubt_device(const xmlNode *device, bool is_alone,
                                         const char *listed)
{
    enum kmr_fence_doubt doubt;

    if (is_fabric(device, listed)) {
        return KMR_FENCE_DOUBT_FABRIC;
    }
    doubt = doubt_action(device, PARAMETER("pcmk_off_action"), "off");
    if (doubt == KMR_FENCE_DOUBT_NONE && is_alone) {
        doubt = doubt_action(device, PARAMETER("pcmk_reboot_action"), "reboot");
    }
    return doubt;
}

static bool level_applies(const xmlNode *config, const xmlNode *level,
                          const char *target)
{
    g_autofree char *pattern = text_of(level, "@target-pattern");
    g_autofree char *name = text_of(level, "@target-attribute");
    g_autofree char *value = text_of(level, "@target-value");

    if (*name) {
        const xmlNode *node = find_by(config, "nodes/node", "@uname", target);

        return text_is(find_by(node, "instance_attributes/nvpair", "@name",
                               name),
                       "@value", value);
    }
    return *pattern ? g_regex_match_simple(pattern, target, 0, 0)
                    : text_is(level, "@target", target);
}

/*
 * Returns the ways to fence `target`. Each is a list of device IDs that must
 * all succeed. Without a fencing level, any single device does.
 */
static GPtrArray *list_ways(const xmlNode *config, const char *target)
{
    g_autoptr(xmlXPathObject) levels =
        select_all(config, "fencing-topology/fencing-level");
    g_autoptr(xmlXPathObject) devices = select_all(config, DEVICES);
    GPtrArray *ways = g_ptr_array_new_with_free_func(g_free);
    const xmlNode *node;

    for (int i = 0; (node = item(levels, i)); i++) {
        if (level_applies(config, node, target)) {
            g_ptr_array_add(ways, text_of(node, "@devices"));
        }
    }
    if (ways->len > 0) {
        return ways;
    }
    for (int i = 0; (node = item(devices, i)); i++) {
        if (reaches(node, target)) {
            g_ptr_array_add(ways, text_of(node, "@id"));
        }
    }
    return ways;
}

static bool way_covers(const xmlNode *config, const char *way,
                       const char *target, kmr_fence_devices_filter *works,
                       const void *data)
{
    g_auto(GStrv) ids = g_strsplit(way, ",", -1);
    bool suffices = false;

    for (char **id = ids; *id; id++) {
        const xmlNode *device = find_by(config, DEVICES, "@id", *id);

        if (!device || !reaches(device, target) ||
            (works && !works(*id, data))) {
            return false;
        }
        suffices |= !has_agent(device, auxiliary_agents);
    }
    return suffices;
}

bool kmr_fence_devices_cover(const xmlNode *config, const char *target,
                             kmr_fence_devices_filter *works, const void *data)
{
    g_autoptr(GPtrArray) ways = list_ways(config, target);

    for (unsigned i = 0; i < ways->len; i++) {
        if (way_covers(config, ways->pdata[i], target, works, data)) {
            return true;
        }
    }
    return false;
}

bool kmr_fence_devices_allow_watchdog(const xmlNode *config, const char *target)
{
    const xmlNode *device = find_by(config, DEVICES, "@type", WATCHDOG_AGENT);

    return !device || reaches(device, target);
}

/* Returns the doubt about the first device, if there is one about each. */
static enum kmr_fence_doubt doubt_way(const xmlNode *config, char **ids,
                                      const char *target, const char *listed)
{
    enum kmr_fence_doubt first = KMR_FENCE_DOUBT_NONE;

    for (char **id = ids; *id; id++) {
        const xmlNode *device = find_by(config, DEVICES, "@id", *id);
        enum kmr_fence_doubt doubt = device && reaches(device, target)
                                         ? doubt_device(device, !ids[1], listed)
                                         : KMR_FENCE_DOUBT_NONE;

        if (doubt == KMR_FENCE_DOUBT_NONE) {
            return doubt;
        }
        first = id == ids ? doubt : first;
    }
    return first;
}

enum kmr_fence_doubt kmr_fence_devices_doubt(const xmlNode *config,
                                             const char *target,
                                             const char *listed,
                                             char **ret_device)
{
    g_autoptr(GPtrArray) ways = list_ways(config, target);

    for (unsigned i = 0; i < ways->len; i++) {
        g_auto(GStrv) ids = g_strsplit(ways->pdata[i], ",", -1);
        enum kmr_fence_doubt doubt = doubt_way(config, ids, target, listed);

        if (doubt != KMR_FENCE_DOUBT_NONE) {
            *ret_device = g_strdup(ids[0]);
            return doubt;
        }
    }
    return KMR_FENCE_DOUBT_NONE;
}
