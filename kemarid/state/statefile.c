/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads small state files, and writes them to disk in threads. */
#include "state/statefile.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "common/clock.h"
#include "common/crash.h"
#include "common/file.h"
#include "common/loop.h"
#include "state/reserve.h"

/*
 * Slower writes are logged. The vote on a takeover normally takes about 15 ms,
 * including two writes.
 */
#define SLOW_MS 100u

/* Threads exist only while there is work. Further files wait for one. */
#define THREADS_MAX 32

struct item {
    char *text; /* NULL deletes the file. */
    uint64_t ticket, took_ms;
    int err;
    char name[];
};

struct kmr_statefile {
    char *directory;
    GThreadPool *writer; /* A task is the name of a file. */
    GMutex lock;         /* protects the tables and the waiting items */
    GHashTable *waiting; /* queued items, by file name */
    GHashTable *active;  /* the files with a task; one each keeps the order */
    uint64_t tickets;    /* the number of the last write submitted */
    bool keeps_reserves;
    kmr_statefile_cb cb;
    void *user;
};

static void handle_written(void *owner, void *payload)
{
    struct kmr_statefile *files = owner;
    struct item *item = payload;

    if (item->err) {
        qb_log(LOG_ERR, "cannot write state file %s/%s: %s", files->directory,
               item->name, strerror(-item->err));
    }
    if (item->took_ms >= SLOW_MS) {
        qb_log(LOG_WARNING,
               "writing state file %s/%s took %" PRIu64 " ms: this slow "
               "disk delays takeovers",
               files->directory, item->name, item->took_ms);
    }
    if (files->cb) {
        files->cb(item->name, item->ticket, item->err, files->user);
    }
}

/*
 * Returns the file's next write, or ends its task and frees `name`. Once an
 * item has left `waiting`, the event loop no longer changes it, so the I/O
 * needs no lock.
 */
static struct item *take_item(struct kmr_statefile *files, const char *name)
{
    struct item *item;

    g_mutex_lock(&files->lock);
    item = g_hash_table_lookup(files->waiting, name);
    g_hash_table_remove(item ? files->waiting : files->active, name);
    g_mutex_unlock(&files->lock);
    return item;
}

static int replace(const struct kmr_statefile *files, const struct item *item)
{
    int err = kmr_file_replace(files->directory, item->name, item->text);

    if (files->keeps_reserves && !err) {
        kmr_reserve_create(files->directory, item->name);
    }
    return files->keeps_reserves && (err == -ENOSPC || err == -EDQUOT) &&
                   kmr_reserve_replace(files->directory, item->name,
                                       item->text) == 0
               ? 0
               : err;
}

static void write_item(struct kmr_statefile *files, struct item *item)
{
    g_autofree char *path =
        g_build_filename(files->directory, item->name, NULL);
    uint64_t since_ms = kmr_now_ms();

    if (item->text) {
        item->err = replace(files, item);
    } else if (unlink(path) != 0 && errno != ENOENT) {
        item->err = -errno;
    } else {
        kmr_reserve_delete(files->directory, item->name);
    }
    item->took_ms = kmr_now_ms() - since_ms;
    g_free(item->text);
    kmr_loop_post(files, handle_written, item);
}

/* Runs in a thread of the pool. */
static void write_file(void *name, void *files)
{
    struct item *item;

    kmr_crash_prepare_thread();
    while ((item = take_item(files, name))) {
        write_item(files, item);
    }
}

struct kmr_statefile *kmr_statefile_new(const char *directory,
                                        kmr_statefile_cb cb, void *user)
{
    struct kmr_statefile *files = g_new0(struct kmr_statefile, 1);

    files->directory = g_strdup(directory);
    files->writer =
        g_thread_pool_new(write_file, files, THREADS_MAX, FALSE, NULL);
    files->waiting = g_hash_table_new(g_str_hash, g_str_equal);
    files->active =
        g_hash_table_new_full(g_str_hash, g_str_equal, g_free, NULL);
    files->cb = cb;
    files->user = user;
    return files;
}

void kmr_statefile_keep_reserves(struct kmr_statefile *files,
                                 const char *suffix)
{
    g_auto(GStrv) names = kmr_file_list("%s", files->directory);

    files->keeps_reserves = true;
    for (char **name = names; *name; name++) {
        if (g_str_has_suffix(*name, suffix)) {
            kmr_reserve_create(files->directory, *name);
        }
    }
}

void kmr_statefile_free(struct kmr_statefile *files)
{
    /* Finish the queued writes, and then drop their completion callbacks. */
    g_thread_pool_free(files->writer, FALSE, TRUE);
    kmr_loop_cancel(files);
    g_hash_table_unref(files->waiting);
    g_hash_table_unref(files->active);
    g_free(files->directory);
    g_free(files);
}

uint64_t kmr_statefile_write(struct kmr_statefile *files, const char *name,
                             const char *text)
{
    struct item *item;

    g_mutex_lock(&files->lock);
    /* A queued write of the same file is reused, and gets the newer text. */
    item = g_hash_table_lookup(files->waiting, name);
    if (!item) {
        item = g_malloc0(sizeof(*item) + strlen(name) + 1);
        g_hash_table_insert(files->waiting, strcpy(item->name, name), item);
    }
    if (!g_hash_table_contains(files->active, name)) {
        char *task = g_strdup(name);

        g_hash_table_add(files->active, task);
        /*
         * The task is queued even if no further thread starts. With none at
         * all, nothing would retry, whereas a restarted kemarid adopts the VMs.
         */
        if (!g_thread_pool_push(files->writer, task, NULL) &&
            g_thread_pool_get_num_threads(files->writer) == 0) {
            g_error("cannot create a thread to write %s", name);
        }
    }
    g_free(item->text);
    item->text = g_strdup(text);
    item->ticket = ++files->tickets;
    g_mutex_unlock(&files->lock);
    return files->tickets;
}

int kmr_statefile_read(const char *directory, const char *name, char **ret_text)
{
    /* One extra byte reveals an oversized file, and one is for the NUL. */
    char text[KMR_STATEFILE_MAX + 2];
    ssize_t len = kmr_file_read(text, sizeof(text), "%s/%s", directory, name);

    if (len < 0) {
        return (int)len;
    }
    /* Reject a file that is too long or contains a NUL byte. */
    if (len > KMR_STATEFILE_MAX || strlen(text) != (size_t)len) {
        return -EBADMSG;
    }
    *ret_text = g_strdup(text);
    return 0;
}

bool kmr_statefile_get(const char *text, const char *key, char *ret_value,
                       size_t size)
{
    size_t key_len = strlen(key);

    while (*text) {
        const char *end = strchrnul(text, '\n');

        if (strncmp(text, key, key_len) == 0 && text[key_len] == '=') {
            size_t len = (size_t)(end - text) - key_len - 1;

            if (len >= size) {
                return false;
            }
            memcpy(ret_value, text + key_len + 1, len);
            ret_value[len] = '\0';
            return true;
        }
        text = *end ? end + 1 : end;
    }
    return false;
}
