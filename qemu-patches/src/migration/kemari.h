/*
 * Kemari: a VM that is protected by checkpoints on another host
 *
 * Here: what the files of the engine share.  docs: qapi/kemari.json
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_H
#define MIGRATION_KEMARI_H

#include "io/channel.h"
#include "migration/qemu-file-types.h"
#include "qapi/qapi-types-kemari.h"
#include "qemu/stats64.h"
#include "qemu/uuid.h"

/* Where the releases that this is made for differ */
#if QEMU_VERSION_MAJOR == 10 && QEMU_VERSION_MINOR == 0
#define KEMARI_QEMU_10_0
#include "exec/ramblock.h"
#include "system/cpu-timers.h"
#else
#include "exec/icount.h"
#include "system/cpu-timers.h"
#include "system/ramblock.h"
#endif

/* A primary with nothing to send sends a checkpoint this often at least. */
#define KEMARI_INTERVAL_DEFAULT_MS 100
#define KEMARI_INTERVAL_MAX_MS 10000

/* Checkpoints that were sent, and are not acknowledged yet */
#define KEMARI_MAX_IN_FLIGHT 8

#define KEMARI_TIMEOUT_DEFAULT_MS 5000
#define KEMARI_TIMEOUT_MIN_MS 100
#define KEMARI_TIMEOUT_MAX_MS 600000

/* The same for one that lives, and whose main loop is busy */
#define KEMARI_BUSY_DEFAULT_MS 30000
#define KEMARI_BUSY_MAX_MS 3600000

/* Who does not answer is given up: the kernel would try for two minutes. */
#define KEMARI_CONNECT_MS 5000

/* How often is looked whether the main loop is through with a reset, say. */
#define KEMARI_TRANSITION_RETRY_US 500

/* How often the standby loads a checkpoint to see whether it can */
#define KEMARI_TRIAL_DEFAULT_MS 300000
#define KEMARI_TRIAL_MIN_MS 100

#define KEMARI_BEAT_MIN_MS 5
#define KEMARI_CLEAN_DEFAULT_MS 10000

/* Device state of a machine has some 16 KiB; more than this is garbage. */
#define KEMARI_MAX_DEVICE_STATE (256 * MiB)

/* What a machine is made of has some 100 KiB. */
#define KEMARI_MAX_MACHINE (4 * MiB)

/* Packets that wait, in a checkpoint: those beyond are lost at a takeover. */
#define KEMARI_MAX_PACKETS (4 * MiB)

/*
 * With more dirty pages than this, the guest is not frozen while they are
 * copied but runs on, and is frozen again for what it dirties meanwhile: as
 * long as that gets less, and so many times at most.  It may dirty that many
 * pages meanwhile, then it is held, see kemari-overload.c.
 */
#define KEMARI_LIVE_PAGES 512
#define KEMARI_LIVE_ROUNDS 8
#define KEMARI_FREEZE_PAGES 8192

/* What a checkpoint may have in pages, in bytes */
#define KEMARI_STAGING_DEFAULT (128 * MiB)
#define KEMARI_STAGING_MIN (64 * MiB)
#define KEMARI_STAGING_MAX (64 * GiB)

/* Samples that percentiles are of; KemariTimes says so. */
#define KEMARI_SAMPLES 1024

/* Of KemariTimes' log2: the last one has all from 2^30 us (18 minutes). */
#define KEMARI_BUCKETS 32

/*
 * One thread adds.  Whoever reads meanwhile (the standby's are not added under
 * the BQL) finds each figure whole, and some that are one sample apart.
 */
typedef struct KemariSamples {
    uint32_t us[KEMARI_SAMPLES];
    uint32_t max_us;
    Stat64 n;
    Stat64 sum_us;
    Stat64 log2[KEMARI_BUCKETS];
} KemariSamples;

