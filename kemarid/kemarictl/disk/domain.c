/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses a domain's XML into a value. See domain.h. */
#include "kemarictl/disk/domain.h"

#include <netinet/ether.h>
#include <string.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"

#define NVRAM_DEFAULT "/var/lib/libvirt/qemu/nvram/%s_VARS.fd"
#define POOL_FILE "/run/libvirt/storage/%s.xml"

static thread_local int error_line;

/* libvirt accepts capitals, and groups of one digit. */
static char **read_macs(const xmlNode *root)
{
    g_autoptr(GStrvBuilder) macs = g_strv_builder_new();

    KMR_XML_EACH(mac, root, "devices/interface/mac") {
        struct ether_addr address;
        const uint8_t *b = address.ether_addr_octet;

        if (ether_aton_r(kmr_ctl_xml_str(mac, "@address"), &address)) {
            g_strv_builder_add(macs,
                               kmr_ctl_text("%02x:%02x:%02x:%02x:%02x:%02x",
                                            b[0], b[1], b[2], b[3], b[4],
                                            b[5]));
        }
    }
    return g_strv_builder_end(macs);
}

/* The path is the text of <nvram>, or its <source>, or libvirt's default. */
static char *read_nvram(const xmlNode *root, const char *name)
{
    const char *path = kmr_ctl_xml_str(root, "os/nvram");

    if (path[0] != '/') {
        path = kmr_ctl_xml_str(root, "os/nvram/source/@*[name()='file' or "
                                     "name()='dev']");
    }
    if (path[0] == '/') {
        return g_strdup(path);
    }
    if (kmr_xml_find(root,
                     "os[nvram or @firmware='efi' or loader/@type='pflash']")) {
        return g_strdup_printf(NVRAM_DEFAULT, name);
    }
    return NULL;
}

static void read_disks(struct kmr_ctl_domain *domain)
{
    struct kmr_ctl_disk **link = &domain->disks;

    *link = NULL;
    KMR_XML_EACH(element, domain->root, "devices/disk") {
        *link = kmr_ctl_disk_new(element);
        g_ptr_array_add(domain->owned_disks, *link);
        link = &(*link)->next;
    }
    domain->tpm_image = kmr_ctl_domain_disk(domain, KMR_DOMXML_TPM_TARGET);
    kmr_ctl_domain_set_replicated(domain, domain->replicated);
}

static void read_fields(struct kmr_ctl_domain *domain)
{
    KMR_CTL_SCRATCH_SCOPE;
    xmlNode *root = xmlDocGetRootElement(kmr_domxml_doc(domain->dom));

    domain->root = root;
    domain->vm = kmr_domxml_name(domain->dom);
    domain->name = kmr_domxml_domain_name(domain->dom);
    domain->uuid = kmr_domxml_uuid(domain->dom);
    domain->emulator = kmr_domxml_emulator(domain->dom);
    domain->memory_bytes = kmr_domxml_memory_bytes(domain->dom);
    domain->vcpus = kmr_domxml_vcpus(domain->dom);
    domain->macs = read_macs(root);
    domain->nvram = read_nvram(root, domain->name);
    domain->genid = kmr_xml_child(root, "genid")
                        ? g_strdup(kmr_ctl_xml_str(root, "genid"))
                        : NULL;
    domain->has_tpm = kmr_domxml_tpm(root);
    read_disks(domain);
}

static void free_fields(struct kmr_ctl_domain *domain)
{
    g_strfreev(domain->macs);
    g_free(domain->nvram);
    g_free(domain->genid);
}

static void destroy(void *block)
{
    struct kmr_ctl_domain *domain = block;

    free_fields(domain);
    g_ptr_array_unref(domain->owned_disks);
    kmr_domxml_free(domain->dom);
}

/* Takes over `dom`. */
static struct kmr_ctl_domain *wrap(struct kmr_domxml *dom)
{
    struct kmr_ctl_domain *domain = g_atomic_rc_box_new0(struct kmr_ctl_domain);

    domain->dom = dom;
    domain->owned_disks =
        g_ptr_array_new_with_free_func((GDestroyNotify)kmr_ctl_disk_free);
    read_fields(domain);
    return kmr_ctl_keep(domain, (GDestroyNotify)kmr_ctl_domain_unref);
}

static kmr_err pass_on(int err, const struct kmr_domxml_error *error)
{
    if (!err) {
        return 0;
    }
    error_line = error->line;
    return kmr_ctl_fail(err, "%s",
                        error->text[0] ? error->text : strerror(-err));
}

int kmr_ctl_domain_error_line(void)
{
    return error_line;
}

kmr_err kmr_ctl_domain_parse_bytes(const char *xml, size_t len,
                                   const char *source,
                                   struct kmr_ctl_domain **ret_domain)
{
    struct kmr_domxml_error error = {};
    struct kmr_domxml *dom = NULL;

    TRY(pass_on(kmr_domxml_read_text(xml, len, source, &dom, &error), &error));
    *ret_domain = wrap(dom);
    return 0;
}

