/*
 * Kemari's native benchmark: the vCPUs that replay a trace
 *
 * They replace the idle threads of "-accel qtest", and behave like KVM's: they
 * run and halt without the BQL, and a kick ends either within microseconds.
 * Each takes the trace's next tick as soon as a client is ready.  It makes the
 * tick's stores, and spins for the rest of the guest's time and for each fault.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include <sys/prctl.h>
#include "exec/ram_addr.h"
#include "hw/core/cpu.h"
#include "qapi/error.h"
#include "qemu/lockable.h"
#include "qemu/main-loop.h"
#include "qemu/rcu.h"
#include "qemu/timer.h"
#include "qobject/qdict.h"
#include "system/cpus.h"
#include "./replay.h"

/* A step that took longer was preempted, and must not count as work. */
#define MAX_STEP_NS (5 * SCALE_US)

typedef struct Player {
    CPUState *cpu;
    const TraceTick *tick;      /* or NULL between two ticks */
    const TraceStore *store;    /* the next one */
    uint32_t stores_left, faults;
    int64_t work_ns, fault_ns;  /* the time that is still to be spent */
    uint64_t seed;
    int64_t guest_ns;           /* this thread's CPU time in run_guest() */
    int64_t entered_ns;         /* its CPU time when it last went there */
    bool waits_for_client;      /* protected by the lock */
} Player;

/* One x-replay-play.  The lock protects it. */
typedef struct Run {
    GMappedFile *file;
    const TraceTick *next;
    int64_t unclaimed, unfinished; /* ticks */
    int64_t fault_ns, instruction_ps, round_trip_ns;
    int64_t busy_vcpus;         /* The others stay halted. */
    int64_t ready_clients;      /* A tick with several replies may overdraw. */
    GArray *returns_ns;         /* when each delivered reply's client is back */
    unsigned returned;          /* the entries that count as ready */
    GArray *holds_ns;
    int64_t instructions, stores, faults, requests;
    int64_t began_ns, ended_ns;
    ReplayFreezes freezes;      /* the totals before the run, or its own */
} Run;

static QemuMutex lock;
static Run run;
static GSList *players;

static void wake_players(void)
{
    for (GSList *each = players; each; each = each->next) {
        Player *p = each->data;

        if (p->waits_for_client) {
            p->waits_for_client = false;
            pthread_kill(p->cpu->thread->thread, SIG_IPI);
        }
    }
}

void replay_reply_delivered(int64_t held_ns)
{
    int64_t return_ns = get_clock() + run.round_trip_ns;

    QEMU_LOCK_GUARD(&lock);
    g_array_append_val(run.holds_ns, held_ns);
    g_array_append_val(run.returns_ns, return_ns);
    wake_players();
}

void replay_check_end(void)
{
    QEMU_LOCK_GUARD(&lock);
    if (!run.ended_ns && !run.unfinished && replay_output_is_idle()) {
        run.ended_ns = get_clock();
        run.freezes.count = replay_freezes.count - run.freezes.count;
        run.freezes.ns = replay_freezes.ns - run.freezes.ns;
    }
}

static const TraceTick *next_tick(const TraceTick *tick)
{
    return (const void *)tick + tick->size;
}

/* Gives @p the next tick and returns 0, or returns how long to halt. */
static int64_t claim_tick(Player *p)
{
    int64_t now_ns = get_clock(), halt_ns = 0;

    QEMU_LOCK_GUARD(&lock);
    if (run.file && p->cpu->cpu_index >= run.busy_vcpus) {
        return NANOSECONDS_PER_SECOND - 1;
    }
    while (run.unclaimed && !halt_ns && run.returned < run.returns_ns->len) {
        halt_ns = MAX(g_array_index(run.returns_ns, int64_t, run.returned) -
                      now_ns, 0);
        run.returned += !halt_ns;
        run.ready_clients += !halt_ns;
    }
    if (!run.unclaimed || run.ready_clients <= 0) {
        p->waits_for_client = !halt_ns;
        return halt_ns ?: NANOSECONDS_PER_SECOND - 1;
    }
    p->waits_for_client = false;
    p->tick = run.next;
    p->store = trace_first_store(p->tick);
    p->stores_left = p->tick->stores;
    p->work_ns = p->tick->instructions * run.instruction_ps / 1000;
    p->faults = 0;
    run.next = next_tick(p->tick);
    run.unclaimed--;
    run.ready_clients -= p->tick->replies;
    return 0;
}

static void finish_tick(Player *p)
{
    const TraceTick *tick = g_steal_pointer(&p->tick);

    QEMU_LOCK_GUARD(&lock);
    run.instructions += tick->instructions;
    run.stores += tick->stores;
    run.requests += tick->requests;
    run.faults += p->faults;
    if (!--run.unfinished || tick->replies || tick->requests) {
        replay_output_submit(tick);
    }
}

