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
#include "kemarictl/backup/site_ticket.h"
#include "kemarictl/disk/backup_store.h"
#include "kemarictl/disk/restore_image.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/util/interrupt.h"

struct promotion {
    struct kmr_ctl_restore copy; /* It has no name if the old disks boot. */
    struct kmr_ctl_site peer;    /* all zero unless it is `reachable` */
    bool reachable, lossless;
    json_int_t received; /* the newest generation in the incoming directory */
};

/* Otherwise this site has had the VM, and only starts it again. */
static bool takes_over(const struct kmr_ctl_site *site)
{
    return site->role == KMR_CTL_SITE_SECONDARY ||
           site->role == KMR_CTL_SITE_PROMOTING;
}

/* ---- The plan ---- */

/* Returns the generation that has the copy `name`, or else `newest`. */
static json_int_t generation_of(const struct kmr_ctl_site *site,
                                const char *name, json_int_t newest)
{
    for (json_int_t each = newest; name && each > site->disks;
         each = kmr_ctl_site_record_newest(site->incoming, each)) {
        g_autofree char *store =
            kmr_ctl_site_record_store(site->incoming, each);

        if (kmr_ctl_backup_store_time(store, name) != 0) {
            return each;
        }
    }
    return newest;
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
        copy->store = kmr_ctl_site_record_store(site->incoming, peer->disks);
        copy->name = g_strdup(peer->final);
        promotion->lossless = true;
    } else if (received > site->disks) {
        copy->store =
            kmr_ctl_site_record_store(site->incoming,
                                      generation_of(site, from, received));
        copy->name =
            from ? g_strdup(from) : kmr_ctl_backup_store_newest(copy->store);
    } else if (site->disks != 0 && !from) {
        promotion->lossless = stopped && peer->disks < site->disks;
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
    bool held = false;

    QUIETLY(kmr_ctl_site_ticket_held(site->ticket, true, &held));
    return held ? kmr_ctl_fail(
                      -EBUSY,
                      "the other site is up, and holds the ticket; run there: "
                      "kemarictl site demote %s (or, if its disks are lost: "
                      "booth revoke %s)",
                      site->vm, site->ticket)
                : 0;
}

static kmr_err check_takeover(struct kmr_ctl_operation *op, const char *from)
{
    struct promotion *promotion = op->state;
    int err;

    if ((err = require_peer_idle(&op->vm.site)) ||
        (err = choose_data(&op->vm.site, promotion, from)) ||
        !promotion->copy.name) {
        return err;
    }
    err = kmr_ctl_restore_plan(op, &promotion->copy);
    if (promotion->lossless && (err == -ENOENT || err == -EBADMSG)) {
        puts("To get the final copy again, repeat the other site's demotion.");
    }
    if (err) {
        return err;
    }
    return kmr_ctl_restore_match(&op->vm, &promotion->copy);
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
    promotion->lossless = promotion->reachable;
    return promotion->reachable ? 0 : require_peer_idle(site);
}

