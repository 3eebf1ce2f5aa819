/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_DOMAIN_H
#define KMR_KEMARICTL_CHECK_DOMAIN_H

/*
 * What can't be protected, ahead of time and by name: each finding names the
 * element and the line of the operator's XML and says what to write instead,
 * all of it at once. The engine checks again when protection starts (its device
 * table has the last word); this is so that nobody has to find out there.
 */

#include <stdbool.h>

#include "hypervisor/domxml.h"

struct kmr_check_finding {
    bool error;          /* false: a warning */
    int line;            /* 0: not about a line of the XML */
    const char *element; /* "disk vda", "interface 52:54:..", "host"; or "" */
    const char *text;    /* one line, no full stop */
};

typedef void (*kmr_check_cb)(const struct kmr_check_finding *finding,
                             void *user);

/* The XML alone, and the disks that it names. Returns the number of errors. */
unsigned kmr_check_xml(const struct kmr_domxml *dom, kmr_check_cb report,
                       void *user);

struct kmr_check_options {
    const char *emulator;    /* the configured one; NULL: the XML's own */
    const char *libvirt_uri; /* NULL: libvirt is not asked */
    bool own_disks;          /* each node has its own; else they are shared */
};

/*
 * All of it: the file, this host, the emulator, and what libvirt makes of them.
 * For a program without a loop (`kemarictl check`): runs one of its own, and
 * may wait for a server of files that is away. Returns the number of errors.
 */
unsigned kmr_check_file(const char *path,
                        const struct kmr_check_options *options,
                        kmr_check_cb report, void *user);

#endif
