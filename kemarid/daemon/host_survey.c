/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file makes this node's survey, and keeps those of all nodes. */
#include "daemon/host_survey.h"

#include <string.h>

#include <glib.h>

#include "cluster/cmap.h"
#include "cluster/cpg.h"
#include "cluster/udp_channel.h"
#include "common/child.h"
#include "common/clock.h"
#include "common/proc.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/host_survey_state.h"
#include "daemon/image_notes.h"
#include "daemon/network_watch.h"
#include "daemon/node_load.h"
#include "daemon/notify.h"
#include "daemon/nvram_watch.h"
#include "daemon/probe_ports.h"
#include "daemon/replica_watch.h"
#include "daemon/settings.h"
#include "daemon/stream_setup.h"
#include "daemon/vm.h"
#include "hypervisor/stream_address.h"
#include "hypervisor/virt.h"

#define SURVEY_ID "6b656d61-7269-4000-8000-737572766579"
#define SURVEY_MAX (24u * 1024) /* bytes */
#define DISPLAY_MAX 128u        /* bytes; a socket's path has at most 107 */
#define TICK_MS 1000u
#define REPAIR_INTERVAL_MS 5000u /* while someone may be at work */
#define HUNG_MS 45000u
/* A node's status came this long after its last heartbeat, so it was alive. */
#define SILENCE_MS 4000u
#define PAUSE_MAX_MS 5000 /* Corosync has dropped the node by then. */
#define TIMEOUT_MS 120000u
/* A child that hangs on storage may be unkillable, and the VMs need theirs. */
#define CHILDREN_MAX (KMR_CHILD_MAX / 4)

static bool needs_repair(const json_t *found)
{
    return json_array_size(json_object_get(found, "lacks")) > 0 ||
           json_array_size(json_object_get(found, "unreachable")) > 0 ||
           json_is_true(json_object_get(found, "state_full")) ||
           json_is_true(json_object_get(found, "link_down")) ||
           json_is_true(json_object_get(found, "lock_manager"));
}

static void on_inspected(const struct kmr_child_result *result, void *user)
{
    struct kmr_host_survey *state = user;
    json_auto_t *found = json_loads(result->out, 0, NULL);

    state->child = NULL;
    if (!json_is_object(found)) {
        return;
    }
    json_decref(state->inspected);
    state->inspected = json_incref(found);
    state->awaited_ms = 0;
    if (needs_repair(found)) {
        state->due_ms = MIN(state->due_ms, kmr_now_ms() + REPAIR_INTERVAL_MS);
    }
}

/* Returns the child's input, to g_free(). */
static char *format_task(void)
{
    char links[KMR_CONFIG_TEXT_MAX] = "";
    json_auto_t *task = NULL;

    kmr_cmap_node_addresses(true, links, sizeof(links));
    task = json_pack("{s:s, s:{s:s}}", "task", "survey", "request", "links",
                     links);
    return json_dumps(task, JSON_COMPACT);
}

/* A child looks at the files, because their storage may hang. */
static void inspect(struct kmr_daemon *daemon, uint64_t now_ms)
{
    struct kmr_host_survey *state = daemon->survey;
    const char *const argv[] = { "kemarictl", "node-task",
                                 daemon->config.node_name, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = TIMEOUT_MS,
                                   .out_max = SURVEY_MAX };
    g_autofree char *task = NULL;

    if (state->child || kmr_child_count() >= CHILDREN_MAX ||
        (now_ms < state->due_ms && state->vm_count == daemon->vm_count)) {
        return;
    }
    task = format_task();
    spec.input = task;
    if (kmr_child_start(&spec, on_inspected, state, &state->child) == 0) {
        state->due_ms = now_ms + KMR_SURVEY_INTERVAL_MS;
        state->awaited_ms = state->awaited_ms ? state->awaited_ms : now_ms;
        state->vm_count = daemon->vm_count;
    }
}

static json_t *uncopied_nvram_json(const struct kmr_daemon *daemon)
{
    json_t *vms = json_array();

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        if (kmr_nvram_watch_is_failing(daemon->vms[i])) {
            json_array_append_new(vms, json_string(daemon->vms[i]->pair.vm));
        }
    }
    return vms;
}

/* Returns the set of the VMs that may boot here once an image is hashed. */
static json_t *hashing_json(const struct kmr_daemon *daemon)
{
    json_t *set = json_object();

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        const struct kmr_vm *vm = daemon->vms[i];
        enum kmr_blocker blocker = kmr_pair_may_boot(&vm->pair);

        /* A replica counts as changed until its base proves to be a copy. */
        if (blocker == KMR_BLOCKER_HASHING ||
            (blocker == KMR_BLOCKER_CHANGED &&
             kmr_replica_watch_lacks_digest(vm))) {
            json_object_set_new(set, vm->pair.vm, json_true());
        }
    }
    return set;
}

