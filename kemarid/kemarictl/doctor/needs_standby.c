/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks that a VM can get a standby, and another one after a takeover. For the
 * latter, it needs a third host: one that has neither of its present QEMUs.
 */
#include "kemarictl/doctor/needs_standby.h"

#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define CLONE_MAX "/meta_attributes/nvpair[@name='clone-max']/@value"

typedef void visitor(struct kmr_ctl_facts *facts, const json_t *pair,
                     const char *node);

static const char *resource_of(const json_t *pair)
{
    const char *id = kmr_ctl_json_str(pair, "resource");

    id = *id ? id : kmr_ctl_json_str(pair, "name");
    return kmr_text_is_name(id) ? id : "";
}

/* A node on which a resource is never probed is not meant to be its host. */
static bool is_host(const struct kmr_ctl_facts *facts, const char *node,
                    const char *resource)
{
    return !kmr_ctl_json_bool(kmr_ctl_facts_member(facts, node), "vote_only") &&
           !kmr_xml_findf(facts->config,
                          "constraints/rsc_location[@node='%s']"
                          "[@resource-discovery='never'][@rsc-pattern='.*' or "
                          "@rsc=//primitive[@id='%s']/ancestor-or-self::*/@id]",
                          node, resource);
}

static bool is_third_host(const struct kmr_ctl_facts *facts, const json_t *pair,
                          const char *node)
{
    return kmr_ctl_pair_status_is_fresh(pair, "protected") &&
           strcmp(kmr_ctl_pair_status_node(pair, "primary"), node) != 0 &&
           strcmp(kmr_ctl_pair_status_node(pair, "standby"), node) != 0 &&
           is_host(facts, node, resource_of(pair));
}

static void visit_third_hosts(struct kmr_ctl_facts *facts, visitor *visit)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(facts->status, "pairs"), i, pair) {
        for (char **node = nodes; *node; node++) {
            if (is_third_host(facts, pair, *node)) {
                visit(facts, pair, *node);
            }
        }
    }
}

/* Returns the first unmet row that keeps `vm` off `node`, or NULL. */
static const json_t *find_obstacle(const struct kmr_ctl_facts *facts,
                                   const char *node, const char *vm)
{
    const json_t *unmet;
    size_t i;

    json_array_foreach(facts->unmet, i, unmet) {
        if (kmr_ctl_json_bool(unmet, "excludes_host") &&
            kmr_ctl_json_is(unmet, "node", node) &&
            (kmr_ctl_json_is(unmet, "vm", "") ||
             kmr_ctl_json_is(unmet, "vm", vm))) {
            return unmet;
        }
    }
    return NULL;
}

/* ---- What excludes a host ---- */

static bool node_has(const char *node, const char *condition)
{
    return kmr_xml_findf(kmr_ctl_pacemaker_section("nodes"),
                         "node[@name='%s'][%s]", node, condition);
}

void kmr_ctl_needs_standby_online(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    for (char **node = nodes; *node; node++) {
        const json_t *member = kmr_ctl_facts_member(facts, *node);

        if (kmr_ctl_pacemaker_is_down_on(*node) ||
            (member && !kmr_ctl_json_bool(member, "responsive"))) {
            KMR_CTL_UNMET(facts, .node = *node);
        }
    }
}

void kmr_ctl_needs_standby_in_service(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    for (char **node = nodes; *node; node++) {
        bool standby = node_has(*node, "@standby='true'");
        g_autofree char *command =
            standby ? g_strdup_printf("kemarictl drain %s --cancel", *node)
                    : g_strdup_printf("pcs node unmaintenance %s", *node);

        if ((standby || node_has(*node, "@maintenance='true'")) &&
            is_host(facts, *node, "")) {
            KMR_CTL_UNMET(facts, .node = *node,
                          .value = standby ? "standby" : "maintenance",
                          .wanted = command);
        }
    }
}

