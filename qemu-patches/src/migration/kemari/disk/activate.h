/*
 * Kemari: activation of the disk images at a takeover
 *
 * Like any migration destination, a standby keeps shared images inactive: it
 * neither locks nor writes them.  To resume the guest in place of the primary,
 * it must activate them.  That can fail for a while, because the old primary's
 * locks remain until it exits or its lease expires.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_ACTIVATE_H
#define MIGRATION_KEMARI_ACTIVATE_H

/* Reports the end of the activation.  @why is NULL on success. */
typedef void KemariActivateDoneFunc(unsigned tries, const char *why);

/**
 * kemari_activate_images:
 *
 * Activate all images, retrying until that succeeds or becomes impossible.
 * Then call @done, possibly before returning.  Called in the main loop.
 */
void kemari_activate_images(KemariActivateDoneFunc *done);

#endif
