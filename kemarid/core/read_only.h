/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_READ_ONLY_H
#define KMR_CORE_READ_ONLY_H

/*
 * Each host has its own copies of a VM's read-only images, and the guest must
 * find the same data in them wherever it runs. The daemon compares them
 * (daemon/read_only_watch.h). A host gets a QEMU only while its copies are
 * EQUAL, and loses its standby or spare if they are DIFFERENT.
 */

/* Of several findings, the last one in this list counts. */
enum kmr_read_only {
    KMR_READ_ONLY_EQUAL,   /* or there is nothing to compare */
    KMR_READ_ONLY_PENDING, /* A digest is being computed. */
    KMR_READ_ONLY_SLOW,    /* That takes long, so another host is preferred. */
    KMR_READ_ONLY_DIFFERENT,
};

/* This follows a node's name. */
#define KMR_TEXT_READ_ONLY_DIFFERENT " lacks the guest's read-only images"

struct kmr_step;

/* Handles READ_ONLY. */
void kmr_read_only_on_event(struct kmr_step *step);

/* Ends a standby or a spare whose images differ. Call it in every step. */
void kmr_read_only_reconcile(struct kmr_step *step);

#endif
