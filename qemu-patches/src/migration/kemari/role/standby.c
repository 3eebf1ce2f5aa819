/*
 * Kemari: the standby, the QEMU that keeps the last committed checkpoint
 *
 * The stream thread receives a whole checkpoint, acknowledges it, and then
 * writes its changes to guest RAM.  The device state stays in a buffer until
 * a takeover.  Trial loads, of the first checkpoint and then periodically, prove
 * that this host can load that state.
 *
 * A trial load loads the state into the devices, and resets them again without
 * running the guest.  If the standby has its own images, a resync first copies
 * the blocks that differ.  Checkpoints then carry the guest's writes as
 * records, which the standby replays (replay.h, backlog.h).
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/qemu-file.h"
#include "migration/ram-undo.h"
#include "migration/savevm.h"
#include "migration/trace.h"
#include "net/filter-kemari.h"
#include "qapi/error.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/timer.h"
#include "system/cpus.h"
#include "system/runstate.h"
#include "system/tpm_store.h"
#include "migration/kemari/base/machine.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"
#include "migration/kemari/stream/channel.h"
#include "migration/kemari/stream/checkpoint.h"
#include "migration/kemari/stream/dictionary.h"
#include "migration/kemari/stream/handshake.h"
#include "migration/kemari/stream/heartbeat.h"
#include "migration/kemari/stream/parts.h"
#include "migration/kemari/stream/stream.h"
#include "migration/kemari/stream/sync-channels.h"
#include "migration/kemari/disk/backlog.h"
#include "migration/kemari/disk/disk-discard.h"
#include "migration/kemari/disk/disk-scan.h"
#include "migration/kemari/disk/disk-stall.h"
#include "migration/kemari/disk/disks.h"
#include "migration/kemari/disk/flash.h"
#include "migration/kemari/disk/mirror-standby.h"
#include "migration/kemari/disk/mismatch.h"
#include "migration/kemari/disk/replay.h"
#include "migration/kemari/disk/replica.h"
#include "migration/kemari/disk/shared-images.h"
#include "migration/kemari/ram/kept-memory.h"
#include "migration/kemari/ram/ram-log.h"
#include "migration/kemari/ram/spare-log.h"
#include "spare.h"
#include "standby-state.h"
#include "takeover.h"

/* The primary gets this long to read that the standby's memory differs. */
#define LINGER_US G_USEC_PER_SEC

bool kemari_standby_start(Error **errp)
{
    if (kemari_state->role != KEMARI_ROLE_STANDBY || kemari_spare_is_active() ||
        kemari_state->state != KEMARI_STATE_PREPARING) {
        error_setg(errp, "protection needs x-kemari-prepare first");
        return false;
    }
    /* Leave incoming packets unread while the guest does not run here. */
    filter_kemari_listen(false);
    kemari_sync_channels_enable();
    return true;
}

void kemari_standby_refused(const char *why)
{
    trace_kemari_refused(why);
    if (kemari_state->role == KEMARI_ROLE_STANDBY &&
        kemari_state->state == KEMARI_STATE_PREPARING) {
        kemari_set_reason(g_strdup_printf("prepared; refused a peer: %s", why));
    }
}

/*
 * Takes the device state from @c, and gives @c the previous buffer for reuse.
 */
static void keep_device_state(KemariCheckpoint *c)
{
    uint8_t *old = kemari_standby.device;
    uint32_t old_alloc = kemari_standby.device_alloc;

    kemari_standby.device = c->device;
    kemari_standby.device_alloc = c->device_alloc;
    kemari_standby.device_len = c->device_len;
    kemari_standby.packets_len = c->packets_len;
    kemari_standby.running = c->flags & KEMARI_CKPT_RUNNING;
    kemari_standby.handed_over = c->flags & KEMARI_CKPT_FINAL;
    c->device = old;
    c->device_alloc = old_alloc;
}

/*
 * Commits @c, and acknowledges it unless @defer_ack is set.  Returns true if @c
 * is committed, even if the acknowledgement could not be sent.  Nothing is
 * committed after the takeover command, because that decision may rest on the
 * previous checkpoint.
 *
 * The primary holds no output for the first checkpoint or during a resync, so
 * clients may have seen a later state.  The next checkpoint is the join.  The
 * state changes before the join is acknowledged; otherwise a takeover could be
 * refused while the primary reports "protected".
 */
