/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the hosts that have a VM's data and its files. See boot_hosts.h. */
#include "kemarictl/guard/boot_hosts.h"

#include <errno.h>
#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/guard/boot_source.h"
#include "kemarictl/vm/changed_replica.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/references.h"
#include "kemarictl/vm/site_record.h"
#include "kemarictl/vm/task.h"

/* ---- The files ---- */

/*
 * A host replies with those of the `paths` that it does not have. Its `lacks`
 * describe the other missing references of the domain `xml`, such as a bridge.
 */
#define FILES_REQUEST(X, OPTIONAL) \
    X(paths, TEXTS)                \
    X(xml, TEXT)
#define FILES_REPLY(X, OPTIONAL) \
    X(paths, TEXTS)              \
    X(lacks, TEXTS)
KMR_CTL_TASK(missing_files, FILES_REQUEST, FILES_REPLY, .name = "missing-files",
             .since = KMR_CTL_SINCE_0_4);

static kmr_err missing_files_run(const struct missing_files_request *request,
                                 struct missing_files_reply *reply)
{
    struct kmr_ctl_domain *domain = NULL;

    KMR_INFO_EACH(path, request->paths) {
        if (access(path, F_OK) != 0 && errno == ENOENT) {
            KMR_CTL_APPEND(reply->paths, path);
        }
    }
    TRY(kmr_ctl_domain_parse(request->xml, "the domain XML", &domain));
    /* libvirt needs the template only to create the variables. */
    kmr_xml_drop_all(domain->root, "os/nvram");
    kmr_ctl_references_check_here(domain, NULL, &reply->lacks);
    return 0;
}

/*
 * Lists the files without which libvirt does not start the domain. Without
 * `has_data`, the plan itself provides the writable images.
 */
static const char **list_files(const struct kmr_ctl_domain *domain,
                               bool has_data)
{
    const char **paths = NULL;

    KMR_CTL_EACH_DISK(disk, domain) {
        /* kemarid creates the TPM's image. */
        if (disk->is_tpm || (disk->writable && !has_data) ||
            kmr_xml_find(disk->element, "source[@startupPolicy='optional']")) {
            continue;
        }
        KMR_CTL_EACH_LAYER(layer, disk) {
            if (layer->path) {
                KMR_CTL_APPEND(paths, layer->path);
            }
        }
    }
    KMR_XML_EACH(file, domain->root, "os/kernel | os/initrd") {
        KMR_CTL_APPEND(paths, kmr_ctl_xml_str(file, "."));
    }
    return paths;
}

static const char *describe_lack(const char *vm,
                                 const struct missing_files_reply *missing)
{
    if (kmr_info_count(missing->paths) > 0) {
        return kmr_ctl_text("it lacks %s; put that there, or copy a read-only "
                            "file with: kemarictl provision %s",
                            missing->paths[0], vm);
    }
    return kmr_info_count(missing->lacks) > 0 ? missing->lacks[0] : NULL;
}

/*
 * Sets the obstacle of each host that lacks a file, among those that have none
 * so far. A node that does not answer gets the benefit of the doubt.
 */
static void ask_for_files(const struct kmr_info_status *status,
                          struct kmr_ctl_boot *boot)
{
    const char **nodes =
        kmr_ctl_nodes_with_protocol(status, kmr_ctl_boot_hosts_able(boot),
                                    KMR_CTL_SINCE_0_4);
    struct missing_files_request request = {
        .paths = list_files(boot->domain, !boot->effect->node),
        .xml = kmr_ctl_domain_dump(boot->domain),
    };
    struct missing_files_answer **answers = NULL;

    QUIETLY(KMR_CTL_CALL_EACH(missing_files, nodes, &request, &answers));
    KMR_INFO_EACH(answer, answers) {
        auto host = KMR_INFO_FIND(boot->hosts, node, answer->node);

        host->obstacle = describe_lack(boot->effect->vm, &answer->reply);
        host->fails_late = host->obstacle;
    }
}

/* ---- The node and its replica ---- */

static const char *find_node_obstacle(const struct kmr_ctl_cluster *cluster,
                                      const char *node)
{
    const xmlNode *state =
        kmr_xml_findf(cluster->mon, "nodes/node[@name='%s']", node);

    if (!kmr_info_contains(cluster->status->nodes, node) ||
        kmr_xml_prop_is(state, "online", "false")) {
        return "it is offline; start it, and run there: pcs cluster start";
    }
    if (kmr_xml_prop_is(state, "standby", "true")) {
        return kmr_ctl_text("it is drained; run: kemarictl drain %s --cancel",
                            node);
    }
    if (kmr_xml_prop_is(state, "maintenance", "true")) {
        return kmr_ctl_text("it is in maintenance mode; run: pcs node "
                            "unmaintenance %s",
                            node);
    }
    return NULL;
}

/*
 * Returns what the status alone shows. That is all there is while the guest
 * runs, for a hasty guard, and from a kemarid without a verdict.
 */
