/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * All of kemarictl, with tests/kmrtest/guard/driver.py in place of kemarid and
 * of each program that it runs. Each message is one line of JSON:
 *
 *   in:  {"argv": [...], "without": RULE}   runs a command, perhaps less a rule
 *   out: ["run", ARGV, INPUT]               in: [STATUS, STDOUT, STDERR]
 *   out: ["ask", REQUEST]                   in: the same
 *   out: ["plan", EFFECTS]                  when the guard gets to see them
 *   out: ["exit", STATUS, OUTPUT]
 *
 * The further command `declare VM EFFECTS` has the given plan. It stands for
 * the commands that need images or libvirt to make theirs. Unless it is a dry
 * run, it then tries the steps that follow as further operands.
 */
#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/child.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"

#define OUTPUT_MAX 65536
#define TIMEOUT_MS 1000

static FILE *requests;
static const char *without = "";

static const char *const kinds[] = {
    "note", "risk",  "need",      "configure", "define",
    "boot", "stop",  "kill",      "reset",     "restart",
    "move", "drain", "overwrite", "delete",    "give-up",
};

static void send(json_t *message)
{
    json_dumpf(message, requests, JSON_COMPACT);
    fputc('\n', requests);
    fflush(requests);
    json_decref(message);
}

/* Only one message is on its way at a time, so the buffer hides none. */
static json_t *receive(void)
{
    g_autofree char *line = NULL;
    size_t size = 0;

    return getline(&line, &size, stdin) > 0 ? json_loads(line, 0, NULL) : NULL;
}

static json_t *array_of(const char *const *words, size_t max)
{
    json_t *array = json_array();

    for (size_t i = 0; i < max && words[i]; i++) {
        json_array_append_new(array, json_string(words[i]));
    }
    return array;
}

static const char *text_at(const json_t *array, size_t index)
{
    return json_string_value(json_array_get(array, index));
}

/* ---- What the linker puts in place of the real functions ---- */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(kmr_child_run) __wrap_kmr_child_run;
typeof(kmr_child_start) __wrap_kmr_child_start;
typeof(kmr_ctl_judge_plan) __wrap_kmr_ctl_judge_plan, __real_kmr_ctl_judge_plan;
int __wrap_kmr_ipc_call(int argc, const char *const *argv, int timeout_ms,
                        char **ret_out, char **ret_err);
int __wrap_main(void);
int __real_main(int argc, char **argv);

int __wrap_kmr_child_run(const struct kmr_child_spec *spec, kmr_child_cb cb,
                         void *user)
{
    send(json_pack("[s, o, s?]", "run", array_of(spec->argv, SIZE_MAX),
                   spec->input));
    json_auto_t *reply = receive();
    struct kmr_child_result result = {
        .code = (int)json_integer_value(json_array_get(reply, 0)),
        .out = text_at(reply, 1),
        .err = text_at(reply, 2),
    };

    cb(&result, user);
    return 0;
}

int __wrap_kmr_child_start(const struct kmr_child_spec *spec, kmr_child_cb cb,
                           void *user, struct kmr_child **)
{
    return __wrap_kmr_child_run(spec, cb, user);
}

int __wrap_kmr_ipc_call(int argc, const char *const *argv, int, char **ret_out,
                        char **ret_err)
{
    send(json_pack("[s, o]", "ask", array_of(argv, (size_t)argc)));
    json_auto_t *reply = receive();

    *ret_out = g_strdup(text_at(reply, 1));
    *ret_err = g_strdup(text_at(reply, 2));
    return (int)json_integer_value(json_array_get(reply, 0));
}

kmr_err __wrap_kmr_ctl_judge_plan(const struct kmr_ctl_cluster *cluster,
                                  const struct kmr_ctl_plan *plan, bool hasty,
                                  struct kmr_ctl_ruling *ret_ruling)
{
    json_t *effects = json_array();

    KMR_INFO_EACH(effect, plan->effects) {
        json_array_append_new(
            effects, json_pack("{s:s, s:s*, s:s*, s:s*, s:s*, s:s*, s:b}",
                               "kind", kinds[__builtin_ctz(effect->kind)], "vm",
                               effect->vm, "node", effect->node, "path",
                               effect->path, "xml", effect->xml, "replaces",
                               effect->replaces, "urgent", effect->urgent));
    }
    send(json_pack("[s, o]", "plan", effects));
    return __real_kmr_ctl_judge_plan(cluster, plan, hasty, ret_ruling);
}

