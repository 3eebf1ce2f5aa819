/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_PROC_H
#define KMR_COMMON_PROC_H

/*
 * Finds, watches and kills processes that are not kemarid's children, mainly
 * the QEMUs that libvirtd starts. A process is identified by its pid and its
 * start time (field 22 of /proc/PID/stat), so that pid reuse is harmless.
 *
 * Rule R4 needs proof that a QEMU is dead. kemarid cannot wait() for QEMU, so
 * it polls a pidfd. The pidfd becomes readable when the thread-group leader is
 * a zombie and all other threads have exited. In the kernel's do_exit(), that
 * notification follows exit_mm(), exit_files() and exit_task_work(). So:
 *
 *   - The process will never run again, in user mode or in a system call.
 *   - Its sockets and image files are closed, because QEMU forks no child that
 *     keeps them. Only its TAP devices stay open in kemarid (taps.h).
 *   - I/O that it has already submitted may still complete. The kernel waits
 *     for Linux AIO when the last user of the address space is gone, which a
 *     reader of /proc/PID can delay. It tears down io_uring asynchronously.
 *     Data in an NBD socket's send buffer still reaches the server.
 *
 * "Dead" therefore means that the process submits nothing new. Earlier writes
 * to shared storage are covered by the image lock (activation is retried), by
 * the server's end of the connection, and by `kemarictl check`, which refuses
 * io=io_uring.
 *
 * Safety rule R4 is defined in docs/design/ownership.md.
 */

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct kmr_proc {
    pid_t pid;      /* 0 for no process */
    uint64_t start; /* clock ticks since boot; never 0 for a real process */
};

/* Identifies the process `pid`, which may be a zombie. Returns 0, -ESRCH or
 * another -errno. */
int kmr_proc_read(pid_t pid, struct kmr_proc *ret_proc);

/*
 * Finds the QEMU of the domain of `vm` from RUNDIR/NAME.pid, without calling
 * libvirt. A NULL `rundir` means /run/libvirt/qemu. The command line must have
 * `-name guest=NAME` and, unless `marker` is NULL, an argument that contains
 * `marker`. Callers pass kmr_qmp_client_path() to match one instance.
 *
 * Returns 0, -ENOENT without a pid file, -ESRCH if the process is gone or does
 * not match, or another -errno.
 */
int kmr_proc_of_domain(const char *rundir, const char *vm, const char *marker,
                       struct kmr_proc *ret_proc);

/* Returns 1 if the process is alive, 0 if it is dead, or -errno. */
int kmr_proc_alive(const struct kmr_proc *proc);

/* Returns true if a signal or a debugger has stopped the process `pid`. */
bool kmr_proc_is_stopped(pid_t pid);

/* Returns a pidfd for exactly this process, -ESRCH or another -errno. The
 * caller closes the descriptor. */
int kmr_proc_open(const struct kmr_proc *proc);

/*
 * Sends SIGKILL through a pidfd, so that a reused pid is never hit. The call
 * does not block. Returns 0, -ESRCH if the process is already dead, or another
 * -errno. After 0, only kmr_proc_watch_start() proves that the process is dead.
 */
int kmr_proc_kill(const struct kmr_proc *proc);

/*
 * Returns true if all threads that the process has left sleep uninterruptibly.
 * If it was killed before, none of them returns to user mode.
 */
bool kmr_proc_hangs(const struct kmr_proc *proc);

/*
 * Shuts down the process's sockets, as its exit would, except for those of the
 * Unix domain. Returns 0 or -errno. It fails once the main thread has exited.
 */
int kmr_proc_disconnect(const struct kmr_proc *proc);

/* With this oom_score_adj, the OOM killer prefers a process to all others. */
#define KMR_PROC_OOM_FIRST 1000

/* These get and set oom_score_adj. They return 0 or -errno. */
int kmr_proc_get_oom_score(const struct kmr_proc *proc, int *ret_score);
int kmr_proc_set_oom_score(const struct kmr_proc *proc, int score);

/* Returns a field of /proc/PID/status, such as "RssAnon:", in KiB, or 0. */
long long kmr_proc_status_kib(const struct kmr_proc *proc, const char *name);

/* Returns a field of /proc/meminfo, such as "MemTotal:", in KiB, or 0. */
long long kmr_proc_meminfo_kib(const char *name);

/*
 * Returns the memory that is free or can be reclaimed, in KiB. Unlike
 * MemAvailable, that includes ZFS's ARC, which grows to half of a host or more.
 */
long long kmr_proc_available_kib(void);

/* Returns the host's memory outside the huge page pool, in KiB. */
long long kmr_proc_normal_memory_kib(void);

struct kmr_proc_watch;

/* Called once, in the loop, when the process is dead (see above). */
typedef void (*kmr_proc_watch_cb)(const struct kmr_proc *proc, void *user);

/*
 * Watches a process. The callback never comes from inside this call. Returns
 * 0, -ESRCH when it is dead already (then there is no callback), or -errno.
 * After the callback the watch is freed; `*ret_watch` is then invalid.
 */
int kmr_proc_watch_start(const struct kmr_proc *proc, kmr_proc_watch_cb cb,
                         void *user, struct kmr_proc_watch **ret_watch);

/* Frees the watch without a callback. NULL is allowed. */
void kmr_proc_watch_stop(struct kmr_proc_watch *watch);

#endif
