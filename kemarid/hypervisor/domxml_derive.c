/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Derives the XML that libvirt starts. domxml.h lists the changes. */
#include "hypervisor/domxml.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <libxml/tree.h>

#include "hypervisor/domxml_backends.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_roms.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/qmp_client.h"
#include "hypervisor/xmltree.h"

static const char *const role_text[] = { "plain", "primary", "standby" };

static void set_text(xmlNode *parent, const char *name, const char *text)
{
    xmlNode *node = kmr_xml_child(parent, name);

    if (node) {
        xmlNodeSetContent(node, NULL);
        xmlNodeAddContent(node, BAD_CAST text); /* This escapes the text. */
    } else {
        xmlNewTextChild(parent, NULL, BAD_CAST name, BAD_CAST text);
    }
}

/* Appends "@INSTANCE" to an NBD export's name. The server identifies writers by
 * this suffix, for storage fencing (fence/nbdkit-kemari-plugin.c). */
static void tag_nbd_export(xmlNode *source, const char *instance)
{
    char old[256], name[sizeof(old) + 40];

    if (kmr_xml_prop_is(source, "protocol", "nbd") &&
        kmr_xml_prop(source, "name", old, sizeof(old))) {
        snprintf(name, sizeof(name), "%.*s@%s", (int)strcspn(old, "@"), old,
                 instance);
        xmlSetProp(source, BAD_CAST "name", BAD_CAST name);
    }
}

static void derive_disk(xmlNode *disk, const struct kmr_domxml_pair *pair)
{
    /* With disks=reserved, the shared storage admits one QEMU as its writer. */
    if (pair->reserved && kmr_domxml_is_writable(disk)) {
        tag_nbd_export(kmr_xml_child(disk, "source"), pair->instance);
    }
}

/*
 * libvirt numbers the NICs by position at each start, unless they have a user
 * alias ("ua-"). After a detach, a standby would name them unlike its primary.
 */
static void derive_nic(xmlNode *nic, unsigned position,
                       enum kmr_domxml_role role)
{
    xmlNode *alias = kmr_xml_child(nic, "alias");
    char name[256];
    bool ours;

    kmr_xml_prop(alias, "name", name, sizeof(name));
    ours = g_str_has_prefix(name, KMR_DOMXML_NIC_ALIAS);
    if (role == KMR_DOMXML_PLAIN && ours) {
        kmr_xml_drop(alias);
    } else if (role == KMR_DOMXML_PRIMARY &&
               (ours || !g_str_has_prefix(name, "ua-"))) {
        snprintf(name, sizeof(name), KMR_DOMXML_NIC_ALIAS "%u", position);
        xmlSetProp(kmr_xml_ensure_child(nic, "alias"), BAD_CAST "name",
                   BAD_CAST name);
    }
}

/* Makes the watchdog pause the guest, so that kemarid can apply the action from
 * kemari.conf. Actions that leave the guest running are kept. */
static void derive_watchdog(xmlNode *watchdog)
{
    if (!kmr_xml_prop_is(watchdog, "action", "none") &&
        !kmr_xml_prop_is(watchdog, "action", "inject-nmi")) {
        xmlSetProp(watchdog, BAD_CAST "action", BAD_CAST "pause");
    }
}

/*
 * Replaces Kemari's elements in <metadata> with a <kemari:pair> that identifies
 * this QEMU. A plain domain gets none.
 */
static void derive_metadata(xmlNode *root, const struct kmr_domxml_pair *pair)
{
    xmlNode *meta = kmr_xml_child(root, "metadata");
    xmlNode *next, *node;
    char generation[32];
    xmlNs *ns;

    for (node = meta ? meta->children : NULL; node; node = next) {
        next = node->next;
        if (kmr_xml_is_ns(node, KMR_DOMXML_NS, "pair") ||
            kmr_xml_is_ns(node, KMR_DOMXML_NS, "disks")) {
            kmr_xml_drop(node);
        }
    }
    if (pair->role == KMR_DOMXML_PLAIN) {
        if (meta && !meta->children) {
            kmr_xml_drop(meta);
        }
        return;
    }
    meta = kmr_xml_ensure_child(root, "metadata");
    node = xmlNewChild(meta, NULL, BAD_CAST "pair", NULL);
    ns = xmlNewNs(node, BAD_CAST KMR_DOMXML_NS, BAD_CAST "kemari");
    xmlSetNs(node, ns);
    snprintf(generation, sizeof(generation), "%llu",
             (unsigned long long)pair->generation);
    xmlSetProp(node, BAD_CAST "role", BAD_CAST role_text[pair->role]);
    xmlSetProp(node, BAD_CAST "instance", BAD_CAST pair->instance);
    if (pair->peer[0]) {
        xmlSetProp(node, BAD_CAST "peer", BAD_CAST pair->peer);
    }
    xmlSetProp(node, BAD_CAST "generation", BAD_CAST generation);
}

