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
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/util/unit.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/nodes.h"

#define TASK "forward"
#define PREFIX "forward-"
#define STATUS "status"
#define CHUNK_BYTES 16384
#define POLL_MS 250u
#define QUIET_MS 10000u   /* A task waits this long for more output. */
#define LINGER_MS 120000u /* The results wait this long for a lost caller. */
#define RETURN_MS 30000u  /* kemarid may restart in this time. */

/* These name the files, and the members of a request and of its reply. */
static const char *const streams[] = { "stdout", "stderr" };

/* ---- The node that makes the backup ---- */

static int run(const char *path, const json_t *args)
{
    g_autoptr(GStrvBuilder) builder = g_strv_builder_new();
    KMR_CTL_FD_AUTO int out =
        QUIETLY(kmr_ctl_root_dir_create(path, streams[0]));
    KMR_CTL_FD_AUTO int log =
        QUIETLY(kmr_ctl_root_dir_create(path, streams[1]));
    g_autoptr(GError) error = NULL;
    g_auto(GStrv) argv = NULL;
    GPid pid;
    int status;

    g_strv_builder_add_many(builder, "kemarictl", "backup", NULL);
    for (size_t i = 0; json_is_string(json_array_get(args, i)); i++) {
        g_strv_builder_add(builder, json_string_value(json_array_get(args, i)));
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

static void supervise(const char *path, const json_t *args)
{
    struct kmr_ctl_wait wait = { .timeout_ms = LINGER_MS };
    g_autofree char *status = g_strdup_printf("%d", run(path, args));

    QUIETLY(kmr_ctl_root_dir_write(path, STATUS, status));
    while (kmr_ctl_wait_next(&wait) && access(path, F_OK) == 0) {
        /* The caller's last task removes the directory. */
    }
    kmr_ctl_root_dir_remove(KMR_CTL_RUN_DIR, strrchr(path, '/') + 1);
}

/* kemarid kills the process group of a task that has ended. */
static kmr_err start(const char *path, const json_t *args)
{
    KMR_CTL_FD_AUTO int lock = -1;
    int err = kmr_ctl_root_dir_make(path);
    pid_t pid;

    if (err) {
        return err;
    }
    lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (lock < 0 || flock(lock, LOCK_EX | LOCK_NB) != 0 || (pid = fork()) < 0) {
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

/* Adds what follows the request's offset to `reply`. Returns true if any. */
static bool add_output(json_t *reply, const char *path, const char *stream,
                       const json_t *request)
{
    KMR_CTL_FD_AUTO int fd = QUIETLY(kmr_ctl_root_dir_open(path, stream));
    guchar data[CHUNK_BYTES];
    ssize_t bytes = fd < 0 ? 0
                           : pread(fd, data, sizeof(data),
                                   kmr_ctl_json_int(request, stream));
    /* A path in the output need not be UTF-8. */
    g_autofree char *text = g_base64_encode(data, (gsize)MAX(bytes, 0));

    json_object_set_new(reply, stream, json_string(text));
    return bytes > 0;
}

kmr_err kmr_ctl_forward_node(const json_t *request, char **ret_out)
{
    struct kmr_ctl_wait wait = { .timeout_ms = QUIET_MS,
                                 .interval_ms = POLL_MS };
    const char *id = kmr_ctl_json_str(request, "id");
    g_autofree char *name = g_strconcat(PREFIX, id, NULL);
    g_autofree char *path = g_build_filename(KMR_CTL_RUN_DIR, name, NULL);
    json_auto_t *reply = json_object();
    bool news = false;

    if (!g_uuid_string_is_valid(id)) {
        return kmr_ctl_fail(-EINVAL, "invalid ID");
    }
    if (json_object_get(request, "args")) {
        return start(path, json_object_get(request, "args"));
    }
    while (!news && kmr_ctl_wait_next(&wait)) {
        /* In this order, no output can follow the status. */
        bool alive = is_supervised(path);
        g_autofree char *status = QUIETLY(kmr_ctl_root_dir_read(path, STATUS));

        for (size_t i = 0; i < G_N_ELEMENTS(streams); i++) {
            news |= add_output(reply, path, streams[i], request);
        }
        if (!news && (status || !alive)) {
            kmr_ctl_root_dir_remove(KMR_CTL_RUN_DIR, name);
            if (!status) {
                return kmr_ctl_fail(-ESRCH, "it was killed");
            }
            json_object_set_new(reply, STATUS,
                                json_integer(
                                    g_ascii_strtoll(status, NULL, 10)));
            news = true;
        }
    }
    *ret_out = json_dumps(reply, JSON_COMPACT);
    return 0;
}

/* ---- The caller ---- */

/* Prints the reply's output, and moves the offsets in `request` past it. */
static void print_output(json_t *request, const json_t *reply)
{
    for (size_t i = 0; i < G_N_ELEMENTS(streams); i++) {
        FILE *file = i == 0 ? stdout : stderr;
        gsize bytes;
        g_autofree guchar *data =
            g_base64_decode(kmr_ctl_json_str(reply, streams[i]), &bytes);

        fwrite(data, 1, bytes, file);
        fflush(file);
        json_object_set_new(request, streams[i],
                            json_integer(kmr_ctl_json_int(request, streams[i]) +
                                         (json_int_t)bytes));
    }
}

static kmr_err follow(const char *node, json_t *request, int *ret_status)
{
    struct kmr_ctl_wait wait = { .timeout_ms = RETURN_MS };
    int err = 0;

    while (err != -ESRCH && kmr_ctl_wait_next(&wait)) {
        g_autofree char *out = NULL;
        json_auto_t *reply = NULL;

        err = kmr_ctl_nodes_run_on(node, TASK, request, &out);
        if (err) {
            continue;
        }
        kmr_ctl_wait_restart(&wait);
        reply = json_loads(out, 0, NULL);
        print_output(request, reply);
        if (json_object_get(reply, STATUS)) {
            *ret_status = (int)kmr_ctl_json_int(reply, STATUS);
            return 0;
        }
    }
    if (err) {
        return err;
    }
    return kmr_ctl_fail(-ETIMEDOUT, "no answer");
}

int kmr_ctl_forward_backup(const char *node, const char *const *args)
{
    g_autofree char *id = g_uuid_string_random(), *error = NULL;
    json_auto_t *request = json_pack("{s:s, s:[]}", "id", id, "args");
    int status = KMR_CTL_FAILED, err = 0;

    fflush(stdout);
    for (; *args && !err; args++) {
        if (json_array_append_new(json_object_get(request, "args"),
                                  json_string(*args)) != 0) {
            err =
                CATCH(&error, kmr_ctl_fail(-EILSEQ, "%s is not UTF-8", *args));
        }
    }
    err = err ? err
              : CATCH(&error, kmr_ctl_nodes_run_on(node, TASK, request, NULL));
    if (CATCH(&error, kmr_ctl_error_prefix(
                          err, "cannot start the backup on %s: ", node)) == 0) {
        json_object_del(request, "args");
        CATCH(&error, kmr_ctl_error_prefix(
                          CATCH(&error, follow(node, request, &status)),
                          "the backup on %s has no known result: ", node));
    }
    return error ? kmr_ctl_error_exit_status(error) : status;
}
