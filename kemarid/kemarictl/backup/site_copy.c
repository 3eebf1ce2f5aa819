/* SPDX-License-Identifier: GPL-2.0-or-later */
/* `site sync` and `site demote` send and receive copies, which are backups. */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/backup/backup.h"
#include "kemarictl/backup/restore.h"
#include "kemarictl/backup/site_ticket.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"

#define CHAIN_MAX 96u /* one day of kemari-site.timer */
#define CHAINS_KEPT 2u
/* With this file in a store, the receiver asks for a new chain. */
#define DAMAGED "damaged"

/* The state of both operations is the peer's record. */
static bool is_superseded(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_site *peer = op->state;

    return peer->generation > op->vm.site.generation;
}

static kmr_err read_peer(struct kmr_ctl_operation *op)
{
    int err = kmr_ctl_site_record_peer(&op->vm.site, op->state);

    if (!err && is_superseded(op)) {
        printf("Plan: the other site has %s; this site becomes secondary, and "
               "keeps its disks.\n",
               op->vm.name);
    }
    return err;
}

/* The role changes last, so that the next run completes an interrupted one. */
static kmr_err step_down(struct kmr_ctl_vm *vm)
{
    if (vm->site.role != KMR_CTL_SITE_SECONDARY) {
        vm->site.copied = 0;
    }
    TRY(kmr_ctl_vm_stop(vm));
    TRY(kmr_ctl_site_ticket_revoke(vm->site.ticket));
    if (vm->unfinished.kind &
        (KMR_CTL_UNFINISHED_PROMOTE | KMR_CTL_UNFINISHED_DEMOTE)) {
        TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_unfinished_forget,
                                   vm->name));
    }
    return kmr_ctl_site_record_save(&vm->cluster, &vm->site,
                                    KMR_CTL_SITE_SECONDARY);
}

static kmr_err check_copy(struct kmr_ctl_operation *op)
{
    g_autofree char *store =
        kmr_ctl_site_record_store(op->vm.site.outgoing, op->vm.site.disks);

    return kmr_ctl_backup_check(op, store);
}

/*
 * Makes a backup in the outgoing directory, and notes it in the site's record.
 */
static kmr_err copy(struct kmr_ctl_operation *op, bool trust_chain)
{
    struct kmr_ctl_site *site = &op->vm.site;
    g_autofree char *store =
        kmr_ctl_site_record_store(site->outgoing, site->disks);
    g_autofree char *damaged = QUIETLY(kmr_ctl_root_dir_read(store, DAMAGED));
    g_autofree char *name = NULL;
    bool final = !op->vm.runs_here;
    /* A full final copy would prolong the downtime. */
    unsigned chain_max = damaged ? 1 : final ? 2 * CHAIN_MAX : CHAIN_MAX;

    TRY(kmr_ctl_backup_make(op, store, chain_max, trust_chain, &name));
    if (damaged) {
        kmr_ctl_root_dir_remove(store, DAMAGED);
    }
    site->copied = kmr_ctl_backup_store_time(store, name);
    g_strlcpy(site->final, final ? name : "", sizeof(site->final));
    return 0;
}

/* ---- site sync ---- */

static kmr_err check_sync(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;
    int err;

    if (vm->site.role == KMR_CTL_SITE_SECONDARY) {
        printf("Plan: the newest copy of %s is verified, and old ones are "
               "removed.\n",
               vm->name);
        return kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION);
    }
    if (vm->site.role != KMR_CTL_SITE_PROMOTING &&
        ((err = read_peer(op)) || is_superseded(op))) {
        return err;
    }
    if (vm->unfinished.enforced) {
        return kmr_ctl_operation_refuse(op);
    }
    if (!vm->primary[0]) {
        printf("%s is not running, so no copy is sent\n", vm->name);
        return 0;
    }
    return check_copy(op);
}

