/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Reads the CIB as Pacemaker does: its booleans, roles, scores and durations,
 * its rules, and its attribute sets. See cib_rule.h.
 */
#include "kemarictl/vm/cib_rule.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "hypervisor/xmltree.h"

#define RULE_DEPTH_MAX 16 /* References can make a rule contain itself. */

const char *kmr_ctl_cib_prop(const xmlNode *element, const char *name)
{
    const xmlAttr *attr = element ? xmlHasProp(element, BAD_CAST name) : NULL;

    return attr && attr->children && attr->children->content
               ? (const char *)attr->children->content
               : "";
}

const xmlNode *kmr_ctl_cib_resolve(const xmlNode *element)
{
    const char *id = kmr_ctl_cib_prop(element, "id-ref");

    /* A quote would break the XPath, and no valid ID has one. */
    return id[0] == '\0' || strchr(id, '\'')
               ? element
               : kmr_xml_findf(element, "//%s[@id='%s']", element->name, id);
}

static bool is_one_of(const char *value, const char *const *words)
{
    while (*words && g_ascii_strcasecmp(value, *words) != 0) {
        words++;
    }
    return *words != NULL;
}

bool kmr_ctl_cib_is_true(const char *value)
{
    return is_one_of(value,
                     (const char *[]){ "true", "yes", "y", "on", "1", NULL });
}

bool kmr_ctl_cib_is_false(const char *value)
{
    return is_one_of(value,
                     (const char *[]){ "false", "no", "n", "off", "0", NULL });
}

bool kmr_ctl_cib_places_by_utilization(const xmlNode *config)
{
    const char *strategy = kmr_ctl_cib_property(config, "placement-strategy");

    return *strategy && g_ascii_strcasecmp(strategy, "default") != 0;
}

bool kmr_ctl_cib_is_stopped(const char *role)
{
    return is_one_of(role, (const char *[]){ "Stopped", NULL });
}

bool kmr_ctl_cib_is_promoted(const char *role)
{
    return is_one_of(role, (const char *[]){ "Promoted", "Master", NULL });
}

bool kmr_ctl_cib_is_unpromoted(const char *role)
{
    return is_one_of(role, (const char *[]){ "Unpromoted", "Slave", NULL });
}

int kmr_ctl_cib_score(const char *value)
{
    gint64 score = g_ascii_strtoll(value, NULL, 10);

    if (g_str_has_suffix(value, "INFINITY")) {
        return value[0] == '-' ? -KMR_CTL_INFINITY : KMR_CTL_INFINITY;
    }
    return (int)CLAMP(score, -KMR_CTL_INFINITY, KMR_CTL_INFINITY);
}

unsigned kmr_ctl_cib_seconds(const char *value)
{
    char *unit;
    guint64 count = g_ascii_strtoull(value, &unit, 10);

    unit += strspn(unit, " ");
    if (g_str_has_prefix(unit, "ms")) {
        return (unsigned)MIN(count / 1000, G_MAXINT);
    }
    count = MIN(count, G_MAXINT / 3600);
    switch (*unit) {
    case 'h':
        return (unsigned)count * 3600;
    case 'm':
        return (unsigned)count * 60;
    case 's':
    case '\0':
        return (unsigned)count;
    default:
        return G_MAXUINT;
    }
}

/* ---- Node attributes ---- */

/* Rules are left out here, so that an attribute cannot depend on itself. */
static const char *permanent_attribute(const xmlNode *node, const char *name)
{
    KMR_CTL_EACH_CHILD(set, node) {
        KMR_CTL_EACH_CHILD(pair, set) {
            if (kmr_xml_prop_is(pair, "name", name)) {
                return kmr_ctl_cib_prop(pair, "value");
            }
        }
    }
    return NULL;
}

/*
 * Gets a node's attribute, or NULL if only other nodes have it. Returns false
 * if the administrator has given it to no node, so that it is undecided.
 */
static bool get_attribute(const xmlNode *node, const char *name,
                          const char **ret_value)
{
    bool known = false;

    if (strcmp(name, "#uname") == 0 || strcmp(name, "#id") == 0) {
        *ret_value = kmr_ctl_cib_prop(node, name + 1);
        return true;
    }
    if (strcmp(name, "#kind") == 0) {
        *ret_value = "cluster";
        return true;
    }
    KMR_CTL_EACH_CHILD(other, node->parent) {
        known |= name[0] != '#' && permanent_attribute(other, name);
    }
    *ret_value = permanent_attribute(node, name);
    return known;
}

/* `order` is like the result of strcmp(). "lt" also matches "lte". */
static bool order_satisfies(const char *operation, int order)
{
    return (order < 0 && strncmp(operation, "lt", 2) == 0) ||
           (order > 0 && strncmp(operation, "gt", 2) == 0) ||
           (order != 0 && strcmp(operation, "ne") == 0) ||
           (order == 0 &&
            is_one_of(operation, (const char *[]){ "eq", "lte", "gte", NULL }));
}

