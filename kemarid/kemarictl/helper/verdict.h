/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_VERDICT_H
#define KMR_KEMARICTL_HELPER_VERDICT_H

/*
 * Pacemaker does not tell an agent why it demotes or stops an instance. The
 * verdict says what becomes of the guest. It is one of these words:
 *
 *   a row of core/guest_end.h   The guest is shut down.
 *   "leave"                     It is handed over, as soon as that is possible.
 *   "stay"                      It keeps running here, and so does a standby.
 *
 * The arguments are in kemarid/README.md.
 */

/*
 * Reads the CIB, and returns the verdict as a static string. Fails with NULL
 * if the CIB is unreadable, or lacks the node.
 */
const char *kmr_ctl_verdict(int argc, const char *const *argv);

#endif