/* Whichever of the two QEMUs survives has to connect to the new standby. */
static void check_port(struct kmr_ctl_facts *facts, const json_t *pair,
                       const char *node)
{
    const char *const sources[] = { kmr_ctl_pair_status_node(pair, "primary"),
                                    kmr_ctl_pair_status_node(pair, "standby") };
    const char *vm = kmr_ctl_json_str(pair, "name");
    json_auto_t *name = json_string(node);

    for (size_t i = 0; i < G_N_ELEMENTS(sources); i++) {
        const json_t *survey = json_object_get(facts->surveys, sources[i]);

        if (kmr_ctl_json_contains(json_object_get(survey, "unreachable"),
                                  name) &&
            !find_obstacle(facts, node, vm)) {
            KMR_CTL_UNMET(facts, .node = node, .vm = vm, .name = sources[i]);
            return;
        }
    }
}

void kmr_ctl_needs_standby_port(struct kmr_ctl_facts *facts)
{
    visit_third_hosts(facts, check_port);
}

/* Returns the value of clone-max for the primitive `id`, or NULL. */
static const xmlNode *find_clone_max(const struct kmr_ctl_facts *facts,
                                     const char *id)
{
    const xmlNode *own =
        kmr_xml_findf(facts->config,
                      "resources/*[primitive/@id='%s']" CLONE_MAX, id);

    return own ? own : kmr_xml_find(facts->config, "rsc_defaults" CLONE_MAX);
}

/* With clone-max, Pacemaker starts an instance there only when one is lost. */
static void check_instance(struct kmr_ctl_facts *facts, const json_t *pair,
                           const char *node)
{
    const xmlNode *resources = kmr_ctl_pacemaker_section("resources");
    const char *id = resource_of(pair), *vm = kmr_ctl_json_str(pair, "name");

    if (kmr_xml_findf(resources, ".//resource[@id='%s']/node", id) &&
        !kmr_xml_findf(resources, ".//resource[@id='%s']/node[@name='%s']", id,
                       node) &&
        !find_clone_max(facts, id) && !find_obstacle(facts, node, vm)) {
        KMR_CTL_UNMET(facts, .node = node, .vm = vm, .name = id);
    }
}

void kmr_ctl_needs_standby_instance(struct kmr_ctl_facts *facts)
{
    visit_third_hosts(facts, check_instance);
}

static void check_replica(struct kmr_ctl_facts *facts, const json_t *pair,
                          const char *node)
{
    const json_t *replica =
        kmr_ctl_json_find(json_object_get(kmr_ctl_pair_status_disks(pair),
                                          "replicas"),
                          "node", node);
    const char *vm = kmr_ctl_json_str(pair, "name");

    if ((kmr_ctl_json_bool(replica, "unusable") ||
         kmr_ctl_json_bool(replica, "kept")) &&
        !find_obstacle(facts, node, vm)) {
        KMR_CTL_UNMET(facts, .node = node, .vm = vm,
                      .value = kmr_ctl_json_str(replica, "text"));
    }
}

void kmr_ctl_needs_standby_replica(struct kmr_ctl_facts *facts)
{
    visit_third_hosts(facts, check_replica);
}

static void check_memory(struct kmr_ctl_facts *facts, const json_t *pair,
                         const char *node)
{
    const char *vm = kmr_ctl_json_str(pair, "name");
    const json_t *third = json_object_get(facts->surveys, node);
    const json_t *primary =
        json_object_get(facts->surveys,
                        kmr_ctl_pair_status_node(pair, "primary"));
    long long needed_mib =
        kmr_ctl_json_int(kmr_ctl_json_find(json_object_get(primary, "demands"),
                                           "vm", vm),
                         "mib");
    long long lacking_mib = needed_mib - kmr_ctl_json_int(third, "free_mib");
    g_autofree char *value = g_strdup_printf("%lld", lacking_mib);

    if (needed_mib > 0 && json_object_get(third, "free_mib") &&
        lacking_mib > 0) {
        KMR_CTL_UNMET(facts, .node = node, .vm = vm, .value = value);
    }
}