/* Without a `type`, only "lt", "lte", "gt" and "gte" compare numbers. */
static bool is_numeric(const char *type, const char *operation)
{
    if (type[0] != '\0') {
        return strcmp(type, "string") != 0;
    }
    return operation[0] == 'l' || operation[0] == 'g';
}

static bool attribute_holds(const xmlNode *expression,
                            const struct kmr_ctl_rule_scope *scope)
{
    const char *operation = kmr_ctl_cib_prop(expression, "operation");
    const char *type = kmr_ctl_cib_prop(expression, "type");
    const char *source = kmr_ctl_cib_prop(expression, "value-source");
    const char *wanted = kmr_ctl_cib_prop(expression, "value"), *value;

    /* Versions, and values from a resource's parameters, are not evaluated. */
    if (!scope->node || strcmp(type, "version") == 0 ||
        (source[0] != '\0' && strcmp(source, "literal") != 0) ||
        !get_attribute(scope->node, kmr_ctl_cib_prop(expression, "attribute"),
                       &value)) {
        return scope->undecided;
    }
    /* This is "defined" or "not_defined". */
    if (g_str_has_suffix(operation, "defined")) {
        return (value != NULL) == (strcmp(operation, "defined") == 0);
    }
    if (!value) {
        return strcmp(operation, "ne") == 0;
    }
    if (is_numeric(type, operation)) {
        double a = g_ascii_strtod(value, NULL);
        double b = g_ascii_strtod(wanted, NULL);

        return order_satisfies(operation, (a > b) - (a < b));
    }
    return order_satisfies(operation, g_ascii_strcasecmp(value, wanted));
}

/* ---- Dates ---- */

/* Pacemaker also takes "2027-01-05" and "2027-01-05 12:00:00 +01:00". */
static GDateTime *parse_date(const char *text)
{
    g_autoptr(GTimeZone) local = g_time_zone_new_local();
    g_auto(GStrv) parts = g_strsplit_set(text, " T", 3);

    if (!parts[0]) {
        return NULL;
    }
    g_autofree char *iso =
        g_strconcat(parts[0], "T", parts[1] ? parts[1] : "00:00:00",
                    parts[1] ? parts[2] : NULL, NULL);

    return g_date_time_new_from_iso8601(iso, local);
}

static bool date_spec_holds(const xmlNode *spec, GDateTime *now)
{
    const struct {
        const char *name;
        int value;
    } fields[] = {
        { "years", g_date_time_get_year(now) },
        { "months", g_date_time_get_month(now) },
        { "monthdays", g_date_time_get_day_of_month(now) },
        { "yeardays", g_date_time_get_day_of_year(now) },
        { "weekyears", g_date_time_get_week_numbering_year(now) },
        { "weeks", g_date_time_get_week_of_year(now) },
        { "weekdays", g_date_time_get_day_of_week(now) },
        { "hours", g_date_time_get_hour(now) },
        { "minutes", g_date_time_get_minute(now) },
        { "seconds", g_date_time_get_second(now) },
    };

    for (size_t i = 0; i < G_N_ELEMENTS(fields); i++) {
        const char *range = kmr_ctl_cib_prop(spec, fields[i].name);
        char *rest;
        /* A range is "N", "N-M" or "N-". An absent one allows any value. */
        long low = strtol(range, &rest, 10), high = low;

        if (rest[0] == '-') {
            high = rest[1] != '\0' ? strtol(rest + 1, NULL, 10) : LONG_MAX;
        }
        if (range[0] != '\0' &&
            (fields[i].value < low || fields[i].value > high)) {
            return false;
        }
    }
    return true;
}

static int duration_part(const xmlNode *duration, const char *name)
{
    return kmr_ctl_cib_score(kmr_ctl_cib_prop(duration, name));
}

static bool date_holds(const xmlNode *expression, bool undecided)
{
    const xmlNode *duration = kmr_xml_child(expression, "duration");
    const char *from = kmr_ctl_cib_prop(expression, "start");
    const char *to = kmr_ctl_cib_prop(expression, "end");
    g_autoptr(GDateTime) now = g_date_time_new_now_local();
    g_autoptr(GDateTime) start = parse_date(from);
    g_autoptr(GDateTime) end = parse_date(to);

    if (kmr_xml_prop_is(expression, "operation", "date_spec")) {
        return date_spec_holds(kmr_xml_child(expression, "date_spec"), now);
    }
    if ((from[0] != '\0' && !start) || (to[0] != '\0' && !end)) {
        return undecided;
    }
    if (start && !end && duration) {
        end = g_date_time_add_full(start, duration_part(duration, "years"),
                                   duration_part(duration, "months"),
                                   duration_part(duration, "weeks") * 7 +
                                       duration_part(duration, "days"),
                                   duration_part(duration, "hours"),
                                   duration_part(duration, "minutes"),
                                   duration_part(duration, "seconds"));
    }
    return (!start || g_date_time_compare(now, start) >= 0) &&
           (!end || g_date_time_compare(now, end) <= 0);
}

