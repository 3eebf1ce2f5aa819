/*
 * Kemari: replication of an emulated TPM
 *
 * swtpm keeps its state in another process and in a directory of one host, and
 * does not flush it.  The device tpm-store, which the guest cannot see, makes a
 * disk image the TPM's persistent storage instead.  That image is held,
 * replicated, fenced and backed up like any other disk.
 *
 * A checkpoint cannot wait for swtpm, so each command is a transaction:
 *
 * 1. A worker thread runs it in a private buffer, and fetches the new state.
 * 2. If the permanent state has changed, it is written to the image.
 * 3. The response and the new state are published together, under the BQL.
 *
 * Until step 3, a checkpoint has the old state, and the TPM device still has
 * the command.  A takeover runs the command again.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <sys/ioctl.h>
#include "block/thread-pool.h"
#include "chardev/char-socket.h"
#include "hw/block/block.h"
#include "hw/qdev-properties.h"
#include "migration/misc.h"
#include "qapi/error.h"
#include "qemu/coroutine.h"
#include "qemu/error-report.h"
#include "qemu/main-loop.h"
#include "system/block-backend.h"
#include "system/runstate.h"
#include "system/tpm_store.h"
#include "compat.h"
#include "state.h"
#include "tpm-image.h"

/* The response code of a TPM 2.0 in failure mode (TPM 2.0 Library, part 2) */
#define TPM2_RC_FAILURE 0x101

OBJECT_DECLARE_SIMPLE_TYPE(TPMStore, TPM_STORE)

typedef struct TPMTransaction {
    TPMBackendCmd *device_cmd;
    bool is_volatile;           /* See is_volatile_command(). */
    bool executed;              /* The worker is done with the fields below. */
    bool failure_mode;
    TPMBackendCmd cmd;
    TPMBlobBuffers blobs;       /* the state after the command */
    uint8_t buffer[];           /* the command, and then its response */
} TPMTransaction;

/* Protected by the BQL */
struct TPMStore {
    DeviceState parent_obj;
    BlockConf conf;
    uint32_t timeout_s;

    TPMBackend *backend;        /* NULL until the first reset */
    TPMTransaction *transaction;
    bool guest_saw_failure;     /* since the last reset */
    KemariTpmSlot *slot;        /* the contents of the image, if @slot_known */
    bool slot_known;
    bool syncing;               /* sync_image_co() is running. */
    NotifierWithReturn precopy;

    /* watchdog_thread() reads these without the BQL. */
    QIOChannelSocket *control;
    unsigned call_sequence;     /* atomic; odd during a call of swtpm */
};

/* A machine has at most one TPM. */
static TPMStore *store;

bool tpm_store_manages(TPMBackend *tb)
{
    return store && tpm_backend_get_type(tb) == TPM_TYPE_EMULATOR;
}

bool tpm_store_exists(void)
{
    return store;
}

bool tpm_store_covers_machine(void)
{
    return !tpm_find() || (store && store->backend);
}

/*
 * Returns true if a successful command changes no persistent data and reveals
 * no counter.  Its response does not wait for the image, although swtpm may
 * save its clock during any command.  Linux gives these commands as little as
 * 750 ms, and a write is held for longer if the standby fails.
 */
static bool is_volatile_command(uint32_t code)
{
    switch (code) {
    case 0x13e: /* TPM2_SequenceComplete */
    case 0x143: /* TPM2_SelfTest */
    case 0x15c: /* TPM2_SequenceUpdate */
    case 0x17a: /* TPM2_GetCapability */
    case 0x17b: /* TPM2_GetRandom */
    case 0x17e: /* TPM2_PCR_Read */
    case 0x182: /* TPM2_PCR_Extend */
    case 0x185: /* TPM2_EventSequenceComplete */
    case 0x186: /* TPM2_HashSequenceStart */
        return true;
    default:
        return false;
    }
}

static bool has_response(void)
{
    return store->transaction && store->transaction->executed;
}

static void drop_transaction(void)
{
    tpm_emulator_clear_blobs(&store->transaction->blobs);
    g_clear_pointer(&store->transaction, g_free);
}

