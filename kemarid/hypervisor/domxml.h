/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_DOMXML_H
#define KMR_HYPERVISOR_DOMXML_H

/*
 * Parses the administrator's libvirt domain XML, and derives the XML that
 * Kemari actually starts. The original file is never written. The parser uses
 * no network and loads no external entities.
 *
 * A VM runs as a pair of QEMUs on two nodes: the primary runs the guest, and
 * the standby receives its checkpoints. Each QEMU process is an instance, with
 * a UUID of its own. Their disks are shared, replicated (each node has a copy),
 * or reserved (shared, and the storage refuses a former primary's writes).
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KMR_DOMXML_NS "urn:x-kemari:pair:1"
#define KMR_DOMXML_QEMU_NS "http://libvirt.org/schemas/domain/qemu/1.0"
#define KMR_DOMXML_NIC_ALIAS "ua-kemari-net" /* the prefix of such aliases */
#define KMR_DOMXML_TEXT_MAX (1u << 20)
/*
 * These limit a definition. The parser takes twice as much, which leaves room
 * for what libvirt adds to a running domain.
 */
#define KMR_DOMXML_DEVICES_MAX 512u
#define KMR_DOMXML_ELEMENTS_MAX 8192u
#define KMR_DOMXML_LARGE_BYTES (4ull << 30) /* Such a QEMU exits slowly. */

/* This directory caches the XML of each VM that is defined in the CIB. */
#define KMR_DOMXML_CACHE_DIR KMR_LOCALSTATEDIR "/lib/kemari/definitions/"

/* These XPaths lead from <domain> to the channel of the guest agent. */
#define KMR_DOMXML_AGENT \
    "devices/channel/target[@name='org.qemu.guest_agent.0']"
#define KMR_DOMXML_AGENT_CONNECTED KMR_DOMXML_AGENT "[@state='connected']"

/* This XPath leads from <domain> to <qemu:override>. */
#define KMR_DOMXML_OVERRIDE "*[local-name()='override']"

struct kmr_domxml;

struct kmr_domxml_error {
    int line;       /* 0 if unknown */
    char text[512]; /* "FILE:LINE: what is wrong" */
};

/*
 * Reads and validates a domain. It must have type 'kvm' or 'qemu', and a <name>
 * that libvirt accepts. Returns 0, -EBADMSG, -E2BIG, or an error of open(2) or
 * read(2). On failure `ret_error` (may be NULL) has a message.
 */
int kmr_domxml_read_file(const char *path, struct kmr_domxml **ret_dom,
                         struct kmr_domxml_error *ret_error);

/* Does the same for XML in memory. `source` names the text in messages. */
int kmr_domxml_read_text(const char *text, size_t len, const char *source,
                         struct kmr_domxml **ret_dom,
                         struct kmr_domxml_error *ret_error);

/*
 * Returns 0 if `dom` is within the limits of a definition, or else -E2BIG and a
 * message.
 */
int kmr_domxml_check_limits(const struct kmr_domxml *dom,
                            struct kmr_domxml_error *ret_error);

/* Returns a domain with its own copy of the tree. */
struct kmr_domxml *kmr_domxml_copy(const struct kmr_domxml *dom);

/*
 * Validates the tree again after an edit. On success, the getters have new
 * results, and their former strings are freed.
 */
int kmr_domxml_refresh(struct kmr_domxml *dom,
                       struct kmr_domxml_error *ret_error);

/* Frees a domain and the strings that its getters returned. NULL is allowed. */
void kmr_domxml_free(struct kmr_domxml *dom);

/* Returns the VM's ID (vm_id.h), which is its name outside libvirt. */
const char *kmr_domxml_name(const struct kmr_domxml *dom);

/* Returns the domain's <name>. */
const char *kmr_domxml_domain_name(const struct kmr_domxml *dom);

/* Returns the <uuid>, or else a version 5 UUID (RFC 4122) of the name, which is
 * the same on every node. */
