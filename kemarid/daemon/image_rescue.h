/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_IMAGE_RESCUE_H
#define KMR_DAEMON_IMAGE_RESCUE_H

/*
 * An image that was deleted under the guest would vanish with QEMU. So kemarid
 * holds it open. If no other replica is current when QEMU has exited, the
 * replica store copies it back. See docs/design/disks.md.
 */

#include <stdint.h>

#include "daemon/vm.h"

/* These create and destroy `vm->rescue`; see struct kmr_vm. */
void kmr_image_rescue_attach(struct kmr_vm *vm);
void kmr_image_rescue_detach(struct kmr_vm *vm);

/*
 * Holds the image `name`, which has left `path` while the local QEMU has it
 * open. `id` is as in struct kmr_imagestat. The call may be repeated.
 */
void kmr_image_rescue_hold(struct kmr_vm *vm, const char *name,
                           const char *path, uint64_t id);

/* Lets that image go, if it is held, because it is back at its path. */
void kmr_image_rescue_release(struct kmr_vm *vm, uint64_t id);

/* Returns the former path of an image that awaits its rescue, or NULL. */
const char *kmr_image_rescue_pending(const struct kmr_vm *vm);

/*
 * Begins to save one held image after QEMU's exit, and calls `done` with `vm`
 * afterwards. Returns false, without that call, if nothing is left to save.
 */
bool kmr_image_rescue_start(struct kmr_vm *vm, void (*done)(void *vm));

#endif
