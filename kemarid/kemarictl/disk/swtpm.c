/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Accesses the state that swtpm keeps for libvirt. See swtpm.h. */
#include "kemarictl/disk/swtpm.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/file.h"
#include "common/safepath.h"
#include "hypervisor/domxml_tpm.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/scratch.h"

#define STATE_FILE KMR_SWTPM_DIR "/%s/tpm2/tpm2-00.permall"
#define SPARE_FILE KMR_SWTPM_DIR "/%s.kemari-spare"
#define CACHE_MARK KMR_SWTPM_DIR "/%s/kemari-cache"
#define IN_USE "in use by "
#define KEPT_FILE KMR_SWTPM_DIR "/%s.before-kemari-%.12s"
#define STATE_MAX_BYTES (512 << 10)

/* swtpm's user owns the directory, so its symbolic links are not followed. */
static kmr_err read_file(const char *path, GBytes **ret_state)
{
    g_autofree char *data = g_malloc(STATE_MAX_BYTES + 1);
    KMR_CTL_FD_AUTO int fd = kmr_safepath_open(path, O_RDONLY | O_NONBLOCK);

    if (fd == -ENOENT) {
        *ret_state = NULL;
        return 0;
    }
    if (fd < 0) {
        return kmr_ctl_error_file("read", path, fd);
    }
    ssize_t len = read(fd, data, STATE_MAX_BYTES + 1);

    if (len < 0 || len > STATE_MAX_BYTES) {
        return kmr_ctl_error_file("read", path, len < 0 ? -errno : -EFBIG);
    }
    *ret_state = g_bytes_new(data, (size_t)len);
    return 0;
}

/* libvirt gives the file and its directory to swtpm's user at each start. */
static kmr_err write_file(const char *path, GBytes *state)
{
    g_autofree char *directory = g_path_get_dirname(path);
    g_autofree char *name = g_strdup(path);
    g_autoptr(GError) error = NULL;
    /* swtpm's user has to pass through the directories. */
    mode_t mask = umask(0022);

    g_mkdir_with_parents(directory, 0711);
    umask(mask);
    if (!g_file_set_contents_full(path, g_bytes_get_data(state, NULL),
                                  (gssize)g_bytes_get_size(state),
                                  G_FILE_SET_CONTENTS_CONSISTENT |
                                      G_FILE_SET_CONTENTS_DURABLE,
                                  0600, &error)) {
        return kmr_ctl_fail(-EIO, "%s", error->message);
    }
    /* Each of the directories may be new. */
    while (g_str_has_prefix(name, KMR_SWTPM_DIR)) {
        *strrchr(name, '/') = '\0';
        int err = kmr_file_sync(name);

        if (err) {
            return kmr_ctl_error_file("flush", name, err);
        }
    }
    return 0;
}

kmr_err kmr_ctl_swtpm_read(const char *uuid, GBytes **ret_state)
{
    TRY(read_file(kmr_ctl_text(STATE_FILE, uuid), ret_state));
    return *ret_state ? 0
                      : read_file(kmr_ctl_text(SPARE_FILE, uuid), ret_state);
}

kmr_err kmr_ctl_swtpm_write(const char *uuid, GBytes *state)
{
    return write_file(kmr_ctl_text(STATE_FILE, uuid), state);
}

kmr_err kmr_ctl_swtpm_make_spare(const char *uuid)
{
    g_autoptr(GBytes) state = NULL;

    TRY(kmr_ctl_swtpm_read(uuid, &state));
    return state ? write_file(kmr_ctl_text(SPARE_FILE, uuid), state) : 0;
}

kmr_err kmr_ctl_swtpm_recover(const char *uuid)
{
    g_autoptr(GBytes) state = NULL;

    TRY(kmr_ctl_swtpm_read(uuid, &state));
    return state ? kmr_ctl_swtpm_write(uuid, state) : 0;
}

void kmr_ctl_swtpm_remove_spare(const char *uuid)
{
    unlink(kmr_ctl_text(SPARE_FILE, uuid));
}