static bool commit_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                              bool defer_ack, Error **errp)
{
    bool joins = !kemari_standby.joined && c->seq > 1 &&
                 !(c->flags & KEMARI_CKPT_UNSYNCED);
    bool committed;

    if (joins) {
        kemari_standby.joined = true;
        kemari_channel_join(ioc);
        /* The write-intent bitmaps now refer to the primary's replica. */
        kemari_replica_joined();
        bql_lock();
    }
    WITH_QEMU_LOCK_GUARD(&kemari_standby.lock) {
        committed = !kemari_standby.acks_disabled;
        if (committed) {
            kemari_stats_add_checkpoint(c->seq);
            if (joins) {
                kemari_set_state(KEMARI_ROLE_STANDBY,
                                 KEMARI_STATE_SYNCHRONIZED,
                                 "checkpoint %" PRIu64 " committed", c->seq);
            }
            if (!defer_ack) {
                kemari_stream_send_ack(ioc, c->seq, errp);
            }
        } else {
            error_setg(errp, "a takeover was requested");
        }
    }
    if (joins) {
        bql_unlock();
    }
    return committed;
}

static void save_field(void *field, size_t size, void *saved)
{
    g_hash_table_insert(saved, field, g_bytes_new(field, size));
}

static void restore_field(void *field, size_t size, void *saved)
{
    GBytes *old = g_hash_table_lookup(saved, field);

    if (old && g_bytes_get_size(old) == size) {
        memcpy(field, g_bytes_get_data(old, NULL), size);
    }
}

/*
 * Loads the device state, and drops it again.  The reset ends requests and
 * timers, but some registers survive it.  The next load overwrites those,
 * unless they are optional: a checkpoint omits them when they have returned to
 * their initial values.  So all optional fields are restored.
 */
static bool load_and_forget(Error **errp)
{
    g_autoptr(GHashTable) saved =
        g_hash_table_new_full(NULL, NULL, NULL, (GDestroyNotify)g_bytes_unref);

    qemu_savevm_visit_optional(save_field, saved);
    if (!kemari_takeover_load_devices(errp)) {
        return false;
    }
    qemu_system_reset(SHUTDOWN_CAUSE_SNAPSHOT_LOAD);
    qemu_savevm_visit_optional(restore_field, saved);
    /* Otherwise the next read from KVM would bring the trial's values back. */
    cpu_synchronize_all_post_reset();
    return true;
}

/* Runs a trial load, and undoes its writes to RAM. */
static void trial_load_bh(void *opaque)
{
    Error **errp = opaque;
    int64_t begin = g_get_monotonic_time();
    bool loaded;

    if (!kemari_standby.takeover) { /* A takeover loads the state itself. */
        if (kemari_stats_last_checkpoint() == 1) {
            kemari_ram_log_start_standby();
        }
        ram_undo_begin();
        loaded = load_and_forget(errp);
        ram_undo_rollback();
        if (loaded) {
            kemari_kept_memory_stamp();
        }
        kemari_stats_add_sample(KEMARI_DURATION_TRIAL,
                                g_get_monotonic_time() - begin);
    }
    qemu_sem_post(&kemari_standby.trial_done);
}

static bool needs_trial_load(QIOChannel *ioc, const KemariCheckpoint *c)
{
    /* During a resync, only the first checkpoint is sure to have all pages. */
    if (c->seq == 1 || c->flags & KEMARI_CKPT_UNSYNCED) {
        return c->seq == 1;
    }
    /*
     * swtpm can hang at any time, and only a load shows that.  Until the last
     * checkpoint of a handover is acknowledged, the primary can still resume.
     */
    if (c->flags & KEMARI_CKPT_FINAL && tpm_store_exists()) {
        return true;
    }
    if (qemu_clock_get_ms(QEMU_CLOCK_REALTIME) - kemari_standby.last_trial_ms <
        kemari_settings->trial_ms) {
        return false;
    }
    /* A trial drains the disks, and would hold output while a read hangs. */
    return !kemari_mirror_standby_settle(ioc, kemari_heartbeat_period_ms());
}

/*
 * Runs a trial load, and sends heartbeats meanwhile.  Returns false if it
 * fails.
 */
