/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Starts a VM at this site, from the newest data that the site has.
 *
 * The role becomes `promoting` before a disk is changed, and `primary` before
 * the guest boots. So a repeated command never restores over newer data. The
 * claim of a new generation stops the other site's guest, and so it follows all
 * long work.
 */
#include <errno.h>
#include <stdio.h>

#include "kemarictl/backup/restore.h"
#include "kemarictl/backup/site_disks.h"
#include "kemarictl/backup/site_ticket.h"
#include "kemarictl/backup/undo_point.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/interrupt.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/genid.h"

struct promotion {
    struct kmr_ctl_restore copy; /* It has no name if the old disks boot. */
    struct kmr_ctl_site peer;    /* all zero unless it is `reachable` */
    bool reachable;
    json_int_t received; /* the newest generation in the incoming directory */
};

/* Otherwise this site has had the VM, and only starts it again. */
static bool takes_over(const struct kmr_ctl_site *site)
{
    return site->role == KMR_CTL_SITE_SECONDARY ||
           site->role == KMR_CTL_SITE_PROMOTING;
}

/* ---- The plan ---- */

static const char *incoming_store(const struct kmr_ctl_site *site,
                                  json_int_t generation)
{
    return kmr_ctl_keep(kmr_ctl_site_record_store(site->incoming, generation),
                        g_free);
}

/* Returns the store that has the optional copy `name`, or else the newest. */
static const char *find_store(const struct kmr_ctl_site *site, const char *name,
                              json_int_t newest)
{
    for (json_int_t each = newest; name && each > site->disks;
         each = kmr_ctl_site_record_newest(site->incoming, each)) {
        if (kmr_ctl_backup_store_time(incoming_store(site, each), name) != 0) {
            return incoming_store(site, each);
        }
    }
    return incoming_store(site, newest);
}

static kmr_err choose_data(const struct kmr_ctl_site *site,
                           struct promotion *promotion, const char *from)
{
    const struct kmr_ctl_site *peer = &promotion->peer;
    struct kmr_ctl_restore *copy = &promotion->copy;
    bool stopped = promotion->reachable && peer->role == KMR_CTL_SITE_SECONDARY;
    json_int_t received =
        kmr_ctl_site_record_newest(site->incoming, G_MAXINT64);

    promotion->received = received;
    if (stopped && peer->disks > site->disks && peer->final[0] && !from) {
        copy->store = incoming_store(site, peer->disks);
        copy->name = peer->final;
        copy->lossless = true;
    } else if (received > site->disks) {
        copy->store = find_store(site, from, received);
        copy->name =
            from ? from
                 : kmr_ctl_keep(kmr_ctl_backup_store_newest(copy->store),
                                g_free);
    } else if (site->disks != 0 && !from) {
        copy->lossless = stopped && peer->disks < site->disks;
    } else {
        return kmr_ctl_fail(
            -ENOENT,
            "no complete copy of %s has arrived in %s; run at the other site: "
            "kemarictl site sync %s",
            site->vm, site->incoming, site->vm);
    }
    return 0;
}

/* The other site's file server may outlive its cluster, so booth is asked. */
static kmr_err require_peer_idle(const struct kmr_ctl_site *site)
{
    if (kmr_ctl_site_ticket_is_at_peer(site->ticket)) {
        return kmr_ctl_fail(
            -EBUSY,
            "the other site is up, and holds the ticket; run there: "
            "kemarictl site demote %s (or, if its disks are lost: "
            "booth revoke %s)",
            site->vm, site->ticket);
    }
    return 0;
}

static kmr_err check_takeover(struct kmr_ctl_operation *op, const char *from)
{
    struct promotion *promotion = op->state;
    struct kmr_ctl_restore *copy = &promotion->copy;

    TRY(require_peer_idle(&op->vm.site));
    TRY(choose_data(&op->vm.site, promotion, from));
    if (!copy->name) {
        KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = op->vm.name,
                     .text = kmr_ctl_genid_describe(op->vm.definition));
        return 0;
    }
    int err = kmr_ctl_restore_plan(op, copy);

    if (copy->lossless && (err == -ENOENT || err == -EBADMSG)) {
        return kmr_ctl_fail(
            err,
            "%s\nTo get the final copy again, repeat the other site's "
            "demotion.",
            kmr_ctl_last_error());
    }
    TRY(err);
    return kmr_ctl_site_disks_match(&op->vm, copy->store, copy->name);
}

/* This site's disks have the newest data, unless the peer has taken over. */
static kmr_err check_restart(struct kmr_ctl_operation *op, const char *from)
{
    const struct kmr_ctl_site *site = &op->vm.site;
    struct promotion *promotion = op->state;

    if (from) {
        return kmr_ctl_fail(
            -EINVAL,
            "this site has the disks of %s already; omit --from, or use "
            "kemarictl restore",
            site->vm);
    }
    if (promotion->peer.generation > site->generation) {
        return kmr_ctl_fail(
            -ESTALE,
            "the other site has taken over; run: kemarictl site sync %s",
            site->vm);
    }
    promotion->copy.lossless = promotion->reachable;
    return promotion->reachable ? 0 : require_peer_idle(site);
}

