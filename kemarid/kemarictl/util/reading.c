/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Forwards and serves the commands of a reader. See reading.h. */
#include "kemarictl/util/reading.h"

#include <errno.h>
#include <grp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <glib.h>

#include "common/readers.h"
#include "core/text.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/terminal.h"

#define REQUEST_MAX 4096
#define REQUEST_TIMEOUT_S 2
#define SEND_TIMEOUT_S 5
#define GREETING "+"
#define GREETING_TIMEOUT_S 15 /* Other readers may be ahead. */
#define WATCH_INTERVAL_MS 1000
#define CLEAR_SCREEN "\033[H\033[2J"

/*
 * These run as root for any reader. Add only what changes nothing, prints no
 * secret, opens no path that the user names, and ends by itself.
 */
static const struct {
    const char *command, *options;
} readings[] = {
    { "doctor", "--here" },
    { "domains", "" },
    { "events", "--availability --incidents --since --verbose" },
    { "health", "" },
    { "metrics", "" },
    { "overview", "" },
    { "status", "--all --backups --full" },
    { "streams", "" },
};

/* Returns true if `args` has only these `options`, and no operand but a VM. */
static bool has_only(const struct kmr_ctl_args *args, const char *options)
{
    g_auto(GStrv) allowed = g_strsplit(options, " ", -1);

    for (const char *const *option = args->options; *option; option++) {
        g_autofree char *name = g_strndup(*option, strcspn(*option, "="));

        if (strcmp(name, "--output-as") != 0 &&
            !g_strv_contains((const char *const *)allowed, name)) {
            return false;
        }
    }
    return args->operand_count == 0 ||
           strcmp(args->command->operands, "[VM]") == 0;
}

static bool only_reads(const char *command, const struct kmr_ctl_args *args)
{
    for (size_t i = 0; i < G_N_ELEMENTS(readings); i++) {
        if (strcmp(command, readings[i].command) == 0) {
            return has_only(args, readings[i].options);
        }
    }
    return false;
}

static void set_timeout(int fd, int direction, time_t seconds)
{
    const struct timeval timeout = { .tv_sec = seconds };

    setsockopt(fd, SOL_SOCKET, direction, &timeout, sizeof(timeout));
}

/* Appends the rest of `fd`. Returns false if that fails, or exceeds `max`. */
static bool read_all(int fd, size_t max, GString *text)
{
    char buffer[BUFSIZ];
    ssize_t got;

    do {
        got = TEMP_FAILURE_RETRY(read(fd, buffer, sizeof(buffer)));
        g_string_append_len(text, buffer, MAX(got, 0));
    } while (got > 0 && text->len <= max);
    return got == 0;
}

/* ---- The reader's end ---- */

bool kmr_ctl_reading_is_member(void)
{
    const struct group *group = getgrnam(KMR_READERS_GROUP);

    return group && (getegid() == group->gr_gid || group_member(group->gr_gid));
}

static void append_words(GString *request, const char *const *words)
{
    for (; *words; words++) {
        g_string_append_len(request, *words, (gssize)strlen(*words) + 1);
    }
}

/* Returns 0, -ENOTCONN if nobody listens for this user, or -ETIMEDOUT. */
static int exchange(const GString *request, GString *reply)
{
    const struct sockaddr_un address = { AF_UNIX, KMR_READERS_SOCKET };
    KMR_CTL_FD_AUTO int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char greeting;

    set_timeout(fd, SO_SNDTIMEO, GREETING_TIMEOUT_S);
    set_timeout(fd, SO_RCVTIMEO, GREETING_TIMEOUT_S);
    if (fd < 0 || connect(fd, (const void *)&address, sizeof(address)) != 0) {
        return errno == EAGAIN ? -ETIMEDOUT : -ENOTCONN;
    }
    if (send(fd, request->str, request->len, MSG_NOSIGNAL) < 0 ||
        shutdown(fd, SHUT_WR) != 0 ||
        TEMP_FAILURE_RETRY(read(fd, &greeting, 1)) != 1) {
        return -ETIMEDOUT;
    }
    /* The reply is read at once, so that a pager does not hold the child. */
    set_timeout(fd, SO_RCVTIMEO, KMR_READERS_TIMEOUT_MS / 1000);
    read_all(fd, SIZE_MAX, reply);
    /* A complete reply has the NUL and the exit status after the output. */
    return reply->len >= strlen(reply->str) + 2 ? 0 : -ETIMEDOUT;
}

/*
 * Forwards the command once, and prints `heading` before its output. Returns
 * like kmr_ctl_reading_forward(). `ret_failed` is set after an error message,
 * but not for a mere exit status, with which `status` reports a VM's state.
 */
