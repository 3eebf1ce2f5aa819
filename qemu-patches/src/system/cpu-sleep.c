/*
 * Jobs for sleeping vCPU threads
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "hw/core/cpu.h"
#include "qemu/main-loop.h"
#include "system/cpu-sleep.h"
#include "system/cpus.h"

/* The values of CPUState.sleep_state */
enum { AWAKE, ASLEEP, ASSIGNED, WORKING };

static struct {
    CPUJobFunc *func;
    void *opaque;
    unsigned threads;           /* those that have not finished; atomic */
    QemuEvent done;
} job;

static void __attribute__((constructor)) cpu_job_init(void)
{
    qemu_event_init(&job.done, false);
}

static bool change_state(CPUState *cpu, int from, int to)
{
    return qatomic_cmpxchg(&cpu->sleep_state, from, to) == from;
}

static void leave_job(void)
{
    if (qatomic_fetch_dec(&job.threads) == 1) {
        qemu_event_set(&job.done);
    }
}

void cpu_sleep(CPUState *cpu)
{
    qatomic_set(&cpu->sleep_state, ASLEEP);
    bql_unlock();
    for (;;) {
        qemu_event_reset(&cpu->wakeup);
        if (change_state(cpu, ASSIGNED, WORKING)) {
            job.func(cpu, job.opaque);
            qatomic_store_release(&cpu->sleep_state, ASLEEP);
            leave_job();
        } else if (qatomic_read(&cpu->woken) &&
                   change_state(cpu, ASLEEP, AWAKE)) {
            break;
        } else {
            qemu_event_wait(&cpu->wakeup);
        }
    }
    bql_lock();
}

void cpu_wake(CPUState *cpu)
{
    qatomic_set(&cpu->woken, true);
    qemu_event_set(&cpu->wakeup);
}

unsigned cpu_job_start(CPUJobFunc *func, void *opaque, unsigned max)
{
    unsigned n = 0;
    CPUState *cpu;

    g_assert(bql_locked() && !qatomic_read(&job.threads));
    job.func = func;
    job.opaque = opaque;
    CPU_FOREACH(cpu) {
        if (n == max) {
            break;
        }
        qatomic_inc(&job.threads);
        /* A job must not overtake work, such as a write of the registers. */
        if (cpu_work_list_empty(cpu) && change_state(cpu, ASLEEP, ASSIGNED)) {
            qemu_event_set(&cpu->wakeup);
            n++;
        } else {
            leave_job();
        }
    }
    return n;
}

void cpu_job_finish(bool cancel)
{
    CPUState *cpu;

    CPU_FOREACH(cpu) {
        if (cancel && change_state(cpu, ASSIGNED, ASLEEP)) {
            leave_job();
        }
    }
    for (;;) {
        qemu_event_reset(&job.done);
        if (!qatomic_load_acquire(&job.threads)) {
            return;
        }
        qemu_event_wait(&job.done);
    }
}
