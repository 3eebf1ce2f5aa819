/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_CHILD_H
#define KMR_COMMON_CHILD_H

/*
 * Runs programs that may hang, such as Pacemaker's tools, from the event loop.
 * Each child has a timeout, a process group of its own (killed as a whole), and
 * a limit on its output.
 *
 * The process must not ignore SIGCHLD, and no other code may wait() for
 * children that it did not start.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KMR_CHILD_MAX 64                  /* concurrent children */
#define KMR_CHILD_NICE 5                  /* nice value of each child */
#define KMR_CHILD_OUTPUT_MAX (1u << 20)   /* the usual out_max */
#define KMR_CHILD_DEADLINE_MAX_MS 600000u /* for kemarid's children */
#define KMR_CHILD_JOB_MAX_MS 86400000u    /* for the jobs of a command */

struct kmr_child;

struct kmr_child_spec {
    const char *const *argv; /* NULL-terminated; argv[0] is looked up in PATH */
    const char *const *env;  /* extra name, value, ..., NULL; may be NULL */
    const char *input;       /* text for stdin; may be NULL */
    const int *input_fd;     /* stdin instead of that text; may be NULL */
    uint32_t timeout_ms;     /* 1 .. KMR_CHILD_JOB_MAX_MS */
    size_t out_max;          /* bytes kept of stdout and of stderr, each;
                              * the rest is read and dropped */
};

enum kmr_child_end {
    KMR_CHILD_EXITED,   /* code: exit status */
    KMR_CHILD_SIGNALED, /* code: signal */
    KMR_CHILD_TIMEOUT,  /* killed by us at the deadline; code 0 */
};

struct kmr_child_result {
    enum kmr_child_end end;
    int code;
    const char *out; /* stdout, NUL-terminated, valid during the callback */
    size_t out_len;
    const char *err; /* stderr, likewise, without trailing whitespace */
    bool truncated;  /* some output was dropped */
    uint32_t took_ms;
};

typedef void (*kmr_child_cb)(const struct kmr_child_result *result, void *user);

/*
 * Starts a child. The callback comes exactly once, later, from the loop, and
 * then the child is freed. Everything in `spec` is copied. Returns 0, -EAGAIN
 * (KMR_CHILD_MAX reached), -ENOENT (no such program) or another -errno; then
 * there is no callback. `ret_child` may be NULL.
 */
int kmr_child_start(const struct kmr_child_spec *spec, kmr_child_cb cb,
                    void *user, struct kmr_child **ret_child);

/* Like kmr_child_start(), but returns after the callback. This is for programs
 * that run no event loop of their own. */
int kmr_child_run(const struct kmr_child_spec *spec, kmr_child_cb cb,
                  void *user);

/* Kills the child's process group and suppresses the callback. The loop still
 * reaps the child. NULL is allowed. */
void kmr_child_cancel(struct kmr_child *child);

/* Kills the child's process group. The callback comes when it has exited. */
void kmr_child_kill(struct kmr_child *child);

/* Returns how much the child has read, or 0 if the kernel does not count it. */
uint64_t kmr_child_read_bytes(const struct kmr_child *child);

/* Returns true if `pid` is the child, or in its process group. */
bool kmr_child_is(const struct kmr_child *child, int pid);

/* Returns the number of children that have not been reaped. */
unsigned kmr_child_count(void);

#endif