static const char *find_data_obstacle(const struct kmr_info_pair *pair,
                                      const char *node)
{
    const struct kmr_info_replicated_disks *disks = &pair->replicated_disks;
    const struct kmr_info_replica *replica =
        KMR_INFO_FIND(disks->replicas, node, node);

    /* Before the first boot, no replica is current. */
    if (kmr_info_count(disks->current) == 0) {
        return NULL;
    }
    if (!kmr_info_contains(disks->current, node)) {
        return "its replica is stale";
    }
    if (replica &&
        (replica->changed || kmr_ctl_changed_replica_is_lost(replica))) {
        return replica->text;
    }
    return NULL;
}

const char **kmr_ctl_boot_hosts_with_data(const struct kmr_info_status *status,
                                          const struct kmr_info_pair *pair)
{
    const char **nodes = NULL;

    KMR_INFO_EACH(node, status->nodes) {
        if (!find_data_obstacle(pair, node)) {
            KMR_CTL_APPEND(nodes, node);
        }
    }
    return nodes;
}

/* kemarid's verdicts are for a boot only while the guest is off. */
static void mark_read_only_faults(struct kmr_ctl_boot *boot,
                                  const struct kmr_info_pair *pair)
{
    KMR_INFO_EACH(host, boot->hosts) {
        auto fault = KMR_INFO_FIND(pair->read_only_faults, node, host->node);

        if (fault && !host->obstacle && !*pair->primary.node) {
            host->obstacle = fault->text;
        }
    }
}

/* Returns the only node on which the guest can boot, or NULL. */
static const char *only_node(const struct kmr_ctl_effect *effect,
                             const struct kmr_info_pair *pair)
{
    if (effect->kind == KMR_CTL_RESTART) {
        return pair->primary.node;
    }
    /* What one node writes to shared disks, each one can boot. */
    bool is_shared = pair->present && !pair->replicated_disks.present;

    /* A live guest stays where it is, even with such disks. */
    return is_shared && !effect->live ? NULL : effect->node;
}

/* If the status agrees with a verdict, it has the better description. */
static const char *find_source_obstacle(struct kmr_ctl_boot *boot,
                                        struct kmr_ctl_boot_source source,
                                        const char *node)
{
    auto blocked = KMR_INFO_FIND(source.blocked, node, node);
    const char *shown =
        source.pair ? find_data_obstacle(source.pair, node) : NULL;

    if (kmr_info_contains(source.allowed, node)) {
        boot->is_allowed = true;
        return NULL;
    }
    if (shown || !blocked) {
        return shown;
    }
    boot->is_in_doubt |= source.pair != NULL;
    return blocked->obstacle;
}

static void add_host(struct kmr_ctl_boot *boot,
                     const struct kmr_ctl_cluster *cluster,
                     struct kmr_ctl_boot_source source, const char *node)
{
    const char *obstacle = find_source_obstacle(boot, source, node);

    if (obstacle && boot->effect->node) {
        obstacle = kmr_ctl_text("%s; to boot its images anyway, run this "
                                "command on %s",
                                obstacle, node);
    }
    struct kmr_ctl_boot_host host = {
        .node = node,
        .obstacle = obstacle ? obstacle : find_node_obstacle(cluster, node),
    };

    KMR_CTL_APPEND_COPY(boot->hosts, host);
}

static void add_hosts(struct kmr_ctl_boot *boot,
                      const struct kmr_ctl_evidence *evidence)
{
    const char *vm = boot->effect->vm;
    const struct kmr_info_pair *pair = kmr_ctl_evidence_pair(evidence, vm);
    const char *only = only_node(boot->effect, pair);
    auto source = kmr_ctl_boot_source_find(evidence, boot->effect);

    boot->needs_choice = source.needs_choice && !boot->effect->node;
    if (only) {
        add_host(boot, evidence->cluster, source, only);
        return;
    }
    KMR_INFO_EACH(node, kmr_ctl_nodes_hosts(evidence->cluster->config, vm)) {
        add_host(boot, evidence->cluster, source, node);
    }
    mark_read_only_faults(boot, pair);
}

/* ---- All of it ---- */

const char **kmr_ctl_boot_hosts_able(const struct kmr_ctl_boot *boot)
{
    const char **nodes = NULL;

    KMR_INFO_EACH(host, boot->hosts) {
        if (!host->obstacle) {
            KMR_CTL_APPEND(nodes, host->node);
        }
    }
    return nodes;
}

struct kmr_ctl_boot *kmr_ctl_boot_hosts_inspect(
    const struct kmr_ctl_evidence *evidence,
    const struct kmr_ctl_effect *effect)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    const xmlNode *config = evidence->cluster->config;
    struct kmr_ctl_boot *boot = KMR_CTL_NEW(struct kmr_ctl_boot);
    char *obstacle = NULL;

    boot->effect = effect;
    add_hosts(boot, evidence);
    /* A command that defines the VM provides its files, too. */
    if (evidence->hasty ||
        kmr_ctl_plan_find(evidence->plan, KMR_CTL_DEFINE, effect->vm)) {
        return boot;
    }
    if (CATCH(&obstacle,
              kmr_ctl_definition_get(config, effect->vm, &definition)) == 0) {
        boot->domain = kmr_ctl_domain_copy(definition->domain);
        ask_for_files(evidence->cluster->status, boot);
    }
    if (!obstacle && !effect->node) {
        CATCH(&obstacle,
              kmr_ctl_site_record_check_boot(evidence->cluster, effect->vm));
    }
    boot->obstacle = kmr_ctl_keep(obstacle, g_free);
    return boot;
}
