/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Builds QMP commands, and parses QEMU's replies and events.
 *
 * Safety rules R1 and R7 are defined in docs/design/ownership.md.
 */
#include "hypervisor/qmp.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>

static const char *const role_text[] = {
#define X(name, text) text,
    KMR_ENGINE_ROLES(X)
#undef X
};
static const char *const state_text[] = {
#define X(name, text) text,
    KMR_ENGINE_STATES(X)
#undef X
};
static const char *const cause_text[] = {
#define X(name, text) text,
    KMR_ENGINE_CAUSES(X)
#undef X
};
static const char *const postcopy_text[] = {
#define X(name, text) text,
    KMR_POSTCOPY_STATUSES(X)
#undef X
};

static json_t *parse_object(const char *json)
{
    json_t *root = json_loads(json, JSON_REJECT_DUPLICATES, NULL);

    if (root && !json_is_object(root)) {
        json_decref(root);
        root = NULL;
    }
    return root;
}

/* Returns the index of the JSON string `value` in `texts`, or -EBADMSG. */
static int lookup(const json_t *value, const char *const *texts, size_t count)
{
    const char *s = json_string_value(value);

    for (size_t i = 0; s && i < count; i++) {
        if (g_strcmp0(s, texts[i]) == 0) {
            return (int)i;
        }
    }
    return -EBADMSG;
}

static int get_u64(const json_t *obj, const char *key, uint64_t *ret)
{
    const json_t *v = json_object_get(obj, key);

    if (!json_is_integer(v) || json_integer_value(v) < 0) {
        return -EBADMSG;
    }
    *ret = (uint64_t)json_integer_value(v);
    return 0;
}

/* Reads a UUID. A missing or null member gives "". */
static int get_uuid(const json_t *obj, const char *key, char ret[37])
{
    const json_t *v = json_object_get(obj, key);
    const char *s = !v || json_is_null(v) ? "" : json_string_value(v);

    if (!s || (*s && !g_uuid_string_is_valid(s))) {
        return -EBADMSG;
    }
    strcpy(ret, s);
    return 0;
}

static int get_reason(const json_t *obj, char ret[KMR_QMP_REASON_MAX])
{
    const json_t *v = json_object_get(obj, "reason");

    ret[0] = '\0';
    if (!v || json_is_null(v)) {
        return 0;
    }
    if (!json_is_string(v)) {
        return -EBADMSG;
    }
    snprintf(ret, KMR_QMP_REASON_MAX, "%s", json_string_value(v));
    for (char *p = ret; *p; p++) {
        if ((unsigned char)*p < ' ') {
            *p = ' '; /* The reason must fit on one log line. */
        }
    }
    return 0;
}

static int get_quantiles(const json_t *obj, const char *key,
                         struct kmr_qmp_quantiles *ret)
{
    const json_t *v = json_object_get(obj, key);

    if (!v || json_is_null(v)) {
        return 0; /* There has been no checkpoint yet. */
    }
    if (!json_is_object(v) || get_u64(v, "p50", &ret->p50) ||
        get_u64(v, "p95", &ret->p95) || get_u64(v, "p99", &ret->p99) ||
        get_u64(v, "max", &ret->max)) {
        return -EBADMSG;
    }
    return 0;
}

/* Reads the members that a state event and query-kemari have in common. */
static int get_common(const json_t *obj, struct kmr_qmp_status *st)
{
    int role = lookup(json_object_get(obj, "role"), role_text,
                      G_N_ELEMENTS(role_text));
    int state = lookup(json_object_get(obj, "state"), state_text,
                       G_N_ELEMENTS(state_text));
    int cause = lookup(json_object_get(obj, "cause"), cause_text,
                       G_N_ELEMENTS(cause_text));
    int postcopy = lookup(json_object_get(obj, "postcopy"), postcopy_text,
                          G_N_ELEMENTS(postcopy_text));

    if (role < 0 || state < 0 || get_u64(obj, "generation", &st->generation) ||
        get_uuid(obj, "instance", st->instance) ||
        get_uuid(obj, "peer", st->peer) || get_reason(obj, st->reason)) {
        return -EBADMSG;
    }
    st->role = (enum kmr_engine_role)role;
    st->state = (enum kmr_engine)state;
    /* The cause is optional, and a newer engine may know more of them. */
    st->cause =
        cause < 0 ? KMR_ENGINE_CAUSE_OTHER : (enum kmr_engine_cause)cause;
    st->postcopy =
        postcopy < 0 ? KMR_POSTCOPY_NONE : (enum kmr_postcopy_status)postcopy;
    if (json_object_get(obj, "checkpoint") &&
        get_u64(obj, "checkpoint", &st->checkpoint)) {
        return -EBADMSG;
    }
    return 0;
}

