/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Applies the options of `kemarictl edit` to a domain's XML. --memory and
 * --vcpus also change the elements that must agree with the new size.
 */
#include "kemarictl/define/edit_options.h"

#include <errno.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/size.h"
#include "kemarictl/vm/on_poweroff.h"

#define VCPUS_MAX 4096u
#define HUGE_PAGE_BYTES (2u << 20) /* the default size on x86 */
#define CELL "cpu/numa/cell"

const struct kmr_ctl_option kmr_ctl_edit_options[] = {
    { "--memory", "SIZE", "Set the memory, such as 512M or 2G", false },
    { "--vcpus", "COUNT", "Set the number of vCPUs", false },
    { "--on-poweroff", "ACTION",
      "After its own shutdown: restart, or destroy (stay off)", false },
    { "--force", NULL, "Accept an implausibly small memory size", false },
    { 0 },
};

bool kmr_ctl_edit_options_given(const struct kmr_ctl_args *args)
{
    for (const struct kmr_ctl_option *o = kmr_ctl_edit_options; o->name; o++) {
        /* The only flag, --force, changes nothing by itself. */
        if (o->value && kmr_ctl_command_value(args, o->name)) {
            return true;
        }
    }
    return false;
}

static kmr_err refuse(const char *option, const char *obstacle)
{
    return kmr_ctl_fail(-ENOTSUP,
                        "the domain has %s, which %s does not adjust; run "
                        "the command without options, to use an editor",
                        obstacle, option);
}

/* Sets an attribute of the optional `node`, or its content for NULL. */
static void set_number(xmlNode *node, const char *attribute, uint64_t number)
{
    const char *text = kmr_ctl_text("%" G_GUINT64_FORMAT, number);

    if (node && attribute) {
        kmr_xml_set(node, attribute, text);
    } else if (node) {
        xmlNodeSetContent(node, BAD_CAST text);
    }
}

static void set_size(xmlNode *node, const char *attribute, uint64_t bytes)
{
    if (node) {
        set_number(node, attribute, bytes / 1024);
        kmr_xml_set(node, "unit", "KiB");
    }
}

/* ---- The memory ---- */

/* Returns the size of the guest's huge pages, or 1 without any. */
static uint64_t page_bytes(const xmlNode *root)
{
    xmlNode *page = kmr_xml_find(root, "memoryBacking/hugepages/page");
    g_autofree char *size = kmr_xml_text(kmr_xml_find(page, "@size"));
    xmlNode *copy;
    uint64_t bytes;

    if (!size) {
        return kmr_xml_find(root, "memoryBacking/hugepages") ? HUGE_PAGE_BYTES
                                                             : 1;
    }
    /*
     * The parser of sizes reads an element's content, so a copy gets that. The
     * mode 2 copies the attributes, which include the unit.
     */
    copy = xmlCopyNode(page, 2);
    xmlNodeAddContent(copy, BAD_CAST size);
    bytes = kmr_domxml_size_bytes(copy);
    xmlFreeNode(copy);
    return MAX(bytes, 1);
}

static bool is_below(const xmlNode *root, const char *path, uint64_t bytes)
{
    const xmlNode *limit = kmr_xml_find(root, path);
    uint64_t limit_bytes = limit ? kmr_domxml_size_bytes(limit) : 0;

    return limit_bytes != 0 && limit_bytes < bytes;
}

static kmr_err check_resizable(const xmlNode *root, uint64_t bytes)
{
    if (kmr_xml_find(root, CELL "[2]")) {
        return refuse("--memory", "several NUMA cells");
    }
    if (kmr_xml_find(root, "devices/memory")) {
        return refuse("--memory", "a <memory> device");
    }
    if (is_below(root, "maxMemory", bytes)) {
        return refuse("--memory", "a smaller <maxMemory>");
    }
    /* The kernel would kill QEMU when the guest uses its new memory. */
    if (is_below(root, "memtune/hard_limit", bytes + 1) ||
        is_below(root, "memtune/swap_hard_limit", bytes + 1)) {
        return refuse("--memory", "a hard limit in <memtune> that is too low");
    }
    return 0;
}

