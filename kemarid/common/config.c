/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads kemari.conf, and sets the defaults. */
#include "common/config.h"

#include <errno.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <syslog.h>
#include <unistd.h>

#include <glib.h>

#include "core/text.h"

#define PORT_FIRST 49300
#define PORT_LAST 49363
#define DIRECT_PORT 49364
#define BEAT_MS 10
#define BEAT_MAX_MS 1000
#define BEATS_IN_SILENCE_MIN 3 /* one lost and one late beat must not count */
#define SETTLE_MAX_MS 120000   /* KMR_FENCE_SETTLE_MAX_MS */
/* the engine's: qapi/kemari.json */
#define STAGING_MIN_MIB 64
#define STAGING_MIB 128
#define STAGING_MAX_MIB 65536
#define IN_FLIGHT_MAX 8
#define INTERVAL_MS 100
#define INTERVAL_MAX_MS 10000
#define VERIFY_MIB_S 50 /* A hard disk keeps most of its time for the guest. */
#define SYNC_MAX_MIB_S 100000 /* more than any link */

void kmr_config_init(struct kmr_config *config)
{
    memset(config, 0, sizeof(*config));
    config->port_first = PORT_FIRST;
    config->port_last = PORT_LAST;
    config->heartbeat_port = DIRECT_PORT;
    config->beat_ms = BEAT_MS;
    config->log_level = LOG_INFO;
    config->overload = "throttle";
    config->staging_mib = STAGING_MIB;
    config->sync_rate_mib_s = SYNC_MAX_MIB_S;
    config->verify_rate_mib_s = VERIFY_MIB_S;
    config->interval_ms = INTERVAL_MS;
    config->max_in_flight = 1;
    config->limits = kmr_timeouts_default();
    kmr_health_limits_init(&config->health);
    config->moves = kmr_move_limits_default();
    config->network_probes = true;
    config->policy = kmr_guest_policy_default();
}

/* ---- every key, but those of [health] that are kemari-mced's ---- */

static const char *const tls_names[] = {
    [KMR_TLS_AUTO] = "auto",
    [KMR_TLS_NO] = "no",
    [KMR_TLS_PSK] = "psk",
    [KMR_TLS_X509] = "x509",
    NULL,
};
static const char *const overload_names[] = { "throttle", "wait", "unprotected",
                                              NULL };
/* by syslog's numbers */
static const char *const level_names[] = {
    [LOG_EMERG] = "",    [LOG_ALERT] = "",          [LOG_CRIT] = "",
    [LOG_ERR] = "err",   [LOG_WARNING] = "warning", [LOG_NOTICE] = "notice",
    [LOG_INFO] = "info", [LOG_DEBUG] = "debug",     NULL,
};
static const char *const remedy_names[] = {
#define X(name, text) text,
    KMR_RECOVERY_ACTIONS(X)
#undef X
        NULL,
};

enum kind {
    TEXT,   /* char[KMR_CONFIG_TEXT_MAX] */
    PATH,   /* the same, absolute */
    VMS,    /* char[KMR_CONFIG_LINE_MAX]: their names */
    NUMBER, /* uint32_t, `least` to `most` */
    MS,     /* the same, milliseconds */
    YES_NO, /* bool */
    WORD,   /* const char *: one of `names` */
    CHOICE, /* an enum or int: the index in `names`, if `most` has that bit */
    PORTS   /* port_first, port_last */
};

