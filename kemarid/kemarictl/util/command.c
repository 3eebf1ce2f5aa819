/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the declared commands, and reads their arguments. See command.h. */
#include "kemarictl/util/command.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "kemarictl/util/command_table.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/terminal.h"

static GList *commands; /* sorted by group and name */

static const struct kmr_ctl_option dry_run = { "--dry-run", NULL,
                                               "Only check, and show the plan",
                                               false };
static const struct kmr_ctl_option accept_loss = {
    "--accept-data-loss", NULL,
    "Proceed; otherwise only show what would be lost", false
};

static int compare(const void *first, const void *second)
{
    const struct kmr_ctl_command *a = first, *b = second;

    return a->group != b->group ? (int)a->group - (int)b->group
                                : strcmp(a->name, b->name);
}

void kmr_ctl_command_register(const struct kmr_ctl_command *command)
{
    commands =
        g_list_insert_sorted(commands, g_memdup2(command, sizeof(*command)),
                             compare);
}

const struct kmr_ctl_command *kmr_ctl_command_find(const char *name)
{
    for (const GList *link = commands; link; link = link->next) {
        const struct kmr_ctl_command *command = link->data;

        if (g_strcmp0(command->name, name) == 0) {
            return command;
        }
    }
    return NULL;
}

const GList *kmr_ctl_command_list(void)
{
    return commands;
}

const struct kmr_ctl_option *kmr_ctl_command_option_at(
    const struct kmr_ctl_command *command, unsigned index)
{
    for (const struct kmr_ctl_option *o = command->options; o && o->name; o++) {
        if (index-- == 0) {
            return o;
        }
    }
    if (command->destructive && index-- == 0) {
        return &accept_loss;
    }
    return command->run && index == 0 ? &dry_run : NULL;
}

const char *kmr_ctl_command_option_help(const struct kmr_ctl_command *command,
                                        const char *option)
{
    for (unsigned i = 0; kmr_ctl_command_option_at(command, i); i++) {
        if (g_str_equal(kmr_ctl_command_option_at(command, i)->name, option)) {
            return kmr_ctl_command_option_at(command, i)->help;
        }
    }
    return "";
}

void kmr_ctl_command_print_synopsis(FILE *file,
                                    const struct kmr_ctl_command *command)
{
    fprintf(file, "kemarictl %s%s%s%s\n", command->name,
            command->operands ? " " : "",
            command->operands ? command->operands : "",
            kmr_ctl_command_option_at(command, 0) ? " [OPTION...]" : "");
}

int kmr_ctl_command_usage_error(const struct kmr_ctl_command *command,
                                const char *format, ...)
{
    va_list args;

    kmr_ctl_terminal_start(false);
    fputs("kemarictl: ", stderr);
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    if (command) {
        fputs("; usage: ", stderr);
        kmr_ctl_command_print_synopsis(stderr, command);
    } else {
        fputs("; see kemarictl --help\n", stderr);
    }
    return KMR_CTL_USAGE;
}

/* ---- The arguments ---- */

const char *kmr_ctl_command_match_value(const char *arg, const char *option)
{
    size_t len = strlen(option);

    return strncmp(arg, option, len) == 0 && arg[len] == '=' ? arg + len + 1
                                                             : NULL;
}

bool kmr_ctl_command_flag(const struct kmr_ctl_args *args, const char *flag)
{
    return g_strv_contains(args->options, flag);
}

const char *kmr_ctl_command_value(const struct kmr_ctl_args *args,
                                  const char *option)
{
    const char *value = NULL;

    for (int i = 0; args->options[i] && !value; i++) {
        value = kmr_ctl_command_match_value(args->options[i], option);
    }
    return value;
}

int kmr_ctl_command_timeout_ms(const struct kmr_ctl_args *args,
                               const char *option, int default_ms, int max_ms)
{
    const char *text = kmr_ctl_command_value(args, option);
    gint64 ms;

    if (!text) {
        return default_ms;
    }
    if (!g_ascii_string_to_signed(text, 10, 1, max_ms, &ms, NULL)) {
        kmr_ctl_command_usage_error(
            args->command, "invalid timeout: %s must be between 1 and %d",
            option, max_ms);
        return -1;
    }
    return (int)ms;
}

bool kmr_ctl_command_confirm_busy(const char *verb, const char *name,
                                  void (*idle)(void *data), void *data)
{
    GPollFD input = { .fd = STDIN_FILENO, .events = G_IO_IN };
    char answer[16];

    if (!isatty(STDIN_FILENO)) {
        return false;
    }
    printf("%s %s now? [y/N] ", verb, name);
    fflush(stdout);
    while (idle && g_poll(&input, 1, 1000) == 0) {
        idle(data);
    }
    return fgets(answer, sizeof(answer), stdin) &&
           g_ascii_tolower(answer[0]) == 'y';
}

char **kmr_ctl_command_split_synopsis(const struct kmr_ctl_command *command)
{
    return kmr_ctl_split(command->operands ? command->operands : "", " ");
}

static void append_word(GString *line, const char *word)
{
    g_autofree char *quoted = g_shell_quote(word);
    bool plain =
        g_regex_match_simple("^[[:alnum:]_/.:=+-]+\\z", word, G_REGEX_RAW, 0);

    g_string_append_printf(line, " %s", plain ? word : quoted);
}

char *kmr_ctl_command_line(const struct kmr_ctl_args *args)
{
    char **words = kmr_ctl_command_split_synopsis(args->command);
    GString *line = g_string_new("kemarictl ");

    g_string_append(line, args->command->name);
    for (int i = 0; args->operands[i] && words[i]; i++) {
        g_autofree char *path =
            g_canonicalize_filename(args->operands[i], NULL);
        bool is_path = g_str_has_prefix(words[i], "FILE") ||
                       g_str_has_prefix(words[i], "DIRECTORY");
        bool is_stdin = g_str_equal(args->operands[i], "-");

        append_word(line, is_path && !is_stdin ? path : args->operands[i]);
    }
    for (const char *const *option = args->options; *option; option++) {
        if (strcmp(*option, dry_run.name) != 0 &&
            strcmp(*option, accept_loss.name) != 0) {
            append_word(line, *option);
        }
    }
    return g_string_free(line, false);
}
