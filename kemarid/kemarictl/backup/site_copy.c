/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sends and receives the copies of a VM, which are backups; see site_copy.h. */
#include "kemarictl/backup/site_copy.h"

#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "kemarictl/backup/backup.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/backup/restore.h"
#include "kemarictl/backup/site_ticket.h"

#define CHAIN_MAX 96u /* one day of kemari-site.timer */
#define CHAINS_KEPT 2u
/* With this file in a store, the receiver asks for a new chain. */
#define DAMAGED "damaged"

/* Tells whether the VM runs. Fails if it does so on another node. */
static int runs_here(const char *vm, bool *ret_runs, char **ret_error)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *node =
        kmr_ctl_pair_status_node(kmr_ctl_pair_status_find(status, vm),
                                 "primary");

    if (!status) {
        return kmr_ctl_error_set(ret_error, -ENOTCONN, "%s",
                                 kmr_ctl_client_strerror(-ENOTCONN));
    }
    if (*node && !kmr_ctl_json_is(status, "node", node)) {
        return kmr_ctl_error_set(ret_error, -EREMOTE,
                                 "%s runs on %s; run the command there", vm,
                                 node);
    }
    *ret_runs = *node;
    return 0;
}

/* Makes a backup in the outgoing directory, and notes it in `site`. */
static int copy(struct kmr_ctl_site *site, struct kmr_ctl_backup backup,
                char **ret_error)
{
    g_autofree char *store =
        kmr_ctl_site_record_store(site->outgoing, site->disks);
    g_autofree char *damaged = kmr_ctl_root_dir_read(store, DAMAGED, NULL);
    g_autofree char *name = NULL;
    bool full = damaged;
    int err;

    /* A full final copy would prolong the downtime. */
    backup.chain_max = full ? 1 : backup.stopped ? 2 * CHAIN_MAX : CHAIN_MAX;
    if ((err =
             kmr_ctl_backup_make(site->vm, store, &backup, &name, ret_error))) {
        return err;
    }
    if (full) {
        kmr_ctl_root_dir_remove(store, DAMAGED);
    }
    site->copied = kmr_ctl_backup_store_time(store, name);
    g_strlcpy(site->final, backup.stopped ? name : "", sizeof(site->final));
    return 0;
}

/* The role changes last, so that the next run completes an interrupted one. */
static int step_down(struct kmr_ctl_site *site, char **ret_error)
{
    int err;

    printf("%s: the other site has the VM; this site becomes secondary, "
           "and keeps its disks\n",
           site->vm);
    if (site->role != KMR_CTL_SITE_SECONDARY) {
        site->copied = 0;
    }
    if ((err = kmr_ctl_restore_stop(site->vm, ret_error)) ||
        (err = kmr_ctl_site_ticket_revoke(site->ticket, ret_error))) {
        return err;
    }
    return kmr_ctl_site_record_save(site, KMR_CTL_SITE_SECONDARY, ret_error);
}

int kmr_ctl_site_copy_send(struct kmr_ctl_site *site, const char *scratch,
                           char **ret_error)
{
    /* The receiver checks the chain, without the slow link. */
    const struct kmr_ctl_backup backup = { .scratch = scratch,
                                           .trust_chain = true };
    struct kmr_ctl_site peer;
    bool runs = false;
    int err = kmr_ctl_site_record_peer(site, &peer, ret_error);

    if (err || peer.generation > site->generation) {
        return err ? err : step_down(site, ret_error);
    }
    if (!kmr_ctl_site_record_is_primary(site)) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "this site is still %s %s; repeat the interrupted command",
            kmr_ctl_site_record_role(site), site->vm);
    }
    /* The peer is back, and could be promoted from now on. */
    if ((err =
             kmr_ctl_site_record_save(site, KMR_CTL_SITE_PRIMARY, ret_error)) ||
        (err = runs_here(site->vm, &runs, ret_error))) {
        return err;
    }
    if (!runs) {
        printf("%s is not running, so no copy is sent\n", site->vm);
        return 0;
    }
    err = copy(site, backup, ret_error);
    return err ? err : kmr_ctl_site_record_save(site, site->role, ret_error);
}

