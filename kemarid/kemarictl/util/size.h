/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_SIZE_H
#define KMR_KEMARICTL_UTIL_SIZE_H

#include <stdint.h>

/*
 * Returns the bytes of a text such as "200G" or "200GiB", or 0 if it is invalid
 * or above 1 PiB. The unit is M, G or T. A relative size is invalid, because
 * each command must be repeatable.
 */
uint64_t kmr_ctl_size_parse(const char *text);

#endif
