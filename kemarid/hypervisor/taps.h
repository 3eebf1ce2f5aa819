/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_TAPS_H
#define KMR_HYPERVISOR_TAPS_H

/*
 * Forwards a guest's unread network frames to its new QEMU in a failover.
 *
 * While the old QEMU is hung, frozen or just dead, requests from clients queue
 * up in its TAP devices. If they were dropped, the clients would wait for a TCP
 * retransmission, which can double the outage. So kemarid duplicates QEMU's TAP
 * descriptors with pidfd_getfd(2), reads the frames, and has the new primary's
 * node inject them.
 *
 * This is only an optimization. These frames go to the guest and never onto the
 * wire, and any network may duplicate, delay or lose them.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/proc.h"

#define KMR_TAPS_MAX 64                /* queues per QEMU; more are ignored */
#define KMR_TAPS_BATCH_MAX (16 * 1024) /* bytes per callback */
/* This limit on all forwarded bytes keeps a busy guest from flooding the
 * cluster's network. */
#define KMR_TAPS_BYTES_MAX (256 * 1024)

struct kmr_taps;

/* Receives a batch of frames for kmr_taps_inject(), in the event loop. */
typedef void (*kmr_taps_cb)(const uint8_t *batch, size_t len, void *user);

/* Duplicates the TAP descriptors of `proc`, if any. Returns 0 or -errno. */
int kmr_taps_open(const struct kmr_proc *proc, struct kmr_taps **ret_taps);

/* Frees `taps`. A thread closes the descriptors, so the devices may exist for
 * some more milliseconds. NULL is allowed. */
void kmr_taps_close(struct kmr_taps *taps);

/* Gets up to `max` device names, valid until kmr_taps_close(), and returns
 * their number. This includes macvtap devices. A multiqueue device counts
 * once. `taps` may be NULL. */
unsigned kmr_taps_names(const struct kmr_taps *taps, const char **ret_names,
                        unsigned max);

/* Returns true if the XML chose a device's name (<target dev=>). The domain's
 * next QEMU cannot start until such a device is closed. */
bool kmr_taps_have_fixed_name(const struct kmr_taps *taps);

/*
 * Starts reading the guest's unicast frames and passing them to `cb`, up to
 * KMR_TAPS_BYTES_MAX. Broadcasts reach every node anyway. This consumes the
 * frames, so use it only for a QEMU that will not read them.
 */
void kmr_taps_start_forwarding(struct kmr_taps *taps, kmr_taps_cb cb,
                               void *user);

/* Stops reading, and leaves further frames to QEMU. */
void kmr_taps_stop_forwarding(struct kmr_taps *taps);

/*
 * Prepares a standby for a takeover. Drops the stale frames in its TAP devices,
 * and flushes its bridges' forwarding tables, so that new frames for the guest
 * are flooded to these devices, too.
 */
void kmr_taps_prepare_takeover(struct kmr_taps *taps);

/*
 * Reattaches TAP devices whose bridge was deleted and created again, as by
 * `systemctl restart networking`. A device that was detached from an existing
 * bridge is left alone. Call this periodically.
 */
void kmr_taps_reattach(struct kmr_taps *taps);

/* Delivers a batch to the guest's NICs, by MAC address. Malformed frames and
 * those for unknown NICs are dropped. Returns the number delivered. */
unsigned kmr_taps_inject(struct kmr_taps *taps, const uint8_t *batch,
                         size_t len);

/* Tells the guest's MAC address, which a precreated device does not show. */
void kmr_taps_set_mac(struct kmr_taps *taps, const char *name,
                      const uint8_t *mac);

/* Sends a frame on the guest's path. Errors and a NULL `taps` are ignored. */
void kmr_taps_send(struct kmr_taps *taps, const char *name,
                   const uint8_t *frame, size_t len);

/*
 * Returns a packet socket for the device's frames of one EtherType, valid until
 * kmr_taps_close(), or -1. The first call sets `type`. `taps` may be NULL.
 */
int kmr_taps_capture(struct kmr_taps *taps, const char *name, uint16_t type);

#endif
