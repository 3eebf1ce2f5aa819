/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds, watches and kills processes that are not our children. */
#include "common/proc.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/file.h"
#include "common/loop.h"
#include "common/vm_id.h"

#define RUN_DIR "/run/libvirt/qemu"
#define CMDLINE_MAX 65536

struct kmr_proc_watch {
    struct kmr_proc proc;
    struct kmr_watch pidfd;
    kmr_proc_watch_cb cb;
    void *user;
};

static int sys_pidfd_open(pid_t pid)
{
    int fd = (int)syscall(SYS_pidfd_open, pid, 0u);

    return fd < 0 ? -errno : fd;
}

/* Reads the state and the start time from /proc/PID/stat. Returns 0, -ESRCH or
 * another -errno. */
static int read_stat(pid_t pid, char *ret_state, uint64_t *ret_start)
{
    char buf[1024], state;
    unsigned long long start;
    const char *p;
    ssize_t n;

    if (pid <= 0) {
        return -ESRCH;
    }
    n = kmr_file_read(buf, sizeof(buf), "/proc/%d/stat", (int)pid);
    if (n < 0) {
        return n == -ENOENT ? -ESRCH : (int)n;
    }
    p = strrchr(buf, ')'); /* The command name may contain any character. */
    /* The state is field 3 and the start time is field 22; see proc(5). */
    if (!p || sscanf(p + 1,
                     " %c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %*u %*u"
                     " %*d %*d %*d %*d %*d %*d %llu",
                     &state, &start) != 2) {
        return -EBADMSG;
    }
    *ret_state = state;
    *ret_start = start;
    return 0;
}

int kmr_proc_read(pid_t pid, struct kmr_proc *ret_proc)
{
    uint64_t start;
    char state;
    int err = read_stat(pid, &state, &start);

    if (err < 0) {
        return err;
    }
    ret_proc->pid = pid;
    ret_proc->start = start;
    return 0;
}

int kmr_proc_alive(const struct kmr_proc *proc)
{
    uint64_t start;
    char state;
    int err = read_stat(proc->pid, &state, &start);

    if (err == -ESRCH) {
        return 0;
    }
    if (err < 0) {
        return err;
    }
    if (start != proc->start) {
        return 0;
    }
    if (state != 'Z' && state != 'X') {
        return 1;
    }
    /* A zombie leader can still have running threads, so ask the pidfd. */
    int fd = sys_pidfd_open(proc->pid);

    if (fd < 0) {
        return fd == -ESRCH ? 0 : fd;
    }
    struct pollfd pfd = { .fd = fd, .events = POLLIN };
    int n = poll(&pfd, 1, 0);

    close(fd);
    return n == 0;
}

bool kmr_proc_is_stopped(pid_t pid)
{
    uint64_t start;
    char state;

    return read_stat(pid, &state, &start) == 0 &&
           (state == 'T' || state == 't');
}

bool kmr_proc_hangs(const struct kmr_proc *proc)
{
    g_auto(GStrv) threads = kmr_file_list("/proc/%d/task", (int)proc->pid);
    bool hangs = false;

    for (char **thread = threads; *thread; thread++) {
        uint64_t start;
        char state;

        if (read_stat(atoi(*thread), &state, &start) != 0 ||
            (state != 'D' && state != 'Z')) {
            return false;
        }
        hangs |= state == 'D';
    }
    return hangs && kmr_proc_alive(proc) == 1;
}

static int shut_down_socket(int pidfd, int number)
{
    int fd = (int)syscall(SYS_pidfd_getfd, pidfd, number, 0u);
    socklen_t size = sizeof(int);
    int domain, err = 0;

    if (fd < 0) {
        return -errno;
    }
    if (getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &size) < 0 ||
        (domain != AF_UNIX && shutdown(fd, SHUT_RDWR) < 0 &&
         errno != ENOTCONN && errno != EOPNOTSUPP)) {
        err = -errno;
    }
    close(fd);
    return err;
}

