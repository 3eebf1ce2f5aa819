/*
 * Jobs for sleeping vCPU threads
 *
 * run_on_cpu() needs the BQL in the vCPU's thread.  A checkpoint keeps the BQL,
 * but the vCPUs' cores are idle meanwhile, and only a vCPU's own thread can
 * read its registers cheaply.  So an idle thread sleeps outside of the BQL, and
 * can run a job there.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef SYSTEM_CPU_SLEEP_H
#define SYSTEM_CPU_SLEEP_H

/* A job must not take the BQL.  The thread that has started it holds that. */
typedef void CPUJobFunc(CPUState *cpu, void *opaque);

/**
 * cpu_sleep:
 *
 * Drop the BQL, and run jobs until cpu_wake() was called.  The caller has
 * cleared @cpu->woken, and has then found @cpu idle.
 */
void cpu_sleep(CPUState *cpu);

/**
 * cpu_wake:
 *
 * End the present or the next cpu_sleep() of @cpu.  Called in any thread.
 */
void cpu_wake(CPUState *cpu);

/**
 * cpu_job_start:
 *
 * Call @func in up to @max threads that sleep and have no queued work.  Returns
 * their number.  The caller holds the BQL until cpu_job_finish() has returned.
 */
unsigned cpu_job_start(CPUJobFunc *func, void *opaque, unsigned max);

/**
 * cpu_job_finish:
 *
 * Wait for the job.  With @cancel, threads that have not begun it skip it.
 */
void cpu_job_finish(bool cancel);

#endif
