/*
 * Kemari: the side that runs the VM
 *
 * The migration thread, which copied the memory once, goes on here: it takes a
 * checkpoint whenever output waits for one, sends it, and releases the output
 * when it was acknowledged.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari-verify.h"
#include "channel.h"
#include "hw/qdev-core.h"
#include "io/channel-buffer.h"
#include "migration.h"
#include "migration/global_state.h"
#include "migration/misc.h"
#include "migration/output-gate.h"
#include "net/filter-kemari.h"
#include "options.h"
#include "qapi/error.h"
#include "qapi/qapi-types-migration.h"
#include "qemu-file.h"
#include "qemu/bswap.h"
#include "qemu/main-loop.h"
#include "qemu/rcu.h"
#include "qemu/timer.h"
#include "qemu/units.h"
#include "ram.h"
#include "savevm.h"
#include "system/block-backend.h"
#include "system/cpus.h"
#include "system/kvm.h"
#include "system/reset.h"
#include "system/runstate.h"
#include "exec/target_page.h"
#include "trace.h"

/* When the thread is to take a checkpoint, and why: protected by lock. */
static struct {
    QemuMutex lock;
    QemuCond cond;
    bool kicked;
    bool urgent;                /* for more than output that waits */
    KemariReason reason;
    bool initialised;
    unsigned flushing;          /* disks, since protection began */
    int flush_ret;
} trigger;

/* Epochs that have output which waits.  More than these count as the last. */
#define KEMARI_MAX_WAITING 64

typedef struct KemariWaiting {
    uint64_t epoch;
    int64_t since_us;           /* of its first output */
} KemariWaiting;

/*
 * A checkpoint is taken early only behind so few bytes.  A standby that is busy
 * reads nothing, and TCP gives up a peer whose buffer stays full.
 */
#define KEMARI_EARLY_BYTES (128 * KiB)

/* ... and only so long after the oldest one.  Silence counts from then on. */
#define KEMARI_EARLY_US 50000

/* The first version of the stream whose early checkpoints may lack pages */
#define KEMARI_PARTIAL_VERSION 17

/* A checkpoint that waits for its acknowledgement */
typedef struct KemariSent {
    KemariCheckpoint c;         /* only its figures: the buffers are reused */
    uint64_t epoch;             /* it covers the output up to this one */
    KemariReason reason;
    int64_t sent_us;
} KemariSent;

static struct {
    /* Protected by trigger.lock */
    KemariWaiting waiting[KEMARI_MAX_WAITING];
    unsigned n_waiting;
    uint64_t request_epoch;     /* the last with more than packets; 0: none */

    /*
     * Of the output that comes now.  It changes under the BQL, and only while
     * the iothreads are parked: they read it without the BQL.
     */
    uint64_t epoch;

    /* Protected by BQL */
    bool tapped;
    bool journal;               /* own disks: it is on */
    bool handover;              /* the next checkpoint is the last */
    bool was_running;           /* before the handover stopped it */
    RunState run_state;         /* if not: what it was */
    uint64_t committed_epoch;   /* what release_bh may let go */
    QEMUBH *release_bh;

    /* The thread's own */
    KemariSent in_flight[KEMARI_MAX_IN_FLIGHT]; /* the oldest first */
    unsigned n_in_flight;
    int64_t ack_us;             /* how long the last one took */

    /* The thread's own, for own disks */
    KemariCopy *copy;           /* until they are equal */
    bool partial;               /* the last checkpoint has left dirty pages */
    bool target_idle;           /* its disks have done all that we sent */
    KemariLines lines;
    bool verifies;              /* a verification may go on */
} primary;

void kemari_kick(KemariReason reason)
{
    bool urgent = reason != KEMARI_REASON_WRITE &&
                  reason != KEMARI_REASON_PACKET &&
                  reason != KEMARI_REASON_DEVICE;

    WITH_QEMU_LOCK_GUARD(&trigger.lock) {
        if (!trigger.kicked || (urgent && !trigger.urgent)) {
            trigger.kicked = true;
            trigger.urgent = urgent;
            trigger.reason = reason;
            qemu_cond_signal(&trigger.cond);
        }
    }
}

/* With trigger.lock.  Until *@flag is set, or until @end_us. */
static void kemari_wait_until(const bool *flag, int64_t end_us)
{
    while (!*flag) {
        int64_t left_ms = (end_us - g_get_monotonic_time() + 999) / 1000;

        if (left_ms <= 0) {
            break;
        }
        qemu_cond_timedwait(&trigger.cond, &trigger.lock, left_ms);
    }
}

/* For @ms at most.  Output does not end the wait before @earliest_us. */
static KemariReason kemari_wait_trigger_from(int64_t earliest_us, uint32_t ms)
{
    int64_t end_us = g_get_monotonic_time() + ms * 1000;
    KemariReason reason;

    QEMU_LOCK_GUARD(&trigger.lock);
    kemari_wait_until(&trigger.urgent, earliest_us);
    kemari_wait_until(&trigger.kicked, end_us);
    reason = trigger.kicked ? trigger.reason : KEMARI_REASON_INTERVAL;
    trigger.kicked = trigger.urgent = false;
    trace_kemari_trigger(KemariReason_str(reason));
    return reason;
}

static KemariReason kemari_wait_trigger(uint32_t ms)
{
    return kemari_wait_trigger_from(0, ms);
}

/*
 * With BQL, in a freeze: what has begun to wait until now is covered by the
 * checkpoint that is being taken, and asks for no other one.
 */