static kmr_err receive(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_site *site = &op->vm.site;
    json_int_t generation =
        kmr_ctl_site_record_newest(site->incoming, G_MAXINT64);
    struct kmr_ctl_restore newest = {
        .store = kmr_ctl_site_record_store(site->incoming, generation)
    };
    g_autofree char *fault = NULL;
    time_t copied = 0;
    int err;

    /* The long check must not delay a promotion. */
    kmr_ctl_operation_unlock(op);
    newest.name = kmr_ctl_backup_store_newest(newest.store);
    if (!newest.name || generation <= site->disks) {
        printf("%s: no copy has arrived in %s\n", site->vm, site->incoming);
    } else if (CATCH(&fault, kmr_ctl_backup_store_verify(newest.store,
                                                         newest.name)) != 0) {
        printf("%s: asking the other site for a full copy\n", site->vm);
        QUIETLY(kmr_ctl_root_dir_write(newest.store, DAMAGED, fault));
    } else if (CATCH(&fault, kmr_ctl_restore_match(&op->vm, &newest)) == 0) {
        printf("%s: the copy %s is intact\n", site->vm, newest.name);
        copied = kmr_ctl_backup_store_time(newest.store, newest.name);
    }
    kmr_ctl_restore_clear(&newest);
    if ((err = kmr_ctl_operation_lock(op)) ||
        site->role != KMR_CTL_SITE_SECONDARY) {
        return err;
    }
    site->copied = copied;
    err = kmr_ctl_site_record_save(&op->vm.cluster, site, site->role);
    for (unsigned keep = CHAINS_KEPT; !err && copied && generation; keep = 0) {
        g_autofree char *store =
            kmr_ctl_site_record_store(site->incoming, generation);

        err = kmr_ctl_backup_store_prune(store, keep);
        generation = kmr_ctl_site_record_newest(site->incoming, generation);
    }
    return !err && fault ? kmr_ctl_fail(-EBADMSG, "%s", fault) : err;
}

static kmr_err run_sync(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_site *site = &op->vm.site;
    int err;

    if (site->role == KMR_CTL_SITE_SECONDARY) {
        return receive(op);
    }
    if (is_superseded(op)) {
        return step_down(&op->vm);
    }
    /* The peer is back, and could be promoted from now on. */
    err = kmr_ctl_site_record_save(&op->vm.cluster, site, KMR_CTL_SITE_PRIMARY);
    /* The receiver checks the chain, without the slow link. */
    if (err || !op->vm.runs_here || (err = copy(op, true))) {
        return err;
    }
    return kmr_ctl_site_record_save(&op->vm.cluster, site, site->role);
}

/* The node in charge of a VM runs it, or else is its first online host. */
static bool is_in_charge(G_GNUC_UNUSED const struct kmr_ctl_args *args,
                         const struct kmr_ctl_vm *vm)
{
    return vm->primary[0] ? vm->runs_here
                          : kmr_ctl_nodes_is_first_host(&vm->cluster, vm->name);
}

/* A guest that runs at both sites must wait for no lock, and for no copy. */
static int stop_if_superseded(const struct kmr_ctl_args *args, const char *name)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = name,
                                             .cluster.without_quorum = true };
    struct kmr_ctl_site peer;

    if (!kmr_ctl_command_flag(args, "--dry-run") &&
        QUIETLY(kmr_ctl_cluster_load(&vm.cluster, KMR_CTL_CLUSTER_CONFIG)) ==
            0 &&
        QUIETLY(kmr_ctl_site_record_load(vm.cluster.config, name, &vm.site)) ==
            0 &&
        (kmr_ctl_site_record_is_primary(&vm.site) ||
         vm.site.role == KMR_CTL_SITE_DEMOTING) &&
        QUIETLY(kmr_ctl_site_record_peer(&vm.site, &peer)) == 0 &&
        peer.generation > vm.site.generation) {
        return kmr_ctl_error_report(kmr_ctl_vm_stop(&vm));
    }
    return KMR_CTL_SUCCESS;
}

/* The runner's --all would miss a VM that has never run at this site. */
static int for_each_vm(const struct kmr_ctl_args *args,
                       int (*step)(const struct kmr_ctl_args *, const char *))
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    json_auto_t *records = NULL;
    const json_t *record;
    bool failed = false;
    size_t i;

    if (args->operands[0]) {
        return step(args, args->operands[0]);
    }
    TRY(kmr_ctl_error_report(
        kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG)));
    records = kmr_ctl_site_record_list(cluster.config);
    json_array_foreach(records, i, record) {
        KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = {
            .name = kmr_ctl_json_str(record, "vm")
        };

        /* Without kemarid, the step reports that. */
        if (QUIETLY(kmr_ctl_vm_refresh(&vm)) != 0 || is_in_charge(args, &vm)) {
            failed |= step(args, vm.name) != 0;
        }
    }
    return failed ? KMR_CTL_FAILED : KMR_CTL_SUCCESS;
}

