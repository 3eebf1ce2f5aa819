/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses the command line of kemarictl, and prints its help. See command.h. */
#include "kemarictl/util/command.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "common/vm_id.h"
#include "config.h"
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

/* Returns one of the declared or implied options, or NULL after the last. */
static const struct kmr_ctl_option *option_at(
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
    for (unsigned i = 0; option_at(command, i); i++) {
        if (g_str_equal(option_at(command, i)->name, option)) {
            return option_at(command, i)->help;
        }
    }
    return "";
}

/* ---- Help; kemarictl.bash-completion reads the indented names ---- */

static void print_synopsis(FILE *file, const struct kmr_ctl_command *command)
{
    fprintf(file, "kemarictl %s%s%s%s\n", command->name,
            command->operands ? " " : "",
            command->operands ? command->operands : "",
            option_at(command, 0) ? " [OPTION...]" : "");
}

static void print_command_help(const struct kmr_ctl_command *command)
{
    const struct kmr_ctl_option *o;

    fputs("Usage: ", stdout);
    print_synopsis(stdout, command);
    printf("\n%s.\n", command->summary);
    if (command->details) {
        puts(command->details);
    }
    if (command->alias) {
        printf("Another name of this command is %s.\n", command->alias);
    }
    for (unsigned i = 0; (o = option_at(command, i)); i++) {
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
        for (const GList *link = commands; link; link = link->next) {
            const struct kmr_ctl_command *c = link->data;

            if (strcmp(c->name, *name) == 0) {
                print_summary(c, "");
            }
        }
    }
}

/* Lists the commands that begin with `prefix`, such as "site " or "". */
static void print_help(const char *prefix, bool all)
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
    for (const GList *link = commands; link; link = link->next) {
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

/* Prints the error and returns KMR_CTL_USAGE. `command` may be NULL. */
G_GNUC_PRINTF(2, 3)
static int usage_error(const struct kmr_ctl_command *command,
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
        print_synopsis(stderr, command);
    } else {
        fputs("; see kemarictl --help\n", stderr);
    }
    return KMR_CTL_USAGE;
}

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
    return g_str_equal(typed + 1, name) || g_str_equal(typed, name + 1) ||
           g_str_equal(typed + 1, name + 1) ||
           (typed[0] == name[1] && typed[1] == name[0] &&
            g_str_equal(typed + 2, name + 2));
}

/* A looser match would suggest `restore` for "restart". */
static int unknown_command(const char *name)
{
    for (const GList *link = commands; link; link = link->next) {
        const struct kmr_ctl_command *c = link->data;

        if (c->group != KMR_CTL_GROUP_INTERNAL && resembles(name, c->name)) {
            fprintf(stderr, "kemarictl: unknown command %s; did you mean %s?\n",
                    name, c->name);
            return KMR_CTL_USAGE;
        }
    }
    return usage_error(NULL, "unknown command %s", name);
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
    return g_strv_contains(args->options, flag);
}

const char *kmr_ctl_command_value(const struct kmr_ctl_args *args,
                                  const char *option)
{
    const char *value = NULL;

    for (int i = 0; args->options[i] && !value; i++) {
        value = match_value(args->options[i], option);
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
        usage_error(args->command,
                    "invalid timeout: %s must be between 1 and %d", option,
                    max_ms);
        return -1;
    }
    return (int)ms;
}

