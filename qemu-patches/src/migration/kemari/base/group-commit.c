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
#include "group-commit.h"

/*
 * Clients are concurrent if SIBLINGS other connections send between two packets
 * of one, within CONCURRENT_US.  Connections that follow each other are not.
 */
#define SIBLINGS 3
#define CONCURRENT_US 100000
#define MAX_FLOWS 64

/* The guest may run this many times as long as the capture has taken. */
#define COST_FACTOR 16
#define MAX_WAIT_US 15000

/* vCPUs are saturated if together they idle for less than 1/4 of the time. */
#define IDLE_PART 4

typedef struct KemariFlow {
    uint32_t ports;
    int64_t sent_us;
} KemariFlow;

static KemariFlow flows[MAX_FLOWS]; /* the newest first; protected by the BQL */
static Stat64 concurrent_us;        /* when clients were last concurrent */

/* Private to the stream thread */
static int64_t deadline_us, sampled_us, vcpus_us;

int64_t kemari_vcpus_time_us(void)
{
    int64_t us = 0;
    CPUState *cpu;

    RCU_READ_LOCK_GUARD();
    CPU_FOREACH(cpu) {
        struct timespec time;
        clockid_t clock;

        if (!cpu->created ||
            pthread_getcpuclockid(cpu->thread->thread, &clock) ||
            clock_gettime(clock, &time)) {
            return -1;
        }
        us += time.tv_sec * G_USEC_PER_SEC + time.tv_nsec / SCALE_US;
    }
    return us;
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

void kemari_group_commit_begin(int64_t cost_us)
{
    deadline_us = sampled_us = g_get_monotonic_time();
    if (sampled_us < stat64_get(&concurrent_us) + CONCURRENT_US) {
        deadline_us += MIN(COST_FACTOR * cost_us, MAX_WAIT_US);
        vcpus_us = kemari_vcpus_time_us();
    }
}

bool kemari_group_commit_should_wait(void)
{
    int64_t now_us = g_get_monotonic_time();
    int64_t passed_us = now_us - sampled_us, before_us = vcpus_us;

    if (now_us >= deadline_us) {
        return false;
    }
    sampled_us = now_us;
    vcpus_us = kemari_vcpus_time_us();
    return current_machine->smp.cpus * passed_us - (vcpus_us - before_us) <
           passed_us / IDLE_PART;
}