static void kemari_unkick(void)
{
    if (!primary.handover) { /* may have been ordered after it began */
        WITH_QEMU_LOCK_GUARD(&trigger.lock) {
            trigger.kicked = trigger.urgent = false;
        }
    }
}

/*
 * Output began to wait: often, so nothing is allocated, and no list is long.
 * In any thread; epochs don't change while there are others.
 */
static void kemari_output_held(KemariReason reason)
{
    WITH_QEMU_LOCK_GUARD(&trigger.lock) {
        unsigned n = primary.n_waiting;

        if (reason != KEMARI_REASON_PACKET) {
            primary.request_epoch = primary.epoch;
        }
        if (n < KEMARI_MAX_WAITING &&
            (n == 0 || primary.waiting[n - 1].epoch != primary.epoch)) {
            primary.waiting[n].epoch = primary.epoch;
            primary.waiting[n].since_us = g_get_monotonic_time();
            primary.n_waiting++;
        }
    }
    kemari_kick(reason);
}

static void kemari_write_held(void)
{
    kemari_output_held(KEMARI_REASON_WRITE);
}

static void kemari_packet_held(void)
{
    kemari_output_held(KEMARI_REASON_PACKET);
}

static void kemari_device_held(void)
{
    kemari_output_held(KEMARI_REASON_DEVICE);
}

/* Output of @epoch and before is released now. */
static void kemari_note_released(uint64_t epoch)
{
    int64_t now = g_get_monotonic_time();
    unsigned n = 0;

    QEMU_LOCK_GUARD(&trigger.lock);
    while (n < primary.n_waiting && primary.waiting[n].epoch <= epoch) {
        int64_t us = now - primary.waiting[n].since_us;

        kemari_add_sample(&kemari.hold, us);
        trace_kemari_released(primary.waiting[n].epoch, us);
        n++;
    }
    if (primary.request_epoch <= epoch) {
        primary.request_epoch = 0;
    }
    primary.n_waiting -= n;
    memmove(primary.waiting, primary.waiting + n,
            primary.n_waiting * sizeof(primary.waiting[0]));
}

/* The disks of the machine; kemari_check_machine() saw that all can be held. */
static void kemari_set_block_tap(bool on)
{
    BlockBackend *blk;

    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (kemari_holds_writes(blk)) {
            blk_set_output_commit(blk, on);
        }
    }
}

static void kemari_release_output(uint64_t epoch)
{
    BlockBackend *blk;

    kemari_note_released(epoch);
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        blk_output_commit_release(blk, epoch);
    }
    filter_kemari_release(epoch);
    output_gates_release(epoch);
}

static bool kemari_only_packets_wait(void)
{
    QEMU_LOCK_GUARD(&trigger.lock);
    return !primary.request_epoch;
}

static void kemari_release_committed(void *opaque)
{
    /* Late in a copy of own disks, writes wait for room in the journal. */
    if (primary.tapped ? kemari.state == KEMARI_STATE_PROTECTED :
                         primary.journal) {
        kemari_release_output(primary.committed_epoch);
    }
}

static void kemari_begin_epoch(void)
{
    primary.epoch++;
    blk_output_commit_begin_epoch(primary.epoch, kemari_write_held);
    filter_kemari_begin_epoch(primary.epoch);
    output_gates_begin_epoch(primary.epoch);
}

static bool kemari_tap(Error **errp)
{
    if (!filter_kemari_install(kemari_packet_held, errp)) {
        return false;
    }
    kemari_begin_epoch();
    kemari_set_block_tap(true);
    output_gates_hold(kemari_device_held);
    primary.tapped = true;
    if (primary.journal) {
        kemari_journal_join();
    }
    return true;
}

static void kemari_tap_own_disks(void)
{
    if (kemari.own_disks && !primary.journal) {
        kemari_begin_epoch();
        kemari_set_block_tap(true);
        kemari_journal_begin();
        primary.journal = true;
    }
}

static void kemari_untap(void)
{
    if (primary.tapped || primary.journal) {
        primary.tapped = primary.journal = false;
        kemari_journal_end();
        kemari_note_released(UINT64_MAX);
        kemari_set_block_tap(false);
        filter_kemari_remove();
        output_gates_hold(NULL);
    }
}

/*
 * Whoever takes over goes on as the last checkpoint says: an operator who was
 * told that the VM runs, or does not, or was reset, should not find it
 * otherwise.  A freeze does not come here.
 */
static void kemari_guest_changed(void *opaque)
{
    if ((kemari.state == KEMARI_STATE_SYNCING && primary.tapped) ||
        kemari.state == KEMARI_STATE_IN_SYNC ||
        kemari.state == KEMARI_STATE_PROTECTED) {
        kemari_kick(KEMARI_REASON_RUN_STATE);
    }
}

static void kemari_run_state_changed(void *opaque, bool running,
                                     RunState state)
{
    kemari_guest_changed(NULL);
}

static void kemari_flushed(void *opaque, int ret)
{
    WITH_QEMU_LOCK_GUARD(&trigger.lock) {
        trigger.flushing--;
        trigger.flush_ret = ret < 0 ? ret : trigger.flush_ret;
        qemu_cond_signal(&trigger.cond);
    }
}

/*
 * What was written before protection began has to outlive this host, too.  That
 * may take a while, and nothing waits for it but the first checkpoint that
 * counts.
 */
static void kemari_begin_flush(void)
{
    BlockBackend *blk;

    WITH_QEMU_LOCK_GUARD(&trigger.lock) {
        trigger.flush_ret = 0;
    }
    for (blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (kemari_has_image(blk)) {
            WITH_QEMU_LOCK_GUARD(&trigger.lock) {
                trigger.flushing++;
            }
            blk_aio_flush(blk, kemari_flushed, NULL);
        }
    }
}

