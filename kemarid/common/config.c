/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads kemari.conf, and sets the defaults. */
#include "common/config.h"

#include <errno.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <syslog.h>

#include <glib.h>

#include "common/qemu_package.h"
#include "common/setting.h"
#include "common/vm_id.h"
#include "core/text.h"

#define FILE_MAX_BYTES (1u << 20)

/* One lost and one late heartbeat must not cause a timeout. */
#define HEARTBEATS_PER_TIMEOUT_MIN 3

/* The values that follow from a guest's size; see kemari.conf(5). */
#define MEMORY_PER_STAGING 128u
#define STAGING_MIN_MIB 128u
#define STAGING_MAX_MIB 1024u
/* These size the engine's pool of shadows, as in its shadows.c. */
#define MEMORY_PER_SHADOWS 8u
#define SHADOWS_MIN_MIB 32u
#define SHADOWS_MAX_STAGINGS 4u
/* One core compresses no faster than a link above this speed carries. */
#define SLOW_LINK_MBIT 1000u
#define MEMORY_PER_CHANNEL_MIB 2048u
#define SYNC_CHANNELS_MAX 4u
#define PREALLOC_FREE_MIB 16384u /* The plain timeouts cover this much. */
#define PREALLOC_MS_PER_GIB 1000u
#define TCP_RTO_MIN_MS 200u
#define DIRTY_BITMAP_MAX_MIB 16384u
/* Hot pages stay in the ring, and a full ring forces the vCPU to wait. */
#define DIRTY_RING_ENTRIES 16384u

void kmr_config_init(struct kmr_config *config)
{
    memset(config, 0, sizeof(*config));
    config->port_first = 49300;
    config->port_last = 49363;
    config->heartbeat_port = 49364;
    config->heartbeat_interval_ms = 10;
    config->log_level = LOG_INFO;
    config->vm.overload = "throttle";
    config->transport = KMR_TRANSPORT_TCP;
    config->sync_rate_mib_s = KMR_CONFIG_RATE_MAX_MIB_S;
    config->max_syncs = 2; /* One QEMU can start while another one copies. */
    config->verify_rate_mib_s = 50; /* low enough for a busy hard disk */
    config->vm.checkpoint_interval_ms = 100;
    config->vm.max_in_flight = 2;
    config->vm.timeouts = kmr_timeouts_default();
    kmr_health_limits_init(&config->health);
    config->moves = kmr_move_limits_default();
    config->vm.network_probes = true;
    config->policy = kmr_guest_policy_default();
}

/* Stores a valid `value` for one VM. Returns like apply(). */
static int add_override(struct kmr_config *config, const char *name,
                        const struct kmr_setting *setting, const char *value,
                        char *ret_error, size_t size)
{
    struct kmr_config_override *override =
        config->overrides + config->override_count;
    g_autofree char *vm = kmr_vm_id(name);

    if (!kmr_vm_id_is_domain_name(name)) {
        snprintf(ret_error, size, "the section has no valid name of a VM");
    } else if (!kmr_setting_is_per_vm(setting)) {
        snprintf(ret_error, size,
                 "'%s' cannot be set for one VM; move it to [%s]", setting->key,
                 setting->section);
    } else if (strlen(value) >= sizeof(override->value)) {
        snprintf(ret_error, size, "the value of '%s' is too long",
                 setting->key);
    } else if (config->override_count == KMR_CONFIG_OVERRIDES_MAX) {
        snprintf(ret_error, size, "more than %d settings are for single VMs",
                 KMR_CONFIG_OVERRIDES_MAX);
    } else {
        override->setting = setting;
        kmr_text_set(override->vm, sizeof(override->vm), vm);
        kmr_text_set(override->value, sizeof(override->value), value);
        config->override_count++;
        return 0;
    }
    return -EINVAL;
}

/*
 * The file may be private, and those who may not read it see the messages. Any
 * unknown word could be part of a password, as in a command that is continued
 * on a second line. So each message has only words from the table of settings.
 */