#define REMOVABLE(name)                                                      \
    kmr_ctl_rule __wrap_kmr_ctl_rule_##name, __real_kmr_ctl_rule_##name;     \
    void __wrap_kmr_ctl_rule_##name(const struct kmr_ctl_evidence *evidence, \
                                    struct kmr_ctl_ruling *ruling)           \
    {                                                                        \
        if (!g_str_equal(without, #name)) {                                  \
            __real_kmr_ctl_rule_##name(evidence, ruling);                    \
        }                                                                    \
    }
REMOVABLE(boot)
REMOVABLE(bystanders)
REMOVABLE(data)
REMOVABLE(move)
REMOVABLE(nodes)
REMOVABLE(unique)

static void run_command(const json_t *request, int output)
{
    const json_t *words = json_object_get(request, "argv");
    char *argv[KMR_CTL_ARGS_MAX] = {};
    int argc = 0;

    for (; text_at(words, (size_t)argc); argc++) {
        argv[argc] = (char *)text_at(words, (size_t)argc);
    }
    without = kmr_ctl_json_str(request, "without");
    dup2(output, STDOUT_FILENO);
    dup2(output, STDERR_FILENO);
    int status = __real_main(argc, argv);

    fflush(stdout);
    _exit(status);
}

int __wrap_main(void)
{
    static char text[OUTPUT_MAX];

    requests = fdopen(dup(STDOUT_FILENO), "w");
    for (json_t *request = receive(); request; request = receive()) {
        int output = memfd_create("output", MFD_CLOEXEC), status = 0;

        if (fork() == 0) {
            run_command(request, output);
        }
        wait(&status);
        ssize_t length = pread(output, text, sizeof(text), 0);

        send(json_pack("[s, i, s%]", "exit",
                       WIFEXITED(status) ? WEXITSTATUS(status) : -1, text,
                       (size_t)MAX(length, 0)));
        close(output);
        json_decref(request);
    }
    return 0;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* ---- A command with any plan ---- */

/* `data` is a <configuration>, whose sections replace those of `config`. */
static kmr_err replace_sections(xmlNode *config, const void *data)
{
    g_autoptr(xmlDoc) doc = kmr_xml_parse(data, strlen(data));

    for (xmlNode *section = xmlFirstElementChild(xmlDocGetRootElement(doc));
         section; section = xmlNextElementSibling(section)) {
        xmlFreeNode(
            xmlReplaceNode(kmr_xml_child(config, (const char *)section->name),
                           xmlDocCopyNode(section, config->doc, 1)));
    }
    return 0;
}

static const char *member(const json_t *effect, const char *name)
{
    return json_string_value(json_object_get(effect, name));
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    json_t **effects = op->state;
    const json_t *effect;
    size_t i;

    *effects = json_loads(op->args->operands[1], 0, NULL);
    json_array_foreach(*effects, i, effect) {
        const char *config = member(effect, "config");
        unsigned bit = 0;

        while (!kmr_ctl_json_is(effect, "kind", kinds[bit])) {
            bit++;
        }
        KMR_CTL_PLAN(&op->plan, 1 << bit, .vm = member(effect, "vm"),
                     .node = member(effect, "node"),
                     .path = member(effect, "path"),
                     .xml = member(effect, "xml"),
                     .replaces = member(effect, "replaces"),
                     .live = kmr_ctl_json_bool(effect, "live"),
                     .edit = config ? replace_sections : NULL, .data = config);
    }
    return 0;
}

/* There is no Corosync for a lock. */
static kmr_err parse(struct kmr_ctl_operation *op)
{
    if (!op->dry_run) {
        op->locking = KMR_CTL_LOCK_NONE;
    }
    return 0;
}

static kmr_err take_step(struct kmr_ctl_operation *op, const char *step)
{
    struct kmr_ctl_vm *vm = &op->vm;

    if (g_str_equal(step, "plan-kill")) {
        KMR_CTL_PLAN(&op->plan, KMR_CTL_KILL, .vm = vm->name);
        return 0;
    }
    if (g_str_equal(step, "enable") || g_str_equal(step, "disable")) {
        return kmr_ctl_vm_enable(vm, g_str_equal(step, "enable"));
    }
    if (g_str_equal(step, "virsh")) {
        return kmr_ctl_program_virsh(KMR_ARGV("destroy", "db"), NULL,
                                     TIMEOUT_MS, NULL);
    }
    return kmr_ctl_client_call(KMR_ARGV(step, vm->name,
                                        KMR_CTL_ACCEPT_DATA_LOSS),
                               TIMEOUT_MS, NULL);
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    for (int i = 2; i < op->args->operand_count; i++) {
        TRY(take_step(op, op->args->operands[i]));
    }
    return 0;
}

KMR_CTL_COMMAND(declare) = {
    .name = "declare",
    .operands = "VM EFFECTS [STEP...]",
    .summary = "Have the guard judge any plan",
    .destructive = true,
    .state_size = sizeof(json_t *),
    .parse = parse,
    .check = check,
    .run = run,
};
