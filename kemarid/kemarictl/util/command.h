/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_COMMAND_H
#define KMR_KEMARICTL_UTIL_COMMAND_H

/*
 * The command line of kemarictl: how a command is declared, and what its
 * handler receives. The table of commands is in main.c.
 */

#include <stdbool.h>

#define KMR_CTL_CONFIG_FILE KMR_SYSCONFDIR "/kemari/kemari.conf"
#define KMR_CTL_RUN_DIR "/run/kemari"
#define KMR_CTL_ARGS_MAX 64 /* arguments in a request to kemarid */

/* The exit status of all commands except `status` and `resource`. */
enum {
    KMR_CTL_SUCCESS = 0,
    KMR_CTL_FAILED = 1,
    KMR_CTL_USAGE = 2,
    KMR_CTL_NO_KEMARID = 3,
};

enum kmr_ctl_format { KMR_CTL_TEXT, KMR_CTL_JSON, KMR_CTL_XML };

struct kmr_ctl_option {
    const char *name;  /* for example "--all" */
    const char *value; /* placeholder of its value; NULL for a flag */
    const char *help;  /* NULL for a hidden alias */
    bool forward;      /* whether it is passed on to kemarid */
};

/* A parsed command line. All strings point into main()'s argv. */
struct kmr_ctl_args {
    const struct kmr_ctl_command *command;
    enum kmr_ctl_format format;
    const char *const *argv;                /* the whole command line */
    const char *operands[KMR_CTL_ARGS_MAX]; /* non-options, then NULL */
    int operand_count;
    /*
     * The request for kemarid consists of the command's name, the operands and
     * the forwarded options. "--NAME=VALUE" is sent as "NAME=VALUE".
     */
    const char *request[KMR_CTL_ARGS_MAX];
    int request_count;
};

struct kmr_ctl_command {
    const char *heading; /* starts a section of --help; usually NULL */
    const char *name;
    const char *operands; /* synopsis of the operands, or NULL */
    int min_operands, max_operands;
    const struct kmr_ctl_option *options; /* ends with a NULL name; optional */
    const char *summary; /* one line of at most 63 characters */
    const char *details; /* further lines for COMMAND --help, or NULL */
    bool locks_vm;       /* The first operand is a VM to lock; see lock.h. */
    int (*run)(const struct kmr_ctl_args *args); /* returns the exit status */
};

/*
 * Parses the command line and runs one of `commands`, which ends with a NULL
 * name. Handles --help, --version and usage errors. Returns the exit status.
 */
int kmr_ctl_command_dispatch(const struct kmr_ctl_command *commands, int argc,
                             char **argv);

/* Returns true if `flag`, such as "--all", was given. */
bool kmr_ctl_command_flag(const struct kmr_ctl_args *args, const char *flag);

/* Returns the value of the first `option`, such as "--keep", or NULL. */
const char *kmr_ctl_command_value(const struct kmr_ctl_args *args,
                                  const char *option);

/*
 * Returns the value of a timeout `option`, or `default_ms` if it is absent.
 * Prints a usage error and returns -1 unless it is between 1 and `max_ms`.
 */
int kmr_ctl_command_timeout_ms(const struct kmr_ctl_args *args,
                               const char *option, int default_ms, int max_ms);

/* Asks "VERB VM now?". Without a terminal, the answer is no. */
bool kmr_ctl_command_confirm(const char *verb, const char *vm);

#endif
