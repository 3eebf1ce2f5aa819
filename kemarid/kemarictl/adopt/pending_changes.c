/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares a domain's live XML with that of its next boot. */
#include "kemarictl/adopt/pending_changes.h"

#include <glib.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"

#define TIMEOUT_MS 60000u

/* libvirt fills these in at each start. The adoption keeps the TPM's image. */
static const char ignored[] =
    "//text()[not(normalize-space())] | resource | cpu/@check | "
    "//seclabel[@type='dynamic'] | //backingStore | //target/@tray | "
    "//interface/source[@network]/@*[name()='portid' or name()='bridge'] | "
    "//graphics[@autoport='yes']/@port | //graphics/@listen | "
    "//disk[target/@dev='" KMR_DOMXML_TPM_TARGET "']";

/* If the next boot leaves a choice to libvirt, the live XML has the result. */
static const struct {
    const char *next, *live, *chosen;
} choices[] = {
    { "cpu[@mode='host-model']", "cpu",
      "cpu/@* | cpu/model | cpu/vendor | cpu/feature" },
    { "os[@firmware='efi']", "os/loader[@type='pflash']",
      "os/@firmware | os/firmware | os/loader | os/nvram | features/smm" },
    /* A released guest keeps what kemarid has chosen, until its next boot. */
    { "devices", "devices/emulator[contains(., '/kemari/')]",
      "devices/emulator | devices/*/driver | devices/*/alias | on_crash | "
      "on_reboot | on_poweroff | metadata | *[local-name()='commandline']" },
};

static kmr_err read_domain(const char *vm, const char *option,
                           struct kmr_ctl_domain **ret_domain)
{
    g_autofree char *xml = NULL;

    TRY(kmr_ctl_program_virsh(KMR_ARGV("dumpxml", "--migratable", vm, option),
                              NULL, TIMEOUT_MS, &xml));
    return kmr_ctl_domain_parse(xml, "libvirt's XML", ret_domain);
}

static void drop_choices(xmlNode *live, xmlNode *next)
{
    for (size_t i = 0; i < G_N_ELEMENTS(choices); i++) {
        if (kmr_xml_find(next, choices[i].next) &&
            kmr_xml_find(live, choices[i].live)) {
            kmr_xml_drop_all(live, choices[i].chosen);
            kmr_xml_drop_all(next, choices[i].chosen);
        }
    }
}

/* Returns a line for each device and each other part that counts. */
static GPtrArray *list_parts(xmlNode *root)
{
    GPtrArray *list = g_ptr_array_new_with_free_func(g_free);


    kmr_xml_drop_all(root, ignored);
    kmr_xml_drop_all(root, "//@passwd | //cookies | features[not(*)]");
    KMR_XML_EACH(part, root, "*[not(self::devices)] | devices/*") {
        xmlBuffer *buffer = xmlBufferCreate();

        xmlNodeDump(buffer, root->doc, part, 0, 0);
        g_ptr_array_add(list, g_strdup((const char *)xmlBufferContent(buffer)));
        xmlBufferFree(buffer);
    }
    return list;
}

static void add_missing(GString *text, char sign, const GPtrArray *list,
                        GPtrArray *other)
{
    for (unsigned i = 0; i < list->len; i++) {
        const char *part = list->pdata[i];

        if (!g_ptr_array_find_with_equal_func(other, part, g_str_equal, NULL)) {
            g_string_append_printf(text, "\n  %c %s", sign, part);
        }
    }
}

kmr_err kmr_ctl_pending_changes_plan(struct kmr_ctl_plan *plan, const char *vm,
                                     bool asks)
{
    struct kmr_ctl_domain *running = NULL, *defined = NULL;

    TRY(read_domain(vm, NULL, &running));
    TRY(read_domain(vm, "--inactive", &defined));
    drop_choices(running->root, defined->root);
    g_autoptr(GPtrArray) live = list_parts(running->root);
    g_autoptr(GPtrArray) next = list_parts(defined->root);
    g_autoptr(GString) lines = g_string_new(NULL);

    add_missing(lines, '-', live, next);
    add_missing(lines, '+', next, live);
    if (lines->len == 0) {
        return 0;
    }
    KMR_CTL_PLAN(
        plan, asks ? KMR_CTL_RISK : KMR_CTL_NOTE,
        .option = "--reboot " KMR_CTL_PENDING_CHANGES_DROP,
        .text = kmr_ctl_text("These changes are pending for the next "
                             "boot, and would be dropped:%s",
                             lines->str),
        .refusal = kmr_ctl_text(
            "%s was not adopted; to apply its pending changes, add "
            "--reboot; to give them up, add " KMR_CTL_PENDING_CHANGES_DROP,
            vm));
    return 0;
}
