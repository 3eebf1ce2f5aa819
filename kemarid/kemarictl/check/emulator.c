/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Probes whether a QEMU binary is patched, and what it supports. */
#include "kemarictl/check/emulator.h"

#include <errno.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <jansson.h>

#include "common/child.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/scratch.h"

#define OUTPUT_MAX (768u << 10)
#define TIMEOUT_MS 30000u
#define ERROR_LINE_MAX 400
#define EXIT_CANNOT_EXECUTE 126 /* exit status of setpriv if exec fails */

/* Packages and qemu-patches/build install QEMU below these directories. */
static const char *const trusted_dirs[] = { "/usr/", "/opt/",
                                            "/var/cache/kemari/qemu/" };

/*
 * The first two are libvirt's QEMU user on Debian and on other distributions.
 * "nobody" is the last resort, because it cannot open /dev/kvm.
 */
static const char *const users[] = { "libvirt-qemu", "qemu", "nobody" };

struct probe {
    struct kmr_emulator *emulator;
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

bool kmr_emulator_is_trusted(const char *path)
{
    char real[PATH_MAX];

    if (!realpath(path, real)) {
        return false;
    }
    for (size_t i = 0; i < G_N_ELEMENTS(trusted_dirs); i++) {
        if (g_str_has_prefix(real, trusted_dirs[i])) {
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

/* Parses QEMU's output, which has one QMP message per line. */
static void parse_responses(const char *out, struct kmr_emulator *emulator)
{
    json_auto_t *commands = json_object();
    const char *version = NULL;

    for (char **line = kmr_ctl_split(out, "\n"); *line; line++) {
        json_auto_t *root = json_loads(*line, 0, NULL);
        const json_t *ret = json_object_get(root, "return");
        const json_t *qemu = json_object_get(ret, "qemu");

        if (kmr_ctl_json_is(root, "id", "commands")) {
            collect_names(commands, ret, "name");
        } else if (kmr_ctl_json_is(root, "id", "machines")) {
            collect_names(emulator->machines, ret, "name");
            collect_names(emulator->machines, ret, "alias");
        } else if (kmr_ctl_json_is(root, "id", "devices")) {
            collect_names(emulator->devices, ret, "name");
        } else if (kmr_ctl_json_is(root, "id", "engine")) {
            emulator->has_shadows = json_object_get(ret, "shadows") != NULL;
        } else if (json_is_integer(json_object_get(qemu, "major"))) {
            version = kmr_ctl_text("QEMU %lld.%lld.%lld",
                                   kmr_ctl_json_int(qemu, "major"),
                                   kmr_ctl_json_int(qemu, "minor"),
                                   kmr_ctl_json_int(qemu, "micro"));
        }
    }
    emulator->has_caps = json_object_size(emulator->machines) &&
                         json_object_size(emulator->devices);
    if (json_object_size(commands) == 0 || !version) {
        emulator->detail = "no valid QMP response";
        return;
    }
    emulator->detail = version;
    emulator->kind = json_object_get(commands, "query-kemari")
                         ? KMR_EMULATOR_PATCHED
                         : KMR_EMULATOR_UNPATCHED;
}

static void on_qemu_exit(const struct kmr_child_result *res, void *user)
{
    const struct probe *probe = user;
    struct kmr_emulator *emulator = probe->emulator;
    int line_len = (int)MIN(strcspn(res->err, "\n"), ERROR_LINE_MAX);

    if (res->end == KMR_CHILD_TIMEOUT) {
        emulator->detail =
            kmr_ctl_text("no response within %u s", TIMEOUT_MS / 1000);
    } else if (res->end == KMR_CHILD_SIGNALED) {
        emulator->detail = kmr_ctl_text("killed by signal %d", res->code);
    } else if (res->code == EXIT_CANNOT_EXECUTE && probe->run_as) {
        emulator->detail =
            kmr_ctl_text("not executable by libvirt's user %s", probe->run_as);
    } else if (res->code != 0) {
        emulator->detail = kmr_ctl_text("exited with status %d: %.*s",
                                        res->code, line_len, res->err);
    } else {
        parse_responses(res->out, emulator);
    }
}

/* Returns the first of `users` that exists, or NULL. */
static const struct passwd *find_user(void)
{
    const struct passwd *user = NULL;

    for (size_t i = 0; !user && i < G_N_ELEMENTS(users); i++) {
        user = getpwnam(users[i]);
    }
    return user;
}

/* Returns 0 if QEMU has run, whatever it has answered, or else -errno. */
static int run_qemu(const char *path, struct kmr_emulator *emulator)
{
    static const char session[] =
        "{\"execute\":\"qmp_capabilities\"}\n{\"execute\":\"query-version\"}\n"
        "{\"execute\":\"query-commands\",\"id\":\"commands\"}\n"
        "{\"execute\":\"query-kemari\",\"id\":\"engine\"}\n"
        "{\"execute\":\"query-machines\",\"id\":\"machines\"}\n"
        "{\"execute\":\"qom-list-types\",\"id\":\"devices\","
        "\"arguments\":{\"implements\":\"device\"}}\n{\"execute\":\"quit\"}\n";
    const struct passwd *user = find_user();
    g_autoptr(GStrvBuilder) command = g_strv_builder_new();
    struct probe probe = { .emulator = emulator };

    /* Root runs QEMU through setpriv. Other users run it directly. */
    if (geteuid() == 0) {
        if (!user) {
            return -ENOENT;
        }
        probe.run_as = kmr_ctl_text("%s", user->pw_name);
        g_strv_builder_add_many(command, "setpriv",
                                kmr_ctl_text("--reuid=%u", user->pw_uid),
                                kmr_ctl_text("--regid=%u", user->pw_gid),
                                "--init-groups", "--no-new-privs",
                                "--reset-env", "--", NULL);
    }
    g_strv_builder_add_many(command, path, "-machine", "none,accel=kvm:tcg",
                            "-nodefaults", "-no-user-config", "-display",
                            "none", "-qmp", "stdio", NULL);

    g_auto(GStrv) argv = g_strv_builder_end(command);
    struct kmr_child_spec spec = {
        .argv = (const char *const *)argv,
        .input = session,
        .timeout_ms = TIMEOUT_MS,
        .out_max = OUTPUT_MAX,
    };

    return kmr_child_run(&spec, on_qemu_exit, &probe);
}

const struct kmr_emulator *kmr_emulator_probe(const char *path)
{
    struct kmr_emulator *emulator = KMR_CTL_NEW(struct kmr_emulator);

    if (path[0] != '/' || access(path, X_OK) < 0) {
        emulator->kind = KMR_EMULATOR_MISSING;
        emulator->detail =
            path[0] != '/' ? "not an absolute path" : strerror(errno);
        return emulator;
    }
    emulator->kind = KMR_EMULATOR_BROKEN;
    emulator->machines = kmr_ctl_keep_json(json_object());
    emulator->devices = kmr_ctl_keep_json(json_object());
    int err = run_qemu(path, emulator);

    if (err) {
        emulator->detail = strerror(-err);
    }
    return emulator;
}
