/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Declares the commands that are only a request to kemarid. */
#include "core/nodefence.h"
#include "kemarictl/vm/client.h"

static int forward(const struct kmr_ctl_args *args, int timeout_ms)
{
    int result = kmr_ctl_client_request(args, timeout_ms, NULL);

    return kmr_ctl_client_exit_status(result);
}

static int request_main(const struct kmr_ctl_args *args)
{
    return forward(args, KMR_CTL_CLIENT_TIMEOUT_MS);
}

static int fence_main(const struct kmr_ctl_args *args)
{
    int confirm_ms =
        kmr_ctl_command_timeout_ms(args, "--confirm-ms", KMR_FENCE_CONFIRM_MS,
                                   KMR_FENCE_TIMEOUT_MAX_MS);
    int leave_ms =
        kmr_ctl_command_timeout_ms(args, "--leave-ms", KMR_FENCE_LEAVE_MS,
                                   KMR_FENCE_TIMEOUT_MAX_MS);

    if (confirm_ms < 0 || leave_ms < 0) {
        return KMR_CTL_USAGE;
    }
    if (kmr_ctl_command_flag(args, "--status") ||
        kmr_ctl_command_flag(args, "--list")) {
        return request_main(args);
    }
    /*
     * The target confirms that its QEMUs are dead, and leaves corosync. If it
     * rejoins, it gets another `leave_ms` to report its reboot. The last term
     * is the longest watchdog timeout.
     */
    return forward(args,
                   confirm_ms + 2 * leave_ms + (int)KMR_FENCE_SETTLE_MAX_MS);
}

static const struct kmr_ctl_option fence_options[] = {
    { "--action", "reboot|off", "Reboot NODE, or power it off", true },
    { "--confirm-ms", "MS", "Timeout for NODE to kill its QEMUs", true },
    { "--leave-ms", "MS", "Timeout for NODE to leave the cluster", true },
    { "--status", NULL, "Only test whether NODE can be fenced", true },
    { "--list", NULL, "List the nodes that can be fenced", true },
    { 0 },
};

KMR_CTL_COMMAND(fence) = {
    .name = "fence",
    .operands = "NODE|--list",
    .options = fence_options,
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Ask a node to kill its QEMU processes and self-fence",
    .unprivileged = true,
    .main = fence_main,
};

KMR_CTL_COMMAND(evacuate) = {
    .name = "evacuate",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Hand over this node's VMs, and stop its standbys",
    .details = "The exit status is 1 while any remain; then run it again.",
    .main = request_main,
};

KMR_CTL_COMMAND(recording) = {
    .name = "recording",
    .group = KMR_CTL_GROUP_RECOVERY,
    .summary = "Save kemarid's flight recorder to a file for a bug report",
    .main = request_main,
};