static bool trial_load(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    int64_t begin_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);
    Error *err = NULL;

    aio_bh_schedule_oneshot(qemu_get_aio_context(), trial_load_bh, &err);
    while (qemu_sem_timedwait(&kemari_standby.trial_done,
                              kemari_heartbeat_period_ms()) < 0) {
        kemari_stream_send_heartbeat(ioc, KEMARI_ROLE_STANDBY,
                                     qemu_clock_get_ms(QEMU_CLOCK_REALTIME) -
                                         begin_ms,
                                     NULL);
    }
    kemari_standby.last_trial_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME);
    if (err) {
        error_propagate_prepend(errp, err, "checkpoint %" PRIu64 " can't be "
                                "loaded here: ", c->seq);
        kemari_standby.loadable = false;
        return false;
    }
    return true;
}

/* A takeover starts once it is requested and the stream thread has exited. */
static void thread_ended_bh(void *opaque)
{
    qemu_thread_join(&kemari_standby.thread);
    kemari_standby.thread_ended = true;
    if (kemari_standby.takeover) {
        kemari_takeover_bh(NULL);
    }
}

/*
 * Waits until at most @limit records are pending.  Returns false if the stream
 * must end.
 */
static bool wait_for_disks(QIOChannel *ioc, uint32_t limit, Error **errp)
{
    /* Before the join, the guest does not wait for these disks. */
    uint32_t timeout_ms = kemari_standby.joined ?
                              kemari_settings->timeout_ms :
                              MAX(kemari_settings->timeout_ms,
                                  kemari_settings->busy_timeout_ms);
    bool patient = kemari_standby.joined &&
                   kemari_handshake_version() >= KEMARI_STALL_VERSION;

    return !kemari_standby.replay ||
           kemari_replay_wait(kemari_standby.replay, ioc, limit, timeout_ms,
                              patient, errp);
}

/* The guest must not be handed over to a disk on which a read hangs. */
static bool wait_for_reads(QIOChannel *ioc, Error **errp)
{
    ERRP_GUARD();
    uint32_t ms = kemari_settings->timeout_ms;
    uint32_t stall = kemari_mirror_standby_settle(ioc, ms);

    if (stall) {
        kemari_disk_stall_fail(stall, ms, errp);
        kemari_stream_send_refusal(ioc, error_get_pretty(*errp));
    }
    return !stall;
}

/* Sends the acknowledgement of @c, with the replies about the disks. */
static void send_deferred_ack(QIOChannel *ioc, const KemariCheckpoint *c,
                              Error **errp)
{
    KemariReplay *replay = kemari_standby.replay;
    bool ok;

    QEMU_LOCK_GUARD(&kemari_standby.lock);
    if (kemari_standby.acks_disabled) {
        return;
    }
    kemari_channel_cork();
    ok = kemari_stream_send_ack(ioc, c->seq, errp) &&
         (!(c->flags & KEMARI_CKPT_BACKLOG) ||
          kemari_stream_send_progress(ioc, kemari_replay_progress(replay),
                                      errp)) &&
         (!(c->flags & KEMARI_CKPT_RECORDS) ||
          kemari_disk_discard_send_limits(ioc, kemari_replay_records(replay),
                                          errp));
    kemari_channel_uncork(ioc, ok, errp);
}

/* Writes the changes of the committed @c to guest RAM. */
static void apply_changes(QIOChannel *ioc, KemariCheckpoint *c, bool large)
{
    int64_t us = -g_get_monotonic_time();

    kemari_stream_apply_checkpoint(c, large ? ioc : NULL);
    us += g_get_monotonic_time();
    kemari_stats_add_sample(KEMARI_DURATION_APPLY, us);
    trace_kemari_applied(c->seq, c->table->len, us);
}

/*
 * Uses up the checksums of the applied @c.  If guest RAM differs from the
 * primary's, the stream must end, and no takeover is possible.
 */
static bool verify_memory(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    Error *err = NULL;

    if (!kemari_stream_verify_checkpoint(c, &err)) {
        kemari_standby.damage = g_strdup(error_get_pretty(err));
        kemari_stream_send_refusal(ioc, kemari_standby.damage);
        error_propagate(errp, err);
        return false;
    }
    return true;
}