/* The standby hears meanwhile that nothing is stuck. */
static bool kemari_await_flush(QIOChannel *ioc, Error **errp)
{
    bool closed = false, flushing = true;
    int ret = 0;

    while (flushing && !closed) {
        WITH_QEMU_LOCK_GUARD(&trigger.lock) {
            if (trigger.flushing) {
                qemu_cond_timedwait(&trigger.cond, &trigger.lock,
                                    KEMARI_INTERVAL_DEFAULT_MS);
            }
            flushing = trigger.flushing;
            ret = trigger.flush_ret;
        }
        bql_lock();
        closed = !kemari.ioc;
        bql_unlock();
        if (flushing && !closed) {
            bool sent;

            kemari_channel_take();
            sent = kemari_send_busy(ioc, KEMARI_ROLE_PRIMARY, 0, errp);
            kemari_channel_give();
            if (!sent) {
                return false;
            }
        }
    }
    if (!closed && ret < 0) {
        error_setg_errno(errp, -ret, "flushing the disks");
        return false;
    }
    return !closed;
}

bool kemari_primary_start(Error **errp)
{
    if (kemari.role != KEMARI_ROLE_PRIMARY ||
        kemari.state != KEMARI_STATE_PREPARING) {
        error_setg(errp, "protection needs x-kemari-prepare first");
        return false;
    }
    /* nothing was bound to stay as it was since x-kemari-prepare */
    if (!kemari_check_machine(kemari.own_disks, errp) ||
        (kemari.own_disks && !kemari_disks_attach(false, errp))) {
        return false;
    }
    if (!trigger.initialised) {
        qemu_mutex_init(&trigger.lock);
        qemu_cond_init(&trigger.cond);
        primary.release_bh = qemu_bh_new(kemari_release_committed, NULL);
        qemu_add_vm_change_state_handler(kemari_run_state_changed, NULL);
        qemu_register_reset(kemari_guest_changed, NULL);
        trigger.initialised = true;
    }
    if (!kemari.own_disks) {
        kemari_set_write_through(true);
        kemari_begin_flush();
    }
    primary.handover = false;
    kemari_bind_nodes();
    kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_SYNCING,
                     "copying memory");
    return true;
}

/* The first copy did not succeed, or never began. */
void kemari_primary_ended(MigrationState *s)
{
    if (kemari.state == KEMARI_STATE_SYNCING) {
        g_autofree char *why = NULL;

        WITH_QEMU_LOCK_GUARD(&s->error_mutex) {
            why = g_strdup(s->error ? error_get_pretty(s->error) :
                                      "the migration was cancelled");
        }
        kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE,
                         "synchronisation failed: %s", why);
    }
}

/* From now on what is acknowledged is released, and so is what was. */
void kemari_primary_confirm(void)
{
    kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_PROTECTED, "confirmed");
    qemu_bh_schedule(primary.release_bh);
}

/* Solo: nothing is held any more. */
void kemari_primary_release(void)
{
    bool resume = kemari.state == KEMARI_STATE_HANDED_OVER ||
                  kemari.state == KEMARI_STATE_HANDING_OVER ||
                  ((kemari.state == KEMARI_STATE_HOLDING ||
                    kemari.state == KEMARI_STATE_MEMORY_LOST) &&
                   primary.handover);

    kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE, "released");
    kemari_close_stream();
    if (resume) {
        filter_kemari_listen(true);
    }
    kemari_untap();
    if (resume && primary.was_running) {
        vm_start();
    } else if (resume && runstate_check(RUN_STATE_FINISH_MIGRATE)) {
        runstate_set(primary.run_state);
    }
    primary.handover = false;
    kemari_kick(KEMARI_REASON_INTERVAL); /* not to take one, but to end */
}

void kemari_primary_handover(void)
{
    kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HANDING_OVER,
                     "handover ordered");
    primary.handover = true;
    primary.was_running = false; /* of one before, that failed */
    kemari_kick(KEMARI_REASON_HANDOVER);
}

uint64_t kemari_primary_request_commit(void)
{
    kemari_kick(KEMARI_REASON_RUN_STATE);
    return primary.epoch;
}

bool kemari_primary_has_committed(uint64_t epoch)
{
    return primary.committed_epoch >= epoch;
}

static void kemari_add_page(void *opaque, uint32_t block, uint64_t page,
                            const void *host)
{
    KemariCheckpoint *c = opaque;
    size_t page_size = qemu_target_page_size();
    uint8_t *to = kemari_find_page(c, block, page);

    if (!to) {
        if (c->n_pages == c->max_pages) {
            c->full = true;
            return;
        }
        c->slot[c->first[block] + page] = c->n_pages;
        c->table[c->n_pages] = cpu_to_be64(KEMARI_PAGE(block, page));
        to = c->pages + c->n_pages * page_size;
        qatomic_set(&c->n_pages, c->n_pages + 1);
    }
    memcpy(to, host, page_size);
}

/* Only whole pages of memory are touched that have slots of dirty pages. */
static bool kemari_init_slots(KemariCheckpoint *c, Error **errp)
{
    g_autoptr(GArray) first = g_array_new(false, false, sizeof(uint64_t));
    RAMBlock *rb;

    WITH_RCU_READ_LOCK_GUARD() {
        uint64_t n = 0;

        RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
            g_array_append_val(first, n);
            n += rb->max_length / qemu_target_page_size();
        }
        c->slots = n;
    }
    c->slot = mmap(NULL, c->slots * sizeof(uint32_t), PROT_READ | PROT_WRITE,
                   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (c->slot == MAP_FAILED) {
        c->slots = 0;
        error_setg_errno(errp, errno, "no address space");
        return false;
    }
    c->first = (uint64_t *)g_array_free(g_steal_pointer(&first), false);
    return true;
}

