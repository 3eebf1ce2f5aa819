/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CIB_RULE_H
#define KMR_KEMARICTL_VM_CIB_RULE_H

/*
 * Evaluates the rules and attribute sets of a CIB, as far as an administrator
 * has decided their outcome: by node names, permanent node attributes and
 * dates. An expression on anything that the cluster measures, such as a node's
 * health or connectivity, is undecided.
 *
 * A returned string belongs to the document.
 */

#include <glib.h>
#include <libxml/tree.h>

struct kmr_ctl_rule_scope {
    const xmlNode *node;      /* a <node>, or NULL */
    const xmlNode *primitive; /* or NULL */
    bool undecided;           /* the value of an undecided expression */
};

/* Loops over the child elements of `parent`, which may be NULL. */
#define KMR_CTL_EACH_CHILD(child, parent)                                  \
    for (const xmlNode *child = xmlFirstElementChild((xmlNode *)(parent)); \
         child; child = xmlNextElementSibling((xmlNode *)child))

/* Returns an XML attribute, or "". `element` may be NULL. */
const char *kmr_ctl_cib_prop(const xmlNode *element, const char *name);

/* Returns the element that `element` refers to by id-ref, or else itself. */
const xmlNode *kmr_ctl_cib_resolve(const xmlNode *element);

/* These return true if Pacemaker takes `value` for true, or for false. */
bool kmr_ctl_cib_is_true(const char *value);
bool kmr_ctl_cib_is_false(const char *value);

/* Returns a score, in which INFINITY is KMR_CTL_INFINITY. */
#define KMR_CTL_INFINITY 1000000
int kmr_ctl_cib_score(const char *value);

/* Returns a duration in seconds, or G_MAXUINT for a notation such as PT1M. */
unsigned kmr_ctl_cib_seconds(const char *value);

/* Returns true if the <rule> applies now. */
bool kmr_ctl_cib_rule_holds(const xmlNode *rule,
                            const struct kmr_ctl_rule_scope *scope);

/*
 * Returns the value of `name` in the attribute sets of `parent` that are called
 * `set`, or "". `primitive` is optional, and serves for their rules.
 */
const char *kmr_ctl_cib_value(const xmlNode *parent, const char *set,
                              const char *name, const xmlNode *primitive);

/*
 * Returns a meta attribute as Pacemaker resolves it, or "": from the primitive,
 * its template, its parents, or else rsc_defaults.
 */
const char *kmr_ctl_cib_meta(const xmlNode *primitive, const char *name);

/* Returns a parameter of the primitive or else of its template, or "". */
const char *kmr_ctl_cib_parameter(const xmlNode *primitive, const char *name);

/* Returns a cluster property in the <configuration> `config`, or "". */
const char *kmr_ctl_cib_property(const xmlNode *config, const char *name);

/* Returns true if the placement-strategy makes Pacemaker use utilizations. */
bool kmr_ctl_cib_places_by_utilization(const xmlNode *config);

/* These accept each spelling of a role that Pacemaker does. */
bool kmr_ctl_cib_is_stopped(const char *role);
bool kmr_ctl_cib_is_promoted(const char *role);
bool kmr_ctl_cib_is_unpromoted(const char *role);

#endif
