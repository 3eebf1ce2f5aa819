/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks the kernel settings that cost a protected guest page faults. KVM logs
 * a page as dirty when it maps it, so each such fault also costs a copy.
 */
#include "kemarictl/doctor/doctor_memory.h"

#include <string.h>

#include "common/file.h"
#include "kemarictl/doctor/diagnosis.h"

#define THP_DIRECTORY "/sys/kernel/mm/transparent_hugepage/"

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

/* Returns false after a warning. Writing `value` to `file` is the fix. */
static bool check_huge_pages(json_t *findings, const char *memory,
                             const char *file, const char *value)
{
    char text[128];

    if (!kmr_file_line(text, sizeof(text), THP_DIRECTORY "%s", file) ||
        (!strstr(text, "[never]") && !strstr(text, "[deny]"))) {
        return true;
    }
    kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "paging",
                          "%s has no transparent huge pages, so a guest is "
                          "slow after a failover; add 'w " THP_DIRECTORY
                          "%s - - - - %s' to /etc/tmpfiles.d/thp.conf, and "
                          "run: systemd-tmpfiles --create",
                          memory, file, value);
    return false;
}

static bool any_vm_keeps_memory(const struct kmr_config *config)
{
    bool keeps = config->vm.timeouts.kept_memory_ms != 0;

    for (unsigned i = 0; i < config->override_count; i++) {
        struct kmr_vm_config vm =
            kmr_config_for_vm(config, config->overrides[i].vm, 0);

        keeps |= vm.timeouts.kept_memory_ms != 0;
    }
    return keeps;
}

void kmr_ctl_doctor_memory_check(json_t *findings,
                                 const struct kmr_config *config)
{
    bool ok = check_numa_balancing(findings);

    if (any_vm_keeps_memory(config)) {
        ok &= check_huge_pages(findings, "kept memory", "shmem_enabled",
                               "advise");
    }
    /* Even then, the memory of some guests cannot be kept. */
    ok &= check_huge_pages(findings, "anonymous memory", "enabled", "madvise");
    if (ok) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "paging",
                              "no setting causes needless page faults");
    }
}