static const char *describe_loss(const struct kmr_ctl_site *site,
                                 const char *copy)
{
    if (copy) {
        return kmr_ctl_text("It boots from %s. ALL LATER WRITES ARE LOST.",
                            copy);
    }
    if (takes_over(site)) {
        return "No copy has arrived since it last ran here, so it boots from "
               "its old disks.\nALL WRITES AT THE OTHER SITE ARE LOST.";
    }
    return "If the other site has taken over, ALL NEW WRITES HERE WILL BE "
           "LOST.";
}

static void plan_loss(struct kmr_ctl_operation *op)
{
    const struct promotion *promotion = op->state;
    const struct kmr_ctl_restore *copy = &promotion->copy;
    struct kmr_ctl_plan *plan = &op->plan;
    const char *vm = op->vm.name;

    if (copy->name) {
        time_t began = kmr_ctl_backup_store_time(copy->store, copy->name);
        char when[32];
        struct tm tm;

        strftime(when, sizeof(when), "%F %T %z", localtime_r(&began, &tm));
        kmr_ctl_plan_note(plan, "The copy has all writes up to %s (%s).", when,
                          kmr_ctl_timestamp_age(began));
    }
    KMR_CTL_PLAN(plan, KMR_CTL_GIVE_UP, .vm = vm,
                 .text = describe_loss(&op->vm.site, copy->name));
    if (op->resuming && promotion->peer.disks > op->vm.site.disks) {
        kmr_ctl_plan_note(
            plan,
            "If the other site works, lose nothing with: kemarictl site "
            "cancel %s",
            vm);
    }
    kmr_ctl_plan_note(
        plan,
        "Make sure that the other site does not run %s. It cannot be stopped "
        "from here.",
        vm);
    op->question = "Start";
}

/* The promotion decides whether it may boot, not the site's present role. */
static void plan_boot(struct kmr_ctl_operation *op)
{
    const struct promotion *promotion = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;
    const char *node = promotion->copy.name ? NULL : kmr_ctl_vm_data_node(vm);

    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE,
                 .edit = kmr_ctl_site_ticket_assume_granted,
                 .data = vm->site.ticket);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_BOOT, .vm = vm->name,
                 .node = node ? node : vm->node);
    kmr_ctl_plan_summarize(&op->plan, "%s runs at this site.", vm->name);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *from = kmr_ctl_command_value(op->args, "--from");
    const struct kmr_ctl_site *site = &op->vm.site;
    struct promotion *promotion = op->state;

    TRY(kmr_ctl_site_ticket_check(site->ticket));
    printf("%s: asking the other site\n", site->vm);
    promotion->reachable =
        kmr_ctl_site_record_peer(site, &promotion->peer) == 0;
    if (!promotion->reachable) {
        printf("%s: the other site is unreachable: %s\n", site->vm,
               kmr_ctl_last_error());
    }
    TRY(takes_over(site) ? check_takeover(op, from) : check_restart(op, from));
    if (op->vm.resource.restoring[0] && !promotion->copy.name) {
        return kmr_ctl_operation_refuse(op);
    }
    if (promotion->copy.lossless) {
        kmr_ctl_plan_note(
            &op->plan, "The other site has no newer data, so nothing is lost.");
    } else {
        plan_loss(op);
    }
    plan_boot(op);
    g_snprintf(op->record.undo, sizeof(op->record.undo),
               "kemarictl site cancel %s", site->vm);
    return 0;
}

/* ---- The promotion ---- */

static kmr_err require_peer_unchanged(const struct kmr_ctl_site *site,
                                      const struct kmr_ctl_site *before)
{
    struct kmr_ctl_site now = { 0 };

    QUIETLY(kmr_ctl_site_record_peer(site, &now));
    if (now.generation != before->generation || now.role != before->role ||
        strcmp(now.final, before->final) != 0) {
        return kmr_ctl_fail(
            -EAGAIN,
            "the other site has changed meanwhile; look at %s there, and "
            "repeat the command",
            site->vm);
    }
    return 0;
}

/* From now on, this site can only boot a copy that it has fully restored. */
static kmr_err give_up_disks(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_site *site = &vm->site;

    site->disks = 0;
    site->final[0] = '\0';
    return kmr_ctl_site_record_save(&vm->cluster, site, KMR_CTL_SITE_PROMOTING);
}

/* A generation in which no guest has run can be taken back. */
static kmr_err withdraw(struct kmr_ctl_vm *vm)
{
    struct kmr_ctl_site *site = &vm->site;

    site->generation = site->disks;
    return kmr_ctl_site_record_save(&vm->cluster, site, KMR_CTL_SITE_SECONDARY);
}