int kmr_proc_disconnect(const struct kmr_proc *proc)
{
    int pidfd = kmr_proc_open(proc);
    g_auto(GStrv) fds = kmr_file_list("/proc/%d/fd", (int)proc->pid);
    int err = fds[0] ? 0 : -EBADF;

    if (pidfd < 0) {
        return pidfd;
    }
    for (char **fd = fds; *fd && err == 0; fd++) {
        g_autofree char *path =
            g_strdup_printf("/proc/%d/fd/%s", (int)proc->pid, *fd);
        g_autofree char *target = g_file_read_link(path, NULL);

        /* Closing the duplicate of a file could wait for its file system. */
        if (!target) {
            err = -EBADF;
        } else if (g_str_has_prefix(target, "socket:")) {
            err = shut_down_socket(pidfd, atoi(*fd));
        }
    }
    close(pidfd);
    return err;
}

/* Checks for `-name guest=NAME`, and for an argument that contains `marker`. */
static bool cmdline_matches(const char *args, size_t len, const char *name,
                            const char *marker)
{
    bool name_ok = false, marker_ok = !marker;
    const char *prev = "";
    g_autoptr(GString) want = g_string_new("guest=");

    g_string_append(want, name);
    g_string_replace(want, ",", ",,", 0); /* QEMU's escape */
    for (const char *p = args; p < args + len; p += strlen(p) + 1) {
        if (strcmp(prev, "-name") == 0 && g_str_has_prefix(p, want->str) &&
            (p[want->len] == '\0' || p[want->len] == ',')) {
            name_ok = true;
        }
        marker_ok = marker_ok || strstr(p, marker);
        prev = p;
    }
    return name_ok && marker_ok;
}

/* libvirt escapes the name of a PID file as in XML, and of no other file. */
static char *pid_file_name(const char *name)
{
    static const char *const entities[][2] = {
        { "&", "&amp;" },   { "<", "&lt;" },   { ">", "&gt;" },
        { "\"", "&quot;" }, { "'", "&apos;" },
    };
    GString *file = g_string_new(name);

    for (size_t i = 0; i < G_N_ELEMENTS(entities); i++) {
        g_string_replace(file, entities[i][0], entities[i][1], 0);
    }
    return g_string_free(g_string_append(file, ".pid"), FALSE);
}

int kmr_proc_of_domain(const char *rundir, const char *vm, const char *marker,
                       struct kmr_proc *ret_proc)
{
    g_autofree char *name = kmr_vm_id_name(vm), *file = pid_file_name(name);
    char buf[CMDLINE_MAX], *end;
    struct kmr_proc proc;
    ssize_t n;
    long pid;
    int err;

    if (!kmr_vm_id_is_domain_name(name)) {
        return -EINVAL;
    }
    n = kmr_file_read(buf, sizeof(buf), "%s/%s", rundir ? rundir : RUN_DIR,
                      file);
    if (n < 0) {
        return (int)n;
    }
    errno = 0;
    pid = strtol(buf, &end, 10);
    if (errno || end == buf || (*end && *end != '\n') || pid <= 1 ||
        pid > INT32_MAX) {
        return -EBADMSG;
    }
    /* Read the start time first. If the pid is reused afterwards, the start
     * time no longer matches, and every later use fails safely. */
    err = kmr_proc_read((pid_t)pid, &proc);
    if (err < 0) {
        return err;
    }
    n = kmr_file_read(buf, sizeof(buf), "/proc/%ld/cmdline", pid);
    if (n < 0 && n != -ENOENT) {
        return (int)n;
    }
    if (n < 0 || !cmdline_matches(buf, (size_t)n, name, marker)) {
        return -ESRCH;
    }
    *ret_proc = proc;
    return 0;
}

int kmr_proc_open(const struct kmr_proc *proc)
{
    struct kmr_proc now;
    int fd, err;

    if (proc->pid <= 1 || proc->start == 0) {
        return -EINVAL;
    }
    /* Comparing the start time after the open rules out pid reuse. */
    fd = sys_pidfd_open(proc->pid);
    if (fd < 0) {
        return fd == -EINVAL ? -ESRCH : fd;
    }
    err = kmr_proc_read(proc->pid, &now);
    if (err == 0 && now.start != proc->start) {
        err = -ESRCH;
    }
    if (err < 0) {
        close(fd);
        return err;
    }
    return fd;
}