static int forward(const char *command, const struct kmr_ctl_args *args,
                   const char *heading, bool *ret_failed)
{
    g_autoptr(GString) request = g_string_new(NULL);
    g_autoptr(GString) reply = g_string_new(NULL);

    g_string_printf(request, "%zu%c%s%c", kmr_ctl_terminal_columns(), '\0',
                    command, '\0');
    append_words(request, args->operands);
    append_words(request, args->options);
    *ret_failed = true;
    if (request->len > REQUEST_MAX) {
        return kmr_ctl_error_usage(
            kmr_ctl_fail(-E2BIG, "the arguments exceed %d bytes", REQUEST_MAX));
    }
    int err = exchange(request, reply);

    if (err == -ENOTCONN) {
        return -1;
    }
    if (err) {
        return kmr_ctl_error_report_call(kmr_ctl_fail(
            -ENOTCONN,
            "kemarid did not answer in time, or serves too many readers; try "
            "again"));
    }
    const char *trailer = strchr(reply->str, '\0') + 1;
    const char *errors = trailer + 1;
    int status = (unsigned char)trailer[0];

    printf("%s%s", heading, reply->str);
    *ret_failed = fflush(stdout) != 0 || (status != 0 && *errors);
    fputs(errors, stderr);
    return status;
}

int kmr_ctl_reading_forward(const struct kmr_ctl_args *args)
{
    /* `watch` repeats here, because kemarid serves few readers at a time. */
    bool repeats = strcmp(args->command->name, "watch") == 0;
    const char *command = repeats ? "status" : args->command->name;
    const char *heading = repeats && isatty(STDOUT_FILENO) ? CLEAR_SCREEN : "";
    bool failed;

    if (!only_reads(command, args)) {
        return -1;
    }
    int status = forward(command, args, heading, &failed);

    while (repeats && !failed) {
        poll(NULL, 0, WATCH_INTERVAL_MS);
        status = forward(command, args, heading, &failed);
    }
    return status;
}

/* ---- kemarid's child ---- */

static kmr_err check_reading(const struct kmr_ctl_args *args)
{
    if (!only_reads(args->command->name, args)) {
        return kmr_ctl_fail(-EPERM,
                            "permission denied: the group " KMR_READERS_GROUP
                            " may only look");
    }
    /* The name becomes part of XPaths and paths. */
    if (args->operands[0] && !kmr_text_is_name(args->operands[0])) {
        return kmr_ctl_fail(-EINVAL, "invalid VM name");
    }
    return 0;
}

static int run_reading(const struct kmr_ctl_args *args)
{
    TRY(kmr_ctl_error_report(check_reading(args)));
    return args->command->main(args);
}

/* Runs the request on the standard input, and returns its exit status. */
static int run_request(void)
{
    g_autoptr(GString) request = g_string_new(NULL);
    g_autoptr(GPtrArray) words = g_ptr_array_new();

    alarm(REQUEST_TIMEOUT_S); /* SIGALRM ends a child whose reader stalls. */
    bool complete = read_all(STDIN_FILENO, REQUEST_MAX, request);
    bool ends_with_nul = request->len > 0 && !request->str[request->len - 1];

    alarm(0);
    if (!complete || !ends_with_nul) {
        return kmr_ctl_error_usage(kmr_ctl_fail(-EINVAL, "malformed request"));
    }
    for (size_t at = 0; at < request->len;
         at += strlen(request->str + at) + 1) {
        g_ptr_array_add(words, request->str + at);
    }
    /* The first word is the width. The parser skips it, as a program's name. */
    setenv("COLUMNS", request->str, 1);
    return kmr_ctl_command_dispatch((int)words->len, (char **)words->pdata,
                                    run_reading);
}

/*
 * The standard input is the reader's connection, and becomes stdout, too.
 * stderr is collected in a memfd, because it is sent last.
 */
static int serve_main(const struct kmr_ctl_args *)
{
    KMR_CTL_FD_AUTO int errors = memfd_create("stderr", MFD_CLOEXEC);
    g_autoptr(GString) trailer = g_string_new(NULL);
    int status;

    prctl(PR_SET_PDEATHSIG, SIGKILL); /* Only kemarid has the deadline. */
    set_timeout(STDIN_FILENO, SO_SNDTIMEO, SEND_TIMEOUT_S);
    if (errors < 0 || send(STDIN_FILENO, GREETING, 1, 0) != 1 ||
        dup2(STDIN_FILENO, STDOUT_FILENO) < 0 ||
        dup2(errors, STDERR_FILENO) < 0) {
        return kmr_ctl_error_report(
            kmr_ctl_fail(-ENOTSOCK, "the input is no reader's connection"));
    }
    status = run_request();
    g_string_printf(trailer, "%c%c", '\0', status);
    lseek(errors, 0, SEEK_SET);
    read_all(errors, SIZE_MAX, trailer);
    /* Without the trailer, the reader discards an incomplete output. */
    if (fflush(stdout) != 0 || ferror(stdout)) {
        return KMR_CTL_FAILED;
    }
    fwrite(trailer->str, 1, trailer->len, stdout);
    return KMR_CTL_SUCCESS;
}

KMR_CTL_COMMAND(serve_reader) = {
    .name = "serve-reader",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Run a command that only reads, for a member of the group",
    .main = serve_main,
};
