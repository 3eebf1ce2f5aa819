/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * kemarictl: kemarid's command line, and what ocf:kemari:vm calls. It hands
 * its words to kemarid and shows the answer; only `check`, `import`, `devices`,
 * what `doctor` finds on this node, and the agent's `stop` and `monitor` when
 * there is no kemarid, are done here.
 */
#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "config.h"
#include "core/nodefence.h"
#include "kemarictl/ctl.h"
#include "common/ipc.h"

#define CONFIG_FILE KMR_SYSCONFDIR "/kemari/kemari.conf"
#define TIMEOUT_MS 10000
#define TIMEOUT_MAX_MS 3600000
#define CHOICE_MS 120000 /* The images are inspected twice. */
#define WATCH_MS 1000
#define RETRY_MS 100    /* between two attempts to reach kemarid */
#define RESTART_MS 2000 /* a restart of kemarid takes less */
#define GRACE_MS 2000   /* kemarid's own deadline comes first */
#define WORDS_MAX 64

/* Least and most words after it, without options; kemarid knows options with a
 * value as plain words. */
static const struct command {
    const char *name, *words, *help;
    int min, max;
    const char *options[6];
} commands[] = {
    { "status",
      "[VM] [--all]",
      "all VMs, the verdict first; or what is known of one",
      0,
      1,
      { "--all" } },
    { "watch", "[VM] [--all]", "the same, again and again", 0, 1, { "--all" } },
    { "events",
      "[VM] [--verbose]",
      "what happened, newest last; or each transition",
      0,
      1,
      { "--verbose" } },
    { "protect",
      "VM",
      "wait until it has a standby, and show what happens",
      1,
      1,
      { NULL } },
    { "drill",
      "VM",
      "hand it over, and say how long it stood still",
      1,
      1,
      { NULL } },
    { "handover", "VM", "move it to its standby's node", 1, 1, { NULL } },
    { "takeover",
      "VM",
      "the standby's node takes over, if that is safe",
      1,
      1,
      { NULL } },
    { "resync", "VM", "look for a standby now", 1, 1, { NULL } },
    { "verify",
      "VM|--all [--here] [--bandwidth=MIB_S] [--cancel] [--keep=NODE]",
      "compare the replicas while the guest runs; or overwrite\n"
      "the blocks that differ with those of NODE",
      0,
      1,
      { "--all", "--here", "--bandwidth=", "--cancel", "--keep=" } },
    { "evacuate",
      "",
      "this node goes down: hand its guests over, end its\n"
      "standbys; 1: there are some left, ask again",
      0,
      0,
      { NULL } },
    { "force-boot",
      "VM --accept-data-loss",
      "nothing of it runs anywhere, whatever was agreed;\n"
      "this node's replica replaces the others",
      1,
      1,
      { "--accept-data-loss" } },
    { "discard",
      "VM --accept-data-loss",
      "this node's replica may be overwritten",
      1,
      1,
      { "--accept-data-loss" } },
    { "check",
      "FILE.xml [--disks=own]",
      "can this domain be protected, and by this host?",
      1,
      1,
      { "--disks=own" } },
    { "import",
      "VM [--output=FILE] [--disks=own] [--allow-guest-changes]",
      "make a VM of libvirt's one that can be protected",
      1,
      1,
      { "--output=", "--disks=own", "--allow-guest-changes" } },
    { "devices",
      "[TYPE...]",
      "which devices may be in a VM that is protected",
      0,
      60,
      { NULL } },
    { "health",
      "",
      "of the nodes: what watches them, what was found",
      0,
      0,
      { NULL } },
    { "doctor",
      "[--here]",
      "what the nodes, or this one, lack to protect VMs,\nand what helps",
      0,
      0,
      { "--here" } },
    { "metrics", "", "all of it for Prometheus", 0, 0, { NULL } },
    { "recording",
      "",
      "what kemarid did last, in a file for those who look\nfor a fault in it",
      0,
      0,
      { NULL } },
    { "fence",
      "NODE [--action=reboot|off] [--confirm-ms=N] [--leave-ms=N]",
      "have its kemarid end its QEMUs and put it down;\n"
      "--status NODE, --list: can they be fenced from here?",
      0,
      1,
      { "--action=", "--confirm-ms=", "--leave-ms=", "--status", "--list" } },
    { "replica", "VM", "what kemarid calls", 1, 1, { NULL } },
    { "check-files", "FILE.xml", "what kemarid calls", 1, 1, { NULL } },
    { "resource",
      "ACTION VM [--config=FILE] [--timeout-ms=N] [NAME=VALUE...]",
      "what the resource agent calls",
      2,
      60,
      { "--config=", "--timeout-ms=" } },
};

