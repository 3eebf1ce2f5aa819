/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Refuses a boot that could damage the VM's disks. The output is the path of a
 * saved state to restore, or the target of a disk to leave out, if any.
 */
#include <stdio.h>

#include <glib.h>

#include "hypervisor/saved_state.h"
#include "kemarictl/adopt/transfer_save.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/operate/hotplug.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/pending_edit.h"
#include "kemarictl/vm/site_record.h"

static kmr_err prepare_boot(const char *vm, const char *node)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    /* Each step knows whether it can do without the CIB. */
    QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    TRY(kmr_ctl_site_record_check_boot(&cluster, vm));
    TRY(kmr_ctl_precondition_check_boot(&cluster, node));
    if (kmr_saved_state_exists(vm)) {
        g_autofree char *path = kmr_saved_state_path(vm);

        fputs(path, stdout);
        return kmr_ctl_transfer_save_prepare(&cluster, vm, node);
    }

    g_autofree char *target =
        kmr_ctl_hotplug_unfilled(cluster.config, vm, node);

    fputs(target ? target : "", stdout);
    kmr_ctl_pending_edit_clear(&cluster, vm);
    return 0;
}

static int prepare_boot_main(const struct kmr_ctl_args *args)
{
    return kmr_ctl_error_report(
        prepare_boot(args->operands[0], args->operands[1]));
}

KMR_CTL_COMMAND(prepare_boot) = {
    .name = "prepare-boot",
    .operands = "VM NODE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Check that a VM may boot, or resume from its saved memory",
    .unprivileged = true,
    .main = prepare_boot_main,
    .exempt = true,
};