/* This is SplitMix64, without its last round. */
static uint64_t next_random(uint64_t *seed)
{
    uint64_t x = *seed += 0x9e3779b97f4a7c15;

    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9;
    return x ^ x >> 27;
}

static void change_page(Player *p, uint64_t *page)
{
    const uint64_t *values = (const uint64_t *)(p->store + 1);
    const uint16_t *indices = (const uint16_t *)(values + p->store->words);
    uint64_t seed = p->seed;

    for (unsigned i = 0; i < p->store->words; i++) {
        page[indices[i]] ^= values[i];
    }
    for (unsigned i = 0; p->store->random && i < TRACE_PAGE_WORDS; i++) {
        page[i] = next_random(&seed);
    }
    p->seed = seed;
}

/* A store faults if the dirty log has the page as clean. */
static void make_store(Player *p)
{
    RAMBlock *ram = replay_ram();
    ram_addr_t offset = (ram_addr_t)p->store->page * TRACE_PAGE_SIZE;

    change_page(p, ramblock_ptr(ram, offset));
    /* Whoever clears the bit after our test must see the store. */
    smp_mb();
    RCU_READ_LOCK_GUARD();
    if (!cpu_physical_memory_get_dirty_flag(ram->offset + offset,
                                            DIRTY_MEMORY_MIGRATION)) {
        vcpu_dirties_page(p->cpu);
        cpu_physical_memory_set_dirty_flag(ram->offset + offset,
                                           DIRTY_MEMORY_MIGRATION);
        p->faults++;
        p->fault_ns += run.fault_ns;
    }
    p->store = trace_next_store(p->store);
    p->stores_left--;
}

static void halt(int64_t ns)
{
    sigset_t kick;

    sigemptyset(&kick);
    sigaddset(&kick, SIG_IPI);
    sigtimedwait(&kick, NULL, &(struct timespec) { .tv_nsec = ns });
}

static void run_guest(Player *p)
{
    int64_t last_ns = get_clock();

    while (!qatomic_read(&p->cpu->thread_kicked) &&
           !qatomic_read(&p->cpu->stop)) {
        int64_t *account = NULL, now_ns;

        if (!p->tick) {
            int64_t halt_ns = claim_tick(p);

            if (halt_ns) {
                halt(halt_ns);
            }
        } else if (p->fault_ns > 0) {
            account = &p->fault_ns;
        } else if (p->stores_left) {
            make_store(p);
            account = &p->work_ns;
        } else if (p->work_ns > 0) {
            account = &p->work_ns;
        } else {
            finish_tick(p);
        }
        now_ns = get_clock();
        if (account) {
            *account -= MIN(now_ns - last_ns, MAX_STEP_NS);
        }
        last_ns = now_ns;
    }
}

static int64_t cpu_time_ns(Player *p)
{
    struct timespec time;
    clockid_t clock;

    pthread_getcpuclockid(p->cpu->thread->thread, &clock);
    clock_gettime(clock, &time);
    return time.tv_sec * NANOSECONDS_PER_SECOND + time.tv_nsec;
}

/* The work that the engine gives to a vCPU does not count as the guest's. */
static void *player_thread(void *opaque)
{
    Player *p = opaque;
    CPUState *cpu = p->cpu;

    rcu_register_thread();
    prctl(PR_SET_TIMERSLACK, 1);
    bql_lock();
    qemu_thread_get_self(cpu->thread);
    cpu->thread_id = qemu_get_thread_id();
    current_cpu = cpu;
    cpu_thread_signal_created(cpu);
    for (;;) {
        if (cpu_can_run(cpu)) {
            int64_t left_ns;

            p->entered_ns = cpu_time_ns(p);
            bql_unlock();
            run_guest(p);
            left_ns = cpu_time_ns(p);
            bql_lock();
            p->guest_ns += left_ns - p->entered_ns;
            p->entered_ns = 0;
        }
        cpu->halted = 0; /* No firmware starts the other vCPUs. */
        qemu_wait_io_event(cpu);
    }
    return NULL;
}

typeof(dummy_start_vcpu_thread) __wrap_dummy_start_vcpu_thread,
    __real_dummy_start_vcpu_thread;

void __wrap_dummy_start_vcpu_thread(CPUState *cpu)
{
    g_autofree char *name = g_strdup_printf("CPU %d/replay", cpu->cpu_index);
    Player *p = g_new0(Player, 1);

    p->cpu = cpu;
    p->seed = (uint64_t)g_random_int() << 32;
    players = g_slist_prepend(players, p);
    qemu_thread_create(cpu->thread, name, player_thread, p,
                       QEMU_THREAD_JOINABLE);
}

