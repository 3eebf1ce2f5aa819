/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Translates constraints between a primitive and a promotable clone. */
#include "kemarictl/vm/constraints.h"

#include <string.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/cib.h"

/*
 * A service runs on each host, as a cloned Filesystem does. DRBD with a single
 * primary does not.
 */
#define SERVICES                                                          \
    "(//clone|//master)[not(" KMR_CTL_CIB_VM ")]"                         \
    "[not(self::master or */nvpair[@name='promotable'][" KMR_CTL_CIB_TRUE \
    "]) or "                                                              \
    "*/nvpair[@name='promoted-max' or @name='master-max']/@value>1]/@id"
#define VMS                       \
    "//clone[" KMR_CTL_CIB_VM "]" \
    "[*/nvpair[@name='promotable'][" KMR_CTL_CIB_TRUE "]]/@id"
#define OPT_IN \
    "//crm_config//nvpair[@name='symmetric-cluster'][not(" KMR_CTL_CIB_TRUE ")]"
#define IS_PIN                                                    \
    "self::rsc_location[starts-with(@id, 'kemari-transfer-') or " \
    "starts-with(@id, 'kemari-placeholder-')]"

/* ---- What cannot be translated ---- */

/* $ID stands for the ID of the resource, and $FOUND for that of `path`. */
struct obstacle {
    const char *path, *what, *advice;
};

/*
 * A set or a tag has one role for all members. That is right for a constraint
 * that also applies to the standby, or that never stops anything.
 */
#define NEEDS_NO_ROLE                                                  \
    "self::rsc_ticket or self::rsc_order[not(self::" KMR_CTL_CIB_ORDER \
    ")] or "                                                           \
    "self::rsc_location[@score='-INFINITY' or " OPT_IN "]"
#define TAGS "//tag[obj_ref/@id=$ID]/@id"
#define NO_SERVICE "resource_ref[not(@id=" SERVICES ")]"
#define OWN_SET "resource_set[resource_ref[@id=$ID or @id=" TAGS "]]"
/* The members of a set that is not sequential do not depend on each other. */
#define ONLY_ON_SERVICES                                       \
    "not(self::rsc_location or contains(@score, '-')) and "    \
    "((@first|@with-rsc)=" SERVICES " or (count(*[" NO_SERVICE \
    "])=1 and " OWN_SET "[@sequential='false' or count(" NO_SERVICE ")=1]))"

static const struct obstacle immovable[] = {
    { "resources/group[primitive/@id=$ID]", "group",
      "a group cannot contain a clone. Give $ID the constraints that it needs, "
      "and take it out without a restart:\n"
      "  pcs resource meta $FOUND resource-stickiness=INFINITY\n"
      "  pcs resource meta $ID resource-stickiness=INFINITY\n"
      "  pcs resource ungroup $FOUND $ID" },
    { "resources/bundle[primitive/@id=$ID]", "bundle",
      "a bundle cannot contain a clone; remove the bundle" },
    { "constraints/*[" OWN_SET " or (@rsc|@with-rsc|@first|@then)=" TAGS "]"
      "[" OWN_SET "[@role!='Started' or @action='promote'] or "
      "not(" NEEDS_NO_ROLE " or (" ONLY_ON_SERVICES "))]",
      "constraint",
      "a set or a tag has one role for all members; replace it with plain "
      "constraints" },
    { "constraints/*[(@rsc|@with-rsc|@first|@then|*/resource_ref/@id)="
      "//primitive[@id=$ID]/@template]",
      "constraint",
      "it names a template, which the clone will not have; use a tag instead" },
    { 0 },
};

