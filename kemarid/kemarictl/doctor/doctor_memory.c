/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks the kernel settings that cost a protected guest page faults. KVM logs
 * a page as dirty when it maps it, so each such fault also costs a copy.
 */
#include "kemarictl/doctor/doctor_memory.h"

#include <string.h>

#include "common/file.h"
#include "kemarictl/doctor/diagnosis.h"

#define THP_SETTING "/sys/kernel/mm/transparent_hugepage/enabled"

/* Returns false after a warning. A kernel without NUMA lacks the setting. */
static bool check_numa_balancing(json_t *findings)
{
    char text[16];

    if (!kmr_file_line(text, sizeof(text), "/proc/sys/kernel/numa_balancing") ||
        strcmp(text, "0") == 0) {
        return true;
    }
    kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "paging",
                          "automatic NUMA balancing makes checkpoints copy "
                          "pages that a guest only reads; add "
                          "'kernel.numa_balancing = 0' to "
                          "/etc/sysctl.d/90-kemari.conf, and run: sysctl "
                          "--system");
    return false;
}

/* Returns false after a warning. Only memory that is not kept is anonymous. */
static bool check_huge_pages(json_t *findings)
{
    char text[128];

    if (!kmr_file_line(text, sizeof(text), THP_SETTING) ||
        !strstr(text, "[never]")) {
        return true;
    }
    kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "paging",
                          "anonymous memory has no transparent huge pages, so "
                          "a guest is slow after a failover; add "
                          "'w " THP_SETTING " - - - - madvise' to "
                          "/etc/tmpfiles.d/thp.conf, and run: "
                          "systemd-tmpfiles --create");
    return false;
}

void kmr_ctl_doctor_memory_check(json_t *findings)
{
    bool ok = check_numa_balancing(findings);

    ok &= check_huge_pages(findings);
    if (ok) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "paging",
                              "no setting causes needless page faults");
    }
}
