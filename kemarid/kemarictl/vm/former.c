/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Serves the callers that have no snapshot yet. See former.h. */
#include "kemarictl/vm/former.h"

#include "common/clock.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/site_record.h"
#include "kemarictl/vm/unfinished.h"

static struct kmr_ctl_cluster shared;
static uint64_t loaded_ms;
static json_t *sites, *operations;

void kmr_ctl_pacemaker_refresh(unsigned max_age_s, unsigned timeout_s)
{
    if (loaded_ms == 0 || kmr_now_ms() >= loaded_ms + max_age_s * 1000) {
        shared.timeout_ms = timeout_s * 1000;
        QUIETLY(kmr_ctl_cluster_load(&shared, KMR_CTL_CLUSTER_CONFIG |
                                                  KMR_CTL_CLUSTER_MON));
        loaded_ms = kmr_now_ms();
        json_decref(sites);
        json_decref(operations);
        sites = kmr_ctl_site_record_list(shared.config);
        operations = kmr_ctl_unfinished_list(shared.config);
    }
}

const struct kmr_ctl_cluster *kmr_ctl_former(void)
{
    kmr_ctl_pacemaker_refresh(30, 10);
    return &shared;
}

void kmr_ctl_pacemaker_prefetch(void)
{
}

void kmr_ctl_cib_share_queries(void)
{
}

const xmlNode *kmr_ctl_pacemaker_section(const char *name)
{
    return kmr_xml_child(kmr_ctl_former()->mon, name);
}

json_t *kmr_ctl_site_record_cached(void)
{
    kmr_ctl_former();
    return sites;
}

json_t *kmr_ctl_unfinished_cached(void)
{
    kmr_ctl_former();
    return operations;
}

kmr_err kmr_ctl_cib_read(struct kmr_ctl_cib *cib)
{
    TRY(kmr_ctl_cluster_load(&cib->cluster, KMR_CTL_CLUSTER_CONFIG));
    cib->config = (xmlNode *)cib->cluster.config;
    return 0;
}

void kmr_ctl_cib_clear(struct kmr_ctl_cib *cib)
{
    kmr_ctl_cluster_clear(&cib->cluster);
    cib->config = NULL;
}

kmr_err kmr_ctl_cib_query(const char *xpath, xmlDoc **ret_doc)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CIB));
    *ret_doc = kmr_xml_collect(cluster.cib, xpath, "xpath-query");
    return 0;
}

kmr_err kmr_ctl_cib_test(const char *condition)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CIB));
    return kmr_xml_findf(cluster.cib, "self::*[%s]", condition) != NULL;
}

kmr_err kmr_ctl_cib_merge_into(const char *section, const char *xml)
{
    return kmr_ctl_program_run(KMR_ARGV("cibadmin", "--modify",
                                        "--allow-create", "--scope", section,
                                        "--xml-pipe"),
                               xml, 60000, NULL);
}
