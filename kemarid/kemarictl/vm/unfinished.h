/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_UNFINISHED_H
#define KMR_KEMARICTL_VM_UNFINISHED_H

/*
 * The one reader of all that an operation can leave unfinished; see
 * docs/design/operations.md. The functions block, and follow error.h.
 *
 * The runner keeps a record in the CIB while an operation runs. It tells people
 * what to do. While the VM is unsafe to boot, the operation also sets a marker
 * that the cluster enforces.
 */

#include <glib.h>
#include <jansson.h>
#include <libxml/tree.h>

#include "core/ownership_record.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/cluster.h"
#include "kemarictl/vm/operands.h"

/* The values are stored. Of two markers, the lower one is finished first. */
enum kmr_ctl_unfinished_kind {
    KMR_CTL_UNFINISHED_TRANSFER = 1 << 0, /* marker: the pin (transfer.h) */
    KMR_CTL_UNFINISHED_PROMOTE = 1 << 1,  /* marker: the site's role */
    KMR_CTL_UNFINISHED_RESTORE = 1 << 2, /* marker: the parameter `restoring` */
    KMR_CTL_UNFINISHED_DEMOTE = 1 << 3,  /* marker: the site's role */
    KMR_CTL_UNFINISHED_DEVICE = 1 << 4,  /* no marker */
    KMR_CTL_UNFINISHED_PROTECT = 1 << 5, /* marker: the pin below */
    KMR_CTL_UNFINISHED_CREATE = 1 << 6,  /* no marker */
    KMR_CTL_UNFINISHED_REMOVE = 1 << 7,  /* no marker */
    KMR_CTL_UNFINISHED_ANY = (1 << 8) - 1,
    /* The VM is under two names, so it can be neither canceled nor used. */
    KMR_CTL_UNFINISHED_RENAME = 1 << 8,
    /* Its record cannot be read, so no command finishes or tolerates it. */
    KMR_CTL_UNFINISHED_UNKNOWN = 1 << 30,
};

/* The VM's name follows. The pin exists while `protect` uses a placeholder. */
#define KMR_CTL_UNFINISHED_PROTECT_PIN "kemari-protect-"

struct kmr_ctl_unfinished {
    unsigned kind; /* one of the above, or 0 if nothing is unfinished */
    char vm[KMR_VM_MAX];
    char command[32];            /* such as "site promote" */
    char node[KMR_NODE_MAX];     /* where it was run, or "" */
    char moved_to[KMR_NODE_MAX]; /* where to finish it instead, or "" */
    char finish[2048];           /* a command line */
    char undo[256];              /* a command line, or "" */
    char unreadable[512];        /* why the kind is UNKNOWN */
    struct kmr_ctl_operands operands;
    bool enforced; /* Its marker is set. */
    bool running;  /* Its command has the VM's lock. */
};

/* Returns the kind of the unfinished operation of `vm`, or 0. */
unsigned kmr_ctl_unfinished_kind_of(const xmlNode *config, const char *vm);

/*
 * Returns the unfinished operation of `vm`, which may have the kind 0. Only
 * with a `status` does it get `moved_to`.
 */
struct kmr_ctl_unfinished kmr_ctl_unfinished_of(
    const xmlNode *config, const struct kmr_info_status *status,
    const char *vm);

/* Returns one that needs `node` or an unknown one, or the kind 0. */
struct kmr_ctl_unfinished kmr_ctl_unfinished_on(
    const struct kmr_ctl_cluster *cluster, const char *node);

/*
 * Returns those of all VMs as a new array (docs/interfaces.md), or NULL without
 * a CIB. Before it calls one interrupted, it looks at the live CIB again.
 */
json_t *kmr_ctl_unfinished_list(const struct kmr_ctl_cluster *cluster);

/* Returns the node on which it runs, or on which to finish it, or "". */
const char *kmr_ctl_unfinished_node(
    const struct kmr_ctl_unfinished *unfinished);

/* Returns what has happened and what to do, as one line to g_free(). */
char *kmr_ctl_unfinished_describe(const struct kmr_ctl_unfinished *unfinished);

/* These create or replace a record, and delete it. Hold the VM's lock. */
kmr_err kmr_ctl_unfinished_record(xmlNode *config,
                                  const struct kmr_ctl_unfinished *unfinished);
kmr_err kmr_ctl_unfinished_forget(xmlNode *config, const char *vm);

#endif
