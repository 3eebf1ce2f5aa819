/*
 * Kemari: differences between the supported QEMU releases
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_COMPAT_H
#define MIGRATION_KEMARI_COMPAT_H

/* These headers moved after QEMU 10.0. */
#if QEMU_VERSION_MAJOR == 10 && QEMU_VERSION_MINOR == 0
#define KEMARI_QEMU_10_0
#include "exec/address-spaces.h"
#include "exec/memory.h"
#include "exec/ramblock.h"
#include "system/cpu-timers.h"
#else
#include "exec/icount.h"
#include "system/address-spaces.h"
#include "system/cpu-timers.h"
#include "system/memory.h"
#include "system/ramblock.h"
#endif

/* These are the data of class_init(), and of the callbacks of TLS. */
#ifdef KEMARI_QEMU_10_0
typedef void KemariClassData;
typedef char KemariTLSData;
#else
typedef const void KemariClassData;
typedef void KemariTLSData;
#endif

#endif
