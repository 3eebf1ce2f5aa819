/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Builds the commands that open a stream or a feed. See stream_commands.h. */
#include "daemon/stream_commands.h"

#include <errno.h>

#include <qb/qblog.h>

#include "cluster/links.h"
#include "daemon/bitmap_file.h"
#include "daemon/memory_keeper.h"
#include "daemon/node_load.h"
#include "daemon/replica_mismatch.h"
#include "daemon/status.h"
#include "daemon/stream_setup.h"
#include "hypervisor/smc.h"
#include "hypervisor/stream_address.h"

/* With several per timeout, one late heartbeat causes no takeover. */
#define HEARTBEATS_PER_TIMEOUT 4u

/* The least time between two rounds of a feed, and the same before a switch. */
#define ROUND_MS 1000u
#define HURRIED_ROUND_MS 100u

static char *append(struct kmr_sequence *sequence)
{
    g_assert(sequence->count < KMR_SEQUENCE_MAX);
    return sequence->text[sequence->count++];
}

static char *append_optional(struct kmr_sequence *sequence)
{
    sequence->may_fail |= 1u << sequence->count;
    return append(sequence);
}

/* Writes the QMP command that gives the engine its identity and settings. */
static void format_prepare(struct kmr_vm *vm, const struct kmr_stream_end *end,
                           const struct kmr_effect *effect, char *ret_text)
{
    const struct kmr_vm_config *config = &vm->config;
    /* An ID that the peer does not know forces a full comparison. */
    const char *replica_uuid =
        vm->replica_uuid[0] ? vm->replica_uuid : effect->id;
    const struct kmr_qmp_settings settings = {
        .data_id = vm->pair.consensus.record.replicated ? replica_uuid : NULL,
        /* Heartbeats are used only if a takeover needs no node fencing. */
        .heartbeat_interval_ms =
            kmr_record_needs_no_fencing(&vm->pair.consensus.record)
                ? config->timeouts.heartbeat_ms / HEARTBEATS_PER_TIMEOUT
                : 0,
        .timeout_ms = config->timeouts.stream_ms,
        .interval_ms = config->checkpoint_interval_ms,
        .min_interval_ms = config->checkpoint_period_ms,
        .max_in_flight = config->max_in_flight,
        .sync_channels = vm->sync_channels,
        /* Without throttling, a busy guest could never leave this node. */
        .overload =
            kmr_pair_must_move(&vm->pair) ? "throttle" : config->overload,
        /*
         * The engines negotiate the smaller size only after the initial sync.
         * But that sync already needs it: it ends when the remainder fits.
         */
        .staging_mib = MIN(config->staging_mib, end->staging_mib),
    };

    kmr_qmp_prepare(effect->id, effect->peer, effect->generation, &settings,
                    ret_text, KMR_QMP_COMMAND_MAX);
}

/* Gives QEMU the key for a connection to `listener`, unless TLS is off. */
static int append_keys(struct kmr_vm *vm, const char *listener,
                       enum kmr_qmp_keys keys, struct kmr_sequence *sequence,
                       const char **ret_kind)
{
    char dir[KMR_CONFIG_TEXT_MAX];
    int err = kmr_stream_setup_tls(vm, listener, &sequence->key_job, ret_kind,
                                   dir, sizeof(dir));

    if (err || !*ret_kind) {
        return err;
    }
    /* Old credentials exist only if this QEMU has had a connection before. */
    kmr_qmp_remove_tls_creds(keys, append_optional(sequence),
                             KMR_QMP_COMMAND_MAX);
    return kmr_qmp_add_tls_creds(*ret_kind, dir, keys, append(sequence),
                                 KMR_QMP_COMMAND_MAX);
}

/* This ends with `migrate`, or with `migrate-incoming` on the standby. */
static int build_stream(struct kmr_vm *vm, const struct kmr_effect *effect,
                        struct kmr_stream_end *end,
                        struct kmr_sequence *sequence)
{
    bool standby = effect->command == KMR_COMMAND_PREPARE;
    enum kmr_qmp_keys keys =
        standby ? KMR_QMP_KEYS_STANDBY : KMR_QMP_KEYS_PRIMARY;
    g_autofree char *uri =
        kmr_smc_uri(end->address, vm->daemon->config.transport);
    const char *kind;
    int err;