#define COMMANDS (sizeof(commands) / sizeof(commands[0]))

static const char exit_codes[] =
    "exit codes: 0 done, 1 failed, 2 usage, 3 no kemarid;\n"
    "  status: 0 all protected, 1 one without its standby, 2 one down or no "
    "quorum,\n"
    "  3 nobody knows; resource: OCF's\n";

static bool is_option_of(const struct command *command, const char *word)
{
    for (size_t i = 0; command->options[i]; i++) {
        const char *name = command->options[i];
        size_t len = strlen(name);

        if (strncmp(name, word, len) == 0 &&
            (name[len - 1] == '=' || word[len] == '\0')) {
            return true;
        }
    }
    return false;
}

static const struct command *find_command(const char *name)
{
    for (size_t i = 0; i < COMMANDS; i++) {
        if (strcmp(commands[i].name, name) == 0) {
            return &commands[i];
        }
    }
    return NULL;
}

static void help_of(const struct command *command)
{
    const char *rest = strchr(command->help, '\n');
    int len = (int)strcspn(command->help, "\n");

    printf("  %s %s\n%19s%.*s\n", command->name, command->words, "", len,
           command->help);
    if (rest) {
        printf("%19s%s\n", "", rest + 1);
    }
}

static int help(const struct command *command)
{
    puts("usage: kemarictl [--output-as=text|json|xml] COMMAND");
    for (size_t i = 0; i < COMMANDS; i++) {
        if (!command || command == &commands[i]) {
            help_of(&commands[i]);
        }
    }
    fputs(exit_codes, stdout);
    return KMR_CTL_DONE;
}

/* The command that begins most like `word`, or NULL. */
static const struct command *likely(const char *word)
{
    const struct command *best = NULL;
    size_t most = 1;

    for (size_t i = 0; i < COMMANDS; i++) {
        size_t same = 0;

        while (word[same] && word[same] == commands[i].name[same]) {
            same++;
        }
        if (same > most) {
            most = same;
            best = &commands[i];
        }
    }
    return best;
}

/* The value of option NAME=, or NULL. */
static const char *option(int argc, char **argv, const char *name)
{
    size_t len = strlen(name);

    for (int i = 0; i < argc; i++) {
        if (strncmp(argv[i], name, len) == 0 && argv[i][len] == '=') {
            return argv[i] + len + 1;
        }
    }
    return NULL;
}

static int usage_error(const struct command *command, const char *what,
                       const char *word)
{
    fprintf(stderr, "kemarictl: %s%s; ", what, word);
    if (command) {
        fprintf(stderr, "usage: kemarictl %s %s\n", command->name,
                command->words);
    } else {
        fputs("see kemarictl --help\n", stderr);
    }
    return KMR_CTL_USAGE;
}

static int unknown_command(const char *word)
{
    const struct command *meant = likely(word);

    if (!meant) {
        return usage_error(NULL, "unknown command ", word);
    }
    fprintf(stderr, "kemarictl: unknown command %s; did you mean %s?\n", word,
            meant->name);
    return KMR_CTL_USAGE;
}

/* -1: not a time. */
static int ms_of(int argc, char **argv, const char *name, int otherwise,
                 int most)
{
    const char *text = option(argc, argv, name);
    char *end;
    long ms;

    if (!text) {
        return otherwise;
    }
    errno = 0;
    ms = strtol(text, &end, 10);
    return errno || end == text || *end || ms < 1 || ms > most ? -1 : (int)ms;
}

/* How long an answer may take. */
static int timeout_of(const char *command, bool asks_only, int argc,
                      char **argv)
{
    int confirm_ms, leave_ms;

    if (strcmp(command, "force-boot") == 0 || strcmp(command, "discard") == 0) {
        return CHOICE_MS;
    }
    if (strcmp(command, "fence") != 0) {
        return ms_of(argc, argv, "timeout-ms", TIMEOUT_MS, TIMEOUT_MAX_MS);
    }
    confirm_ms = ms_of(argc, argv, "confirm-ms", KMR_FENCE_CONFIRM_MS,
                       KMR_FENCE_TIMEOUT_MAX_MS);
    leave_ms = ms_of(argc, argv, "leave-ms", KMR_FENCE_LEAVE_MS,
                     KMR_FENCE_TIMEOUT_MAX_MS);
    if (confirm_ms < 0 || leave_ms < 0 || asks_only) {
        return confirm_ms < 0 || leave_ms < 0 ? -1 : TIMEOUT_MS;
    }
    /* A node that is back has `leave_ms` once more to say so. */
    return confirm_ms + 2 * leave_ms + (int)KMR_FENCE_SETTLE_MAX_MS;
}

