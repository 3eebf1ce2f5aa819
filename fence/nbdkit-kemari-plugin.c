/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * An nbdkit plugin for storage fencing. It exports the files and block devices
 * of one directory, and each of them can be reserved for one writer.
 *
 * NBD has no reservation commands, so the export name encodes them:
 *
 *   DISK                     I/O; writes fail while DISK is reserved
 *   DISK@WRITER              I/O; writes fail while another writer holds DISK
 *   DISK@WRITER@GENERATION   reserve DISK, unless a newer generation holds it
 *   DISK@@0                  release DISK
 *   DISK@@                   query the reservation
 *
 * WRITER is the UUID of a QEMU instance, and GENERATION comes from the VM's
 * ownership record. The last three forms are control connections, which
 * kemari-reserve(8) opens. Their reply is the export size: REPLY_MAGIC plus the
 * generation of the current reservation. No real disk is that large.
 */
#include "config.h"

#define NBDKIT_API_VERSION 2
#include <nbdkit-plugin.h>

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

/*
 * Before 1.34, nbdkit can abort if a client dies during parallel requests, as
 * a primary does (nbdkit's commit 9d82aa4f). Connections remain parallel.
 */
#if NBDKIT_VERSION_MAJOR == 1 && NBDKIT_VERSION_MINOR < 34
#define THREAD_MODEL NBDKIT_THREAD_MODEL_SERIALIZE_REQUESTS
#else
#define THREAD_MODEL NBDKIT_THREAD_MODEL_PARALLEL
#endif

#define REPLY_MAGIC (INT64_C(0x4b4d) << 48)
#define GENERATION_LIMIT (UINT64_C(1) << 48)
#define DISK_MAX 200             /* size of a disk name, including the NUL */
#define WRITER_MAX 37            /* size of a UUID, including the NUL */
#define RESERVATION_BYTES 64     /* size of a reservation file's first line */
#define FORMAT_LINE "format=1\n" /* its second line, which may be missing */

struct reservation {
    char writer[WRITER_MAX]; /* empty if the disk is not reserved */
    uint64_t generation;
};

/* All connections to one disk share this state. It is never freed. */
struct disk {
    struct disk *next;
    char name[DISK_MAX];
    /* Each write holds this lock shared. A change of the reservation takes it
     * exclusively, and so waits for the old writer's requests in flight. */
    pthread_rwlock_t lock;
    struct reservation reservation;
};

struct client {
    struct disk *disk;
    int fd;
    char writer[WRITER_MAX];
    int64_t reply; /* export size of a control connection, otherwise 0 */
};

static int dir_fd = -1;
static struct disk *disks;
static pthread_mutex_t disks_lock = PTHREAD_MUTEX_INITIALIZER;

static int kemari_config(const char *key, const char *value)
{
    if (strcmp(key, "dir") != 0) {
        nbdkit_error("unknown parameter %s", key);
        return -1;
    }
    dir_fd = open(value, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd < 0) {
        nbdkit_error("%s: %s", value, strerror(errno));
        return -1;
    }
    /* A second server would not see our reservations. */
    if (flock(dir_fd, LOCK_EX | LOCK_NB) < 0) {
        nbdkit_error("%s: another server is using this directory", value);
        return -1;
    }
    return 0;
}

static int kemari_config_complete(void)
{
    if (dir_fd < 0) {
        nbdkit_error("the parameter dir=DIRECTORY is required");
        return -1;
    }
    return 0;
}

/* Opens the file that keeps a disk's reservation across server restarts. */
static int open_reservation(const struct disk *disk, int flags)
{
    char path[DISK_MAX + 16];

    snprintf(path, sizeof(path), ".%s.reservation", disk->name);
    return openat(dir_fd, path, flags | O_CLOEXEC, 0644);
}

/*
 * Reads a disk's reservation, or logs an error and returns false. An empty file
 * means "not reserved": the server crashed before it confirmed the first one.
 */
static bool load_reservation(struct disk *disk)
{
    struct reservation *stored = &disk->reservation;
    int fd = open_reservation(disk, O_RDONLY);
    char text[2 * RESERVATION_BYTES + 1] = "";
    bool ok = fd < 0 && errno == ENOENT;

    if (fd >= 0) {
        ssize_t len = read(fd, text, sizeof(text) - 1);

        /* The text is "GENERATION WRITER", or only "0" after a release. */
        ok = len == 0 || sscanf(text, "%" SCNu64 " %36s", &stored->generation,
                                stored->writer) == (text[0] == '0' ? 1 : 2);
        close(fd);
    }
    if (text[RESERVATION_BYTES] != '\0' &&
        strcmp(text + RESERVATION_BYTES, FORMAT_LINE) != 0) {
        nbdkit_error(".%s.reservation has a format version that this release "
                     "of Kemari cannot read; upgrade Kemari on this server",
                     disk->name);
        return false;
    }
    if (!ok) {
        nbdkit_error("cannot read .%s.reservation; remove it if the VM is "
                     "stopped on all nodes",
                     disk->name);
    }
    return ok;
}