/* Beside its checkpoints, the engine has caches, held output and threads. */
#define ENGINE_KIB (1ull << 20)
#define UNLIMITED_KIB ((1ull << 53) - 1) /* as in libvirt */

/* Returns false if the element sets no limit. */
static bool shift_limit(xmlNode *limit, uint64_t from_kib, uint64_t to_kib)
{
    uint64_t kib = (kmr_domxml_size_bytes(limit) + 1023) / 1024;
    char text[32];

    if (kib == 0 || kib + to_kib >= UNLIMITED_KIB) {
        return false;
    }
    /* An operator may have lowered the limit of the running domain. */
    kib -= kib > from_kib ? from_kib : 0;
    snprintf(text, sizeof(text), "%llu", (unsigned long long)(kib + to_kib));
    xmlNodeSetContent(limit, BAD_CAST text);
    xmlSetProp(limit, BAD_CAST "unit", BAD_CAST "KiB");
    return true;
}

/*
 * The kernel kills a QEMU that exceeds a hard limit, which was chosen without
 * the engine in mind. A checkpoint can be as large as the guest's memory.
 * <kemari:pair> records the headroom, so that it is added only once.
 */
static void derive_memtune(xmlNode *root, const struct kmr_domxml *dom)
{
    static const char path[] =
        "metadata/*[local-name()='pair' and namespace-uri()='" KMR_DOMXML_NS
        "']";
    xmlNode *old =
        kmr_xml_find(xmlDocGetRootElement(kmr_domxml_doc(dom)), path);
    xmlNode *pair = kmr_xml_find(root, path);
    uint64_t to_kib =
        pair ? kmr_domxml_memory_bytes(dom) / 1024 + ENGINE_KIB : 0;
    xmlNode *memtune = kmr_xml_child(root, "memtune");
    char from[32], to[32];

    kmr_xml_prop(old, "headroom_kib", from, sizeof(from));
    snprintf(to, sizeof(to), "%llu", (unsigned long long)to_kib);
    for (xmlNode *n = memtune ? memtune->children : NULL; n; n = n->next) {
        if ((kmr_xml_is(n, "hard_limit") || kmr_xml_is(n, "swap_hard_limit")) &&
            shift_limit(n, strtoull(from, NULL, 10), to_kib) && pair) {
            xmlSetProp(pair, BAD_CAST "headroom_kib", BAD_CAST to);
        }
    }
}

/* These QEMU arguments are Kemari's, matched by a prefix of their value. Those
 * inherited from the VM's previous QEMU are replaced. */
#define MONITOR_ID "kemari"
#define DIRTY_RING "kvm-accel.dirty-ring-size="
#define ASYNC_TEARDOWN "async-teardown=on"
#define PIN_DISKS "migration.x-kemari-pin-disks="
#define FENCE_RBD "migration.x-kemari-fence-rbd=on"
#define KEEP_MEMORY "kemari-memory.keep-ms="
#define ITCO_REBOOT "ICH9-LPC.noreboot=off"
static const struct {
    const char *name, *value;
} kemari_args[] = {
    { "-incoming", "defer" },
    { "-chardev", "socket,id=" MONITOR_ID "," },
    { "-mon", "chardev=" MONITOR_ID "," },
    { "-global", PIN_DISKS },
    { "-global", FENCE_RBD },
    { "-global", KEEP_MEMORY },
    { "-run-with", ASYNC_TEARDOWN },
    { "-global", DIRTY_RING },
    { "-global", ITCO_REBOOT },
    { "-watchdog-action", "" },
};

static xmlNode *next_element(xmlNode *node)
{
    do {
        node = node->next;
    } while (node && node->type != XML_ELEMENT_NODE);
    return node;
}

/* Returns true if two adjacent <qemu:arg> elements are in kemari_args. */
static bool is_kemari_arg(const xmlNode *name, const xmlNode *value)
{
    char text[2][256];

    if (!kmr_xml_is_ns(name, KMR_DOMXML_QEMU_NS, "arg") ||
        !kmr_xml_prop(name, "value", text[0], sizeof(text[0])) || !value ||
        !kmr_xml_is_ns(value, KMR_DOMXML_QEMU_NS, "arg") ||
        !kmr_xml_prop(value, "value", text[1], sizeof(text[1]))) {
        return false;
    }
    for (size_t i = 0; i < sizeof(kemari_args) / sizeof(kemari_args[0]); i++) {
        if (strcmp(text[0], kemari_args[i].name) == 0 &&
            strncmp(text[1], kemari_args[i].value,
                    strlen(kemari_args[i].value)) == 0) {
            return true;
        }
    }
    return false;
}