bool kmr_ctl_command_confirm(const char *verb, const char *vm)
{
    return kmr_ctl_command_confirm_busy(verb, vm, NULL, NULL);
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

static char **split_synopsis(const struct kmr_ctl_command *command)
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
    char **words = split_synopsis(args->command);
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

/* ---- Parsing ---- */

/*
 * Adds a word to the command's `name`, and sets the command if that is complete
 * now. Returns 0 or KMR_CTL_USAGE.
 */
static int add_name(struct kmr_ctl_args *args, GString *name, const char *word)
{
    g_string_append(name, word);
    for (const GList *link = commands; link; link = link->next) {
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

/* Gets the least and the greatest number of operands. */
static void count_operands(const struct kmr_ctl_command *command, int *ret_min,
                           int *ret_max)
{
    char **words = split_synopsis(command);

    *ret_min = *ret_max = 0;
    for (char **word = words; *word; word++) {
        *ret_min += **word != '[' && !strstr(*word, "|--");
        *ret_max += strstr(*word, "...") ? KMR_CTL_ARGS_MAX : 1;
    }
}

static const struct kmr_ctl_option *find_option(
    const struct kmr_ctl_command *command, const char *arg)
{
    static const struct kmr_ctl_option format = { "--output-as", "FORMAT", NULL,
                                                  false };
    const struct kmr_ctl_option *o;

    if (match_value(arg, format.name)) {
        return &format;
    }
    for (unsigned i = 0; command && (o = option_at(command, i)); i++) {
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
    return !strchr(arg, '=') && find_option(command, kmr_ctl_text("%s=", arg));
}

/* The commands know a VM only by its ID, which lasts until the exit. */
static const char *convert_operand(const struct kmr_ctl_args *args,
                                   const char *arg)
{
    char **words = split_synopsis(args->command);
    const char *word = (unsigned)args->operand_count < g_strv_length(words)
                           ? words[args->operand_count]
                           : "";

    if ((!strstr(word, "VM") && !strstr(word, "DOMAIN")) ||
        !kmr_vm_id_is_domain_name(arg)) {
        return arg;
    }
    return kmr_ctl_keep(kmr_vm_id(arg), g_free);
}

/*
 * Adds an operand or an option to `args`. Returns 0 or KMR_CTL_USAGE.
 *
 * `args->request` collects the arguments for kemarid: the command's name, the
 * operands, and the options that are marked `forward`.
 */
static int add_argument(struct kmr_ctl_args *args, const char *arg,
                        bool is_option)
{
    int index = args->request_count, min, max;

    if (args->option_count + args->operand_count == KMR_CTL_ARGS_MAX - 1) {
        return usage_error(args->command, "too many arguments");
    }
    if (is_option) {
        const struct kmr_ctl_option *option = find_option(args->command, arg);

        if (!option) {
            return usage_error(args->command, "unknown option %s", arg);
        }
        args->options[args->option_count++] = arg;
        if (!option->forward) {
            return 0;
        }
        /* "--name=value" is sent as "name=value"; a flag keeps its dashes. */
        arg += option->value ? strlen("--") : 0;
    } else {
        arg = convert_operand(args, arg);
        args->operands[args->operand_count++] = arg;
        /* kemarid expects the required operands before all options. */
        count_operands(args->command, &min, &max);
        if (args->operand_count <= min) {
            index = args->operand_count;
        }
    }
    for (int i = args->request_count++; i > index; i--) {
        args->request[i] = args->request[i - 1];
    }
    args->request[index] = arg;
    return 0;
}

static int validate(struct kmr_ctl_args *args)
{
    const char *format = kmr_ctl_command_value(args, "--output-as");
    const struct kmr_ctl_command *command = args->command;
    int min, max;

    count_operands(command, &min, &max);
    if (command->selects &&
        args->operand_count + kmr_ctl_command_flag(args, "--all") != max) {
        return usage_error(command, "%s needs either a VM or --all",
                           command->name);
    }
    if (args->operand_count < min || args->operand_count > max) {
        return usage_error(command, "too %s arguments",
                           args->operand_count < min ? "few" : "many");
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
    return 0;
}

int kmr_ctl_command_dispatch(int argc, char **argv,
                             int (*run)(const struct kmr_ctl_args *args))
{
    g_autoptr(GString) name = g_string_new(NULL);
    struct kmr_ctl_args args = { 0 };
    bool only_operands = false;

    for (int i = 1; i < argc; i++) {
        const char *arg = argv[i];
        bool all = strcmp(arg, "--help-all") == 0;

        if (only_operands) {
            if (add_argument(&args, arg, false)) {
                return KMR_CTL_USAGE;
            }
            continue;
        }
        if (args.command && strcmp(arg, "--") == 0) {
            only_operands = true;
            continue;
        }
        if (i + 1 < argc && lacks_value(args.command, arg)) {
            arg = kmr_ctl_text("%s=%s", arg, argv[++i]);
        }
        if (all || strcmp(arg, "--help") == 0 || strcmp(arg, "-h") == 0) {
            kmr_ctl_terminal_start(false);
            if (args.command) {
                print_command_help(args.command);
            } else {
                print_help(name->str, all);
            }
            return KMR_CTL_SUCCESS;
        }
        if (strcmp(arg, "--version") == 0) {
            puts("kemarictl " PACKAGE_VERSION);
            return KMR_CTL_SUCCESS;
        }
        if (!args.command && arg[0] != '-'
                ? add_name(&args, name, arg)
                : add_argument(&args, arg, arg[0] == '-' && arg[1])) {
            return KMR_CTL_USAGE;
        }
    }
    if (!args.command) {
        fprintf(stderr, "kemarictl: no command; see kemarictl %s--help\n",
                name->str);
        return KMR_CTL_USAGE;
    }
    return validate(&args) == 0 ? run(&args) : KMR_CTL_USAGE;
}
