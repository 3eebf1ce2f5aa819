/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks that a VM can get a standby, and another one after a takeover. For the
 * latter, it needs a third host: one that has neither of its present QEMUs.
 */
#include "kemarictl/doctor/needs_standby.h"

#include "core/text.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/needs_guest.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"

#define CLONE_MAX "/meta_attributes/nvpair[@name='clone-max']/@value"

typedef void visitor(struct kmr_ctl_facts *facts,
                     const struct kmr_info_pair *pair, const char *node);

static const char *resource_of(const struct kmr_info_pair *pair)
{
    const char *id = kmr_ctl_pair_status_resource(pair);

    return kmr_text_is_name(id) ? id : "";
}

/* A node on which a resource is never probed is not meant to be its host. */
static bool is_host(const struct kmr_ctl_facts *facts, const char *node,
                    const char *resource)
{
    return !kmr_ctl_facts_only_votes(facts, node) &&
           !kmr_xml_findf(facts->config,
                          "constraints/rsc_location[@node='%s']"
                          "[@resource-discovery='never'][@rsc-pattern='.*' or "
                          "@rsc=//primitive[@id='%s']/ancestor-or-self::*/@id]",
                          node, resource);
}

static bool is_third_host(const struct kmr_ctl_facts *facts,
                          const struct kmr_info_pair *pair, const char *node)
{
    return (kmr_ctl_pair_status_is_fresh(pair, "protected") ||
            kmr_ctl_needs_guest_seeks_standby(pair)) &&
           strcmp(pair->primary.node, node) != 0 &&
           strcmp(pair->standby.node, node) != 0 &&
           is_host(facts, node, resource_of(pair));
}

static bool has_third_host(const struct kmr_ctl_facts *facts,
                           const struct kmr_info_pair *pair)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    for (char **node = nodes; *node; node++) {
        if (is_third_host(facts, pair, *node)) {
            return true;
        }
    }
    return false;
}

static void visit_third_hosts(struct kmr_ctl_facts *facts, visitor *visit)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    KMR_INFO_EACH(pair, facts->status->pairs) {
        for (char **node = nodes; *node; node++) {
            if (is_third_host(facts, pair, *node)) {
                visit(facts, pair, *node);
            }
        }
    }
}

/* Without a third host, the next standby goes where the primary is now. */
static void visit_next_hosts(struct kmr_ctl_facts *facts, visitor *visit)
{
    visit_third_hosts(facts, visit);
    KMR_INFO_EACH(pair, facts->status->pairs) {
        if (kmr_ctl_pair_status_is_fresh(pair, "protected") &&
            !has_third_host(facts, pair)) {
            visit(facts, pair, pair->primary.node);
        }
    }
}

/* Returns the first unmet row that keeps `vm` off `node`, or NULL. */
static const struct kmr_info_unmet *find_obstacle(
    const struct kmr_ctl_facts *facts, const char *node, const char *vm)
{
    KMR_INFO_EACH(unmet, facts->unmet) {
        if (unmet->excludes_host && g_str_equal(unmet->node, node) &&
            (!*unmet->vm || g_str_equal(unmet->vm, vm))) {
            return unmet;
        }
    }
    return NULL;
}

/* ---- What excludes a host ---- */

/* Pacemaker also shows a node that has not joined it as in standby mode. */
#define JOINING "@pending='true' or @unclean='true'"

static bool node_has(const char *node, const char *condition)
{
    return kmr_xml_findf(kmr_ctl_pacemaker_section("nodes"),
                         "node[@name='%s'][%s]", node, condition);
}

/* After a blackout, kemarid answers long before Pacemaker has elected a DC. */
static bool is_joining(const struct kmr_ctl_facts *facts, const char *node)
{
    const struct kmr_info_member *member = kmr_ctl_facts_member(facts, node);

    return member && member->responsive && node_has(node, JOINING);
}

void kmr_ctl_needs_standby_online(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    for (char **node = nodes; *node; node++) {
        const struct kmr_info_member *member =
            kmr_ctl_facts_member(facts, *node);

        if (!is_joining(facts, *node) &&
            (kmr_ctl_pacemaker_is_down_on(*node) || node_has(*node, JOINING) ||
             (member && !member->responsive))) {
            KMR_CTL_UNMET(facts, .node = *node);
        }
    }
}

void kmr_ctl_needs_standby_joined(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    for (char **node = nodes; *node; node++) {
        if (is_joining(facts, *node)) {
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
            !node_has(*node, JOINING) && is_host(facts, *node, "")) {
            KMR_CTL_UNMET(facts, .node = *node,
                          .value = standby ? "standby" : "maintenance",
                          .wanted = command);
        }
    }
}