int kmr_qmp_parse_event(const char *json, struct kmr_qmp_status *ret_status)
{
    struct kmr_qmp_status st = { 0 };
    json_auto_t *root = parse_object(json);

    if (get_common(root, &st)) {
        return -EBADMSG;
    }
    *ret_status = st;
    return 0;
}

/* Reads the members that KEMARI_OVERLOAD and query-kemari have in common. */
static int get_overload(const json_t *obj, struct kmr_qmp_status *st)
{
    const json_t *active = json_object_get(obj, "active");
    const char *policy = json_string_value(json_object_get(obj, "policy"));

    if (!json_is_boolean(active) || !policy) {
        return -EBADMSG;
    }
    st->overload = json_is_true(active);
    st->unprotected = st->overload && strcmp(policy, "unprotected") == 0;
    return 0;
}

int kmr_qmp_parse_overload(const char *json, struct kmr_qmp_status *ret_status)
{
    struct kmr_qmp_status st = { 0 };
    json_auto_t *root = parse_object(json);

    if (root && get_uuid(root, "instance", st.instance) == 0 &&
        get_u64(root, "generation", &st.generation) == 0 &&
        get_u64(root, "throttle", &st.throttle) == 0 && st.throttle <= 100 &&
        get_overload(root, &st) == 0) {
        *ret_status = st;
        return 0;
    }
    return -EBADMSG;
}

/* Adds a disk for which the list has no room to its last entry. */
static void add_to_rest(struct kmr_disk_status *rest,
                        const struct kmr_disk_status *disk, unsigned count)
{
    snprintf(rest->name, sizeof(rest->name), "the rest (%u disks)", count);
    rest->state = MIN(rest->state, disk->state);
    rest->total += disk->total;
    rest->done += disk->done;
    rest->copied += disk->copied;
    rest->dirty += disk->dirty;
    rest->unreadable += disk->unreadable;
    rest->left_ms = MAX(rest->left_ms, disk->left_ms);
}

static int get_disks(const json_t *list, struct kmr_disk_list *ret)
{
    static const char *const states[] = {
#define X(name, text, qmp) qmp,
        KMR_DISK_STATES(X)
#undef X
    };

    for (unsigned i = 0; i < json_array_size(list); i++) {
        const json_t *obj = json_array_get(list, i);
        struct kmr_disk_status extra = { 0 };
        struct kmr_disk_status *disk =
            i < KMR_DISKS_MAX ? &ret->list[ret->count++] : &extra;
        const char *name = json_string_value(json_object_get(obj, "name"));
        int state =
            lookup(json_object_get(obj, "state"), states, KMR_DISK_COUNT);

        if (!name || state < 0 || get_u64(obj, "total", &disk->total) ||
            get_u64(obj, "done", &disk->done) ||
            get_u64(obj, "copied", &disk->copied) ||
            get_u64(obj, "dirty", &disk->dirty)) {
            return -EBADMSG;
        }
        get_u64(obj, "left-ms", &disk->left_ms); /* optional */
        get_u64(obj, "unreadable", &disk->unreadable);
        g_strlcpy(disk->name, name, sizeof(disk->name));
        disk->state = (uint8_t)state;
        if (disk == &extra) {
            add_to_rest(&ret->list[KMR_DISKS_MAX - 1], disk,
                        i + 2 - KMR_DISKS_MAX);
        }
    }
    return 0;
}

static const char *const bottlenecks[KMR_BOTTLENECK_COUNT] = {
    [KMR_BOTTLENECK_LINK] = "link",
    [KMR_BOTTLENECK_DISK] = "disk",
    [KMR_BOTTLENECK_MEMORY] = "memory",
};

const char *kmr_qmp_bottleneck_text(unsigned bottleneck)
{
    return bottleneck < KMR_BOTTLENECK_COUNT ? bottlenecks[bottleneck] : NULL;
}

static struct kmr_stream_load get_stream_load(const json_t *obj)
{
    int bottleneck = lookup(json_object_get(obj, "bottleneck"), bottlenecks,
                            KMR_BOTTLENECK_COUNT);
    const json_t *shadows = json_object_get(obj, "shadows");
    uint64_t percent = 0, shadow_bytes = 0;

