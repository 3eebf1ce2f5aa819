/*
 * Kemari: changes that the cluster manager must store before they have effects
 *
 * Two things are in neither a checkpoint nor a disk: the copies of the UEFI
 * variables, and the purpose of a press of the power button.  The functions are
 * called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_BARRIERS_H
#define MIGRATION_KEMARI_BARRIERS_H

#include "qemu/notify.h"

/**
 * kemari_flash_barrier_changed:
 *
 * Note that the guest has changed flash memory that has an image.
 */
void kemari_flash_barrier_changed(void);

/**
 * kemari_flash_barrier_written:
 *
 * Note that the image has all changes so far.
 */
void kemari_flash_barrier_written(void);

/**
 * kemari_power_button_press:
 *
 * Notify @devices of the power button, now or when the cluster manager agrees.
 */
void kemari_power_button_press(NotifierList *devices);

#endif