/* Each site writes before it reads, so one of two rivals sees the other. */
static kmr_err claim(struct kmr_ctl_vm *vm, const struct promotion *promotion)
{
    struct kmr_ctl_site *site = &vm->site;
    json_int_t known = MAX(promotion->peer.generation, promotion->received);

    /* The other site may have come back during the restore. */
    TRY(require_peer_idle(site));
    TRY(require_peer_unchanged(site, &promotion->peer));
    kmr_ctl_interrupt_hold(true);
    /* The clock orders two promotions that could not see each other. */
    site->generation = MAX(MAX(known, site->generation) + 1, time(NULL));
    TRY(kmr_ctl_site_record_save(&vm->cluster, site, KMR_CTL_SITE_PROMOTING));
    return require_peer_unchanged(site, &promotion->peer);
}

static kmr_err prepare_disks(struct kmr_ctl_vm *vm,
                             struct kmr_ctl_restore *copy)
{
    if (copy->name) {
        TRY(kmr_ctl_restore_stage(vm, copy));
        /* A refusal must not leave untouched disks marked as given up. */
        TRY(kmr_ctl_effect_prepare(KMR_CTL_WRITES_CIB, NULL));
        TRY(give_up_disks(vm));
    }
    /* A restore's undo point is now older than the other site's writes. */
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_undo_point_forget,
                               vm->name));
    if (copy->name) {
        return kmr_ctl_restore_replace(vm, copy);
    }
    return KMR_CTL_CLUSTER_CHANGE(&vm->cluster, kmr_ctl_genid_renew, vm->name);
}

static kmr_err take_over(struct kmr_ctl_vm *vm, struct promotion *promotion)
{
    TRY(prepare_disks(vm, &promotion->copy));
    int err = claim(vm, promotion);

    if (err) {
        QUIETLY(withdraw(vm));
        return err;
    }
    vm->site.disks = vm->site.generation;
    vm->site.copied = 0;
    return 0;
}

static kmr_err promote(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_site *site = &op->vm.site;
    struct promotion *promotion = op->state;

    if (takes_over(site)) {
        TRY(take_over(&op->vm, promotion));
    }
    op->unfinished = true;
    site->final[0] = '\0';
    TRY(kmr_ctl_site_record_save(&op->vm.cluster, site,
                                 promotion->copy.lossless
                                     ? KMR_CTL_SITE_PRIMARY
                                     : KMR_CTL_SITE_STANDALONE));
    TRY(kmr_ctl_site_ticket_grant(site->ticket));
    TRY(kmr_ctl_operation_boot(op));
    printf("%s runs at this site\n", site->vm);
    op->await_protection = op->vm.resource.clone[0];
    return 0;
}

static const struct kmr_ctl_option options[] = {
    { "--from", "COPY", "Use COPY instead of the newest one", false },
    { 0 },
};

KMR_CTL_COMMAND(site_promote) = {
    .name = "site promote",
    .operands = "VM",
    .options = options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Start a VM at this site; ask first if data would be lost",
    .needs = KMR_CTL_NEEDS_SITE | KMR_CTL_NEEDS_DEFINITION |
             KMR_CTL_NEEDS_RESOURCE,
    .destructive = true,
    .leaves = KMR_CTL_UNFINISHED_PROMOTE,
    .finishes = KMR_CTL_UNFINISHED_PROMOTE | KMR_CTL_UNFINISHED_DEMOTE |
                KMR_CTL_UNFINISHED_RESTORE,
    .state_size = sizeof(struct promotion),
    .check = check,
    .run = promote,
};

/* ---- Its cancellation ---- */

static kmr_err check_cancel(struct kmr_ctl_operation *op)
{
    if (!op->resuming) {
        return kmr_ctl_fail(-ENOENT, "%s has no unfinished promotion",
                            op->vm.name);
    }
    kmr_ctl_plan_summarize(
        &op->plan,
        takes_over(&op->vm.site)
            ? "the other site keeps the VM. If it is stopped, run "
              "there: kemarictl site promote %s"
            : "this site has the VM already. To give it back, run: "
              "kemarictl site demote %s",
        op->vm.name);
    KMR_CTL_PLAN(&op->plan, KMR_CTL_CONFIGURE, .vm = op->vm.name);
    return 0;
}

static kmr_err cancel(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_site *site = &op->vm.site;

    if (op->vm.resource.restoring[0]) {
        TRY(give_up_disks(&op->vm));
        TRY(KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster,
                                   kmr_ctl_vm_resource_set_restoring, site->vm,
                                   NULL));
    }
    if (op->vm.definition) {
        kmr_ctl_restore_image_remove_unpacked(op->vm.definition->domain);
    }
    /* The promotion may have stored a role, but not published it. */
    TRY(takes_over(site)
            ? withdraw(&op->vm)
            : kmr_ctl_site_record_save(&op->vm.cluster, site, site->role));
    printf("%s: this site is %s\n", site->vm, kmr_ctl_site_record_role(site));
    return 0;
}

KMR_CTL_COMMAND(site_cancel) = {
    .name = "site cancel",
    .operands = "VM",
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Give up an interrupted promotion",
    .needs = KMR_CTL_NEEDS_SITE,
    .finishes = KMR_CTL_UNFINISHED_PROMOTE,
    .check = check_cancel,
    .run = cancel,
};
