/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds the misplaced standbys for `kemarictl rebalance`. See standby_places.h.
 *
 * Each handover and drain of a colocated guest is put to Pacemaker's scheduler,
 * through the guard's evidence (evidence.h). That lists the upsets: resources
 * that would stop or move, each with the node on which a standby would save it.
 */
#include "kemarictl/operate/standby_places.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/guard/evidence.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/task.h"

/* Returns true if a colocation of a promoted role names the VM's resource. */
static bool is_colocated(const xmlNode *config,
                         const struct kmr_info_pair *pair)
{
    return kmr_xml_findf(
        config,
        "//rsc_colocation[.//@*[.='Promoted' or .='Master']]"
        "[(@rsc|@with-rsc|*/resource_ref/@id)="
        "//clone[primitive/@id='%s']/descendant-or-self::*/@id]",
        kmr_ctl_pair_status_resource(pair));
}

/*
 * Adds the moves of standbys that `effect` needs. It also enters them in the
 * status in `cluster`, so that the next simulation builds on them.
 */
static kmr_err prepare_for(struct kmr_ctl_cluster *cluster,
                           struct kmr_ctl_effect effect,
                           struct kmr_ctl_standby_places *places)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};
    struct kmr_ctl_evidence evidence = { .cluster = cluster,
                                         .plan = &plan,
                                         .counts_all = true };

    kmr_ctl_plan_add(&plan, &effect);
    TRY(kmr_ctl_evidence_gather(&evidence));
    if (evidence.unscheduled) {
        return kmr_ctl_fail(-EIO, "%s", evidence.unscheduled);
    }
    KMR_INFO_EACH(upset, evidence.upsets) {
        /* Two changes may need different nodes. The first one prevails. */
        if (!upset->standby_node ||
            KMR_INFO_FIND(places->moves, vm, upset->pair->name)) {
            continue;
        }
        struct kmr_info_pair *pair =
            KMR_INFO_FIND(cluster->status->pairs, name, upset->pair->name);
        struct kmr_info_move move = {
            .vm = kmr_ctl_text("%s", pair->name),
            .role = "standby",
            .from = kmr_ctl_text("%s", pair->standby.node),
            .to = upset->standby_node,
        };

        KMR_CTL_APPEND_COPY(places->moves, move);
        pair->standby.node = move.to;
    }
    return 0;
}

kmr_err kmr_ctl_standby_places_find(const struct kmr_ctl_cluster *cluster,
                                    struct kmr_ctl_standby_places *ret_places)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster supposed = {};
    struct kmr_ctl_standby_places places = {};
    const struct kmr_ctl_effect nothing = { .kind = KMR_CTL_NOTE };

    TRY(kmr_ctl_cluster_require(cluster, KMR_CTL_CLUSTER_CIB));
    /* The simulated moves change the status, so `supposed` loads its own. */
    kmr_ctl_cluster_share(&supposed, cluster);
    TRY(kmr_ctl_cluster_load(&supposed, KMR_CTL_CLUSTER_STATUS));
    /* A standby may be misplaced even if nothing else changes. */
    TRY(prepare_for(&supposed, nothing, &places));
    KMR_INFO_EACH(pair, supposed.status->pairs) {
        const struct kmr_ctl_effect drain = { .kind = KMR_CTL_DRAIN,
                                              .node = pair->primary.node };
        const struct kmr_ctl_effect move = { .kind = KMR_CTL_MOVE,
                                             .vm = pair->name };

        if (is_colocated(supposed.config, pair)) {
            KMR_CTL_APPEND(places.bound, kmr_ctl_text("%s", pair->name));
            TRY(prepare_for(&supposed, drain, &places));
            TRY(prepare_for(&supposed, move, &places));
        }
    }
    *ret_places = places;
    return 0;
}