/* Notes the time of an intact copy, or 0, unless the site has been promoted. */
static int note_received(const char *vm, json_int_t generation, time_t copied,
                         char **ret_error)
{
    struct kmr_ctl_site site;
    int err = kmr_ctl_site_record_load(vm, &site, ret_error);

    if (err || site.role != KMR_CTL_SITE_SECONDARY) {
        return err;
    }
    site.copied = copied;
    err = kmr_ctl_site_record_save(&site, site.role, ret_error);
    for (unsigned keep = CHAINS_KEPT; !err && copied && generation; keep = 0) {
        g_autofree char *store =
            kmr_ctl_site_record_store(site.incoming, generation);

        err = kmr_ctl_backup_store_prune(store, keep, ret_error);
        generation = kmr_ctl_site_record_newest(site.incoming, generation);
    }
    return err;
}

int kmr_ctl_site_copy_receive(const struct kmr_ctl_site *site, char **ret_error)
{
    json_int_t generation =
        kmr_ctl_site_record_newest(site->incoming, G_MAXINT64);
    g_autofree char *store =
        kmr_ctl_site_record_store(site->incoming, generation);
    g_autofree char *name = kmr_ctl_backup_store_newest(store), *fault = NULL;
    struct kmr_ctl_lock *lock;
    time_t copied = 0;
    int err;

    if (!name || generation <= site->disks) {
        printf("%s: no copy has arrived in %s\n", site->vm, site->incoming);
    } else if (kmr_ctl_backup_store_verify(store, name, &fault) != 0) {
        printf("%s: asking the other site for a full copy\n", site->vm);
        kmr_ctl_root_dir_write(store, DAMAGED, fault, NULL);
    } else if (kmr_ctl_restore_match(site->vm, store, name, &fault) == 0) {
        printf("%s: the copy %s is intact\n", site->vm, name);
        copied = kmr_ctl_backup_store_time(store, name);
    }
    lock = kmr_ctl_lock_acquire(site->vm, "site");
    err = lock
              ? note_received(site->vm, generation, copied, ret_error)
              : kmr_ctl_error_set(ret_error, -EBUSY,
                                  "the check of %s was not recorded", site->vm);
    kmr_ctl_lock_release(lock);
    return !err && fault ? kmr_ctl_error_set(ret_error, -EBADMSG, "%s", fault)
                         : err;
}

int kmr_ctl_site_copy_demote(struct kmr_ctl_site *site, const char *scratch,
                             char **ret_error)
{
    struct kmr_ctl_backup backup = { .scratch = scratch };
    const char *vm = site->vm;
    struct kmr_ctl_site peer;
    bool runs = false, held;
    int err = kmr_ctl_site_record_peer(site, &peer, ret_error);

    if (err || peer.generation > site->generation) {
        return err ? err : step_down(site, ret_error);
    }
    if (site->disks == 0 || site->disks != site->generation) {
        return kmr_ctl_error_set(
            ret_error, -EINVAL,
            "this site is %s, and has nothing of %s to send",
            kmr_ctl_site_record_role(site), vm);
    }
    if (peer.role != KMR_CTL_SITE_SECONDARY) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "the other site is not secondary yet; run there: kemarictl site "
            "sync %s",
            vm);
    }
    if (site->role == KMR_CTL_SITE_STANDALONE &&
        (err =
             kmr_ctl_site_record_save(site, KMR_CTL_SITE_PRIMARY, ret_error))) {
        return err;
    }
    /* While the guest runs, a first copy proves the link and the chain. */
    if ((err =
             kmr_ctl_site_ticket_held(site->ticket, false, &held, ret_error)) ||
        (err = runs_here(vm, &runs, ret_error)) ||
        (err = kmr_ctl_restore_check(vm, ret_error)) ||
        (runs && (err = copy(site, backup, ret_error)))) {
        return err;
    }
    backup.stopped = true;
    backup.trust_chain = runs;
    if ((err = kmr_ctl_site_record_save(site, KMR_CTL_SITE_DEMOTING,
                                        ret_error)) ||
        (err = kmr_ctl_restore_stop(vm, ret_error)) ||
        (err = copy(site, backup, ret_error)) ||
        (err = kmr_ctl_site_ticket_revoke(site->ticket, ret_error)) ||
        (err = kmr_ctl_site_record_save(site, KMR_CTL_SITE_SECONDARY,
                                        ret_error))) {
        fprintf(stderr,
                "%s: the demotion is incomplete; repeat it, or keep "
                "the VM here with: kemarictl site promote %s\n",
                vm, vm);
        return err;
    }
    printf("%s is stopped, and the other site has all its data; run there: "
           "kemarictl site promote %s\n",
           vm, vm);
    return 0;
}
