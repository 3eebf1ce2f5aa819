/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Flattens the configuration of a resource. See former_settings.h. */
#include "kemarictl/vm/former_settings.h"

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib_rule.h"
#include "kemarictl/vm/task.h"

/* Other defaults apply to the clone as they did to the former resource. */
#define FOR_THE_AGENT                                                        \
    "meta_attributes[.//rsc_expression[@type='VirtualDomain' or (not(@type)" \
    " and @provider='heartbeat')]]"

/*
 * The sources are read in Pacemaker's order of precedence. The first
 * `overriding` settings come from stronger sources than the present one.
 */
struct listing {
    const xmlNode *config;
    struct kmr_ctl_former_setting **settings;
    size_t overriding;
};

static void begin_weaker_source(struct listing *listing)
{
    listing->overriding = kmr_info_count(listing->settings);
}

/* Appends a setting, unless a stronger one without a rule overrides it. */
static void add(struct listing *listing, const char *prefix, const char *name,
                const char *value, bool has_rule)
{
    struct kmr_ctl_former_setting setting = {
        .key = kmr_ctl_text("%s%s", prefix, name),
        .value = value,
        .has_rule = has_rule,
    };

    for (size_t i = 0; listing->settings && i < listing->overriding; i++) {
        const struct kmr_ctl_former_setting *stronger = listing->settings[i];

        if (!stronger->has_rule && g_str_equal(stronger->key, setting.key)) {
            return;
        }
    }
    /* Pacemaker takes an empty value for none. */
    if (!value || *value) {
        KMR_CTL_APPEND_COPY(listing->settings, setting);
    }
}

/* The target of an id-ref is in the configuration, even if `element` is not. */
static const xmlNode *resolve(const struct listing *listing,
                              const xmlNode *element)
{
    const char *id = kmr_ctl_cib_prop(element, "id-ref");

    return *id ? kmr_xml_findf(listing->config, ".//%s[@id='%s']",
                               element->name, id)
               : element;
}

static void add_set(struct listing *listing, const char *prefix,
                    const xmlNode *set)
{
    bool has_rule =
        kmr_xml_find(set,
                     "rule[@id-ref or .//expression or .//date_expression]");

    KMR_XML_EACH(entry, set, "nvpair") {
        const xmlNode *pair = resolve(listing, entry);

        add(listing, prefix, kmr_ctl_cib_prop(pair, "name"),
            kmr_ctl_cib_prop(pair, "value"), has_rule);
    }
}

static int compare_scores(const void *one, const void *other)
{
    return kmr_ctl_cib_score(kmr_ctl_cib_prop(*(xmlNode **)other, "score")) -
           kmr_ctl_cib_score(kmr_ctl_cib_prop(*(xmlNode **)one, "score"));
}

/* Of the sets that `xpath` selects, the one with the highest score wins. */
static void add_sets(struct listing *listing, const char *prefix,
                     const xmlNode *parent, const char *xpath)
{
    g_autoptr(GPtrArray) sets = g_ptr_array_new();

    KMR_XML_EACH(set, parent, "%s", xpath) {
        g_ptr_array_add(sets, (void *)resolve(listing, set));
    }
    g_ptr_array_sort(sets, compare_scores);
    for (unsigned i = 0; i < sets->len; i++) {
        add_set(listing, prefix, sets->pdata[i]);
        begin_weaker_source(listing);
    }
}

static void add_operations(struct listing *listing, const xmlNode *resource)
{
    const xmlNode *list =
        resolve(listing, kmr_xml_child(resource, "operations"));

    /* Two monitors have the same keys, and neither overrides the other. */
    KMR_XML_EACH(option, list, "op/@*[name()!='id' and name()!='name']") {
        add(listing,
            kmr_ctl_text("op %s ", kmr_ctl_cib_prop(option->parent, "name")),
            (const char *)option->name, kmr_ctl_xml_str(option, "."), false);
    }
    KMR_XML_EACH(op, list, "op") {
        add_sets(listing, kmr_ctl_text("op %s ", kmr_ctl_cib_prop(op, "name")),
                 op, "meta_attributes | instance_attributes");
    }
}

