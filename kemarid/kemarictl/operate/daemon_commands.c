/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Forwards commands to kemarid, each with a suitable timeout. */
#include "kemarictl/operate/daemon_commands.h"

#include "core/nodefence.h"
#include "kemarictl/vm/client.h"

/* `force-boot` and `discard` inspect the disk images twice. */
#define SLOW_TIMEOUT_MS 120000

static int forward(const struct kmr_ctl_args *args, int timeout_ms)
{
    int result = kmr_ctl_client_request(args, timeout_ms, NULL);

    return kmr_ctl_client_exit_status(result);
}

int kmr_ctl_daemon_commands_run(const struct kmr_ctl_args *args)
{
    return forward(args, KMR_CTL_CLIENT_TIMEOUT_MS);
}

int kmr_ctl_daemon_commands_slow(const struct kmr_ctl_args *args)
{
    return forward(args, SLOW_TIMEOUT_MS);
}

int kmr_ctl_daemon_commands_fence(const struct kmr_ctl_args *args)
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
        return kmr_ctl_daemon_commands_run(args);
    }
    /*
     * The target confirms that its QEMUs are dead, and leaves corosync. If it
     * rejoins, it gets another `leave_ms` to report its reboot. The last term
     * is the longest watchdog timeout.
     */
    return forward(args,
                   confirm_ms + 2 * leave_ms + (int)KMR_FENCE_SETTLE_MAX_MS);
}
