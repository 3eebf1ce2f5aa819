/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs external programs for kemarictl's commands. See program.h. */
#include "kemarictl/util/program.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include <glib.h>

#include "common/child.h"
#include "common/loop.h"
#include "common/vm_id.h"
#include "core/text.h"
#include "hypervisor/virt.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/effect.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/settings.h"

#define LIST_TIMEOUT_MS 30000u
#define OUTPUT_MAX (64u << 20) /* crm_mon lists each VM for each node. */

/* posix_spawn() cannot set the signal for the parent's death. */
#define DIE_WITH_PARENT KMR_ARGV("setpriv", "--pdeathsig", "KILL", "--")

struct kmr_ctl_program_job {
    char *name, *out, *error;
    int result;
    bool done, awaited;
};

/* Returns the concatenation of two lists. Free it with g_strfreev(). */
static GStrv join(const char *const *first, const char *const *second)
{
    g_autoptr(GStrvBuilder) builder = g_strv_builder_new();

    g_strv_builder_addv(builder, (const char **)first);
    g_strv_builder_addv(builder, (const char **)second);
    return g_strv_builder_end(builder);
}

static kmr_err require_program(const char *name)
{
    g_autofree char *path = g_find_program_in_path(name);

    return path ? 0
                : kmr_ctl_fail(-ENOENT, "%s is not installed, or not in PATH",
                               name);
}

static kmr_err evaluate(const char *name, const struct kmr_child_result *result)
{
    if (result->end == KMR_CHILD_TIMEOUT) {
        return kmr_ctl_fail(-ETIMEDOUT, "%s did not finish in %u s", name,
                            (result->took_ms + 500) / 1000);
    }
    if (result->end == KMR_CHILD_SIGNALED) {
        return kmr_ctl_fail(-EINTR, "%s was killed by signal %d", name,
                            result->code);
    }
    if (result->code != 0 && result->err[0]) {
        return kmr_ctl_fail(result->code, "%s: %s", name, result->err);
    }
    if (result->code != 0) {
        return kmr_ctl_fail(result->code, "%s exited with status %d", name,
                            result->code);
    }
    if (result->truncated) {
        return kmr_ctl_fail(-E2BIG, "the output of %s is too long", name);
    }
    return 0;
}

static void on_done(const struct kmr_child_result *result, void *user)
{
    struct kmr_ctl_program_job *job = user;

    job->result = CATCH(&job->error, evaluate(job->name, result));
    job->out = job->result == 0 ? g_strdup(result->out) : NULL;
    job->done = true;
    if (job->awaited) {
        kmr_loop_stop();
    }
}

/* Starts the job's child. With `blocks`, this also waits for its end. */
static kmr_err spawn(struct kmr_ctl_program_job *job, const char *const *argv,
                     const char *input, uint32_t timeout_ms, bool blocks)
{
    g_auto(GStrv) words = join(DIE_WITH_PARENT, argv);
    struct kmr_child_spec spec = { .argv = (const char *const *)words,
                                   .input = input,
                                   .timeout_ms = timeout_ms,
                                   .out_max = OUTPUT_MAX };

    TRY(require_program(argv[0]));
    int err = blocks ? kmr_child_run(&spec, on_done, job)
                     : kmr_child_start(&spec, on_done, job, NULL);

    return err ? kmr_ctl_fail(err, "cannot run %s: %s", argv[0], strerror(-err))
               : 0;
}

static struct kmr_ctl_program_job *new_job(const char *const *argv,
                                           const char *input,
                                           uint32_t timeout_ms, bool blocks)
{
    struct kmr_ctl_program_job *job = g_new0(struct kmr_ctl_program_job, 1);

    job->name = g_strdup(argv[0]);
    int err = CATCH(&job->error, spawn(job, argv, input, timeout_ms, blocks));

    if (err) {
        job->result = err;
        job->done = true;
    }
    return job;
}

kmr_err kmr_ctl_program_run(const char *const *argv, const char *input,
                            uint32_t timeout_ms, char **ret_out)
{
    return kmr_ctl_program_await(new_job(argv, input, timeout_ms, true),
                                 ret_out);
}

static kmr_err run_virsh(const char *const *args, const char *input,
                         uint32_t timeout_ms, char **ret_out)
{
    g_auto(GStrv) argv = join(KMR_ARGV("virsh", "--quiet", "--connect",
                                       kmr_ctl_program_libvirt_uri()),
                              args);
    int err = kmr_ctl_program_run((const char *const *)argv, input, timeout_ms,
                                  ret_out);

    if (err == -ENOENT && kmr_ctl_settings()->vote_only) {
        return kmr_ctl_fail(err, "this needs libvirt, but this node only "
                                 "votes; run the command on a host");
    }
    return err;
}