/* Protected by BQL, unless a comment says otherwise. */
typedef struct KemariVM {
    KemariRole role;
    KemariState state;
    bool prepared;
    uint64_t generation;
    char *reason;
    KemariCause cause;          /* accessed atomically, without the BQL */

    /*
     * x-kemari-prepare sets these, and is refused while there is a stream.  So
     * the threads of the stream read them without a lock.
     */
    QemuUUID instance;
    QemuUUID peer;
    uint32_t timeout_ms;
    uint32_t busy_timeout_ms;
    uint32_t interval_ms;
    uint32_t min_interval_ms;
    uint32_t max_in_flight;
    uint32_t trial_ms;
    uint32_t beat_ms;
    uint32_t clean_ms;
    bool own_disks;
    QemuUUID copy;              /* of the own disks */
    bool confirm;               /* hold until x-kemari-confirm */
    KemariOverloadPolicy overload;

    /*
     * The stream's thread lowers it to the peer's, without the BQL.  Other
     * threads read it with qatomic_read_u64().
     */
    aligned_uint64_t staging;

    /* The stream's thread's own: the version that both sides speak */
    uint32_t version;

    /* The stream, while there is one: for shutting it from the monitor. */
    QIOChannel *ioc;

    /* Statistics.  A Stat64 or KemariSamples needs no BQL. */
    uint64_t reasons[KEMARI_REASON__MAX];
    uint64_t large;
    Stat64 checkpoint;
    Stat64 checkpoints;
    Stat64 pages;
    Stat64 bytes;
    Stat64 committed_ms;
    Stat64 waiting_us;          /* since when, for the peer's next byte; or 0 */
    Stat64 largest;             /* bytes of pages in one checkpoint */
    uint32_t peer_busy_ms;      /* by qatomic */
    bool overloaded;
    uint32_t throttle;          /* percent of the last second */
    KemariSamples pauses;
    KemariSamples freeze;
    KemariSamples hold;
    KemariSamples ack;
    KemariSamples apply;
    KemariSamples trial;
} KemariVM;

extern KemariVM kemari;

/* kemari.c */
void kemari_set_state(KemariRole role, KemariState state,
                      const char *reason, ...) G_GNUC_PRINTF(3, 4);
void kemari_reset_statistics(void);
void kemari_add_sample(KemariSamples *samples, int64_t us);
struct KemariCheckpoint;
void kemari_add_committed(const struct KemariCheckpoint *c);
void kemari_open_stream(QIOChannel *ioc);
void kemari_close_stream(void);
bool kemari_check_order(const char *instance, uint64_t generation,
                        Error **errp);

/* kemari-devices.c */
bool kemari_check_machine(bool own_disks, Error **errp);
bool kemari_holds_writes(BlockBackend *blk);
bool kemari_has_image(BlockBackend *blk);
void kemari_set_write_through(bool on);

/*
 * kemari-machine.c, with BQL: names and values of what the machine is made of.
 * The features that the CPU has are among them.
 */
#define KEMARI_FEATURE "cpu feature "
#define KEMARI_DISK_SIZE "size of disk "
GHashTable *kemari_describe_machine(void);
bool kemari_compare_machine(GHashTable *theirs, Error **errp);

/*
 * kemari-images.c: the primary marks the images of its disks and says how; the
 * marks are gone when the list is.
 */
#define KEMARI_IMAGE "image of "
const char *kemari_disk_name(BlockBackend *blk);
GPtrArray *kemari_list_images(void);
void kemari_mark_images(GPtrArray *images, GHashTable *machine);
bool kemari_compare_images(GPtrArray *images, GHashTable *theirs, Error **errp);

/*
 * kemari-alive.c: the primary's thread takes the channel for as long as it
 * uses it; in between, another one may send signs of life.
 */
unsigned kemari_alive_period_ms(void);
bool kemari_alive_begin(QIOChannel *ioc, Error **errp);
void kemari_alive_end(void);
void kemari_alive_due(int64_t due_us);
void kemari_alive_silence(bool silent);
void kemari_channel_take(void);
void kemari_channel_give(void);

/* kemari-disks.c: the disks have changed, and that has left no marks */
void kemari_disks_forget(void);

/* kemari-nodes.c */
void kemari_bind_nodes(void);
void kemari_unbind_nodes(void);