static const struct setting {
    const char *name; /* SECTION.KEY */
    enum kind kind;
    size_t offset;
    uint32_t least, most;
    const char *const *names;
} settings[] = {
#define AT(member) offsetof(struct kmr_config, member)
#define BIT(name) (1u << KMR_RECOVERY_##name)
    { "node.name", TEXT, AT(node_name), 0, 0, NULL },
    { "node.replication_address", TEXT, AT(replication_address), 0, 0, NULL },
    { "node.replication_ports", PORTS, AT(port_first), 1024, 65535, NULL },
    { "cluster.heartbeat_port", NUMBER, AT(heartbeat_port), 0, 65535, NULL },
    { "cluster.beat_ms", MS, AT(beat_ms), BEAT_MS, BEAT_MAX_MS, NULL },
    { "replication.tls", CHOICE, AT(tls), 0, UINT32_MAX, tls_names },
    { "replication.tls_dir", PATH, AT(tls_dir), 0, 0, NULL },
    { "replication.sync_rate_mib_s", NUMBER, AT(sync_rate_mib_s), 1,
      SYNC_MAX_MIB_S, NULL },
    { "replication.verify_rate_mib_s", NUMBER, AT(verify_rate_mib_s), 1,
      SYNC_MAX_MIB_S, NULL },
    { "replication.max_in_flight", NUMBER, AT(max_in_flight), 1, IN_FLIGHT_MAX,
      NULL },
    { "replication.interval_ms", MS, AT(interval_ms), 1, INTERVAL_MAX_MS,
      NULL },
    { "engine.emulator", TEXT, AT(emulator), 0, 0, NULL },
    { "overload.policy", WORD, AT(overload), 0, 0, overload_names },
    { "overload.staging_mib", NUMBER, AT(staging_mib), STAGING_MIN_MIB,
      STAGING_MAX_MIB, NULL },
    { "io_error.policy", CHOICE, AT(policy.io_error), 0,
      BIT(HOLD) | BIT(REPORT) | BIT(STOP), remedy_names },
    { "guest.panic", CHOICE, AT(policy.panic), 0,
      BIT(RESTART) | BIT(STOP) | BIT(HOLD), remedy_names },
    { "guest.watchdog", CHOICE, AT(policy.watchdog), 0,
      BIT(RESTART) | BIT(STOP) | BIT(HOLD), remedy_names },
    { "guest.internal_error", CHOICE, AT(policy.internal_error), 0,
      BIT(TAKEOVER) | BIT(RESTART) | BIT(STOP) | BIT(HOLD), remedy_names },
    { "guest.dump_dir", PATH, AT(dump_dir), 0, 0, NULL },
    { "libvirt.uri", TEXT, AT(libvirt_uri), 0, 0, NULL },
    { "pacemaker.degraded_monitor", YES_NO, AT(degraded_monitor), 0, 0, NULL },
    { "fencing.fabric_devices", TEXT, AT(fabric), 0, 0, NULL },
    { "fencing.self_fence_command", TEXT, AT(self_fence_command), 0, 0, NULL },
    { "fencing.settle_ms", MS, AT(settle_ms), 0, SETTLE_MAX_MS, NULL },
    { "health.parallel_moves", NUMBER, AT(moves.parallel_moves), 1,
      KMR_MOVES_PARALLEL_MAX, NULL },
    { "health.vm_moves_per_hour", NUMBER, AT(moves.moves_per_hour), 1,
      KMR_MOVES_KEPT, NULL },
    { "health.network_probes", YES_NO, AT(network_probes), 0, 0, NULL },
    { "health.priority", VMS, AT(priority), 0, 0, NULL },
    { "log.file", TEXT, AT(log_file), 0, 0, NULL },
    { "log.level", CHOICE, AT(log_level), 0, UINT32_MAX, level_names },
#define X(name, least, preset, most) \
    { "limits." #name "_ms", MS, AT(limits.name##_ms), (least), (most), NULL },
    KMR_TIMEOUTS(X)
#undef X
#undef BIT
#undef AT
};

const char *kmr_tls_text(enum kmr_tls tls)
{
    return tls_names[tls];
}

static const struct setting *find(const char *section, const char *key)
{
    char name[128];

    snprintf(name, sizeof(name), "%s.%s", section, key);
    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
        if (strcmp(name, settings[i].name) == 0) {
            return &settings[i];
        }
    }
    return NULL;
}

/* ---- each kind of value: 0 or -errno ---- */

static int set_text(char *target, const char *value, size_t size)
{
    if (strlen(value) >= size) {
        return -E2BIG;
    }
    strcpy(target, value);
    return 0;
}

static bool are_vms(const char *value)
{
    char copy[KMR_CONFIG_LINE_MAX], *rest = NULL;
    bool good = true;

    snprintf(copy, sizeof(copy), "%s", value);
    for (char *name = strtok_r(copy, " ,", &rest); name;
         name = strtok_r(NULL, " ,", &rest)) {
        good = good && kmr_text_is_name(name) && strlen(name) < KMR_VM_MAX;
    }
    return good;
}

static int set_ports(struct kmr_config *config, const char *value,
                     const struct setting *setting)
{
    unsigned first, last;
    char rest;

    if (sscanf(value, "%u-%u%c", &first, &last, &rest) != 2 ||
        first < setting->least || last < first || last > setting->most) {
        return -EINVAL;
    }
    config->port_first = first;
    config->port_last = last;
    return 0;
}

/* Its place in the list, or -1. */
static int choose(const struct setting *setting, const char *value)
{
    for (int i = 0; setting->names[i]; i++) {
        if (value[0] && strcmp(value, setting->names[i]) == 0 &&
            (setting->kind == WORD || (setting->most >> i & 1) != 0)) {
            return i;
        }
    }
    return -1;
}

static int set(struct kmr_config *config, const struct setting *setting,
               const char *value)
{
    void *target = (char *)config + setting->offset;
    int chosen;

    switch (setting->kind) {
    case TEXT:
        return set_text(target, value, KMR_CONFIG_TEXT_MAX);
    case PATH:
        return value[0] == '/' ? set_text(target, value, KMR_CONFIG_TEXT_MAX)
                               : -EINVAL;
    case VMS:
        return are_vms(value) ? set_text(target, value, KMR_CONFIG_LINE_MAX)
                              : -EINVAL;
    case NUMBER:
    case MS:
        return kmr_parse_u32(target, setting->least, setting->most, value);
    case YES_NO:
        *(bool *)target = strcmp(value, "yes") == 0;
        return *(bool *)target || strcmp(value, "no") == 0 ? 0 : -EINVAL;
    case WORD:
        chosen = choose(setting, value);
        if (chosen >= 0) {
            *(const char **)target = setting->names[chosen];
        }
        return chosen < 0 ? -EINVAL : 0;
    case CHOICE:
        chosen = choose(setting, value);
        if (chosen >= 0) {
            *(int *)target = chosen;
        }
        return chosen < 0 ? -EINVAL : 0;
    case PORTS:
        return set_ports(config, value, setting);
    }
    return -ENOENT;
}

