/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Starts a VM at this site, from the newest data that the site has.
 *
 * The role becomes `promoting` before a disk is changed, and `primary` before
 * the guest boots. So a repeated command never restores over newer data.
 */
#include "kemarictl/backup/site_promote.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>

#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/backup/restore.h"
#include "kemarictl/backup/site_ticket.h"
#include "kemarictl/util/timestamp.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/vm/protection.h"

#define START_TIMEOUT_MS 600000u

struct promotion {
    struct kmr_ctl_site *site;
    struct kmr_ctl_site peer; /* all zero unless it is `reachable` */
    bool reachable, accepted;
    bool lossless;
    json_int_t received; /* the newest generation in the incoming directory */
    char *store, *name;  /* the copy, or NULL for this site's old disks */
};

static int confirm(const struct promotion *promotion, char **ret_error)
{
    const char *vm = promotion->site->vm;

    printf("Make sure that the other site does not run %s. It cannot be "
           "stopped from here.\n",
           vm);
    if (promotion->accepted || kmr_ctl_command_confirm("Start", vm)) {
        return 0;
    }
    return kmr_ctl_error_set(
        ret_error, -ECANCELED,
        "nothing was changed; to start %s here, add --accept-data-loss", vm);
}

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

static int choose_data(struct promotion *promotion, const char *from,
                       char **ret_error)
{
    const struct kmr_ctl_site *site = promotion->site, *peer = &promotion->peer;
    bool stopped = promotion->reachable && peer->role == KMR_CTL_SITE_SECONDARY;
    json_int_t received =
        kmr_ctl_site_record_newest(site->incoming, G_MAXINT64);

    promotion->received = received;
    if (stopped && peer->disks > site->disks && peer->final[0] && !from) {
        promotion->store =
            kmr_ctl_site_record_store(site->incoming, peer->disks);
        promotion->name = g_strdup(peer->final);
        promotion->lossless = true;
    } else if (received > site->disks) {
        promotion->store =
            kmr_ctl_site_record_store(site->incoming,
                                      generation_of(site, from, received));
        promotion->name = from ? g_strdup(from)
                               : kmr_ctl_backup_store_newest(promotion->store);
    } else if (site->disks != 0 && !from) {
        promotion->lossless = stopped && peer->disks < site->disks;
    } else {
        return kmr_ctl_error_set(
            ret_error, -ENOENT,
            "no complete copy of %s has arrived in %s; run at the other site: "
            "kemarictl site sync %s",
            site->vm, site->incoming, site->vm);
    }
    return 0;
}

static void print_loss(const struct promotion *promotion)
{
    const char *vm = promotion->site->vm;

    if (promotion->lossless) {
        printf("%s: the other site has no newer data, so nothing is lost\n",
               vm);
    } else if (promotion->name) {
        time_t began =
            kmr_ctl_backup_store_time(promotion->store, promotion->name);
        char when[32], age[32];
        struct tm tm;

        strftime(when, sizeof(when), "%F %T %z", localtime_r(&began, &tm));
        kmr_ctl_timestamp_age(began, age, sizeof(age));
        printf("%s: the copy has all writes up to %s (%s).\n"
               "ALL LATER WRITES ARE LOST.\n",
               vm, when, age);
    } else {
        printf("%s: no copy has arrived since it last ran here, so it boots "
               "from its old disks.\nALL WRITES AT THE OTHER SITE ARE LOST.\n",
               vm);
    }
}

/* Each site writes before it reads, so one of two rivals sees the other. */
static int claim(const struct promotion *promotion, char **ret_error)
{
    struct kmr_ctl_site *site = promotion->site, now = { 0 };
    const struct kmr_ctl_site *before = &promotion->peer;
    json_int_t known = MAX(before->generation, promotion->received);
    int err;

    /* The clock orders two promotions that could not see each other. */
    site->generation = MAX(MAX(known, site->generation) + 1, time(NULL));
    if ((err = kmr_ctl_site_record_save(site, KMR_CTL_SITE_PROMOTING,
                                        ret_error))) {
        return err;
    }
    kmr_ctl_site_record_peer(site, &now, NULL);
    if (now.generation != before->generation || now.role != before->role ||
        strcmp(now.final, before->final) != 0) {
        return kmr_ctl_error_set(
            ret_error, -EAGAIN,
            "the other site has changed meanwhile; look at %s there, and "
            "repeat the command",
            site->vm);
    }
    return 0;
}

/* A claim that has changed no disk must not stop the other site's guest. */
static void withdraw(struct kmr_ctl_site before)
{
    struct kmr_ctl_vm_resource resource;

    if (kmr_ctl_vm_resource_find(before.vm, &resource, NULL) == 0 &&
        !resource.restoring[0]) {
        kmr_ctl_site_record_save(&before, before.role, NULL);
    }
}