static void describe_unknown(const char *section, const char *key,
                             char *ret_error, size_t size)
{
    const char *known_section = NULL, *known_key = NULL;

    for (const struct kmr_setting *row = kmr_setting_table; row->key; row++) {
        if (g_strcmp0(row->section, section) == 0) {
            known_section = row->section;
        }
        if (strcmp(row->key, key) == 0) {
            known_key = row->key;
        }
    }
    if (!known_section) {
        snprintf(ret_error, size,
                 "the key is in no known section; see kemari.conf(5)");
    } else if (!known_key) {
        snprintf(ret_error, size, "unknown key in [%s]; see kemari.conf(5)",
                 known_section);
    } else {
        snprintf(ret_error, size,
                 "unknown key '%s' in [%s]; see kemari.conf(5)", known_key,
                 known_section);
    }
}

/*
 * Applies one line of `section`, which is "NAME" or "NAME VM". Returns 0, or
 * -errno and a message in `ret_error`.
 */
static int apply(struct kmr_config *config, const char *section,
                 const char *key, const char *value, char *ret_error,
                 size_t size)
{
    g_auto(GStrv) words = g_strsplit_set(section, " \t", 2);
    const struct kmr_setting *setting =
        words[0] ? kmr_setting_find(words[0], key) : NULL;
    const struct kmr_vm_config node_values = config->vm;

    if (!setting) {
        describe_unknown(words[0], key, ret_error, size);
        return -ENOENT;
    }
    if (kmr_setting_parse(setting, value, config) != 0) {
        g_autofree char *valid = kmr_setting_describe(setting);

        snprintf(ret_error, size, "bad value for '%s' in [%s]: expected %s%s",
                 setting->key, setting->section, valid,
                 strpbrk(value, "\"'#;") ? ", without quotes or a comment"
                                         : "");
        return -EINVAL;
    }
    if (!words[1]) {
        config->has_heartbeat_ms |= strcmp(key, "heartbeat_ms") == 0;
        config->has_stream_ms |= strcmp(key, "stream_ms") == 0;
        return 0;
    }
    config->vm = node_values;
    return add_override(config, g_strstrip(words[1]), setting, value, ret_error,
                        size);
}

/*
 * An editor does not show a byte order mark or a no-break space, so the line
 * looks right. Returns what is wrong with its characters, to g_free(), or NULL.
 */
static char *find_invisible(const char *text)
{
    if (!g_utf8_validate(text, -1, NULL)) {
        return g_strdup("the line is not UTF-8 text");
    }
    for (; *text; text = g_utf8_next_char(text)) {
        gunichar c = g_utf8_get_char(text);

        if (c > 127 && (g_unichar_isspace(c) || !g_unichar_isprint(c))) {
            return g_strdup_printf("remove the invisible character U+%04X%s", c,
                                   c == 0xfeff ? ", a byte order mark" : "");
        }
    }
    return NULL;
}

/*
 * A line that does not end as it seems to would hide the settings behind it, if
 * it began with a comment. Returns what is wrong with its end, or NULL.
 */
static const char *find_bad_line_end(const char *line, FILE *file)
{
    const char *carriage_return = strchr(line, '\r');

    if (carriage_return &&
        carriage_return[strspn(carriage_return, "\r\n\t ")] != '\0') {
        return "a carriage return (CR) ends no line; convert the line ends to "
               "LF or CR LF";
    }
    if (!strchr(line, '\n') && strlen(line) < KMR_CONFIG_LINE_MAX &&
        !feof(file)) {
        return "the line is not UTF-8 text, because it has a NUL byte";
    }
    return NULL;
}

