/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_OFF_VERDICT_H
#define KMR_KEMARICTL_HELPER_OFF_VERDICT_H

/*
 * Decides what follows when the guest of `vm` has gone off on `node`, without
 * an action of Pacemaker. The verdict is one of these words:
 *
 *   "boot"   kemarid boots the guest again.
 *   "wait"   The resource is disabled, and Pacemaker is going to stop it.
 *   "none"   kemarid leaves the VM to Pacemaker's monitor.
 *
 * The `cause` is "shutdown" if the guest has just powered itself off. Only then
 * may this function disable the resource (vm/on_poweroff.h). It is "reboot" if
 * libvirt had asked for one, and otherwise "none". With "request", the guest
 * still runs, and this only stores that its next power-off is a reboot.
 *
 * Returns a static string, or NULL as in error.h. Prints a line for
 * kemarid's log to stderr.
 */
const char *kmr_ctl_off_verdict(const char *vm, const char *node,
                                const char *cause);

#endif
