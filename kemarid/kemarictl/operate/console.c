/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl console`, which relays the terminal to a session of
 * `virsh console` (console_session.h). A connection to a dead host hangs for
 * minutes, so the command polls kemarid's status, and opens a session to each
 * new primary at once. relay() is the loop that does both.
 */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

#include <glib.h>

#include "common/clock.h"
#include "core/text.h"
#include "kemarictl/operate/console_session.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/vm.h"

#define REMOTE_URI_DEFAULT "qemu+ssh://{node}/system"
#define ESCAPE ('\035') /* Ctrl-] */
#define POLL_MS 200
#define STATUS_TIMEOUT_MS 1000
/* The status needs this time to show that a session's QEMU has ended. */
#define SETTLE_MS 3000u
#define INPUT_MAX 65536u

struct console {
    const char *vm;
    const char *domain; /* its UUID, or else its name */
    bool force;         /* --force applies only to the first session. */
    bool on_terminal, input_ended; /* These describe stdin. */
    bool done;                     /* The command ends. */
    GByteArray *input;             /* what the session has yet to take */

    /* These describe the present or the last session. */
    struct kmr_ctl_console_session session;
    char instance[KMR_UUID_MAX], node[KMR_NODE_MAX]; /* of its QEMU */
    char *uri;
    uint64_t opened_ms;  /* 0 before the first session */
    uint64_t settled_ms; /* Until then, its end is not acted on. */
    char *messages;      /* virsh's errors, once it has ended */
    bool connected;      /* virsh had reached libvirt. */
    bool may_reopen;     /* It had worked, so its end is no failure. */
    bool waiting;        /* The guest was announced as out of reach. */
};

static bool write_all(int fd, const char *data, size_t size)
{
    while (size > 0) {
        ssize_t count = write(fd, data, size);

        if (count >= 0) {
            data += count;
            size -= (size_t)count;
        } else if (errno == EAGAIN) {
            poll(&(struct pollfd){ .fd = fd, .events = POLLOUT }, 1, POLL_MS);
        } else {
            return false;
        }
    }
    return true;
}

/* Prints a notice on a line of its own. A raw terminal needs the CR. */
static void announce(const struct console *console, const char *what,
                     const char *node)
{
    const char *end = isatty(STDERR_FILENO) ? "\r\n" : "\n";

    dprintf(STDERR_FILENO, "%s[%s %s%s%s]%s", console->opened_ms ? end : "",
            console->vm, what, node,
            console->on_terminal ? "; to quit, press Ctrl-]" : "", end);
}

/* ---- Following the guest ---- */

static char *uri_of(const char *node, const char *local)
{
    const char *remote = kmr_ctl_settings()->remote_uri;

    if (strcmp(node, local) == 0) {
        return g_strdup(kmr_ctl_program_libvirt_uri());
    }
    GString *uri = g_string_new(remote[0] ? remote : REMOTE_URI_DEFAULT);

    g_string_replace(uri, "{node}", node, 0);
    return g_string_free(uri, FALSE);
}

static void close_session(struct console *console)
{
    uint64_t now_ms = kmr_now_ms();

    if (console->session.pid == 0) {
        return;
    }
    g_clear_pointer(&console->messages, g_free);
    console->connected =
        kmr_ctl_console_session_close(&console->session, &console->messages);
    /* A session that has lasted may have ended with a restart of libvirtd. */
    console->may_reopen =
        console->connected && now_ms > console->opened_ms + SETTLE_MS;
    console->settled_ms = now_ms + SETTLE_MS;
    g_byte_array_set_size(console->input, 0);
}

static kmr_err open_session(struct console *console,
                            const struct kmr_info_instance *primary,
                            const char *local)
{
    bool force = console->force;

    close_session(console);
    announce(console, "runs on ", primary->node);
    g_strlcpy(console->instance, primary->instance, sizeof(console->instance));
    g_strlcpy(console->node, primary->node, sizeof(console->node));
    g_free(console->uri);
    console->uri = uri_of(primary->node, local);
    console->opened_ms = kmr_now_ms();
    console->force = console->waiting = false;
    return kmr_ctl_console_session_open(&console->session, console->uri,
                                        console->domain, force);
}

static kmr_err explain_failure(const struct console *console, const char *local)
{
    const char *node = console->node;

    if (console->connected) {
        return kmr_ctl_fail(
            -EIO,
            "cannot open the console of %s on %s: %s\nIf somebody else has it, "
            "add --force. If the guest has no <console type='pty'/>, add one "
            "with `kemarictl edit`, or "
            "use the display in: kemarictl status %s",
            console->vm, node, console->messages, console->vm);
    }
    if (strcmp(node, local) == 0) {
        return kmr_ctl_fail(-EIO, "cannot connect to %s: %s", console->uri,
                            console->messages);
    }
    return kmr_ctl_fail(
        -EIO,
        "%s runs on %s, where libvirt cannot be reached: %s\nTo allow %s, %s"
        "set remote_uri in the section [libvirt] of " KMR_CTL_CONFIG_FILE
        ". Or run this command on %s.",
        console->vm, node, console->messages, console->uri,
        strstr(console->uri, "ssh://")
            ? "give this user an SSH login on each host, as with ssh-copy-id. "
              "For another way, "
            : "set up libvirt's remote access on each host, or ",
        node);
}

/*
 * Reads the status, and opens a session if the guest has a new QEMU. An open
 * session otherwise goes on, even without a reply of kemarid. One that has
 * ended is reopened or reported, once the guest is known to run on in the same
 * QEMU.
 */
static kmr_err follow(struct console *console)
{
    json_auto_t *reply = NULL;
    int err = QUIETLY(kmr_ctl_client_call(KMR_ARGV("status", console->vm),
                                          STATUS_TIMEOUT_MS, &reply));
    KMR_INFO_AUTO struct kmr_info_status *status =
        kmr_info_status_new(err ? NULL : reply);
    const struct kmr_info_pair *pair =
        KMR_INFO_FIND(status->pairs, name, console->vm);
    /* libvirt may not have the domain of a QEMU that is starting. */
    bool runs = pair && *pair->primary.instance &&
                !g_str_equal(pair->primary.run_state, "prelaunch");

    if (runs && strcmp(pair->primary.instance, console->instance) != 0) {
        return open_session(console, &pair->primary, status->node);
    }
    if (console->session.pid != 0) {
        return 0;
    }
    /* The session has ended. Without a guest, that is no failure. */
    if (!runs || pair->stale || kmr_ctl_pair_status_is(pair, "holding")) {
        if (!console->waiting) {
            announce(console, "is out of reach; waiting for it", "");
        }
        console->waiting = true;
        console->settled_ms = kmr_now_ms() + SETTLE_MS;
        return 0;
    }
    if (kmr_now_ms() < console->settled_ms) {
        return 0;
    }
    return console->may_reopen || console->waiting
               ? open_session(console, &pair->primary, status->node)
               : explain_failure(console, status->node);
}

/* ---- Passing the bytes ---- */

/* A key that is pressed without a session must not reach a later one. */
static void read_input(struct console *console)
{
    char data[4096];
    ssize_t count = read(STDIN_FILENO, data, sizeof(data));
    const char *escape = count > 0 ? memchr(data, ESCAPE, (size_t)count) : NULL;

    if (count <= 0) {
        console->input_ended = count == 0 || errno != EAGAIN;
        console->done = console->input_ended && console->on_terminal;
        return;
    }
    console->done = escape != NULL;
    if (console->session.pid != 0 && console->input->len < INPUT_MAX) {
        g_byte_array_append(console->input, (const guint8 *)data,
                            (guint)(escape ? escape - data : count));
    }
}

/* Passes the pending input to virsh, and its output to the user. */
static void serve_session(struct console *console)
{
    GByteArray *input = console->input;
    char data[4096];
    ssize_t count =
        input->len ? write(console->session.pty, input->data, input->len) : 0;

    g_byte_array_remove_range(input, 0, (guint)MAX(count, 0));
    count = read(console->session.pty, data, sizeof(data));
    if (count > 0) {
        console->done |= !write_all(STDOUT_FILENO, data, (size_t)count);
    } else if (count == 0 || errno != EAGAIN) {
        close_session(console);
    }
}

/* A pipe waits for the session, but a terminal must always be able to quit. */
static bool wants_input(const struct console *console)
{
    return !console->input_ended &&
           (console->on_terminal ||
            (console->input->len == 0 &&
             kmr_ctl_console_session_is_ready(&console->session)));
}

static kmr_err relay(struct console *console, int signals)
{
    uint64_t due_ms = 0; /* of the next status; the first is read at once */

    while (!console->done) {
        struct pollfd fds[] = {
            { .fd = signals, .events = POLLIN },
            { .fd = wants_input(console) ? STDIN_FILENO : -1,
              .events = POLLIN },
            { .fd = console->session.pid ? console->session.pty : -1,
              .events = console->input->len ? POLLIN | POLLOUT : POLLIN },
        };

        poll(fds, G_N_ELEMENTS(fds), due_ms ? POLL_MS : 0);
        if (fds[1].revents) {
            read_input(console);
        }
        if (console->session.pid != 0) {
            serve_session(console);
        }
        console->done |= fds[0].revents != 0;
        if (!console->done && kmr_now_ms() >= due_ms) {
            TRY(follow(console));
            due_ms = kmr_now_ms() + POLL_MS;
        }
    }
    return 0;
}

/* A signal stays pending until the terminal is restored, and then acts. */
static kmr_err relay_on_raw_terminal(struct console *console)
{
    static const int numbers[] = { SIGHUP, SIGINT, SIGQUIT, SIGPIPE, SIGTERM };
    struct termios saved, raw;
    sigset_t blocked, before;

    sigemptyset(&blocked);
    for (size_t i = 0; i < G_N_ELEMENTS(numbers); i++) {
        sigaddset(&blocked, numbers[i]);
    }
    sigprocmask(SIG_BLOCK, &blocked, &before);
    KMR_CTL_FD_AUTO int signals = signalfd(-1, &blocked, SFD_CLOEXEC);

    console->on_terminal = tcgetattr(STDIN_FILENO, &saved) == 0;
    if (console->on_terminal) {
        raw = saved;
        cfmakeraw(&raw);
        tcsetattr(STDIN_FILENO, TCSANOW, &raw);
    }
    int err = relay(console, signals);

    close_session(console);
    if (console->on_terminal) {
        tcsetattr(STDIN_FILENO, TCSANOW, &saved);
        dprintf(STDERR_FILENO, "\n");
    }
    sigprocmask(SIG_SETMASK, &before, NULL);
    return err;
}

/* ---- The command ---- */

static kmr_err check(struct kmr_ctl_vm *vm)
{
    g_autofree char *virsh = g_find_program_in_path("virsh");

    if (!kmr_text_is_name(vm->name)) {
        return kmr_ctl_fail(-EINVAL, "invalid VM name: %s", vm->name);
    }
    TRY(kmr_ctl_vm_refresh(vm));
    /* A guest that is being taken over has no primary for a moment. */
    if (!vm->primary[0] && !vm->standby[0]) {
        QUIETLY(kmr_ctl_vm_load(vm));
        TRY(kmr_ctl_vm_require(vm, KMR_CTL_NEEDS_GUEST));
    }
    /* A node that only votes needs no libvirt. */
    if (!virsh) {
        return kmr_ctl_fail(-ENOENT,
                            "the console needs virsh, which %s lacks; run this "
                            "command on %s, or install libvirt-clients here",
                            vm->node,
                            vm->primary[0] ? vm->primary : vm->standby);
    }
    return 0;
}

static int console_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_VM_AUTO struct kmr_ctl_vm vm = { .name = args->operands[0] };
    g_autoptr(GByteArray) input = g_byte_array_new();
    struct console console = {
        .vm = vm.name,
        .force = kmr_ctl_command_flag(args, "--force"),
        .input = input,
    };

    TRY(kmr_ctl_error_report_call(check(&vm)));
    bool defined =
        QUIETLY(kmr_ctl_vm_require(&vm, KMR_CTL_NEEDS_DEFINITION)) == 0;

    /* virsh would take a name of digits for the number of another domain. */
    console.domain = defined ? vm.definition->domain->uuid : vm.name;
    int status = kmr_ctl_error_report(relay_on_raw_terminal(&console));

    g_free(console.uri);
    g_free(console.messages);
    return status;
}

static const struct kmr_ctl_option options[] = {
    { "--force", NULL, "Disconnect whoever has the console now", false },
    { 0 },
};

KMR_CTL_COMMAND(console) = {
    .name = "console",
    .operands = "VM",
    .options = options,
    .group = KMR_CTL_GROUP_OPERATION,
    .summary = "Open a guest's serial console, and follow the guest",
    .details = "To quit, press Ctrl-]. Another host is reached by libvirt's "
               "remote access,\nby default through SSH.",
    .unprivileged = true,
    .main = console_main,
};
