/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Records commands and their users in the history. See command_log.h. */
#include "kemarictl/vm/command_log.h"

#include <pwd.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>

#include "common/file.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/client.h"

#define WAIT_MS 2000
#define ERROR_MAX 150 /* bytes, which leaves room for the command */

static bool has_begun; /* The running command's start is recorded. */
static char *headline; /* of the running command, or NULL */

/* Returns the person behind sudo, su or Cockpit, or NULL. */
static const char *login_name(void)
{
    const char *text =
        getenv("SUDO_UID") ? getenv("SUDO_UID") : getenv("PKEXEC_UID");
    char login[16];
    guint64 uid;

    kmr_file_line(login, sizeof(login), "/proc/self/loginuid");
    /* Without a login, the kernel's loginuid is G_MAXUINT32. */
    if (!g_ascii_string_to_unsigned(text ? text : login, 10, 0, G_MAXUINT32 - 1,
                                    &uid, NULL)) {
        return NULL;
    }
    const struct passwd *user = getpwuid((uid_t)uid);

    return user ? kmr_ctl_text("%s", user->pw_name)
                : kmr_ctl_text("user %u", (unsigned)uid);
}

/*
 * Returns the command's name for the history. `backup` also changes labels, but
 * a failure of that is no failed backup, and must alert nobody.
 */
static const char *subject_of(const struct kmr_ctl_args *args)
{
    if (strcmp(args->command->name, "backup") == 0 &&
        (kmr_ctl_command_value(args, "--unlabel") ||
         kmr_ctl_command_value(args, "--from"))) {
        return "label";
    }
    return args->command->name;
}

/* systemd sets INVOCATION_ID in a unit, such as that of a timer. */
static bool is_scheduled(void)
{
    return !login_name() && getenv("INVOCATION_ID");
}

static const char *author_of(bool scheduled)
{
    const char *login = login_name();
    const char *account = scheduled ? "systemd" : g_get_user_name();

    return kmr_ctl_text("%s ran on %s", login ? login : account,
                        g_get_host_name());
}

const char *kmr_ctl_command_log_author(void)
{
    return author_of(is_scheduled());
}

/* Returns the command as it was typed, without what forwarding has added. */
static const char *typed_line(const struct kmr_ctl_args *args)
{
    struct kmr_ctl_args typed = *args;
    int count = 0;

    for (const char *const *option = args->options; *option; option++) {
        if (!g_str_has_prefix(*option, "--forwarded")) {
            typed.options[count++] = *option;
        }
    }
    typed.options[count] = NULL;
    g_autofree char *line = kmr_ctl_command_line(&typed);

    /* kmr_ctl_command_line() leaves the consent out. */
    return kmr_ctl_text("%s%s", line,
                        kmr_ctl_command_flag(args, "--accept-data-loss")
                            ? " --accept-data-loss"
                            : "");
}

static void record(const struct kmr_ctl_args *args, const char *vm,
                   const char *state, const char *error)
{
    const char *author = kmr_ctl_command_value(args, KMR_CTL_FORWARDED_BY);
    /* A forwarded backup runs in a unit, too, but no timer has started it. */
    bool scheduled =
        is_scheduled() && !kmr_ctl_command_flag(args, "--forwarded");
    const char *text =
        kmr_ctl_text("%s: %s", author ? author : author_of(scheduled),
                     typed_line(args));

    if (error) {
        text =
            kmr_ctl_text("%.*s; %s", (int)MIN(strcspn(error, "\n"), ERROR_MAX),
                         error, text);
    }
    if (headline) {
        text = kmr_ctl_text("%s. %s", text, headline);
    }
    /* The history treats a timer's routine work as a detail. */
    if (scheduled && strcmp(state, "started") == 0 &&
        (args->command->group == KMR_CTL_GROUP_BACKUP ||
         strcmp(args->command->name, "verify") == 0)) {
        state = "scheduled";
    }
    QUIETLY(kmr_ctl_client_call(KMR_ARGV("record", "command", state,
                                         vm ? vm : "", subject_of(args), text),
                                WAIT_MS, NULL));
}

void kmr_ctl_command_log_begin(const struct kmr_ctl_args *args, const char *vm,
                               const char *plan)
{
    has_begun = true;
    headline = g_strdup(plan);
    record(args, vm, "started", NULL);
}

void kmr_ctl_command_log_end(const struct kmr_ctl_args *args, const char *vm,
                             const char *error)
{
    bool is_failed_backup = error && strcmp(subject_of(args), "backup") == 0 &&
                            !kmr_ctl_command_flag(args, "--dry-run");

    if (has_begun || is_failed_backup) {
        record(args, vm, error ? "failed" : "done", error);
    }
    has_begun = false;
    g_clear_pointer(&headline, g_free);
}