/*
 * Stores a reservation durably, or logs an error and returns false. The file is
 * overwritten in place, within one sector, so that a full file system cannot
 * prevent a takeover.
 */
static bool save_reservation(const struct disk *disk,
                             const struct reservation *wanted)
{
    int fd = open_reservation(disk, O_WRONLY | O_CREAT);
    char text[RESERVATION_BYTES];
    bool ok;

    snprintf(text, sizeof(text), "%" PRIu64 " %s", wanted->generation,
             wanted->writer);
    /* The file of an unreserved disk may be new, so sync its directory, too. */
    ok = fd >= 0 &&
         dprintf(fd, "%-*s\n" FORMAT_LINE, RESERVATION_BYTES - 1, text) ==
             RESERVATION_BYTES + (int)strlen(FORMAT_LINE) &&
         fdatasync(fd) == 0 &&
         (disk->reservation.generation != 0 || fsync(dir_fd) == 0);
    if (!ok) {
        nbdkit_error("cannot write .%s.reservation: %s", disk->name,
                     strerror(errno));
    }
    if (fd >= 0) {
        close(fd);
    }
    return ok;
}

static struct disk *new_disk(const char *name)
{
    struct disk *disk = calloc(1, sizeof(*disk));
    pthread_rwlockattr_t attr;

    if (!disk) {
        return NULL;
    }
    strcpy(disk->name, name);
    if (!load_reservation(disk)) {
        free(disk);
        return NULL;
    }
    /* By default, a steady stream of writes would starve a preemption. */
    pthread_rwlockattr_init(&attr);
    pthread_rwlockattr_setkind_np(&attr,
                                  PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    pthread_rwlock_init(&disk->lock, &attr);
    disk->next = disks;
    disks = disk;
    return disk;
}

static struct disk *find_disk(const char *name)
{
    struct disk *disk;