/*
 * Whether the guest is to run where this checkpoint is loaded.  One that was
 * stopped by an error of a disk has the request that failed in flight, and the
 * other side tries it on its own path.  One that is suspended (S3) is so there,
 * and can be woken: vm_start() knows by the state that is loaded.
 */
static bool kemari_guest_runs(void)
{
    return runstate_is_live(runstate_get()) ||
           runstate_check(RUN_STATE_IO_ERROR);
}

static bool kemari_save_devices(KemariCheckpoint *c, QIOChannelBuffer *bioc,
                                QEMUFile *f)
{
    int ret;

    qio_channel_io_seek(QIO_CHANNEL(bioc), 0, 0, NULL);
    bioc->usage = 0;
    if (!(c->flags & KEMARI_CKPT_FINAL) && !kemari_is_powering_off()) {
        global_state_store();
    }
    migration_set_in_checkpoint(true);
    ret = qemu_save_device_state(f);
    migration_set_in_checkpoint(false);
    if (ret < 0 || qemu_fflush(f) < 0) {
        return false;
    }
    c->device = bioc->data;
    c->device_len = bioc->usage;
    return true;
}

/* For a handover the guest stops, and what was released completes. */
static void kemari_stop_for_good(void)
{
    if (!runstate_check(RUN_STATE_FINISH_MIGRATE)) {
        primary.was_running = kemari_guest_runs();
        primary.run_state = runstate_get();
        global_state_store();
    }
    filter_kemari_listen(false);
    vm_stop_force_state(RUN_STATE_FINISH_MIGRATE);
    if (runstate_is_live(runstate_get())) {
        /*
         * It let go of the BQL, and kemari_primary_release() started the VM
         * before the devices were told of the stop: tell them in that order.
         */
        vm_stop(RUN_STATE_PAUSED);
        vm_start();
    }
}

/*
 * The BQL is let go: everything may have changed when it returns.  A page is
 * clean before it is read, so one that the guest or a device writes to
 * meanwhile is dirty again, and the freeze copies it once more.
 */
static void kemari_copy_live(KemariCheckpoint *c)
{
    bql_unlock();
    ram_checkpoint_foreach_dirty(kemari_add_page, c,
                                 c->max_pages - c->n_pages);
    bql_lock();
}

/*
 * With BQL, the vCPUs paused.  True if memory of the guest was lost since the
 * last checkpoint: the standby has it as it was, and the guest, which may know
 * already, has not shown anybody that it does.
 *
 * A loss that is not known yet is found by reading the page, which kills us:
 * the standby takes over all the same.
 */
static bool kemari_memory_lost(Error **errp)
{
    if (!kvm_hwpoisoned_mem()) {
        return false;
    }
    error_setg(errp, "a page of the memory has an uncorrected error");
    if (kemari.state == KEMARI_STATE_IN_SYNC ||
        kemari.state == KEMARI_STATE_PROTECTED ||
        kemari.state == KEMARI_STATE_HANDING_OVER) {
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_MEMORY_LOST,
                         "a page of the memory has an uncorrected error; "
                         "checkpoint %" PRIu64 " was the last",
                         stat64_get(&kemari.checkpoint));
    }
    return true;
}

/*
 * With BQL, which is let go.  QEMU does not know how to go on, and what it
 * would save may be in the middle of something: the standby keeps the
 * checkpoint before, and misses us after a while if nobody resets the guest.
 */
static bool kemari_wait_while_stuck(void)
{
    bool stuck = false;

    while (runstate_check(RUN_STATE_INTERNAL_ERROR) && kemari.ioc &&
           (kemari.state == KEMARI_STATE_IN_SYNC ||
            kemari.state == KEMARI_STATE_PROTECTED)) {
        stuck = true;
        kemari_alive_silence(true);
        bql_unlock();
        kemari_wait_trigger(KEMARI_INTERVAL_DEFAULT_MS);
        bql_lock();
    }
    kemari_alive_silence(false);
    return stuck;
}

/*
 * With BQL, which is let go.  What the guest or an operator has requested (a
 * reset, say) is done by the main loop, which may let go of the BQL half-way:
 * no checkpoint shows that.  Nor one in which the guest has made its request:
 * that is nothing but a flag of this process, and who took over from there
 * would have a guest that waits for its end.
 *
 * Only the main loop is waited for, and it does not wait for checkpoints.  When
 * QEMU is to exit, there is no other one.
 */
static void kemari_wait_for_transition(void)
{
    while (qemu_system_transition_due()) {
        bql_unlock();
        g_usleep(KEMARI_TRANSITION_RETRY_US);
        bql_lock();
    }
}

/* What a checkpoint did to the guest, and when: g_get_monotonic_time() */
typedef struct KemariFreeze {
    CPUFrozenTicks ticks;
    bool frozen;                /* its vCPUs go on with kemari_go_on() */
    int64_t since_us;
    int64_t before_us;          /* how long it was frozen in earlier tries */
    int64_t copied_us, saved_us;
} KemariFreeze;

/* Stopped by somebody else meanwhile: its clocks only, and he resumes it. */
static void kemari_leave_paused(KemariFreeze *fz)
{
    if (fz->frozen) {
        cpu_thaw_ticks(&fz->ticks);
        fz->frozen = false;
    }
}