static const struct obstacle unsafe[] = {
    { "resources/clone[.//primitive/@id=$ID]", "clone",
      "a guest must run only once; remove the clone" },
    { "resources/primitive[@id=$ID]/*/nvpair[@name='remote-node']", "option",
      "Pacemaker cannot clone a guest node; use an ocf:pacemaker:remote "
      "resource instead" },
    { "constraints/" KMR_CTL_CIB_COLOCATION "[@rsc=$ID]"
      "[not(@with-rsc=" SERVICES " or @with-rsc=" VMS ")]",
      "colocation",
      "it would stop the guest after a takeover; run the other resource on "
      "each host, or use a finite score" },
    { "constraints/" KMR_CTL_CIB_ORDER "[@then=$ID]"
      "[not(@first=" SERVICES " or @first=" VMS ")]",
      "ordering",
      "it would restart the guest after a takeover; run the other resource "
      "on each host, or use kind=Optional" },
    { 0 },
};

static kmr_err check(const xmlNode *config, const char *id,
                     const struct obstacle *obstacle)
{
    for (; obstacle->path; obstacle++) {
        g_autoptr(GString) path = g_string_new(obstacle->path);

        g_string_replace(path, "$ID", kmr_ctl_text("'%s'", id), 0);
        const char *found = kmr_ctl_xml_str(config, "%s/@id", path->str);

        if (*found) {
            g_autoptr(GString) advice = g_string_new(obstacle->advice);

            g_string_replace(advice, "$ID", id, 0);
            g_string_replace(advice, "$FOUND", found, 0);
            return kmr_ctl_fail(-EBUSY, "the resource %s has the %s %s: %s", id,
                                obstacle->what, found, advice->str);
        }
    }
    return 0;
}

kmr_err kmr_ctl_constraints_check_movable(const xmlNode *config, const char *id)
{
    return check(config, id, immovable);
}

kmr_err kmr_ctl_constraints_check_promotable(const xmlNode *config,
                                             const char *id)
{
    TRY(check(config, id, immovable));
    return check(config, id, unsafe);
}

/* ---- The translation ---- */

static const struct reference {
    const char *element, *attribute;
    const char *role, *action; /* the attribute that qualifies it, or NULL */
    const char *for_standby;   /* an XPath condition, or NULL for never */
} references[] = {
    { "rsc_location", "rsc", .role = "role",
      .for_standby =
          "@score='-INFINITY' or self::rsc_location/rule or " OPT_IN },
    { "rsc_colocation", "rsc", .role = "rsc-role",
      .for_standby = "@with-rsc=" SERVICES " and not(contains(@score, '-'))" },
    { "rsc_colocation", "with-rsc", .role = "with-rsc-role" },
    { "rsc_order", "first", .action = "first-action" },
    { "rsc_order", "then", .action = "then-action",
      .for_standby = "@first=" SERVICES },
    { "rsc_ticket", "rsc", .role = "rsc-role", .for_standby = "true()" },
    { "resource_ref", "id", .role = NULL },
    { "obj_ref", "id", .role = NULL },
    { "acl_permission", "reference", .role = NULL },
};

/* The default of then-action is first-action, which is about to change. */
static void spell_out_actions(xmlNode *order)
{
    const char *first = kmr_ctl_xml_str(order, "@first-action");

    if (!kmr_xml_find(order, "@then-action")) {
        kmr_xml_set(order, "then-action", first[0] ? first : "start");
    }
}

static void qualify(xmlNode *element, const struct reference *reference,
                    bool to_clone)
{
    bool promoted = to_clone && !(reference->for_standby &&
                                  kmr_xml_findf(element, "self::*[%s]",
                                                reference->for_standby));

    if (reference->role) {
        kmr_xml_set(element, reference->role, promoted ? "Promoted" : NULL);
    } else if (reference->action) {
        spell_out_actions(element);
        bool ends = kmr_xml_findf(element, "@%s[.='stop' or .='demote']",
                                  reference->action);
        const char *begin = promoted ? "promote" : "start";
        const char *end = promoted ? "demote" : "stop";

        kmr_xml_set(element, reference->action, ends ? end : begin);
    }
}

