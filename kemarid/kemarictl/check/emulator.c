/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks a QEMU program whether it is patched, and what it supports. */
#include "kemarictl/check/emulator.h"

#include <errno.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <jansson.h>

#include "common/child.h"

#define OUTPUT_MAX (768u << 10)
#define TEXT_MAX 768
#define LINE_MAX_SHOWN 400
#define OPTION_MAX 32
#define CANT_EXECUTE 126 /* a shell's exit code, and setpriv's */

/* Packages', and qemu-patches/build's own. */
static const char *const folders[] = { "/usr/", "/opt/",
                                       "/var/cache/kemari/qemu/" };
/* libvirt's user by Debian's name, and by others'; nobody has no device */
static const char *const users[] = { "libvirt-qemu", "qemu", "nobody" };

struct kmr_emulator {
    json_t *machines, *devices; /* names, as the keys of objects */
};

struct question {
    kmr_emulator_cb cb;
    void *user;
    const char *as; /* one of `users`; NULL: as who asks */
};

bool kmr_emulator_has_machine(const struct kmr_emulator *has, const char *name)
{
    return json_object_get(has->machines, name) != NULL;
}

bool kmr_emulator_has_device(const struct kmr_emulator *has, const char *type)
{
    return json_object_get(has->devices, type) != NULL;
}

bool kmr_emulator_is_installed(const char *path)
{
    char real[PATH_MAX];

    if (!realpath(path, real)) {
        return false;
    }
    for (size_t i = 0; i < sizeof(folders) / sizeof(folders[0]); i++) {
        if (strncmp(real, folders[i], strlen(folders[i])) == 0) {
            return true;
        }
    }
    return false;
}

/* The names in a list of objects, by this key of theirs. */
static void collect(json_t *names, const json_t *list, const char *key)
{
    json_t *item;
    size_t i;

    json_array_foreach(list, i, item) {
        const char *name = json_string_value(json_object_get(item, key));

        if (name) {
            json_object_set_new(names, name, json_true());
        }
    }
}

/* A QMP session is one JSON object per line; each answer has its question's id.
 */
static enum kmr_emulator_kind read_session(const char *out,
                                           struct kmr_emulator *has,
                                           char *ret_text, size_t size)
{
    json_t *commands = json_object();
    enum kmr_emulator_kind kind;
    char version[128] = "";

    for (const char *line = out; *line;) {
        size_t len = strcspn(line, "\n");
        json_t *root = json_loadb(line, len, 0, NULL);
        const json_t *ret = json_object_get(root, "return");
        const char *id = json_string_value(json_object_get(root, "id"));
        const json_t *qemu = json_object_get(ret, "qemu");

        if (id && strcmp(id, "commands") == 0) {
            collect(commands, ret, "name");
        } else if (id && strcmp(id, "machines") == 0) {
            collect(has->machines, ret, "name");
            collect(has->machines, ret, "alias");
        } else if (id && strcmp(id, "devices") == 0) {
            collect(has->devices, ret, "name");
        } else if (json_is_integer(json_object_get(qemu, "major"))) {
            snprintf(version, sizeof(version), "QEMU %d.%d.%d",
                     (int)json_integer_value(json_object_get(qemu, "major")),
                     (int)json_integer_value(json_object_get(qemu, "minor")),
                     (int)json_integer_value(json_object_get(qemu, "micro")));
        }
        json_decref(root);
        line += len + (line[len] == '\n');
    }
    if (json_object_size(commands) == 0 || !version[0]) {
        snprintf(ret_text, size, "does not talk QMP like QEMU");
        kind = KMR_EMULATOR_BROKEN;
    } else {
        snprintf(ret_text, size, "%s", version);
        kind = json_object_get(commands, "query-kemari")
                   ? KMR_EMULATOR_PATCHED
                   : KMR_EMULATOR_UNPATCHED;
    }
    json_decref(commands);
    return kind;
}