/* kemari-iothreads.c */
bool kemari_park_iothreads(void);
bool kemari_await_iothreads(void);
void kemari_unpark_iothreads(void);

/* kemari-primary.c; kemari_primary_run() without BQL, from its own thread */
struct MigrationState;
bool kemari_primary_start(Error **errp);
void kemari_primary_run(struct MigrationState *s);
void kemari_primary_ended(struct MigrationState *s);
void kemari_primary_confirm(void);
void kemari_primary_release(void);
void kemari_primary_handover(void);
/* Asks for a checkpoint, and returns the epoch that it will cover. */
uint64_t kemari_primary_request_commit(void);
bool kemari_primary_has_committed(uint64_t epoch);
void kemari_kick(KemariReason reason);

/* kemari-standby.c */
struct MigrationIncomingState;
bool kemari_standby_start(Error **errp);
void coroutine_fn kemari_incoming_co(struct MigrationIncomingState *mis);
void kemari_standby_refused(const char *why);
bool kemari_standby_takes_over(void);
void kemari_standby_takeover(void);

/* kemari-activate.c: @why is NULL if all of them are active. */
typedef void KemariActivated(unsigned tries, const char *why);
void kemari_activate_images(KemariActivated *done);

/*
 * kemari-channel.c: bytes to and from the peer.  The functions wait; a peer
 * that is silent for the VM's time-out is lost.
 */
bool kemari_channel_setup(QIOChannel *ioc, Error **errp);
int kemari_channel_queued(QIOChannel *ioc);
uint32_t kemari_channel_silent_ms(QIOChannel *ioc);
bool kemari_channel_await_input(QIOChannel *ioc, int64_t end_us);
int kemari_channel_fd(QIOChannel *ioc);
bool kemari_recv_iov(QIOChannel *ioc, const struct iovec *iov, unsigned niov,
                     Error **errp);
bool kemari_send_iov(QIOChannel *ioc, const struct iovec *iov, unsigned niov,
                     Error **errp);
bool kemari_recv(QIOChannel *ioc, void *buf, size_t size, Error **errp);
bool kemari_send(QIOChannel *ioc, const void *buf, size_t size, Error **errp);

/*
 * kemari-stream.c: what goes over the wire, all of it big endian
 *
 *   primary: hello, its machine, then checkpoints;
 *   standby: ready, then acknowledgements, 0 for the machine; or refused
 *
 * Instead of a checkpoint or an acknowledgement a side may say that it lives,
 * and for how long its main loop has been busy.
 *
 * Checkpoint 1 is on trial: the primary holds no output for it, so it can't be
 * taken over from.
 *
 * The functions wait as those of kemari-channel.c do.  What is received has
 * been checked: lengths, counts and offsets are within the memory of this VM.
 */
enum {
    KEMARI_CKPT_RUNNING = 1,    /* the guest was running */
    KEMARI_CKPT_FINAL = 2,      /* the last one of a handover */

    /* With own disks only, since version 9 */
    KEMARI_CKPT_LINES = 4,      /* lines follow: kemari-lines.h */
    KEMARI_CKPT_EARLY = 8,      /* no takeover: the disks are not equal yet */
    KEMARI_CKPT_COPY = 16,      /* nothing but lines: kemari-copy.c */

    /* With own disks that are in sync, since version 17: kemari-verify.h */
    KEMARI_CKPT_MISMATCHES = 32, /* their table follows the lines */
    KEMARI_CKPT_SCAN = 64,      /* a request for a scan comes last */
};

/* Page n of RAM block b */
#define KEMARI_PAGE(b, n) ((uint64_t)(b) << 48 | (n))
#define KEMARI_PAGE_BLOCK(p) ((uint64_t)(p) >> 48)
#define KEMARI_PAGE_NUMBER(p) ((uint64_t)(p) & (((uint64_t)1 << 48) - 1))

typedef struct KemariDiff KemariDiff;