    get_u64(shadows, "size", &shadow_bytes);
    get_u64(obj, "bottleneck-percent", &percent);
    return (struct kmr_stream_load){
        .bottleneck = (uint8_t)MAX(bottleneck, KMR_BOTTLENECK_NONE),
        .percent = (uint8_t)MIN(percent, 100),
        .compressed = json_is_true(json_object_get(obj, "compressed")),
        .shadows_mib = (uint32_t)MIN(shadow_bytes >> 20, UINT32_MAX),
        .shadows_exceeded = json_is_true(json_object_get(shadows, "exceeded")),
    };
}

static int get_feed(const json_t *obj, struct kmr_feed *ret)
{
    static const char *const states[] = {
#define X(name, text) text,
        KMR_FEED_STATES(X)
#undef X
    };
    int state =
        lookup(json_object_get(obj, "state"), states, G_N_ELEMENTS(states));

    ret->state = state < 0 ? KMR_FEED_NONE : (enum kmr_feed_state)state;
    get_u64(obj, "total", &ret->total);
    get_u64(obj, "pending", &ret->pending);
    get_u64(obj, "sent", &ret->sent);
    get_u64(obj, "rounds", &ret->rounds);
    get_u64(obj, "round-ms", &ret->round_ms);
    get_u64(obj, "lag-ms", &ret->lag_ms);
    return get_uuid(obj, "instance", ret->id) ? -EBADMSG
                                              : get_reason(obj, ret->reason);
}

int kmr_qmp_parse_query(const char *json, struct kmr_qmp_status *ret_status)
{
    static const struct {
        const char *key;
        size_t offset;
    } counters[] = {
        { "checkpoints", offsetof(struct kmr_qmp_status, checkpoints) },
        { "pages", offsetof(struct kmr_qmp_status, pages) },
        { "bytes", offsetof(struct kmr_qmp_status, bytes) },
        { "held-requests", offsetof(struct kmr_qmp_status, held_requests) },
        { "held-packets", offsetof(struct kmr_qmp_status, held_packets) },
        { "lag-ms", offsetof(struct kmr_qmp_status, lag_ms) },
        { "silent-ms", offsetof(struct kmr_qmp_status, silent_ms) },
        { "throttle", offsetof(struct kmr_qmp_status, throttle) },
    };
    struct kmr_qmp_status st = { 0 };
    json_auto_t *root = parse_object(json);
    const json_t *obj = json_object_get(root, "return");
    const json_t *overload = json_object_get(obj, "overload");

    if (overload && get_overload(overload, &st)) {
        return -EBADMSG;
    }
    if (!json_is_object(obj) || get_common(obj, &st) ||
        get_disks(json_object_get(obj, "disks"), &st.disks) ||
        get_feed(json_object_get(obj, "spare"), &st.feed) ||
        get_quantiles(obj, "freeze-us", &st.freeze_us) ||
        get_quantiles(obj, "hold-us", &st.hold_us) ||
        get_quantiles(obj, "ack-us", &st.ack_us)) {
        return -EBADMSG;
    }
    st.stream = get_stream_load(obj);
    get_u64(json_object_get(obj, "freeze-us"), "sum", &st.frozen_us);
    for (size_t i = 0; i < G_N_ELEMENTS(counters); i++) {
        uint64_t *to = (uint64_t *)((char *)&st + counters[i].offset);

        if (json_object_get(obj, counters[i].key) &&
            get_u64(obj, counters[i].key, to)) {
            return -EBADMSG;
        }
    }
    *ret_status = st;
    return 0;
}

int kmr_qmp_parse_migrate(const char *json,
                          struct kmr_qmp_migration *ret_migration)
{
    json_auto_t *root = parse_object(json);
    const json_t *obj = json_object_get(root, "return");
    const json_t *status = json_object_get(obj, "status");
    const json_t *ram = json_object_get(obj, "ram");
    const char *text = "none";
    uint64_t total = 0, sent = 0, remaining;
    unsigned percent = 0;

    if (!json_is_object(obj) || (status && !json_is_string(status))) {
        return -EBADMSG;
    }
    if (status) {
        text = json_string_value(status);
    }
    /* The status "kemari" means that RAM is copied, and checkpoints follow. */
    if (strcmp(text, "kemari") == 0 || strcmp(text, "completed") == 0) {
        percent = 100;
    } else if (json_is_object(ram)) {
        if (get_u64(ram, "total", &total) ||
            get_u64(ram, "transferred", &sent) ||
            get_u64(ram, "remaining", &remaining)) {
            return -EBADMSG;
        }
        if (total > 0 && remaining <= total) {
            /* Adding 1 keeps the divisor above 0, and the result below 100. */
            percent = (unsigned)((total - remaining) / (total / 100 + 1));
        }
    }
    ret_migration->percent = percent > 100 ? 100 : percent;
    ret_migration->ram_bytes = total;
    ret_migration->sent_bytes = sent;
    return 0;
}

