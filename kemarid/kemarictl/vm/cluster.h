/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_CLUSTER_H
#define KMR_KEMARICTL_VM_CLUSTER_H

/*
 * A snapshot of the cluster. A command loads it once, and computes on it with
 * pure functions. A wait loads the parts again that it watches. To change the
 * CIB, a command edits a copy of the configuration (cib.h), and commits that.
 *
 * No other module runs cibadmin, crm_mon or crm_resource. The calling user's
 * ACLs apply.
 */

#include <errno.h>
#include <stdint.h>

#include <libxml/tree.h>

#include "common/info.h"
#include "kemarictl/util/error.h"

enum kmr_ctl_cluster_part {
    KMR_CTL_CLUSTER_CIB = 1,    /* `cib` and `config` */
    KMR_CTL_CLUSTER_CONFIG = 2, /* the same, but without the large <status> */
    KMR_CTL_CLUSTER_MON = 4,    /* `mon` */
    KMR_CTL_CLUSTER_STATUS = 8, /* `status` */
    KMR_CTL_CLUSTER_PACEMAKER = KMR_CTL_CLUSTER_CIB | KMR_CTL_CLUSTER_MON,
    KMR_CTL_CLUSTER_ALL = KMR_CTL_CLUSTER_PACEMAKER | KMR_CTL_CLUSTER_STATUS,
};

/* A zeroed snapshot is empty. A pointer into a part ends with its next load. */
struct kmr_ctl_cluster {
    uint32_t timeout_ms; /* The caller may shorten the wait for each part. */
    bool without_quorum; /* The caller only stops a guest, which cannot wait. */

    /* These are NULL while their part is absent. */
    const xmlNode *cib;    /* <cib> */
    const xmlNode *config; /* its <configuration> */
    const xmlNode *mon;    /* crm_mon's summary, nodes, resources, failures */

    /* After a failed load, kemarid's status is empty and not `present`. */
    struct kmr_info_status *status;

    struct kmr_ctl_cluster_answer *answers[3]; /* private */
};

/*
 * Replaces `parts`, which are fetched side by side, and keeps the others. Then
 * returns like kmr_ctl_cluster_require(). A caller that can do without a part
 * uses QUIETLY().
 */
kmr_err kmr_ctl_cluster_load(struct kmr_ctl_cluster *cluster, unsigned parts);

/* Does the same for those of `parts` that are absent. */
kmr_err kmr_ctl_cluster_complete(struct kmr_ctl_cluster *cluster,
                                 unsigned parts);

/*
 * Does the same for those that may have changed. kemarid is always asked, but
 * Pacemaker at first only for the version of the CIB. So an absent part may
 * come from an earlier load of this process.
 */
kmr_err kmr_ctl_cluster_update(struct kmr_ctl_cluster *cluster, unsigned parts);

/* Fails with the reason why one of `parts` is absent. That is never -ENOENT. */
kmr_err kmr_ctl_cluster_require(const struct kmr_ctl_cluster *cluster,
                                unsigned parts);

/*
 * Replaces the parts whose text is not NULL, without any process: the output of
 * `cibadmin --query`, of `crm_mon --output-as=xml`, and kemarid's JSON status.
 */
kmr_err kmr_ctl_cluster_parse(struct kmr_ctl_cluster *cluster, const char *cib,
                              const char *mon, const char *status);

/* Gives `cluster` the parts of `source`. A later load affects only one. */
void kmr_ctl_cluster_share(struct kmr_ctl_cluster *cluster,
                           const struct kmr_ctl_cluster *source);

/* Empties `cluster`. The attribute does so at the end of a scope. */
void kmr_ctl_cluster_clear(struct kmr_ctl_cluster *cluster);
#define KMR_CTL_CLUSTER_AUTO __attribute__((cleanup(kmr_ctl_cluster_clear)))

/*
 * Gets the <configuration> in a copy of the whole CIB, as a scratch value. The
 * copy outlasts a load.
 */
kmr_err kmr_ctl_cluster_edit(const struct kmr_ctl_cluster *cluster,
                             xmlNode **ret_config);

/*
 * Applies what has changed in that copy since it was made or last committed, in
 * one step, and loads the CIB again. Other changes of the CIB are kept. This is
 * refused without quorum, where the change could be lost or undo another. It
 * fails with -ERESTART if it collides with a change since the last load.
 */
kmr_err kmr_ctl_cluster_commit(struct kmr_ctl_cluster *cluster,
                               xmlNode *config);

/*
 * These split a commit, so that a paused guest waits for only one process. The
 * first does all that can be done ahead, and gets a scratch value. The second
 * leaves each snapshot as it is.
 */
kmr_err kmr_ctl_cluster_prepare(const struct kmr_ctl_cluster *cluster,
                                const xmlNode *config, const char **ret_patch);
kmr_err kmr_ctl_cluster_apply(const char *patch);

/*
 * Changes the present CIB by `edit`, which gets a copy of the configuration and
 * the further arguments. This serves a step that was not planned in advance. If
 * the edit collides with another change, it is made again on top of that.
 */
#define KMR_CTL_CLUSTER_CHANGE(cluster, edit, ...)                     \
    ({                                                                 \
        int err_ = -ERESTART;                                          \
                                                                       \
        for (int left_ = 5; err_ == -ERESTART && left_ > 0; left_--) { \
            xmlNode *config_;                                          \
                                                                       \
            err_ = kmr_ctl_cluster_begin(cluster, &config_);           \
            if (!err_) {                                               \
                err_ = edit(config_, __VA_ARGS__);                     \
            }                                                          \
            if (!err_) {                                               \
                err_ = kmr_ctl_cluster_commit(cluster, config_);       \
            }                                                          \
        }                                                              \
        (kmr_err) err_;                                                \
    })

/* Like kmr_ctl_cluster_edit(), but first loads the CIB if it has changed. */
kmr_err kmr_ctl_cluster_begin(struct kmr_ctl_cluster *cluster,
                              xmlNode **ret_config);

/*
 * Loads the CIB until <cib> meets the XPath `condition`, for up to three
 * minutes. The error then is "Pacemaker does not VERB ID".
 */
kmr_err kmr_ctl_cluster_await(struct kmr_ctl_cluster *cluster, const char *verb,
                              const char *id, const char *condition);

/* Deletes what `xpath` selects below <status>, which no commit changes. */
kmr_err kmr_ctl_cluster_drop_status(const char *xpath);

/* Makes Pacemaker forget the failures of the resource `id`. */
kmr_err kmr_ctl_cluster_cleanup(const char *id);

/* Ends a standby mode that was set only until the next reboot of `node`. */
kmr_err kmr_ctl_cluster_end_transient_standby(const char *node);

/* Makes Pacemaker probe the resource `id` again on `node`, or on all nodes. */
kmr_err kmr_ctl_cluster_reprobe(const char *id, const char *node);

/* Waits until Pacemaker has no action left, for at most `timeout_ms`. */
kmr_err kmr_ctl_cluster_settle(uint32_t timeout_ms);

#endif