/* `crm_resource --clear` finds what a move or a ban has left by its ID. */
static void rename_leftover(xmlNode *element, const char *to)
{
    const char *node =
        kmr_ctl_xml_str(element,
                        "@node | rule/expression[@attribute='#uname']/@value");
    const char *id = NULL;

    if (kmr_xml_find(element, "@id[.=concat('cli-prefer-', ../@rsc)]")) {
        id = kmr_ctl_text("cli-prefer-%s", to);
    } else if (*node &&
               kmr_xml_findf(element,
                             "@id[.=concat('cli-ban-', ../@rsc, '-on-%s')]",
                             node)) {
        id = kmr_ctl_text("cli-ban-%s-on-%s", to, node);
    }
    if (id && !kmr_xml_findf(element, "../*[@id='%s']", id)) {
        kmr_xml_set(element, "id", id);
    }
}

static void move_one(xmlNode *element, const struct reference *reference,
                     const char *to, bool to_clone)
{
    /* A primitive has no standby. */
    if (reference->role &&
        kmr_xml_findf(element, "(@%s|rule/@role)[.='Unpromoted' or .='Slave']",
                      reference->role)) {
        kmr_xml_drop(element);
        return;
    }
    rename_leftover(element, to);
    kmr_xml_set(element, reference->attribute, to);
    qualify(element, reference, to_clone);
    KMR_XML_EACH(rule, element, "rule[@id]") {
        qualify(rule, reference, to_clone);
    }
}

void kmr_ctl_constraints_move(xmlNode *config, const char *from, const char *to)
{
    bool to_clone = kmr_xml_findf(config, "resources/clone[@id='%s']", to);

    for (size_t i = 0; i < G_N_ELEMENTS(references); i++) {
        KMR_XML_EACH(found, config, ".//%s[@%s='%s'][not(%s)]",
                     references[i].element, references[i].attribute, from,
                     IS_PIN) {
            move_one(found, &references[i], to, to_clone);
        }
    }
}

void kmr_ctl_constraints_rename(xmlNode *config, const char *from,
                                const char *to)
{
    for (size_t i = 0; i < G_N_ELEMENTS(references); i++) {
        KMR_XML_EACH(found, config, ".//%s[@%s='%s']", references[i].element,
                     references[i].attribute, from) {
            rename_leftover(found, to);
            kmr_xml_set(found, references[i].attribute, to);
        }
    }
    KMR_XML_EACH(found, config, ".//*[@id-ref='%s']", from) {
        kmr_xml_set(found, "id-ref", to);
    }
}

/* ---- Constraints between VMs ---- */

#define ONLY_VMS "[resource_set][not(*/resource_ref[not(@id=" VMS ")])]"
#define NO_STANDBY "[not(.//@*[.='Unpromoted' or .='Slave' or .='Stopped'])]"
#define SET_WITHOUT_ROLE "resource_set[not(@role!='Started')]"
#define COLOCATED                                              \
    "(../rsc_colocation/@rsc | ../rsc_colocation/@with-rsc | " \
    "../rsc_colocation//resource_ref/@id)"

static void promote_both(xmlNode *constraint)
{
    for (size_t i = 0; i < G_N_ELEMENTS(references); i++) {
        if (kmr_xml_is(constraint, references[i].element)) {
            qualify(constraint, &references[i], true);
        }
    }
}

static void promote_sets(xmlNode *colocation)
{
    KMR_XML_EACH(set, colocation, SET_WITHOUT_ROLE) {
        kmr_xml_set(set, "role", "Promoted");
    }
}

/*
 * Pacemaker ignores clone-min for a set, and would then boot a VM only on its
 * predecessor's node. So the first link of the chain becomes a plain ordering.
 */
static void detach_first(xmlNode *order)
{
    xmlNode *set = kmr_xml_child(order, "resource_set");
    const char *id = kmr_ctl_xml_str(order, "@id");
    const char *first = kmr_ctl_xml_str(set, "*[1]/@id");
    const char *then = kmr_ctl_xml_str(set, "*[2]/@id");
    xmlNode *plain = order;

    if (kmr_xml_find(set, "*[3]")) {
        plain = xmlAddPrevSibling(order, xmlCopyNode(order, 2));
        kmr_xml_set(plain, "id", kmr_ctl_text("%s-%s", id, first));
        kmr_xml_drop(kmr_xml_find(set, "*[1]"));
    } else {
        kmr_xml_drop(set);
    }
    kmr_xml_set(plain, "first", first);
    kmr_xml_set(plain, "then", then);
    promote_both(plain);
}

