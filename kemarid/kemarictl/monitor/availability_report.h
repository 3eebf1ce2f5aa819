/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_MONITOR_AVAILABILITY_REPORT_H
#define KMR_KEMARICTL_MONITOR_AVAILABILITY_REPORT_H

/* The output of `kemarictl events --availability`. */

#include <stdint.h>

#include <glib.h>

#include "kemarictl/util/command.h"

/* Prints the sums of each VM that has `events`, between the two times. */
void kmr_ctl_availability_report(const GArray *events, uint64_t since_us,
                                 uint64_t until_us, enum kmr_ctl_format format);

#endif
