/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_STORE_STEPS_H
#define KMR_KEMARICTL_HELPER_STORE_STEPS_H

/* The steps of a request to the replica store, which replica_store.c orders. */

#include "core/disks.h"
#include "kemarictl/disk/replica_history.h"
#include "kemarictl/disk/replica_inspect.h"

#define KMR_CTL_NS_PER_S UINT64_C(1000000000)

/* A request, and what the steps have found so far. */
struct kmr_ctl_store {
    struct kmr_store_request request;
    const char *config; /* the path of the domain XML, or "" */
    const char *room;   /* before a resync, the primary's sizes; or NULL */
    const char *live;   /* the XML of the running QEMU, or NULL */

    struct kmr_ctl_replica_history history;
    struct kmr_ctl_domain *domain; /* NULL until it is read */
    struct kmr_ctl_inspection inspection;

    /* The reply has these, and what the steps add to the object itself. */
    struct kmr_replica replica;
    char *problem; /* why the images cannot be used, or NULL */
    json_t *reply;
};

static inline void kmr_ctl_store_reply_text(struct kmr_ctl_store *store,
                                            const char *key, const char *text)
{
    json_object_set_new(store->reply, key, json_string(text));
}

/* On success, the replica gets the history's metadata. */
static inline kmr_err kmr_ctl_store_save(struct kmr_ctl_store *store)
{
    TRY(kmr_ctl_replica_history_save(&store->history));
    store->replica.meta = store->history.meta;
    return 0;
}

/* ---- store_open.c ---- */

/* Brings the stamps of an open replica up to date, or records a crash. */
void kmr_ctl_store_stamp_open(struct kmr_ctl_store *store);

/* ---- store_closed.c ---- */

/* Gives the VM the history that its images have under another name. */
kmr_err kmr_ctl_store_follow_history(struct kmr_ctl_store *store);

/* Adds the images that kemarid has to watch for changes to the reply. */
void kmr_ctl_store_list_watched(struct kmr_ctl_store *store,
                                struct kmr_ctl_image *images);

/*
 * Inspects the images, and adds the findings to the reply. A failed inspection
 * is no failed request, but leaves the replica unusable.
 */
kmr_err kmr_ctl_store_report_images(struct kmr_ctl_store *store);

/*
 * Records the present images as the replica that the request describes. Fails
 * if they have changed since the inspection on which kemarid has decided.
 */
kmr_err kmr_ctl_store_accept_images(struct kmr_ctl_store *store);

#endif
