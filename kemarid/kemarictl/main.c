/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * kemarictl, the command-line tool for administrators, the resource agent and
 * the fence agent; see kemarictl(8). Each command is declared beside its code
 * (util/command.h), and one runner runs all that change something
 * (run/operation.h).
 *
 * kemarid in turn runs kemarictl as a killable child process for work that can
 * block on a disk. Those commands are in helper/.
 */
#include <errno.h>
#include <unistd.h>

#include "kemarictl/run/selection.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/reading.h"
#include "kemarictl/util/terminal.h"

/* Returns true if the output is for a program, and must not be wrapped. */
static bool prints_data(const struct kmr_ctl_args *args)
{
    static const char *const names[] = { "domains", "dumpxml",   "import",
                                         "metrics", "recording", NULL };

    return args->format != KMR_CTL_TEXT ||
           g_strv_contains(names, args->command->name);
}

static int run(const struct kmr_ctl_args *args)
{
    const struct kmr_ctl_command *command = args->command;
    int status;

    if (command->group != KMR_CTL_GROUP_INTERNAL) {
        kmr_ctl_terminal_start(prints_data(args));
    }
    if (geteuid() != 0 && (status = kmr_ctl_reading_forward(args)) >= 0) {
        return status;
    }
    if (!command->unprivileged && geteuid() != 0) {
        return kmr_ctl_error_report(
            kmr_ctl_fail(-EPERM,
                         "permission denied: only root may run this command"));
    }
    kmr_ctl_effect_exempt(command->exempt);
    return command->main ? command->main(args) : kmr_ctl_selection_run(args);
}

int main(int argc, char **argv)
{
    return kmr_ctl_command_dispatch(argc, argv, run);
}
