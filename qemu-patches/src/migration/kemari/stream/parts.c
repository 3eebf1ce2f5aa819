/*
 * Kemari: the standby's memory for a checkpoint that arrives in parts
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qemu/units.h"
#include "migration/kemari/base/settings.h"
#include "parts.h"

/* So much memory must remain, or the OOM killer might end some guest. */
#define RESERVE_BYTES (256 * MiB)

#define CGROUP_ROOT "/sys/fs/cgroup"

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

bool kemari_parts_admit(const KemariCheckpoint *c, size_t added, Error **errp)
{
    uint64_t bytes = c->changes.n_batches * KEMARI_BATCH_SIZE;

    /* A page may come again, because DMA continues while the vCPUs are held. */
    if (bytes > 2 * ram_bytes_total() + kemari_settings->staging) {
        error_setg(errp, "the parts of a checkpoint have an invalid size");
        return false;
    }
    /* The next part is likely to have the size of this one. */
    if (available_bytes() < RESERVE_BYTES + (int64_t)added * KEMARI_BATCH_SIZE) {
        error_setg(errp, "overload: its host or cgroup lacks the memory for a "
                   "checkpoint of more than %" PRIu64 " MiB", bytes / MiB);
        return false;
    }
    return true;
}