int kmr_qmp_parse_run_state(const char *json, char *ret_status, size_t size)
{
    json_auto_t *root = parse_object(json);
    const char *text = json_string_value(
        json_object_get(json_object_get(root, "return"), "status"));

    if (text && strlen(text) < size) {
        memcpy(ret_status, text, strlen(text) + 1);
        return 0;
    }
    return -EBADMSG;
}

uint64_t kmr_qmp_parse_memory_bytes(const char *json)
{
    json_auto_t *root = parse_object(json);
    const json_t *sizes = json_object_get(root, "return");

    return (uint64_t)json_integer_value(json_object_get(sizes, "base-memory"));
}

/* ---- Commands ---- */

/* Serializes a command, and takes ownership of `args`. */
static int format_command(const char *name, json_t *args, char *ret_text,
                          size_t size)
{
    json_auto_t *root =
        json_pack("{s:s,s:o}", "execute", name, "arguments", args);
    size_t n = json_dumpb(root, ret_text, size, JSON_COMPACT);

    if (n == 0 || n >= size) {
        if (size) {
            ret_text[0] = '\0';
        }
        return -ENOSPC;
    }
    ret_text[n] = '\0';
    return 0;
}

/* The engine uses these arguments to reject stale commands (R7). */
static json_t *instance_args(const char *instance, uint64_t generation)
{
    return json_pack("{s:s,s:I}", "instance", instance, "generation",
                     (json_int_t)generation);
}

int kmr_qmp_prepare(const char *instance, const char *peer, uint64_t generation,
                    const struct kmr_qmp_settings *settings, char *ret_text,
                    size_t size)
{
    json_t *args = instance_args(instance, generation);

    if (peer) {
        json_object_set_new(args, "peer", json_string(peer));
    }
    json_object_set_new(args, "timeout-ms", json_integer(settings->timeout_ms));
    json_object_set_new(args, "overload", json_string(settings->overload));
    json_object_set_new(args, "staging",
                        json_integer((json_int_t)settings->staging_mib << 20));
    if (settings->data_id) {
        json_object_set_new(args, "data-id", json_string(settings->data_id));
    }
    if (settings->heartbeat_interval_ms) {
        json_object_set_new(args, "heartbeat-ms",
                            json_integer(settings->heartbeat_interval_ms));
    }
    if (settings->interval_ms) {
        json_object_set_new(args, "interval-ms",
                            json_integer(settings->interval_ms));
    }
    if (settings->min_interval_ms) {
        json_object_set_new(args, "min-interval-ms",
                            json_integer(settings->min_interval_ms));
    }
    if (settings->sync_channels > 1) {
        json_object_set_new(args, "sync-channels",
                            json_integer(settings->sync_channels));
    }
    if (settings->max_in_flight) {
        json_object_set_new(args, "max-in-flight",
                            json_integer(settings->max_in_flight));
    }
    /* The engine must hold all output until x-kemari-confirm (R1). */
    json_object_set_new(args, "confirm", json_true());
    return format_command("x-kemari-prepare", args, ret_text, size);
}

int kmr_qmp_set_capability(char *ret_text, size_t size)
{
    /* An interrupted `kemarictl release` leaves auto-converge on. */
    json_t *args = json_pack("{s:[{s:s,s:b},{s:s,s:b}]}", "capabilities",
                             "capability", "x-kemari", "state", 1, "capability",
                             "auto-converge", "state", 0);

    return format_command("migrate-set-capabilities", args, ret_text, size);
}

static const char *tls_creds_id(enum kmr_qmp_keys keys)
{
    static const char *const ids[] = {
        [KMR_QMP_KEYS_PRIMARY] = "kemari-primary-keys",
        [KMR_QMP_KEYS_STANDBY] = "kemari-standby-keys",
        [KMR_QMP_KEYS_FEED] = "kemari-feed-keys",
    };

    return ids[keys];
}

int kmr_qmp_remove_tls_creds(enum kmr_qmp_keys keys, char *ret_text,
                             size_t size)
{
    return format_command("object-del",
                          json_pack("{s:s}", "id", tls_creds_id(keys)),
                          ret_text, size);
}

