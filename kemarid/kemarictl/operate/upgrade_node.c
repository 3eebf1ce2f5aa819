/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Probes and selects a node's emulator for `kemarictl upgrade`. */
#include "kemarictl/operate/upgrade_node.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

#include "common/file.h"
#include "common/qemu_package.h"
#include "core/release.h"
#include "kemarictl/check/emulator.h"
#include "kemarictl/disk/digest.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"

#define LIBVIRT_TIMEOUT_MS 45000u

KMR_CTL_TASK_DEFINE(probe_emulator, .name = "probe-emulator");
KMR_CTL_TASK_DEFINE(select_emulator, .name = "select-emulator");

/*
 * Runs the emulator, and has libvirt do so too, which AppArmor may forbid.
 * libvirt caches its probe, which would otherwise delay the first standby.
 */
static kmr_err run_emulator(const char *path,
                            struct probe_emulator_reply *reply)
{
    const struct kmr_emulator *emulator = kmr_emulator_probe(path);

    if (emulator->kind == KMR_EMULATOR_UNPATCHED) {
        return kmr_ctl_fail(-EIO, "it lacks Kemari's patches");
    }
    if (emulator->kind != KMR_EMULATOR_PATCHED) {
        return kmr_ctl_fail(-EIO, "%s", emulator->detail);
    }
    reply->version = strpbrk(emulator->detail, "0123456789");
    reply->shadows = emulator->has_shadows;
    return kmr_ctl_program_virsh(KMR_ARGV("domcapabilities", "--emulatorbin",
                                          path, "--virttype", "qemu"),
                                 NULL, LIBVIRT_TIMEOUT_MS, NULL);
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

static kmr_err probe_release(const char *release,
                             struct probe_emulator_reply *reply)
{
    json_auto_t *paths = NULL;

    TRY(kmr_ctl_client_call(KMR_ARGV("emulators"), KMR_CTL_CLIENT_WAIT_MS,
                            &paths));
    if (json_object_size(paths) == 0) {
        return 0;
    }

    const char *path = find_path(paths, kmr_release_parse(release, NULL));

    if (!path) {
        return kmr_ctl_fail(-ENOENT, "kemari-qemu-%s is not installed",
                            release);
    }
    return kmr_ctl_error_prefix(run_emulator(path, reply),
                                "cannot use %s: ", path);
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
        g_autofree char *path = g_file_read_link(exe, NULL);
        struct stat file;

        if (kmr_qemu_package_release(path) == 0 || stat(exe, &file) != 0 ||
            !g_hash_table_add(inodes, GSIZE_TO_POINTER(file.st_ino))) {
            continue;
        }

        g_autofree char *digest = digest_of(exe);

        if (g_strcmp0(digest, wanted) == 0) {
            return true;
        }
    }
    return false;
}

static kmr_err probe_emulator_run(const struct probe_emulator_request *request,
                                  struct probe_emulator_reply *reply)
{
    if (*request->digest) {
        reply->running = runs_build(request->digest);
        return 0;
    }
    return probe_release(request->release, reply);
}

static kmr_err select_emulator_run(
    const struct select_emulator_request *request,
    struct select_emulator_reply *)
{
    return kmr_ctl_client_call(KMR_ARGV("upgrade", request->vm,
                                        request->release),
                               KMR_CTL_CLIENT_WAIT_MS, NULL);
}

static kmr_err print_users(const char *emulator)
{
    g_autofree char *digest = digest_of(emulator);
    struct probe_emulator_request request = { .digest = digest };
    struct probe_emulator_answer **answers = NULL;

    if (!digest) {
        return kmr_ctl_fail(-EIO, "cannot read the emulator");
    }
    TRY(KMR_CTL_CALL_ALL(probe_emulator, kmr_ctl_online_nodes, &request,
                         &answers));
    KMR_INFO_EACH(answer, answers) {
        if (answer->reply.running) {
            puts(answer->node);
        }
    }
    return 0;
}

static int emulator_users_main(const struct kmr_ctl_args *args)
{
    return kmr_ctl_error_report(print_users(args->operands[0]));
}

KMR_CTL_COMMAND(emulator_users) = {
    .name = "emulator-users",
    .operands = "FILE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Print the nodes that run a copy of an emulator",
    .main = emulator_users_main,
};