/* For now: this checkpoint is not taken yet. */
static void kemari_go_on(KemariFreeze *fz)
{
    if (fz->frozen) {
        vm_thaw(&fz->ticks);
        fz->frozen = false;
    }
    fz->before_us += g_get_monotonic_time() - fz->since_us;
}

/*
 * With BQL, which is let go.  The guest is frozen then, or found stopped, and
 * has requested nothing.  False if that changed meanwhile: try again.
 */
static bool kemari_freeze(KemariCheckpoint *c, KemariFreeze *fz)
{
    kemari_wait_for_transition();
    kemari_overload_phase(KEMARI_PHASE_TAKING, c);
    fz->since_us = g_get_monotonic_time();
    fz->frozen = vm_freeze(&fz->ticks);
    c->flags = fz->frozen || kemari_guest_runs() ? KEMARI_CKPT_RUNNING : 0;
    /* an older acknowledgement would release writes after the last one */
    if (primary.handover && !primary.n_in_flight &&
        !qemu_system_transition_due()) {
        /* no guest runs any more that could ask for something meanwhile */
        kemari_leave_paused(fz);
        kemari_stop_for_good();
        c->flags = KEMARI_CKPT_FINAL;
        c->flags |= primary.was_running ? KEMARI_CKPT_RUNNING : 0;
    }
    if (!fz->frozen) {
        /* as vm_freeze() does, and for the same reason */
        cpu_synchronize_all_states();
        if (runstate_is_live(runstate_get())) {
            return false; /* a monitor command */
        }
        if (kemari_wait_while_stuck()) {
            return false;
        }
    }
    if (qemu_system_transition_due()) {
        /*
         * Came while the BQL was let go.  The vCPUs stay as they are: the main
         * loop may need them paused, and we pause them again, or find the VM
         * stopped.
         */
        kemari_leave_paused(fz);
        fz->before_us += g_get_monotonic_time() - fz->since_us;
        return false;
    }
    return true;
}

/*
 * With BQL, which is let go.  Until the guest is frozen, the iothreads are
 * parked and all output is tapped.  False: there will be no checkpoint.
 */
static bool kemari_settle(KemariCheckpoint *c, KemariFreeze *fz, Error **errp)
{
    for (;;) {
        while (!kemari_freeze(c, fz)) {
            /* it changed while the BQL was let go */
        }
        if (!kemari.ioc) {
            return false; /* closed meanwhile: nothing to hold */
        }
        if (kemari_memory_lost(errp)) {
            return false;
        }
        if (kemari_park_iothreads()) {
            kemari_tap_own_disks();
            /* nobody takes over from the first one, or with half a disk */
            return !c->seq || primary.copy || primary.tapped ||
                   kemari_tap(errp);
        }
        /* one waits for us, perhaps: let it have the BQL */
        kemari_overload_phase(KEMARI_PHASE_IDLE, NULL);
        kemari_go_on(fz);
        while (!kemari_await_iothreads()) {
            if (!kemari.ioc) {
                return false;
            }
        }
    }
}

/* Nobody takes over during a copy of own disks, so pages may be left behind. */
static bool kemari_may_be_partial(void)
{
    return primary.copy && kemari.version >= KEMARI_PARTIAL_VERSION;
}

/* Until the next checkpoint, the vCPUs run however much they dirty. */
static void kemari_let_guest_run(void)
{
    if (kemari_may_be_partial()) {
        BQL_LOCK_GUARD();
        kemari_overload_phase(KEMARI_PHASE_DISK_COPY, NULL);
    }
}

/*
 * The guest has settled, and the dirty log was read.  The BQL is not let go, so
 * nothing that a device does comes between the memory and the state of the
 * devices.
 */
static bool kemari_capture(KemariCheckpoint *c, QIOChannelBuffer *bioc,
                           QEMUFile *f, KemariFreeze *fz, Error **errp)
{
    bool ok;

    ram_checkpoint_foreach_dirty(kemari_add_page, c,
                                 c->seq && kemari_may_be_partial() ?
                                 c->max_pages - c->n_pages : UINT64_MAX);
    primary.partial = primary.copy && ram_checkpoint_pending();
    fz->copied_us = g_get_monotonic_time();
    ok = !c->full && kemari_save_devices(c, bioc, f);
    fz->saved_us = g_get_monotonic_time();
    if (c->full) {
        /* the standby has no more room, either */
        error_setg(errp, "overload: between two looks at it, the guest dirtied "
                   "more than the staging buffer of %" PRIu64 " MiB",
                   kemari.staging / MiB);
        return false;
    }
    if (!ok) {
        error_setg(errp, "saving the state of the devices failed");
    }
    /* this checkpoint covers what waits: whoever goes on with it sends it */
    g_byte_array_set_size(c->held, 0);
    filter_kemari_save(c->held, KEMARI_MAX_PACKETS);
    c->packets = c->held->data;
    c->packets_len = c->held->len;
    if (ok && primary.journal) {
        /*
         * Lines need the whole memory.  And between the copy and the join the
         * vCPUs may be held, so nothing must wait for the target's disks.
         */
        kemari_journal_cut(primary.partial ||
                           (primary.copy && kemari_copy_is_done(primary.copy)));
    }
    c->seq++;
    kemari_begin_epoch();
    kemari_unkick();
    kemari_overload_phase(KEMARI_PHASE_SENDING, c);
    kemari_overload_frozen();
    return ok;
}

/* With BQL.  Undoes kemari_settle(), also one that has failed. */
static void kemari_let_go(KemariFreeze *fz)
{
    kemari_unpark_iothreads();
    if (fz->frozen) {
        vm_thaw(&fz->ticks);
    }
}