/*
 * Commits and applies the complete checkpoint @c.  Returns false if the stream
 * must end.
 *
 * Normally @c is acknowledged first, and then applied to guest RAM.  Three kinds
 * of work can fail, and so defer the acknowledgement to the end:
 * - @records: replaying the guest's writes, except for the newest @limit;
 * - @flash: storing changed UEFI variables;
 * - @trial: a trial load; see needs_trial_load().
 * A @large checkpoint defers it too.  Applying one may take long, and the
 * primary reads heartbeats only while it waits for an acknowledgement.  So does
 * the last one of a handover: after a wrong checksum, the primary must resume.
 */
static bool process_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                               uint32_t limit, Error **errp)
{
    ERRP_GUARD();
    bool records = c->flags & (KEMARI_CKPT_RECORDS | KEMARI_CKPT_BACKLOG);
    bool large = c->table->len + c->n_discarded > KEMARI_LARGE_PAGES;
    bool unsynced = c->flags & KEMARI_CKPT_UNSYNCED;
    /* Note changed UEFI variables, but only once the disks are in sync. */
    bool flash = kemari_standby.replay && !unsynced &&
                 kemari_flash_note_pages(c);
    bool trial = needs_trial_load(ioc, c);
    bool defer = trial || records || flash || large ||
                 c->flags & KEMARI_CKPT_FINAL;

    trace_kemari_received(c->seq, c->table->len, c->device_len, c->packets_len);
    if (!commit_checkpoint(ioc, c, defer, errp)) {
        return false;
    }
    apply_changes(ioc, c, large);
    if (c->flags & KEMARI_CKPT_FINAL && !verify_memory(ioc, c, errp)) {
        return false;
    }
    keep_device_state(c);
    if (c->flags & KEMARI_CKPT_MISMATCHES) {
        /* Adopt the primary's list of blocks in which the replicas differ. */
        kemari_mismatch_commit();
    }
    kemari_spare_log_apply(c);
    kemari_checkpoint_clear(c);
    kemari_batch_trim(false);
    if (c->flags & KEMARI_CKPT_EQUAL) {
        kemari_disks_log_handover();
    }
    if (c->flags & KEMARI_CKPT_RECORDS) {
        kemari_replay_begin(kemari_standby.replay,
                            c->flags & KEMARI_CKPT_BACKLOG);
    }
    if (flash) {
        kemari_replay_begin_flash(kemari_standby.replay);
    }
    /* A trial load resets the disks, and a scan must see all earlier writes. */
    if (flash || trial ||
        (c->flags & KEMARI_CKPT_SCAN && kemari_disk_scan_is_new())) {
        limit = 0;
    }
    if ((records || flash) && !wait_for_disks(ioc, limit, errp)) {
        return false;
    }
    if (trial && !trial_load(ioc, c, errp)) {
        kemari_stream_send_refusal(ioc, error_get_pretty(*errp));
        return false;
    }
    if (defer) {
        send_deferred_ack(ioc, c, errp);
    }
    return !*errp;
}

/*
 * Handles a resync message.  If it has a COMPARE record, more resync messages
 * follow, so its blocks are acknowledged before they are written.  The next
 * message waits for the writes, and is refused if they fail.  Otherwise the
 * writes complete first, because output may wait for the checkpoint that
 * follows.
 */
static bool process_resync(QIOChannel *ioc, uint64_t seq, Error **errp)
{
    bool compares = kemari_replay_begin_compare(kemari_standby.replay);

    if (!wait_for_disks(ioc, 0, errp)) {
        return false;
    }
    kemari_replay_begin(kemari_standby.replay, false);
    return (compares || wait_for_disks(ioc, 0, errp)) &&
           kemari_stream_send_ack(ioc, seq, errp) &&
           kemari_replay_send_digests(kemari_standby.replay, ioc, errp);
}

/* Keeps a part, which has @added batches to those of the next checkpoint. */
static bool process_part(QIOChannel *ioc, KemariCheckpoint *c, size_t added,
                         Error **errp)
{
    ERRP_GUARD();

    c->seq--; /* The next message has the same number. */
    if (!kemari_parts_admit(c, added, errp)) {
        kemari_stream_send_refusal(ioc, error_get_pretty(*errp));
        return false;
    }
    return kemari_stream_send_ack(ioc, 0, errp);
}