/* The operation repeats a stop that has failed. */
static int sync_main(const struct kmr_ctl_args *args)
{
    for_each_vm(args, stop_if_superseded);
    return for_each_vm(args, kmr_ctl_operation_run);
}

static const struct kmr_ctl_option sync_options[] = {
    { "--all", NULL, "Do so for all VMs that this node is in charge of",
      false },
    KMR_CTL_BACKUP_SCRATCH_OPTION,
    { 0 },
};

KMR_CTL_COMMAND(site_sync) = {
    .name = "site sync",
    .operands = "VM|--all",
    .options = sync_options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Send a copy to the other site, or check the one from there",
    .main = sync_main,
    .needs = KMR_CTL_NEEDS_SITE,
    /* A marker prevents only a copy. */
    .tolerates = KMR_CTL_UNFINISHED_ANY | KMR_CTL_UNFINISHED_RENAME,
    .state_size = sizeof(struct kmr_ctl_site),
    .selects = is_in_charge,
    .check = check_sync,
    .run = run_sync,
};

/* ---- site demote ---- */

static kmr_err check_demote(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_site *site = &op->vm.site, *peer = op->state;
    bool held;
    int err = read_peer(op);

    if (err || is_superseded(op)) {
        return err;
    }
    if (site->disks == 0 || site->disks != site->generation) {
        return kmr_ctl_fail(-EINVAL,
                            "this site is %s, and has nothing of %s to send",
                            kmr_ctl_site_record_role(site), site->vm);
    }
    if (peer->role != KMR_CTL_SITE_SECONDARY) {
        return kmr_ctl_fail(
            -EBUSY,
            "the other site is not secondary yet; run there: kemarictl site "
            "sync %s",
            site->vm);
    }
    TRY(kmr_ctl_site_ticket_held(site->ticket, false, &held));
    TRY(kmr_ctl_restore_check_vm(&op->vm));
    TRY(check_copy(op));
    puts("It shuts down for a final copy, and this site gives up the ticket.");
    return 0;
}

static kmr_err demote(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;
    struct kmr_ctl_site *site = &vm->site;
    bool ran = vm->runs_here;

    if (is_superseded(op)) {
        return step_down(vm);
    }
    /* While the guest runs, a first copy proves the link and the chain. */
    if (site->role == KMR_CTL_SITE_STANDALONE) {
        TRY(kmr_ctl_site_record_save(&op->vm.cluster, site,
                                     KMR_CTL_SITE_PRIMARY));
    }
    if (ran) {
        TRY(copy(op, false));
    }
    /* The guest may move before it stops, so the data is checked again. */
    TRY(kmr_ctl_site_record_save(&op->vm.cluster, site, KMR_CTL_SITE_DEMOTING));
    TRY(kmr_ctl_vm_stop(vm));
    TRY(kmr_ctl_vm_check_data(vm));
    TRY(copy(op, ran));
    TRY(kmr_ctl_site_ticket_revoke(site->ticket));
    TRY(kmr_ctl_site_record_save(&op->vm.cluster, site,
                                 KMR_CTL_SITE_SECONDARY));
    printf("%s is stopped, and the other site has all its data; run there: "
           "kemarictl site promote %s\n",
           vm->name, vm->name);
    return 0;
}

KMR_CTL_COMMAND(site_demote) = {
    .name = "site demote",
    .operands = "VM",
    .options = (const struct kmr_ctl_option[]){ KMR_CTL_BACKUP_SCRATCH_OPTION,
                                                { 0 } },
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Shut a VM down, and send a final copy to the other site",
    .needs = KMR_CTL_NEEDS_SITE | KMR_CTL_NEEDS_DEFINITION |
             KMR_CTL_NEEDS_RESOURCE,
    .leaves = KMR_CTL_UNFINISHED_DEMOTE,
    .finishes = KMR_CTL_UNFINISHED_DEMOTE,
    .state_size = sizeof(struct kmr_ctl_site),
    .check = check_demote,
    .run = demote,
};
