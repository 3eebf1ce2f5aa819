/*
 * Kemari: the standby's store for a checkpoint that arrives in parts
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qemu/units.h"
#include "parts.h"
#include "stream.h"

/* So much memory must remain, or the OOM killer might end some guest. */
#define RESERVE_BYTES (256 * MiB)

#define CGROUP_ROOT "/sys/fs/cgroup"

static GQueue parts;            /* KemariCheckpoint, with only the pages */
static uint64_t stored_bytes;

/* Returns the rest of the line that begins with @key in a file, or NULL. */
static char *read_line(const char *dir, const char *name, const char *key)
{
    g_autofree char *path = g_build_filename(dir, name, NULL);
    g_autofree char *text = NULL;
    g_auto(GStrv) lines = NULL;

    if (!g_file_get_contents(path, &text, NULL, NULL)) {
        return NULL;
    }
    lines = g_strsplit(text, "\n", 0);
    for (char **line = lines; *line; line++) {
        if (g_str_has_prefix(*line, key)) {
            return g_strdup(*line + strlen(key));
        }
    }
    return NULL;
}

/* Like read_line(), for a number.  Returns 0 if there is none, as for "max". */
static int64_t read_number(const char *dir, const char *name, const char *key)
{
    g_autofree char *text = read_line(dir, name, key);

    return text ? g_ascii_strtoll(text, NULL, 10) : 0;
}

/*
 * Returns the bytes that the host and each enclosing cgroup (v2) can spare.
 * libvirt's <hard_limit> becomes such a cgroup's memory.max.
 */
static int64_t available_bytes(void)
{
    g_autofree char *cgroup = read_line("/proc/self", "cgroup", "0::");
    g_autofree char *dir = g_strconcat(CGROUP_ROOT, cgroup, NULL);
    int64_t bytes = read_number("/proc", "meminfo", "MemAvailable:") * KiB;

    for (; g_str_has_prefix(dir, CGROUP_ROOT); *strrchr(dir, '/') = 0) {
        int64_t max = read_number(dir, "memory.max", "");

        if (max) {
            int64_t used = read_number(dir, "memory.current", "") -
                           read_number(dir, "memory.stat", "inactive_file ");

            bytes = MIN(bytes, max - used);
        }
    }
    return bytes;
}

static void part_free(void *opaque)
{
    KemariCheckpoint *part = opaque;
    size_t bytes = part->n_pages * qemu_target_page_size();

    stored_bytes -= bytes;
    munmap(part->pages, bytes);
    g_free(part->table);
    g_free(part);
}

bool kemari_parts_store(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    int64_t bytes = c->n_pages * qemu_target_page_size();
    void *pages = MAP_FAILED;
    KemariCheckpoint *part;

    /* A page may come again, because DMA continues while the vCPUs are held. */
    if (!bytes || stored_bytes + bytes > 2 * ram_bytes_total()) {
        error_setg(errp, "the parts of a checkpoint have an invalid size");
        return false;
    }
    if (available_bytes() >= bytes + RESERVE_BYTES) {
        pages = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                     MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    }
    if (pages == MAP_FAILED) {
        error_setg(errp, "overload: its host or cgroup lacks the memory for a "
                   "checkpoint of more than %" PRIu64 " MiB",
                   (stored_bytes + bytes) / MiB);
        return false;
    }
    part = g_new0(KemariCheckpoint, 1);
    part->n_pages = c->n_pages;
    part->table = g_memdup2(c->table, c->n_pages * sizeof(*c->table));
    part->pages = pages;
    kemari_stream_copy_pages(c, pages, ioc);
    stored_bytes += bytes;
    g_queue_push_tail(&parts, part);
    return true;
}

bool kemari_parts_are_stored(void)
{
    return parts.length;
}

void kemari_parts_apply(QIOChannel *ioc)
{
    KemariCheckpoint *part;
    bool connected = true;

    while ((part = g_queue_pop_head(&parts))) {
        kemari_stream_apply_checkpoint(part, connected ? ioc : NULL);
        part_free(part);
        connected = connected &&
            kemari_stream_send_heartbeat(ioc, KEMARI_ROLE_STANDBY, 0, NULL);
    }
}

void kemari_parts_drop(void)
{
    g_queue_clear_full(&parts, part_free);
}
