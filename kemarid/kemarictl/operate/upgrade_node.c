/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Probes and selects a node's emulator for `kemarictl upgrade`. */
#include "kemarictl/operate/upgrade_node.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include <glib.h>

#include "common/file.h"
#include "common/qemu_package.h"
#include "core/release.h"
#include "kemarictl/check/emulator.h"
#include "kemarictl/disk/digest.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/nodes.h"

#define LIBVIRT_TIMEOUT_MS 45000u

struct probe {
    char *version, *error;
    bool has_shadows;
};

static void on_probed(enum kmr_emulator_kind kind, const char *detail,
                      const struct kmr_emulator *caps, void *user)
{
    struct probe *probe = user;

    probe->has_shadows = caps && kmr_emulator_has_shadows(caps);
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
        CATCH(&probe.error,
              kmr_ctl_program_virsh(KMR_ARGV("domcapabilities", "--emulatorbin",
                                             path, "--virttype", "qemu"),
                                    NULL, LIBVIRT_TIMEOUT_MS, NULL));
    }
    if (probe.error) {
        g_autofree char *error = g_utf8_make_valid(probe.error, -1);

        result = json_pack("{s:o}", "error",
                           json_sprintf("cannot use %s: %s", path, error));
    } else {
        result = json_pack("{s:s, s:b}", "version", probe.version, "shadows",
                           probe.has_shadows);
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

static json_t *probe_release(const char *release)
{
    json_auto_t *paths =
        kmr_ctl_client_query("emulators", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const char *path = find_path(paths, kmr_release_parse(release, NULL));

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

/* Returns the digest of a file to g_free(), or NULL. */
static char *digest_of(const char *path)
{
    KMR_CTL_FD_AUTO int fd = open(path, O_RDONLY | O_CLOEXEC);
    char *digest = NULL;

    if (fd >= 0) {
        kmr_ctl_digest_range(fd, 0, INT64_MAX, &digest);
    }
    return digest;
}

/* Returns true if a process runs a packaged emulator with this digest. */
static bool runs_build(const char *wanted)
{
    g_autoptr(GHashTable) inodes = g_hash_table_new(NULL, NULL);
    g_auto(GStrv) pids = kmr_file_list("/proc");

    for (char **pid = pids; *pid; pid++) {
        g_autofree char *exe = g_strdup_printf("/proc/%s/exe", *pid);
        g_autofree char *path = g_file_read_link(exe, NULL), *digest = NULL;
        struct stat file;

        if (kmr_qemu_package_release(path) != 0 && stat(exe, &file) == 0 &&
            g_hash_table_add(inodes, GSIZE_TO_POINTER(file.st_ino)) &&
            (digest = digest_of(exe)) && strcmp(digest, wanted) == 0) {
            return true;
        }
    }
    return false;
}

json_t *kmr_ctl_upgrade_node_probe(const char *node, const json_t *request)
{
    const char *digest = kmr_ctl_json_str(request, "digest");

    (void)node;
    return *digest ? json_pack("{s:b}", "running", runs_build(digest))
                   : probe_release(kmr_ctl_json_str(request, "release"));
}

static int emulator_users_main(const struct kmr_ctl_args *args)
{
    g_autofree char *digest = digest_of(args->operands[0]), *error = NULL;
    json_auto_t *request = json_pack("{s:s?}", "digest", digest);
    json_auto_t *results = NULL;
    const char *node;
    json_t *result;

    if (!digest) {
        return kmr_ctl_error_exit_status("cannot read the emulator");
    }
    CATCH(&error, kmr_ctl_nodes_run("probe-emulator", request, &results));
    json_object_foreach(results, node, result) {
        if (kmr_ctl_json_bool(result, "running")) {
            puts(node);
        }
    }
    return kmr_ctl_error_exit_status(error);
}

KMR_CTL_COMMAND(emulator_users) = {
    .name = "emulator-users",
    .operands = "FILE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Print the nodes that run a copy of an emulator",
    .main = emulator_users_main,
};