bool kmr_ctl_program_virsh_mistakes(const char *name)
{
    char *end;

    g_ascii_strtoll(name, &end, 10);
    return (end != name && *end == '\0') || kmr_text_is_uuid(name);
}

static bool needs_uuid(const char *vm)
{
    return kmr_vm_id_is_derived(vm) || kmr_ctl_program_virsh_mistakes(vm);
}

kmr_err kmr_ctl_program_virsh_domain(const char *vm, char **ret_word)
{
    g_autofree char *out = NULL, *name = NULL;

    if (!needs_uuid(vm)) {
        *ret_word = g_strdup(vm);
        return 0;
    }
    TRY(run_virsh(KMR_ARGV("list", "--all", "--uuid", "--name"), NULL,
                  LIST_TIMEOUT_MS, &out));
    for (char **line = kmr_ctl_split(out, "\n"); *line; line++) {
        const char *space = strchr(*line, ' ');

        if (space && kmr_vm_id_is(vm, space + 1)) {
            *ret_word = g_strndup(*line, (size_t)(space - *line));
            return 0;
        }
    }
    name = kmr_vm_id_name(vm);
    return kmr_ctl_fail(EXIT_FAILURE, "libvirt has no domain %s", name);
}

/* Returns the operand that would be the domain, or NULL. */
static char **find_domain(char **args)
{
    char **arg = args + 1;

    if (g_regex_match_simple("^(net|nwfilter|pool|secret|vol)-", args[0], 0,
                             0)) {
        return NULL;
    }
    while (*arg && **arg == '-') {
        arg++;
    }
    return *arg ? arg : NULL;
}

bool kmr_ctl_program_virsh_stops(const char *command)
{
    return g_strv_contains(KMR_ARGV("destroy", "managedsave", "reboot", "reset",
                                    "save", "shutdown"),
                           command);
}

kmr_err kmr_ctl_program_virsh(const char *const *args, const char *input,
                              uint32_t timeout_ms, char **ret_out)
{
    g_auto(GStrv) words = join(args, KMR_ARGV(NULL));
    char **domain = find_domain(words);
    const char *vm = domain && kmr_text_is_name(*domain) ? *domain : NULL;

    if (kmr_ctl_program_virsh_stops(args[0])) {
        TRY(kmr_ctl_effect_begin(KMR_CTL_STOPS | KMR_CTL_RESTART, vm));
    }
    if (vm) {
        char *word = NULL;

        TRY(kmr_ctl_program_virsh_domain(vm, &word));
        g_free(*domain);
        *domain = word;
    }
    return run_virsh((const char *const *)words, input, timeout_ms, ret_out);
}

kmr_err kmr_ctl_program_virsh_lists(const char *const *args, const char *name)
{
    g_autofree char *out = NULL;

    if (kmr_ctl_program_virsh(args, NULL, LIST_TIMEOUT_MS, &out) != 0) {
        return -EIO;
    }
    for (char **line = kmr_ctl_split(out, "\n"); *line; line++) {
        if (strcmp(*line, name) == 0 || kmr_vm_id_is(name, *line)) {
            return 1;
        }
    }
    return 0;
}

struct kmr_ctl_program_job *kmr_ctl_program_start(const char *const *argv,
                                                  uint32_t timeout_ms)
{
    return new_job(argv, NULL, timeout_ms, false);
}

kmr_err kmr_ctl_program_await(struct kmr_ctl_program_job *job, char **ret_out)
{
    job->awaited = true;
    while (!job->done) {
        kmr_loop_run();
    }
    int err = job->result ? kmr_ctl_fail(job->result, "%s", job->error) : 0;

    if (!err && ret_out) {
        *ret_out = g_steal_pointer(&job->out);
    }
    g_free(job->out);
    g_free(job->name);
    g_free(job->error);
    g_free(job);
    return err;
}

kmr_err kmr_ctl_program_foreground(const char *const *argv)
{
    g_auto(GStrv) words = join(DIE_WITH_PARENT, argv);
    g_autoptr(GError) error = NULL;
    struct kmr_child_result result = { .err = "" };
    int status;

    TRY(require_program(argv[0]));
    fflush(stdout);
    if (!g_spawn_sync(NULL, words, NULL,
                      G_SPAWN_SEARCH_PATH | G_SPAWN_CHILD_INHERITS_STDIN, NULL,
                      NULL, NULL, NULL, &status, &error)) {
        return kmr_ctl_fail(-EIO, "cannot run %s: %s", argv[0], error->message);
    }
    result.end = WIFEXITED(status) ? KMR_CHILD_EXITED : KMR_CHILD_SIGNALED;
    result.code = WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status);
    return evaluate(argv[0], &result);
}

const char *kmr_ctl_program_libvirt_uri(void)
{
    const char *uri = kmr_ctl_settings()->libvirt_uri;

    return uri[0] ? uri : KMR_VIRT_URI_DEFAULT;
}
