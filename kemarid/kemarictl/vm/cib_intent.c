/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds an administrator's requests in a CIB. See cib_intent.h. */
#include "kemarictl/vm/cib_intent.h"

#include <string.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/cib_rule.h"

#define prop kmr_ctl_cib_prop
#define meta kmr_ctl_cib_meta

/* Returns a child of <configuration>, in the CIB that `element` is part of. */
static const xmlNode *section(const xmlNode *element, const char *name)
{
    return kmr_xml_child(kmr_xml_child(xmlDocGetRootElement(element->doc),
                                       "configuration"),
                         name);
}

static const xmlNode *status(const xmlNode *element)
{
    return kmr_xml_child(xmlDocGetRootElement(element->doc), "status");
}

static const xmlNode *child_with(const xmlNode *parent, const char *attr,
                                 const char *value)
{
    KMR_CTL_EACH_CHILD(child, parent) {
        if (kmr_xml_prop_is(child, attr, value)) {
            return child;
        }
    }
    return NULL;
}

static const char *property(const xmlNode *element, const char *name)
{
    return kmr_ctl_cib_property(kmr_xml_find(element, "/cib/configuration"),
                                name);
}

/* ---- Nodes ---- */

const xmlNode *kmr_ctl_intent_node_state(const xmlNode *node)
{
    return child_with(status(node), "uname", prop(node, "uname"));
}

/* A transient attribute overrides a permanent one. */
static const char *node_attribute(const xmlNode *node, const char *name)
{
    const char *set = "instance_attributes";
    const char *value =
        kmr_ctl_cib_value(kmr_xml_child(kmr_ctl_intent_node_state(node),
                                        "transient_attributes"),
                          set, name, NULL);

    return value[0] != '\0' ? value : kmr_ctl_cib_value(node, set, name, NULL);
}

gint64 kmr_ctl_intent_shutdown_time(const xmlNode *node)
{
    return g_ascii_strtoll(node_attribute(node, "shutdown"), NULL, 10);
}

bool kmr_ctl_intent_is_unmanaged(const xmlNode *primitive, const xmlNode *node)
{
    if (kmr_ctl_cib_is_true(property(node, "maintenance-mode")) ||
        kmr_ctl_cib_is_true(node_attribute(node, "maintenance"))) {
        return true;
    }
    if (!primitive) {
        return kmr_ctl_cib_is_false(property(node, "stop-orphan-resources"));
    }
    return kmr_ctl_cib_is_false(meta(primitive, "is-managed")) ||
           kmr_ctl_cib_is_true(meta(primitive, "maintenance"));
}

/* ---- References ---- */

/* Returns true if `id` is the primitive, its template, a parent or a tag. */
static bool names(const char *id, const xmlNode *primitive)
{
    const xmlNode *tag = child_with(section(primitive, "tags"), "id", id);

    for (const xmlNode *n = primitive; !kmr_xml_is(n, "resources");
         n = n->parent) {
        if (kmr_xml_prop_is(n, "id", id) ||
            kmr_xml_prop_is(n, "template", id) ||
            child_with(tag, "id", prop(n, "id"))) {
            return true;
        }
    }
    return false;
}

/* Returns the first <resource_ref> of `set` that names the primitive. */
static const xmlNode *find_ref(const xmlNode *set, const xmlNode *primitive)
{
    KMR_CTL_EACH_CHILD(ref, kmr_xml_is(set, "resource_set") ? set : NULL) {
        if (names(prop(ref, "id"), primitive)) {
            return ref;
        }
    }
    return NULL;
}

/* An rsc-pattern applies to the ID of the outermost clone or group. */
static bool matches_pattern(const char *pattern, const xmlNode *primitive)
{
    const xmlNode *top = primitive;
    bool inverted = pattern[0] == '!';

    while (!kmr_xml_is(top->parent, "resources")) {
        top = top->parent;
    }
    if (pattern[0] == '\0') {
        return false;
    }
    bool matches =
        g_regex_match_simple(pattern + inverted, prop(top, "id"), 0, 0);

    return inverted ? !matches : matches;
}

/*
 * Returns the role for which a location or ticket constraint applies to the
 * primitive, "" for any role, or NULL if it does not apply.
 */
static const char *role_in(const xmlNode *constraint, const char *attr,
                           const xmlNode *primitive)
{
    if (names(prop(constraint, "rsc"), primitive) ||
        matches_pattern(prop(constraint, "rsc-pattern"), primitive)) {
        return prop(constraint, attr);
    }
    KMR_CTL_EACH_CHILD(set, constraint) {
        if (find_ref(set, primitive)) {
            return xmlHasProp(set, BAD_CAST "role") ? prop(set, "role")
                                                    : prop(constraint, attr);
        }
    }
    return NULL;
}