void kmr_ctl_needs_standby_memory(struct kmr_ctl_facts *facts)
{
    visit_third_hosts(facts, check_memory);
}

/* ---- The sums ---- */

static void report_obstacle(struct kmr_ctl_facts *facts, const char *vm,
                            const json_t *obstacle)
{
    if (obstacle) {
        KMR_CTL_UNMET(facts, .vm = vm,
                      .name = kmr_ctl_json_str(obstacle, "node"),
                      .value = kmr_ctl_json_str(obstacle, "cause"),
                      .wanted = kmr_ctl_json_str(obstacle, "action"));
    }
}

void kmr_ctl_needs_standby_first(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);
    const json_t *obstacle = NULL;

    if (find_obstacle(facts, facts->local, "")) {
        report_obstacle(facts, NULL, find_obstacle(facts, facts->local, ""));
        return;
    }
    for (char **node = nodes; *node; node++) {
        if (strcmp(*node, facts->local) != 0 && is_host(facts, *node, "") &&
            !(obstacle = find_obstacle(facts, *node, ""))) {
            return;
        }
    }
    report_obstacle(facts, NULL, obstacle);
}

/* A VM with only two hosts gets its next standby when the lost one is back. */
void kmr_ctl_needs_standby_next(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(facts->status, "pairs"), i, pair) {
        const char *vm = kmr_ctl_json_str(pair, "name");
        const json_t *obstacle = NULL;

        for (char **node = nodes; *node; node++) {
            if (is_third_host(facts, pair, *node) &&
                !(obstacle = find_obstacle(facts, *node, vm))) {
                break;
            }
        }
        report_obstacle(facts, vm, obstacle);
    }
}

/* ---- The resources ---- */

/*
 * Pacemaker does not know which replicas are current, and moves the instance of
 * a lost node only after its fencing. Shared disks wait for that anyway.
 */
void kmr_ctl_needs_standby_clone_max(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(facts->status, "pairs"), i, pair) {
        const char *id = resource_of(pair);
        g_autofree char *limit = kmr_xml_text(find_clone_max(facts, id));
        g_autofree char *clone = kmr_xml_text(
            kmr_xml_findf(facts->config, "resources/*[primitive/@id='%s']/@id",
                          id));
        unsigned hosts = 0;

        for (char **node = nodes; limit && *node; node++) {
            hosts += is_host(facts, *node, id);
        }
        if (clone && limit && g_ascii_isdigit(*limit) &&
            g_ascii_strtoull(limit, NULL, 10) < hosts &&
            (kmr_ctl_pair_status_disks(pair) ||
             kmr_ctl_json_bool(pair, "reserved"))) {
            KMR_CTL_UNMET(facts, .vm = kmr_ctl_json_str(pair, "name"),
                          .name = clone, .value = limit);
        }
    }
}

void kmr_ctl_needs_standby_colocation(struct kmr_ctl_facts *facts)
{
    const json_t *pair;
    size_t i;

    json_array_foreach(json_object_get(facts->status, "pairs"), i, pair) {
        const char *id = resource_of(pair);
        g_autofree char *constraint = kmr_xml_text(kmr_xml_findf(
            facts->config,
            "constraints/rsc_colocation[contains(@score, 'INFINITY')]"
            "[.//@*[.='Promoted' or .='Master']]"
            "[(@rsc|*/resource_ref/@id)=//clone[primitive/@id='%s']/@id]/@id",
            id));

        if (constraint && kmr_ctl_pair_status_is_fresh(pair, "protected") &&
            kmr_xml_findf(kmr_ctl_pacemaker_section("resources"),
                          "clone[resource/@id='%s']"
                          "[not(*[@role='Promoted' or @role='Master'])]",
                          id)) {
            KMR_CTL_UNMET(facts, .vm = kmr_ctl_json_str(pair, "name"),
                          .name = constraint);
        }
    }
}
