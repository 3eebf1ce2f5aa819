/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds an option ROM whose file has changed in size since the guest's boot. */
#include "kemarictl/adopt/transfer_roms.h"

#include <errno.h>
#include <sys/stat.h>

#include <glib.h>
#include <jansson.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/local_domain.h"

#define TIMEOUT_MS 60000u

/* Returns a new reference to a device's property, or NULL if it has none. */
static json_t *get_property(const char *vm, const char *alias, const char *name)
{
    json_t *value = NULL;
    g_autofree char *command =
        g_strdup_printf("{\"execute\": \"qom-get\", \"arguments\": {\"path\": "
                        "\"/machine/peripheral/%s\", \"property\": \"%s\"}}",
                        alias, name);

    QUIETLY(kmr_ctl_local_domain_qmp(vm, command, &value));
    return value;
}

/* Returns a ROM file's size, or 0. `search` has a directory per line. */
static off_t file_bytes(const char *name, const char *search)
{
    g_auto(GStrv) directories = g_strsplit(search, "\n", -1);
    struct stat status;

    for (char **each = directories; *each; each++) {
        g_autofree char *path =
            g_build_filename(name[0] == '/' ? "" : *each, name, NULL);

        if (stat(path, &status) == 0) {
            return status.st_size;
        }
    }
    return 0;
}

static kmr_err check_device(const char *vm, const char *alias,
                            const char *search)
{
    json_auto_t *size = get_property(vm, alias, "romsize");
    json_auto_t *file = get_property(vm, alias, "romfile");
    json_int_t rom_bytes = json_integer_value(size);
    const char *name = json_string_value(file);
    off_t bytes;

    if (!name || rom_bytes <= 0 || rom_bytes == UINT32_MAX) {
        return 0; /* The device has no ROM. */
    }
    /* QEMU rounds the size up to a power of two. */
    bytes = file_bytes(name, search);
    if (bytes <= rom_bytes / 2 || bytes > rom_bytes) {
        return kmr_ctl_fail(-ESTALE,
                            "the ROM %s has changed since the guest booted",
                            name);
    }
    return 0;
}

kmr_err kmr_ctl_transfer_roms_check(const char *vm)
{
    g_autofree char *emulator = NULL, *search = NULL;
    xmlNode *devices;
    xmlDoc *doc;
    int err = 0;

    TRY(kmr_ctl_local_domain_full_xml(vm, &doc));
    devices = kmr_xml_child(xmlDocGetRootElement(doc), "devices");
    emulator = kmr_xml_text(kmr_xml_child(devices, "emulator"));
    if (kmr_ctl_program_run(KMR_ARGV(emulator ? emulator : "", "-L", "help"),
                            NULL, TIMEOUT_MS, &search) != 0) {
        err = -EIO;
    }
    for (xmlNode *n = xmlFirstElementChild(devices); n && !err;
         n = xmlNextElementSibling(n)) {
        char alias[256];

        if ((kmr_xml_is(n, "interface") || kmr_xml_is(n, "video")) &&
            kmr_xml_prop(kmr_xml_child(n, "alias"), "name", alias,
                         sizeof(alias))) {
            err = check_device(vm, alias, search);
        }
    }
    xmlFreeDoc(doc);
    return err;
}