/*
 * With BQL.  Much that is dirty is copied while the guest runs, as long as that
 * leaves less; then the guest is frozen for the rest.
 */
static bool kemari_take_checkpoint(KemariCheckpoint *c, QIOChannelBuffer *bioc,
                                   QEMUFile *f, Error **errp)
{
    uint64_t dirty, before = UINT64_MAX;
    KemariFreeze fz = { 0 };
    int64_t settled_us = 0;
    unsigned live = 0;
    bool ok;

    c->n_pages = 0;
    c->n_sent = 0;
    c->full = false;
    while ((ok = kemari_settle(c, &fz, errp))) {
        settled_us = g_get_monotonic_time();
        dirty = ram_checkpoint_sync();
        if (!fz.frozen || dirty <= KEMARI_LIVE_PAGES ||
            live == KEMARI_LIVE_ROUNDS || dirty >= before - before / 4 ||
            c->n_pages >= c->max_pages) {
            break;
        }
        before = dirty;
        live++;
        kemari_overload_frozen();
        kemari_unpark_iothreads();
        kemari_go_on(&fz);
        kemari_copy_live(c);
        if (!kemari.ioc) {
            return false; /* closed meanwhile */
        }
    }
    if (ok) {
        bql_block_unlock(true);
        ok = kemari_capture(c, bioc, f, &fz, errp);
        bql_block_unlock(false);
    }
    kemari_let_go(&fz);
    if (ok) {
        int64_t now_us = g_get_monotonic_time();

        c->large = live > 0;
        kemari_add_sample(&kemari.freeze, fz.before_us + now_us - fz.since_us);
        trace_kemari_checkpoint(c->seq, live, fz.before_us,
                                settled_us - fz.since_us,
                                fz.copied_us - settled_us,
                                fz.saved_us - fz.copied_us,
                                now_us - fz.saved_us, c->n_pages,
                                c->device_len);
    }
    return ok;
}

/* With BQL.  True if the stream is to go on. */
static bool kemari_commit(MigrationState *s, const KemariSent *sent)
{
    const KemariCheckpoint *c = &sent->c;
    KemariReason reason = sent->reason;
    uint64_t epoch = sent->epoch;
    int64_t ack_us = g_get_monotonic_time() - sent->sent_us;

    if (s->state != MIGRATION_STATUS_KEMARI) {
        return false; /* cancelled by a release that has promised the end */
    }
    switch (kemari.state) {
    case KEMARI_STATE_SYNCING:
    case KEMARI_STATE_IN_SYNC:
    case KEMARI_STATE_PROTECTED:
    case KEMARI_STATE_HANDING_OVER:
        break;
    default:
        return false; /* released meanwhile */
    }

    if (c->flags & KEMARI_CKPT_FINAL) {
        reason = KEMARI_REASON_HANDOVER; /* whatever it began as */
    }
    kemari_add_committed(c);
    kemari.reasons[reason]++;
    kemari.large += c->large;
    kemari_add_sample(&kemari.ack, ack_us);
    trace_kemari_acknowledged(c->seq, KemariReason_str(reason), ack_us);
    primary.committed_epoch = epoch;
    primary.ack_us = ack_us;
    if (!primary.n_in_flight) {
        kemari_overload_phase(KEMARI_PHASE_IDLE, NULL);
        if (primary.journal) {
            kemari_journal_acknowledged(&primary.lines, ack_us);
        }
    }

    if (c->flags & KEMARI_CKPT_FINAL) {
        /*
         * Packets of the last epoch are covered, and are sooner on their way
         * from here; the disk requests are in flight in the checkpoint, and
         * belong to the new primary from now on.
         */
        kemari_note_released(epoch);
        filter_kemari_release(epoch);
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HANDED_OVER,
                         "checkpoint %" PRIu64 " was the last", c->seq);
        return false;
    }
    if (kemari.state == KEMARI_STATE_SYNCING && primary.tapped) {
        kemari_disks_joined();
        kemari_set_state(KEMARI_ROLE_PRIMARY,
                         kemari.confirm ? KEMARI_STATE_IN_SYNC :
                                          KEMARI_STATE_PROTECTED,
                         "checkpoint %" PRIu64 " acknowledged", c->seq);
    }
    if (kemari.state == KEMARI_STATE_HANDING_OVER) {
        /* ordered while this one was under way; the next one follows */
        kemari_release_output(epoch);
    }
    /* Disks and other devices need the main loop.  Packets don't. */
    if (kemari_only_packets_wait()) {
        kemari_release_committed(NULL);
    } else {
        qemu_bh_schedule(primary.release_bh);
    }
    return true;
}

/* The stream is over, for whatever reason. */
static void kemari_stream_lost(MigrationState *s, Error *err)
{
    switch (kemari.state) {
    case KEMARI_STATE_SYNCING:
        if (primary.tapped && !kemari.confirm) {
            /* its acknowledgement may be lost, and the standby takes over */
            kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HOLDING,
                             "standby lost: %s", error_get_pretty(err));
            break;
        }
        /* no checkpoint that counts was acknowledged */
        kemari_untap();
        migrate_set_error(s, err);
        kemari_set_state(KEMARI_ROLE_NONE, KEMARI_STATE_NONE,
                         "synchronisation failed: %s", error_get_pretty(err));
        break;
    case KEMARI_STATE_IN_SYNC:
    case KEMARI_STATE_PROTECTED:
    case KEMARI_STATE_HANDING_OVER:
        kemari_set_state(KEMARI_ROLE_PRIMARY, KEMARI_STATE_HOLDING,
                         "standby lost: %s", error_get_pretty(err));
        break;
    default:
        break;
    }
}

