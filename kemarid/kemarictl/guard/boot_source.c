/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Predicts which replicas kemarid would boot. See boot_source.h. */
#include "kemarictl/guard/boot_source.h"

#include "core/replica_boot.h"
#include "core/text.h"
#include "hypervisor/domxml.h"
#include "kemarictl/disk/replica_inspect.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/task.h"
#include "state/replicajson.h"

/* A node whose storage hangs must not delay a boot on another one for long. */
#define INSPECT_TIMEOUT_MS 10000

/* What is known about a VM that is about to boot */
struct candidate {
    const char *name;
    const char *xml;
    const char *config; /* kemarid's file for a stored definition, or NULL */
    const char *origin; /* or NULL */
    bool is_defined_now;
    const char **current; /* The record of an earlier VM names these hosts. */
    uint64_t recorded_id; /* the VM that this record is about, or 0 */
    struct inspect_answer **answers; /* of the online hosts */
};

/* ---- With a record: the verdicts of the kemarids ---- */

/* With neither member of the reply set, the verdict is not known. */
#define VERDICT_REQUEST(X, OPTIONAL) \
    X(vm, TEXT)                      \
    X(config, TEXT)                  \
    X(origin, TEXT)
#define VERDICT_REPLY(X, OPTIONAL) \
    X(allowed, BOOL)               \
    X(obstacle, TEXT)
KMR_CTL_TASK(verdict, VERDICT_REQUEST, VERDICT_REPLY, .name = "check-boot",
             .since = KMR_CTL_SINCE_0_4);

static kmr_err verdict_run(const struct verdict_request *request,
                           struct verdict_reply *reply)
{
    const char *config = kmr_ctl_text("config=%s", request->config);
    const char *origin = kmr_ctl_text("origin=%s", request->origin);
    json_t *json = NULL;

    /* A start would inspect the images again, too. */
    if (*request->origin) {
        QUIETLY(kmr_ctl_client_call(KMR_ARGV("check-replica", request->vm),
                                    INSPECT_TIMEOUT_MS, NULL));
    }
    TRY(kmr_ctl_client_call(KMR_ARGV("check-boot", request->vm, config, origin),
                            KMR_CTL_CLIENT_WAIT_MS, &json));
    *reply = verdict_reply_read(kmr_ctl_list_pool(), kmr_ctl_keep_json(json));
    return 0;
}

static const char **list_online_hosts(const struct kmr_ctl_cluster *cluster,
                                      const char *name)
{
    const char **online = NULL;

    KMR_INFO_EACH(node, kmr_ctl_nodes_hosts(cluster->config, name)) {
        if (kmr_info_contains(cluster->status->nodes, node)) {
            KMR_CTL_APPEND(online, node);
        }
    }
    return online;
}

static struct kmr_ctl_boot_source ask_kemarids(
    const struct kmr_ctl_cluster *cluster, const struct candidate *vm)
{
    struct verdict_request request = { .vm = vm->name,
                                       .config = vm->config,
                                       .origin = vm->origin };
    struct verdict_answer **answers = NULL;
    struct kmr_ctl_boot_source source = {};
    const char **hosts = NULL;

    KMR_INFO_EACH(node, list_online_hosts(cluster, vm->name)) {
        auto member = KMR_INFO_FIND(cluster->status->members, name, node);

        if (member && member->responsive &&
            member->protocol >= KMR_CTL_SINCE_0_4) {
            KMR_CTL_APPEND(hosts, node);
        }
    }
    if (hosts) {
        QUIETLY(KMR_CTL_CALL_EACH(verdict, hosts, &request, &answers));
    }
    KMR_INFO_EACH(answer, answers) {
        struct kmr_ctl_boot_host host = { .node = answer->node,
                                          .obstacle = answer->reply.obstacle };

        if (answer->err) {
            continue;
        }
        if (answer->reply.allowed) {
            KMR_CTL_APPEND(source.allowed, answer->node);
        } else if (*host.obstacle && vm->origin) {
            /* For shared disks, rule_boot.c only warns. */
            KMR_CTL_APPEND_COPY(source.blocked, host);
        }
    }
    return source;
}

static struct kmr_ctl_boot_source follow_record(
    const struct kmr_ctl_evidence *evidence,
    const struct kmr_ctl_effect *effect, const struct candidate *vm)
{
    auto pair = kmr_ctl_evidence_pair(evidence, effect->vm);
    struct kmr_ctl_boot_source source = {};

    /* kemarid judges the present state, which the plan must leave as it is. */
    if (vm->config && !effect->node && !*pair->primary.node) {
        source = ask_kemarids(evidence->cluster, vm);
    }
    /* The first verdicts may have preceded the peers' new findings. */
    if (source.blocked && !source.allowed) {
        source = ask_kemarids(evidence->cluster, vm);
    }
    source.pair = pair;
    return source;
}

