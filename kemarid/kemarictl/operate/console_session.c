/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs `virsh console` on a pseudoterminal. See console_session.h. */
#include "kemarictl/operate/console_session.h"

#include <errno.h>
#include <fcntl.h>
#include <pty.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <glib.h>

#include "kemarictl/util/fd.h"

/*
 * virsh has one exit status for all errors. So it is told to print this mark
 * once it has connected, which tells a failed connection from a failed console.
 */
#define MARK "kemarictl-connected"
#define LOG_MAX 2048

static G_GNUC_NORETURN void run_virsh(int log, const char *uri,
                                      const char *commands)
{
    sigset_t none;

    /* virsh must die of SIGHUP when the master closes, whatever it inherits. */
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    signal(SIGHUP, SIG_DFL);
    dup2(log, STDERR_FILENO);
    execlp("virsh", "virsh", "--quiet", "--connect", uri, commands, NULL);
    dprintf(STDERR_FILENO, "cannot run virsh: %s", strerror(errno));
    _exit(1);
}

kmr_err kmr_ctl_console_session_open(struct kmr_ctl_console_session *session,
                                     const char *uri, const char *domain,
                                     bool force)
{
    g_autofree char *commands =
        g_strdup_printf("echo --err " MARK "; console --domain %s%s", domain,
                        force ? " --force" : "");
    KMR_CTL_FD_AUTO int log = memfd_create("virsh", MFD_CLOEXEC);
    int pty = -1;
    pid_t pid = log < 0 ? -1 : forkpty(&pty, NULL, NULL, NULL);

    if (pid == 0) {
        run_virsh(log, uri, commands);
    }
    if (pid < 0) {
        return kmr_ctl_fail(-errno, "cannot run virsh: %s", strerror(errno));
    }
    fcntl(pty, F_SETFL, O_NONBLOCK);
    *session =
        (struct kmr_ctl_console_session){ pid, pty, kmr_ctl_fd_steal(&log) };
    return 0;
}

bool kmr_ctl_console_session_is_ready(
    const struct kmr_ctl_console_session *session)
{
    struct termios mode;

    return session->pid != 0 && tcgetattr(session->pty, &mode) == 0 &&
           !(mode.c_lflag & ICANON);
}

bool kmr_ctl_console_session_close(struct kmr_ctl_console_session *session,
                                   char **ret_messages)
{
    char text[LOG_MAX + 1] = "", *mark;

    /* The child may not lead its process group yet. */
    kill(session->pid, SIGKILL);
    kill(-session->pid, SIGKILL);
    waitpid(session->pid, NULL, 0);
    if (pread(session->log, text, LOG_MAX, 0) < 0) {
        text[0] = '\0';
    }
    close(session->pty);
    close(session->log);
    *session = (struct kmr_ctl_console_session){ 0 };
    mark = strstr(text, MARK);
    g_autoptr(GString) messages =
        g_string_new(mark ? mark + strlen(MARK) : text);

    g_string_replace(messages, "error: ", "", 0);
    g_string_replace(messages, "\r", "", 0);
    *ret_messages = g_strdup(g_strstrip(messages->str));
    return mark != NULL;
}