/* ---- Locations ---- */

/* What the location constraints say about a primitive on one node. */
struct verdict {
    bool banned;  /* One of them gives it -INFINITY. */
    bool allowed; /* The cluster is symmetric, or one of them opts it in. */
};

/* `scored` is an <rsc_location> with a node, or one of its rules. */
static void apply_location(const xmlNode *scored, const char *role,
                           bool promoted, const xmlNode *node,
                           struct verdict *verdict)
{
    int score = kmr_ctl_cib_score(prop(scored, "score"));
    /* Doubt never rules a node out. */
    struct kmr_ctl_rule_scope scope = { .node = node, .undecided = score >= 0 };
    bool applies;

    if (kmr_xml_is(scored, "rule")) {
        applies = kmr_ctl_cib_rule_holds(scored, &scope);
    } else {
        applies =
            g_ascii_strcasecmp(prop(scored, "node"), prop(node, "uname")) == 0;
    }
    if (applies) {
        verdict->allowed |= score >= 0;
        verdict->banned |= score == -KMR_CTL_INFINITY &&
                           (promoted || !kmr_ctl_cib_is_promoted(role));
    }
}

static bool is_in_standby(const xmlNode *node)
{
    return kmr_ctl_cib_is_true(node_attribute(node, "standby"));
}

static struct verdict judge(const xmlNode *primitive, bool promoted,
                            const xmlNode *node)
{
    struct verdict verdict = {
        .allowed = !kmr_ctl_cib_is_false(property(node, "symmetric-cluster")),
    };

    KMR_CTL_EACH_CHILD(location, section(node, "constraints")) {
        const char *role = kmr_xml_is(location, "rsc_location")
                               ? role_in(location, "role", primitive)
                               : NULL;

        if (!role) {
            continue;
        }
        apply_location(location, role, promoted, node, &verdict);
        KMR_CTL_EACH_CHILD(child, location) {
            const xmlNode *rule = kmr_ctl_cib_resolve(child);

            if (kmr_xml_is(rule, "rule")) {
                apply_location(rule, role[0] ? role : prop(rule, "role"),
                               promoted, node, &verdict);
            }
        }
    }
    return verdict;
}

/*
 * In an opt-in cluster, a node that is not allowed counts as banned, but only
 * if another one is allowed. Otherwise the configuration is merely unfinished.
 */
static bool is_banned(const xmlNode *primitive, bool promoted,
                      const xmlNode *node)
{
    struct verdict verdict = judge(primitive, promoted, node);

    if (verdict.banned || verdict.allowed) {
        return verdict.banned;
    }
    KMR_CTL_EACH_CHILD(other, node->parent) {
        if (judge(primitive, promoted, other).allowed) {
            return true;
        }
    }
    return false;
}

bool kmr_ctl_intent_excludes(const xmlNode *primitive, bool promoted,
                             const xmlNode *node)
{
    return is_in_standby(node) || is_banned(primitive, promoted, node);
}

bool kmr_ctl_intent_moves_from(const xmlNode *primitive, const xmlNode *node)
{
    KMR_CTL_EACH_CHILD(location, section(node, "constraints")) {
        const xmlNode *rule = kmr_xml_child(location, "rule");

        /* `crm_resource --move` gives its constraint this prefix. */
        if (!g_str_has_prefix(prop(location, "id"), "cli-prefer-") ||
            !role_in(location, "role", primitive)) {
            continue;
        }
        KMR_CTL_EACH_CHILD(target, node->parent) {
            const struct kmr_ctl_rule_scope scope = { .node = target };

            if (target != node &&
                kmr_xml_prop_is(kmr_ctl_intent_node_state(target), "join",
                                "member") &&
                (rule ? kmr_ctl_cib_rule_holds(rule, &scope)
                      : kmr_xml_prop_is(location, "node",
                                        prop(target, "uname")))) {
                return true;
            }
        }
    }
    return false;
}

/* ---- Tickets ---- */

/* Returns true if the loss of the constraint's ticket ends that role. */
static bool needs_ticket(const xmlNode *constraint, const xmlNode *primitive,
                         bool promoted)
{
    const char *role = kmr_xml_is(constraint, "rsc_ticket")
                           ? role_in(constraint, "rsc-role", primitive)
                           : NULL;

    return role && !kmr_ctl_cib_is_unpromoted(role) &&
           (promoted || !kmr_ctl_cib_is_promoted(role)) &&
           !kmr_xml_prop_is(constraint, "loss-policy", "freeze");
}