/* Ends the transaction.  Unless @ok is set, the guest gets a fatal error. */
static void publish(bool ok)
{
    TPMTransaction *t = store->transaction;
    TPMBackendCmd *cmd = t->device_cmd;
    TPMIf *tpmif = store->backend->tpmif;

    if (t->blobs.permanent.size) {
        TPMBlobBuffers *saved = tpm_emulator_saved_blobs(store->backend);

        tpm_emulator_clear_blobs(saved);
        *saved = t->blobs;
        t->blobs = (TPMBlobBuffers) {};
    }
    if (!ok) {
        tpm_util_write_fatal_error_response(t->buffer, cmd->out_len);
    }
    memcpy(cmd->out, t->buffer, MIN(tpm_cmd_get_size(t->buffer), cmd->out_len));
    cmd->selftest_done = t->cmd.selftest_done;
    drop_transaction();
    TPM_IF_GET_CLASS(tpmif)->request_completed(tpmif, ok ? 0 : -1);
}

/* Applies rerror or werror.  After a stop, the resumption retries the I/O. */
static void handle_io_error(bool is_read, int error)
{
    BlockBackend *blk = store->conf.blk;
    BlockErrorAction action = blk_get_error_action(blk, is_read, error);

    store->slot_known = false;
    blk_error_action(blk, action, is_read, error);
    if (action != BLOCK_ERROR_ACTION_STOP && has_response()) {
        publish(false);
    }
}

/*
 * Makes the image match swtpm, and then publishes a waiting response.  A
 * stopped VM starts no I/O, because another QEMU may own the image.
 */
static void coroutine_fn sync_image_co(void *opaque)
{
    while (runstate_is_running()) {
        const TPMBlobBuffers *blobs = has_response() ?
            &store->transaction->blobs :
            tpm_emulator_saved_blobs(store->backend);
        bool is_read = !store->slot_known;
        int ret;

        if (is_read) {
            store->slot_known = true;
            ret = kemari_tpm_image_read(store->conf.blk, &store->slot);
            /* The next pass repairs a damaged image. */
            ret = ret == -EILSEQ ? 0 : ret;
        } else if (!kemari_tpm_slot_matches(store->slot, blobs)) {
            ret = kemari_tpm_image_write(store->conf.blk, &store->slot, blobs);
        } else {
            if (has_response()) {
                publish(true);
            }
            break;
        }
        if (ret < 0) {
            handle_io_error(is_read, -ret);
            break;
        }
    }
    store->syncing = false;
}

static void sync_image(void)
{
    if (!store->syncing) {
        store->syncing = true;
        aio_co_enter(qemu_get_aio_context(),
                     qemu_coroutine_create(sync_image_co, NULL));
    }
}

/*
 * A working libtpms also returns TPM2_RC_FAILURE, as for a bad RSA ciphertext.
 * Only in failure mode does it return that for an undefined command.
 */
static bool is_in_failure_mode(TPMBackend *tb, uint8_t locality)
{
    static const uint8_t undefined[] = { 0x80, 0x01, 0, 0, 0, 10, 0, 0, 0, 0 };
    uint8_t response[4 * KiB];
    TPMBackendCmd cmd = {
        .locty = locality,
        .in = undefined,
        .in_len = sizeof(undefined),
        .out = response,
        .out_len = sizeof(response),
    };

    TPM_BACKEND_GET_CLASS(tb)->handle_request(tb, &cmd, NULL);
    return tpm_cmd_get_errcode(response) == TPM2_RC_FAILURE;
}

void tpm_store_set_watchdog(bool armed)
{
    if (store && qatomic_read(&store->call_sequence) % 2 != armed) {
        qatomic_inc(&store->call_sequence);
    }
}

static bool has_unread_request(void)
{
    int bytes;

    return ioctl(store->control->fd, TIOCOUTQ, &bytes) == 0 && bytes > 0;
}

/*
 * Disconnects a hung swtpm, which then looks like one that has exited.  A timer
 * would not fire, because the backend waits for swtpm under the BQL.  Counting
 * ticks excludes the time in which the whole host has stalled.
 */
static void *watchdog_thread(void *data_channel)
{
    unsigned last = 0, ticks = 0;

    while (ticks < store->timeout_s) {
        unsigned now;

        g_usleep(G_USEC_PER_SEC);
        now = qatomic_read(&store->call_sequence);
        if (now == last && (now % 2 || has_unread_request())) {
            ticks++;
        } else {
            ticks = 0;
        }
        last = now;
    }
    error_report("kemari: swtpm has not answered for %u s", ticks);
    qio_channel_shutdown(QIO_CHANNEL(store->control), QIO_CHANNEL_SHUTDOWN_BOTH,
                         NULL);
    qio_channel_shutdown(data_channel, QIO_CHANNEL_SHUTDOWN_BOTH, NULL);
    return NULL;
}