static json_t *demands_json(const struct kmr_daemon *daemon)
{
    json_t *demands = json_array();

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        const struct kmr_pair *pair = &daemon->vms[i]->pair;

        if (kmr_pair_owns(pair)) {
            json_array_append_new(
                demands, json_pack("{s:s, s:I}", "vm", pair->vm, "mib",
                                   (json_int_t)pair->demand.memory_mib));
        }
    }
    return demands;
}

/* A standby's display is known before its takeover. */
static json_t *displays_json(const struct kmr_daemon *daemon)
{
    json_t *displays = json_object();

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];
        const char *uri = kmr_network_watch_display(vm);

        if (uri && strlen(uri) <= DISPLAY_MAX) {
            json_object_set_new(displays, vm->pair.instance, json_string(uri));
        }
    }
    return displays;
}

/*
 * The other hosts try the `open_ports`. Kemari 0.3 knows only `port`, where no
 * QEMU listens, to be disturbed.
 */
static json_t *listener_json(const struct kmr_daemon *daemon)
{
    const struct kmr_config *config = &daemon->config;

    return json_pack(
        "{s:s, s:i, s:o, s:o}", "addresses", config->replication_address,
        "port",
        (int)kmr_stream_address_last_free(config->replication_address,
                                          config->port_first,
                                          config->port_last),
        "open_ports", kmr_probe_ports_json(daemon), "range",
        json_sprintf("%u-%u", config->port_first, config->port_last));
}

/*
 * Lists the links on which a live node's heartbeats do not arrive. A node that
 * is dead or stalls sends no status either.
 */
static json_t *silent_links_json(const struct kmr_daemon *daemon,
                                 uint64_t now_ms)
{
    json_t *list = json_array();

    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *node = &daemon->group.members[i];
        uint64_t age_ms = now_ms - MIN(now_ms, daemon->status_received_ms[i]);
        struct kmr_udp_channel_link links[KMR_UDP_CHANNEL_LINKS];
        unsigned count =
            node->present && node->nodeid != daemon->group.nodeid
                ? kmr_udp_channel_links(daemon->udp, node->nodeid, links)
                : 0;

        for (unsigned j = 0; j < count; j++) {
            if (links[j].silent_ms > age_ms + SILENCE_MS) {
                json_array_append_new(list, json_pack("{s:s, s:s}", "node",
                                                      node->name, "address",
                                                      links[j].address));
            }
        }
    }
    return list;
}

/* Returns the set of the VMs that have settings of their own here. */
static json_t *configured_json(const struct kmr_config *config)
{
    g_auto(GStrv) vms = kmr_config_named_vms(config);
    json_t *set = json_object();

    for (char **vm = vms; *vm; vm++) {
        json_object_set_new(set, *vm, json_true());
    }
    return set;
}

static json_t *make_survey(const struct kmr_daemon *daemon, uint64_t now_ms)
{
    const struct kmr_host_survey *state = daemon->survey;
    struct kmr_load load = kmr_node_load_get(daemon);
    json_t *survey =
        json_pack("{s:s, s:b, s:b, s:b, s:b, s:I, s:o}", "tls",
                  kmr_tls_text(daemon->config.tls), "lacks_key",
                  kmr_stream_setup_lacks_key(daemon), "awaits_key",
                  kmr_cpg_awaits_key(daemon->cpg), "libvirt",
                  kmr_virt_is_connected(), "hung",
                  state->awaited_ms && now_ms > state->awaited_ms + HUNG_MS,
                  "free_mib",
                  (json_int_t)load.memory_mib - (json_int_t)load.used_mib,
                  "demands", demands_json(daemon));

    /* vm_memory_mib may allow more than the host has. */
    json_object_set_new(survey, "memory_mib",
                        json_integer(MAX(kmr_proc_normal_memory_kib() / 1024,
                                         load.memory_mib)));
    if (daemon->config.vm_memory_mib == 0) {
        uint64_t mib = kmr_memory_meter_others_mib(&daemon->memory_meter);

        json_object_set_new(survey, "others_mib",
                            json_integer((json_int_t)mib));
    }
    json_object_set_new(survey, "configured", configured_json(&daemon->config));
    json_object_set_new(survey, "displays", displays_json(daemon));
    json_object_set_new(survey, "hashing", hashing_json(daemon));
    json_object_set_new(survey, "uncopied_nvram", uncopied_nvram_json(daemon));
    json_object_set_new(survey, "notify_error",
                        json_string(kmr_notify_error(daemon)));
    json_object_set_new(survey, "heartbeat",
                        json_sprintf("port %u every %u ms",
                                     (unsigned)daemon->config.heartbeat_port,
                                     daemon->config.heartbeat_interval_ms));
    json_object_set_new(survey, "heartbeat_port",
                        json_integer(daemon->config.heartbeat_port));
    json_object_set_new(survey, "heartbeat_ms",
                        json_integer(daemon->config.vm.timeouts.heartbeat_ms));
    json_object_set_new(survey, "stream_ms",
                        json_integer(daemon->config.vm.timeouts.stream_ms));
    json_object_set_new(survey, "has_key",
                        json_boolean(kmr_cpg_keys(daemon->cpg)->present));
    json_object_set_new(survey, "silent_links",
                        silent_links_json(daemon, now_ms));
    if (!daemon->config.vote_only) {
        json_object_set_new(survey, "listener", listener_json(daemon));
    }
    json_object_update(survey, state->inspected);
    return survey;
}