/* If memory was lost: the stream stays as it is until we may go on alone. */
static void kemari_wait_released(void)
{
    bql_lock();
    while (kemari.state == KEMARI_STATE_MEMORY_LOST) {
        bql_unlock();
        kemari_wait_trigger(KEMARI_INTERVAL_DEFAULT_MS);
        bql_lock();
    }
    bql_unlock();
}

static bool kemari_begin_stream(MigrationState *s, QIOChannel *ioc,
                                Error **errp)
{
    g_autoptr(GHashTable) machine = NULL;
    g_autoptr(GPtrArray) images = NULL;

    /* the end of the copy: from here on the stream is ours */
    qemu_put_byte(s->to_dst_file, QEMU_VM_EOF);
    if (qemu_fflush(s->to_dst_file) < 0) {
        error_setg(errp, "the standby is gone");
        return false;
    }
    if (!kemari_channel_setup(ioc, errp) || !kemari_send_hello(ioc, errp) ||
        !kemari_recv_ready(ioc, errp)) {
        return false;
    }
    bql_lock();
    machine = kemari_describe_machine();
    images = kemari_list_images();
    bql_unlock();
    kemari_mark_images(images, machine);
    return kemari_send_machine(ioc, machine, errp) &&
           kemari_recv_ack(ioc, 0, errp) &&
           (!kemari.own_disks || (kemari_disks_greet(ioc, errp) &&
                                  kemari_discard_recv_limits(ioc, NULL, errp) &&
                                  kemari_verify_begin_stream(errp)));
}

static bool kemari_send_next(QIOChannel *ioc, KemariCheckpoint *c,
                             uint64_t epoch, KemariReason reason, Error **errp)
{
    int64_t sent_us = g_get_monotonic_time();
    bool ok;

    if (kemari.own_disks) {
        kemari_journal_pack(c, &primary.lines);
        c->flags |= primary.lines.lines->len ? KEMARI_CKPT_LINES : 0;
        c->flags |= primary.copy ? KEMARI_CKPT_EARLY : 0;
        if (!primary.copy && kemari_mismatch_pack()) {
            c->flags |= KEMARI_CKPT_MISMATCHES;
        }
    }
    kemari_channel_take();
    ok = kemari_send_checkpoint(ioc, c, errp) &&
         (!(c->flags & KEMARI_CKPT_LINES) ||
          kemari_send_lines(ioc, &primary.lines, kemari_diff_for_lines(c),
                            errp)) &&
         (!(c->flags & KEMARI_CKPT_MISMATCHES) ||
          kemari_mismatch_send(ioc, errp)) &&
         (!(c->flags & KEMARI_CKPT_SCAN) || kemari_verify_send(ioc, errp));
    kemari_channel_give();
    if (c->flags & KEMARI_CKPT_LINES || !primary.target_idle) {
        kemari_let_guest_run();
    }
    primary.in_flight[primary.n_in_flight++] =
        (KemariSent) { *c, epoch, reason, sent_us };
    return ok;
}

/*
 * True if output waits, and its checkpoint should not wait for the next
 * acknowledgement.  The checkpoints are spread evenly over a round trip.  An
 * acknowledgement that is due is waited for: only that notices a silent peer.
 */
static bool kemari_next_is_due(QIOChannel *ioc, KemariReason *reason)
{
    const KemariSent *last = &primary.in_flight[primary.n_in_flight - 1];
    int64_t trip_us = MIN(primary.ack_us, KEMARI_EARLY_US);
    int64_t due_us = primary.in_flight[0].sent_us + trip_us;
    int64_t step_us = MAX(trip_us / kemari.max_in_flight + 1,
                          kemari.min_interval_ms * 1000);
    uint64_t bytes = 0;

    for (unsigned i = 0; i < primary.n_in_flight; i++) {
        bytes += primary.in_flight[i].c.bytes;
    }
    /* there is only one buffer for lines */
    if (primary.n_in_flight == kemari.max_in_flight ||
        bytes > KEMARI_EARLY_BYTES ||
        last->c.flags & (KEMARI_CKPT_LINES | KEMARI_CKPT_SCAN)) {
        return false;
    }
    for (int64_t at_us = last->sent_us + step_us;
         at_us < due_us && !kemari_channel_await_input(ioc, at_us);
         at_us += step_us) {
        QEMU_LOCK_GUARD(&trigger.lock);
        if (trigger.kicked) {
            *reason = trigger.reason;
            return !trigger.urgent;
        }
    }
    return false;
}

/* Of the oldest checkpoint in flight.  True if the stream is to go on. */
static bool kemari_await_ack(MigrationState *s, QIOChannel *ioc, Error **errp)
{
    KemariSent oldest = primary.in_flight[0];
    bool ok;

    kemari_channel_take();
    ok = kemari_recv_ack(ioc, oldest.c.seq, errp) &&
         (!(oldest.c.flags & KEMARI_CKPT_LINES) ||
          kemari_discard_recv_limits(ioc, &primary.lines, errp)) &&
         (!(oldest.c.flags & KEMARI_CKPT_SCAN) ||
          kemari_verify_recv(ioc, errp));
    kemari_channel_give();
    if (!ok) {
        return false;
    }
    memmove(primary.in_flight, primary.in_flight + 1,
            --primary.n_in_flight * sizeof(oldest));
    BQL_LOCK_GUARD();
    return kemari_commit(s, &oldest);
}

