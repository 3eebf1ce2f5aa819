/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The table of kemari.conf's settings, and a parser for each type of value. */
#include "common/setting.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <syslog.h>

#include <glib.h>

static const char *const tls_names[] = {
    [KMR_TLS_AUTO] = "auto",
    [KMR_TLS_NO] = "no",
    [KMR_TLS_PSK] = "psk",
    [KMR_TLS_X509] = "x509",
    NULL,
};
static const char *const transport_names[] = {
    [KMR_TRANSPORT_UNKNOWN] = "",
    [KMR_TRANSPORT_TCP] = "tcp",
    [KMR_TRANSPORT_SMC_R] = "smc-r",
    NULL,
};
static const char *const overload_names[] = { "throttle", "wait", "unprotected",
                                              NULL };
static const char *const switch_names[] = {
    [KMR_SWITCH_AUTO] = "auto",
    [KMR_SWITCH_NO] = "no",
    [KMR_SWITCH_YES] = "yes",
    NULL,
};
static const char *const level_names[] = {
    [LOG_EMERG] = "",    [LOG_ALERT] = "",          [LOG_CRIT] = "",
    [LOG_ERR] = "err",   [LOG_WARNING] = "warning", [LOG_NOTICE] = "notice",
    [LOG_INFO] = "info", [LOG_DEBUG] = "debug",     NULL,
};
static const char *const recovery_names[] = {
#define X(name, text) text,
    KMR_RECOVERY_ACTIONS(X)
#undef X
        NULL,
};

/*
 * A word with a quote or a comment would name nothing. A list of fabric devices
 * would then silently be empty, so each kind of text has a syntax.
 */
#define LIST(word, separators, more) \
    "(" word "([" separators "]+" word ")" more "[" separators "]*)?"
#define OCTET "(25[0-5]|2[0-4]\\d|1?\\d?\\d)"
#define IPV4 "(" OCTET "\\.){3}" OCTET
#define IPV6 "\\[?[[:xdigit:]]*:[[:xdigit:]]*:[[:xdigit:]:.]*(%[\\w.-]+)?\\]?"
#define HOST "[\\d._-]*[a-zA-Z][\\w.-]*"
#define ADDRESS "(" IPV4 "|" IPV6 "|" HOST ")"
#define NAME "\\w[\\w.-]*"
#define PATH "/(?!.*\\s[#;]).*"

static const struct kmr_setting_syntax command = { ".*", "a shell command" };
static const struct kmr_setting_syntax one_name = { "(" NAME ")?", "a name" };
static const struct kmr_setting_syntax one_path = { "(" PATH ")?",
                                                    "an absolute path" };
static const struct kmr_setting_syntax one_uri = { "([a-z][a-z+]*:\\S+)?",
                                                   "a URI" };
static const struct kmr_setting_syntax node_uri = {
    "([a-z][a-z0-9+]*:\\S*\\{node\\}\\S*)?", "a URI that contains {node}"
};
static const struct kmr_setting_syntax address_list = {
    LIST(ADDRESS, " \t,", "{0,7}"), "up to 8 IP addresses or host names"
};
static const struct kmr_setting_syntax device_list = {
    LIST(NAME, " ,", "*"), "names of fence devices"
};
static const struct kmr_setting_syntax nic_list = {
    LIST("[\\w.+@-]{1,15}", " ", "*"), "names of network interfaces"
};
static const struct kmr_setting_syntax vm_list = {
    LIST("\\w[\\w.-]{0,63}", " ,", "*"), "names of virtual machines"
};
G_STATIC_ASSERT(KMR_VM_MAX == 65);

/*
 * A table entry has a section, a key, and one of these macros. The macro gives
 * the value's type, its member in struct kmr_config, and the valid values.
 */
#define FIELD(kind, member) \
    .type = KMR_SETTING_##kind, .offset = offsetof(struct kmr_config, member)
