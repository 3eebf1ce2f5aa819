/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_TAPS_H
#define KMR_HYPERVISOR_TAPS_H

/*
 * The kernel's side of a QEMU's network cards: frames that came in for the
 * guest and were not read. While a QEMU hangs, or is frozen for good, or has
 * just died, its clients' requests lie there, and nobody repeats them before
 * its TCP timer does: after a second's silence that takes another.
 *
 * The taps are shared with the QEMU (pidfd_getfd(2)), so that they outlive it
 * for a moment. Nothing is ever sent into the network from here; what is put
 * into a guest twice, late or not at all is what a network may do anyway.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/proc.h"

#define KMR_TAPS_MAX 64 /* queues of one QEMU; more are left out */
#define KMR_TAPS_BATCH_MAX (16 * 1024) /* bytes that are passed on at a time */
/* Passed on in all: a guest under heavy load is not worth the cluster's
 * network. */
#define KMR_TAPS_BYTES_MAX (256 * 1024)

struct kmr_taps;

/* Frames that were read, as kmr_taps_inject() takes them. In the loop. */
typedef void (*kmr_taps_cb)(const uint8_t *blob, size_t len, void *user);

/* The taps that `proc` has open; there may be none. 0 or -errno. */
int kmr_taps_open(const struct kmr_proc *proc, struct kmr_taps **ret_taps);
/* Returns at once; the interfaces may stay for some ms. NULL is allowed. */
void kmr_taps_close(struct kmr_taps *taps);

/* Gets the names of up to `most` devices, valid until kmr_taps_close(). A
 * device with several queues counts once. Returns how many. */
unsigned kmr_taps_names(const struct kmr_taps *taps, const char **ret_names,
                        unsigned most);

/* One of them has a name of the operator's (<target dev=>), which the next
 * QEMU of the domain can't have before this one is closed. */
bool kmr_taps_have_fixed_name(const struct kmr_taps *taps);

/*
 * Frames for the guest itself (no broadcasts: those reach every node) are
 * taken out and passed on as they come, until kmr_taps_close() or
 * kmr_taps_stop_forwarding(), at most KMR_TAPS_BYTES_MAX. Only for a QEMU that will not
 * read them.
 */
void kmr_taps_start_forwarding(struct kmr_taps *taps, kmr_taps_cb cb,
                               void *user);
void kmr_taps_stop_forwarding(struct kmr_taps *taps);

/*
 * For a standby that may have to resume. Drops the old frames in its taps. Its
 * bridges forget where they saw the guest, so they flood new frames to these
 * taps, too.
 */
void kmr_taps_prepare_takeover(struct kmr_taps *taps);

/*
 * To be called now and then. A bridge that was made anew under a running guest
 * (`systemctl restart networking`) has lost its tap, and nobody else puts it
 * back: that is done here. A tap that somebody took off its bridge stays off.
 */
void kmr_taps_reattach(struct kmr_taps *taps);

/* Gives frames to the guest's cards, by MAC address. Drops frames that are
 * malformed or fit no card. Returns how many it delivered. */
unsigned kmr_taps_inject(struct kmr_taps *taps, const uint8_t *blob,
                         size_t len);

#endif
