/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks libvirt's hook, and the age of the emulators. */
#include "kemarictl/doctor/doctor_install.h"

#include <sys/stat.h>

#include <glib.h>

#include "common/qemu_package.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/util/program.h"

#define HOOK KMR_SYSCONFDIR "/libvirt/hooks/qemu.d/kemari-guard"
#define TIMEOUT_MS 5000u

static void check_hook(json_t *findings)
{
    struct stat hook;
    bool exists = stat(HOOK, &hook) == 0;

    if (!exists || !(hook.st_mode & S_IXUSR)) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "guard",
            "libvirt may start a second copy of a VM here, because its hook "
            "is %s " HOOK ", and then: systemctl reload libvirtd",
            exists ? "disabled; run: chmod +x" : "missing; restore");
    }
}

/* Returns the output to g_free(), or NULL if the program has failed. */
static char *output_of(const char *const *argv)
{
    char *out = nullptr;

    QUIETLY(kmr_ctl_program_run(argv, nullptr, TIMEOUT_MS, &out));
    return out;
}

/*
 * Returns a version of Debian's QEMU `release` that is newer than `ours`, to
 * g_free(), or NULL. Our version begins with that of Debian's source package,
 * which has neither the epoch nor the suffix of a rebuild.
 */
static char *find_newer(const char *release, const char *ours)
{
    g_autofree char *table =
        output_of(KMR_ARGV("apt-cache", "madison", "qemu-utils"));
    g_autofree char *pattern =
        g_strdup_printf("\\| +\\d+:(\\Q%s.\\E\\S+?)(\\+b\\d+)? +\\|", release);
    g_autoptr(GRegex) regex =
        g_regex_new(pattern, G_REGEX_DEFAULT, G_REGEX_MATCH_DEFAULT, nullptr);
    g_autoptr(GMatchInfo) match = nullptr;

    g_regex_match(regex, table ? table : "", G_REGEX_MATCH_DEFAULT, &match);
    for (; g_match_info_matches(match); g_match_info_next(match, nullptr)) {
        g_autofree char *version = g_match_info_fetch(match, 1);

        if (QUIETLY(kmr_ctl_program_run(KMR_ARGV("dpkg", "--compare-versions",
                                                 version, "gt", ours),
                                        nullptr, TIMEOUT_MS, nullptr)) == 0) {
            return g_steal_pointer(&version);
        }
    }
    return nullptr;
}

static void check_emulator(json_t *findings, uint16_t number)
{
    g_autofree char *release =
        g_strdup_printf(KMR_RELEASE_FORMAT, KMR_RELEASE_ARGS(number));
    g_autofree char *package = g_strconcat("kemari-qemu-", release, nullptr);
    g_autofree char *ours = output_of(
        KMR_ARGV("dpkg-query", "--show", "--showformat=${Version}", package));
    g_autofree char *newer =
        ours && *ours ? find_newer(release, ours) : nullptr;

    if (newer) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "emulator",
                              "%s lacks the fixes of Debian's QEMU %s; see "
                              "\"QEMU security updates\" in SECURITY.md",
                              package, newer);
    }
}

void kmr_ctl_doctor_install_check(json_t *findings)
{
    struct kmr_releases releases;

    check_hook(findings);
    kmr_qemu_package_list(&releases);
    for (unsigned i = 0; i < releases.count; i++) {
        check_emulator(findings, releases.list[i]);
    }
}
