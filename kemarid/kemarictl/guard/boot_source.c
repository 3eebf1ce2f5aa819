/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks the hosts whether a VM has run before. See boot_source.h. */
#include "kemarictl/guard/boot_source.h"

#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/records.h"
#include "kemarictl/vm/task.h"

/* A node replies whether it has a replica of the domain with this `uuid`. */
#define HISTORY_REQUEST(X, OPTIONAL) \
    X(vm, TEXT)                      \
    X(uuid, TEXT)
#define HISTORY_REPLY(X, OPTIONAL) \
    X(any_name, BOOL)              \
    X(this_name, BOOL)
KMR_CTL_TASK(history, HISTORY_REQUEST, HISTORY_REPLY, .name = "has-history",
             .since = KMR_CTL_SINCE_0_4);

static kmr_err history_run(const struct history_request *request,
                           struct history_reply *reply)
{
    reply->any_name = kmr_ctl_records_is_history_of(request->vm, request->uuid);
    reply->this_name = kmr_ctl_records_has_uuid(request->vm, request->uuid);
    return 0;
}

/* Sums up the replies. Returns true if each online host has given one. */
static bool ask_hosts(const struct kmr_ctl_cluster *cluster,
                      const struct history_request *request,
                      struct history_reply *sum)
{
    const char **online = NULL;
    struct history_answer **answers = NULL;

    KMR_INFO_EACH(node, kmr_ctl_nodes_hosts(cluster->config, request->vm)) {
        if (kmr_info_contains(cluster->status->nodes, node)) {
            KMR_CTL_APPEND(online, node);
        }
    }
    bool complete =
        QUIETLY(KMR_CTL_CALL_EACH(history, online, request, &answers)) == 0;

    KMR_INFO_EACH(answer, answers) {
        complete &= answer->err == 0;
        sum->any_name |= answer->reply.any_name;
        sum->this_name |= answer->reply.this_name;
    }
    return complete;
}

/* Infers the replies from the status. A name is rarely given to another VM. */
static struct history_reply guess(const struct kmr_info_pair *pair,
                                  const char *origin)
{
    struct history_reply likely = { .this_name = true };

    KMR_INFO_EACH(replica, pair->replicated_disks.replicas) {
        likely.any_name |=
            !replica->empty && g_strcmp0(replica->node, origin) != 0;
    }
    return likely;
}

/* Gets the UUID with which `vm` boots, and a stored definition's origin. */
static kmr_err identify(const struct kmr_ctl_evidence *evidence, const char *vm,
                        const char **ret_uuid, const char **ret_origin)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *stored = NULL;
    auto define = kmr_ctl_plan_find(evidence->plan, KMR_CTL_DEFINE, vm);
    struct kmr_ctl_domain *domain = NULL;

    if (define) {
        TRY(kmr_ctl_domain_parse(define->xml, vm, &domain));
        *ret_uuid = domain->uuid;
        return 0;
    }
    TRY(kmr_ctl_definition_get(evidence->cluster->config, vm, &stored));
    *ret_uuid = kmr_ctl_text("%s", stored->domain->uuid);
    if (stored->storage == KMR_CTL_STORAGE_REPLICATED && stored->origin) {
        *ret_origin = kmr_ctl_text("%s", stored->origin);
    }
    return 0;
}

struct kmr_ctl_boot_source kmr_ctl_boot_source_find(
    const struct kmr_ctl_evidence *evidence,
    const struct kmr_ctl_effect *effect)
{
    const struct kmr_info_pair *pair =
        kmr_ctl_evidence_pair(evidence, effect->vm);
    bool has_record = kmr_info_count(pair->replicated_disks.current) > 0;
    struct history_request request = { .vm = effect->vm };
    struct history_reply found = {};
    struct kmr_ctl_boot_source source = {};
    const char *origin = NULL;

    if (effect->node) {
        return source;
    }
    if (has_record &&
        kmr_ctl_vm_resource_primitive(evidence->cluster->config, effect->vm)) {
        source.pair = pair;
        return source;
    }
    if (QUIETLY(identify(evidence, effect->vm, &request.uuid, &origin)) != 0 ||
        (!has_record && !origin)) {
        return source;
    }
    bool complete = true;

    if (evidence->hasty) {
        found = guess(pair, origin);
    } else {
        complete = ask_hosts(evidence->cluster, &request, &found);
    }
    /* A record outlives its resource, so it may be that of an earlier VM. */
    if (has_record && found.this_name) {
        source.pair = pair;
    } else if (!has_record && complete && !found.any_name) {
        source.origin = origin;
    }
    return source;
}
