/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * An NBD server that cuts off: a plugin for nbdkit. It serves the files and
 * block devices of one folder. A disk can be reserved for one writer. The name
 * of the export says what a client wants:
 *
 *   DISK                     reads; writes while DISK is not reserved
 *   DISK@WRITER              also writes while DISK is reserved for WRITER
 *   DISK@WRITER@GENERATION   reserves DISK, unless a later generation has it
 *   DISK@@0                  releases DISK
 *   DISK@@                   only asks
 *
 * The last three answer with their size: ANSWER plus the generation that has
 * the reservation now. No other server has a disk of that size.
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

#define THREAD_MODEL NBDKIT_THREAD_MODEL_PARALLEL

#define ANSWER (INT64_C(0x4b4d) << 48)
#define GENERATION_LIMIT (UINT64_C(1) << 48)
#define DISK_MAX 200  /* bytes of a name, with the NUL */
#define WRITER_MAX 37 /* a UUID */
#define KEPT_BYTES 64 /* of a reservation in its file */

struct reservation {
    char writer[WRITER_MAX]; /* "": none */
    uint64_t generation;
};

/* One for each disk that was ever opened. */
struct disk {
    struct disk *next;
    char name[DISK_MAX];
    /* Each write holds it shared. So who changes the reservation waits until
     * the old writer's writes are through. */
    pthread_rwlock_t lock;
    struct reservation reservation;
};

struct client {
    struct disk *disk;
    int fd;
    char writer[WRITER_MAX];
    int64_t answer; /* 0: it wants the disk itself */
};

static int folder = -1;
static struct disk *disks;
static pthread_mutex_t disks_lock = PTHREAD_MUTEX_INITIALIZER;

static int kemari_config(const char *key, const char *value)
{
    if (strcmp(key, "dir") != 0) {
        nbdkit_error("unknown parameter %s", key);
        return -1;
    }
    folder = open(value, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) {
        nbdkit_error("%s: %s", value, strerror(errno));
        return -1;
    }
    /* A second server would not see our reservations. */
    if (flock(folder, LOCK_EX | LOCK_NB) < 0) {
        nbdkit_error("%s: another server has this folder", value);
        return -1;
    }
    return 0;
}

static int kemari_config_complete(void)
{
    if (folder < 0) {
        nbdkit_error("dir=FOLDER is missing");
        return -1;
    }
    return 0;
}

/* ---- a reservation outlives the server, in .DISK.reservation ---- */

static int open_kept(const struct disk *disk, int flags)
{
    char path[DISK_MAX + 16];

    snprintf(path, sizeof(path), ".%s.reservation", disk->name);
    return openat(folder, path, flags | O_CLOEXEC, 0644);
}

/* An empty file is left by a first reservation that nobody has heard of. */
static bool load(struct disk *disk)
{
    struct reservation *kept = &disk->reservation;
    int fd = open_kept(disk, O_RDONLY);
    char text[KEPT_BYTES + 1] = "";
    bool good = fd < 0 && errno == ENOENT;

    if (fd >= 0) {
        ssize_t len = read(fd, text, KEPT_BYTES);

        good = len == 0 || sscanf(text, "%" SCNu64 " %36s", &kept->generation,
                                  kept->writer) == (text[0] == '0' ? 1 : 2);
        close(fd);
    }
    if (!good) {
        nbdkit_error("can't read .%s.reservation; remove it if the VM runs "
                     "nowhere",
                     disk->name);
    }
    return good;
}

/* In place, within one sector: a full folder must not prevent a takeover. */
static bool save(const struct disk *disk, const struct reservation *wanted)
{
    int fd = open_kept(disk, O_WRONLY | O_CREAT);
    char text[KEPT_BYTES];
    bool good;

    snprintf(text, sizeof(text), "%" PRIu64 " %s", wanted->generation,
             wanted->writer);
    good = fd >= 0 &&
           dprintf(fd, "%-*s\n", KEPT_BYTES - 1, text) == KEPT_BYTES &&
           fdatasync(fd) == 0 &&
           (disk->reservation.generation != 0 || fsync(folder) == 0);
    if (!good) {
        nbdkit_error("can't write .%s.reservation: %s", disk->name,
                     strerror(errno));
    }
    if (fd >= 0) {
        close(fd);
    }
    return good;
}

static struct disk *new_disk(const char *name)
{
    struct disk *disk = calloc(1, sizeof(*disk));
    pthread_rwlockattr_t how;

    if (!disk) {
        return NULL;
    }
    strcpy(disk->name, name);
    if (!load(disk)) {
        free(disk);
        return NULL;
    }
    /* Else a busy writer could delay its cut-off for ever. */
    pthread_rwlockattr_init(&how);
    pthread_rwlockattr_setkind_np(&how,
                                  PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    pthread_rwlock_init(&disk->lock, &how);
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
    bool asks, orders;
};

/* Copies up to the next @, and steps over that. False: it is too long. */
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

static bool parse(const char *text, struct export_name *name)
{
    struct reservation *wanted = &name->wanted;

    name->asks = text && strchr(text, '@') != strrchr(text, '@');
    if (!text || !next_part(&text, name->disk, sizeof(name->disk)) ||
        !next_part(&text, wanted->writer, sizeof(wanted->writer)) ||
        name->disk[0] == '\0' || name->disk[0] == '.' ||
        strchr(name->disk, '/') ||
        wanted->writer[strspn(wanted->writer, "0123456789abcdef-")] ||
        text[strspn(text, "0123456789")]) {
        return false;
    }
    name->orders = text[0] != '\0';
    wanted->generation = strtoull(text, NULL, 10);
    return !name->asks ||
           (wanted->generation < GENERATION_LIMIT &&
            (wanted->generation == 0) == (wanted->writer[0] == '\0'));
}

/* Returns the answer; 0: the reservation could not be saved. */
static int64_t reserve(struct disk *disk, const struct export_name *name)
{
    const struct reservation *wanted = &name->wanted;
    struct reservation *now = &disk->reservation;
    bool changes;
    int64_t answer = 0;

    pthread_rwlock_wrlock(&disk->lock);
    changes = name->orders && (wanted->generation == 0 ||
                               wanted->generation >= now->generation);
    if (!changes || save(disk, wanted)) {
        *now = changes ? *wanted : *now;
        answer = ANSWER + (int64_t)now->generation;
    }
    pthread_rwlock_unlock(&disk->lock);
    return answer;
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

    if (!parse(nbdkit_export_name(), &name)) {
        nbdkit_error("not an export's name: %s", nbdkit_export_name());
        return NULL;
    }
    client = calloc(1, sizeof(*client));
    if (!client) {
        return NULL;
    }
    client->fd =
        openat(folder, name.disk, (readonly ? O_RDONLY : O_RDWR) | O_CLOEXEC);
    if (client->fd < 0) {
        nbdkit_error("%s: %s", name.disk, strerror(errno));
        free(client);
        return NULL;
    }
    strcpy(client->writer, name.wanted.writer);
    client->disk = find_disk(name.disk);
    if (client->disk && name.asks) {
        client->answer = reserve(client->disk, &name);
    }
    if (!client->disk || (name.asks && !client->answer)) {
        kemari_close(client);
        return NULL;
    }
    return client;
}

static int64_t kemari_get_size(void *handle)
{
    struct client *client = handle;

    return client->answer ? client->answer : lseek(client->fd, 0, SEEK_END);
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

/* nbdkit makes zeroes and FUA of this and of flush. */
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
        nbdkit_error("%s: refused a write of '%s': it is reserved for %s",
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
    .config_help        = "dir=FOLDER  each file in it is an export",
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