/* Copies own disks until the next checkpoint is due, and says why it is. */
static bool kemari_copy_disks(KemariReason *reason, Error **errp)
{
    uint32_t interval_ms = MIN(kemari.interval_ms, KEMARI_INTERVAL_DEFAULT_MS);
    int64_t end_us = g_get_monotonic_time() + interval_ms * 1000;
    /* The guest's writes get half of the time, or the copy would starve. */
    int64_t share_us = g_get_monotonic_time() + primary.ack_us;
    KemariCopy *copy = primary.copy;
    int64_t left_ms;

    primary.target_idle = true;
    if (primary.partial) {
        *reason = KEMARI_REASON_MEMORY;
        return true;
    }
    if (kemari_copy_is_done(copy)) {
        g_clear_pointer(&primary.copy, kemari_copy_free);
        return true;
    }
    kemari_let_guest_run();
    do {
        if (!kemari_copy_delay_ms(copy) && !kemari_copy_step(copy, errp)) {
            return false;
        }
        left_ms = kemari_copy_needs_checkpoint(copy) ? 0 :
                  MAX(end_us - g_get_monotonic_time(), 0) / 1000;
        *reason = kemari_wait_trigger(MIN(left_ms, kemari_copy_delay_ms(copy)));
    } while (left_ms && *reason == KEMARI_REASON_INTERVAL);

    while (*reason == KEMARI_REASON_WRITE && !kemari_copy_delay_ms(copy) &&
           !kemari_copy_needs_checkpoint(copy) &&
           g_get_monotonic_time() < MIN(share_us, end_us)) {
        if (!kemari_copy_step(copy, errp)) {
            return false;
        }
    }
    primary.target_idle = kemari_copy_is_done(copy);
    return kemari_copy_pause(copy, errp);
}

/* Until the next checkpoint is due.  The last one began at @began_us. */
static KemariReason kemari_rest(int64_t began_us)
{
    uint32_t ms = kemari.interval_ms - 1;
    KemariReason reason;

    kemari_alive_due(INT64_MAX);
    /* the rest of the interval is for the checkpoint */
    reason = kemari_wait_trigger_from(began_us + kemari.min_interval_ms * 1000,
                                      primary.verifies ?
                                      MIN(ms, kemari_verify_delay_ms()) : ms);
    kemari_alive_due(g_get_monotonic_time());
    return reason;
}

void kemari_primary_run(MigrationState *s)
{
    QIOChannel *ioc = qemu_file_get_ioc(s->to_dst_file);
    QIOChannelBuffer *bioc = qio_channel_buffer_new(256 * KiB);
    QEMUFile *f = qemu_file_new_output(QIO_CHANNEL(bioc));
    KemariReason reason = KEMARI_REASON_FIRST;
    KemariCheckpoint c = {};
    Error *err = NULL;
    uint64_t epoch;
    int64_t began;
    bool go_on, steady, scans;

    object_unref(OBJECT(bioc));

    bql_lock();
    kemari_open_stream(ioc);
    primary.n_in_flight = 0;
    kemari_overload_phase(KEMARI_PHASE_IDLE, NULL);
    bql_unlock();
    if (kemari.own_disks) {
        kemari_lines_init(&primary.lines);
        primary.copy = kemari_copy_new(ioc, &c.seq);
    }
    go_on = kemari_begin_stream(s, ioc, &err) && kemari_alive_begin(ioc, &err);
    if (go_on) {
        kemari_checkpoint_init(&c);
        go_on = kemari_init_slots(&c, &err);
    }

    while (go_on) {
        began = g_get_monotonic_time();
        bql_lock();
        primary.verifies = kemari.own_disks && !kemari_has_powered_off() &&
                           kemari.state == KEMARI_STATE_PROTECTED;
        scans = primary.verifies && kemari_verify_step();
        go_on = kemari.ioc && kemari_take_checkpoint(&c, bioc, f, &err);
        c.flags |= scans ? KEMARI_CKPT_SCAN : 0;
        epoch = primary.epoch - 1;
        steady = kemari.state == KEMARI_STATE_PROTECTED;
        bql_unlock();
        go_on = go_on && kemari_send_next(ioc, &c, epoch, reason, &err);
        while (go_on && primary.n_in_flight &&
               !(steady && kemari_next_is_due(ioc, &reason))) {
            go_on = kemari_await_ack(s, ioc, &err);
        }
        kemari_checkpoint_trim(&c);
        if (!go_on || primary.n_in_flight) {
            continue;
        }
        if (primary.copy) {
            go_on = kemari_copy_disks(&reason, &err);
        } else if (c.seq == 1) {
            go_on = kemari_await_flush(ioc, &err);
        } else {
            reason = kemari_rest(began);
        }
    }
    if (c.held) {
        kemari_alive_end();
    }
    if (kemari.own_disks) {
        kemari_lines_destroy(&primary.lines);
        g_clear_pointer(&primary.copy, kemari_copy_free);
    }
    kemari_wait_released();

    bql_lock();
    if (!err) {
        error_setg(&err, "the stream was closed");
    }
    kemari_stream_lost(s, err);
    kemari_verify_end_stream();
    kemari_close_stream();
    migrate_set_state(&s->state, MIGRATION_STATUS_KEMARI,
                      kemari.state == KEMARI_STATE_HANDED_OVER ?
                      MIGRATION_STATUS_COMPLETED : MIGRATION_STATUS_FAILED);
    bql_unlock();
    error_free(err);
    c.device = NULL; /* is bioc's */
    if (c.held) {
        kemari_checkpoint_destroy(&c);
    }
    qemu_fclose(f);
}
