/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_TESTS_FAST_CLOCK_H
#define KMR_TESTS_FAST_CLOCK_H

/*
 * The clocks and the event loop's timers run this many times faster than real
 * time. Child processes are not affected. Change it only while no timer is set.
 */
extern unsigned clock_speed;

#endif