/* Whichever of the two QEMUs survives has to connect to the new standby. */
static void check_port(struct kmr_ctl_facts *facts,
                       const struct kmr_info_pair *pair, const char *node)
{
    const char *const sources[] = { pair->primary.node, pair->standby.node };
    const char *vm = pair->name;
    const char *range =
        kmr_ctl_json_str(json_object_get(json_object_get(facts->surveys, node),
                                         "listener"),
                         "range");
    json_auto_t *name = json_string(node);

    for (size_t i = 0; i < G_N_ELEMENTS(sources); i++) {
        const json_t *survey = json_object_get(facts->surveys, sources[i]);

        if (kmr_ctl_json_contains(json_object_get(survey, "unreachable"),
                                  name) &&
            !find_obstacle(facts, node, vm)) {
            KMR_CTL_UNMET(facts, .node = node, .vm = vm, .name = sources[i],
                          .value = *range ? range : "replication_ports");
            return;
        }
    }
}

void kmr_ctl_needs_standby_port(struct kmr_ctl_facts *facts)
{
    visit_next_hosts(facts, check_port);
    /* Each attempt to synchronize would seem to be a recovery. */
    KMR_INFO_EACH(pair, facts->status->pairs) {
        if (pair->standby.present && kmr_ctl_needs_guest_seeks_standby(pair)) {
            check_port(facts, pair, pair->standby.node);
        }
    }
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
static void check_instance(struct kmr_ctl_facts *facts,
                           const struct kmr_info_pair *pair, const char *node)
{
    const xmlNode *resources = kmr_ctl_pacemaker_section("resources");
    const char *id = resource_of(pair), *vm = pair->name;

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

static void check_replica(struct kmr_ctl_facts *facts,
                          const struct kmr_info_pair *pair, const char *node)
{
    const struct kmr_info_replica *replica =
        KMR_INFO_FIND(pair->replicated_disks.replicas, node, node);
    const char *vm = pair->name;

    if (replica && (replica->unusable || replica->kept) &&
        !find_obstacle(facts, node, vm)) {
        KMR_CTL_UNMET(facts, .node = node, .vm = vm, .value = replica->text,
                      .name = replica->kept ? "discard" : "provision",
                      .wanted = replica->kept
                                    ? "check that the guest has the right data"
                                    : "repair its image, or move it aside");
    }
}

void kmr_ctl_needs_standby_replica(struct kmr_ctl_facts *facts)
{
    visit_third_hosts(facts, check_replica);
}

void kmr_ctl_needs_standby_read_only(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(pair, facts->status->pairs) {
        KMR_INFO_EACH(fault, pair->read_only_faults) {
            if (is_host(facts, fault->node, resource_of(pair)) &&
                !find_obstacle(facts, fault->node, pair->name)) {
                KMR_CTL_UNMET(facts, .node = fault->node, .vm = pair->name,
                              .value = fault->text);
            }
        }
    }
}

/* Returns what `node` lacks for the VM's standby, or 0 if that is unknown. */
static long long lacking_mib(const struct kmr_ctl_facts *facts,
                             const struct kmr_info_pair *pair, const char *node)
{
    const json_t *host = json_object_get(facts->surveys, node);
    const json_t *primary = json_object_get(facts->surveys, pair->primary.node);
    long long needed_mib =
        kmr_ctl_json_int(kmr_ctl_json_find(json_object_get(primary, "demands"),
                                           "vm", pair->name),
                         "mib");

    if (needed_mib <= 0 || !json_object_get(host, "free_mib")) {
        return 0;
    }
    if (g_str_equal(node, pair->primary.node)) {
        needed_mib = 0; /* The standby would take the primary's place. */
    }
    return MAX(needed_mib - kmr_ctl_json_int(host, "free_mib"), 0);
}

static void check_memory(struct kmr_ctl_facts *facts,
                         const struct kmr_info_pair *pair, const char *node)
{
    long long mib = lacking_mib(facts, pair, node);
    g_autofree char *value = g_strdup_printf("%lld", mib);

    if (mib > 0) {
        KMR_CTL_UNMET(facts, .node = node, .vm = pair->name, .value = value);
    }
}

void kmr_ctl_needs_standby_memory(struct kmr_ctl_facts *facts)
{
    visit_next_hosts(facts, check_memory);
}

void kmr_ctl_needs_standby_memory_not_taken(struct kmr_ctl_facts *facts,
                                            const struct kmr_info_pair *pair)
{
    if (!kmr_ctl_needs_guest_seeks_standby(pair) ||
        !g_str_equal(pair->reason_code, "no-memory")) {
        return;
    }
    KMR_INFO_EACH(member, facts->status->members) {
        long long others_mib = kmr_ctl_json_int(member->survey, "others_mib");
        long long mib = lacking_mib(facts, pair, member->name);
        g_autofree char *value = g_strdup_printf("%lld", others_mib);

        /* The others are to blame only if the standby fits without them. */
        if (is_third_host(facts, pair, member->name) && mib > 0 &&
            mib <= others_mib) {
            KMR_CTL_UNMET(facts, .name = member->name, .value = value);
            return;
        }
    }
}

/* ---- The sums ---- */

static void report_obstacle(struct kmr_ctl_facts *facts, const char *vm,
                            const struct kmr_info_unmet *obstacle)
{
    if (obstacle) {
        KMR_CTL_UNMET(facts, .vm = vm, .name = obstacle->node,
                      .value = obstacle->cause, .wanted = obstacle->action,
                      .command = obstacle->command,
                      .at = obstacle->command_node);
    }
}

void kmr_ctl_needs_standby_first(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);
    const struct kmr_info_unmet *obstacle = NULL;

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

/* Returns the row that keeps a standby off the primary's node, or NULL. */
static const struct kmr_info_unmet *find_blocked_return(
    const struct kmr_ctl_facts *facts, const struct kmr_info_pair *pair)
{
    const struct kmr_info_unmet *obstacle =
        find_obstacle(facts, pair->primary.node, pair->name);

    return obstacle && (g_str_equal(obstacle->id, "host-port-blocked") ||
                        g_str_equal(obstacle->id, "memory-short"))
               ? obstacle
               : NULL;
}

/* A VM with only two hosts gets its next standby when the lost one is back. */
void kmr_ctl_needs_standby_next(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    KMR_INFO_EACH(pair, facts->status->pairs) {
        const char *vm = pair->name;
        const struct kmr_info_unmet *obstacle =
            find_blocked_return(facts, pair);

        if (!kmr_ctl_pair_status_is(pair, "protected")) {
            continue;
        }
        for (char **node = nodes; *node; node++) {
            if (is_third_host(facts, pair, *node) &&
                !(obstacle = find_obstacle(facts, *node, vm))) {
                break;
            }
        }
        report_obstacle(facts, vm, obstacle);
    }
}

/*
 * Reports an obstacle if each host that `matters` has one. The first in the
 * table is the most basic.
 */
static void require_host(struct kmr_ctl_facts *facts,
                         const struct kmr_info_pair *pair,
                         bool (*matters)(const struct kmr_info_pair *pair,
                                         const char *node))
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);
    g_autoptr(GPtrArray) obstacles = g_ptr_array_new();

    for (char **node = nodes; *node; node++) {
        if (matters(pair, *node) && is_host(facts, *node, resource_of(pair))) {
            const struct kmr_info_unmet *obstacle =
                find_obstacle(facts, *node, pair->name);

            if (!obstacle) {
                return;
            }
            g_ptr_array_add(obstacles, (void *)obstacle);
        }
    }
    KMR_INFO_EACH(unmet, facts->unmet) {
        if (g_ptr_array_find(obstacles, unmet, NULL)) {
            report_obstacle(facts, pair->name, unmet);
            return;
        }
    }
}

