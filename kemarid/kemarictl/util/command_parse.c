/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Parses the command line of kemarictl into a struct kmr_ctl_args (command.h).
 * Each word is an option, a part of the command's name, or else an operand. The
 * request for kemarid is built along the way, and the whole is checked last.
 * A function that returns int gives 0, or prints why it gives KMR_CTL_USAGE.
 */
#include <stdio.h>
#include <string.h>

#include "common/vm_id.h"
#include "config.h"
#include "kemarictl/util/command_table.h"
#include "kemarictl/util/help.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/terminal.h"

/* ---- The command's name ---- */

/* Returns true if `typed` abbreviates `name`, or differs by one keystroke. */
static bool resembles(const char *typed, const char *name)
{
    size_t same = 0;

    for (; *typed && *typed == *name; typed++, name++) {
        same++;
    }
    if (!*typed || !*name) {
        return same > 2;
    }
    /* A letter is extra, missing or wrong, or two are swapped. */
    return g_str_equal(typed + 1, name) || g_str_equal(typed, name + 1) ||
           g_str_equal(typed + 1, name + 1) ||
           (typed[0] == name[1] && typed[1] == name[0] &&
            g_str_equal(typed + 2, name + 2));
}

/*
 * Reports the usage error, and suggests a command that resembles `name`. A
 * looser match would suggest `restore` for "restart".
 */
static int unknown_command(const char *name)
{
    for (const GList *link = kmr_ctl_command_list(); link; link = link->next) {
        const struct kmr_ctl_command *c = link->data;

        if (c->group != KMR_CTL_GROUP_INTERNAL && resembles(name, c->name)) {
            fprintf(stderr, "kemarictl: unknown command %s; did you mean %s?\n",
                    name, c->name);
            return KMR_CTL_USAGE;
        }
    }
    return kmr_ctl_command_usage_error(NULL, "unknown command %s", name);
}

/* Adds a word to `name`, and sets the command if that completes its name. */
static int add_name(struct kmr_ctl_args *args, GString *name, const char *word)
{
    g_string_append(name, word);
    for (const GList *link = kmr_ctl_command_list(); link; link = link->next) {
        const struct kmr_ctl_command *c = link->data;

        if (strcmp(c->name, name->str) == 0 ||
            g_strcmp0(c->alias, name->str) == 0) {
            args->command = c;
            args->request[args->request_count++] = c->name;
            return 0;
        }
        if (g_str_has_prefix(c->name, name->str) && c->name[name->len] == ' ') {
            g_string_append_c(name, ' ');
            return 0;
        }
    }
    return unknown_command(name->str);
}

/* ---- Operands and options ---- */

/*
 * Gets the least and the greatest number of operands from the synopsis. There,
 * "[WORD]" and "WORD|--flag" are optional, and "..." repeats.
 */
static void count_operands(const struct kmr_ctl_command *command, int *ret_min,
                           int *ret_max)
{
    char **words = kmr_ctl_command_split_synopsis(command);

    *ret_min = *ret_max = 0;
    for (char **word = words; *word; word++) {
        *ret_min += **word != '[' && !strstr(*word, "|--");
        *ret_max += strstr(*word, "...") ? KMR_CTL_ARGS_MAX : 1;
    }
}

/* Only --output-as may precede the name, when `command` is still NULL. */
static const struct kmr_ctl_option *find_option(
    const struct kmr_ctl_command *command, const char *arg)
{
    static const struct kmr_ctl_option format = { "--output-as", "FORMAT", NULL,
                                                  false };
    const struct kmr_ctl_option *o;

    if (kmr_ctl_command_match_value(arg, format.name)) {
        return &format;
    }
    for (unsigned i = 0; command && (o = kmr_ctl_command_option_at(command, i));
         i++) {
        if (o->value ? kmr_ctl_command_match_value(arg, o->name) != NULL
                     : strcmp(arg, o->name) == 0) {
            return o;
        }
    }
    return NULL;
}

/* Returns true if `arg` is an option whose value is the next argument. */
static bool lacks_value(const struct kmr_ctl_command *command, const char *arg)
{
    return !strchr(arg, '=') && find_option(command, kmr_ctl_text("%s=", arg));
}

/*
 * Turns the next operand into the VM's ID (vm_id.h), if the synopsis has a VM
 * or a DOMAIN in its place. The commands know a VM only by that ID.
 */
static const char *convert_operand(const struct kmr_ctl_args *args,
                                   const char *arg)
{
    char **words = kmr_ctl_command_split_synopsis(args->command);
    const char *word = (unsigned)args->operand_count < g_strv_length(words)
                           ? words[args->operand_count]
                           : "";

    if ((strstr(word, "VM") || strstr(word, "DOMAIN")) &&
        kmr_vm_id_is_domain_name(arg)) {
        return kmr_ctl_keep(kmr_vm_id(arg), g_free);
    }
    return arg;
}

