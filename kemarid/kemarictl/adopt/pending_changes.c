/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares a domain's live XML with that of its next boot. */
#include "kemarictl/adopt/pending_changes.h"

#include <errno.h>
#include <stdio.h>

#include <glib.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/util/program.h"

#define TIMEOUT_MS 60000u

/* libvirt fills these in at each start. The adoption keeps the TPM's image. */
static const char ignored[] =
    "//text()[not(normalize-space())] | resource | cpu/@check | "
    "//seclabel[@type='dynamic'] | //backingStore | //target/@tray | "
    "//interface/source[@network]/@*[name()='portid' or name()='bridge'] | "
    "//graphics[@autoport='yes']/@port | //graphics/@listen | "
    "//disk[target/@dev='" KMR_DOMXML_TPM_TARGET "']";

/* Adds a line to `list` for each device and each other part of the domain. */
static int list_parts(const char *vm, const char *option, bool *host_model,
                      GPtrArray *list, char **ret_error)
{
    g_autofree char *xml = NULL;
    xmlNode *root, *part;
    xmlDoc *doc;
    int err =
        kmr_ctl_program_virsh(KMR_ARGV("dumpxml", "--migratable", vm, option),
                              NULL, TIMEOUT_MS, &xml, ret_error);

    if (err) {
        return err;
    }
    doc = kmr_xml_parse(xml, strlen(xml));
    root = xmlDocGetRootElement(doc);
    kmr_xml_drop_all(root, ignored);
    /* libvirt replaces this CPU by the host's model at each start. */
    *host_model |= kmr_xml_find(root, "cpu[@mode='host-model']") != NULL;
    if (*host_model) {
        kmr_xml_drop_all(root, "cpu/@* | cpu/model | cpu/vendor | cpu/feature");
    }
    kmr_xml_drop_all(root, "//@passwd | //cookies");
    while ((part = kmr_xml_find(root, "*[not(self::devices)] | devices/*"))) {
        xmlBuffer *buffer = xmlBufferCreate();

        xmlNodeDump(buffer, doc, part, 0, 0);
        g_ptr_array_add(list, g_strdup((const char *)xmlBufferContent(buffer)));
        xmlBufferFree(buffer);
        kmr_xml_drop(part);
    }
    xmlFreeDoc(doc);
    return 0;
}

static void add_missing(GString *text, char sign, const GPtrArray *list,
                        GPtrArray *other)
{
    for (unsigned i = 0; i < list->len; i++) {
        const char *part = list->pdata[i];

        if (!g_ptr_array_find_with_equal_func(other, part, g_str_equal, NULL)) {
            g_string_append_printf(text, "  %c %s\n", sign, part);
        }
    }
}

int kmr_ctl_pending_changes_check(const struct kmr_ctl_operation *op,
                                  char **ret_error)
{
    const char *vm = op->vm.name;
    g_autoptr(GPtrArray) live = g_ptr_array_new_with_free_func(g_free);
    g_autoptr(GPtrArray) next = g_ptr_array_new_with_free_func(g_free);
    g_autoptr(GString) text = g_string_new(NULL);
    bool host_model = false;
    int err;

    if ((err = list_parts(vm, "--inactive", &host_model, next, ret_error)) ||
        (err = list_parts(vm, NULL, &host_model, live, ret_error))) {
        return err;
    }
    add_missing(text, '-', live, next);
    add_missing(text, '+', next, live);
    if (text->len == 0) {
        return 0;
    }
    printf("These changes are pending for the next boot, and would be "
           "dropped:\n%s",
           text->str);
    if (op->dry_run ||
        kmr_ctl_command_flag(op->args, KMR_CTL_PENDING_CHANGES_DROP) ||
        kmr_ctl_command_confirm("Drop the pending changes of", vm)) {
        return 0;
    }
    return kmr_ctl_error_set(
        ret_error, -ECANCELED,
        "%s was not adopted; to apply its pending changes, add --reboot; to "
        "give them up, add " KMR_CTL_PENDING_CHANGES_DROP,
        vm);
}