const char *kmr_domxml_uuid(const struct kmr_domxml *dom);

/* Returns the <emulator>, or NULL if the domain has none. */
const char *kmr_domxml_emulator(const struct kmr_domxml *dom);

/* Returns the size of the guest's <memory>, which is never 0. */
uint64_t kmr_domxml_memory_bytes(const struct kmr_domxml *dom);

/* Returns true if any of the guest's memory is in the host's huge page pool. */
bool kmr_domxml_has_huge_pages(const struct kmr_domxml *dom);

/* Returns the number of vCPUs, 1 to 4096. */
unsigned kmr_domxml_vcpus(const struct kmr_domxml *dom);

enum kmr_domxml_role {
    KMR_DOMXML_PLAIN,   /* no metadata or QEMU arguments of Kemari */
    KMR_DOMXML_PRIMARY, /* boots the guest */
    KMR_DOMXML_STANDBY, /* waits for an incoming migration */
};

struct kmr_domxml_pair {
    enum kmr_domxml_role role;
    char instance[37]; /* UUID of this QEMU */
    char peer[37];     /* UUID of the other QEMU, or "" */
    /* the version of the roles (core/ownership_record.h) */
    uint64_t generation;
    bool replicated, reserved; /* the disk mode; neither means shared */
    uint32_t dirty_ring_size;  /* entries per vCPU, or 0 for no ring */
    uint32_t kept_memory_ms;   /* 0 if the guest's memory is not kept */
};

/*
 * Derives the XML to start. Returns 0, -E2BIG or -ENOMEM. The caller must
 * free() `*ret_text`. Deriving from an already derived XML gives the same
 * result as deriving from the original. The changes are:
 *
 *   - `emulator` replaces <emulator>, unless it is NULL.
 *   - <uuid> is set to kmr_domxml_uuid().
 *   - on_poweroff is destroy, on_reboot is restart, and on_crash is preserve. A
 *     watchdog pauses the guest. kemarid chooses the recovery action.
 *   - The devices get the backend settings of domxml_backends.h.
 *   - A reserved NBD export is named NAME@INSTANCE.
 *   - A primary's NICs get aliases, which its standbys inherit.
 *   - A <loader> with a path turns firmware autoselection off.
 *   - A primary's TPM gets its state image, as in domxml_tpm.h.
 *   - A <kemari:pair> element in <metadata> records `pair`.
 *   - <qemu:commandline> gains kemarid's QMP socket (qmp_client.h),
 *     x-kemari-pin-disks, the option for kept memory, and for a standby
 *     `-incoming defer`. A large guest with replicated disks also gets
 *     async-teardown, and a guest that writes to RBD x-kemari-fence-rbd.
 *   - A KVM domain without a <dirty-ring> gets an argument for the ring.
 *   - The hard limits in <memtune> rise, except in a plain domain.
 *   - A plain domain loses the ROM sizes of domxml_roms.h.
 *   - The domain ID and the dynamic <seclabel> of a live XML are removed.
 */
int kmr_domxml_derive(const struct kmr_domxml *dom, const char *emulator,
                      const struct kmr_domxml_pair *pair, char **ret_text);

struct _xmlDoc;
struct _xmlNode;

/* Returns the VM's ID of the <domain> `root` to g_free(), or NULL. */
char *kmr_domxml_read_vm(const struct _xmlNode *root);

/*
 * Returns an element's size in bytes. Returns 0 unless it is a positive number
 * with a known unit, which can be rounded up to KiB without an overflow.
 */
uint64_t kmr_domxml_size_bytes(const struct _xmlNode *node);

/* Returns the parsed tree (libxml2's xmlDoc), which belongs to `dom`. */
struct _xmlDoc *kmr_domxml_doc(const struct kmr_domxml *dom);

/* Returns the <qemu:override> of the <domain> `root`, adding a missing one. */
struct _xmlNode *kmr_domxml_ensure_override(struct _xmlNode *root);

#endif
