/*
 * Kemari: one checkpoint for the replies to several clients
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "hw/boards.h"
#include "hw/core/cpu.h"
#include "net/eth.h"
#include "qemu/rcu.h"
#include "qemu/stats64.h"
#include "qemu/timer.h"
#include "system/tcg.h"
#include "group-commit.h"

/*
 * Clients are concurrent if SIBLINGS other connections send between two packets
 * of one, within CONCURRENT_US.  Connections that follow each other are not.
 */
#define SIBLINGS 3
#define CONCURRENT_US 100000
#define MAX_FLOWS 64

/*
 * A busy guest runs BUSY_FACTOR times as long as it was frozen, multiplied by
 * the ratio of its busiest vCPU's busy time to its idle time.  That is at least
 * as long as the freeze, and at most one of the other two factors.  Idle vCPUs
 * do not count, because they cannot relieve a server's one hot thread.
 */
#define BUSY_FACTOR 3
#define CONCURRENT_FACTOR 16
#define LONE_FACTOR 2
#define MAX_WAIT_US 15000

/* The vCPUs are sampled this often, depending on the length of the freeze. */
#define MIN_STEP_US 50
#define MAX_STEP_US 1000

typedef struct KemariFlow {
    uint32_t ports;
    int64_t sent_us;
} KemariFlow;

/* For how long the vCPUs were busy between two samples */
typedef struct KemariLoad {
    int64_t all_us, busiest_us;
} KemariLoad;

static KemariFlow flows[MAX_FLOWS]; /* the newest first; protected by the BQL */
static Stat64 concurrent_us;        /* when clients were last concurrent */

/* Private to the stream thread */
static int64_t freeze_us, thawed_us, deadline_us, sampled_us;
static int64_t *vcpu_us;            /* the CPU times at the last sample */

/* Returns the CPU time of a vCPU's thread, or -1. */
static int64_t vcpu_time_us(CPUState *cpu)
{
    struct timespec time;
    clockid_t clock;

    if (!cpu->created || pthread_getcpuclockid(cpu->thread->thread, &clock) ||
        clock_gettime(clock, &time)) {
        return -1;
    }
    return time.tv_sec * G_USEC_PER_SEC + time.tv_nsec / SCALE_US;
}

int64_t kemari_vcpus_time_us(void)
{
    int64_t us = 0;
    CPUState *cpu;

    RCU_READ_LOCK_GUARD();
    CPU_FOREACH(cpu) {
        int64_t own_us = vcpu_time_us(cpu);

        if (own_us < 0) {
            return -1;
        }
        us += own_us;
    }
    return us;
}

/*
 * Returns how long @cpu was busy in the last @passed_us.  CPU time misses a
 * thread that waits for a core or a lock, but KVM offers nothing better.
 */
static int64_t sample_vcpu(CPUState *cpu, int64_t passed_us)
{
    int64_t before_us = vcpu_us[cpu->cpu_index];

    if (tcg_enabled()) {
        return qatomic_read(&cpu->halted) ? 0 : passed_us;
    }
    vcpu_us[cpu->cpu_index] = vcpu_time_us(cpu);
    return CLAMP(vcpu_us[cpu->cpu_index] - before_us, 0, passed_us);
}

static KemariLoad sample_vcpus(int64_t passed_us)
{
    KemariLoad load = {};
    CPUState *cpu;

    if (!vcpu_us) {
        vcpu_us = g_new0(int64_t, current_machine->smp.max_cpus);
    }
    RCU_READ_LOCK_GUARD();
    CPU_FOREACH(cpu) {
        int64_t busy_us = sample_vcpu(cpu, passed_us);

        load.all_us += busy_us;
        load.busiest_us = MAX(load.busiest_us, busy_us);
    }
    return load;
}

void kemari_group_commit_note_packet(const struct iovec *iov, int iovcnt,
                                     size_t offset)
{
    size_t l3_offset, l4_offset, l5_offset;
    eth_ip4_hdr_info ip4;
    eth_ip6_hdr_info ip6;
    eth_l4_hdr_info l4;
    bool has_ip4, has_ip6;
    KemariFlow flow;
    unsigned n = 0;

    eth_get_protocols(iov, iovcnt, offset, &has_ip4, &has_ip6, &l3_offset,
                      &l4_offset, &l5_offset, &ip6, &ip4, &l4);
    if (l4.proto != ETH_L4_HDR_PROTO_TCP || !l4.has_tcp_data) {
        return;
    }
    flow.ports = (uint32_t)l4.hdr.tcp.th_sport << 16 | l4.hdr.tcp.th_dport;
    flow.sent_us = g_get_monotonic_time();
    while (n < MAX_FLOWS - 1 && flows[n].ports != flow.ports) {
        n++;
    }
    if (n >= SIBLINGS && flows[n].ports == flow.ports &&
        flow.sent_us < flows[SIBLINGS - 1].sent_us + CONCURRENT_US) {
        stat64_set(&concurrent_us, flow.sent_us);
    }
    memmove(flows + 1, flows, n * sizeof(flow));
    flows[0] = flow;
}

void kemari_group_commit_begin(int64_t us)
{
    int64_t now_us = g_get_monotonic_time();
    bool concurrent = now_us < stat64_get(&concurrent_us) + CONCURRENT_US;
    int64_t run_us = us * (concurrent ? CONCURRENT_FACTOR : LONE_FACTOR);

    freeze_us = us;
    thawed_us = sampled_us = now_us;
    deadline_us = now_us + MAX(MIN(run_us, MAX_WAIT_US), us);
    sample_vcpus(0);
}

int64_t kemari_group_commit_freeze_us(void)
{
    return freeze_us;
}

int64_t kemari_group_commit_delay_us(void)
{
    int64_t now_us = g_get_monotonic_time(), passed_us = now_us - sampled_us;
    int64_t step_us = CLAMP(freeze_us / 4, MIN_STEP_US, MAX_STEP_US);
    int64_t end_us = deadline_us;

    if (now_us >= end_us) {
        return 0;
    }
    /* A shorter sample would not show whether the vCPUs have resumed. */
    if (passed_us >= step_us / 2) {
        KemariLoad load = sample_vcpus(passed_us);
        int64_t idle_us = MAX(passed_us - load.busiest_us, 1);

        sampled_us = now_us;
        if (load.all_us < passed_us / 2) {
            return 0; /* The guest has nothing else to do. */
        }
        end_us = MIN(end_us, thawed_us +
                     MAX(freeze_us * BUSY_FACTOR * load.busiest_us / idle_us,
                         freeze_us));
    }
    return CLAMP(end_us - now_us, 0, step_us);
}
