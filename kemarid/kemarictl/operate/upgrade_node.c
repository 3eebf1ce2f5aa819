/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Probes and selects a node's emulator for `kemarictl upgrade`. */
#include "kemarictl/operate/upgrade_node.h"

#include <string.h>

#include <glib.h>

#include "core/release.h"
#include "kemarictl/check/emulator.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"

#define LIBVIRT_TIMEOUT_MS 45000u

struct probe {
    char *version, *error;
};

static void on_probed(enum kmr_emulator_kind kind, const char *detail,
                      const struct kmr_emulator *caps, void *user)
{
    struct probe *probe = user;

    (void)caps;
    if (kind == KMR_EMULATOR_PATCHED) {
        probe->version = g_strdup(strpbrk(detail, "0123456789"));
    } else if (kind == KMR_EMULATOR_UNPATCHED) {
        probe->error = g_strdup("it lacks Kemari's patches");
    } else {
        probe->error = g_strdup(detail);
    }
}

/*
 * Runs the emulator, and has libvirt do so too, which AppArmor may forbid.
 * libvirt caches its probe, which would otherwise delay the first standby.
 */
static json_t *probe_emulator(const char *path)
{
    struct probe probe = { 0 };
    json_t *result;

    kmr_emulator_probe(path, on_probed, &probe);
    if (!probe.error) {
        kmr_ctl_program_virsh(KMR_ARGV("domcapabilities", "--emulatorbin", path,
                                       "--virttype", "qemu"),
                              NULL, LIBVIRT_TIMEOUT_MS, NULL, &probe.error);
    }
    if (probe.error) {
        g_autofree char *error = g_utf8_make_valid(probe.error, -1);

        result = json_pack("{s:o}", "error",
                           json_sprintf("cannot use %s: %s", path, error));
    } else {
        result = json_pack("{s:s}", "version", probe.version);
    }
    g_free(probe.version);
    g_free(probe.error);
    return result;
}

/* Returns the path of `wanted`, or for 0 of the newest release, or NULL. */
static const char *find_path(json_t *paths, uint16_t wanted)
{
    const char *name, *found = NULL;
    uint16_t newest = 0;
    json_t *path;

    json_object_foreach(paths, name, path) {
        uint16_t release = kmr_release_parse(name, NULL);

        /* An emulator of an unknown release is the node's only one. */
        if (release == 0 || (wanted ? release == wanted : release > newest)) {
            newest = release;
            found = json_string_value(path);
        }
    }
    return found;
}

json_t *kmr_ctl_upgrade_node_probe(const char *node, const json_t *request)
{
    const char *release = kmr_ctl_json_str(request, "release");
    json_auto_t *paths =
        kmr_ctl_client_query("emulators", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *path = find_path(paths, kmr_release_parse(release, NULL));

    (void)node;
    if (!paths) {
        return json_pack("{s:s}", "error", "kemarid does not answer");
    }
    if (json_object_size(paths) == 0) {
        return json_object();
    }
    if (!path) {
        return json_pack("{s:o}", "error",
                         json_sprintf("kemari-qemu-%s is not installed",
                                      release));
    }
    return probe_emulator(path);
}
