/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DISK_DOMAIN_H
#define KMR_KEMARICTL_DISK_DOMAIN_H

/*
 * A libvirt domain as a value. Only this module parses domain XML in kemarictl.
 * A domain is a scratch value (scratch.h), so its user does not free it. A
 * holder that outlives the scope takes a reference.
 */

#include <stdint.h>

#include "hypervisor/domxml.h"
#include "kemarictl/disk/disk.h"
#include "kemarictl/util/error.h"

struct kmr_ctl_domain {
    const char *vm;       /* the VM's ID (vm_id.h) */
    const char *name;     /* libvirt's name of the domain */
    const char *uuid;     /* in lowercase; without a <uuid>, from the name */
    const char *emulator; /* or NULL */
    uint64_t memory_bytes;
    unsigned vcpus;
    char **macs; /* as "52:54:00:0a:0b:0c"; NULL ends the list */
    char *nvram; /* the UEFI variables' file, also libvirt's default, or NULL */
    char *genid; /* NULL without a <genid>, and "" if libvirt chooses it */
    bool has_tpm;
    bool replicated;                /* See kmr_ctl_domain_set_replicated(). */
    struct kmr_ctl_disk *disks;     /* the first one, or NULL */
    struct kmr_ctl_disk *tpm_image; /* one of `disks`, or NULL */
    xmlNode *root;                  /* <domain> */
    struct kmr_domxml *dom; /* the same tree, for hypervisor/domxml*.h */
    GPtrArray *owned_disks; /* private */
};

/* These declare `disk`, and loop over all disks, or over the writable ones. */
#define KMR_CTL_EACH_DISK(disk, domain) \
    for (struct kmr_ctl_disk *disk = (domain)->disks; disk; disk = disk->next)
#define KMR_CTL_EACH_WRITABLE(disk, domain)                                    \
    for (struct kmr_ctl_disk *disk = kmr_ctl_domain_writable((domain)->disks); \
         disk; disk = kmr_ctl_domain_writable(disk->next))

/*
 * Parses and validates `xml`, without a process or a file. `source` names the
 * text in a message. Fails with -EBADMSG or -E2BIG.
 */
kmr_err kmr_ctl_domain_parse(const char *xml, const char *source,
                             struct kmr_ctl_domain **ret_domain);

/* Does the same for a text that may be in UTF-16, or lack a final NUL. */
kmr_err kmr_ctl_domain_parse_bytes(const char *xml, size_t len,
                                   const char *source,
                                   struct kmr_ctl_domain **ret_domain);

/* Does the same for a file, and may also fail as open(2) does. */
kmr_err kmr_ctl_domain_read_file(const char *path,
                                 struct kmr_ctl_domain **ret_domain);

/* Fails with -E2BIG if the domain is too large for a definition. */
kmr_err kmr_ctl_domain_check_limits(const struct kmr_ctl_domain *domain);

/* Returns the line at which this module has last found an error, or 0. */
int kmr_ctl_domain_error_line(void);

/* Returns the parsed `xml`, or NULL if it is NULL or invalid. Sets no error. */
struct kmr_ctl_domain *kmr_ctl_domain_try(const char *xml);

/*
 * Does the same for a domain of another client of libvirt, which need not be
 * valid for Kemari. Only its name, UUID, <os>, disks and NICs are kept. A
 * volume of a storage pool gets its path, so this reads the pool's file.
 */
struct kmr_ctl_domain *kmr_ctl_domain_try_foreign(const char *xml);

/* Returns only the VM's ID, to g_free(), or NULL. A parse is slower. */
char *kmr_ctl_domain_vm_in(const char *xml, size_t len);

/* Returns a domain with its own copy of the tree. */
struct kmr_ctl_domain *kmr_ctl_domain_copy(const struct kmr_ctl_domain *domain);

/* These keep a domain beyond its scope, and release it. NULL is allowed. */
struct kmr_ctl_domain *kmr_ctl_domain_ref(struct kmr_ctl_domain *domain);
void kmr_ctl_domain_unref(struct kmr_ctl_domain *domain);

/* Returns the indented XML without a declaration, as a scratch value. */
const char *kmr_ctl_domain_dump(const struct kmr_ctl_domain *domain);

/* Returns the disk with this target, or NULL. */
struct kmr_ctl_disk *kmr_ctl_domain_disk(const struct kmr_ctl_domain *domain,
                                         const char *target);

/* Returns the first writable disk from `disk` on, or NULL. */
struct kmr_ctl_disk *kmr_ctl_domain_writable(struct kmr_ctl_disk *disk);

/* Tells the domain and its disks the storage mode, which the XML lacks. */
void kmr_ctl_domain_set_replicated(struct kmr_ctl_domain *domain,
                                   bool replicated);

/*
 * Reads all fields again after an edit of the tree. Their former texts are
 * freed, but the former disks last as long as the domain. Fails with -EBADMSG
 * if the tree is no longer valid, and leaves the fields as they were.
 */
kmr_err kmr_ctl_domain_refresh(struct kmr_ctl_domain *domain);

#endif
