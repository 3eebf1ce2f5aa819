/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_DOMXML_ROMS_H
#define KMR_HYPERVISOR_DOMXML_ROMS_H

/*
 * Gives a standby's PCI option ROMs the sizes that they have in its primary.
 *
 * QEMU sizes a ROM by its file, which an update of iPXE or SeaBIOS may have
 * replaced since the guest booted. The migration would then fail. With the
 * property "romsize", QEMU ignores the file, and takes the migrated ROM.
 */

#include <jansson.h>
#include <libxml/tree.h>

/*
 * Replaces the ROM sizes in the <qemu:override> of the <domain> `root`. `sizes`
 * maps device aliases to bytes. With NULL, the sizes are only removed.
 */
void kmr_domxml_roms_set_sizes(xmlNode *root, json_t *sizes);

#endif
