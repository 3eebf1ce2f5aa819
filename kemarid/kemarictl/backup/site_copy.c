/* SPDX-License-Identifier: GPL-2.0-or-later */
/* `site sync` and `site demote` send and receive copies, which are backups. */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/backup/backup.h"
#include "kemarictl/backup/site_disks.h"
#include "kemarictl/backup/site_ticket.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/guard/evidence.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/nodes.h"

#define CHAIN_MAX 96u /* one day of kemari-site.timer */
#define CHAINS_KEPT 2u

/* The state of both operations is the peer's record. */
static bool is_superseded(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_site *peer = op->state;

    return peer->generation > op->vm.site.generation;
}

/* Dependents are only named, since none may keep a guest on at both sites. */
static const char *name_dependents(const struct kmr_ctl_cluster *cluster,
                                   const char *vm)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan plan = {};
    struct kmr_ctl_evidence evidence = { .cluster = cluster,
                                         .plan = &plan,
                                         .hasty = true };
    const char *text = NULL;

    KMR_CTL_PLAN(&plan, KMR_CTL_STOP, .vm = vm);
    QUIETLY(kmr_ctl_evidence_gather(&evidence));
    KMR_INFO_EACH(upset, evidence.upsets) {
        if (!*upset->fate->to) {
            text =
                kmr_ctl_text("%s %s",
                             text ? text : "WARNING: Pacemaker also stops:",
                             upset->pair ? upset->pair->name : upset->fate->id);
        }
    }
    return text;
}

static kmr_err read_peer(struct kmr_ctl_operation *op)
{
    TRY(kmr_ctl_site_record_peer(&op->vm.site, op->state));
    if (is_superseded(op)) {
        kmr_ctl_plan_summarize(
            &op->plan,
            "the other site has %s; this site becomes secondary, and "
            "keeps its disks.",
            op->vm.name);
        KMR_CTL_PLAN(&op->plan, KMR_CTL_STOP, .vm = op->vm.name, .urgent = true,
                     .text = name_dependents(&op->vm.cluster, op->vm.name));
    }
    return 0;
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

static const char *outgoing_store(const struct kmr_ctl_site *site)
{
    return kmr_ctl_keep(kmr_ctl_site_record_store(site->outgoing, site->disks),
                        g_free);
}

/* Makes a backup in the outgoing directory, and notes it in the record. */
static kmr_err copy(struct kmr_ctl_operation *op,
                    enum kmr_ctl_backup_check check)
{
    struct kmr_ctl_site *site = &op->vm.site;
    const char *store = outgoing_store(site);
    const char *name = NULL;
    bool final = !op->vm.runs_here;
    /* A full final copy would prolong the downtime. */
    unsigned chain_max = final ? 2 * CHAIN_MAX : CHAIN_MAX;

    TRY(kmr_ctl_backup_make(op, store, chain_max, check, &name));
    site->copied = kmr_ctl_backup_store_time(store, name);
    g_strlcpy(site->final, final ? name : "", sizeof(site->final));
    return 0;
}

/* ---- site sync ---- */

static kmr_err check_sync(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_vm *vm = &op->vm;

    if (vm->site.role == KMR_CTL_SITE_SECONDARY) {
        kmr_ctl_plan_summarize(
            &op->plan,
            "the newest copy of %s is verified, and old ones are removed.",
            vm->name);
        return kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_DEFINITION);
    }
    if (vm->site.role != KMR_CTL_SITE_PROMOTING) {
        TRY(read_peer(op));
    }
    if (is_superseded(op)) {
        return 0;
    }
    if (vm->unfinished.enforced) {
        return kmr_ctl_operation_refuse(op);
    }
    if (!vm->primary[0]) {
        kmr_ctl_plan_note(&op->plan, "%s is not running, so no copy is sent",
                          vm->name);
        return 0;
    }
    return kmr_ctl_backup_check(op, outgoing_store(&vm->site));
}

/* Gets the time of the generation's newest copy, if there is a good one. */
static kmr_err check_arrival(const struct kmr_ctl_vm *vm, json_int_t generation,
                             time_t *ret_copied)
{
    g_autofree char *store =
        kmr_ctl_site_record_store(vm->site.incoming, generation);
    g_autofree char *name = kmr_ctl_backup_store_newest(store);

    if (!name || generation <= vm->site.disks) {
        printf("%s: no copy has arrived in %s\n", vm->name, vm->site.incoming);
        return 0;
    }
    int err = kmr_ctl_backup_store_note_damage(
        store, kmr_ctl_backup_store_verify(store, name, false));

    if (err) {
        printf("%s: asking the other site for a full copy\n", vm->name);
        return err;
    }
    TRY(kmr_ctl_site_disks_match(vm, store, name));
    printf("%s: the copy %s is intact\n", vm->name, name);
    *ret_copied = kmr_ctl_backup_store_time(store, name);
    return 0;
}

/* Older generations keep no chain. */
static kmr_err prune(const char *incoming, json_int_t generation)
{
    for (unsigned keep = CHAINS_KEPT; generation != 0; keep = 0) {
        g_autofree char *store =
            kmr_ctl_site_record_store(incoming, generation);

        TRY(kmr_ctl_backup_store_prune(store, keep));
        generation = kmr_ctl_site_record_newest(incoming, generation);
    }
    return 0;
}

