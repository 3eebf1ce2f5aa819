/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_OFF_WATCH_H
#define KMR_DAEMON_OFF_WATCH_H

/*
 * This module finds out what follows when a guest has gone off without an
 * action of Pacemaker (core/guest_off.h). `kemarictl resource off` decides that
 * from the CIB; see kemarictl/helper/off_verdict.h.
 */

#include "daemon/vm.h"

/* These create and destroy `vm->off`; see struct kmr_vm. */
void kmr_off_watch_attach(struct kmr_vm *vm);
void kmr_off_watch_detach(struct kmr_vm *vm);

/*
 * Lets the guest see its power button. If `virsh reboot` has pressed that, the
 * request is first stored in the CIB.
 */
void kmr_off_watch_on_button(struct kmr_vm *vm);

/* Notes why the guest has powered off. Call it before the POWEROFF event. */
void kmr_off_watch_on_power_off(struct kmr_vm *vm);

/* Notes that the power-off, if there was one, is not meant to last. */
void kmr_off_watch_on_reset(struct kmr_vm *vm);

/* Asks for a verdict if one is needed. Call it after each step. */
void kmr_off_watch_check(struct kmr_vm *vm);

#endif
