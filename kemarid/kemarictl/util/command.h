/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_UTIL_COMMAND_H
#define KMR_KEMARICTL_UTIL_COMMAND_H

/*
 * The command line of kemarictl: how a command is declared, and what its
 * handler receives. docs/develop/extending.md has an example.
 */

#include <stddef.h>

#include "kemarictl/util/error.h"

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

/* A parsed command line. Its strings last as long as the command runs. */
struct kmr_ctl_args {
    const struct kmr_ctl_command *command;
    enum kmr_ctl_format format;
    const char *options[KMR_CTL_ARGS_MAX];  /* "--NAME[=VALUE]", then NULL */
    const char *operands[KMR_CTL_ARGS_MAX]; /* non-options, then NULL */
    int option_count, operand_count;
    /*
     * The request for kemarid consists of the command's name, the operands and
     * the forwarded options. "--NAME=VALUE" is sent as "NAME=VALUE".
     */
    const char *request[KMR_CTL_ARGS_MAX];
    int request_count;
};

/* These are the sections of --help. Only --help-all shows the last one. */
enum kmr_ctl_group {
    KMR_CTL_GROUP_MONITORING,
    KMR_CTL_GROUP_SETUP,
    KMR_CTL_GROUP_OPERATION,
    KMR_CTL_GROUP_DEVICES,
    KMR_CTL_GROUP_BACKUP,
    KMR_CTL_GROUP_RECOVERY,
    KMR_CTL_GROUP_INTERNAL,
};

enum kmr_ctl_locking {
    KMR_CTL_LOCK_VM,
    KMR_CTL_LOCK_CLUSTER, /* It excludes only the commands with this lock. */
    /*
     * kemarid decides alone whether the request is safe. So it waits neither
     * for Pacemaker nor for another command, and its view has only the status.
     */
    KMR_CTL_LOCK_NONE,
};

/* The runner refuses an operation if one of its needs is not met. */
enum kmr_ctl_need {
    KMR_CTL_NEEDS_DEFINITION = 1 << 0,
    KMR_CTL_NEEDS_RESOURCE = 1 << 1, /* which Pacemaker manages now */
    KMR_CTL_NEEDS_GUEST = 1 << 2,    /* running on any node */
    KMR_CTL_NEEDS_DATA = 1 << 3,     /* on this node: kmr_ctl_vm_check_data() */
    KMR_CTL_NEEDS_SITE = 1 << 4,     /* a second one, with usable directories */
};

struct kmr_ctl_operation;
struct kmr_ctl_vm;

/* A phase of an operation follows the convention of error.h. */
typedef kmr_err kmr_ctl_phase(struct kmr_ctl_operation *op);

struct kmr_ctl_command {
    const char *name;  /* one word, or two as in "site sync" */
    const char *alias; /* optional */
    /*
     * This synopsis, or NULL, determines the number of operands. "[WORD]" and
     * "WORD|--flag" are optional, and "..." repeats. An operation acts on its
     * first operand if that is "VM".
     */
    const char *operands;
    const struct kmr_ctl_option *options; /* ends with a NULL name; optional */
    enum kmr_ctl_group group;
    const char *summary; /* one line of at most 63 characters */
    const char *details; /* further lines for COMMAND --help, or NULL */
    bool unprivileged;   /* It is not only for root. */

    /*
     * A query or an internal command has only this. It returns the exit status.
     */
    int (*main)(const struct kmr_ctl_args *args);
    bool exempt; /* It needs no plan (effect.h); tests/lint/effects says why. */

    /* The other members declare an operation; see run/operation.h. */
    enum kmr_ctl_locking lock;
    const char *waits_for; /* a command whose lock is awaited, or NULL */
    unsigned needs;        /* of enum kmr_ctl_need */
    bool destructive;      /* It has the option --accept-data-loss. */
    bool moves_guests;     /* It fails if its guests do not keep running. */
    /* These three are sets of enum kmr_ctl_unfinished_kind. */
    unsigned leaves;    /* at most one kind, if `run` is interrupted */
    unsigned finishes;  /* It finishes or undoes these. */
    unsigned tolerates; /* It may run despite these. */
    size_t state_size;  /* bytes of the operation's zeroed `state` */
    /* With "VM|--all", this chooses the VMs by their status. */
    bool (*selects)(const struct kmr_ctl_args *args,
                    const struct kmr_ctl_vm *vm);
    kmr_ctl_phase *parse, *check, *run, *resume; /* `run` is required. */
    kmr_ctl_phase *undo;        /* for a failure that `wants_undo`; optional */
    void (*clear)(void *state); /* frees the members of `state`; optional */
};

/* Declares a command: KMR_CTL_COMMAND(stop) = { .name = "stop", ... }; */
#define KMR_CTL_COMMAND(id)                                      \
    static const struct kmr_ctl_command id##_command;            \
    __attribute__((constructor)) static void register_##id(void) \
    {                                                            \
        kmr_ctl_command_register(&id##_command);                 \
    }                                                            \
    static const struct kmr_ctl_command id##_command

void kmr_ctl_command_register(const struct kmr_ctl_command *command);

/* Returns the command with this name, or NULL. */
const struct kmr_ctl_command *kmr_ctl_command_find(const char *name);

/*
 * Parses the command line, and passes it to `run`. Handles --help, --version
 * and usage errors. Returns the exit status.
 */
int kmr_ctl_command_dispatch(int argc, char **argv,
                             int (*run)(const struct kmr_ctl_args *args));

/*
 * Returns a shell command, to g_free(), that repeats this one from any
 * directory. It has neither --dry-run nor --accept-data-loss.
 */
char *kmr_ctl_command_line(const struct kmr_ctl_args *args);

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

/* Returns the help of one of the command's options, or "". */
const char *kmr_ctl_command_option_help(const struct kmr_ctl_command *command,
                                        const char *option);

/*
 * Asks "VERB NAME now?". Without a terminal, the answer is no. The optional
 * `idle` is called every second until the answer comes.
 */
bool kmr_ctl_command_confirm_busy(const char *verb, const char *name,
                                  void (*idle)(void *data), void *data);

#endif
