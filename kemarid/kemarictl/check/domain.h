/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_DOMAIN_H
#define KMR_KEMARICTL_CHECK_DOMAIN_H

/*
 * The domain checker, which is behind `kemarictl check` and `import`. It
 * reports everything in a libvirt domain XML that prevents protection, with the
 * line and the fix.
 *
 * The checker is advisory. kemarid and QEMU inspect the running machine again
 * when protection starts, and their verdict is final.
 */

#include <glib.h>

#include "kemarictl/disk/domain.h"

struct kmr_check_options {
    const char *emulator; /* path of QEMU; NULL for the domain's <emulator> */
    const char *libvirt_uri; /* NULL to skip the validation by libvirt */
    bool replicated_disks;   /* false for shared storage */
    const char *text;        /* If set, this is checked instead of the file. */
};

/*
 * Checks only the XML and the disk images that it names, assuming shared
 * storage. Returns a new list of findings (finding.h).
 */
GPtrArray *kmr_check_domain_xml(const struct kmr_ctl_domain *domain);

/*
 * Checks the domain in the file `path`, this host and the emulator, and has
 * libvirt validate the domain. Returns a new list of findings; an unreadable
 * file is a finding, too.
 *
 * The call runs child processes and may block on an unreachable file server, so
 * it must not be made from an event loop.
 */
GPtrArray *kmr_check_domain_file(const char *path,
                                 const struct kmr_check_options *options);

#endif