/* What would be right. */
static void allowed(const struct setting *setting, char *ret_text, size_t size)
{
    size_t used = 0;

    switch (setting->kind) {
    case TEXT:
        snprintf(ret_text, size, "at most %d characters",
                 KMR_CONFIG_TEXT_MAX - 1);
        break;
    case PATH:
        snprintf(ret_text, size, "an absolute path");
        break;
    case VMS:
        snprintf(ret_text, size, "names of virtual machines");
        break;
    case NUMBER:
        snprintf(ret_text, size, "%u to %u", setting->least, setting->most);
        break;
    case MS:
        snprintf(ret_text, size, "%u to %u (milliseconds)", setting->least,
                 setting->most);
        break;
    case YES_NO:
        snprintf(ret_text, size, "yes no");
        break;
    case WORD:
    case CHOICE:
        for (int i = 0; setting->names[i] && used < size; i++) {
            if (choose(setting, setting->names[i]) == i) {
                used += (size_t)snprintf(ret_text + used, size - used, "%s%s",
                                         used ? " " : "", setting->names[i]);
            }
        }
        break;
    case PORTS:
        snprintf(ret_text, size, "FIRST-LAST, %u to %u", setting->least,
                 setting->most);
        break;
    }
}

/* One line; `ret_error`: what is wrong with it. */
static int take(struct kmr_config *config, const char *section, const char *key,
                const char *value, char *ret_error, size_t size)
{
    const struct setting *setting = find(section, key);
    char right[256];
    int err = -ENOENT;

    if (setting) {
        err = set(config, setting, value);
        allowed(setting, right, sizeof(right));
    } else if (strcmp(section, "health") == 0) {
        err = kmr_health_limits_set(&config->health, key, value);
        kmr_health_limits_allowed(key, right, sizeof(right));
    }
    if (err == -ENOENT) {
        snprintf(ret_error, size, "unknown key '%s' in [%s]", key, section);
    } else if (err) {
        snprintf(ret_error, size, "bad value for '%s' in [%s]: %s", key,
                 section, right);
    }
    return err;
}

/* ---- the file ---- */

int kmr_config_parse(struct kmr_config *config, FILE *file, const char *path,
                     char *ret_error, size_t size)
{
    char line[KMR_CONFIG_LINE_MAX];
    char section[64] = "";
    unsigned number = 0;

    while (fgets(line, sizeof(line), file)) {
        char *text = g_strstrip(line);
        char *equals, why[512];
        int err;

        number++;
        if (*text == '\0' || *text == '#' || *text == ';') {
            continue;
        }
        if (*text == '[' && text[strlen(text) - 1] == ']') {
            text[strlen(text) - 1] = '\0';
            snprintf(section, sizeof(section), "%s", g_strstrip(text + 1));
            continue;
        }
        equals = strchr(text, '=');
        if (!equals) {
            snprintf(ret_error, size,
                     "%s:%u: neither [section] nor "
                     "key = value",
                     path, number);
            return -EBADMSG;
        }
        *equals = '\0';
        err = take(config, section, g_strstrip(text), g_strstrip(equals + 1),
                   why, sizeof(why));
        if (err) {
            snprintf(ret_error, size, "%s:%u: %s", path, number, why);
            return -EBADMSG;
        }
    }
    if (config->limits.silent_ms < BEATS_IN_SILENCE_MIN * config->beat_ms) {
        snprintf(ret_error, size,
                 "%s: [cluster] beat_ms = %u needs [limits] silent_ms = %u or "
                 "more",
                 path, config->beat_ms, BEATS_IN_SILENCE_MIN * config->beat_ms);
        return -EBADMSG;
    }
    config->policy.dump = config->dump_dir[0] != '\0';
    return 0;
}

const char *kmr_config_emulator(const struct kmr_config *config)
{
    return config->emulator[0] || access(KMR_EMULATOR, X_OK) != 0
               ? config->emulator
               : KMR_EMULATOR;
}

int kmr_config_read(const char *path, struct kmr_config *config,
                    char *ret_error, size_t size)
{
    FILE *file = fopen(path, "re");
    int err;

    if (!file) {
        err = -errno;
        snprintf(ret_error, size, "%s: %s", path, strerror(-err));
        return err;
    }
    err = kmr_config_parse(config, file, path, ret_error, size);
    fclose(file);
    return err;
}