int kmr_config_parse(struct kmr_config *config, FILE *file, const char *path,
                     char *ret_error, size_t size)
{
    char line[KMR_CONFIG_LINE_MAX + 1]; /* with the newline and a NUL */
    char section[64 + KMR_VM_ID_DOMAIN_NAME_MAX] = "";
    unsigned number = 0;
    size_t bytes = 0;
    uint32_t timeout_min_ms;

    while (fgets(line, sizeof(line), file)) {
        bool too_long = strcspn(line, "\n") == KMR_CONFIG_LINE_MAX;
        const char *bad_end = find_bad_line_end(line, file);
        g_autofree char *invisible = NULL;
        char *text, *equals, why[512];
        int err;

        number++;
        bytes += strlen(line);
        text = g_strstrip(line);
        if (bytes > FILE_MAX_BYTES) {
            snprintf(ret_error, size, "%s is larger than 1 MiB", path);
            return -EBADMSG;
        }
        if (bad_end) {
            snprintf(ret_error, size, "%s:%u: %s", path, number, bad_end);
            return -EBADMSG;
        }
        if (too_long) {
            snprintf(ret_error, size, "%s:%u: the line is longer than %d bytes",
                     path, number, KMR_CONFIG_LINE_MAX - 1);
            return -EBADMSG;
        }
        if (*text == '\0' || *text == '#' || *text == ';') {
            continue;
        }
        if ((invisible = find_invisible(text))) {
            snprintf(ret_error, size, "%s:%u: %s", path, number, invisible);
            return -EBADMSG;
        }
        if (*text == '[' && text[strlen(text) - 1] == ']') {
            text[strlen(text) - 1] = '\0';
            snprintf(section, sizeof(section), "%s", g_strstrip(text + 1));
            continue;
        }
        equals = strchr(text, '=');
        if (!equals) {
            snprintf(ret_error, size,
                     "%s:%u: expected '[section]' or 'key = value'", path,
                     number);
            return -EBADMSG;
        }
        *equals = '\0';
        err = apply(config, section, g_strstrip(text), g_strstrip(equals + 1),
                    why, sizeof(why));
        if (err) {
            snprintf(ret_error, size, "%s:%u: %s", path, number, why);
            return -EBADMSG;
        }
    }
    if (ferror(file)) {
        int err = -errno;

        snprintf(ret_error, size, "cannot read %s: %s", path, strerror(-err));
        return err;
    }
    timeout_min_ms = HEARTBEATS_PER_TIMEOUT_MIN * config->heartbeat_interval_ms;
    if (config->vm.timeouts.heartbeat_ms < timeout_min_ms) {
        snprintf(ret_error, size,
                 "%s: [cluster] heartbeat_interval_ms = %u needs "
                 "[timeouts] heartbeat_ms = %u or more",
                 path, config->heartbeat_interval_ms, timeout_min_ms);
        return -EBADMSG;
    }
    config->policy.dump = config->dump_dir[0] != '\0';
    return 0;
}

struct kmr_timeouts kmr_config_timeouts_for_pause(uint32_t pause_ms)
{
    struct kmr_timeouts timeouts = kmr_timeouts_default();

    timeouts.heartbeat_ms += pause_ms;
    /* TCP doubles its delay, so it may stay silent for as long again. */
    timeouts.stream_ms =
        MAX(timeouts.stream_ms, (2 * timeouts.heartbeat_ms) + TCP_RTO_MIN_MS);
    return timeouts;
}

void kmr_config_allow_pause(struct kmr_config *config,
                            struct kmr_config_pause pause)
{
    /* A heartbeat_ms above stream_ms would have no effect. */
    uint32_t longest_ms = MAX(pause.heartbeats_ms, pause.stream_ms);

    config->pause = pause;
    if (!config->has_heartbeat_ms) {
        config->vm.timeouts.heartbeat_ms =
            kmr_config_timeouts_for_pause(pause.heartbeats_ms).heartbeat_ms;
    }
    if (!config->has_stream_ms) {
        config->vm.timeouts.stream_ms =
            kmr_config_timeouts_for_pause(longest_ms).stream_ms;
    }
}

const char *kmr_config_emulator(const struct kmr_config *config)
{
    struct kmr_releases releases;

    if (config->emulator[0]) {
        return config->emulator;
    }
    kmr_qemu_package_list(&releases);
    return kmr_qemu_package_path(kmr_release_at_least(&releases, 0), false);
}

