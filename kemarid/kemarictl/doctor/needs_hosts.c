/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks each node's daemons, keys, names and files, as its survey has them. */
#include "kemarictl/doctor/needs_hosts.h"

#include "common/config.h"
#include "core/wire.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pacemaker.h"

enum scope { ALL_NODES, HOSTS };

/* Reports the nodes whose survey has the boolean `key` with the value `bad`. */
static void forbid(struct kmr_ctl_facts *facts, enum scope scope,
                   const char *key, bool bad)
{
    const json_t *survey;
    const char *node;

    json_object_foreach(facts->surveys, node, survey) {
        if (json_object_get(survey, key) == json_boolean(bad) &&
            (scope == ALL_NODES || !kmr_ctl_facts_only_votes(facts, node))) {
            KMR_CTL_UNMET(facts, .node = node);
        }
    }
}

/* A kemarid with another key is a member, but none of its messages counts. */
void kmr_ctl_needs_hosts_kemarid(struct kmr_ctl_facts *facts)
{
    const xmlNode *name;

    for (int i = 1; facts->status->present &&
                    (name = kmr_xml_findf(kmr_ctl_pacemaker_section("nodes"),
                                          "node[@online='true']"
                                          "[not(@type='remote')][%d]/@name",
                                          i));
         i++) {
        g_autofree char *node = kmr_xml_text(name);
        const struct kmr_info_member *member =
            kmr_ctl_facts_member(facts, node);

        /* Pacemaker learns later than kemarid that a node has left. */
        if (!kmr_info_contains(facts->status->nodes, node) &&
            (!member || member->corosync)) {
            KMR_CTL_UNMET(facts, .node = node);
        }
    }
}

static bool has_case(const struct kmr_ctl_facts *facts, const char *id,
                     const char *node)
{
    KMR_INFO_EACH(unmet, facts->unmet) {
        if (g_str_equal(unmet->id, id) && g_str_equal(unmet->node, node)) {
            return true;
        }
    }
    return false;
}

void kmr_ctl_needs_hosts_responsive(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(member, facts->status->members) {
        if (member->corosync && !member->responsive && !member->refused &&
            !has_case(facts, "kemarid-missing", member->name)) {
            KMR_CTL_UNMET(facts, .node = member->name);
        }
    }
}

void kmr_ctl_needs_hosts_hardware(struct kmr_ctl_facts *facts)
{
    const json_t *node;
    size_t i;

    json_array_foreach(json_object_get(facts->health, "nodes"), i, node) {
        if (kmr_ctl_json_is(node, "health", "yellow") ||
            kmr_ctl_json_is(node, "health", "red")) {
            KMR_CTL_UNMET(facts, .node = kmr_ctl_json_str(node, "node"),
                          .name = kmr_ctl_json_str(node, "health"),
                          .value = kmr_ctl_json_str(node, "reason"));
        }
    }
}

void kmr_ctl_needs_hosts_notifications(struct kmr_ctl_facts *facts)
{
    const json_t *survey;
    const char *node;

    json_object_foreach(facts->surveys, node, survey) {
        const char *error = kmr_ctl_json_str(survey, "notify_error");

        if (*error) {
            KMR_CTL_UNMET(facts, .node = node, .value = error);
        }
    }
}

/* A node with Kemari 0.3 is refused only because of such a node. */
void kmr_ctl_needs_hosts_known_protocol(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(member, facts->status->members) {
        if (member->refused && member->protocol < KMR_WIRE_OLDEST) {
            KMR_CTL_UNMET(facts, .name = member->name);
        }
    }
}

void kmr_ctl_needs_hosts_key(struct kmr_ctl_facts *facts)
{
    forbid(facts, HOSTS, "lacks_key", true);
}

void kmr_ctl_needs_hosts_same_key(struct kmr_ctl_facts *facts)
{
    forbid(facts, ALL_NODES, "awaits_key", true);
}

/* Reports the values of the string `key`, unless they are equal. */
static void require_equal(struct kmr_ctl_facts *facts, enum scope scope,
                          const char *key)
{
    g_autoptr(GString) list = g_string_new(NULL);
    g_auto(GStrv) nodes = kmr_ctl_facts_nodes(facts);
    const char *first = NULL;
    bool same = true;

    for (char **node = nodes; *node; node++) {
        const char *value =
            kmr_ctl_json_str(json_object_get(facts->surveys, *node), key);

        if (*value &&
            (scope == ALL_NODES || !kmr_ctl_facts_only_votes(facts, *node))) {
            g_string_append_printf(list, "%s%s: %s", first ? ", " : "", *node,
                                   value);
            first = first ? first : value;
            same &= strcmp(first, value) == 0;
        }
    }
    if (!same) {
        KMR_CTL_UNMET(facts, .value = list->str);
    }
}

