/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inspects a disk image in a child process that has no privileges. */
#include "storage/image.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <glib.h>

#include "common/safepath.h"

#define QEMU_HOME "/var/lib/libvirt/qemu" /* libvirtd gives it to QEMU. */

#define READ_MS 10000u
#define HEADER_CACHE_BYTES (2 << 20) /* the largest unit of the page cache */
#define NOBODY 65534
/* QEMU locks byte 100 + n for its permission n, and writing is number 1. */
#define QEMU_WRITE_LOCK 101

/* The child sends one report after the header, and one after the search. */
struct report {
    int err;
    bool searched, has_data;
    struct kmr_qcow2 header;
};

/* ---- The unprivileged child ---- */

/* Returns 1 if the range has a nonzero byte, 0 if it has none, or -errno. */
static int find_nonzero(int fd, uint64_t offset, uint64_t bytes)
{
    static uint8_t block[256 * 1024];
    uint64_t end = offset + bytes;

    while (offset < end) {
        off_t data = lseek(fd, (off_t)offset, SEEK_DATA);
        ssize_t got;

        /* Stop if the rest of the file (ENXIO) or of the range is a hole. */
        if (data < 0 ? errno == ENXIO : (uint64_t)data >= end) {
            return 0;
        }
        /* A block device can't tell where its holes are. */
        offset = data < 0 ? offset : (uint64_t)data;
        got = pread(fd, block, MIN(sizeof(block), end - offset), (off_t)offset);
        if (got <= 0) {
            return got < 0 ? -errno : 0;
        }
        /* A block is zero if its first byte is, and each equals the next. */
        if (block[0] != 0 || memcmp(block, block + 1, (size_t)got - 1) != 0) {
            return 1;
        }
        offset += (uint64_t)got;
    }
    return 0;
}

/* The limits leave the child no way to open a file or socket, or to fork. */
static int drop_privileges(void)
{
    const struct rlimit none = { 0, 0 };

    if (geteuid() == 0 &&
        (setgroups(0, NULL) < 0 || setgid(NOBODY) < 0 || setuid(NOBODY) < 0)) {
        return -errno;
    }
    if (prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) < 0 ||
        prctl(PR_SET_DUMPABLE, 0L) < 0 ||
        prctl(PR_SET_PDEATHSIG, (long)SIGKILL) < 0 ||
        setrlimit(RLIMIT_NOFILE, &none) < 0 ||
        setrlimit(RLIMIT_NPROC, &none) < 0) {
        return -errno;
    }
    return 0;
}

static bool send_report(const struct report *report)
{
    return write(STDOUT_FILENO, report, sizeof(*report)) == sizeof(*report);
}

/* The image is on standard input, and the reports go to standard output. */
static void run_child(bool qcow2, bool scan)
{
    struct report report;
    int found;

    memset(&report, 0, sizeof(report));
    closefrom(STDERR_FILENO);
    report.err = drop_privileges();
    if (!report.err && qcow2) {
        report.err = kmr_qcow2_read(STDIN_FILENO, &report.header);
    }
    if (!send_report(&report) || report.err || !scan) {
        return;
    }
    found = qcow2
                ? kmr_qcow2_has_data(STDIN_FILENO, &report.header, find_nonzero)
                : find_nonzero(STDIN_FILENO, 0, INT64_MAX);
    report.err = MIN(found, 0);
    report.searched = true;
    report.has_data = found > 0;
    send_report(&report);
}

/* ---- The parent ---- */

static int receive_report(int fd, uint32_t timeout_ms, struct report *ret)
{
    struct pollfd polled = { .fd = fd, .events = POLLIN };

    if (TEMP_FAILURE_RETRY(poll(&polled, 1, (int)timeout_ms)) <= 0) {
        return -ETIMEDOUT;
    }
    return read(fd, ret, sizeof(*ret)) == sizeof(*ret) ? ret->err : -EIO;
}