static void send_survey(struct kmr_daemon *daemon, uint64_t now_ms)
{
    struct kmr_host_survey *state = daemon->survey;
    json_auto_t *survey = make_survey(daemon, now_ms);
    json_auto_t *notes = kmr_image_notes_collect(daemon);
    struct kmr_msg msg = { .type = KMR_MSG_TASK_REPLY };
    json_auto_t *message = NULL;
    g_autofree char *text = NULL;

    if (now_ms < state->resend_ms && json_equal(survey, state->sent) &&
        json_equal(notes, state->sent_notes)) {
        return;
    }
    /* A kemarid that has just joined asks for the others' surveys. */
    message = json_pack("{s:O, s:O, s:b}", "survey", survey, "notes", notes,
                        "first", !state->sent);
    text = json_dumps(message, JSON_COMPACT);
    if (text) {
        kmr_text_set(msg.id, sizeof(msg.id), SURVEY_ID);
        msg.blob = text;
        msg.blob_len = (uint32_t)strlen(text);
        kmr_broadcast_message(daemon, &msg);
    }
    json_decref(state->sent);
    state->sent = json_incref(survey);
    json_decref(state->sent_notes);
    state->sent_notes = json_incref(notes);
    state->resend_ms = now_ms + KMR_SURVEY_INTERVAL_MS;
}

static void on_tick(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_host_survey *state = daemon->survey;

    kmr_timer_start(&state->timer, TICK_MS, on_tick, daemon);
    if (daemon->cpg && daemon->group.joined) {
        inspect(daemon, kmr_now_ms());
        send_survey(daemon, kmr_now_ms());
    } else {
        g_clear_pointer(&state->sent, json_decref);
    }
}

void kmr_host_survey_start(struct kmr_daemon *daemon)
{
    daemon->survey = g_new0(struct kmr_host_survey, 1);
    kmr_timer_start(&daemon->survey->timer, TICK_MS, on_tick, daemon);
}

void kmr_host_survey_stop(struct kmr_daemon *daemon)
{
    g_autofree struct kmr_host_survey *state = g_steal_pointer(&daemon->survey);

    if (!state) {
        return;
    }
    kmr_timer_stop(&state->timer);
    kmr_child_cancel(state->child);
    json_decref(state->inspected);
    json_decref(state->sent);
    json_decref(state->sent_notes);
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        json_decref(state->nodes[i].survey);
        json_decref(state->nodes[i].notes);
    }
}

void kmr_host_survey_repeat(struct kmr_daemon *daemon)
{
    daemon->survey->due_ms = 0;
}

static uint32_t read_pause_ms(const json_t *object, const char *key)
{
    json_int_t pause_ms = json_integer_value(json_object_get(object, key));

    return (uint32_t)CLAMP(pause_ms, 0, PAUSE_MAX_MS);
}

/*
 * Each node judges all others, so all need the timeouts for the slowest bond. A
 * kemarid's first survey has yet to look for its own.
 */
static void follow_bonds(struct kmr_daemon *daemon,
                         struct kmr_received_survey *last)
{
    const json_t *bond = json_object_get(last->survey, "bond");
    struct kmr_config_pause longest = {};

    if (bond) {
        last->pause.heartbeats_ms = read_pause_ms(bond, "pause_ms");
        last->pause.stream_ms = read_pause_ms(last->survey, "stream_pause_ms");
    }
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        struct kmr_config_pause pause = daemon->survey->nodes[i].pause;

        longest.heartbeats_ms = MAX(longest.heartbeats_ms, pause.heartbeats_ms);
        longest.stream_ms = MAX(longest.stream_ms, pause.stream_ms);
    }
    kmr_settings_allow_pause(daemon, longest);
}

bool kmr_host_survey_on_message(struct kmr_daemon *daemon,
                                const struct kmr_member *node,
                                const struct kmr_msg *msg)
{
    struct kmr_received_survey *last =
        &daemon->survey->nodes[node - daemon->group.members];
    json_auto_t *message = NULL;

    if (strcmp(msg->id, SURVEY_ID) != 0) {
        return false;
    }
    if (msg->blob_len <= 2 * SURVEY_MAX) {
        message = json_loadb(msg->blob, msg->blob_len, 0, NULL);
    }
    if (json_is_true(json_object_get(message, "first"))) {
        daemon->survey->resend_ms = 0;
    }
    json_decref(last->survey);
    json_decref(last->notes);
    *last = (struct kmr_received_survey){
        .survey = json_incref(json_object_get(message, "survey")),
        .notes = json_incref(json_object_get(message, "notes")),
        .nodeid = node->nodeid,
        .time_ms = kmr_now_ms(),
        .pause = last->nodeid == node->nodeid ? last->pause
                                              : (struct kmr_config_pause){},
    };
    follow_bonds(daemon, last);
    return true;
}