void kmr_ctl_needs_hosts_same_tls(struct kmr_ctl_facts *facts)
{
    require_equal(facts, HOSTS, "tls");
}

void kmr_ctl_needs_hosts_same_heartbeat(struct kmr_ctl_facts *facts)
{
    require_equal(facts, ALL_NODES, "heartbeat");
}

/* Returns the senders and their addresses as a list, to g_free(). */
static char *list_silent_links(const struct kmr_ctl_facts *facts,
                               const json_t *survey)
{
    GString *list = g_string_new(NULL);
    const json_t *link;
    size_t i;

    json_array_foreach(json_object_get(survey, "silent_links"), i, link) {
        const char *sender = kmr_ctl_json_str(link, "node");
        const struct kmr_info_member *member =
            kmr_ctl_facts_member(facts, sender);

        if (member && member->corosync) {
            g_string_append_printf(list, "%s%s (%s)", list->len ? ", " : "",
                                   sender, kmr_ctl_json_str(link, "address"));
        }
    }
    return g_string_free(list, FALSE);
}

void kmr_ctl_needs_hosts_heartbeats(struct kmr_ctl_facts *facts)
{
    const json_t *survey;
    const char *node;

    json_object_foreach(facts->surveys, node, survey) {
        long long port = kmr_ctl_json_int(survey, "heartbeat_port");
        g_autofree char *senders = list_silent_links(facts, survey);
        g_autofree char *action =
            kmr_ctl_json_bool(survey, "has_key")
                ? g_strdup_printf("check the link, and open %lld/udp in the "
                                  "firewalls",
                                  port)
                : g_strdup("they need a key: run corosync-keygen, and copy "
                           "/etc/corosync/authkey to all nodes");

        if (*senders) {
            KMR_CTL_UNMET(facts, .node = node, .value = senders,
                          .wanted = action);
        }
    }
}

/* Returns a node whose timeouts are below the `needed` ones, or NULL. */
static const char *find_impatient(const struct kmr_ctl_facts *facts,
                                  struct kmr_timeouts needed)
{
    const json_t *survey;
    const char *node;

    json_object_foreach(facts->surveys, node, survey) {
        if (json_object_get(survey, "heartbeat_ms") &&
            !kmr_ctl_facts_only_votes(facts, node) &&
            (kmr_ctl_json_int(survey, "heartbeat_ms") < needed.heartbeat_ms ||
             kmr_ctl_json_int(survey, "stream_ms") < needed.stream_ms)) {
            return node;
        }
    }
    return NULL;
}

static void report_bond(struct kmr_ctl_facts *facts, const char *node,
                        const json_t *survey, const json_t *bond)
{
    uint32_t pause_ms = (uint32_t)kmr_ctl_json_int(bond, "pause_ms");
    struct kmr_timeouts needed = kmr_config_timeouts_for_pause(pause_ms);
    const char *impatient = find_impatient(facts, needed);
    g_autofree char *effect =
        impatient ? g_strdup_printf("%u ms, and %s would take that for a dead "
                                    "node",
                                    pause_ms, impatient)
                  : g_strdup_printf("%u ms, so a takeover waits for a "
                                    "heartbeat_ms of %lld",
                                    pause_ms,
                                    kmr_ctl_json_int(survey, "heartbeat_ms"));
    g_autofree char *action =
        g_strdup_printf("set heartbeat_ms to %u and stream_ms to %u, or ",
                        needed.heartbeat_ms, needed.stream_ms);

    KMR_CTL_UNMET(facts, .node = node, .name = kmr_ctl_json_str(bond, "name"),
                  .value = effect, .wanted = impatient ? action : "");
}

void kmr_ctl_needs_hosts_separate_links(struct kmr_ctl_facts *facts)
{
    const json_t *survey;
    const char *node;

    json_object_foreach(facts->surveys, node, survey) {
        const json_t *bond = json_object_get(survey, "bond");

        if (json_object_size(bond) > 0) {
            report_bond(facts, node, survey, bond);
        }
    }
}

