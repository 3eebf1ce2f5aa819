/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_FORMER_H
#define KMR_KEMARICTL_VM_FORMER_H

/* Readers without a snapshot. They go when their last caller has. */

#include <jansson.h>

#include "kemarictl/vm/cluster.h"

struct kmr_ctl_cib {
    xmlNode *config;
    struct kmr_ctl_cluster cluster;
};
kmr_err kmr_ctl_cib_read(struct kmr_ctl_cib *cib);
void kmr_ctl_cib_clear(struct kmr_ctl_cib *cib);
#define KMR_CTL_CIB_AUTO __attribute__((cleanup(kmr_ctl_cib_clear)))
kmr_err kmr_ctl_cib_query(const char *xpath, xmlDoc **ret_doc);
kmr_err kmr_ctl_cib_test(const char *condition);
kmr_err kmr_ctl_cib_merge_into(const char *section, const char *xml);
void kmr_ctl_cib_share_queries(void);
void kmr_ctl_pacemaker_prefetch(void);
void kmr_ctl_pacemaker_refresh(unsigned max_age_s, unsigned timeout_s);
const xmlNode *kmr_ctl_pacemaker_section(const char *name);
const struct kmr_ctl_cluster *kmr_ctl_former(void);
json_t *kmr_ctl_site_record_cached(void);
json_t *kmr_ctl_unfinished_cached(void);

#define kmr_ctl_pacemaker_is_down_on(node) \
    kmr_ctl_pacemaker_is_down(kmr_ctl_former(), node)
#define kmr_ctl_pacemaker_vms() kmr_ctl_pacemaker_list_vms(kmr_ctl_former())
#define kmr_ctl_pacemaker_target(pair) \
    kmr_ctl_pacemaker_target_of(kmr_ctl_former(), pair)
#define kmr_ctl_pacemaker_fencing_is_disabled() \
    kmr_ctl_pacemaker_lacks_fencing(kmr_ctl_former())

#define kmr_ctl_pair_status_is_deleted(pair) \
    kmr_ctl_pacemaker_is_deleted(kmr_ctl_former(), pair)

#endif