kmr_err kmr_ctl_domain_parse(const char *xml, const char *source,
                             struct kmr_ctl_domain **ret_domain)
{
    return kmr_ctl_domain_parse_bytes(xml, strlen(xml), source, ret_domain);
}

kmr_err kmr_ctl_domain_read_file(const char *path,
                                 struct kmr_ctl_domain **ret_domain)
{
    struct kmr_domxml_error error = {};
    struct kmr_domxml *dom = NULL;

    TRY(pass_on(kmr_domxml_read_file(path, &dom, &error), &error));
    *ret_domain = wrap(dom);
    return 0;
}

kmr_err kmr_ctl_domain_check_limits(const struct kmr_ctl_domain *domain)
{
    struct kmr_domxml_error error = {};

    return pass_on(kmr_domxml_check_limits(domain->dom, &error), &error);
}

struct kmr_ctl_domain *kmr_ctl_domain_try(const char *xml)
{
    struct kmr_ctl_domain *domain = NULL;

    if (xml) {
        QUIETLY(kmr_ctl_domain_parse(xml, "", &domain));
    }
    return domain;
}

char *kmr_ctl_domain_vm_in(const char *xml, size_t len)
{
    struct kmr_domxml_error error = {};
    struct kmr_domxml *dom = NULL;

    kmr_domxml_read_text(xml, len, "", &dom, &error);
    char *vm = dom ? g_strdup(kmr_domxml_name(dom)) : NULL;

    kmr_domxml_free(dom);
    return vm;
}

static void resolve_volume(xmlNode *source)
{
    g_autoptr(xmlDoc) pool = kmr_xml_read_file(
        kmr_ctl_text(POOL_FILE, kmr_ctl_xml_str(source, "@pool")));
    const char *directory =
        kmr_ctl_xml_str(xmlDocGetRootElement(pool), "pool/target/path");

    if (*directory) {
        kmr_xml_set(source, "file",
                    kmr_ctl_text("%s/%s", directory,
                                 kmr_ctl_xml_str(source, "@volume")));
    }
}

struct kmr_ctl_domain *kmr_ctl_domain_try_foreign(const char *xml)
{
    g_autoptr(xmlDoc) doc = xml ? kmr_xml_parse(xml, strlen(xml)) : NULL;
    xmlNode *root = xmlDocGetRootElement(doc);

    if (!root) {
        return NULL;
    }
    KMR_XML_EACH(
        node, root,
        "*[not(self::name or self::uuid or self::os or self::devices)] | "
        "devices/*[not(self::disk or self::interface)]") {
        kmr_xml_drop(node);
    }
    KMR_XML_EACH(source, root, "//source[@volume]") {
        resolve_volume(source);
    }
    kmr_xml_set(root, "type", "kvm"); /* The parser requires these two. */
    xmlNewChild(root, NULL, BAD_CAST "memory", BAD_CAST "1");
    return kmr_ctl_domain_try(kmr_ctl_keep(kmr_xml_dump(doc, "UTF-8"), g_free));
}

struct kmr_ctl_domain *kmr_ctl_domain_copy(const struct kmr_ctl_domain *domain)
{
    struct kmr_ctl_domain *copy = wrap(kmr_domxml_copy(domain->dom));

    kmr_ctl_domain_set_replicated(copy, domain->replicated);
    return copy;
}

struct kmr_ctl_domain *kmr_ctl_domain_ref(struct kmr_ctl_domain *domain)
{
    return domain ? g_atomic_rc_box_acquire(domain) : NULL;
}

void kmr_ctl_domain_unref(struct kmr_ctl_domain *domain)
{
    if (domain) {
        g_atomic_rc_box_release_full(domain, destroy);
    }
}

const char *kmr_ctl_domain_dump(const struct kmr_ctl_domain *domain)
{
    const char *text =
        kmr_ctl_keep(kmr_xml_dump(domain->root->doc, "UTF-8"), g_free);

    /* The declaration is the first line. */
    return strchr(text, '\n') + 1;
}

struct kmr_ctl_disk *kmr_ctl_domain_disk(const struct kmr_ctl_domain *domain,
                                         const char *target)
{
    KMR_CTL_EACH_DISK(disk, domain) {
        if (strcmp(disk->target, target) == 0) {
            return disk;
        }
    }
    return NULL;
}

struct kmr_ctl_disk *kmr_ctl_domain_writable(struct kmr_ctl_disk *disk)
{
    while (disk && !disk->writable) {
        disk = disk->next;
    }
    return disk;
}

void kmr_ctl_domain_set_replicated(struct kmr_ctl_domain *domain,
                                   bool replicated)
{
    domain->replicated = replicated;
    KMR_CTL_EACH_DISK(disk, domain) {
        disk->replicated = replicated && disk->writable;
    }
}

kmr_err kmr_ctl_domain_refresh(struct kmr_ctl_domain *domain)
{
    struct kmr_domxml_error error = {};

    TRY(pass_on(kmr_domxml_refresh(domain->dom, &error), &error));
    free_fields(domain);
    read_fields(domain);
    return 0;
}
