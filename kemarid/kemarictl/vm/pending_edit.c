/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Tracks the edits that wait for a boot. See pending_edit.h. */
#include "kemarictl/vm/pending_edit.h"

#include <string.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/scratch.h"

#define ATTRIBUTE "kemari-booted"
#define DIGEST_LENGTH 16
#define NAMES_MAX 8u

/* Each device is a part. The guest does not see the excepted elements. */
#define PARTS                                                       \
    "(*[not(self::devices or self::metadata or self::title or "     \
    "self::description or self::on_poweroff or self::on_reboot or " \
    "self::on_crash)] | devices/*)"

/* Returns the XML of each part of a domain, without its layout. */
static GPtrArray *list_parts(const char *xml)
{
    KMR_CTL_SCRATCH_SCOPE;
    GPtrArray *parts = g_ptr_array_new_with_free_func(g_free);
    const struct kmr_ctl_domain *domain = kmr_ctl_domain_try(xml);
    xmlNode *root = domain ? domain->root : NULL;

    kmr_xml_drop_all(root, "//text()[not(normalize-space())] | //comment()");
    KMR_XML_EACH(part, root, PARTS) {
        xmlBuffer *buffer = xmlBufferCreate();

        xmlNodeDump(buffer, part->doc, part, 0, 0);
        g_ptr_array_add(parts,
                        g_strdup((const char *)xmlBufferContent(buffer)));
        xmlBufferFree(buffer);
    }
    return parts;
}

static char *digest_of(const GPtrArray *parts)
{
    g_autoptr(GChecksum) sum = g_checksum_new(G_CHECKSUM_SHA256);

    for (unsigned i = 0; i < parts->len; i++) {
        g_checksum_update(sum, parts->pdata[i], -1);
    }
    return g_strndup(g_checksum_get_string(sum), DIGEST_LENGTH);
}

/*
 * Appends the element name of each of the `parts` that `others` lacks to
 * `words`, which begins with a digest. It has each name once, and at most
 * NAMES_MAX of them.
 */
static void add_names(GString *words, const GPtrArray *parts, GPtrArray *others)
{
    for (unsigned i = 0; i < parts->len; i++) {
        const char *part = parts->pdata[i];
        g_autofree char *name = g_strndup(part + 1, strcspn(part + 1, " />"));
        g_auto(GStrv) known = g_strsplit(words->str, " ", -1);

        if (g_ptr_array_find_with_equal_func(others, part, g_str_equal, NULL) ||
            g_strv_contains((const char *const *)known, name) ||
            g_strv_length(known) > NAMES_MAX) {
            continue;
        }
        g_string_append_printf(words, " %s", name);
    }
}

kmr_err kmr_ctl_pending_edit_note(xmlNode *config, const char *vm,
                                  const char *old_xml, const char *new_xml,
                                  bool *ret_pending)
{
    g_autoptr(GPtrArray) old = list_parts(old_xml), new = list_parts(new_xml);
    g_autofree char *before = digest_of(old), *after = digest_of(new);
    const char *noted = kmr_ctl_vm_resource_note(config, vm, ATTRIBUTE);
    /*
     * An earlier note has the digest of what the guest has booted. If that is
     * `old_xml`, all earlier edits were taken back, and their names are
     * dropped.
     */
    g_autoptr(GString) value = g_string_new(
        *noted && !g_str_has_prefix(noted, before) ? noted : before);

    *ret_pending = !g_str_has_prefix(value->str, after);
    if (strcmp(before, after) == 0) {
        return 0;
    }
    add_names(value, new, old);
    add_names(value, old, new);
    return kmr_ctl_vm_resource_set_note(config, vm, ATTRIBUTE, value->str);
}

char *kmr_ctl_pending_edit_find(const xmlNode *config, const char *vm)
{
    const char *noted = kmr_ctl_vm_resource_note(config, vm, ATTRIBUTE);
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        *noted ? kmr_ctl_definition_of_primitive(
                     kmr_ctl_vm_resource_primitive(config, vm))
               : NULL;

    if (!definition) {
        return NULL;
    }
    g_autoptr(GPtrArray) parts = list_parts(definition->xml);
    g_autofree char *digest = digest_of(parts);
    g_auto(GStrv) words = g_strsplit(noted, " ", -1);

    if (strcmp(words[0], digest) == 0) {
        return NULL;
    }
    /* If no part is new or gone, only their order differs. */
    return words[1] ? g_strjoinv(", ", words + 1)
                    : g_strdup("the order of the devices");
}

void kmr_ctl_pending_edit_clear(struct kmr_ctl_cluster *cluster, const char *vm)
{
    if (*kmr_ctl_vm_resource_note(cluster->config, vm, ATTRIBUTE)) {
        QUIETLY(KMR_CTL_CLUSTER_CHANGE(cluster, kmr_ctl_vm_resource_set_note,
                                       vm, ATTRIBUTE, NULL));
    }
}
