/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds an option ROM whose file has changed in size since the guest's boot. */
#include "kemarictl/adopt/transfer_roms.h"

#include <errno.h>
#include <sys/stat.h>

#include <glib.h>
#include <jansson.h>

#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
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
    struct kmr_ctl_domain *domain = NULL;
    g_autofree char *search = NULL;

    TRY(kmr_ctl_local_domain_read(vm, KMR_CTL_VIEW_FULL, &domain));
    const char *emulator = domain->emulator ? domain->emulator : "";

    if (kmr_ctl_program_run(KMR_ARGV(emulator, "-L", "help"), NULL, TIMEOUT_MS,
                            &search) != 0) {
        return -EIO;
    }
    KMR_XML_EACH(alias, domain->root,
                 "(devices/interface | devices/video)/alias[@name]") {
        TRY(check_device(vm, kmr_ctl_xml_str(alias, "@name"), search));
    }
    return 0;
}
