/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the doctor finds about this host's QEMU, libvirt and kernel. */
#include <sys/stat.h>

#include "common/file.h"
#include "common/qemu_package.h"
#include "kemarictl/doctor/rows.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"

#define HOOK KMR_SYSCONFDIR "/libvirt/hooks/qemu.d/kemari-guard"
#define THP_SETTING "/sys/kernel/mm/transparent_hugepage/enabled"
#define DPKG_TIMEOUT_MS 5000U

static bool file_contains(const char *path, const char *text)
{
    g_autofree char *all = NULL;

    return g_file_get_contents(path, &all, NULL, NULL) && strstr(all, text);
}

/* The AppArmor profile of libvirtd allows only /usr/bin and what it lists. */
static void check_emulator(struct kmr_ctl_facts *facts)
{
    const char *path = kmr_config_emulator(kmr_ctl_settings());
    const char *slash = strrchr(path, '/');

    /* The path is empty if each domain has to name its own emulator. */
    if (!slash) {
        KMR_CTL_UNMET(facts);
        return;
    }
    const char *dir = kmr_ctl_text("%.*s/", (int)(slash - path), path);

    if (file_contains("/sys/kernel/security/apparmor/profiles",
                      "libvirtd (enforce)") &&
        !g_str_equal(dir, "/usr/bin/") &&
        !file_contains("/etc/apparmor.d/usr.sbin.libvirtd", dir) &&
        !file_contains("/etc/apparmor.d/local/usr.sbin.libvirtd", dir)) {
        KMR_CTL_UNMET(facts, .row = "emulator-confined", .name = path);
    } else {
        kmr_ctl_condition_pass(facts, path);
    }
}

/*
 * Returns a version of Debian's QEMU `release` that is newer than `ours`, or
 * NULL. Our version begins with that of Debian's source package, which has
 * neither the epoch nor the suffix of a rebuild.
 */
static const char *find_newer(const char *release, const char *ours)
{
    const char *table =
        kmr_ctl_facts_output(KMR_ARGV("apt-cache", "madison", "qemu-utils"));
    /* This takes VERSION from a column "| EPOCH:VERSION+bN |" of the table. */
    g_autoptr(GRegex) regex =
        g_regex_new(kmr_ctl_text("\\| +\\d+:(\\Q%s.\\E\\S+?)(\\+b\\d+)? +\\|",
                                 release),
                    G_REGEX_DEFAULT, G_REGEX_MATCH_DEFAULT, NULL);
    g_autoptr(GMatchInfo) match = NULL;

    g_regex_match(regex, table, G_REGEX_MATCH_DEFAULT, &match);
    for (; g_match_info_matches(match); g_match_info_next(match, NULL)) {
        const char *version =
            kmr_ctl_keep(g_match_info_fetch(match, 1), g_free);

        if (QUIETLY(kmr_ctl_program_run(KMR_ARGV("dpkg", "--compare-versions",
                                                 version, "gt", ours),
                                        NULL, DPKG_TIMEOUT_MS, NULL)) == 0) {
            return version;
        }
    }
    return NULL;
}

static void check_packages(struct kmr_ctl_facts *facts)
{
    struct kmr_releases releases;

    kmr_qemu_package_list(&releases);
    for (unsigned i = 0; i < releases.count; i++) {
        const char *release = kmr_ctl_text(KMR_RELEASE_FORMAT,
                                           KMR_RELEASE_ARGS(releases.list[i]));
        const char *package = kmr_ctl_text("kemari-qemu-%s", release);
        const char *ours =
            kmr_ctl_facts_output(KMR_ARGV("dpkg-query", "--show",
                                          "--showformat=${Version}", package));
        const char *newer = *ours ? find_newer(release, ours) : NULL;

        if (newer) {
            KMR_CTL_UNMET(facts, .name = package, .value = newer);
        }
    }
}

static void check_hook(struct kmr_ctl_facts *facts)
{
    struct stat hook;

    if (stat(HOOK, &hook) != 0) {
        KMR_CTL_UNMET(facts, .value = "missing", .wanted = "restore");
    } else if (!(hook.st_mode & S_IXUSR)) {
        KMR_CTL_UNMET(facts, .value = "disabled", .wanted = "run: chmod +x");
    }
}

/*
 * Looks for settings that cause needless page faults. KVM logs a page as dirty
 * when it maps it, so each fault also costs a copy in a checkpoint. A kernel
 * without NUMA lacks numa_balancing. THP_SETTING affects only anonymous memory,
 * and not kept memory, which is on a tmpfs (docs/design/checkpoints.md).
 */
static void check_paging(struct kmr_ctl_facts *facts)
{
    char text[128];
    bool balances =
        kmr_file_line(text, sizeof(text), "/proc/sys/kernel/numa_balancing") &&
        !g_str_equal(text, "0");
    bool lacks_huge_pages = kmr_file_line(text, sizeof(text), THP_SETTING) &&
                            strstr(text, "[never]");

    if (balances) {
        KMR_CTL_UNMET(facts);
    }
    if (lacks_huge_pages) {
        KMR_CTL_UNMET(facts, .row = "huge-pages-off");
    }
    if (!balances && !lacks_huge_pages) {
        kmr_ctl_condition_pass(facts, "no setting causes needless page faults");
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_hypervisor[] = {
    /* The host has no default emulator. */
    {
        .id = "emulator-missing",
        .topic = "emulator",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_emulator,
        .cause = "no kemari-qemu package is installed, and kemari.conf sets "
                 "no emulator",
        .action = "every domain must name a patched QEMU in <emulator>",
    },
    /* AppArmor does not let libvirtd run the emulator. */
    {
        .id = "emulator-confined",
        .topic = "emulator",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .cause = "AppArmor prevents libvirtd from running {name}",
        .action = "add '{name} PUx,' to "
                  "/etc/apparmor.d/local/usr.sbin.libvirtd, '{name} rmix,' to "
                  "/etc/apparmor.d/local/abstractions/libvirt-qemu, and run: "
                  "{command}",
        .command = "systemctl reload apparmor",
    },
    /* Debian has newer fixes for the emulator's QEMU release. */
    {
        .id = "emulator-unpatched",
        .topic = "emulator",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_packages,
        .cause = "{name} lacks the fixes of Debian's QEMU {value}",
        .action = "see \"QEMU security updates\" in SECURITY.md",
    },
    /* libvirt's hook `kemari-guard` is missing or disabled. */
    {
        .id = "hook-missing",
        .topic = "guard",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_hook,
        .cause = "libvirt may start a second copy of a VM here, because its "
                 "hook is {value}",
        .action = "{wanted} " HOOK ", and then: systemctl reload libvirtd",
    },
    /* Automatic NUMA balancing is on. */
    {
        .id = "numa-balancing",
        .topic = "paging",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check = check_paging,
        .cause = "automatic NUMA balancing makes checkpoints copy pages that "
                 "a guest only reads",
        .action = "add 'kernel.numa_balancing = 0' to "
                  "/etc/sysctl.d/90-kemari.conf, and run: sysctl --system",
    },
    /* Transparent huge pages are off. */
    {
        .id = "huge-pages-off",
        .topic = "paging",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .cause = "anonymous memory has no transparent huge pages, so a guest "
                 "is slow after a failover",
        .action = "add 'w " THP_SETTING
                  " - - - - madvise' to /etc/tmpfiles.d/thp.conf, and run: "
                  "systemd-tmpfiles --create",
    },
    {},
};