static void answered(const struct kmr_child_result *res, void *user)
{
    struct question *question = user;
    struct kmr_emulator has = { json_object(), json_object() };
    enum kmr_emulator_kind kind = KMR_EMULATOR_BROKEN;
    int cut = (int)strcspn(res->err, "\n");
    char text[TEXT_MAX];
    bool knows;

    if (cut > LINE_MAX_SHOWN) {
        cut = LINE_MAX_SHOWN;
    }
    if (res->end == KMR_CHILD_TIMEOUT) {
        snprintf(text, sizeof(text), "did not answer within %u s",
                 KMR_EMULATOR_TIMEOUT_MS / 1000);
    } else if (res->end == KMR_CHILD_SIGNALED) {
        snprintf(text, sizeof(text), "was ended by signal %d", res->code);
    } else if (res->code == CANT_EXECUTE && question->as) {
        snprintf(text, sizeof(text),
                 "can't be executed by the user %s, as which libvirt starts it",
                 question->as);
    } else if (res->code != 0) {
        snprintf(text, sizeof(text), "exited with status %d: %.*s", res->code,
                 cut, res->err);
    } else {
        kind = read_session(res->out, &has, text, sizeof(text));
    }
    knows = json_object_size(has.machines) && json_object_size(has.devices);
    question->cb(kind, text, knows ? &has : NULL, question->user);
    json_decref(has.machines);
    json_decref(has.devices);
}

/* setpriv's words for the first of `users` that this machine has. Returns its
 * name, or NULL. */
static const char *find_user(char ret_uid[OPTION_MAX], char ret_gid[OPTION_MAX])
{
    for (size_t i = 0; i < sizeof(users) / sizeof(users[0]); i++) {
        const struct passwd *user = getpwnam(users[i]);

        if (user) {
            snprintf(ret_uid, OPTION_MAX, "--reuid=%u", user->pw_uid);
            snprintf(ret_gid, OPTION_MAX, "--regid=%u", user->pw_gid);
            return users[i];
        }
    }
    return NULL;
}

void kmr_emulator_probe(const char *path, kmr_emulator_cb cb, void *user)
{
    static const char session[] =
        "{\"execute\":\"qmp_capabilities\"}\n{\"execute\":\"query-version\"}\n"
        "{\"execute\":\"query-commands\",\"id\":\"commands\"}\n"
        "{\"execute\":\"query-machines\",\"id\":\"machines\"}\n"
        "{\"execute\":\"qom-list-types\",\"id\":\"devices\","
        "\"arguments\":{\"implements\":\"device\"}}\n{\"execute\":\"quit\"}\n";
    char uid[OPTION_MAX], gid[OPTION_MAX];
    const char *argv[] = { "setpriv",
                           uid,
                           gid,
                           "--init-groups",
                           "--no-new-privs",
                           "--reset-env",
                           "--",
                           path,
                           "-machine",
                           "none,accel=kvm:tcg",
                           "-nodefaults",
                           "-no-user-config",
                           "-display",
                           "none",
                           "-qmp",
                           "stdio",
                           NULL };
    const size_t own = 7; /* where the emulator's words begin */
    struct kmr_child_spec spec = {
        .argv = argv,
        .input = session,
        .timeout_ms = KMR_EMULATOR_TIMEOUT_MS,
        .out_max = OUTPUT_MAX,
    };
    struct question question = { .cb = cb, .user = user };
    int err = 0;

    if (path[0] != '/' || access(path, X_OK) < 0) {
        cb(KMR_EMULATOR_MISSING,
           path[0] != '/' ? "not an absolute path" : strerror(errno), NULL,
           user);
        return;
    }
    if (geteuid() != 0) {
        spec.argv += own;
    } else if (!(question.as = find_user(uid, gid))) {
        err = -ENOENT;
    }
    if (err || (err = kmr_child_run(&spec, answered, &question))) {
        cb(KMR_EMULATOR_BROKEN, strerror(-err), NULL, user);
    }
}