static kmr_err set_memory(xmlNode *root, const char *text)
{
    uint64_t bytes = kmr_ctl_size_parse(text), page = page_bytes(root);

    if (bytes == 0) {
        return kmr_ctl_fail(-EINVAL,
                            "--memory must be a whole number with M, G or "
                            "T, such as 1536M or 2G");
    }
    if (bytes % page != 0) {
        return kmr_ctl_fail(-EINVAL,
                            "--memory must be a multiple of the guest's "
                            "huge pages, %" G_GUINT64_FORMAT "M",
                            page >> 20);
    }
    TRY(check_resizable(root, bytes));
    set_size(kmr_xml_ensure_child(root, "memory"), NULL, bytes);
    /* Otherwise the balloon would take the new memory away again. */
    set_size(kmr_xml_child(root, "currentMemory"), NULL, bytes);
    set_size(kmr_xml_find(root, CELL), "memory", bytes);
    return 0;
}

/* ---- The vCPUs ---- */

/* Returns a count of the <topology>, which is 1 if it is absent. */
static uint64_t factor(const xmlNode *topology, const char *attribute)
{
    const char *text = kmr_ctl_xml_str(topology, "@%s", attribute);

    return CLAMP(g_ascii_strtoull(text, NULL, 10), 1, VCPUS_MAX);
}

/*
 * Changes the cores, and never adds a socket: Windows ignores those beyond its
 * license. Returns false if `count` leaves a core incomplete.
 */
static bool fit_topology(xmlNode *topology, uint64_t count)
{
    uint64_t sockets = factor(topology, "sockets");
    uint64_t others = factor(topology, "dies") * factor(topology, "clusters") *
                      factor(topology, "threads");

    if (count % others != 0) {
        return false;
    }
    while (count / others % sockets != 0) {
        sockets--;
    }
    set_number(topology, "sockets", sockets);
    set_number(topology, "cores", count / others / sockets);
    return true;
}

static kmr_err set_vcpus(xmlNode *root, const char *text)
{
    xmlNode *cell = kmr_xml_find(root, CELL);
    guint64 count;

    if (!g_ascii_string_to_unsigned(text, 10, 1, VCPUS_MAX, &count, NULL)) {
        return kmr_ctl_fail(-EINVAL, "--vcpus must be a number from 1 to %u",
                            VCPUS_MAX);
    }
    if (kmr_xml_find(root, CELL "[2]")) {
        return refuse("--vcpus", "several NUMA cells");
    }
    /* A new vCPU would lack its pinning, and an old one leave it dangling. */
    if (kmr_xml_find(root, "vcpus | cputune/*[@vcpu or @vcpus]")) {
        return refuse("--vcpus", "settings for single vCPUs");
    }
    if (!fit_topology(kmr_xml_find(root, "cpu/topology"), count)) {
        return refuse(
            "--vcpus",
            "a <topology> whose threads or dies do not divide that count");
    }
    set_number(kmr_xml_ensure_child(root, "vcpu"), NULL, count);
    kmr_xml_drop_all(root, "vcpu/@current");
    if (cell) {
        kmr_xml_set(cell, "cpus", kmr_ctl_text("0-%u", (unsigned)count - 1));
    }
    return 0;
}

kmr_err kmr_ctl_edit_options_apply(const struct kmr_ctl_args *args,
                                   const char *xml, char **ret_xml)
{
    const char *memory = kmr_ctl_command_value(args, "--memory");
    const char *vcpus = kmr_ctl_command_value(args, "--vcpus");
    const char *action = kmr_ctl_command_value(args, "--on-poweroff");
    struct kmr_ctl_domain *domain = kmr_ctl_domain_try(xml);

    if (!domain) {
        return refuse("an option", "invalid XML");
    }
    if (memory) {
        TRY(set_memory(domain->root, memory));
    }
    if (vcpus) {
        TRY(set_vcpus(domain->root, vcpus));
    }
    if (action && !kmr_ctl_on_poweroff_set(domain->root, action)) {
        return kmr_ctl_fail(-EINVAL,
                            "--on-poweroff must be restart or destroy");
    }
    *ret_xml = kmr_edit_serialize(domain->root->doc);
    return *ret_xml ? 0 : kmr_ctl_fail(-ENOMEM, "out of memory");
}
