/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks a domain's firmware. Kemari supports BIOS, and UEFI without Secure
 * Boot. The UEFI code must be in read-only flash, and the variables in a raw
 * file. That file may be local or shared, because a takeover rewrites all of
 * it.
 *
 * Each error returns a list of `edits`, which receives the changes to the XML
 * that `kemarictl check` suggests and `kemarictl import` applies (edit.h).
 */
#include "kemarictl/check/firmware.h"

#include <string.h>

#define SECURE_BOOT_UNTESTED "Secure Boot (SMM) is not tested with Kemari"

/*
 * Recognizes a Secure Boot build of OVMF by the names that distributions use.
 * If `path` is one, changes it to the path of the plain build and returns true.
 */
static bool strip_secure_boot_suffix(GString *path)
{
    static const char *const suffixes[] = { ".ms", ".secboot", ".snakeoil" };

    for (size_t i = 0; i < G_N_ELEMENTS(suffixes); i++) {
        if (g_string_replace(path, suffixes[i], "", 1) > 0) {
            return true;
        }
    }
    return false;
}

/* An NVRAM template belongs to one firmware, and must be removed with it. */
static void reject_template(struct kmr_check *check, const xmlNode *nvram)
{
    json_t *edits;

    if (!nvram || !xmlHasProp(nvram, BAD_CAST "template")) {
        return;
    }
    edits = kmr_check_error(check, nvram, "os",
                            "libvirt has to select the NVRAM template together "
                            "with the new firmware");
    kmr_edit_remove_attribute(edits, "template");
    if (xmlHasProp(nvram, BAD_CAST "templateFormat")) {
        kmr_edit_remove_attribute(edits, "templateFormat");
    }
}

/*
 * Checks firmware='efi'. On q35, libvirt selects a firmware with Secure Boot
 * unless the domain disables that feature.
 *
 * `enabled` and `disabled` are explicit choices, in a <feature> or in <loader
 * secure=...>. Both are false if the domain leaves the choice to libvirt.
 */
static void check_autoselection(struct kmr_check *check, const xmlNode *os)
{
    const xmlNode *firmware = kmr_xml_child(os, "firmware");
    const xmlNode *loader = kmr_xml_child(os, "loader");
    bool disabled = false, enabled = kmr_xml_prop_is(loader, "secure", "yes");
    json_t *edits;

    for (const xmlNode *n = firmware ? firmware->children : NULL; n;
         n = n->next) {
        if (kmr_xml_is(n, "feature") &&
            kmr_xml_prop_is(n, "name", "secure-boot")) {
            disabled = kmr_xml_prop_is(n, "enabled", "no");
            enabled |= !disabled;
        }
    }
    disabled |= kmr_xml_prop_is(loader, "secure", "no");
    if (!enabled && (disabled || !kmr_check_is_q35(check))) {
        return;
    }
    edits = kmr_check_error(check, os, "os", SECURE_BOOT_UNTESTED "%s",
                            enabled ? "" : ", and is libvirt's default on q35");
    kmr_edit_set_child(
        edits,
        "<firmware><feature enabled='no' name='secure-boot'/></firmware>");
    if (loader) {
        kmr_edit_remove_child(edits, "loader");
    }
    reject_template(check, kmr_xml_child(os, "nvram"));
}

static void check_loader(struct kmr_check *check, const xmlNode *loader)
{
    g_autofree char *text = kmr_xml_text(loader);
    g_autoptr(GString) path = g_string_new(text);
    json_t *edits;

    if (strip_secure_boot_suffix(path) ||
        kmr_xml_prop_is(loader, "secure", "yes")) {
        edits = kmr_check_error(check, loader, "os", SECURE_BOOT_UNTESTED);
        kmr_edit_replace(edits,
                         "<loader readonly='yes' type='pflash'>%s</loader>",
                         path->str);
    } else if (kmr_xml_prop_is(loader, "type", "pflash") &&
               !kmr_xml_prop_is(loader, "readonly", "yes")) {
        edits = kmr_check_error(
            check, loader, "os",
            "a writable pflash loader is not tested with Kemari");
        kmr_edit_set_attribute(edits, "readonly", "yes");
    }
}

/* Returns false after an error, unless `attr` is absent or `supported`. */
static bool check_nvram(struct kmr_check *check, const xmlNode *nvram,
                        const char *attr, const char *supported)
{
    char value[KMR_CHECK_VALUE_MAX];
    json_t *edits;

    kmr_check_attr_or(nvram, attr, supported, value);
    if (strcmp(value, supported) != 0) {
        edits = kmr_check_error(check, nvram, "os",
                                "<nvram %s='%s'> is not supported: the UEFI "
                                "variables must be in a raw file, which "
                                "libvirt creates with default values",
                                attr, value);
        kmr_edit_remove(edits);
        return false;
    }
    return true;
}

void kmr_check_firmware(struct kmr_check *check)
{
    const xmlNode *os = kmr_xml_child(check->root, "os");
    const xmlNode *nvram = kmr_xml_child(os, "nvram");

    if (kmr_xml_prop_is(os, "firmware", "efi")) {
        check_autoselection(check, os);
    } else if (kmr_xml_child(os, "loader")) {
        check_loader(check, kmr_xml_child(os, "loader"));
    }
    /* The element can be removed only once. */
    if (check_nvram(check, nvram, "type", "file")) {
        check_nvram(check, nvram, "format", "raw");
    }
}