static const xmlNode *ticket_state(const xmlNode *constraint)
{
    return child_with(kmr_xml_child(status(constraint), "tickets"), "id",
                      prop(constraint, "ticket"));
}

gint64 kmr_ctl_intent_ticket_expiry(const xmlNode *primitive)
{
    gint64 earliest = 0;

    KMR_CTL_EACH_CHILD(constraint, section(primitive, "constraints")) {
        gint64 expiry =
            g_ascii_strtoll(prop(ticket_state(constraint), "expires"), NULL,
                            10);

        if (expiry > 0 && (earliest == 0 || expiry < earliest) &&
            needs_ticket(constraint, primitive, true)) {
            earliest = expiry;
        }
    }
    return earliest;
}

/* ---- The end of a resource ---- */

static bool is_disabled(const xmlNode *primitive, bool promoted)
{
    const char *role = meta(primitive, "target-role");

    if (kmr_ctl_cib_is_stopped(role) ||
        kmr_ctl_cib_is_true(property(primitive, "stop-all-resources")) ||
        strcmp(meta(primitive, "clone-max"), "0") == 0) {
        return true;
    }
    return promoted && (kmr_ctl_cib_is_unpromoted(role) ||
                        strcmp(meta(primitive, "promoted-max"), "0") == 0);
}

enum kmr_end kmr_ctl_intent_end(const xmlNode *primitive, bool promoted)
{
    bool all_in_standby = true, all_banned = true;

    if (is_disabled(primitive, promoted)) {
        return KMR_END_DISABLED;
    }
    KMR_CTL_EACH_CHILD(constraint, section(primitive, "constraints")) {
        const xmlNode *state = ticket_state(constraint);

        if (needs_ticket(constraint, primitive, promoted) &&
            (!kmr_ctl_cib_is_true(prop(state, "granted")) ||
             kmr_ctl_cib_is_true(prop(state, "standby")))) {
            return KMR_END_TICKET;
        }
    }
    /*
     * A mixture is no request: whoever drains the last host beside a node that
     * only votes expects the guest to wait for another host's return.
     */
    KMR_CTL_EACH_CHILD(node, section(primitive, "nodes")) {
        all_in_standby &= is_in_standby(node);
        all_banned &= is_banned(primitive, promoted, node);
    }
    return all_in_standby || all_banned ? KMR_END_NOWHERE : KMR_END_NONE;
}

/* ---- Requirements ---- */

static bool is_listed(const GArray *list, struct kmr_ctl_requirement wanted)
{
    for (unsigned i = 0; i < list->len; i++) {
        auto old = g_array_index(list, struct kmr_ctl_requirement, i);

        if (old.primitive == wanted.primitive &&
            old.promoted == wanted.promoted &&
            old.colocated == wanted.colocated && old.is_vms == wanted.is_vms) {
            return true;
        }
    }
    return false;
}

/* Appends each primitive below `parent` that `id` names, flagged as `how`. */
static void require_below(GArray *list, const xmlNode *parent, const char *id,
                          struct kmr_ctl_requirement how)
{
    KMR_CTL_EACH_CHILD(child, parent) {
        struct kmr_ctl_requirement each = how;

        if (kmr_xml_is(child, "group") || kmr_xml_is(child, "clone")) {
            require_below(list, child, id, how);
        }
        if (!kmr_xml_is(child, "primitive") || !names(id, child)) {
            continue;
        }
        each.primitive = child;
        each.is_vms |= kmr_xml_prop_is(child, "provider", "kemari");
        if (!is_listed(list, each)) {
            g_array_append_val(list, each);
        }
    }
}

static bool is_promotion(const char *state)
{
    return kmr_ctl_cib_is_promoted(state) || strcmp(state, "promote") == 0;
}

/*
 * Appends the primitives that the attribute `attr` of `ref` names. `state` is
 * the role or the action that the constraint asks of them. One that only has to
 * stop or be demoted is no requirement.
 */
static void require(GArray *list, const xmlNode *ref, const char *attr,
                    const char *state, struct kmr_ctl_requirement how)
{
    how.promoted = is_promotion(state);
    if (strcmp(state, "stop") != 0 && strcmp(state, "demote") != 0) {
        require_below(list, section(ref, "resources"), prop(ref, attr), how);
    }
}

/*
 * Returns true if a constraint on this action or role of `from` matters for
 * the VM. A clone that only has to run does not need its promotion.
 */