static void add_arg(xmlNode *cmd, const char *value)
{
    xmlNode *arg = xmlNewChild(cmd, cmd->ns, BAD_CAST "arg", NULL);

    xmlSetProp(arg, BAD_CAST "value", BAD_CAST value);
}

static xmlNode *add_commandline(xmlNode *root)
{
    xmlNode *cmd = xmlNewChild(root, NULL, BAD_CAST "commandline", NULL);
    xmlNs *ns = xmlSearchNsByHref(root->doc, root, BAD_CAST KMR_DOMXML_QEMU_NS);

    if (!ns || !ns->prefix) {
        ns = xmlNewNs(cmd, BAD_CAST KMR_DOMXML_QEMU_NS, BAD_CAST "qemu");
    }
    xmlSetNs(cmd, ns);
    return cmd;
}

/*
 * Linux frees a process's memory before it reports the exit, and a takeover
 * waits for that report. With async-teardown, a helper process frees it later.
 *
 * The exit then no longer waits for Linux AIO, on which shared disks rely
 * (common/proc.h). The helper would also keep huge pages from the next QEMU.
 */
static bool wants_async_teardown(const struct kmr_domxml *dom,
                                 const struct kmr_domxml_pair *pair)
{
    return pair->replicated &&
           kmr_domxml_memory_bytes(dom) >= KMR_DOMXML_LARGE_BYTES &&
           !kmr_domxml_has_huge_pages(dom);
}

/*
 * libvirt counts <dirty-ring> as part of the guest's ABI, so a restore could
 * not add it, and a save could not remove it. An argument avoids that check,
 * and lets each node choose for itself. Without support in KVM, or in an older
 * build of the emulator, QEMU only warns and uses the bitmap.
 */
static void add_dirty_ring(xmlNode *root, xmlNode *cmd, uint32_t size)
{
    if (size != 0 && kmr_xml_prop_is(root, "type", "kvm") &&
        !kmr_xml_find(root, "features/kvm/dirty-ring")) {
        g_autofree char *value = g_strdup_printf(DIRTY_RING "%u", size);

        add_arg(cmd, "-global");
        add_arg(cmd, value);
    }
}

/*
 * The itco watchdog is built into q35, but libvirt 9.0 rejects its element, so
 * QEMU arguments replace it. Removes the element, and returns the action, or
 * NULL if the domain has no itco. The caller frees it.
 */
static char *take_itco_action(xmlNode *root)
{
    xmlNode *itco = kmr_xml_find(root, "devices/watchdog[@model='itco']");
    xmlNode *arg = kmr_xml_find(root, "*/*[@value='-watchdog-action']"
                                      "/following-sibling::*[1]");
    char action[32];
    /* The argument wins, because libvirt adds a default element again. */
    bool found = (arg && kmr_xml_prop(arg, "value", action, sizeof(action))) ||
                 (itco && kmr_xml_prop(itco, "action", action, sizeof(action)));

    if (itco) {
        kmr_xml_drop(itco);
    }
    return found ? g_strdup(action) : NULL;
}

/*
 * Removes Kemari's old arguments from <qemu:commandline>. Then, unless the
 * domain is plain, adds kemarid's own QMP monitor and a standby's -incoming.
 */
