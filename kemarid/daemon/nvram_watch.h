/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_NVRAM_WATCH_H
#define KMR_DAEMON_NVRAM_WATCH_H

/*
 * With shared or reserved disks, libvirt still keeps the UEFI variables in a
 * file of each host. This module has the primary's file copied to the other
 * nodes whenever it changes. kemarictl does the work (kemarictl/vm/nvram.h).
 */

#include "daemon/vm.h"

/* These create and destroy `vm->nvram`; see struct kmr_vm. */
void kmr_nvram_watch_attach(struct kmr_vm *vm);
void kmr_nvram_watch_detach(struct kmr_vm *vm);

/* Follows the VM's state. Call this after each step. */
void kmr_nvram_watch_update(struct kmr_vm *vm);

/* Handles KEMARI_FLASH_WRITTEN, whose "data" object is `data`. */
void kmr_nvram_watch_on_written(struct kmr_vm *vm, const char *data);

/* Returns true if the last copy of a running guest's variables has failed. */
bool kmr_nvram_watch_is_failing(const struct kmr_vm *vm);

/*
 * Returns the input of `kemarictl node-task` that fetches the variables for a
 * boot of the domain `xml`, to free(), or NULL if that needs none.
 */
char *kmr_nvram_watch_boot_task(const struct kmr_vm *vm, const char *xml);

#endif
