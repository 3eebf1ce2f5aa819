/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_DOCTOR_NETWORK_H
#define KMR_KEMARICTL_DOCTOR_DOCTOR_NETWORK_H

/* The network checks that `kemarictl doctor` runs on each node. */

#include <stdint.h>

#include <jansson.h>

/*
 * Appends results (diagnosis.h) about the path MTU and the guests' networks to
 * `findings`. `health` is kemarid's reply to `health`, or NULL. `start_ms` is
 * the kmr_now_ms() at which doctor started. Blocks for some seconds.
 */
void kmr_ctl_doctor_network_check(json_t *findings, const json_t *health,
                                  uint64_t start_ms);

#endif