/* Returns false if a read from dead storage outlasts the signal. */
static bool kill_child(pid_t pid, uint32_t timeout_ms)
{
    struct pollfd end = { .fd = (int)syscall(SYS_pidfd_open, pid, 0u),
                          .events = POLLIN };

    kill(pid, SIGKILL);
    TEMP_FAILURE_RETRY(poll(&end, 1, (int)timeout_ms));
    if (end.fd >= 0) {
        close(end.fd);
    }
    return waitpid(pid, NULL, end.revents ? 0 : WNOHANG) != 0;
}

/* Forks the child, closes `fd`, and collects the reports. A search that is only
 * slow is not an error: `searched` stays false. */
static int inspect_in_child(int fd, bool qcow2, uint32_t scan_ms,
                            struct report *ret)
{
    int ends[2], err;
    pid_t pid;

    if (pipe2(ends, O_CLOEXEC) < 0) {
        err = -errno;
        close(fd);
        return err;
    }
    pid = fork();
    if (pid == 0) {
        if (dup2(fd, STDIN_FILENO) >= 0 && dup2(ends[1], STDOUT_FILENO) >= 0) {
            run_child(qcow2, scan_ms > 0);
        }
        _exit(0);
    }
    err = pid < 0 ? -errno : 0;
    /* The last close of a block device waits for its reads. */
    close(fd);
    close(ends[1]);
    err = err ? err : receive_report(ends[0], READ_MS, ret);
    if (!err && scan_ms > 0) {
        err = receive_report(ends[0], scan_ms, ret);
        err = err == -ETIMEDOUT && !ret->searched ? 0 : err;
    }
    close(ends[0]);
    if (pid > 0 && !kill_child(pid, err == -ETIMEDOUT ? 0 : READ_MS)) {
        return -ETIMEDOUT;
    }
    return err;
}

/* Gets the sizes and the lock state, without reading the image's content. */
static int stat_image(int fd, struct kmr_image *image)
{
    struct flock lock = { .l_type = F_WRLCK,
                          .l_start = QEMU_WRITE_LOCK,
                          .l_len = 1 };
    off_t size = lseek(fd, 0, SEEK_END);
    struct stat status;

    if (size < 0 || fstat(fd, &status) < 0) {
        return -errno;
    }
    if (!S_ISREG(status.st_mode) && !S_ISBLK(status.st_mode)) {
        return -ENOTBLK;
    }
    /* Another node may have changed the header of a shared device. */
    if (S_ISBLK(status.st_mode)) {
        posix_fadvise(fd, 0, HEADER_CACHE_BYTES, POSIX_FADV_DONTNEED);
    }
    image->virtual_bytes = (uint64_t)size;
    image->allocated_bytes =
        (uint64_t)(S_ISBLK(status.st_mode) ? size : status.st_blocks * 512);
    image->in_use =
        fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    return 0;
}

static int open_and_inspect(const char *path, bool qcow2, uint32_t scan_ms,
                            struct kmr_image *image, struct report *report)
{
    /* Without O_NONBLOCK, a FIFO in the image's place would block forever. */
    int fd = kmr_safepath_open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY), err;

    if (fd < 0) {
        return fd;
    }
    err = stat_image(fd, image);
    if (err) {
        close(fd);
        return err;
    }
    return inspect_in_child(fd, qcow2, scan_ms, report);
}

static int refuse(int err, const char *path, const char *why, char *ret_why)
{
    snprintf(ret_why, KMR_IMAGE_WHY_MAX, "%.300s: %s", path, why);
    return err;
}