static void ask_about_loss(struct kmr_ctl_operation *op)
{
    const struct promotion *promotion = op->state;
    const struct kmr_ctl_restore *copy = &promotion->copy;
    const char *vm = op->vm.name;

    if (copy->name) {
        time_t began = kmr_ctl_backup_store_time(copy->store, copy->name);
        char when[32], age[32];
        struct tm tm;

        strftime(when, sizeof(when), "%F %T %z", localtime_r(&began, &tm));
        kmr_ctl_timestamp_age(began, age, sizeof(age));
        printf("%s: the copy has all writes up to %s (%s).\n", vm, when, age);
        kmr_ctl_operation_loses(op,
                                "It boots from %s. ALL LATER WRITES ARE LOST.",
                                copy->name);
    } else if (takes_over(&op->vm.site)) {
        kmr_ctl_operation_loses(
            op,
            "%s: no copy has arrived since it last ran here, so it boots "
            "from its old disks.\nALL WRITES AT THE OTHER SITE ARE LOST.",
            vm);
    } else {
        kmr_ctl_operation_loses(
            op,
            "%s: the other site is unreachable. If it has taken over, ALL NEW "
            "WRITES HERE WILL BE LOST.",
            vm);
    }
    if (op->resuming && promotion->peer.disks > op->vm.site.disks) {
        printf("If the other site works, lose nothing with: kemarictl site "
               "cancel %s\n",
               vm);
    }
    printf(
        "Make sure that the other site does not run %s. It cannot be stopped "
        "from here.\n",
        vm);
    op->accepted =
        op->accepted || op->dry_run || kmr_ctl_command_confirm("Start", vm);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    const char *from = kmr_ctl_command_value(op->args, "--from");
    const struct kmr_ctl_site *site = &op->vm.site;
    struct promotion *promotion = op->state;
    g_autofree char *why = NULL;
    bool held;

    TRY(kmr_ctl_site_ticket_held(site->ticket, false, &held));
    printf("%s: asking the other site\n", site->vm);
    promotion->reachable =
        CATCH(&why, kmr_ctl_site_record_peer(site, &promotion->peer)) == 0;
    if (why) {
        puts(why);
    }
    TRY(takes_over(site) ? check_takeover(op, from) : check_restart(op, from));
    if (op->vm.resource.restoring[0] && !promotion->copy.name) {
        return kmr_ctl_operation_refuse(op);
    }
    if (promotion->lossless) {
        printf("%s: the other site has no newer data, so nothing is lost\n",
               site->vm);
    } else {
        ask_about_loss(op);
    }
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

static kmr_err take_over(struct kmr_ctl_vm *vm, struct promotion *promotion)
{
    int err;

    if (promotion->copy.name &&
        ((err = kmr_ctl_restore_stage(vm, &promotion->copy)) ||
         (err = give_up_disks(vm)) ||
         (err = kmr_ctl_restore_replace(vm, &promotion->copy)))) {
        return err;
    }
    if ((err = claim(vm, promotion))) {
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
    int err;

    if (takes_over(site) && (err = take_over(&op->vm, promotion))) {
        return err;
    }
    op->unfinished = true;
    site->final[0] = '\0';
    TRY(kmr_ctl_site_record_save(&op->vm.cluster, site,
                                 promotion->lossless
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
    .clear = kmr_ctl_restore_clear, /* for the first member */
};

/* ---- Its cancellation ---- */

static kmr_err check_cancel(struct kmr_ctl_operation *op)
{
    if (!op->resuming) {
        return kmr_ctl_fail(-ENOENT, "%s has no unfinished promotion",
                            op->vm.name);
    }
    printf(takes_over(&op->vm.site)
               ? "Plan: the other site keeps the VM. If it is stopped, run "
                 "there: kemarictl site promote %s\n"
               : "Plan: this site has the VM already. To give it back, run: "
                 "kemarictl site demote %s\n",
           op->vm.name);
    return 0;
}

static kmr_err cancel(struct kmr_ctl_operation *op)
{
    struct kmr_ctl_site *site = &op->vm.site;
    int err;

    if (op->vm.resource.restoring[0] &&
        ((err = give_up_disks(&op->vm)) ||
         (err = KMR_CTL_CLUSTER_CHANGE(&op->vm.cluster,
                                       kmr_ctl_vm_resource_set_restoring,
                                       site->vm, NULL)))) {
        return err;
    }
    if (op->vm.definition) {
        kmr_ctl_restore_image_remove_unpacked(op->vm.definition->domain);
    }
    /* The promotion may have stored a role, but not published it. */
    err = takes_over(site)
              ? withdraw(&op->vm)
              : kmr_ctl_site_record_save(&op->vm.cluster, site, site->role);
    if (!err) {
        printf("%s: this site is %s\n", site->vm,
               kmr_ctl_site_record_role(site));
    }
    return err;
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