typedef struct KemariCheckpoint {
    uint64_t seq;
    uint32_t flags;
    uint32_t n_pages;
    uint32_t device_len;
    uint32_t max_pages;         /* that fit */
    bool large;                 /* sender: pages were copied while it ran */
    uint64_t *table;            /* KEMARI_PAGE, big endian; the last counts */
    uint8_t *pages;             /* their contents; receiver: see @diff */
    uint8_t *device;            /* state of the devices */
    uint32_t device_alloc;      /* receiver's allocation */
    uint32_t packets_len;
    uint8_t *packets;           /* receiver: behind the state of the devices */
    KemariDiff *diff;           /* NULL: pages travel whole */
    uint64_t bytes;             /* on the wire, without head and end */
    /* sender's */
    GByteArray *held;
    uint32_t n_sent;            /* pages, so far */
    uint64_t *first;            /* per RAM block: where its slots begin */
    uint32_t *slot;             /* per page of the VM: where it may be here */
    size_t slots;
    bool full;
} KemariCheckpoint;

uint64_t kemari_total_pages(void);
void *kemari_reserve(size_t size);
void kemari_checkpoint_init(KemariCheckpoint *c);
void kemari_checkpoint_destroy(KemariCheckpoint *c);
void kemari_checkpoint_trim(KemariCheckpoint *c);
uint8_t *kemari_find_page(const KemariCheckpoint *c, uint32_t block,
                          uint64_t page);

bool kemari_send_hello(QIOChannel *ioc, Error **errp);
bool kemari_recv_hello(QEMUFile *f, Error **errp);
bool kemari_send_ready(QIOChannel *ioc, Error **errp);
void kemari_send_refusal(QIOChannel *ioc, const char *why);
bool kemari_recv_ready(QIOChannel *ioc, Error **errp);
bool kemari_send_machine(QIOChannel *ioc, GHashTable *machine, Error **errp);
GHashTable *kemari_recv_machine(QIOChannel *ioc, Error **errp);
bool kemari_send_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                            Error **errp);
bool kemari_recv_checkpoint(QIOChannel *ioc, KemariCheckpoint *c,
                            Error **errp);
bool kemari_send_ack(QIOChannel *ioc, uint64_t seq, Error **errp);
bool kemari_send_busy(QIOChannel *ioc, KemariRole sender, uint32_t ms,
                      Error **errp);
bool kemari_recv_ack(QIOChannel *ioc, uint64_t seq, Error **errp);
void kemari_apply_checkpoint(KemariCheckpoint *c);
KemariDiff *kemari_diff_for_lines(const KemariCheckpoint *c);

/* kemari-diff.c: one for each side of a stream.  @name is a KEMARI_PAGE. */
KemariDiff *kemari_diff_new(void);
void kemari_diff_free(KemariDiff *d);
bool kemari_diff_add(KemariDiff *d, uint64_t name, uint8_t *page);
struct iovec kemari_diff_take(KemariDiff *d);
bool kemari_diff_recv_in_place(QIOChannel *ioc, KemariDiff *d, uint64_t name,
                               uint8_t *spare, uint64_t *bytes, Error **errp);
const uint8_t *kemari_diff_collect(KemariDiff *d, uint64_t name,
                                   const uint8_t *spare);
bool kemari_diff_recv(QIOChannel *ioc, KemariDiff *d, uint64_t name,
                      uint8_t *page, uint64_t *bytes, Error **errp);
bool kemari_diff_end(KemariDiff *d, Error **errp);

/* kemari-overload.c; with BQL but for what the migration thread asks */
typedef enum KemariPhase {
    KEMARI_PHASE_COPYING,       /* the first copy */
    KEMARI_PHASE_IDLE,          /* no checkpoint is under way */
    KEMARI_PHASE_TAKING,
    KEMARI_PHASE_SENDING,       /* up to its acknowledgement */
    KEMARI_PHASE_DISK_COPY,     /* it waits for disks that protect nothing */
} KemariPhase;

uint64_t kemari_staging_pages(void);
void kemari_overload_state(void);
void kemari_overload_phase(KemariPhase phase, const KemariCheckpoint *c);
void kemari_overload_frozen(void);
uint64_t kemari_overload_threshold(uint64_t usual, bool exact);
bool kemari_overload_give_up(uint64_t left, Error **errp);

#endif