    format_prepare(vm, end, effect, append(sequence));
    if (!standby && kmr_config_compresses(&vm->config, end->link_mbit)) {
        kmr_text_set(append(sequence), KMR_QMP_COMMAND_MAX,
                     KMR_QMP("x-kemari-compress"));
    }
    kmr_qmp_set_capability(append(sequence), KMR_QMP_COMMAND_MAX);
    err = append_keys(vm, standby ? effect->id : effect->peer, keys, sequence,
                      &kind);
    if (err) {
        return err;
    }
    if (standby) {
        kmr_memory_keeper_pass(vm);
    } else if (end->compares_ram) {
        kmr_memory_keeper_compare(vm, effect->peer);
    }
    end->rate_mib_s = kmr_node_load_rate_mib_s(vm);
    kmr_qmp_set_parameters(kind, keys, end->rate_mib_s, append(sequence),
                           KMR_QMP_COMMAND_MAX);
    if (kmr_migration_uses_postcopy(vm->pair.migration)) {
        return kmr_qmp_postcopy(end->address,
                                vm->pair.migration == KMR_MIGRATION_HYBRID,
                                append(sequence), KMR_QMP_COMMAND_MAX);
    }
    return kmr_qmp_migrate(uri, standby, append(sequence), KMR_QMP_COMMAND_MAX);
}

static int build_spare(struct kmr_vm *vm, const struct kmr_effect *effect,
                       const struct kmr_stream_end *end,
                       struct kmr_sequence *sequence)
{
    const char *kind;
    int err;

    kmr_status_set_spare_address(vm, end->address);
    format_prepare(vm, end, effect, append(sequence));
    err = append_keys(vm, effect->id, KMR_QMP_KEYS_STANDBY, sequence, &kind);
    return err ? err
               : kmr_qmp_spare(end->address, kind != NULL, append(sequence),
                               KMR_QMP_COMMAND_MAX);
}

static int build_feed(struct kmr_vm *vm, struct kmr_sequence *sequence)
{
    const struct kmr_spare *spare = &vm->pair.spare;
    const struct kmr_pair_status *status =
        kmr_status_of_instance(vm, spare->choice.id);
    const struct kmr_qmp_feed feed = {
        .spare = spare->choice.id,
        .uri = status ? status->spare.address : "",
        .tls = kmr_stream_setup_has_tls(vm),
        .rate_mib_s = kmr_node_load_rate_mib_s(vm),
        .interval_ms = spare->hurried ? HURRIED_ROUND_MS : ROUND_MS,
    };
    const char *kind;
    int err = status ? 0 : -EHOSTDOWN;

    if (!err && !kmr_feed_is_open(&spare->feed)) {
        err = append_keys(vm, feed.spare, KMR_QMP_KEYS_FEED, sequence, &kind);
    }
    return err ? err
               : kmr_qmp_feed(&feed, append(sequence), KMR_QMP_COMMAND_MAX);
}

static int choose_address(struct kmr_vm *vm, struct kmr_stream_end *end)
{
    const char *host;
    int port;

    /* An earlier kemarid may have got the invitation. */
    if (!end->links) {
        end->links = kmr_links_test(vm->daemon->config.replication_address, "");
    }
    host = kmr_links_choose(end->links, end->attempt);
    port = kmr_stream_setup_port(vm->daemon, host);
    if (port < 0) {
        return port;
    }
    if (kmr_stream_address_uri(host, (uint16_t)port, end->address,
                               sizeof(end->address)) < 0) {
        return -ENAMETOOLONG;
    }
    qb_log(LOG_NOTICE, "pair %s: the %s listens at %s", vm->pair.vm,
           vm->pair.phase == KMR_PHASE_SPARE ? "spare" : "standby",
           end->address);
    end->staging_mib = vm->config.staging_mib;
    end->link_mbit = kmr_links_mbit(end->links, host);
    return 0;
}

int kmr_stream_commands_build(struct kmr_vm *vm,
                              const struct kmr_effect *effect,
                              struct kmr_stream_end *end,
                              struct kmr_sequence *sequence)
{
    bool listens = effect->command != KMR_COMMAND_SYNC;
    /* A spare is prepared again for each owner, and when it joins. */
    bool first = vm->pair.engine == KMR_ENGINE_NONE;
    int err;

    sequence->count = 0;
    if (effect->command == KMR_COMMAND_FEED) {
        return build_feed(vm, sequence);
    }
    if (listens && first) {
        end->attempt = end->unreached++;
        kmr_bitmap_file_pass(vm);
    }
    /* QEMU must first load the saved list of blocks where replicas differ. */
    if ((listens && (err = choose_address(vm, end))) ||
        ((!listens || first) && (err = kmr_mismatch_restore(vm)))) {
        return err;
    }
    return effect->command == KMR_COMMAND_LISTEN
               ? build_spare(vm, effect, end, sequence)
               : build_stream(vm, effect, end, sequence);
}