    pthread_mutex_lock(&disks_lock);
    disk = disks;
    while (disk && strcmp(disk->name, name) != 0) {
        disk = disk->next;
    }
    if (!disk) {
        disk = new_disk(name);
    }
    pthread_mutex_unlock(&disks_lock);
    return disk;
}

/* ---- clients ---- */

struct export_name {
    char disk[DISK_MAX];
    struct reservation wanted;
    bool is_control; /* The client reserves, releases or queries. */
    bool modifies;   /* The client reserves or releases. */
};

/*
 * Copies the text before the next '@' to `ret_part`, and advances `at` past the
 * '@'. Returns false if the text does not fit.
 */
static bool next_part(const char **at, char *ret_part, size_t size)
{
    size_t len = strcspn(*at, "@");

    if (len >= size) {
        return false;
    }
    memcpy(ret_part, *at, len);
    ret_part[len] = '\0';
    *at += len + ((*at)[len] == '@');
    return true;
}

/*
 * Splits an export name into its fields. Returns false unless DISK is a plain,
 * non-hidden file name, WRITER has only a UUID's characters, and GENERATION
 * only digits. Two '@' make a control connection, which must have both a writer
 * and a nonzero generation, or neither.
 */
static bool parse_export_name(const char *text, struct export_name *name)
{
    struct reservation *wanted = &name->wanted;

    name->is_control = text && strchr(text, '@') != strrchr(text, '@');
    if (!text || !next_part(&text, name->disk, sizeof(name->disk)) ||
        !next_part(&text, wanted->writer, sizeof(wanted->writer)) ||
        name->disk[0] == '\0' || name->disk[0] == '.' ||
        strchr(name->disk, '/') ||
        wanted->writer[strspn(wanted->writer, "0123456789abcdef-")] ||
        text[strspn(text, "0123456789")]) {
        return false;
    }
    name->modifies = text[0] != '\0';
    wanted->generation = strtoull(text, NULL, 10);
    return !name->is_control ||
           (wanted->generation < GENERATION_LIMIT &&
            (wanted->generation == 0) == (wanted->writer[0] == '\0'));
}

/* Runs a control command. Returns its reply, or 0 if it cannot be stored. */
static int64_t reserve(struct disk *disk, const struct export_name *name)
{
    const struct reservation *wanted = &name->wanted;
    struct reservation *current = &disk->reservation;
    bool changes;
    int64_t reply = 0;

    pthread_rwlock_wrlock(&disk->lock);
    /*
     * A release (generation 0) always applies, but an older generation never.
     */
    changes = name->modifies && (wanted->generation == 0 ||
                                 wanted->generation >= current->generation);
    if (!changes || save_reservation(disk, wanted)) {
        *current = changes ? *wanted : *current;
        reply = REPLY_MAGIC + (int64_t)current->generation;
    }
    pthread_rwlock_unlock(&disk->lock);
    return reply;
}

static void kemari_close(void *handle)
{
    struct client *client = handle;

    close(client->fd);
    free(client);
}

static void *kemari_open(int readonly)
{
    struct export_name name;
    struct client *client;

    if (!parse_export_name(nbdkit_export_name(), &name)) {
        nbdkit_error("invalid export name: %s", nbdkit_export_name());
        return NULL;
    }
    client = calloc(1, sizeof(*client));
    if (!client) {
        return NULL;
    }
    client->fd =
        openat(dir_fd, name.disk, (readonly ? O_RDONLY : O_RDWR) | O_CLOEXEC);
    if (client->fd < 0) {
        nbdkit_error("%s: %s", name.disk, strerror(errno));
        free(client);
        return NULL;
    }
    strcpy(client->writer, name.wanted.writer);
    client->disk = find_disk(name.disk);
    if (client->disk && name.is_control) {
        client->reply = reserve(client->disk, &name);
    }
    if (!client->disk || (name.is_control && !client->reply)) {
        kemari_close(client);
        return NULL;
    }
    return client;
}

static int64_t kemari_get_size(void *handle)
{
    struct client *client = handle;

    return client->reply ? client->reply : lseek(client->fd, 0, SEEK_END);
}

static int transfer(const struct client *client, bool writes, char *buf,
                    uint32_t count, uint64_t offset)
{
    while (count > 0) {
        ssize_t done = writes ? pwrite(client->fd, buf, count, (off_t)offset)
                              : pread(client->fd, buf, count, (off_t)offset);

        if (done <= 0) {
            int err = done < 0 ? errno : EIO;

            nbdkit_set_error(err);
            nbdkit_error("%s: %s", client->disk->name, strerror(err));
            return -1;
        }
        buf += done;
        offset += (uint64_t)done;
        count -= (uint32_t)done;
    }
    return 0;
}

static int kemari_pread(void *handle, void *buf, uint32_t count,
                        uint64_t offset, uint32_t flags)
{
    (void)flags;
    return transfer(handle, false, buf, count, offset);
}

/* nbdkit emulates zeroing and FUA by this callback and kemari_flush(). */
static int kemari_pwrite(void *handle, const void *buf, uint32_t count,
                         uint64_t offset, uint32_t flags)
{
    struct client *client = handle;
    struct disk *disk = client->disk;
    const char *holder = disk->reservation.writer;
    int result = -1;

    (void)flags;
    pthread_rwlock_rdlock(&disk->lock);
    if (holder[0] == '\0' || strcmp(holder, client->writer) == 0) {
        result = transfer(client, true, (char *)buf, count, offset);
    } else {
        nbdkit_error("%s: refused a write by '%s': the disk is reserved for %s",
                     disk->name, client->writer, holder);
        nbdkit_set_error(EPERM);
    }
    pthread_rwlock_unlock(&disk->lock);
    return result;
}

static int kemari_flush(void *handle, uint32_t flags)
{
    (void)flags;
    return fdatasync(((struct client *)handle)->fd);
}

/* clang-format off */
static struct nbdkit_plugin plugin = {
    .name               = "kemari",
    .version            = PACKAGE_VERSION,
    .longname           = "Kemari: disks that can be reserved for one writer",
    .config             = kemari_config,
    .config_complete    = kemari_config_complete,
    .config_help        = "dir=DIRECTORY  Export each file in this directory.",
    .open               = kemari_open,
    .close              = kemari_close,
    .get_size           = kemari_get_size,
    .pread              = kemari_pread,
    .pwrite             = kemari_pwrite,
    .flush              = kemari_flush,
    .errno_is_preserved = 1,
};
/* clang-format on */

struct nbdkit_plugin *plugin_init(void);
NBDKIT_REGISTER_PLUGIN(plugin)
