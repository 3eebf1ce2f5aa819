/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_OPERANDS_H
#define KMR_KEMARICTL_VM_OPERANDS_H

/*
 * What an operation works on, as part of its record (unfinished.h). The command
 * that finishes or cancels it reads these. The command lines are for people.
 */

#include <glib.h>
#include <libxml/tree.h>

/* The names are stored. An operand that a command does not have is "". */
#define KMR_CTL_OPERANDS(X)                                          \
    X(device, 128)     /* a disk's target, or a NIC's MAC address */ \
    X(size, 128)       /* the disk's new size, as it was given */    \
    X(path, 2048)      /* the disk's new path */                     \
    X(all_hosts, 8)    /* "true" if each host must be online */      \
    X(undo_point, 128) /* the backup of what a restore overwrites */ \
    X(undoes, 8)       /* "true" if a restore returns to such a one */

struct kmr_ctl_operands {
#define X(name, size) char name[size];
    KMR_CTL_OPERANDS(X)
#undef X
};

/* Sets an operand of the struct kmr_ctl_unfinished `record`. NULL clears it. */
#define KMR_CTL_OPERAND_SET(record, name, text)   \
    kmr_ctl_operands_set((record)->operands.name, \
                         sizeof((record)->operands.name), text)
void kmr_ctl_operands_set(char *operand, size_t size, const char *text);

struct kmr_ctl_unfinished;

/* Adds the operands of `record` to its new <template>. */
void kmr_ctl_operands_write(xmlNode *template,
                            const struct kmr_ctl_unfinished *record);

/* Sets them from the <template> from which the rest of `record` was read. */
void kmr_ctl_operands_read(const xmlNode *template,
                           struct kmr_ctl_unfinished *record);

#endif