/* A constraint that has been completed no longer matches its path. */
static const struct {
    const char *path;
    void (*complete)(xmlNode *constraint);
} incomplete[] = {
    { "rsc_order[@first=" VMS "][@then=" VMS "]"
      "[not(@*[.='stop' or .='demote'])]"
      "[not(@first-action='promote') or @then-action='start']",
      promote_both },
    { "rsc_order" ONLY_VMS "[count(*)=1][resource_set[*[2]]"
      "[not(@sequential='false' or @action='stop' or @action='demote')]]",
      detach_first },
    { "rsc_colocation[@rsc=" VMS "][@with-rsc=" VMS "]" NO_STANDBY
      "[not(@rsc-role!='Started' and @with-rsc-role!='Started')]",
      promote_both },
    { "rsc_colocation" ONLY_VMS NO_STANDBY "[" SET_WITHOUT_ROLE "]",
      promote_sets },
    /*
     * A colocation passes a preference without a role on to the placement of
     * the other VM's instances. Pacemaker 2.1.5 can then swap them for ever.
     */
    { "rsc_location[@rsc=" VMS "][@rsc=" COLOCATED "][not(@role!='Started')]"
      "[@score!='0'][not(starts-with(@score, '-'))]"
      "[not(@resource-discovery or " OPT_IN ")]",
      promote_both },
};

void kmr_ctl_constraints_complete(xmlNode *config, GString *changes)
{
    xmlNode *constraints = kmr_xml_child(config, "constraints"), *found;

    for (size_t i = 0; i < G_N_ELEMENTS(incomplete); i++) {
        while ((found = kmr_xml_find(constraints, incomplete[i].path))) {
            const char *line = kmr_ctl_text(
                "The constraint %s now applies to the promoted role.\n",
                kmr_ctl_xml_str(found, "@id"));

            incomplete[i].complete(found);
            if (!strstr(changes->str, line)) {
                g_string_append(changes, line);
            }
        }
    }
}

/* ---- Kemari's own constraints ---- */

xmlNode *kmr_ctl_constraints_pin(xmlNode *config, const char *id,
                                 const char *resource, const char *node)
{
    return kmr_ctl_cib_put(
        kmr_xml_child(config, "constraints"),
        "<rsc_location id='%s' rsc='%s'><rule id='%s-rule' score='-INFINITY'>"
        "<expression id='%s-node' attribute='#uname' operation='ne' "
        "value='%s'/></rule></rsc_location>",
        id, resource, id, id, node);
}

void kmr_ctl_constraints_opt_in(xmlNode *config, const char *resource,
                                const char *node)
{
    const char *id = kmr_ctl_text("%s-kemari-allow", resource);
    const char *earlier = kmr_ctl_text(
        "*[@id='%s' or (@rsc='%s' and contains(@id, '-kemari-allow'))]", id,
        resource);
    xmlNode *constraints = kmr_xml_child(config, "constraints");

    kmr_xml_drop_all(constraints, earlier);
    if (!kmr_xml_find(config, OPT_IN)) {
        return;
    }
    if (!node) {
        kmr_ctl_cib_put(
            constraints,
            "<rsc_location id='%s' rsc='%s'><rule id='%s-rule' score='0'>"
            "<expression id='%s-any' attribute='#uname' operation='defined'/>"
            "</rule></rsc_location>",
            id, resource, id, id);
    } else if (!kmr_xml_findf(constraints, "*[@rsc='%s'][@node='%s']", resource,
                              node)) {
        kmr_ctl_cib_put(constraints,
                        "<rsc_location id='%s' rsc='%s' node='%s' score='0'/>",
                        id, resource, node);
    }
}