int kmr_image_inspect(const char *path, const char *format, uint32_t scan_ms,
                      struct kmr_image *ret_image,
                      char ret_why[KMR_IMAGE_WHY_MAX])
{
    bool qcow2 = strcmp(format, "qcow2") == 0;
    struct kmr_image image = { .data = KMR_IMAGE_UNKNOWN };
    struct report report = { 0 };
    int err;

    if (!qcow2 && strcmp(format, "raw") != 0) {
        return refuse(
            -ENOTSUP, path,
            "only raw and qcow2 can be protected; use qemu-img convert",
            ret_why);
    }
    err = open_and_inspect(path, qcow2, scan_ms, &image, &report);
    if (report.header.data_file) {
        return refuse(-ENOTSUP, path,
                      "an image with an external data file can't be protected",
                      ret_why);
    }
    if (report.header.encrypted) {
        return refuse(-ENOTSUP, path, "an encrypted image can't be protected",
                      ret_why);
    }
    if (err == -EBADMSG || report.header.unreadable) {
        return refuse(-EBADMSG, path,
                      "the image is damaged, or not in qcow2 format", ret_why);
    }
    if (err) {
        return refuse(err, path,
                      err == -ELOOP       ? KMR_SAFEPATH_REFUSED
                      : err == -ETIMEDOUT ? "the storage does not respond"
                                          : strerror(-err),
                      ret_why);
    }
    if (qcow2) {
        image.virtual_bytes = report.header.virtual_bytes;
        image.has_backing = report.header.has_backing;
    }
    if (report.searched) {
        image.data = report.has_data ? KMR_IMAGE_DATA : KMR_IMAGE_EMPTY;
    }
    *ret_image = image;
    return 0;
}

int kmr_image_qcow2_header(const char *path, struct kmr_qcow2 *ret_header)
{
    struct kmr_image image;
    struct report report = { 0 };
    int err = open_and_inspect(path, true, 0, &image, &report);

    if (!err) {
        *ret_header = report.header;
        ret_header->backing[sizeof(ret_header->backing) - 1] = '\0';
        ret_header->backing_format[sizeof(ret_header->backing_format) - 1] =
            '\0';
    }
    return err;
}

/* The pattern matches a whole line of libvirt's qemu.conf. */
static bool has_setting(const char *text, const char *pattern)
{
    g_autofree char *line =
        g_strconcat("^\\s*(", pattern, ")\\s*(#.*)?$", NULL);

    return g_regex_match_simple(line, text, G_REGEX_MULTILINE | G_REGEX_RAW, 0);
}

enum kmr_image_ownership kmr_image_ownership(void)
{
    g_autofree char *text = NULL;

    /* Only root can read the file, and only root can adopt or boot a VM. */
    if (!g_file_get_contents(KMR_IMAGE_QEMU_CONF, &text, NULL, NULL) ||
        has_setting(text, "user\\s*=\\s*\"(root|\\+0)\"")) {
        return KMR_IMAGE_OWNER_ANY;
    }
    return has_setting(text, "dynamic_ownership\\s*=\\s*0")
               ? KMR_IMAGE_OWNER_STATIC
               : KMR_IMAGE_OWNER_DYNAMIC;
}

bool kmr_image_has_lock_manager(void)
{
    g_autofree char *text = NULL;

    return g_file_get_contents(KMR_IMAGE_QEMU_CONF, &text, NULL, NULL) &&
           has_setting(text, "lock_manager\\s*=\\s*\"(lockd|sanlock)\"");
}

int kmr_image_create_file(int directory, const char *name)
{
    struct stat qemu;
    int fd;

    unlinkat(directory, name, 0);
    fd = openat(directory, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd >= 0 && kmr_image_ownership() == KMR_IMAGE_OWNER_STATIC &&
        (stat(QEMU_HOME, &qemu) != 0 ||
         fchown(fd, qemu.st_uid, qemu.st_gid) != 0)) {
        close(fd);
        return -1;
    }
    return fd;
}

int kmr_image_ensure_raw(const char *path, uint64_t bytes)
{
    g_autofree char *parent = g_path_get_dirname(path);
    g_autofree char *name = g_path_get_basename(path);
    g_autofree char *draft = g_strdup_printf(".%s.kemari-new", name);
    int directory, fd, err = 0;

    if (access(path, F_OK) == 0) {
        return 0;
    }
    directory = kmr_safepath_open(parent, O_RDONLY | O_DIRECTORY);
    if (directory < 0) {
        return directory;
    }
    /* The image gets its name only when it has its size. */
    fd = kmr_image_create_file(directory, draft);
    if (fd < 0 || ftruncate(fd, (off_t)bytes) != 0 || fsync(fd) != 0 ||
        linkat(directory, draft, directory, name, 0) != 0 ||
        unlinkat(directory, draft, 0) != 0 || fsync(directory) != 0) {
        err = -errno;
    }
    if (fd >= 0) {
        close(fd);
    }
    close(directory);
    return err;
}
