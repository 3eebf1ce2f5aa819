/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The task "redefined" (task.h), with which kemarid finds the guests on this
 * node that no longer match their definitions (daemon/definition_watch.h).
 *
 * kemarictl notes each edit that waits for a boot (pending_edit.h), so any
 * other difference came from outside. libvirt completes and rewrites the live
 * XML, so only the disks, NICs, vCPUs and memory size are compared.
 */
#include "hypervisor/live_domain.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/vm/cluster.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/definition_file.h"
#include "kemarictl/vm/pending_edit.h"
#include "kemarictl/vm/task.h"
#include "kemarictl/vm/unfinished.h"
#include "kemarictl/vm/vm_resource.h"
#include "storage/imagewatch.h"

#define MIB (UINT64_C(1) << 20)

KMR_INFO_LIST_FUNCTIONS(kmr_info_redefined_disk)

/* The request sets `name` and `instance`, and the reply adds the rest. */
#define GUEST(X, OPTIONAL)                                            \
    X(name, TEXT)                                                     \
    X(instance, TEXT)  /* the UUID of its QEMU */                     \
    X(redefined, BOOL) /* The definition has changed from outside. */ \
    X(redefined_disks, LIST(redefined_disk)) /* Their images differ. */
KMR_INFO_TYPE(guest, GUEST);

/* The reply has only the guests that differ. */
#define GUESTS(X, OPTIONAL) X(vms, LIST(guest))
KMR_CTL_TASK(redefined, GUESTS, GUESTS, .name = "redefined",
             .since = KMR_CTL_SINCE_0_4);

/* Returns the running domain, or NULL. This does not wait for libvirtd. */
static const struct kmr_ctl_domain *read_live(const char *vm)
{
    g_autofree char *path = kmr_live_domain_status_file(vm);
    g_autoptr(xmlDoc) doc = kmr_xml_read_file(path);
    xmlNode *domain = kmr_xml_child(xmlDocGetRootElement(doc), "domain");
    g_autofree char *xml = NULL;

    if (!domain) {
        return NULL;
    }
    xmlFreeNode(xmlDocSetRootElement(doc, xmlCopyNode(domain, true)));
    xml = kmr_xml_dump(doc, "UTF-8");
    return kmr_ctl_domain_try(xml);
}

/* Returns false only if the two disks are known to have different images. */
static bool is_same_image(const struct kmr_ctl_disk *live,
                          const struct kmr_ctl_disk *defined)
{
    uint64_t id;

    /*
     * Two kinds of source cannot be compared: libvirt replaces a pool's volume
     * by its path, and kemarid appends "@INSTANCE" to a reserved NBD export.
     */
    if (defined->kind == KMR_CTL_DISK_OTHER ||
        kmr_xml_find(live->element, "source[contains(@name, '@')]") ||
        kmr_ctl_disk_uses(&(struct kmr_ctl_disk){ .identity = live->identity },
                          defined)) {
        return true;
    }
    /* `move-disk` begins with a link from the new path to the old image. */
    id = live->path && defined->path ? kmr_imagewatch_stat(live->path).id : 0;
    return id != 0 && id == kmr_imagewatch_stat(defined->path).id;
}

static const char *source_of(const struct kmr_ctl_disk *disk)
{
    if (!disk || !disk->identity[0]) {
        return "";
    }
    return disk->path ? disk->path : disk->identity[0];
}

/* `with_missing` also lists the disks that `defined` lacks. */
static struct kmr_info_redefined_disk **compare_disks(
    const struct kmr_ctl_domain *live, const struct kmr_ctl_domain *defined,
    bool with_missing)
{
    struct kmr_info_redefined_disk **disks = NULL;

    KMR_CTL_EACH_WRITABLE(disk, live) {
        const struct kmr_ctl_disk *other =
            kmr_ctl_domain_disk(defined, disk->target);
        struct kmr_info_redefined_disk entry = {
            .disk = disk->target,
            .current = source_of(disk),
            .defined = kmr_ctl_text("%s", source_of(other)),
        };

        if (!disk->is_tpm &&
            (other ? !is_same_image(disk, other) : with_missing)) {
            KMR_CTL_APPEND_COPY(disks, entry);
        }
    }
    return disks;
}

/* A disk that is read-only in only one of the two is not the same disk. */
static bool lacks_disk(const struct kmr_ctl_domain *domain,
                       const struct kmr_ctl_domain *other)
{
    KMR_CTL_EACH_DISK(disk, other) {
        auto own = kmr_ctl_domain_disk(domain, disk->target);

        if (!disk->is_tpm && (!own || own->writable != disk->writable)) {
            return true;
        }
    }
    return false;
}

static bool lacks_nic(const struct kmr_ctl_domain *live,
                      const struct kmr_ctl_domain *defined)
{
    for (char **mac = defined->macs; *mac; mac++) {
        if (!g_strv_contains((const char *const *)live->macs, *mac)) {
            return true;
        }
    }
    return false;
}

static bool differs_otherwise(const struct kmr_ctl_domain *live,
                              const struct kmr_ctl_domain *defined)
{
    /* libvirt rounds the size up, and sums up any cells and modules. */
    bool other_memory =
        !kmr_xml_find(defined->root, "cpu/numa | devices/memory") &&
        (live->memory_bytes + MIB - 1) / MIB !=
            (defined->memory_bytes + MIB - 1) / MIB;

    return other_memory || live->vcpus != defined->vcpus ||
           lacks_disk(live, defined) || lacks_disk(defined, live) ||
           lacks_nic(live, defined) ||
           kmr_info_count(kmr_ctl_xml_all(live->root, "devices/interface")) !=
               kmr_info_count(
                   kmr_ctl_xml_all(defined->root, "devices/interface"));
}

/* Sets the findings of `guest`, unless its definition cannot be read now. */
static void compare(const xmlNode *config, const struct kmr_ctl_domain *live,
                    struct kmr_info_guest *guest)
{
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(
        kmr_ctl_vm_resource_primitive(config, guest->name));
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    g_autofree char *pending = kmr_ctl_pending_edit_find(config, guest->name);

    /* An operation changes the guest and its definition one after the other. */
    if (kmr_ctl_unfinished_kind_of(config, guest->name) != 0) {
        return;
    }
    /* The resource's `config` file may be on storage that hangs. */
    if (resource.config[0] &&
        !kmr_ctl_definition_file_responds(resource.config)) {
        return;
    }
    if (QUIETLY(kmr_ctl_definition_get(config, guest->name, &definition)) !=
            0 ||
        !definition->domain) {
        return;
    }
    /* A resource's own file is there to be edited by hand. */
    if (!pending && !definition->file) {
        guest->redefined_disks = compare_disks(live, definition->domain, true);
        guest->redefined = guest->redefined_disks ||
                           differs_otherwise(live, definition->domain);
    } else if (definition->storage == KMR_CTL_STORAGE_REPLICATED) {
        /* Even on purpose, another image in a replica's place does not boot. */
        guest->redefined_disks = compare_disks(live, definition->domain, false);
    }
}

static kmr_err redefined_run(const struct redefined_request *request,
                             struct redefined_reply *reply)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    KMR_INFO_EACH(asked, request->vms) {
        struct kmr_info_guest guest = { .name = asked->name,
                                        .instance = asked->instance };
        const struct kmr_ctl_domain *live = read_live(guest.name);

        if (live) {
            compare(cluster.config, live, &guest);
        }
        if (guest.redefined || guest.redefined_disks) {
            KMR_CTL_APPEND_COPY(reply->vms, guest);
        }
    }
    return 0;
}
