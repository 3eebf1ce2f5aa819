/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Prints the help. kemarictl.bash-completion reads its indented names. */
#include "kemarictl/util/help.h"

#include <stdio.h>
#include <string.h>

#include "kemarictl/util/command_table.h"

void kmr_ctl_help_print_command(const struct kmr_ctl_command *command)
{
    const struct kmr_ctl_option *o;

    fputs("Usage: ", stdout);
    kmr_ctl_command_print_synopsis(stdout, command);
    printf("\n%s.\n", command->summary);
    if (command->details) {
        puts(command->details);
    }
    if (command->alias) {
        printf("Another name of this command is %s.\n", command->alias);
    }
    for (unsigned i = 0; (o = kmr_ctl_command_option_at(command, i)); i++) {
        g_autofree char *synopsis = g_strjoin("=", o->name, o->value, NULL);

        if (o->help) {
            printf("%s  %-22s %s\n", i ? "" : "\nOptions:\n", synopsis,
                   o->help);
        }
    }
}

/* --help begins with these, in this order, and lists each command once. */
static const char *const everyday[] = {
    "status",   "overview", "events", "doctor", "start",   "stop", "protect",
    "handover", "drain",    "adopt",  "backup", "restore", NULL,
};

static void print_summary(const struct kmr_ctl_command *command,
                          const char *prefix)
{
    printf("  %-13s %s\n", command->name + strlen(prefix), command->summary);
}

static void print_everyday(void)
{
    puts("\nEveryday commands:");
    for (const char *const *name = everyday; *name; name++) {
        const struct kmr_ctl_command *command = kmr_ctl_command_find(*name);

        if (command) {
            print_summary(command, "");
        }
    }
}

void kmr_ctl_help_print_list(const char *prefix, bool all)
{
    static const char *const headings[] = {
        [KMR_CTL_GROUP_MONITORING] = "Monitoring",
        [KMR_CTL_GROUP_SETUP] = "Setup",
        [KMR_CTL_GROUP_OPERATION] = "Operation",
        [KMR_CTL_GROUP_DEVICES] = "Changing a running VM",
        [KMR_CTL_GROUP_BACKUP] = "Backups and the second site",
        [KMR_CTL_GROUP_RECOVERY] = "Recovery",
        [KMR_CTL_GROUP_INTERNAL] =
            "Internal (used by the agents and by kemarid)",
    };
    const char *heading = NULL;

    printf("Usage: kemarictl [--output-as=FORMAT] %sCOMMAND [ARGUMENT...]\n\n"
           "Monitor and control fault-tolerant virtual machines.\n",
           prefix);
    if (!*prefix) {
        print_everyday();
    }
    for (const GList *link = kmr_ctl_command_list(); link; link = link->next) {
        const struct kmr_ctl_command *c = link->data;

        if (!g_str_has_prefix(c->name, prefix) ||
            g_strv_contains(everyday, c->name) ||
            (c->group == KMR_CTL_GROUP_INTERNAL && !all)) {
            continue;
        }
        if (heading != headings[c->group]) {
            heading = headings[c->group];
            printf("\n%s:\n", heading);
        }
        print_summary(c, prefix);
    }
    puts("\nOptions:\n"
         "  --output-as=FORMAT  Output format: text (default), json or xml\n"
         "  --help, -h          Show this help\n"
         "  --help-all          Also show the internal commands\n"
         "  --version           Show the version\n\n"
         "Each command that changes something accepts --dry-run.\n"
         "Exit status: 0 success, 1 failure, 2 usage error or a loss of data\n"
         "that was not accepted, 3 kemarid is not running.\n"
         "See 'kemarictl COMMAND --help' and kemarictl(8) for details.");
}
