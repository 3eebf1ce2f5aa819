/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_ADOPT_TRANSFER_ROMS_H
#define KMR_KEMARICTL_ADOPT_TRANSFER_ROMS_H

/*
 * QEMU sizes a PCI option ROM by its file, and cannot load a saved state whose
 * ROM has another size. After an update of iPXE or SeaBIOS, not even the
 * guest's own emulator may be able to restore it, so it must not be saved.
 */

#include "kemarictl/util/error.h"

/*
 * Compares the ROMs of the running domain `vm` with their files. The call
 * blocks. Returns 0, or -errno and a message to g_free().
 */
kmr_err kmr_ctl_transfer_roms_check(const char *vm);

#endif
