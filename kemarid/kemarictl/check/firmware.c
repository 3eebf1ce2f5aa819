/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks a domain's firmware. Kemari supports BIOS and UEFI. The UEFI code must
 * be in read-only flash, and the variables in a raw file. That file may be
 * local or shared, because a takeover rewrites all of it.
 *
 * Each error returns a list of `edits`, which receives the changes to the XML
 * that `kemarictl check` suggests and `kemarictl import` applies (edit.h).
 */
#include "kemarictl/check/parts.h"

#include <string.h>

static void check_loader(struct kmr_check *check, const xmlNode *loader)
{
    if (kmr_xml_prop_is(loader, "type", "pflash") &&
        !kmr_xml_prop_is(loader, "readonly", "yes")) {
        kmr_check_error(check, loader, "os",
                        "a writable pflash loader is not tested with Kemari");
        kmr_edit_set_attribute(check->fix, "readonly", "yes");
    }
}

/* Returns false after an error, unless `attr` is absent or `supported`. */
static bool check_nvram(struct kmr_check *check, const xmlNode *nvram,
                        const char *attr, const char *supported)
{
    const char *value = kmr_check_attr(nvram, attr, supported);

    if (strcmp(value, supported) != 0) {
        kmr_check_error(check, nvram, "os",
                        "<nvram %s='%s'> is not supported: the UEFI "
                        "variables must be in a raw file, which "
                        "libvirt creates with default values",
                        attr, value);
        kmr_edit_remove(check->fix);
        return false;
    }
    return true;
}

void kmr_check_firmware(struct kmr_check *check)
{
    const xmlNode *os = kmr_xml_child(check->root, "os");
    const xmlNode *nvram = kmr_xml_child(os, "nvram");

    check_loader(check, kmr_xml_find(os, "loader[text()]"));
    /* The element can be removed only once. */
    if (check_nvram(check, nvram, "type", "file")) {
        check_nvram(check, nvram, "format", "raw");
    }
}