/* Returns the CPU time of all vCPUs in the guest.  Called with the BQL held. */
static int64_t guest_time_ns(void)
{
    int64_t ns = 0;

    for (GSList *each = players; each; each = each->next) {
        Player *p = each->data;

        ns += p->guest_ns;
        ns += p->entered_ns ? cpu_time_ns(p) - p->entered_ns : 0;
    }
    return ns;
}

/*
 * x-replay-play: starts to play @count ticks of the file @path, from number
 * @first on.  The previous run must have ended.
 */
static void start_run(QDict *args, QObject **ret, Error **errp)
{
    const char *path = qdict_get_str(args, "path");
    GMappedFile *file = g_mapped_file_new(path, false, NULL);
    int64_t first = qdict_get_int(args, "first");
    int64_t count = qdict_get_int(args, "count");
    const TraceTick *tick, *start = NULL;
    size_t size;

    if (!file) {
        error_setg(errp, "cannot read %s", path);
        return;
    }
    tick = (TraceTick *)g_mapped_file_get_contents(file);
    size = g_mapped_file_get_length(file);
    /* The guest must not wait for the trace's pages. */
    madvise((void *)tick, size, MADV_POPULATE_READ);
    for (int64_t i = 0; i < first + count; i++, tick = next_tick(tick)) {
        if (size < sizeof(*tick) || size < tick->size) {
            error_setg(errp, "%s is too short", path);
            g_mapped_file_unref(file);
            return;
        }
        size -= tick->size;
        start = i == first ? tick : start;
    }
    replay_output_start(qdict_get_int(args, "clients"),
                        qdict_get_bool(args, "colo"));

    QEMU_LOCK_GUARD(&lock);
    g_clear_pointer(&run.file, g_mapped_file_unref);
    g_clear_pointer(&run.returns_ns, g_array_unref);
    g_clear_pointer(&run.holds_ns, g_array_unref);
    run = (Run) {
        .file = file,
        .next = start,
        .unclaimed = count,
        .unfinished = count,
        .fault_ns = qdict_get_int(args, "fault-ns"),
        .instruction_ps = qdict_get_int(args, "instruction-ps"),
        .round_trip_ns = qdict_get_int(args, "round-trip-ns"),
        .busy_vcpus = qdict_get_int(args, "busy-vcpus"),
        .ready_clients = qdict_get_int(args, "clients"),
        .returns_ns = g_array_new(false, false, sizeof(int64_t)),
        .holds_ns = g_array_new(false, false, sizeof(int64_t)),
        .began_ns = get_clock(),
        .freezes = replay_freezes,
    };
    wake_players();
    *ret = QOBJECT(qdict_new());
}

static int compare_ns(const void *a, const void *b)
{
    const int64_t *x = a, *y = b;

    return (*x > *y) - (*x < *y);
}

static void put_results(QDict *result)
{
    GArray *holds = run.holds_ns;

    qdict_put_int(result, "wall-ns", run.ended_ns - run.began_ns);
    qdict_put_int(result, "instructions", run.instructions);
    qdict_put_int(result, "stores", run.stores);
    qdict_put_int(result, "faults", run.faults);
    qdict_put_int(result, "requests", run.requests);
    qdict_put_int(result, "freezes", run.freezes.count);
    qdict_put_int(result, "frozen-ns", run.freezes.ns);
    qdict_put_int(result, "replies", holds->len);
    if (holds->len) {
        g_array_sort(holds, compare_ns);
        qdict_put_int(result, "hold-p50-ns",
                      g_array_index(holds, int64_t, holds->len / 2));
        qdict_put_int(result, "hold-p99-ns",
                      g_array_index(holds, int64_t, holds->len * 99ULL / 100));
    }
}

/*
 * x-replay-query: returns @guest-ns since QEMU's start, and the run's
 * @unfinished ticks.  Once the run has ended, it adds the results.
 */
static void query_run(QDict *args, QObject **ret, Error **errp)
{
    QDict *result = qdict_new();

    qdict_put_int(result, "guest-ns", guest_time_ns());
    QEMU_LOCK_GUARD(&lock);
    qdict_put_int(result, "unfinished", run.unfinished);
    if (run.ended_ns) {
        put_results(result);
    }
    *ret = QOBJECT(result);
}

static void init_player(void)
{
    qemu_mutex_init(&lock);
    replay_add_command("x-replay-play", start_run);
    replay_add_command("x-replay-query", query_run);
}

type_init(init_player);