/* The thread keeps its references until QEMU exits. */
static void start_watchdog(TPMBackend *tb)
{
    g_autoptr(TpmTypeOptions) options =
        TPM_BACKEND_GET_CLASS(tb)->get_tpm_options(tb);
    Chardev *chr = qemu_chr_find(options->u.emulator.data->chardev);
    QemuThread thread;

    store->control = SOCKET_CHARDEV(chr)->sioc;
    if (store->control) {
        object_ref(store->control);
        qemu_thread_create(&thread, "tpm-watchdog", watchdog_thread,
                           object_ref(tpm_emulator_channel(tb)),
                           QEMU_THREAD_DETACHED);
    }
}

static int run_command(TPMTransaction *t)
{
    TPMBackend *tb = store->backend;
    Error *err = NULL;

    TPM_BACKEND_GET_CLASS(tb)->handle_request(tb, &t->cmd, &err);
    if (err) {
        error_report_err(err);
        return -1;
    }
    t->failure_mode = tpm_cmd_get_errcode(t->buffer) == TPM2_RC_FAILURE &&
                      is_in_failure_mode(tb, t->cmd.locty);
    return tpm_emulator_fetch_blobs(tb, &t->blobs);
}

static int execute(void *opaque)
{
    int ret;

    tpm_store_set_watchdog(true);
    ret = run_command(opaque);
    tpm_store_set_watchdog(false);
    return ret;
}

/*
 * swtpm may have died, or may have entered failure mode because its file system
 * is full.  The standby's swtpm still works, so a protected guest stops before
 * it sees the failure.  If the command also fails after the takeover, the guest
 * is unprotected by then and gets the response.
 */
static void executed(void *opaque, int ret)
{
    TPMTransaction *t = opaque;

    t->executed = true;
    if (ret < 0 || t->failure_mode) {
        if (kemari_state->state == KEMARI_STATE_PROTECTED &&
            !store->guest_saw_failure) {
            error_report("kemari: swtpm has failed; stopping the guest");
            drop_transaction();
            qemu_system_vmstop_request_prepare();
            qemu_system_vmstop_request(RUN_STATE_INTERNAL_ERROR);
            return;
        }
        store->guest_saw_failure = true;
    }
    if (ret < 0) {
        publish(false);
    } else if (t->is_volatile && !tpm_cmd_get_errcode(t->buffer)) {
        publish(true);
    }
    sync_image();
}

void tpm_store_deliver_request(TPMBackendCmd *cmd)
{
    TPMTransaction *t;

    if (store->transaction) {
        error_report("There is a TPM request pending");
        return;
    }
    t = g_malloc0(sizeof(*t) + MAX(cmd->in_len, cmd->out_len));
    memcpy(t->buffer, cmd->in, cmd->in_len);
    t->device_cmd = cmd;
    t->is_volatile = is_volatile_command(tpm_cmd_get_ordinal(t->buffer));
    t->cmd = *cmd;
    t->cmd.in = t->cmd.out = t->buffer;
    store->transaction = t;
    thread_pool_submit_aio(execute, t, executed, t);
}

/*
 * A reset cannot wait for the image, because the write may be held until a
 * checkpoint.  The image catches up when the guest runs.
 */
void tpm_store_finish_sync(void)
{
    if (migration_in_checkpoint()) {
        return;
    }
    while (store->transaction && !has_response()) {
        aio_poll(qemu_get_aio_context(), true);
    }
    if (has_response()) {
        publish(true);
    }
}

/* The response of tpm-crb is in RAM, so it must precede the last RAM pass. */
static int precopy_event(NotifierWithReturn *n, void *opaque, Error **errp)
{
    const PrecopyNotifyData *data = opaque;

    if (data->reason == PRECOPY_NOTIFY_COMPLETE) {
        tpm_store_finish_sync();
    }
    return 0;
}

/* A standby without swtpm could not take over, so it must not go on. */
static gboolean swtpm_exited(QIOChannel *ioc, GIOCondition cond, void *opaque)
{
    if (runstate_check(RUN_STATE_INMIGRATE)) {
        error_report("kemari: swtpm has exited, so the guest cannot run here");
        exit(EXIT_FAILURE);
    }
    return G_SOURCE_REMOVE;
}