static const char *call_error(int err)
{
    switch (err) {
    case -ENOTCONN:
        return "no kemarid runs on this node";
    case -EBUSY:
        return "kemarid answers too many others";
    case -ETIMEDOUT:
        return "kemarid did not answer in time";
    case -EACCES:
    case -EPERM:
        return "kemarid lets in root and the group haclient only";
    case -EPROTO:
        return "kemarid is of another version";
    default:
        return strerror(-err);
    }
}

struct question {
    const char *command;
    const char *vm; /* who names a VM wants to see all of it */
    const char *words[WORDS_MAX];
    int count, timeout_ms;
    enum kmr_ctl_format format;
    bool all;   /* for people, too, all that kemarid says */
    bool here;  /* doctor: this node only */
    bool again; /* what it shows is no exit code */
};

/* One question; shows the answer. The code, or -errno (nothing shown). */
static int ask(const struct question *q)
{
    g_autofree char *out = NULL, *err = NULL;
    int shown = KMR_CTL_DONE;
    int code =
        kmr_ipc_call(q->count, q->words, q->timeout_ms + GRACE_MS, &out, &err);

    if (code >= 0) {
        if (out && *out) {
            shown = kmr_ctl_show(q->command, out, q->format, q->vm, q->all);
        }
        if (err && *err) {
            fprintf(stderr, "%s%s", err,
                    err[strlen(err) - 1] == '\n' ? "" : "\n");
        }
    }
    return code == 0 && !q->again ? shown : code;
}

/*
 * An action of the agent outlasts a restart of kemarid: a monitor or stop
 * waits a little, the others (nothing can be done without it) all their time.
 * So does each where a kemarid is there and has too many to answer.
 */
static int ask_patiently(struct question *q)
{
    const char *action = q->words[1];
    bool brief = strcmp(action, "monitor") == 0 ||
                 strcmp(action, "stop") == 0 || strcmp(action, "notify") == 0;
    int left_ms =
        brief && q->timeout_ms > RESTART_MS ? RESTART_MS : q->timeout_ms;
    int busy_ms = q->timeout_ms;
    int code;

    while (((code = ask(q)) == -ENOTCONN && left_ms > 0) ||
           (code == -EBUSY && busy_ms > 0)) {
        poll(NULL, 0, RETRY_MS);
        left_ms -= RETRY_MS;
        busy_ms -= RETRY_MS;
    }
    return code;
}

static int watch(struct question *q)
{
    bool tty = isatty(STDOUT_FILENO);
    int code;

    q->command = q->words[0] = "status";
    q->again = true;
    while (true) {
        if (tty) {
            fputs("\033[H\033[2J", stdout);
        }
        code = ask(q);
        if (code != 0) {
            return code;
        }
        if (fflush(stdout) != 0) {
            return KMR_CTL_FAILED; /* the reader went away */
        }
        poll(NULL, 0, WATCH_MS);
    }
}

static int format_of(const char *text)
{
    if (!text || strcmp(text, "text") == 0) {
        return KMR_CTL_TEXT;
    }
    if (strcmp(text, "json") == 0) {
        return KMR_CTL_JSON;
    }
    return strcmp(text, "xml") == 0 ? KMR_CTL_XML : -1;
}

static void insert_word(struct question *q, int index, const char *word)
{
    for (int i = q->count++; i > index; i--) {
        q->words[i] = q->words[i - 1];
    }
    q->words[index] = word;
}