#define STRING(form, member)                \
    FIELD(TEXT, member), .syntax = &(form), \
                         .max = G_SIZEOF_MEMBER(struct kmr_config, member) - 1
#define NUMBER(member, low, high) \
    FIELD(NUMBER, member), .min = (low), .max = (high)
#define MS(member, low, high) NUMBER(member, low, high), .unit = "milliseconds"
#define RATE(member) FIELD(RATE, health.member), .max = KMR_HEALTH_COUNT_MAX
#define CHOICE(kind, member, list) \
    FIELD(kind, member), .names = (list), .allowed = UINT32_MAX
#define ACTION(name) (1u << KMR_RECOVERY_##name)
#define RECOVERY(member, actions) \
    FIELD(ENUM, policy.member), .names = recovery_names, .allowed = (actions)

/* The settings that go to the engine have the ranges that it accepts
 * (qapi/kemari.json). */
const struct kmr_setting kmr_setting_table[] = {
    { "node", "name", STRING(one_name, node_name) },
    { "node", "replication_address",
      STRING(address_list, replication_address) },
    { "node", "replication_ports", FIELD(PORTS, port_first), .min = 1024,
      .max = 65535 },
    { "node", "vm_memory_mib", NUMBER(vm_memory_mib, 0, 1073741824),
      .unit = "MiB" },
    { "node", "vote_only", FIELD(BOOLEAN, vote_only) },

    { "cluster", "heartbeat_port", NUMBER(heartbeat_port, 0, 65535) },
    { "cluster", "heartbeat_interval_ms", MS(heartbeat_interval_ms, 10, 1000) },
    { "cluster", "notify_command", STRING(command, notify_command) },

    { "replication", "tls", CHOICE(ENUM, tls, tls_names) },
    { "replication", "tls_dir", STRING(one_path, tls_dir) },
    { "replication", "transport", CHOICE(ENUM, transport, transport_names) },
    { "replication", "sync_rate_mib_s",
      NUMBER(sync_rate_mib_s, 1, KMR_CONFIG_RATE_MAX_MIB_S), .unit = "MiB/s" },
    { "replication", "sync_channels", NUMBER(vm.sync_channels, 1, 16) },
    { "replication", "max_syncs", NUMBER(max_syncs, 1, 256) },
    { "replication", "verify_rate_mib_s",
      NUMBER(verify_rate_mib_s, 1, KMR_CONFIG_RATE_MAX_MIB_S),
      .unit = "MiB/s" },
    { "replication", "max_in_flight", NUMBER(vm.max_in_flight, 1, 8) },
    { "replication", "spare", FIELD(BOOLEAN, vm.spare) },
    { "replication", "compression",
      CHOICE(ENUM, vm.compression, switch_names) },
    { "replication", "checkpoint_interval_ms",
      MS(vm.checkpoint_interval_ms, 1, 10000) },
    /* A longer period would come close to TCP's retransmission timeout. */
    { "replication", "checkpoint_period_ms",
      MS(vm.checkpoint_period_ms, 0, 100) },

    { "engine", "emulator", STRING(one_path, emulator) },

    { "overload", "policy", CHOICE(KEYWORD, vm.overload, overload_names) },
    { "overload", "staging_mib", NUMBER(vm.staging_mib, 64, 65536),
      .unit = "MiB" },
    { "overload", "dirty_ring", CHOICE(ENUM, vm.dirty_ring, switch_names) },

    { "io_error", "policy", RECOVERY(io_error, ACTION(HOLD) | ACTION(REPORT)) },

    { "guest", "panic",
      RECOVERY(panic, ACTION(RESTART) | ACTION(STOP) | ACTION(HOLD)) },
    { "guest", "watchdog",
      RECOVERY(watchdog, ACTION(RESTART) | ACTION(STOP) | ACTION(HOLD)) },
    { "guest", "internal_error",
      RECOVERY(internal_error, ACTION(TAKEOVER) | ACTION(RESTART) |
                                   ACTION(STOP) | ACTION(HOLD)) },
    { "guest", "set_clock", FIELD(BOOLEAN, set_clock) },
    { "guest", "dump_dir", STRING(one_path, dump_dir) },

    { "libvirt", "uri", STRING(one_uri, libvirt_uri) },
    { "libvirt", "remote_uri", STRING(node_uri, remote_uri) },

    { "pacemaker", "degraded_monitor", FIELD(BOOLEAN, degraded_monitor) },

    { "fencing", "fabric_devices", STRING(device_list, fabric) },
    { "fencing", "self_fence_command", STRING(command, self_fence_command) },
    /* Other nodes reject a value above KMR_FENCE_SETTLE_MAX_MS. */
    { "fencing", "watchdog_timeout_ms", MS(watchdog_timeout_ms, 0, 120000) },

    { "health", "dimm_errors", RATE(dimm) },
    { "health", "page_errors", RATE(page) },
    { "health", "channel_errors", RATE(channel) },
    { "health", "bank_errors", RATE(bank) },
    { "health", "deferred_errors", RATE(deferred) },
    { "health", "pci_errors", RATE(pci) },
    { "health", "pci_nonfatal_errors", RATE(pci_nonfatal) },
    { "health", "disk_errors", RATE(disk) },
    { "health", "link_flaps", RATE(flaps) },
    { "health", "unknown_records", RATE(unknown) },
    { "health", "node_moves", FIELD(RATE, health.moves),
      .max = KMR_HEALTH_MOVES_MAX },
    { "health", "degrade_percent", NUMBER(health.degrade_percent, 1, 100),
      .unit = "percent" },
    { "health", "debounce_ms", MS(health.debounce_ms, 0, 60000) },
    { "health", "link_down_ms", MS(health.link_down_ms, 0, 600000) },
    { "health", "recover_ms", MS(health.recover_ms, 1000, 604800000) },
    { "health", "interfaces", STRING(nic_list, health.interfaces) },
    { "health", "ring_buffer_kib", NUMBER(health.ring_kib, 16, 65536),
      .unit = "KiB" },
    { "health", "parallel_moves",
      NUMBER(moves.parallel_moves, 1, KMR_MOVES_PARALLEL_MAX) },
    { "health", "move_priority", STRING(vm_list, priority) },
    { "health", "vm_moves_per_hour",
      NUMBER(moves.moves_per_hour, 1, KMR_MOVES_KEPT) },
    { "health", "network_probes", FIELD(BOOLEAN, vm.network_probes) },

    { "log", "file", STRING(one_path, log_file) },
    { "log", "level", CHOICE(ENUM, log_level, level_names) },

#define X(name, low, preset, high) \
    { "timeouts", #name "_ms", MS(vm.timeouts.name##_ms, low, high) },
    KMR_TIMEOUTS(X)
#undef X
        { .key = NULL },
};

const char *kmr_tls_text(enum kmr_tls tls)
{
    return tls_names[tls];
}

const struct kmr_setting *kmr_setting_find(const char *section, const char *key)
{
    const struct kmr_setting *setting;

    for (setting = kmr_setting_table; setting->key; setting++) {
        if (strcmp(section, setting->section) == 0 &&
            strcmp(key, setting->key) == 0) {
            return setting;
        }
    }
    return NULL;
}

bool kmr_setting_is_per_vm(const struct kmr_setting *setting)
{
    size_t first = offsetof(struct kmr_config, vm);

    /* Heartbeats judge a node, and not a VM. */
    return setting->offset >= first &&
           setting->offset < first + sizeof(struct kmr_vm_config) &&
           setting->offset !=
               offsetof(struct kmr_config, vm.timeouts.heartbeat_ms);
}

static int parse_text(const struct kmr_setting *setting, const char *value,
                      char *target)
{
    g_autofree char *whole =
        g_strdup_printf("^(%s)$", setting->syntax->pattern);

    if (strlen(value) > setting->max ||
        !g_regex_match_simple(whole, value, G_REGEX_RAW, 0)) {
        return -EINVAL;
    }
    strcpy(target, value);
    return 0;
}

static int parse_number(const struct kmr_setting *setting, const char *value,
                        uint32_t *target)
{
    guint64 number;

    if (!g_ascii_string_to_unsigned(value, 10, setting->min, setting->max,
                                    &number, NULL)) {
        return -EINVAL;
    }
    *target = (uint32_t)number;
    return 0;
}

static int parse_ports(const struct kmr_setting *setting, const char *value,
                       struct kmr_config *config)
{
    unsigned first, last;
    char rest;

    if (sscanf(value, "%u-%u%c", &first, &last, &rest) != 2 ||
        first < setting->min || last < first || last > setting->max) {
        return -EINVAL;
    }
    config->port_first = first;
    config->port_last = last;
    return 0;
}

/* Bit n of `allowed` permits names[n]. An empty name is a gap in the enum. */
static bool is_allowed(const struct kmr_setting *setting, int index)
{
    return setting->names[index][0] && (setting->allowed >> index & 1);
}

static int parse_choice(const struct kmr_setting *setting, const char *value,
                        void *target)
{
    for (int i = 0; setting->names[i]; i++) {
        if (!is_allowed(setting, i) || strcmp(value, setting->names[i]) != 0) {
            continue;
        }
        if (setting->type == KMR_SETTING_KEYWORD) {
            *(const char **)target = setting->names[i];
        } else {
            *(int *)target = i;
        }
        return 0;
    }
    return -EINVAL;
}

int kmr_setting_parse(const struct kmr_setting *setting, const char *value,
                      struct kmr_config *config)
{
    void *target = (char *)config + setting->offset;

    switch (setting->type) {
    case KMR_SETTING_TEXT:
        return parse_text(setting, value, target);
    case KMR_SETTING_NUMBER:
        return parse_number(setting, value, target);
    case KMR_SETTING_RATE:
        return kmr_rate_parse(value, setting->max, target);
    case KMR_SETTING_BOOLEAN:
        *(bool *)target = strcmp(value, "yes") == 0;
        return *(bool *)target || strcmp(value, "no") == 0 ? 0 : -EINVAL;
    case KMR_SETTING_KEYWORD:
    case KMR_SETTING_ENUM:
        return parse_choice(setting, value, target);
    case KMR_SETTING_PORTS:
        return parse_ports(setting, value, config);
    }
    return -EINVAL;
}

char *kmr_setting_describe(const struct kmr_setting *setting)
{
    GString *text = g_string_new("");

    switch (setting->type) {
    case KMR_SETTING_TEXT:
        g_string_printf(text, "%s, in at most %u characters",
                        setting->syntax->description, setting->max);
        break;
    case KMR_SETTING_NUMBER:
        g_string_printf(text, "%u to %u", setting->min, setting->max);
        break;
    case KMR_SETTING_RATE:
        g_string_printf(text, "1 to %u / 1s to %dd (count / period)",
                        setting->max, KMR_HEALTH_PERIOD_MAX_S / 86400);
        break;
    case KMR_SETTING_BOOLEAN:
        g_string_assign(text, "yes or no");
        break;
    case KMR_SETTING_KEYWORD:
    case KMR_SETTING_ENUM:
        for (int i = 0; setting->names[i]; i++) {
            if (is_allowed(setting, i)) {
                g_string_append(text, text->len ? ", " : "one of ");
                g_string_append(text, setting->names[i]);
            }
        }
        break;
    case KMR_SETTING_PORTS:
        g_string_printf(text, "FIRST-LAST, each %u to %u", setting->min,
                        setting->max);
        break;
    }
    if (setting->unit) {
        g_string_append_printf(text, " (%s)", setting->unit);
    }
    return g_string_free(text, FALSE);
}