static bool has_data(const struct kmr_info_pair *pair, const char *node)
{
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;
    const struct kmr_info_replica *replica =
        KMR_INFO_FIND(disks->replicas, node, node);

    return kmr_info_count(disks->current) == 0 ||
           (kmr_info_contains(disks->current, node) &&
            (!replica || !replica->unusable));
}

void kmr_ctl_needs_standby_boot_host(struct kmr_ctl_facts *facts,
                                     const struct kmr_info_pair *pair)
{
    if (facts->status->quorate && kmr_ctl_needs_guest_is_down(facts, pair) &&
        !kmr_ctl_needs_guest_is_in_transfer(pair)) {
        require_host(facts, pair, has_data);
    }
}

static bool lacks_the_guest(const struct kmr_info_pair *pair, const char *node)
{
    return !g_str_equal(pair->primary.node, node);
}

void kmr_ctl_needs_standby_host(struct kmr_ctl_facts *facts,
                                const struct kmr_info_pair *pair)
{
    if (!facts->status->quorate || !kmr_ctl_needs_guest_seeks_standby(pair)) {
        return;
    }
    /* The other hosts would only look unreachable. */
    KMR_INFO_EACH(unmet, facts->unmet) {
        if (g_str_equal(unmet->id, "host-link-down") &&
            g_str_equal(unmet->node, pair->primary.node)) {
            report_obstacle(facts, pair->name, unmet);
            return;
        }
    }
    require_host(facts, pair, lacks_the_guest);
}

/* ---- The resources ---- */

/*
 * Pacemaker does not know which replicas are current, and moves the instance of
 * a lost node only after its fencing. Shared disks wait for that anyway.
 */
void kmr_ctl_needs_standby_clone_max(struct kmr_ctl_facts *facts)
{
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);

    KMR_INFO_EACH(pair, facts->status->pairs) {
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
            (pair->replicated_disks.present || pair->reserved)) {
            KMR_CTL_UNMET(facts, .vm = pair->name, .name = clone,
                          .value = limit);
        }
    }
}

void kmr_ctl_needs_standby_colocation(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(pair, facts->status->pairs) {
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
            KMR_CTL_UNMET(facts, .vm = pair->name, .name = constraint);
        }
    }
}
