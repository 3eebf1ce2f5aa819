/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses the command line of kemarictl, and prints its help. See command.h. */
#include "kemarictl/util/command.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "config.h"
#include "kemarictl/vm/lock.h"

/* ---- Help; kemarictl.bash-completion reads the indented names ---- */

static void print_synopsis(FILE *file, const struct kmr_ctl_command *command)
{
    fprintf(file, "kemarictl %s%s%s%s\n", command->name,
            command->operands ? " " : "",
            command->operands ? command->operands : "",
            command->options ? " [OPTION...]" : "");
}

static void print_command_help(const struct kmr_ctl_command *command)
{
    fputs("Usage: ", stdout);
    print_synopsis(stdout, command);
    printf("\n%s.\n", command->summary);
    if (command->details) {
        puts(command->details);
    }
    if (!command->options) {
        return;
    }
    puts("\nOptions:");
    for (const struct kmr_ctl_option *o = command->options; o->name; o++) {
        g_autofree char *synopsis = g_strjoin("=", o->name, o->value, NULL);

        if (o->help) {
            printf("  %-22s %s\n", synopsis, o->help);
        }
    }
}

static void print_help(const struct kmr_ctl_command *commands)
{
    puts("Usage: kemarictl [--output-as=FORMAT] COMMAND [ARGUMENT...]\n\n"
         "Monitor and control fault-tolerant virtual machines.");
    for (const struct kmr_ctl_command *c = commands; c->name; c++) {
        if (c->heading) {
            printf("\n%s:\n", c->heading);
        }
        printf("  %-13s %s\n", c->name, c->summary);
    }
    puts("\nOptions:\n"
         "  --output-as=FORMAT  Output format: text (default), json or xml\n"
         "  --help, -h          Show this help\n"
         "  --version           Show the version\n\n"
         "Exit status: 0 success, 1 failure, 2 usage error, "
         "3 kemarid is not running.\n"
         "See 'kemarictl COMMAND --help' and kemarictl(8) for details.");
}

/* Prints the error and returns KMR_CTL_USAGE. `command` may be NULL. */
G_GNUC_PRINTF(2, 3)
static int usage_error(const struct kmr_ctl_command *command,
                       const char *format, ...)
{
    va_list args;

    fputs("kemarictl: ", stderr);
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    if (command) {
        fputs("; usage: ", stderr);
        print_synopsis(stderr, command);
    } else {
        fputs("; see kemarictl --help\n", stderr);
    }
    return KMR_CTL_USAGE;
}

/* Suggests the command that has the longest prefix in common with `name`. */
static int unknown_command(const struct kmr_ctl_command *commands,
                           const char *name)
{
    const char *suggestion = NULL;
    size_t longest = 2; /* Two common letters are not enough. */

    for (const struct kmr_ctl_command *c = commands; c->name; c++) {
        size_t common = 0;

        while (name[common] && name[common] == c->name[common]) {
            common++;
        }
        if (common > longest) {
            longest = common;
            suggestion = c->name;
        }
    }
    if (!suggestion) {
        return usage_error(NULL, "unknown command %s", name);
    }
    fprintf(stderr, "kemarictl: unknown command %s; did you mean %s?\n", name,
            suggestion);
    return KMR_CTL_USAGE;
}

/* ---- Options ---- */

/* Returns the value if `arg` is "`option`=VALUE", or else NULL. */
static const char *match_value(const char *arg, const char *option)
{
    size_t len = strlen(option);

    return strncmp(arg, option, len) == 0 && arg[len] == '=' ? arg + len + 1
                                                             : NULL;
}

bool kmr_ctl_command_flag(const struct kmr_ctl_args *args, const char *flag)
{
    return g_strv_contains(args->argv, flag);
}

const char *kmr_ctl_command_value(const struct kmr_ctl_args *args,
                                  const char *option)
{
    const char *value = NULL;

    for (int i = 1; args->argv[i] && !value; i++) {
        value = match_value(args->argv[i], option);
    }
    return value;
}

int kmr_ctl_command_timeout_ms(const struct kmr_ctl_args *args,
                               const char *option, int default_ms, int max_ms)
{
    const char *text = kmr_ctl_command_value(args, option);
    char *end;
    long ms;

    if (!text) {
        return default_ms;
    }
    errno = 0;
    ms = strtol(text, &end, 10);
    if (errno || end == text || *end || ms < 1 || ms > max_ms) {
        usage_error(args->command,
                    "invalid timeout: %s must be between 1 and %d", option,
                    max_ms);
        return -1;
    }
    return (int)ms;
}

bool kmr_ctl_command_confirm(const char *verb, const char *vm)
{
    char answer[16];

    if (!isatty(STDIN_FILENO)) {
        return false;
    }
    printf("%s %s now? [y/N] ", verb, vm);
    fflush(stdout);
    return fgets(answer, sizeof(answer), stdin) &&
           g_ascii_tolower(answer[0]) == 'y';
}