static bool is_needed(const char *state, struct kmr_ctl_requirement from)
{
    if (is_promotion(state)) {
        return from.promoted;
    }
    return strcmp(state, "stop") != 0 && strcmp(state, "demote") != 0 &&
           !kmr_ctl_cib_is_unpromoted(state);
}

/*
 * Within a sequential set, a member requires those before it. A set of an order
 * requires the previous set, and a set of a colocation the next one.
 */
static void require_sets(GArray *list, const xmlNode *constraint,
                         struct kmr_ctl_requirement from)
{
    bool order = kmr_xml_is(constraint, "rsc_order");
    const char *attr = order ? "action" : "role";

    KMR_CTL_EACH_CHILD(set, constraint) {
        const xmlNode *own = find_ref(set, from.primitive);
        const xmlNode *other = order ? xmlPreviousElementSibling((xmlNode *)set)
                                     : xmlNextElementSibling((xmlNode *)set);

        if (!own || !is_needed(prop(set, attr), from)) {
            continue;
        }
        KMR_CTL_EACH_CHILD(ref, set) {
            if (ref == own || kmr_ctl_cib_is_false(prop(set, "sequential"))) {
                break;
            }
            require(list, ref, "id", prop(set, attr), from);
        }
        if (!kmr_ctl_cib_is_false(prop(other, "require-all"))) {
            KMR_CTL_EACH_CHILD(ref, other) {
                require(list, ref, "id", prop(other, attr), from);
            }
        }
    }
}

/* Only a symmetrical order stops a resource together with its predecessor. */
static bool is_mandatory_order(const xmlNode *order)
{
    const char *kind = prop(order, "kind");

    return kmr_xml_is(order, "rsc_order") &&
           (kind[0] != '\0' ? strcmp(kind, "Mandatory") == 0
                            : !kmr_xml_prop_is(order, "score", "0")) &&
           !kmr_ctl_cib_is_false(prop(order, "symmetrical"));
}

/* With clone-min, Pacemaker keeps a VM promoted when its predecessor stops. */
static bool only_delays_boot(const xmlNode *order)
{
    return kmr_xml_find(order, "self::*[@first-action='promote']"
                               "[not(@then-action!='promote')][@first=//clone"
                               "[" KMR_CTL_CIB_VM "]"
                               "[*/nvpair/@name='clone-min']/@id]") != NULL;
}

static void require_by_order(GArray *list, const xmlNode *order,
                             struct kmr_ctl_requirement from)
{
    from.colocated = false;
    if (names(prop(order, "then"), from.primitive) &&
        is_needed(prop(order, "then-action"), from) &&
        !only_delays_boot(order)) {
        require(list, order, "first", prop(order, "first-action"), from);
    }
    require_sets(list, order, from);
}

static void require_by_colocation(GArray *list, const xmlNode *colocation,
                                  struct kmr_ctl_requirement from)
{
    if (names(prop(colocation, "rsc"), from.primitive) &&
        is_needed(prop(colocation, "rsc-role"), from)) {
        require(list, colocation, "with-rsc", prop(colocation, "with-rsc-role"),
                from);
    }
    require_sets(list, colocation, from);
}

/*
 * Appends what `from.primitive` requires. Each entry inherits `is_vms` and
 * `colocated`, so it is colocated only if no order lies on the way to it.
 */
static void require_directly(GArray *list, struct kmr_ctl_requirement from)
{
    const xmlNode *primitive = from.primitive;

    if (kmr_xml_is(primitive->parent, "group") &&
        !kmr_ctl_cib_is_false(meta(primitive, "ordered"))) {
        KMR_CTL_EACH_CHILD(member, primitive->parent) {
            if (member == primitive) {
                break;
            }
            require(list, member, "id", "", from);
        }
    }
    KMR_CTL_EACH_CHILD(each, section(primitive, "constraints")) {
        if (is_mandatory_order(each)) {
            require_by_order(list, each, from);
        } else if (kmr_xml_is(each, "rsc_colocation") &&
                   kmr_ctl_cib_score(prop(each, "score")) == KMR_CTL_INFINITY) {
            require_by_colocation(list, each, from);
        }
    }
}

GArray *kmr_ctl_intent_requirements(const xmlNode *primitive)
{
    GArray *list =
        g_array_new(FALSE, FALSE, sizeof(struct kmr_ctl_requirement));

    require_directly(list, (struct kmr_ctl_requirement){ .primitive = primitive,
                                                         .promoted = true,
                                                         .colocated = true });
    /* The list grows meanwhile, but never by an entry that it has. */
    for (unsigned i = 0; i < list->len; i++) {
        require_directly(list,
                         g_array_index(list, struct kmr_ctl_requirement, i));
    }
    return list;
}