static void derive_from_size(struct kmr_vm_config *vm, uint32_t memory_mib)
{
    uint32_t extra_gib =
        (memory_mib - MIN(memory_mib, PREALLOC_FREE_MIB)) / 1024;

    if (vm->staging_mib == 0) {
        vm->staging_mib = CLAMP(memory_mib / MEMORY_PER_STAGING,
                                STAGING_MIN_MIB, STAGING_MAX_MIB);
    }
    if (vm->sync_channels == 0) {
        vm->sync_channels =
            CLAMP(memory_mib / MEMORY_PER_CHANNEL_MIB, 1, SYNC_CHANNELS_MAX);
    }
    vm->timeouts.qemu_start_ms += extra_gib * PREALLOC_MS_PER_GIB;
    vm->timeouts.standby_ready_ms += extra_gib * PREALLOC_MS_PER_GIB;
}

struct kmr_vm_config kmr_config_for_vm(const struct kmr_config *config,
                                       const char *name, uint32_t memory_mib)
{
    struct kmr_config result = { .vm = config->vm };

    derive_from_size(&result.vm, memory_mib);
    for (unsigned i = 0; i < config->override_count; i++) {
        const struct kmr_config_override *override = &config->overrides[i];

        if (strcmp(override->vm, name) == 0) {
            kmr_setting_parse(override->setting, override->value, &result);
        }
    }
    if (result.vm.checkpoint_period_ms) {
        result.vm.checkpoint_interval_ms = result.vm.checkpoint_period_ms;
    }
    return result.vm;
}

uint32_t kmr_config_dirty_ring_size(const struct kmr_vm_config *vm,
                                    uint32_t memory_mib)
{
    bool has_ring = vm->dirty_ring == KMR_SWITCH_AUTO
                        ? memory_mib > DIRTY_BITMAP_MAX_MIB
                        : vm->dirty_ring == KMR_SWITCH_YES;

    return has_ring ? DIRTY_RING_ENTRIES : 0;
}

char **kmr_config_named_vms(const struct kmr_config *config)
{
    g_autoptr(GStrvBuilder) vms = g_strv_builder_new();
    g_auto(GStrv) ranked = g_strsplit_set(config->priority, " ,", -1);

    g_strv_builder_addv(vms, (const char **)ranked);
    for (unsigned i = 0; i < config->override_count; i++) {
        g_strv_builder_add(vms, config->overrides[i].vm);
    }
    return g_strv_builder_end(vms);
}

unsigned kmr_config_rank(const struct kmr_config *config, const char *vm)
{
    char list[KMR_CONFIG_LINE_MAX], *rest = NULL;
    unsigned rank = 0;

    kmr_text_set(list, sizeof(list), config->priority);
    for (char *name = strtok_r(list, " ,", &rest); name;
         name = strtok_r(NULL, " ,", &rest), rank++) {
        if (strcmp(name, vm) == 0) {
            return rank;
        }
    }
    return UINT32_MAX;
}

int kmr_config_read(const char *path, struct kmr_config *config,
                    char *ret_error, size_t size)
{
    FILE *file = fopen(path, "re");
    int err;

    if (!file) {
        err = -errno;
        snprintf(ret_error, size, "cannot open %s: %s", path, strerror(-err));
        return err;
    }
    err = kmr_config_parse(config, file, path, ret_error, size);
    fclose(file);
    return err;
}

uint32_t kmr_config_shadows_mib(const struct kmr_vm_config *vm,
                                uint32_t memory_mib)
{
    return CLAMP(memory_mib / MEMORY_PER_SHADOWS, SHADOWS_MIN_MIB,
                 vm->staging_mib * SHADOWS_MAX_STAGINGS);
}

/* A standby has no shadows, but needs the room for them after a takeover. */
uint32_t kmr_config_engine_mib(const struct kmr_vm_config *vm,
                               uint32_t memory_mib)
{
    return vm->staging_mib + KMR_CONFIG_DICTIONARY_MIB +
           kmr_config_shadows_mib(vm, memory_mib);
}

bool kmr_config_compresses(const struct kmr_vm_config *vm, uint32_t link_mbit)
{
    return vm->compression == KMR_SWITCH_AUTO
               ? link_mbit != 0 && link_mbit <= SLOW_LINK_MBIT
               : vm->compression == KMR_SWITCH_YES;
}