int kmr_proc_kill(const struct kmr_proc *proc)
{
    int fd = kmr_proc_open(proc);
    int err = 0;

    if (fd < 0) {
        return fd;
    }
    if (syscall(SYS_pidfd_send_signal, fd, SIGKILL, NULL, 0u) < 0) {
        err = -errno;
    }
    close(fd);
    return err;
}

static void on_process_exit(void *data)
{
    struct kmr_proc_watch watch = *(struct kmr_proc_watch *)data;

    kmr_proc_watch_stop(data);
    watch.cb(&watch.proc, watch.user);
}

int kmr_proc_watch_start(const struct kmr_proc *proc, kmr_proc_watch_cb cb,
                         void *user, struct kmr_proc_watch **ret_watch)
{
    struct kmr_proc_watch watch = { .proc = *proc, .cb = cb, .user = user };
    int fd = kmr_proc_open(proc);

    if (fd < 0) {
        return fd;
    }
    *ret_watch = g_memdup2(&watch, sizeof(watch));
    kmr_watch_once(&(*ret_watch)->pidfd, fd, on_process_exit, *ret_watch);
    return 0;
}

void kmr_proc_watch_stop(struct kmr_proc_watch *watch)
{
    if (watch) {
        kmr_watch_stop(&watch->pidfd);
        close(watch->pidfd.fd);
        g_free(watch);
    }
}

int kmr_proc_get_oom_score(const struct kmr_proc *proc, int *ret_score)
{
    char text[16];
    ssize_t n = kmr_file_read(text, sizeof(text), "/proc/%d/oom_score_adj",
                              (int)proc->pid);

    if (n < 0) {
        return (int)n;
    }
    *ret_score = atoi(text);
    return 0;
}

int kmr_proc_set_oom_score(const struct kmr_proc *proc, int score)
{
    g_autofree char *path =
        g_strdup_printf("/proc/%d/oom_score_adj", (int)proc->pid);
    int fd = open(path, O_WRONLY | O_CLOEXEC), err = 0;

    if (fd < 0) {
        return -errno;
    }
    /* The open file is tied to its process, so this rules out pid reuse. */
    if (kmr_proc_alive(proc) != 1) {
        err = -ESRCH;
    } else if (dprintf(fd, "%d", score) < 0) {
        err = -errno;
    }
    close(fd);
    return err;
}

static long long field_kib(const char *text, const char *name)
{
    const char *line = strstr(text, name);

    return line ? atoll(line + strlen(name)) : 0;
}

long long kmr_proc_status_kib(const struct kmr_proc *proc, const char *name)
{
    char text[4096];

    kmr_file_read(text, sizeof(text), "/proc/%d/status", (int)proc->pid);
    return field_kib(text, name);
}

long long kmr_proc_meminfo_kib(const char *name)
{
    char text[4096];

    kmr_file_read(text, sizeof(text), "/proc/meminfo");
    return field_kib(text, name);
}

/* Returns a value of ZFS's statistics, whose lines are "NAME TYPE VALUE". */
static long long arc_kib(const char *text, const char *name)
{
    const char *line = strstr(text, name);
    char *value;

    if (!line) {
        return 0;
    }
    strtol(line + strlen(name), &value, 10);
    return strtoll(value, nullptr, 10) / 1024;
}

long long kmr_proc_available_kib(void)
{
    char text[16384];

    kmr_file_read(text, sizeof(text), "/proc/spl/kstat/zfs/arcstats");
    return kmr_proc_meminfo_kib("MemAvailable:") +
           MAX(arc_kib(text, "\nsize ") - arc_kib(text, "\nc_min "), 0);
}

long long kmr_proc_normal_memory_kib(void)
{
    return kmr_proc_meminfo_kib("MemTotal:") - kmr_proc_meminfo_kib("Hugetlb:");
}