/* Receives and handles one message.  Returns false if the stream must end. */
static bool receive_one(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    KemariChanges before = c->changes;
    uint32_t limit = 0;

    /*
     * Receive the checkpoint and each attachment that its flags announce.  Then
     * wait for the earlier records, unless it allows a backlog.
     */
    if (!kemari_stream_recv_checkpoint(ioc, c, errp) ||
        (c->flags & KEMARI_CKPT_RECORDS &&
         !kemari_replay_recv(kemari_standby.replay, ioc, c, errp)) ||
        (c->flags & KEMARI_CKPT_MISMATCHES &&
         !kemari_mismatch_recv(ioc, errp)) ||
        (c->flags & KEMARI_CKPT_SCAN &&
         !kemari_disk_scan_recv_request(ioc, errp)) ||
        (c->flags & KEMARI_CKPT_SPARE_LOG &&
         !kemari_spare_log_recv(ioc, errp)) ||
        !(c->flags & KEMARI_CKPT_BACKLOG ?
              kemari_stream_recv_limit(ioc, &limit, errp) :
              wait_for_disks(ioc, 0, errp)) ||
        (c->flags & KEMARI_CKPT_FINAL && !wait_for_reads(ioc, errp))) {
        return false;
    }
    if (kemari_standby.joined && c->flags & KEMARI_CKPT_UNSYNCED) {
        error_setg(errp,
                   "the primary sent resync data, but the disks are in sync");
        return false;
    }
    kemari_stats_add_changes(c->changes.n_pages - before.n_pages,
                             c->changes.bytes - before.bytes);
    if (c->flags & KEMARI_CKPT_PART) {
        return process_part(ioc, c, c->changes.n_batches - before.n_batches,
                            errp);
    }
    if (c->flags & KEMARI_CKPT_RESYNC) {
        return process_resync(ioc, c->seq, errp);
    }
    /* No output waits for the checksums. */
    return process_checkpoint(ioc, c, limit, errp) &&
           (!(c->flags & KEMARI_CKPT_SCAN) ||
            kemari_disk_scan_reply(ioc, errp)) &&
           verify_memory(ioc, c, errp);
}

/* Maps the buffers that the stream needs from its start. */
static bool prepare_stream(Error **errp)
{
    if (kemari_settings->replicated_disks) {
        kemari_standby.replay = kemari_replay_new(errp);
        if (!kemari_standby.replay) {
            return false;
        }
    }
    return kemari_handshake_version() < KEMARI_DICTIONARY_VERSION ||
           (kemari_dictionary_begin(KEMARI_ROLE_STANDBY, errp) &&
            (!kemari_settings->replicated_disks ||
             kemari_mirror_standby_begin(errp)));
}

static void receive_loop(QIOChannel *ioc, Error **errp)
{
    ERRP_GUARD();
    Error *err = NULL;
    KemariCheckpoint c;

    kemari_checkpoint_init(&c);
    if (!prepare_stream(errp)) {
        kemari_stream_send_refusal(ioc, error_get_pretty(*errp));
    }
    while (!*errp && receive_one(ioc, &c, errp)) {
        /* Continue until the stream ends. */
    }
    kemari_disk_scan_end();
    /* A takeover needs all committed writes. */
    if (kemari_standby.replay &&
        !kemari_replay_finish(g_steal_pointer(&kemari_standby.replay), &err)) {
        if (!kemari_standby.damage) {
            kemari_standby.damage = g_strdup(error_get_pretty(err));
        }
        error_free(err);
    }
    kemari_checkpoint_destroy(&c);
    kemari_stream_end();
}

/*
 * Checks that the primary has the same machine and disks, and ends the
 * handshake.  For replicated disks, that includes each disk's discard
 * alignment.
 */
static bool check_primary(QIOChannel *ioc, Error **errp)
{
    g_autoptr(GHashTable) machine = kemari_handshake_recv_machine(ioc, errp);
    g_autoptr(GPtrArray) images = NULL;
    Error *err = NULL;

    if (!machine) {
        return false;
    }
    bql_lock();
    kemari_machine_compare(machine, &err);
    images = kemari_shared_images_list();
    bql_unlock();
    if (err || !kemari_shared_images_compare(images, machine, &err)) {
        kemari_stream_send_refusal(ioc, error_get_pretty(err));
        error_propagate(errp, err);
        return false;
    }
    return kemari_stream_send_ack(ioc, 0, errp) &&
           (!kemari_settings->replicated_disks ||
            (kemari_replica_handshake(ioc, errp) &&
             kemari_disk_discard_send_limits(ioc, NULL, errp)));
}