/* Passes the image's state, if it has one, to swtpm. */
static bool load_image(void)
{
    TPMBlobBuffers *blobs = tpm_emulator_saved_blobs(store->backend);
    int ret;

    /* Slow storage is no fault of swtpm. */
    tpm_store_set_watchdog(false);
    ret = kemari_tpm_image_read(store->conf.blk, &store->slot);
    tpm_store_set_watchdog(true);
    if (ret < 0) {
        error_report("cannot load the TPM state image: %s",
                     ret == -EILSEQ ? "it is damaged; restore it from the "
                                      "other replica or from a backup" :
                                      strerror(-ret));
        return false;
    }
    if (!store->slot) {
        return true;
    }
    blobs->permanent_flags = be32_to_cpu(store->slot->flags);
    blobs->permanent.size = be32_to_cpu(store->slot->length);
    blobs->permanent.buffer = g_memdup2(store->slot->blob,
                                        blobs->permanent.size);
    return tpm_emulator_restore_blobs(store->backend) == 0;
}

static int start_tpm(TPMBackend *tb, size_t buffersize)
{
    bool incoming = runstate_check(RUN_STATE_INMIGRATE);

    store->guest_saw_failure = false;
    if (!store->backend) {
        store->backend = tb;
        start_watchdog(tb);
        qio_channel_add_watch(tpm_emulator_channel(tb), G_IO_HUP, swtpm_exited,
                              NULL, NULL);
        if (!incoming && !load_image()) {
            return -1;
        }
    }
    if (TPM_BACKEND_GET_CLASS(tb)->startup_tpm(tb, buffersize) < 0) {
        return -1;
    }
    if (incoming) {
        return 0;
    }
    return tpm_emulator_fetch_blobs(tb, tpm_emulator_saved_blobs(tb));
}

int tpm_store_startup_tpm(TPMBackend *tb, size_t buffersize)
{
    int ret;

    tpm_store_set_watchdog(true);
    ret = start_tpm(tb, buffersize);
    tpm_store_set_watchdog(false);
    return ret;
}

/* After a takeover, the image may have the result of an unpublished command. */
static void run_state_changed(void *opaque, bool running, RunState state)
{
    TPMIf *tpmif = store->backend ? store->backend->tpmif : NULL;

    if (!running || !tpmif) {
        return;
    }
    store->slot_known = false;
    sync_image();
    if (!store->transaction && TPM_IF_GET_CLASS(tpmif)->resume_request) {
        TPM_IF_GET_CLASS(tpmif)->resume_request(tpmif);
    }
}

static void tpm_store_realize(DeviceState *dev, Error **errp)
{
    TPMStore *s = TPM_STORE(dev);

    if (store) {
        error_setg(errp, "at most one " TYPE_TPM_STORE " is permitted");
        return;
    }
    if (!s->conf.blk || blk_getlength(s->conf.blk) < KEMARI_TPM_IMAGE_SIZE) {
        error_setg(errp, "'drive' must be an image of at least 1 MiB");
        return;
    }
    if (!blkconf_apply_backend_options(&s->conf, false, false, errp)) {
        return;
    }
    blk_iostatus_enable(s->conf.blk);
    /* The BlockBackend gets its write permission in a handler of priority 0. */
    qemu_add_vm_change_state_handler_prio(run_state_changed, NULL, 1);
    s->precopy.notify = precopy_event;
    precopy_add_notifier(&s->precopy);
    store = s;
}

static const Property tpm_store_properties[] = {
    DEFINE_BLOCK_PROPERTIES(TPMStore, conf),
    DEFINE_BLOCK_ERROR_PROPERTIES(TPMStore, conf),
    /* A busy host can need many seconds to generate an RSA key. */
    DEFINE_PROP_UINT32("x-timeout", TPMStore, timeout_s, 60),
};

static void tpm_store_class_init(ObjectClass *klass, KemariClassData *data)
{
    DeviceClass *dc = DEVICE_CLASS(klass);

    /* There is no vmstate, so a guest can migrate from and to a stock QEMU. */
    dc->desc = "persistent storage of an emulated TPM";
    dc->realize = tpm_store_realize;
    dc->hotpluggable = false;
    device_class_set_props(dc, tpm_store_properties);
    set_bit(DEVICE_CATEGORY_STORAGE, dc->categories);
}

static const TypeInfo tpm_store_types[] = {
    {
        .name = TYPE_TPM_STORE,
        .parent = TYPE_DEVICE,
        .instance_size = sizeof(TPMStore),
        .class_init = tpm_store_class_init,
    },
};

DEFINE_TYPES(tpm_store_types)