static void insert_into_request(struct kmr_ctl_args *args, int index,
                                const char *arg)
{
    for (int i = args->request_count++; i > index; i--) {
        args->request[i] = args->request[i - 1];
    }
    args->request[index] = arg;
}

static int check_room(const struct kmr_ctl_args *args)
{
    if (args->option_count + args->operand_count == KMR_CTL_ARGS_MAX - 1) {
        return kmr_ctl_command_usage_error(args->command, "too many arguments");
    }
    return 0;
}

static int add_option(struct kmr_ctl_args *args, const char *arg)
{
    const struct kmr_ctl_option *option = find_option(args->command, arg);

    TRY(check_room(args));
    if (!option) {
        return kmr_ctl_command_usage_error(args->command, "unknown option %s",
                                           arg);
    }
    args->options[args->option_count++] = arg;
    if (option->forward) {
        /* "--name=value" is sent as "name=value"; a flag keeps its dashes. */
        insert_into_request(args, args->request_count,
                            option->value ? arg + strlen("--") : arg);
    }
    return 0;
}

static int add_operand(struct kmr_ctl_args *args, const char *arg)
{
    int min, max;

    TRY(check_room(args));
    arg = convert_operand(args, arg);
    args->operands[args->operand_count++] = arg;
    /* kemarid expects the required operands before all options. */
    count_operands(args->command, &min, &max);
    insert_into_request(args,
                        args->operand_count <= min ? args->operand_count
                                                   : args->request_count,
                        arg);
    return 0;
}

/* ---- The whole line ---- */

static int check_operand_count(const struct kmr_ctl_args *args)
{
    const struct kmr_ctl_command *command = args->command;
    int min, max;

    count_operands(command, &min, &max);
    /* With "VM|--all", the flag takes the place of an operand. */
    if (command->selects &&
        args->operand_count + kmr_ctl_command_flag(args, "--all") != max) {
        return kmr_ctl_command_usage_error(command,
                                           "%s needs either a VM or --all",
                                           command->name);
    }
    if (args->operand_count < min || args->operand_count > max) {
        return kmr_ctl_command_usage_error(command, "too %s arguments",
                                           args->operand_count < min ? "few"
                                                                     : "many");
    }
    return 0;
}

static int set_format(struct kmr_ctl_args *args)
{
    const char *format = kmr_ctl_command_value(args, "--output-as");

    if (!format || strcmp(format, "text") == 0) {
        args->format = KMR_CTL_TEXT;
    } else if (strcmp(format, "json") == 0) {
        args->format = KMR_CTL_JSON;
    } else if (strcmp(format, "xml") == 0) {
        args->format = KMR_CTL_XML;
    } else {
        return kmr_ctl_command_usage_error(
            args->command, "--output-as must be text, json or xml");
    }
    return 0;
}

/* Answers --help or --version. Returns false for any other `arg`. */
static bool print_information(const struct kmr_ctl_command *command,
                              const char *prefix, const char *arg)
{
    bool all = g_str_equal(arg, "--help-all");

    if (g_str_equal(arg, "--version")) {
        puts("kemarictl " PACKAGE_VERSION);
        return true;
    }
    if (!all && !g_str_equal(arg, "--help") && !g_str_equal(arg, "-h")) {
        return false;
    }
    kmr_ctl_terminal_start(false);
    if (command) {
        kmr_ctl_help_print_command(command);
    } else {
        kmr_ctl_help_print_list(prefix, all);
    }
    return true;
}

/* A single dash is an operand. */
static int add_word(struct kmr_ctl_args *args, GString *name, const char *word)
{
    if (word[0] == '-' && word[1] != '\0') {
        return add_option(args, word);
    }
    return args->command ? add_operand(args, word) : add_name(args, name, word);
}

int kmr_ctl_command_dispatch(int argc, char **argv,
                             int (*run)(const struct kmr_ctl_args *args))
{
    g_autoptr(GString) name = g_string_new(NULL);
    struct kmr_ctl_args args = { 0 };
    int next = 1;

    while (next < argc) {
        const char *arg = argv[next++];

        if (args.command && g_str_equal(arg, "--")) {
            break;
        }
        if (next < argc && lacks_value(args.command, arg)) {
            arg = kmr_ctl_text("%s=%s", arg, argv[next++]);
        }
        if (print_information(args.command, name->str, arg)) {
            return KMR_CTL_SUCCESS;
        }
        TRY(add_word(&args, name, arg));
    }
    /* Only operands follow "--". */
    while (next < argc) {
        TRY(add_operand(&args, argv[next++]));
    }
    if (!args.command) {
        fprintf(stderr, "kemarictl: no command; see kemarictl %s--help\n",
                name->str);
        return KMR_CTL_USAGE;
    }
    TRY(check_operand_count(&args));
    TRY(set_format(&args));
    return run(&args);
}
