/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ESTIMATE_ESTIMATE_H
#define KMR_KEMARICTL_ESTIMATE_ESTIMATE_H

/* `kemarictl estimate`: what protection would cost a running domain. */

/* Prints a short estimate from one sample, or why there is none. */
void kmr_ctl_estimate_briefly(const char *vm, bool replicated);

#endif