/* ---- Parsing ---- */

static const struct kmr_ctl_command *find_command(
    const struct kmr_ctl_command *commands, const char *name)
{
    for (const struct kmr_ctl_command *c = commands; c->name; c++) {
        if (strcmp(c->name, name) == 0) {
            return c;
        }
    }
    return NULL;
}

static const struct kmr_ctl_option *find_option(
    const struct kmr_ctl_command *command, const char *arg)
{
    const struct kmr_ctl_option *o = command ? command->options : NULL;

    for (; o && o->name; o++) {
        if (o->value ? match_value(arg, o->name) != NULL
                     : strcmp(arg, o->name) == 0) {
            return o;
        }
    }
    return NULL;
}

/* Returns true if `arg` is an option whose value is the next argument. */
static bool lacks_value(const struct kmr_ctl_command *command, const char *arg)
{
    g_autofree char *joined = g_strconcat(arg, "=", NULL);

    return !strchr(arg, '=') && find_option(command, joined);
}

/*
 * Adds an operand or an option to `args`. Returns 0 or KMR_CTL_USAGE.
 *
 * `args->request` collects the arguments for kemarid: the command's name, the
 * operands, and the options that are marked `forward`.
 */
static int add_argument(struct kmr_ctl_args *args, const char *arg)
{
    int index = args->request_count;

    if (arg[0] == '-') {
        const struct kmr_ctl_option *option = find_option(args->command, arg);

        if (!option) {
            return usage_error(args->command, "unknown option %s", arg);
        }
        if (!option->forward) {
            return 0;
        }
        /* "--name=value" is sent as "name=value"; a flag keeps its dashes. */
        arg += option->value ? strlen("--") : 0;
    } else {
        args->operands[args->operand_count++] = arg;
        /* kemarid expects the required operands before all options. */
        if (args->operand_count <= args->command->min_operands) {
            index = args->operand_count;
        }
    }
    if (args->request_count == KMR_CTL_ARGS_MAX) {
        return usage_error(args->command, "too many arguments");
    }
    for (int i = args->request_count++; i > index; i--) {
        args->request[i] = args->request[i - 1];
    }
    args->request[index] = arg;
    return 0;
}

static int run_locked(const struct kmr_ctl_args *args)
{
    struct kmr_ctl_lock *lock =
        kmr_ctl_lock_acquire(args->operands[0], args->command->name);
    int status = lock ? args->command->run(args) : KMR_CTL_FAILED;

    kmr_ctl_lock_release(lock);
    return status;
}

static int validate_and_run(struct kmr_ctl_args *args)
{
    const char *format = kmr_ctl_command_value(args, "--output-as");
    const struct kmr_ctl_command *command = args->command;

    if (!command) {
        return usage_error(NULL, "no command");
    }
    if (args->operand_count < command->min_operands) {
        return usage_error(command, "too few arguments");
    }
    if (args->operand_count > command->max_operands) {
        return usage_error(command, "too many arguments");
    }
    if (!format || strcmp(format, "text") == 0) {
        args->format = KMR_CTL_TEXT;
    } else if (strcmp(format, "json") == 0) {
        args->format = KMR_CTL_JSON;
    } else if (strcmp(format, "xml") == 0) {
        args->format = KMR_CTL_XML;
    } else {
        return usage_error(command, "--output-as must be text, json or xml");
    }
    return command->locks_vm ? run_locked(args) : command->run(args);
}

int kmr_ctl_command_dispatch(const struct kmr_ctl_command *commands, int argc,
                             char **argv)
{
    struct kmr_ctl_args args = { .argv = (const char *const *)argv };
    g_autoptr(GPtrArray) joined = g_ptr_array_new_with_free_func(g_free);

    for (int i = 1; i < argc; i++) {
        const char *arg = argv[i];

        /* "--NAME VALUE" becomes "--NAME=VALUE", in both places of `argv`. */
        if (i + 1 < argc && lacks_value(args.command, arg)) {
            argv[i] = argv[i + 1] = g_strjoin("=", arg, argv[i + 1], NULL);
            g_ptr_array_add(joined, argv[i]);
            arg = argv[++i];
        }
        if (strcmp(arg, "--help") == 0 || strcmp(arg, "-h") == 0) {
            if (args.command) {
                print_command_help(args.command);
            } else {
                print_help(commands);
            }
            return KMR_CTL_SUCCESS;
        }
        if (strcmp(arg, "--version") == 0) {
            puts("kemarictl " PACKAGE_VERSION);
            return KMR_CTL_SUCCESS;
        }
        if (!args.command && arg[0] != '-') {
            args.command = find_command(commands, arg);
            if (!args.command) {
                return unknown_command(commands, arg);
            }
            args.request[args.request_count++] = arg;
        } else if (!match_value(arg, "--output-as") &&
                   add_argument(&args, arg) != 0) {
            return KMR_CTL_USAGE;
        }
    }
    return validate_and_run(&args);
}
