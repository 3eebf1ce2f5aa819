/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Chooses the VMs on which an operation runs. See selection.h. */
#include "kemarictl/run/selection.h"

#include <stdio.h>
#include <unistd.h>

#include "kemarictl/run/operation.h"

/* Appends the VMs that the command selects now, unless `names` has them. */
static kmr_err select_more(const struct kmr_ctl_args *args, GPtrArray *names)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    QUIETLY(kmr_ctl_cluster_update(&cluster, KMR_CTL_CLUSTER_ALL));
    TRY(kmr_ctl_cluster_require(&cluster, KMR_CTL_CLUSTER_STATUS));
    KMR_INFO_EACH(pair, cluster.status->pairs) {
        KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = pair->name };

        /* The operation reports a damaged record. */
        QUIETLY(kmr_ctl_vm_view(&vm, &cluster));
        if (!g_ptr_array_find_with_equal_func(names, pair->name, g_str_equal,
                                              NULL) &&
            args->command->selects(args, &vm)) {
            g_ptr_array_add(names, g_strdup(pair->name));
        }
    }
    return 0;
}

/*
 * A VM can move while the earlier ones take hours. One that has left keeps its
 * turn and fails, because the command on its new node may have ended. One that
 * has arrived is added at the end.
 */
static int run_all(const struct kmr_ctl_args *args)
{
    g_autoptr(GPtrArray) names = g_ptr_array_new_with_free_func(g_free);
    int worst = KMR_CTL_SUCCESS;
    bool halt = false;

    TRY(kmr_ctl_error_report_call(select_more(args, names)));
    for (unsigned i = 0; i < names->len; i++) {
        const char *name = names->pdata[i];

        if (halt) {
            fprintf(stderr, "%s is skipped after that failure\n", name);
        } else {
            int status = kmr_ctl_operation_run(args, name, &halt);

            worst = MAX(worst, status);
        }
        if (i + 1 == names->len) {
            TRY(kmr_ctl_error_report_call(select_more(args, names)));
        }
    }
    /* A cron job would mail this line from each idle node. */
    if (names->len == 0 && isatty(STDOUT_FILENO)) {
        printf("Nothing was done: %s --all applies to no VM now.\n",
               args->command->name);
    }
    return worst;
}

int kmr_ctl_selection_run(const struct kmr_ctl_args *args)
{
    const char *operands = args->command->operands;
    bool names_vm = operands && g_str_has_prefix(operands, "VM");

    if (args->command->selects && kmr_ctl_command_flag(args, "--all")) {
        return run_all(args);
    }
    return kmr_ctl_operation_run(args, names_vm ? args->operands[0] : NULL,
                                 NULL);
}