static void add_resource(struct listing *listing, const xmlNode *resource)
{
    add(listing, "", "description", kmr_ctl_cib_prop(resource, "description"),
        false);
    add_sets(listing, "param ", resource, "instance_attributes");
    add_sets(listing, "meta ", resource, "meta_attributes");
    add_sets(listing, "utilization ", resource, "utilization");
    add_operations(listing, resource);
    begin_weaker_source(listing);
}

/* Adds the defaults that would not apply to the clone in the same way. */
static void add_defaults(struct listing *listing)
{
    const xmlNode *op_defaults = kmr_xml_child(listing->config, "op_defaults");

    add_sets(listing, "meta ", listing->config, "rsc_defaults/" FOR_THE_AGENT);
    KMR_INFO_EACH(action, ((const char *[]){ "start", "stop", "monitor", 0 })) {
        add_sets(listing, kmr_ctl_text("op %s ", action), op_defaults,
                 kmr_ctl_text(FOR_THE_AGENT "[not(.//op_expression) or "
                                            ".//op_expression/@name='%s']",
                              action));
    }
    /*
     * The general timeout of a stop counts, too. A clone's guest gets only a
     * part of it for its shutdown, and does that in a demote.
     */
    add_sets(listing, "op stop ", op_defaults,
             "meta_attributes[not(.//rsc_expression)]"
             "[.//op_expression/@name='stop']");
    add(listing, "op stop ", "timeout",
        kmr_ctl_cib_value(op_defaults, "meta_attributes", "timeout", NULL),
        false);
}

static bool matches(const char *pattern, const char *id)
{
    bool inverts = pattern[0] == '!';

    return g_regex_match_simple(pattern + inverts, id, 0, 0) != inverts;
}

/* Adds each location whose rsc-pattern matches only the former ID. */
static void add_patterns(struct listing *listing, const char *former_id,
                         const char *clone_id)
{
    KMR_XML_EACH(location, listing->config, "constraints/*[@rsc-pattern]") {
        const char *pattern = kmr_ctl_cib_prop(location, "rsc-pattern");
        bool bans = kmr_xml_find(location, "(. | rule)[@score='-INFINITY']");

        if (matches(pattern, former_id) && !matches(pattern, clone_id)) {
            add(listing, bans ? "ban " : "location ",
                kmr_ctl_cib_prop(location, "id"), NULL, false);
        }
    }
}

/* Adds the ACLs that may name `former`, and what refers to a part of it. */
static void add_references(struct listing *listing, const xmlNode *former)
{
    KMR_XML_EACH(id, listing->config,
                 "acls//acl_permission[contains(@xpath, '%s') or "
                 "contains(@xpath, 'VirtualDomain') or @reference='%s']/@id",
                 kmr_ctl_cib_prop(former, "id"),
                 kmr_ctl_cib_prop(former, "template")) {
        add(listing, "acl ", kmr_ctl_xml_str(id, "."), NULL, false);
    }
    KMR_XML_EACH(part, former, ".//*[@id]") {
        KMR_XML_EACH(user, listing->config, ".//*[(@id-ref | @reference)='%s']",
                     kmr_ctl_cib_prop(part, "id")) {
            add(listing, "reference from ",
                kmr_ctl_xml_str(user, "ancestor-or-self::*[@id][1]/@id"), NULL,
                false);
        }
    }
}

struct kmr_ctl_former_setting **kmr_ctl_former_settings_list(
    const xmlNode *former, const xmlNode *clone)
{
    struct listing listing = {
        .config = kmr_xml_find(clone, "ancestor::configuration"),
    };

    add_resource(&listing, former);
    add_resource(&listing,
                 kmr_xml_findf(listing.config, "resources/template[@id='%s']",
                               kmr_ctl_cib_prop(former, "template")));
    add_defaults(&listing);
    add_patterns(&listing, kmr_ctl_cib_prop(former, "id"),
                 kmr_ctl_cib_prop(clone, "id"));
    add_references(&listing, former);
    return listing.settings;
}
