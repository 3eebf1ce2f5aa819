/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Translates constraints between a primitive and a promotable clone. */
#include "kemarictl/vm/constraints.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/cib.h"

/* A service runs on each host, as a cloned Filesystem does. */
#define SERVICES "(//clone|//master)[not(" KMR_CTL_CIB_VM ")]/@id"
#define IS_PIN                                 \
    "starts-with(@id, 'kemari-transfer-') or " \
    "starts-with(@id, 'kemari-placeholder-')"

/* ---- What cannot be translated ---- */

/* In `path`, $ID stands for the ID of the resource. */
struct obstacle {
    const char *path, *what, *advice;
};

static const struct obstacle immovable[] = {
    { "resources/*[self::group or self::bundle][primitive/@id=$ID]", "group",
      "a group cannot contain a clone; replace it with constraints" },
    { "constraints/*[*/resource_ref/@id=$ID or (@rsc|@with-rsc|@first|@then|"
      "*/resource_ref/@id)=//tag[obj_ref/@id=$ID]/@id]",
      "constraint",
      "a set or a tag has one role for all members; replace it with plain "
      "constraints" },
    { 0 },
};

static const struct obstacle unsafe[] = {
    { "resources/clone[.//primitive/@id=$ID]", "clone",
      "a guest must run only once; remove the clone" },
    { "resources/primitive[@id=$ID]/*/nvpair[@name='remote-node']", "option",
      "Pacemaker cannot clone a guest node; use an ocf:pacemaker:remote "
      "resource instead" },
    { "constraints/" KMR_CTL_CIB_COLOCATION "[@rsc=$ID][not(@with-rsc=" SERVICES
      ")]",
      "colocation",
      "it would stop the guest after a takeover; clone the other resource, or "
      "use a finite score" },
    { "constraints/" KMR_CTL_CIB_ORDER "[@then=$ID][not(@first=" SERVICES ")]",
      "ordering",
      "it would restart the guest after a takeover; clone the other resource, "
      "or use kind=Optional" },
    { 0 },
};

static int check(const xmlNode *config, const char *id,
                 const struct obstacle *obstacle, char **ret_error)
{
    g_autofree char *quoted = g_strdup_printf("'%s'", id);

    for (; obstacle->path; obstacle++) {
        g_autoptr(GString) path = g_string_new(obstacle->path);
        g_autofree char *found = NULL;

        g_string_replace(path, "$ID", quoted, 0);
        found = kmr_xml_text(kmr_xml_findf(config, "%s/@id", path->str));
        if (found) {
            return kmr_ctl_error_set(ret_error, -EBUSY,
                                     "the resource %s has the %s %s: %s", id,
                                     obstacle->what, found, obstacle->advice);
        }
    }
    return 0;
}

int kmr_ctl_constraints_check_movable(const xmlNode *config, const char *id,
                                      char **ret_error)
{
    return check(config, id, immovable, ret_error);
}

int kmr_ctl_constraints_check_promotable(const xmlNode *config, const char *id,
                                         char **ret_error)
{
    int err = check(config, id, immovable, ret_error);

    return err ? err : check(config, id, unsafe, ret_error);
}

/* ---- The translation ---- */

static const struct reference {
    const char *element, *attribute;
    const char *role, *action; /* the attribute that qualifies it, or NULL */
    const char *for_standby;   /* an XPath condition, or NULL for never */
} references[] = {
    { "rsc_location", "rsc", .role = "role",
      .for_standby = "@score='-INFINITY' or self::rsc_location/rule" },
    { "rsc_colocation", "rsc", .role = "rsc-role",
      .for_standby = "@with-rsc=" SERVICES " and not(contains(@score, '-'))" },
    { "rsc_colocation", "with-rsc", .role = "with-rsc-role" },
    { "rsc_order", "first", .action = "first-action" },
    { "rsc_order", "then", .action = "then-action",
      .for_standby = "@first=" SERVICES },
    { "rsc_ticket", "rsc", .role = "rsc-role", .for_standby = "true()" },
    { "obj_ref", "id", .role = NULL },
    { "acl_permission", "reference", .role = NULL },
};

/* The default of then-action is first-action, which is about to change. */
static void spell_out_actions(xmlNode *order)
{
    char first[16];

    if (!kmr_xml_find(order, "@then-action")) {
        kmr_xml_prop(order, "first-action", first, sizeof(first));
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
        bool ends;

        spell_out_actions(element);
        ends = kmr_xml_findf(element, "@%s[.='stop' or .='demote']",
                             reference->action);
        kmr_xml_set(element, reference->action,
                    promoted ? (ends ? "demote" : "promote")
                             : (ends ? "stop" : "start"));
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
    kmr_xml_set(element, reference->attribute, to);
    qualify(element, reference, to_clone);
    for (xmlNode *rule = element->children; rule; rule = rule->next) {
        if (kmr_xml_is(rule, "rule") && kmr_xml_find(rule, "@id")) {
            qualify(rule, reference, to_clone);
        }
    }
}

void kmr_ctl_constraints_move(xmlNode *config, const char *from, const char *to)
{
    bool to_clone = kmr_xml_findf(config, "resources/clone[@id='%s']", to);
    xmlNode *found;

    for (size_t i = 0; i < G_N_ELEMENTS(references); i++) {
        while ((found = kmr_xml_findf(config, ".//%s[@%s='%s'][not(%s)]",
                                      references[i].element,
                                      references[i].attribute, from, IS_PIN))) {
            move_one(found, &references[i], to, to_clone);
        }
    }
}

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