/* The other site's file server may outlive its cluster, so booth is asked. */
static int require_peer_idle(const struct kmr_ctl_site *site, char **ret_error)
{
    bool held = false;

    kmr_ctl_site_ticket_held(site->ticket, true, &held, NULL);
    return held ? kmr_ctl_error_set(
                      ret_error, -EBUSY,
                      "the other site is up, and holds the ticket; run there: "
                      "kemarictl site demote %s (or, if its disks are lost: "
                      "booth revoke %s)",
                      site->vm, site->ticket)
                : 0;
}

static int take_over(struct promotion *promotion, const char *from,
                     char **ret_error)
{
    struct kmr_ctl_site *site = promotion->site;
    const struct kmr_ctl_site before = *site;
    KMR_CTL_RESTORE_AUTO struct kmr_ctl_restore *restore = NULL;
    int err;

    if ((err = require_peer_idle(site, ret_error)) ||
        (err = choose_data(promotion, from, ret_error))) {
        return err;
    }
    if (promotion->name &&
        (err = kmr_ctl_restore_prepare(site->vm, promotion->store,
                                       promotion->name, &restore, ret_error))) {
        if (promotion->lossless && (err == -ENOENT || err == -EBADMSG)) {
            printf("%s: to get the final copy again, repeat the "
                   "other site's demotion\n",
                   site->vm);
        }
        return err;
    }
    print_loss(promotion);
    /* The other site may come back while a person thinks. */
    if (!promotion->lossless && ((err = confirm(promotion, ret_error)) ||
                                 (err = require_peer_idle(site, ret_error)))) {
        return err;
    }
    if ((err = claim(promotion, ret_error)) ||
        (restore && (err = kmr_ctl_restore_apply(restore, ret_error)))) {
        withdraw(before);
        return err;
    }
    site->disks = site->generation;
    site->copied = 0;
    return 0;
}

/* This site's disks have the newest data, unless the peer has taken over. */
static int resume(struct promotion *promotion, char **ret_error)
{
    const struct kmr_ctl_site *site = promotion->site;
    int err;

    if (promotion->peer.generation > site->generation) {
        return kmr_ctl_error_set(
            ret_error, -ESTALE,
            "the other site has taken over; run: kemarictl site sync %s",
            site->vm);
    }
    promotion->lossless = promotion->reachable;
    if (promotion->reachable) {
        return 0;
    }
    if ((err = require_peer_idle(site, ret_error))) {
        return err;
    }
    printf("%s: the other site is unreachable. If it has taken over, ALL NEW "
           "WRITES HERE WILL BE LOST.\n",
           site->vm);
    return confirm(promotion, ret_error);
}

static int start(const struct kmr_ctl_site *site, char **ret_error)
{
    const char *vm = site->vm;
    struct kmr_ctl_vm_resource resource;
    KMR_CTL_VM_AUTO struct kmr_ctl_vm view = { .name = vm };
    int err = kmr_ctl_site_ticket_grant(site->ticket, ret_error);

    if (err) {
        return err;
    }
    printf("%s: starting\n", vm);
    if ((err = kmr_ctl_vm_resource_enable(vm, true, ret_error)) ||
        (err =
             kmr_ctl_vm_resource_wait(vm, true, START_TIMEOUT_MS, ret_error)) ||
        (err = kmr_ctl_vm_resource_get(vm, &resource, ret_error))) {
        return err;
    }
    if (resource.clone[0] &&
        kmr_ctl_protection_wait_replaced(&view, 0, NULL) != 0) {
        return kmr_ctl_error_set(ret_error, -EAGAIN,
                                 "%s runs at this site, but is not protected",
                                 vm);
    }
    printf("%s runs at this site%s\n", vm,
           resource.clone[0] ? ", and is protected" : "");
    return 0;
}

int kmr_ctl_site_promote(struct kmr_ctl_site *site, const char *from,
                         bool accepted, char **ret_error)
{
    struct promotion promotion = { .site = site, .accepted = accepted };
    bool restores = site->role == KMR_CTL_SITE_SECONDARY ||
                    site->role == KMR_CTL_SITE_PROMOTING;
    bool held;
    int err = kmr_ctl_site_ticket_held(site->ticket, false, &held, ret_error);

    if (err) {
        return err;
    }
    if (from && !restores) {
        return kmr_ctl_error_set(
            ret_error, -EINVAL,
            "this site has the disks of %s already; omit --from, "
            "or use kemarictl restore",
            site->vm);
    }
    printf("%s: asking the other site\n", site->vm);
    promotion.reachable =
        kmr_ctl_site_record_peer(site, &promotion.peer, NULL) == 0;
    err = restores ? take_over(&promotion, from, ret_error)
                   : resume(&promotion, ret_error);
    g_free(promotion.store);
    g_free(promotion.name);
    if (err) {
        return err;
    }
    site->final[0] = '\0';
    err = kmr_ctl_site_record_save(site,
                                   promotion.lossless ? KMR_CTL_SITE_PRIMARY
                                                      : KMR_CTL_SITE_STANDALONE,
                                   ret_error);
    return err ? err : start(site, ret_error);
}
