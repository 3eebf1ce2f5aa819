/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Probes whether a QEMU binary is patched, and what it supports. */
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
#define ERROR_LINE_MAX 400
#define OPTION_MAX 32
#define EXIT_CANNOT_EXECUTE 126 /* exit status of setpriv if exec fails */

/* Packages and qemu-patches/build install QEMU below these directories. */
static const char *const trusted_dirs[] = { "/usr/", "/opt/",
                                            "/var/cache/kemari/qemu/" };

/*
 * The first two are libvirt's QEMU user on Debian and on other distributions.
 * "nobody" is the last resort, because it cannot open /dev/kvm.
 */
static const char *const users[] = { "libvirt-qemu", "qemu", "nobody" };

struct kmr_emulator {
    json_t *machines, *devices; /* QEMU's descriptions, by name */
    bool has_shadows;
};

struct probe {
    enum kmr_emulator_kind kind;
    char text[TEXT_MAX]; /* QEMU's version, or the error */
    struct kmr_emulator caps;
    const char *run_as; /* user name, or NULL for the calling user */
};

bool kmr_emulator_has_machine(const struct kmr_emulator *caps, const char *name)
{
    return json_object_get(caps->machines, name) != NULL;
}

const char *kmr_emulator_resolve_machine(const struct kmr_emulator *caps,
                                         const char *name)
{
    return json_string_value(
        json_object_get(json_object_get(caps->machines, name), "name"));
}

bool kmr_emulator_has_device(const struct kmr_emulator *caps, const char *type)
{
    return json_object_get(caps->devices, type) != NULL;
}

bool kmr_emulator_has_shadows(const struct kmr_emulator *caps)
{
    return caps->has_shadows;
}

bool kmr_emulator_is_trusted(const char *path)
{
    char real[PATH_MAX];

    if (!realpath(path, real)) {
        return false;
    }
    for (size_t i = 0; i < sizeof(trusted_dirs) / sizeof(trusted_dirs[0]);
         i++) {
        if (strncmp(real, trusted_dirs[i], strlen(trusted_dirs[i])) == 0) {
            return true;
        }
    }
    return false;
}

/* Adds each object in `list` to `names`, under its member `key`. */
static void collect_names(json_t *names, const json_t *list, const char *key)
{
    json_t *item;
    size_t i;

    json_array_foreach(list, i, item) {
        const char *name = json_string_value(json_object_get(item, key));

        if (name) {
            json_object_set(names, name, item);
        }
    }
}

/*
 * Parses QEMU's output, one QMP message per line, into `caps`. `ret_text`
 * receives the version or the error.
 */
static enum kmr_emulator_kind parse_responses(const char *out,
                                              struct kmr_emulator *caps,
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
            collect_names(commands, ret, "name");
        } else if (id && strcmp(id, "machines") == 0) {
            collect_names(caps->machines, ret, "name");
            collect_names(caps->machines, ret, "alias");
        } else if (id && strcmp(id, "devices") == 0) {
            collect_names(caps->devices, ret, "name");
        } else if (id && strcmp(id, "engine") == 0) {
            caps->has_shadows = json_object_get(ret, "shadows") != NULL;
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
        snprintf(ret_text, size, "no valid QMP response");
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

static void on_qemu_exit(const struct kmr_child_result *res, void *user)
{
    struct probe *probe = user;
    int line_len = (int)strcspn(res->err, "\n");
    char *text = probe->text;

    if (line_len > ERROR_LINE_MAX) {
        line_len = ERROR_LINE_MAX;
    }
    if (res->end == KMR_CHILD_TIMEOUT) {
        snprintf(text, TEXT_MAX, "no response within %u s",
                 KMR_EMULATOR_TIMEOUT_MS / 1000);
    } else if (res->end == KMR_CHILD_SIGNALED) {
        snprintf(text, TEXT_MAX, "killed by signal %d", res->code);
    } else if (res->code == EXIT_CANNOT_EXECUTE && probe->run_as) {
        snprintf(text, TEXT_MAX, "not executable by libvirt's user %s",
                 probe->run_as);
    } else if (res->code != 0) {
        snprintf(text, TEXT_MAX, "exited with status %d: %.*s", res->code,
                 line_len, res->err);
    } else {
        probe->kind = parse_responses(res->out, &probe->caps, text, TEXT_MAX);
    }
}

/*
 * Finds the first of `users` that exists, and formats setpriv's options for it.
 * Returns its name, or NULL.
 */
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
        "{\"execute\":\"query-kemari\",\"id\":\"engine\"}\n"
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
    const size_t setpriv_argc = 7; /* index of `path` in argv */
    struct kmr_child_spec spec = {
        .argv = argv,
        .input = session,
        .timeout_ms = KMR_EMULATOR_TIMEOUT_MS,
        .out_max = OUTPUT_MAX,
    };
    struct probe probe = { .kind = KMR_EMULATOR_BROKEN };
    struct kmr_emulator *caps = &probe.caps;
    bool has_caps;
    int err = 0;

    if (path[0] != '/' || access(path, X_OK) < 0) {
        cb(KMR_EMULATOR_MISSING,
           path[0] != '/' ? "not an absolute path" : strerror(errno), NULL,
           user);
        return;
    }
    /* Root runs QEMU through setpriv. Other users run it directly. */
    if (geteuid() != 0) {
        spec.argv += setpriv_argc;
    } else if (!(probe.run_as = find_user(uid, gid))) {
        err = -ENOENT;
    }
    *caps = (struct kmr_emulator){ .machines = json_object(),
                                   .devices = json_object() };
    if (err || (err = kmr_child_run(&spec, on_qemu_exit, &probe))) {
        snprintf(probe.text, sizeof(probe.text), "%s", strerror(-err));
    }
    /* `cb` may run children, and calls of kmr_child_run() cannot be nested. */
    has_caps =
        json_object_size(caps->machines) && json_object_size(caps->devices);
    cb(probe.kind, probe.text, has_caps ? caps : NULL, user);
    json_decref(caps->machines);
    json_decref(caps->devices);
}