/* Returns the ID of the VM that the record is about, or 0. */
static uint64_t find_recorded_id(const char *name)
{
    json_auto_t *json = NULL;

    QUIETLY(kmr_ctl_client_call(KMR_ARGV("check-boot", name),
                                KMR_CTL_CLIENT_WAIT_MS, &json));
    return kmr_json_u64(json, "recorded_vm");
}

/* ---- Without a record: one host's replica ---- */

/* `has_run` says that the domain `xml` has run there under its present name. */
#define INSPECT_REQUEST(X, OPTIONAL) X(xml, TEXT)
#define INSPECT_REPLY(X, OPTIONAL) \
    X(replica, JSON)               \
    X(has_run, BOOL)
KMR_CTL_TASK(inspect, INSPECT_REQUEST, INSPECT_REPLY, .name = "inspect-replica",
             .since = KMR_CTL_SINCE_0_4);

static kmr_err inspect_run(const struct inspect_request *request,
                           struct inspect_reply *reply)
{
    struct kmr_replica replica = { .images = KMR_IMAGES_UNUSABLE };
    struct kmr_ctl_inspection inspection = { .only_looks = true };
    struct kmr_ctl_replica_history history = {};
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_domain_parse(request->xml, "the domain XML", &domain));
    TRY(kmr_ctl_replica_history_read(domain->vm, &history));
    reply->has_run = history.meta.vm == kmr_replica_id(domain->uuid);

    kmr_ctl_replica_history_preview(&history, domain);
    kmr_ctl_replica_images_recover_stamps(history.images);
    replica.meta = history.meta;
    TRY(kmr_ctl_replica_inspect_begin(&inspection, domain, &history, &replica));
    QUIETLY(kmr_ctl_replica_inspect(&inspection, &replica));
    reply->replica = kmr_ctl_keep_json(kmr_replica_to_json(&replica));
    return 0;
}

/* ---- Without a record: the core's rule ---- */

/*
 * Returns what kemarid on the host `own` would say, if no record described the
 * data. One without a version, as from force-boot, still stands for the origin.
 */
static enum kmr_blocker ask_core(const struct kmr_ctl_cluster *cluster,
                                 const struct candidate *vm,
                                 const struct inspect_answer *own)
{
    g_autofree struct kmr_pair *pair = g_new0(struct kmr_pair, 1);
    size_t count = 0;

    kmr_text_set(pair->node, KMR_NODE_MAX, own->node);
    kmr_text_set(pair->disks.origin, KMR_NODE_MAX, vm->origin);
    pair->disks.replica = kmr_replica_from_json(own->reply.replica);
    pair->consensus.record.replicated =
        kmr_info_contains(vm->current, own->node);
    if (vm->recorded_id != pair->disks.replica.defined_vm) {
        pair->consensus.record.data.vm = vm->recorded_id;
    }
    pair->consensus.online = (unsigned)kmr_info_count(cluster->status->nodes);
    pair->consensus.nodes = (unsigned)kmr_info_count(cluster->status->members);
    KMR_INFO_EACH(answer, vm->answers) {
        if (answer != own && count < KMR_PEERS_MAX) {
            struct kmr_peer *peer = &pair->peers[count++];

            kmr_text_set(peer->node, KMR_NODE_MAX, answer->node);
            peer->present = true;
            peer->replica = kmr_replica_from_json(answer->reply.replica);
        }
    }
    return kmr_replica_boot_blocker(pair);
}

static const char *explain_origin(const char *origin)
{
    return kmr_ctl_text("the first boot must be on the origin, %s", origin);
}

/* Returns the obstacle that `blocker` is, or NULL. */
static const char *explain(const struct candidate *vm, enum kmr_blocker blocker)
{
    /* For a stored definition, boot_hosts.c names the missing file. */
    if (!kmr_blocker_is_data_error(blocker) ||
        (blocker == KMR_BLOCKER_UNUSABLE && !vm->is_defined_now)) {
        return NULL;
    }
    return blocker == KMR_BLOCKER_NOT_ORIGIN ? explain_origin(vm->origin)
                                             : kmr_blocker_text(blocker);
}