static void derive_arguments(xmlNode *root, const struct kmr_domxml_pair *pair,
                             const struct kmr_domxml *dom)
{
    char path[KMR_QMP_CLIENT_PATH_MAX], text[KMR_QMP_CLIENT_PATH_MAX + 64];
    xmlNode *cmd = NULL, *next, *node;
    g_autofree char *itco_action = take_itco_action(root);

    for (node = root->children; node; node = node->next) {
        if (kmr_xml_is_ns(node, KMR_DOMXML_QEMU_NS, "commandline")) {
            cmd = node;
        }
    }
    for (node = cmd ? cmd->children : NULL; node; node = next) {
        xmlNode *value = next_element(node);

        next = node->next;
        if (is_kemari_arg(node, value)) {
            next = value->next;
            kmr_xml_drop(value);
            kmr_xml_drop(node);
        }
    }
    /* A plain domain needs no arguments for libvirt's default action. */
    if (itco_action &&
        (pair->role != KMR_DOMXML_PLAIN || strcmp(itco_action, "reset") != 0)) {
        cmd = cmd ? cmd : add_commandline(root);
        add_arg(cmd, "-global");
        add_arg(cmd, ITCO_REBOOT);
        add_arg(cmd, "-watchdog-action");
        add_arg(cmd, itco_action);
    }
    if (pair->role == KMR_DOMXML_PLAIN) {
        if (cmd && !cmd->children) {
            kmr_xml_drop(cmd);
        }
        return;
    }
    if (!cmd) {
        cmd = add_commandline(root);
    }
    kmr_qmp_client_path(pair->instance, path, sizeof(path));
    snprintf(text, sizeof(text),
             "socket,id=" MONITOR_ID ",path=%s,server=on,wait=off", path);
    add_arg(cmd, "-chardev");
    add_arg(cmd, text);
    add_arg(cmd, "-mon");
    add_arg(cmd, "chardev=" MONITOR_ID ",mode=control");
    /* Forbid switching images: the next boot uses those in the original XML. */
    add_arg(cmd, "-global");
    add_arg(cmd, PIN_DISKS "on");
    /* An emulator that cannot fence rejects this option, as it must (R6). */
    if (kmr_xml_find(root, "devices/disk[not(readonly or @device='cdrom')]"
                           "/source[@protocol='rbd']")) {
        add_arg(cmd, "-global");
        add_arg(cmd, FENCE_RBD);
    }
    /* An emulator that does not know this option only warns. */
    if (pair->kept_memory_ms != 0) {
        snprintf(text, sizeof(text), KEEP_MEMORY "%u", pair->kept_memory_ms);
        add_arg(cmd, "-global");
        add_arg(cmd, text);
    }
    if (wants_async_teardown(dom, pair)) {
        add_arg(cmd, "-run-with");
        add_arg(cmd, ASYNC_TEARDOWN);
    }
    add_dirty_ring(root, cmd, pair->dirty_ring_size);
    if (pair->role == KMR_DOMXML_STANDBY) {
        add_arg(cmd, "-incoming");
        add_arg(cmd, "defer");
    }
}

/*
 * Removes the id and the security labels of a running domain. Once libvirt has
 * selected a firmware, the criteria go too: each node must use that <loader>,
 * and libvirt 9.0 rejects both together, even in its own live XML.
 */
static void strip_runtime(xmlNode *root)
{
    kmr_xml_drop_all(root, "@id | seclabel[@type='dynamic']");
    kmr_xml_drop_all(kmr_xml_find(root, "os[normalize-space(loader)]"),
                     "@firmware | firmware");
}

int kmr_domxml_derive(const struct kmr_domxml *dom, const char *emulator,
                      const struct kmr_domxml_pair *pair, char **ret_text)
{
    xmlDoc *doc = xmlCopyDoc(kmr_domxml_doc(dom), 1);
    xmlNode *root = doc ? xmlDocGetRootElement(doc) : NULL;
    xmlNode *devices;
    unsigned nics = 0;
    char *text;

    if (!root) {
        xmlFreeDoc(doc);
        return -ENOMEM;
    }
    strip_runtime(root);
    if (pair->role == KMR_DOMXML_PRIMARY) {
        kmr_domxml_tpm_add_image(root, NULL, pair->replicated);
    }
    set_text(root, "uuid", kmr_domxml_uuid(dom));
    set_text(root, "on_poweroff", "destroy");
    set_text(root, "on_reboot", "restart");
    /* kemarid applies the action from kemari.conf to a crashed guest. */
    set_text(root, "on_crash", "preserve");
    devices = kmr_xml_ensure_child(root, "devices");
    if (emulator) {
        set_text(devices, "emulator", emulator);
    }
    for (xmlNode *n = devices->children, *next; n; n = next) {
        next = n->next;
        kmr_domxml_backends_derive(n, pair->replicated);
        if (kmr_xml_is(n, "disk")) {
            derive_disk(n, pair);
        } else if (kmr_xml_is(n, "interface")) {
            derive_nic(n, nics++, pair->role);
        } else if (kmr_xml_is(n, "watchdog")) {
            derive_watchdog(n);
        }
    }
    derive_metadata(root, pair);
    derive_memtune(root, dom);
    derive_arguments(root, pair, dom);
    kmr_domxml_tpm_derive(root);
    if (pair->role == KMR_DOMXML_PLAIN) {
        kmr_domxml_roms_set_sizes(root, NULL);
    }

    text = kmr_xml_dump(doc, "UTF-8");
    xmlFreeDoc(doc);
    if (text && strlen(text) > KMR_DOMXML_TEXT_MAX) {
        free(text);
        return -E2BIG;
    }
    *ret_text = text;
    return text ? 0 : -ENOMEM;
}
