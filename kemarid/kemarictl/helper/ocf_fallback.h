/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_OCF_FALLBACK_H
#define KMR_KEMARICTL_HELPER_OCF_FALLBACK_H

/*
 * The agent's `monitor` and `stop` while kemarid is not running. They find QEMU
 * through the VM's pid file, and report a VM as stopped only if that is
 * certain. They return an OCF code, and print why, after `ipc_error`.
 */


/* Reports a running QEMU in the role that Pacemaker last requested. */
int kmr_ctl_ocf_fallback_monitor(const char *vm, const char *ipc_error);

/* Stops QEMU within `timeout_ms`, if the `verdict` (verdict.h) allows it. */
int kmr_ctl_ocf_fallback_stop(const char *vm, const char *verdict,
                              int timeout_ms, const char *ipc_error);

/* Returns true if the VM's QEMU is known to run on this node. */
bool kmr_ctl_ocf_fallback_finds_qemu(const char *vm);

#endif
