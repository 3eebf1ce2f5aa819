/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_CHECK_CONTEXT_H
#define KMR_KEMARICTL_CHECK_CONTEXT_H

/*
 * Shared by the parts of the check.
 *
 * A finding says what, why, and after the last ": " what to do, which is whole:
 * who follows each to the letter has a domain that libvirt starts. So it names
 * XML, and says it in these words, which kmr_follow() carries out:
 *   remove it                     the element of the finding
 *   write <a .../> instead        in its place; "of all 4": and of its like
 *   write <a .../>                in it; if it has an <a>, in that one's place
 *   add <a .../> to <devices>
 *   say a='b'                     its attribute
 *   remove <a>, a=                what it has; an <a> may be further away
 *   remove each <a b='c'>         wherever they are
 */

#include <stdbool.h>
#include <stddef.h>

#include <glib.h>

#include "kemarictl/check/domain.h"
#include "hypervisor/devices.h"
#include "kemarictl/check/emulator.h"
#include "hypervisor/xmltree.h"

#define KMR_CHECK_VALUE_MAX 128
#define KMR_CHECK_LABEL_MAX (KMR_CHECK_VALUE_MAX + 16)
#define KMR_CHECK_TEXT_MAX 768
#define KMR_CHECK_NAMED_MAX 32 /* types of devices that were refused */

struct kmr_check {
    kmr_check_cb report;
    void *user;
    unsigned errors;
    unsigned errors_apart; /* of them, those that libvirt does not mind */
    bool own_disks;
    const xmlNode *root;
    const struct kmr_emulator *emulator; /* NULL: not known what it has */
    /* Refused device types. The check by libvirt does not report them again. */
    char named[KMR_CHECK_NAMED_MAX][KMR_CHECK_VALUE_MAX];
    unsigned named_count;
    unsigned names_given; /* new disk names suggested so far */
};

/* One finding; `node` may be NULL. */
__attribute__((format(printf, 5, 6))) void kmr_check_say(
    struct kmr_check *check, bool error, const xmlNode *node,
    const char *element, const char *fmt, ...);

/* Name of a device for people: "disk vda". */
void kmr_check_label(const char *kind, const xmlNode *node, const char *child,
                     const char *attr, char ret_label[KMR_CHECK_LABEL_MAX]);

/* May QEMU's type of device be there? false: `ret_why` and `ret_instead` as
 * kmr_device_judge() has them; remembered as told. */
bool kmr_check_type(struct kmr_check *check, const char *type, char *ret_why,
                    char *ret_instead);
bool kmr_check_was_named(const struct kmr_check *check, const char *type);

/* Adds to a list of words: ", WHAT". */
void kmr_check_add(char *text, size_t size, const char *what);

/* The attributes of a device's <driver>: only what was tried. */
void kmr_check_driver(struct kmr_check *check, const xmlNode *device,
                      const char *name);

/* Is it a q35, as far as the XML says so? */
bool kmr_check_is_q35(const struct kmr_check *check);

/* One child of <devices>. */
void kmr_check_disk(struct kmr_check *check, const xmlNode *disk);
void kmr_check_device(struct kmr_check *check, const xmlNode *node);

void kmr_check_encryption(struct kmr_check *check, const xmlNode *node,
                          const char *name);

/* What a disk lies on; `name` for people, `writable`: by the guest. */
void kmr_check_source(struct kmr_check *check, const xmlNode *disk,
                      const char *name, bool writable);

/* vCPUs, memory, features, firmware: all but <devices>. false: it is another
 * architecture's, and the rest means nothing here. */
bool kmr_check_machine(struct kmr_check *check, const struct kmr_domxml *dom);

/* All of the XML. */
void kmr_check_all(struct kmr_check *check, const struct kmr_domxml *dom);

/*
 * Has libvirt translate what would be started, and holds the devices of that
 * against the table: what it adds, and what it refuses.
 */
void kmr_check_libvirt(struct kmr_check *check, const struct kmr_domxml *dom,
                       const char *emulator, const char *uri);

#endif