int kmr_qmp_add_tls_creds(const char *kind, const char *dir,
                          enum kmr_qmp_keys keys, char *ret_text, size_t size)
{
    bool psk = strcmp(kind, "psk") == 0, server = keys == KMR_QMP_KEYS_STANDBY;
    json_t *args =
        json_pack("{s:s,s:s,s:s}", "id", tls_creds_id(keys), "endpoint",
                  server ? "server" : "client", "dir", dir);

    json_object_set_new(args, "qom-type",
                        json_string(psk ? "tls-creds-psk" : "tls-creds-x509"));
    if (psk) {
        /* GnuTLS would prefer ChaCha20, but AES is ten times as fast. */
        json_object_set_new(args, "priority",
                            json_string("NORMAL:-CHACHA20-POLY1305"));
    }
    if (psk && !server) {
        json_object_set_new(args, "username", json_string("kemari"));
    }
    return format_command("object-add", args, ret_text, size);
}

int kmr_qmp_set_parameters(const char *kind, enum kmr_qmp_keys keys,
                           uint32_t sync_rate_mib_s, char *ret_text,
                           size_t size)
{
    return format_command("migrate-set-parameters",
                          json_pack("{s:s,s:I}", "tls-creds",
                                    kind ? tls_creds_id(keys) : "",
                                    "max-bandwidth",
                                    (json_int_t)sync_rate_mib_s << 20),
                          ret_text, size);
}

int kmr_qmp_migrate(const char *uri, bool incoming, char *ret_text, size_t size)
{
    return format_command(incoming ? "migrate-incoming" : "migrate",
                          json_pack("{s:s}", "uri", uri), ret_text, size);
}

int kmr_qmp_spare(const char *uri, bool tls, char *ret_text, size_t size)
{
    json_t *args = json_pack("{s:s,s:s*}", "uri", uri, "tls-creds",
                             tls ? tls_creds_id(KMR_QMP_KEYS_STANDBY) : NULL);

    return format_command("x-kemari-spare", args, ret_text, size);
}

int kmr_qmp_feed(const struct kmr_qmp_feed *feed, char *ret_text, size_t size)
{
    json_t *args =
        json_pack("{s:s,s:s,s:s*,s:I,s:I}", "spare", feed->spare, "uri",
                  feed->uri, "tls-creds",
                  feed->tls ? tls_creds_id(KMR_QMP_KEYS_FEED) : NULL,
                  "max-bandwidth", (json_int_t)feed->rate_mib_s << 20,
                  "interval-ms", (json_int_t)feed->interval_ms);

    return format_command("x-kemari-feed", args, ret_text, size);
}

int kmr_qmp_postcopy(const char *uri, bool hybrid, char *ret_text, size_t size)
{
    return format_command("x-kemari-postcopy",
                          json_pack("{s:s,s:b}", "uri", uri, "hybrid", hybrid),
                          ret_text, size);
}

int kmr_qmp_set_bandwidth(uint32_t rate_mib_s, char *ret_text, size_t size)
{
    return format_command("migrate-set-parameters",
                          json_pack("{s:I}", "max-bandwidth",
                                    (json_int_t)rate_mib_s << 20),
                          ret_text, size);
}

int kmr_qmp_engine_command(enum kmr_command command, const char *instance,
                           uint64_t generation, char *ret_text, size_t size)
{
    static const char *const names[] = {
        [KMR_COMMAND_ADOPT_SYNC] = "x-kemari-adopt-sync",
        [KMR_COMMAND_CONFIRM] = "x-kemari-confirm",
        [KMR_COMMAND_RELEASE] = "x-kemari-release",
        [KMR_COMMAND_TAKEOVER] = "x-kemari-takeover",
        [KMR_COMMAND_HANDOVER] = "x-kemari-handover",
        [KMR_COMMAND_RETRY_IO] = "x-kemari-retry",
        [KMR_COMMAND_REPORT_IO] = "x-kemari-retry",
        [KMR_COMMAND_RESTART] = "x-kemari-restart",
    };
    json_t *args = instance_args(instance, generation);

    g_assert(command < G_N_ELEMENTS(names) && names[command]);
    if (command == KMR_COMMAND_RETRY_IO || command == KMR_COMMAND_REPORT_IO) {
        json_object_set_new(args, "report",
                            json_boolean(command == KMR_COMMAND_REPORT_IO));
    }
    return format_command(names[command], args, ret_text, size);
}