/* Lists no host unless all have answered, since each replica can matter. */
static struct kmr_ctl_boot_source compare_replicas(
    const struct kmr_ctl_cluster *cluster, const struct candidate *vm)
{
    struct kmr_ctl_boot_source source = {};

    KMR_INFO_EACH(answer, vm->answers) {
        if (answer->err) {
            return source;
        }
    }
    KMR_INFO_EACH(answer, vm->answers) {
        enum kmr_blocker blocker = ask_core(cluster, vm, answer);
        struct kmr_ctl_boot_host host = { .node = answer->node,
                                          .obstacle = explain(vm, blocker) };

        if (host.obstacle) {
            KMR_CTL_APPEND_COPY(source.blocked, host);
            source.needs_choice |= blocker != KMR_BLOCKER_NOT_ORIGIN &&
                                   blocker != KMR_BLOCKER_NODE_OFFLINE;
        }
    }
    return source;
}

/* A hasty guard asks no host. But one without data boots only as the origin. */
static struct kmr_ctl_boot_host **assume_first_boot(
    const struct kmr_info_pair *pair, const char **hosts, const char *origin)
{
    struct kmr_ctl_boot_host **blocked = NULL;

    KMR_INFO_EACH(node, hosts) {
        auto replica =
            KMR_INFO_FIND(pair->replicated_disks.replicas, node, node);
        struct kmr_ctl_boot_host host = { .node = node,
                                          .obstacle = explain_origin(origin) };

        if (!g_str_equal(node, origin) && (!replica || replica->empty)) {
            KMR_CTL_APPEND_COPY(blocked, host);
        }
    }
    return blocked;
}

/* ---- The choice of the rule ---- */

/* Takes the definition from the plan, or else from the CIB. */
static kmr_err identify(const struct kmr_ctl_evidence *evidence,
                        const char *name, struct candidate *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *stored = NULL;
    auto define = kmr_ctl_plan_find(evidence->plan, KMR_CTL_DEFINE, name);

    if (define) {
        vm->xml = define->xml;
        vm->origin = define->origin;
        vm->is_defined_now = true;
        return 0;
    }
    TRY(kmr_ctl_definition_get(evidence->cluster->config, name, &stored));
    vm->xml = kmr_ctl_text("%s", stored->xml);
    vm->config = stored->file
                     ? kmr_ctl_text("%s", stored->file)
                     : kmr_ctl_text(KMR_DOMXML_CACHE_DIR "%s.xml", name);
    if (stored->storage == KMR_CTL_STORAGE_REPLICATED && stored->origin) {
        vm->origin = kmr_ctl_text("%s", stored->origin);
    }
    return 0;
}

struct kmr_ctl_boot_source kmr_ctl_boot_source_find(
    const struct kmr_ctl_evidence *evidence,
    const struct kmr_ctl_effect *effect)
{
    const struct kmr_ctl_cluster *cluster = evidence->cluster;
    auto pair = kmr_ctl_evidence_pair(evidence, effect->vm);
    struct candidate vm = { .name = effect->vm,
                            .current = pair->replicated_disks.current };
    bool has_record = kmr_info_count(vm.current) > 0;
    struct kmr_ctl_boot_source source = {};

    if (effect->node && !effect->origin) {
        return source;
    }
    if (has_record && evidence->hasty) {
        source.pair = pair;
        return source;
    }
    QUIETLY(identify(evidence, effect->vm, &vm));
    if (has_record &&
        kmr_ctl_vm_resource_primitive(cluster->config, effect->vm)) {
        return follow_record(evidence, effect, &vm);
    }
    /* Only replicated disks have an origin. */
    if (!vm.origin) {
        return source;
    }
    const char **hosts = list_online_hosts(cluster, effect->vm);
    struct inspect_request request = { .xml = vm.xml };

    if (evidence->hasty) {
        source.blocked = assume_first_boot(pair, hosts, vm.origin);
        return source;
    }
    /* The plan has yet to give the hosts their empty images and bases. */
    if (effect->node) {
        hosts = NULL;
        KMR_CTL_APPEND(hosts, effect->node);
        vm.is_defined_now = false;
    }
    QUIETLY(KMR_CTL_CALL_EACH(inspect, hosts, &request, &vm.answers));
    /* A record outlives its resource, so it may be that of an earlier VM. */
    KMR_INFO_EACH(answer, vm.answers) {
        if (has_record && answer->reply.has_run) {
            return follow_record(evidence, effect, &vm);
        }
    }
    vm.recorded_id = has_record ? find_recorded_id(effect->vm) : 0;
    return compare_replicas(cluster, &vm);
}