/* A mark is IN_USE and the VM's name, or the digest of the file at a stop. */
static char *read_mark(const char *uuid)
{
    char *mark;

    if (g_file_get_contents(kmr_ctl_text(CACHE_MARK, uuid), &mark, NULL,
                            NULL)) {
        return mark;
    }
    return g_strdup("");
}

static kmr_err write_mark(const char *uuid, const char *mark)
{
    g_autoptr(GBytes) bytes = g_bytes_new(mark, strlen(mark));

    return write_file(kmr_ctl_text(CACHE_MARK, uuid), bytes);
}

kmr_err kmr_ctl_swtpm_begin_cache(const char *uuid, const char *vm)
{
    return write_mark(uuid, kmr_ctl_text(IN_USE "%s", vm));
}

void kmr_ctl_swtpm_end_cache(const char *vm)
{
    g_autofree char *in_use = g_strconcat(IN_USE, vm, NULL);
    g_autoptr(GDir) dir = g_dir_open(KMR_SWTPM_DIR, 0, NULL);
    const char *uuid;

    while (dir && (uuid = g_dir_read_name(dir))) {
        g_autofree char *mark = read_mark(uuid), *digest = NULL;
        g_autoptr(GBytes) state = NULL;

        if (strcmp(mark, in_use) == 0 &&
            QUIETLY(kmr_ctl_swtpm_read(uuid, &state)) == 0 && state) {
            digest = g_compute_checksum_for_bytes(G_CHECKSUM_SHA256, state);
            QUIETLY(write_mark(uuid, digest));
        }
    }
}

kmr_err kmr_ctl_swtpm_remove_mark(const char *uuid)
{
    const char *path = kmr_ctl_text(CACHE_MARK, uuid);

    if (unlink(path) != 0 && errno != ENOENT) {
        return kmr_ctl_error_file("delete", path, -errno);
    }
    return 0;
}

kmr_err kmr_ctl_swtpm_keep_original(const char *uuid)
{
    g_autofree char *mark = read_mark(uuid);
    g_autoptr(GBytes) state = NULL;

    if (!g_str_has_prefix(mark, IN_USE)) {
        TRY(kmr_ctl_swtpm_read(uuid, &state));
    }
    if (!state) {
        return 0;
    }
    g_autofree char *digest =
        g_compute_checksum_for_bytes(G_CHECKSUM_SHA256, state);
    const char *kept = kmr_ctl_text(KEPT_FILE, uuid, digest);

    if (strcmp(mark, digest) != 0) {
        TRY(write_file(kept, state));
        printf("the TPM state image replaces the state that libvirt "
               "had on this node, which is kept in %s\n",
               kept);
    }
    return 0;
}

/*
 * Both formats begin with two versions, the header's size, flags and the total
 * size, in big-endian order. The file continues with a record of plain data. A
 * blob wraps that in a second record, whose tag and size take six bytes.
 */
GBytes *kmr_ctl_swtpm_from_blob(const guint8 *blob, size_t len)
{
    static const guint8 start[] = { 2, 1, 0, 10 }, no_flags[] = { 0, 0 };
    static const guint8 migration_tag[] = { 0, 4 }, plain_tag[] = { 0, 1 };
    const size_t header = 10, wrapper = 6, record = header + wrapper;
    guint32 total = GUINT32_TO_BE((guint32)(len - wrapper));
    GByteArray *file;

    if (len < record + sizeof(plain_tag) ||
        memcmp(blob, start, sizeof(start)) != 0 ||
        memcmp(blob + header, migration_tag, sizeof(migration_tag)) != 0 ||
        memcmp(blob + record, plain_tag, sizeof(plain_tag)) != 0) {
        return NULL;
    }
    file = g_byte_array_new();
    g_byte_array_append(file, start, sizeof(start));
    g_byte_array_append(file, no_flags, sizeof(no_flags));
    g_byte_array_append(file, (const guint8 *)&total, sizeof(total));
    g_byte_array_append(file, blob + record, (guint)(len - record));
    return g_byte_array_free_to_bytes(file);
}