void kmr_ctl_needs_hosts_monitored_bonds(struct kmr_ctl_facts *facts)
{
    const json_t *survey, *bond;
    const char *node;
    size_t i;

    json_object_foreach(facts->surveys, node, survey) {
        json_array_foreach(json_object_get(survey, "unmonitored_bonds"), i,
                           bond) {
            KMR_CTL_UNMET(facts, .node = node, .name = json_string_value(bond));
        }
    }
}

void kmr_ctl_needs_hosts_link(struct kmr_ctl_facts *facts)
{
    forbid(facts, HOSTS, "link_down", true);
}

void kmr_ctl_needs_hosts_state_space(struct kmr_ctl_facts *facts)
{
    forbid(facts, ALL_NODES, "state_full", true);
}

void kmr_ctl_needs_hosts_nvram_copies(struct kmr_ctl_facts *facts)
{
    const json_t *survey, *vm;
    const char *node;
    size_t i;

    json_object_foreach(facts->surveys, node, survey) {
        json_array_foreach(json_object_get(survey, "uncopied_nvram"), i, vm) {
            KMR_CTL_UNMET(facts, .node = node, .vm = json_string_value(vm));
        }
    }
}

void kmr_ctl_needs_hosts_no_lock_manager(struct kmr_ctl_facts *facts)
{
    forbid(facts, HOSTS, "lock_manager", true);
}

void kmr_ctl_needs_hosts_private_settings(struct kmr_ctl_facts *facts)
{
    forbid(facts, ALL_NODES, "settings_exposed", true);
}

void kmr_ctl_needs_hosts_libvirt(struct kmr_ctl_facts *facts)
{
    forbid(facts, HOSTS, "libvirt", false);
}

void kmr_ctl_needs_hosts_answering_storage(struct kmr_ctl_facts *facts)
{
    forbid(facts, HOSTS, "hung", true);
}

static void report_names(struct kmr_ctl_facts *facts, bool resolves)
{
    const json_t *survey, *name;
    const char *node;
    size_t i;

    json_object_foreach(facts->surveys, node, survey) {
        json_array_foreach(json_object_get(survey, "names"), i, name) {
            if (kmr_ctl_json_bool(name, "resolves") == resolves) {
                KMR_CTL_UNMET(facts, .node = node,
                              .name = kmr_ctl_json_str(name, "name"));
            }
        }
    }
}

void kmr_ctl_needs_hosts_resolved_names(struct kmr_ctl_facts *facts)
{
    report_names(facts, false);
}

void kmr_ctl_needs_hosts_static_names(struct kmr_ctl_facts *facts)
{
    report_names(facts, true);
}

/* A resource with a `config` file can have another name than its VM. */
static const char *vm_of(const struct kmr_ctl_facts *facts,
                         const char *resource)
{
    const struct kmr_info_pair *pair =
        KMR_INFO_FIND(facts->status->pairs, resource, resource);

    return pair ? pair->name : resource;
}

static void report_lacks(struct kmr_ctl_facts *facts, const char *kind)
{
    const json_t *survey, *lack;
    const char *node;
    size_t i;

    json_object_foreach(facts->surveys, node, survey) {
        json_array_foreach(json_object_get(survey, "lacks"), i, lack) {
            if (kmr_ctl_json_is(lack, "kind", kind)) {
                KMR_CTL_UNMET(facts, .node = node,
                              .vm = vm_of(facts,
                                          kmr_ctl_json_str(lack, "resource")),
                              .name = kmr_ctl_json_str(lack, "name"));
            }
        }
    }
}

void kmr_ctl_needs_hosts_images(struct kmr_ctl_facts *facts)
{
    report_lacks(facts, "image");
}

void kmr_ctl_needs_hosts_files(struct kmr_ctl_facts *facts)
{
    report_lacks(facts, "file");
}

void kmr_ctl_needs_hosts_no_multipath_key(struct kmr_ctl_facts *facts)
{
    report_lacks(facts, "multipath");
}

void kmr_ctl_needs_hosts_configs(struct kmr_ctl_facts *facts)
{
    report_lacks(facts, "config");
}

void kmr_ctl_needs_hosts_bridges(struct kmr_ctl_facts *facts)
{
    report_lacks(facts, "bridge");
}