int main(int argc, char **argv)
{
    struct question q = { 0 };
    const struct command *command = NULL;
    int given = 0, format, code;
    bool asks_only = false, own_disks = false, guest_changes = false;

    for (int i = 1; i < argc; i++) {
        bool is_option = argv[i][0] == '-';

        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            return help(command);
        }
        if (strcmp(argv[i], "--version") == 0) {
            puts("kemarictl " PACKAGE_VERSION);
            return KMR_CTL_DONE;
        }
        if (!command && !is_option) {
            command = find_command(argv[i]);
            if (!command) {
                return unknown_command(argv[i]);
            }
        } else if (!is_option) {
            q.vm = given++ ? q.vm : argv[i];
        } else if (strncmp(argv[i], "--output-as=", 12) == 0) {
            continue; /* ours; kemarid gives data */
        } else if (!command || !is_option_of(command, argv[i])) {
            return usage_error(command, "unknown option ", argv[i]);
        } else if (strcmp(argv[i], "--verbose") == 0 ||
                   strcmp(argv[i], "--all") == 0) {
            q.all = true; /* ours, too */
            continue;
        } else if (strcmp(argv[i], "--here") == 0) {
            q.here = true;
            continue;
        } else if (strcmp(argv[i], "--disks=own") == 0) {
            own_disks = true;
            continue;
        } else if (strcmp(argv[i], "--allow-guest-changes") == 0) {
            guest_changes = true;
            continue;
        }
        if (q.count == WORDS_MAX) {
            return usage_error(command, "too many words", "");
        }
        asks_only = asks_only || strcmp(argv[i], "--status") == 0 ||
                    strcmp(argv[i], "--list") == 0;
        if (is_option && strchr(argv[i], '=')) {
            argv[i] += 2;
        }
        /* kemarid expects the required arguments before all options. */
        insert_word(&q, !is_option && given <= command->min ? given : q.count,
                    argv[i]);
    }
    if (!command) {
        return usage_error(NULL, "no command", "");
    }
    if (given < command->min || given > command->max) {
        return usage_error(command,
                           given < command->min ? "too few words"
                                                : "too many words",
                           "");
    }
    format = format_of(option(argc, argv, "--output-as"));
    q.timeout_ms = timeout_of(command->name, asks_only, argc, argv);
    if (format < 0 || q.timeout_ms < 0) {
        return usage_error(command,
                           format < 0 ? "unknown format: text, json or xml"
                                      : "bad time-out: milliseconds",
                           "");
    }
    q.command = command->name;
    q.format = (enum kmr_ctl_format)format;
    if (strcmp(command->name, "check") == 0) {
        return kmr_ctl_check(q.words[1], own_disks, q.format, CONFIG_FILE);
    }
    if (strcmp(command->name, "check-files") == 0) {
        return kmr_ctl_check_files(q.words[1]);
    }
    if (strcmp(command->name, "import") == 0) {
        return kmr_ctl_import(q.vm, option(argc, argv, "output"), own_disks,
                              guest_changes, CONFIG_FILE);
    }
    if (strcmp(command->name, "replica") == 0) {
        return kmr_ctl_replica(q.vm);
    }
    if (strcmp(command->name, "devices") == 0) {
        return kmr_ctl_devices(given, q.words + 1, q.format);
    }
    if (strcmp(command->name, "protect") == 0) {
        return kmr_ctl_protect(q.vm);
    }
    if (strcmp(command->name, "verify") == 0) {
        const struct kmr_ctl_verify options = {
            .keep = option(argc, argv, "keep"),
            .mib_s = option(argc, argv, "bandwidth"),
            .all = q.all,
            .here = q.here,
            .cancel = g_strv_contains((const char *const *)argv, "--cancel"),
        };

        return kmr_ctl_verify(q.vm, &options);
    }
    if (strcmp(command->name, "drill") == 0) {
        return kmr_ctl_drill(q.vm);
    }
    if (strcmp(command->name, "doctor") == 0) {
        return kmr_ctl_collect_doctor(q.here, q.format, q.timeout_ms + GRACE_MS,
                                      CONFIG_FILE);
    }
    if (strcmp(command->name, "metrics") == 0) {
        return kmr_ctl_collect_metrics(q.timeout_ms + GRACE_MS);
    }
    code = strcmp(command->name, "watch") == 0      ? watch(&q)
           : strcmp(command->name, "resource") == 0 ? ask_patiently(&q)
                                                    : ask(&q);
    if (code >= 0) {
        return code;
    }
    if (strcmp(command->name, "resource") == 0) {
        return kmr_ctl_resource(q.words[1], q.words[2], q.timeout_ms, code,
                                call_error(code));
    }
    fprintf(stderr, "kemarictl: %s\n", call_error(code));
    if (strcmp(command->name, "status") == 0) {
        return KMR_CTL_UNKNOWN;
    }
    return code == -ENOTCONN ? KMR_CTL_NO_KEMARID : KMR_CTL_FAILED;
}
