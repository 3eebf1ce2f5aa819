/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Runs a backup on another node; see forward.h. A detached supervisor waits for
 * the command there, and holds a lock on a directory with its results.
 */
#include "kemarictl/vm/forward.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/wait.h>

#include "kemarictl/util/command.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/unit.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/command_log.h"
#include "kemarictl/vm/task.h"

#define PREFIX "forward-"
#define STATUS "status"
#define CHUNK_BYTES 16384
#define POLL_MS 250u
#define QUIET_MS 10000u   /* A task waits this long for more output. */
#define LINGER_MS 120000u /* The results wait this long for a lost caller. */
#define RETURN_MS 30000u  /* kemarid may restart in this time. */

#define FORWARD_REQUEST(X, OPTIONAL)                                      \
    X(id, TEXT)                                                           \
    OPTIONAL(args, TEXTS)  /* Only the first request has these. */        \
    OPTIONAL(author, TEXT) /* Release 0.3 would refuse it among them. */  \
    OPTIONAL(done, BOOL)   /* The caller has got the exit status. */      \
    X(stdout, INT)         /* the bytes that the caller has got so far */ \
    X(stderr, INT)
#define FORWARD_REPLY(X, OPTIONAL)                                            \
    X(stdout, TEXT) /* what follows, in Base64, since it need not be UTF-8 */ \
    X(stderr, TEXT)                                                           \
    OPTIONAL(status, INT)
KMR_CTL_TASK(forward, FORWARD_REQUEST, FORWARD_REPLY, .name = "forward",
             .form = KMR_CTL_REPLY_IN_OUT);

/* ---- The node that makes the backup ---- */

/* Returns the exit status. The output goes to files in the directory `path`. */
static int run_backup(const char *path, const char **args)
{
    g_autoptr(GStrvBuilder) builder = g_strv_builder_new();
    KMR_CTL_FD_AUTO int out = QUIETLY(kmr_ctl_root_dir_create(path, "stdout"));
    KMR_CTL_FD_AUTO int log = QUIETLY(kmr_ctl_root_dir_create(path, "stderr"));
    g_autoptr(GError) error = NULL;
    g_auto(GStrv) argv = NULL;
    GPid pid;
    int status;

    g_strv_builder_add_many(builder, "kemarictl", "backup", NULL);
    KMR_INFO_EACH(arg, args) {
        g_strv_builder_add(builder, arg);
    }
    argv = kmr_ctl_unit_leave(builder);
    if (!g_spawn_async_with_fds("/", argv, NULL,
                                G_SPAWN_SEARCH_PATH | G_SPAWN_DO_NOT_REAP_CHILD,
                                NULL, NULL, &pid, -1, out, log, &error)) {
        dprintf(log, "kemarictl: %s\n", error->message);
        return KMR_CTL_FAILED;
    }
    if (TEMP_FAILURE_RETRY(waitpid(pid, &status, 0)) != pid ||
        !WIFEXITED(status)) {
        dprintf(log, "kemarictl: the backup was killed\n");
        return KMR_CTL_FAILED;
    }
    return WEXITSTATUS(status);
}

static void supervise(const char *path, const char **args)
{
    struct kmr_ctl_wait wait = { .timeout_ms = LINGER_MS };
    g_autofree char *status = g_strdup_printf("%d", run_backup(path, args));

    QUIETLY(kmr_ctl_root_dir_write(path, STATUS, status));
    while (kmr_ctl_wait_next(&wait) && access(path, F_OK) == 0) {
        /* The caller's last task removes the directory. */
    }
    kmr_ctl_root_dir_remove(KMR_CTL_RUN_DIR, strrchr(path, '/') + 1);
}

/*
 * kemarid kills the process group of a task that has ended, so the supervisor
 * gets its own session. It inherits the lock, which shows that it is alive.
 */
static kmr_err start_supervisor(const char *path, const char **args)
{
    TRY(kmr_ctl_root_dir_make(path));

    KMR_CTL_FD_AUTO int lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    pid_t pid = lock >= 0 && flock(lock, LOCK_EX | LOCK_NB) == 0 ? fork() : -1;

    if (pid < 0) {
        return kmr_ctl_error_file("use", path, -errno);
    }
    if (pid == 0) {
        int null = open("/dev/null", O_RDWR | O_CLOEXEC);

        for (int fd = STDIN_FILENO; null >= 0 && fd <= STDERR_FILENO; fd++) {
            dup2(null, fd);
        }
        if (setsid() >= 0 && fork() == 0) {
            supervise(path, args);
        }
        _exit(0);
    }
    TEMP_FAILURE_RETRY(waitpid(pid, NULL, 0));
    return 0;
}

static bool is_supervised(const char *path)
{
    KMR_CTL_FD_AUTO int lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    return lock >= 0 && flock(lock, LOCK_SH | LOCK_NB) != 0;
}

static const char *read_output(const char *path, const char *name, off_t offset)
{
    KMR_CTL_FD_AUTO int fd = QUIETLY(kmr_ctl_root_dir_open(path, name));
    guchar data[CHUNK_BYTES];
    ssize_t bytes = fd < 0 ? 0 : pread(fd, data, sizeof(data), offset);

    return kmr_ctl_keep(g_base64_encode(data, (gsize)MAX(bytes, 0)), g_free);
}