/* ---- Rules ---- */

static bool agent_holds(const xmlNode *expression, const xmlNode *primitive)
{
    static const char *const names[] = { "class", "provider", "type" };

    for (size_t i = 0; i < G_N_ELEMENTS(names); i++) {
        const char *wanted = kmr_ctl_cib_prop(expression, names[i]);

        if (wanted[0] != '\0' &&
            !kmr_xml_prop_is(primitive, names[i], wanted)) {
            return false;
        }
    }
    return true;
}

static bool holds(const xmlNode *element,
                  const struct kmr_ctl_rule_scope *scope, unsigned depth)
{
    bool any;

    element = kmr_ctl_cib_resolve(element);
    if (kmr_xml_is(element, "expression")) {
        return attribute_holds(element, scope);
    }
    if (kmr_xml_is(element, "date_expression")) {
        return date_holds(element, scope->undecided);
    }
    if (kmr_xml_is(element, "rsc_expression")) {
        return agent_holds(element, scope->primitive);
    }
    if (!kmr_xml_is(element, "rule") || depth == RULE_DEPTH_MAX) {
        return scope->undecided;
    }
    /* One true child decides an "or", and one false child an "and". */
    any = kmr_xml_prop_is(element, "boolean-op", "or");
    KMR_CTL_EACH_CHILD(child, element) {
        if (holds(child, scope, depth + 1) == any) {
            return any;
        }
    }
    return !any;
}

bool kmr_ctl_cib_rule_holds(const xmlNode *rule,
                            const struct kmr_ctl_rule_scope *scope)
{
    return holds(rule, scope, 0);
}

/* ---- Attribute sets ---- */

const char *kmr_ctl_cib_value(const xmlNode *parent, const char *set,
                              const char *name, const xmlNode *primitive)
{
    const struct kmr_ctl_rule_scope scope = { .primitive = primitive };
    const char *value = "";
    int best = INT_MIN;

    KMR_CTL_EACH_CHILD(child, parent) {
        const xmlNode *each =
            kmr_xml_is(child, set) ? kmr_ctl_cib_resolve(child) : NULL;
        const xmlNode *rule = kmr_xml_child(each, "rule");
        /* Pacemaker reads this set of properties before all others. */
        int score = kmr_xml_prop_is(each, "id", "cib-bootstrap-options")
                        ? INT_MAX
                        : kmr_ctl_cib_score(kmr_ctl_cib_prop(each, "score"));

        if (rule && !kmr_ctl_cib_rule_holds(rule, &scope)) {
            continue;
        }
        KMR_CTL_EACH_CHILD(entry, each) {
            const xmlNode *pair = kmr_ctl_cib_resolve(entry);

            if (score > best && kmr_xml_prop_is(pair, "name", name)) {
                best = score;
                value = kmr_ctl_cib_prop(pair, "value");
            }
        }
    }
    return value;
}

static const xmlNode *template_of(const xmlNode *primitive,
                                  const xmlNode *resources)
{
    const char *id = kmr_ctl_cib_prop(primitive, "template");

    KMR_CTL_EACH_CHILD(child, id[0] ? resources : NULL) {
        if (kmr_xml_prop_is(child, "id", id)) {
            return child;
        }
    }
    return NULL;
}

const char *kmr_ctl_cib_meta(const xmlNode *primitive, const char *name)
{
    const xmlNode *resources = kmr_xml_find(primitive, "ancestor::resources");
    const char *set = "meta_attributes";
    const char *value = kmr_ctl_cib_value(primitive, set, name, primitive);

    if (value[0] || !resources) {
        return value;
    }
    value = kmr_ctl_cib_value(template_of(primitive, resources), set, name,
                              primitive);
    for (const xmlNode *n = primitive->parent; !value[0] && n != resources;
         n = n->parent) {
        value = kmr_ctl_cib_value(n, set, name, primitive);
    }
    if (value[0]) {
        return value;
    }
    return kmr_ctl_cib_value(kmr_xml_child(resources->parent, "rsc_defaults"),
                             set, name, primitive);
}

const char *kmr_ctl_cib_parameter(const xmlNode *primitive, const char *name)
{
    const xmlNode *resources = kmr_xml_find(primitive, "ancestor::resources");
    const xmlNode *owners[] = { primitive, template_of(primitive, resources) };

    for (size_t i = 0; i < G_N_ELEMENTS(owners); i++) {
        const xmlNode *pair =
            kmr_xml_findf(owners[i], "instance_attributes/nvpair[@name='%s']",
                          name);

        if (pair) {
            return kmr_ctl_cib_prop(pair, "value");
        }
    }
    return "";
}

const char *kmr_ctl_cib_property(const xmlNode *config, const char *name)
{
    return kmr_ctl_cib_value(kmr_xml_child(config, "crm_config"),
                             "cluster_property_set", name, NULL);
}