static void *kemari_standby_thread(void *opaque)
{
    QEMUFile *f = opaque;
    QIOChannel *ioc = qemu_file_get_ioc(f);
    Error *err = NULL;
    bool hello_ok;

    rcu_register_thread();

    hello_ok = kemari_handshake_recv_hello(f, &err);
    timer_del(kemari_standby.hello_timer);
    kemari_channel_set_compressed(kemari_settings->compressed);
    if (!hello_ok) {
        kemari_stream_send_refusal(ioc, error_get_pretty(err));
    } else if (kemari_handshake_send_ready(ioc, &err) &&
               check_primary(ioc, &err)) {
        receive_loop(ioc, &err);
    }
    if (kemari_standby.damage &&
        strstr(kemari_standby.damage, KEMARI_MEMORY_DIFFERS)) {
        kemari_channel_linger(ioc, g_get_monotonic_time() + LINGER_US);
    }

    bql_lock();
    kemari_close_stream();
    if (kemari_standby.damage) {
        /* The next standby that gets this RAM must compare all of it. */
        kemari_ram_log_forget();
        kemari_kept_memory_unstamp();
    }
    /*
     * "primary-lost" offers a takeover.  That needs a synchronized standby on
     * which no trial load, checksum or disk write has failed.  If a takeover
     * has ended the stream, takeover.c sets the state.
     */
    if (kemari_state->state == KEMARI_STATE_SYNCHRONIZED &&
        !kemari_standby.takeover && kemari_standby.loadable &&
        !kemari_standby.damage) {
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_PRIMARY_LOST,
                         "%s", error_get_pretty(err));
    } else if (!kemari_standby.takeover) {
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_FAILED, "%s",
                         kemari_standby.damage ?: error_get_pretty(err));
    }
    bql_unlock();
    error_free(err);

    aio_bh_schedule_oneshot(qemu_get_aio_context(), thread_ended_bh, NULL);
    rcu_unregister_thread();
    return NULL;
}

/*
 * The hello is read through the QEMUFile, which has no timeout.  This timer
 * ends the read by shutting the channel down.
 */
static void hello_timeout(void *opaque)
{
    if (kemari_state->ioc) {
        qio_channel_shutdown(kemari_state->ioc, QIO_CHANNEL_SHUTDOWN_BOTH,
                             NULL);
    }
}

void coroutine_fn kemari_incoming_co(MigrationIncomingState *mis)
{
    QIOChannel *ioc = qemu_file_get_ioc(mis->from_src_file);
    Error *err = NULL;

    migrate_set_state(&mis->state, MIGRATION_STATUS_ACTIVE,
                      MIGRATION_STATUS_KEMARI);
    if (!kemari_sync_channels_end_recv(mis->from_src_file, &err) ||
        !kemari_channel_setup(ioc, KEMARI_ROLE_STANDBY, &err)) {
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_FAILED, "%s",
                         error_get_pretty(err));
        error_free(err);
    } else {
        qemu_mutex_init(&kemari_standby.lock);
        qemu_sem_init(&kemari_standby.trial_done, 0);
        kemari_standby.loadable = true;
        kemari_standby.mis = mis;
        kemari_open_stream(ioc);
        kemari_set_state(KEMARI_ROLE_STANDBY, KEMARI_STATE_SYNCING,
                         "memory received");
        kemari_standby.hello_timer = timer_new_ms(QEMU_CLOCK_REALTIME,
                                                  hello_timeout, NULL);
        timer_mod(kemari_standby.hello_timer,
                  qemu_clock_get_ms(QEMU_CLOCK_REALTIME) +
                      kemari_channel_timeout_ms());
        qemu_thread_create(&kemari_standby.thread, "mig/dst/kemari",
                           kemari_standby_thread, mis->from_src_file,
                           QEMU_THREAD_JOINABLE);
    }

    /* Only a takeover wakes this coroutine. */
    kemari_standby.co = qemu_coroutine_self();
    qemu_coroutine_yield();
    kemari_standby.co = NULL;
}