static const char **list_args(const struct forward_request *request)
{
    const char **args = NULL;

    if (request->has_author) {
        KMR_CTL_APPEND(args, kmr_ctl_text(KMR_CTL_FORWARDED_BY "=%s",
                                          request->author));
    }
    KMR_INFO_EACH(arg, request->args) {
        KMR_CTL_APPEND(args, arg);
    }
    return args;
}

/*
 * The first request starts the backup. Each further one gets the next output,
 * or the exit status once all output is fetched, or nothing after QUIET_MS.
 * Any reply can get lost, so the results stay until the caller is `done`.
 */
static kmr_err forward_run(const struct forward_request *request,
                           struct forward_reply *reply)
{
    struct kmr_ctl_wait wait = { .timeout_ms = QUIET_MS,
                                 .interval_ms = POLL_MS };
    const char *name = kmr_ctl_text(PREFIX "%s", request->id);
    const char *path = kmr_ctl_text(KMR_CTL_RUN_DIR "/%s", name);

    if (!g_uuid_string_is_valid(request->id)) {
        return kmr_ctl_fail(-EINVAL, "invalid ID");
    }
    if (request->has_args) {
        return start_supervisor(path, list_args(request));
    }
    if (request->has_done) {
        kmr_ctl_root_dir_remove(KMR_CTL_RUN_DIR, name);
        return 0;
    }
    while (kmr_ctl_wait_next(&wait)) {
        /*
         * These are read before the output. So if they show that the backup has
         * ended, the output that is read next is complete.
         */
        bool alive = is_supervised(path);
        g_autofree char *status = QUIETLY(kmr_ctl_root_dir_read(path, STATUS));

        reply->stdout = read_output(path, "stdout", request->stdout);
        reply->stderr = read_output(path, "stderr", request->stderr);
        if (*reply->stdout || *reply->stderr) {
            return 0;
        }
        if (status) {
            KMR_INFO_SET(reply, status, g_ascii_strtoll(status, NULL, 10));
            return 0;
        }
        /* LINGER_MS has passed, or the node has rebooted. */
        if (access(path, F_OK) != 0) {
            return kmr_ctl_fail(-ESRCH, "that node has no trace of it");
        }
        if (!alive) {
            kmr_ctl_root_dir_remove(KMR_CTL_RUN_DIR, name);
            return kmr_ctl_fail(-ESRCH, "it was killed");
        }
    }
    return 0;
}

/* ---- The caller ---- */

/* Returns the number of bytes. */
static long long print_output(FILE *file, const char *base64)
{
    gsize bytes;
    g_autofree guchar *data = g_base64_decode(base64, &bytes);

    fwrite(data, 1, bytes, file);
    fflush(file);
    return (long long)bytes;
}

static kmr_err follow(const char *node, const char *id, int *ret_status)
{
    struct kmr_ctl_wait wait = { .timeout_ms = RETURN_MS };
    struct forward_request request = { .id = id };
    int err = 0;

    /* -ESRCH says that no result will come. Any other error is retried. */
    while (err != -ESRCH && kmr_ctl_wait_next(&wait)) {
        KMR_CTL_SCRATCH_SCOPE;
        struct forward_reply reply;

        err = KMR_CTL_CALL(forward, node, &request, &reply);
        if (err) {
            continue;
        }
        kmr_ctl_wait_restart(&wait);
        request.stdout += print_output(stdout, reply.stdout);
        request.stderr += print_output(stderr, reply.stderr);
        if (reply.has_status) {
            *ret_status = (int)reply.status;
            KMR_INFO_SET(&request, done, true);
            QUIETLY(KMR_CTL_CALL(forward, node, &request, NULL));
            return 0;
        }
    }
    return err ? err : kmr_ctl_fail(-ETIMEDOUT, "no answer");
}

static kmr_err start_on(const char *node, const char *id, const char **args)
{
    struct forward_request request = { .id = id,
                                       .args = args,
                                       .has_args = true };

    KMR_INFO_SET(&request, author, kmr_ctl_command_log_author());
    KMR_INFO_EACH(arg, args) {
        if (!g_utf8_validate(arg, -1, NULL)) {
            return kmr_ctl_fail(-EILSEQ, "%s is not UTF-8", arg);
        }
    }
    return KMR_CTL_CALL(forward, node, &request, NULL);
}

static kmr_err run_on(const char *node, const char **args, int *ret_status)
{
    g_autofree char *id = g_uuid_string_random();

    fflush(stdout);
    TRY(kmr_ctl_error_prefix(start_on(node, id, args),
                             "cannot start the backup on %s: ", node));
    return kmr_ctl_error_prefix(follow(node, id, ret_status),
                                "the backup on %s has no known result: ", node);
}

int kmr_ctl_forward_backup(const char *node, const char *const *args)
{
    int status = KMR_CTL_FAILED;
    int err = run_on(node, (const char **)args, &status);

    return err ? kmr_ctl_error_report(err) : status;
}
