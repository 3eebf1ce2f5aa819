/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_SITE_RECORD_H
#define KMR_KEMARICTL_VM_SITE_RECORD_H

/*
 * A site's record of a VM that two clusters share (docs/design/operations.md).
 *
 * The record directs root's timer, so it has a resource template of its own,
 * for the same reasons as a definition (definition.c). A site also publishes it
 * in its incoming directory, which is the outgoing directory of the other site,
 * its peer.
 *
 * Release 0.1.0 has kept the record in a meta attribute, which an operator can
 * forge. A record outside its template is therefore `unconfirmed`. It can
 * refuse a boot and stop the VM, as that operator can, and do nothing else.
 *
 * The functions block, and follow error.h.
 */

#include <jansson.h>

#include "kemarictl/util/error.h"
#include "kemarictl/vm/cluster.h"

#define KMR_CTL_SITE_FILE "site.json" /* the published record */

enum kmr_ctl_site_role {
    KMR_CTL_SITE_SECONDARY,
    KMR_CTL_SITE_PROMOTING,
    KMR_CTL_SITE_PRIMARY,
    KMR_CTL_SITE_STANDALONE, /* a primary that need not reach its peer */
    KMR_CTL_SITE_DEMOTING,
};

struct kmr_ctl_site {
    char vm[128], ticket[64];
    char incoming[1024], outgoing[1024]; /* the VM's directory in each */
    enum kmr_ctl_site_role role;
    json_int_t generation; /* that of this site's last promotion, or 0 */
    json_int_t disks;      /* the generation that last ran on its disks, or 0 */
    json_int_t copied;     /* the Unix time of the newest good copy, or 0 */
    char final[32];        /* the copy that equals its stopped disks, or "" */
    bool unconfirmed;
};

/* Returns the name of the site's role. */
const char *kmr_ctl_site_record_role(const struct kmr_ctl_site *site);

/* Returns true if the role lets the VM run. */
bool kmr_ctl_site_record_is_primary(const struct kmr_ctl_site *site);

/* Returns all readable records as a scratch list. `config` may be NULL. */
struct kmr_ctl_site **kmr_ctl_site_record_all(const xmlNode *config);

/* Returns them as a new array (docs/interfaces.md), or NULL for NULL. */
json_t *kmr_ctl_site_record_list(const xmlNode *config);

/* Gets the record of `vm`. Returns -ENOENT only if there certainly is none. */
kmr_err kmr_ctl_site_record_load(const xmlNode *config, const char *vm,
                                 struct kmr_ctl_site *ret_site);

/*
 * Fails if the record is unconfirmed, or if a missing or refused directory
 * would hide the copies that have arrived. Call this before using its
 * directories.
 */
kmr_err kmr_ctl_site_record_require_usable(const struct kmr_ctl_site *site);

/*
 * Confirms the record, if it has the directories that root has named, and
 * equals the published one. This does not need the peer. Hold the VM's lock.
 */
kmr_err kmr_ctl_site_record_confirm(xmlNode *config,
                                    const struct kmr_ctl_site *site,
                                    const char *incoming, const char *outgoing);

/* Stores the record with `role`, and publishes it. Hold the VM's lock. */
kmr_err kmr_ctl_site_record_save(struct kmr_ctl_cluster *cluster,
                                 struct kmr_ctl_site *site,
                                 enum kmr_ctl_site_role role);

/* Gets the peer's record. This fails after 5 s if the file server hangs. */
kmr_err kmr_ctl_site_record_peer(const struct kmr_ctl_site *site,
                                 struct kmr_ctl_site *ret_peer);

/* Fails if another site may have newer data of `vm`, whatever the ticket is. */
kmr_err kmr_ctl_site_record_check_boot(const struct kmr_ctl_cluster *cluster,
                                       const char *vm);

/* Returns the store (backup_store.h) of a generation's copies, to g_free(). */
char *kmr_ctl_site_record_store(const char *path, json_int_t generation);

/* Returns the newest generation before `limit` with a copy in `path`, or 0. */
json_int_t kmr_ctl_site_record_newest(const char *path, json_int_t limit);

#endif
