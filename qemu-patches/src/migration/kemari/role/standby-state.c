/*
 * Kemari: the standby's state
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "standby-state.h"

KemariStandby kemari_standby;