static kmr_err receive(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_site *site = &op->vm.site;
    json_int_t generation =
        kmr_ctl_site_record_newest(site->incoming, G_MAXINT64);
    g_autofree char *fault = NULL;
    time_t copied = 0;

    /* The long check must not delay a promotion. */
    kmr_ctl_operation_unlock(op);
    CATCH(&fault, check_arrival(&op->vm, generation, &copied));
    TRY(kmr_ctl_operation_lock(op));
    if (site->role != KMR_CTL_SITE_SECONDARY) {
        return 0;
    }
    site->copied = copied;
    TRY(kmr_ctl_site_record_save(&op->vm.cluster, site, site->role));
    if (fault) {
        return kmr_ctl_fail(-EBADMSG, "%s", fault);
    }
    return copied ? prune(site->incoming, generation) : 0;
}

static kmr_err run_sync(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_site *site = &op->vm.site;

    if (site->role == KMR_CTL_SITE_SECONDARY) {
        return receive(op);
    }
    if (is_superseded(op)) {
        return step_down(&op->vm);
    }
    /* The peer is back, and could be promoted from now on. */
    TRY(kmr_ctl_site_record_save(&op->vm.cluster, site, KMR_CTL_SITE_PRIMARY));
    if (!op->vm.runs_here) {
        return 0;
    }
    /* The receiver checks the chain, without the slow link. */
    TRY(copy(op, KMR_CTL_BACKUP_CHECK_NEVER));
    return kmr_ctl_site_record_save(&op->vm.cluster, site, site->role);
}

/* The node in charge of a VM runs it, or else is its first online host. */
static bool is_in_charge(G_GNUC_UNUSED const struct kmr_ctl_args *args,
                         const struct kmr_ctl_vm *vm)
{
    return vm->primary[0] ? vm->runs_here
                          : kmr_ctl_nodes_is_first_host(&vm->cluster, vm->name);
}

/*
 * A guest that runs at both sites must wait for no lock, no copy and no guard.
 * The operation then repeats the stop, and reports a failure.
 */
static void stop_if_superseded(const struct kmr_ctl_cluster *cluster,
                               const struct kmr_ctl_site *site)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = site->vm };
    bool may_run = kmr_ctl_site_record_is_primary(site) ||
                   site->role == KMR_CTL_SITE_DEMOTING;
    struct kmr_ctl_site peer;

    if (!may_run || QUIETLY(kmr_ctl_site_record_peer(site, &peer)) != 0 ||
        peer.generation <= site->generation) {
        return;
    }
    vm.cluster.without_quorum = true;
    kmr_ctl_effect_exempt(true);
    kmr_ctl_error_report(kmr_ctl_vm_stop(&vm));
    kmr_ctl_effect_exempt(false);
    /* The snapshot is from before the stop. */
    const char *warning = name_dependents(cluster, site->vm);

    if (warning) {
        puts(warning);
    }
}

static bool is_selected(const struct kmr_ctl_args *args,
                        const struct kmr_ctl_cluster *cluster, const char *name)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = name };

    if (args->operands[0]) {
        return g_str_equal(args->operands[0], name);
    }
    /* Without kemarid, the operation reports that. */
    kmr_ctl_cluster_share(&vm.cluster, cluster);
    return QUIETLY(kmr_ctl_vm_refresh(&vm)) != 0 || is_in_charge(args, &vm);
}

/* The runner's --all would miss a VM that has never run at this site. */
static int sync_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    QUIETLY(kmr_ctl_cluster_load(&cluster,
                                 KMR_CTL_CLUSTER_CIB | KMR_CTL_CLUSTER_STATUS));
    struct kmr_ctl_site **sites = kmr_ctl_site_record_all(cluster.config);

    KMR_INFO_EACH(site, sites) {
        if (!kmr_ctl_command_flag(args, "--dry-run") &&
            is_selected(args, &cluster, site->vm)) {
            stop_if_superseded(&cluster, site);
        }
    }
    if (args->operands[0]) {
        return kmr_ctl_operation_run(args, args->operands[0], NULL);
    }
    int status = kmr_ctl_error_report(
        kmr_ctl_cluster_require(&cluster, KMR_CTL_CLUSTER_CIB));

    KMR_INFO_EACH(site, sites) {
        if (is_selected(args, &cluster, site->vm) &&
            kmr_ctl_operation_run(args, site->vm, NULL) != 0) {
            status = KMR_CTL_FAILED;
        }
    }
    return status;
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

    TRY(read_peer(op));
    if (is_superseded(op)) {
        return 0;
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
    TRY(kmr_ctl_site_ticket_check(site->ticket));
    TRY(kmr_ctl_site_disks_check(&op->vm));
    TRY(kmr_ctl_backup_check(op, outgoing_store(site)));
    KMR_CTL_PLAN(
        &op->plan, KMR_CTL_STOP, .vm = site->vm,
        .text = "It shuts down for a final copy, and this site gives up the "
                "ticket.");
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE,
                 .edit = kmr_ctl_site_ticket_assume_revoked,
                 .data = site->ticket);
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
    if (site->role == KMR_CTL_SITE_STANDALONE) {
        TRY(kmr_ctl_site_record_save(&op->vm.cluster, site,
                                     KMR_CTL_SITE_PRIMARY));
    }
    /* While the guest runs, a first copy proves the link and the chain. */
    if (ran) {
        TRY(copy(op, KMR_CTL_BACKUP_CHECK_ALWAYS));
    }
    /* The role bars boots and backups, so the guard must refuse before it. */
    TRY(kmr_ctl_effect_prepare(KMR_CTL_STOPS, vm->name));
    /* The guest may move before it stops, so the data is checked again. */
    TRY(kmr_ctl_site_record_save(&op->vm.cluster, site, KMR_CTL_SITE_DEMOTING));
    TRY(kmr_ctl_vm_stop(vm));
    TRY(kmr_ctl_vm_check_data(vm));
    TRY(copy(op,
             ran ? KMR_CTL_BACKUP_CHECK_NEVER : KMR_CTL_BACKUP_CHECK_ALWAYS));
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
