/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the RAM of a split state, and joins the two. See split_state.h. */
#include "kemarictl/adopt/split_state.h"

#include <errno.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/qmp_client.h"
#include "hypervisor/saved_state.h"
#include "kemarictl/adopt/ram_stream.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/undo_space.h"

struct kmr_ctl_ram_holder kmr_ctl_split_state_holder(const json_t *split)
{
    return (struct kmr_ctl_ram_holder){ kmr_ctl_json_str(split, "path"),
                                        kmr_ctl_json_str(split, "secret") };
}

json_t *kmr_ctl_split_state_new(FILE *file, uint64_t bytes)
{
    g_autofree char *name = g_uuid_string_random(), *secret = NULL;
    char path[KMR_QMP_CLIENT_PATH_MAX];
    struct stat status;
    uint8_t random[24];

    if (fstat(fileno(file), &status) != 0 ||
        getentropy(random, sizeof(random)) != 0) {
        return NULL;
    }
    secret = g_base64_encode(random, sizeof(random));
    /* AppArmor lets QEMU reach the sockets in this directory. */
    kmr_qmp_client_path(name, path, sizeof(path));
    return json_pack("{s:s, s:s, s:I, s:I}", "path", path, "secret", secret,
                     "inode", (json_int_t)status.st_ino, "bytes",
                     (json_int_t)bytes);
}

/* Returns the evidence "split" if it applies to the saved state, or NULL. */
static const json_t *find_split(const struct kmr_ctl_transfer *transfer)
{
    const json_t *split = json_object_get(transfer->evidence, "split");
    g_autofree char *path = kmr_saved_state_path(transfer->vm);
    struct stat status;

    if (stat(path, &status) != 0 ||
        (json_int_t)status.st_ino != kmr_ctl_json_int(split, "inode")) {
        return NULL;
    }
    return split;
}

/* Returns a descriptor of the RAM, or -errno. */
static int fetch_ram(const json_t *split)
{
    struct kmr_ctl_ram_holder holder = kmr_ctl_split_state_holder(split);

    return kmr_ctl_ram_holder_fetch(&holder);
}

bool kmr_ctl_split_state_is_lost(const struct kmr_ctl_transfer *transfer)
{
    const json_t *split = find_split(transfer);

    if (!split) {
        return false;
    }
    int fd = fetch_ram(split);

    if (fd >= 0) {
        close(fd);
    }
    /* Only a socket that is missing or dead proves that the holder is gone. */
    return fd == -ENOENT || fd == -ECONNREFUSED;
}

/*
 * Writes the split state `path` and its `ram` to `scratch`, in the blocks that
 * were reserved for an undo, and renames that over `path`. Returns 0 or -errno.
 */
static int join(uint8_t *ram, uint64_t ram_bytes, const char *vm,
                const char *path, const char *scratch)
{
    int fd = kmr_ctl_undo_space_take(vm, scratch);
    g_autoptr(FILE) out = fd < 0 ? NULL : fdopen(fd, "w");
    g_autoptr(FILE) in = out ? fopen(path, "re") : NULL;
    struct kmr_ctl_ram_stream stream = { in, out, ram, ram_bytes };
    struct stat status;

    if (!in || fstat(fileno(in), &status) != 0) {
        return -errno;
    }
    TRY(kmr_ctl_transfer_xml_copy_head(in, out));
    TRY(kmr_ctl_ram_stream_join(&stream));
    if (fflush(out) != 0 || ftruncate(fd, ftello(out)) != 0) {
        return -errno;
    }
    /* transfer_save.c takes the mtime for the time of the save. */
    futimens(fd, (struct timespec[]){ status.st_atim, status.st_mtim });
    return fsync(fd) == 0 && rename(scratch, path) == 0 ? 0 : -errno;
}

static int map_and_join(const json_t *split, const char *vm, const char *path,
                        const char *scratch)
{
    uint64_t bytes = (uint64_t)kmr_ctl_json_int(split, "bytes");
    KMR_CTL_FD_AUTO int fd = fetch_ram(split);

    if (fd < 0) {
        return fd;
    }
    void *ram = mmap(NULL, bytes, PROT_READ, MAP_SHARED, fd, 0);
    int err = ram == MAP_FAILED ? -errno : join(ram, bytes, vm, path, scratch);

    munmap(ram, bytes);
    return err;
}

kmr_err kmr_ctl_split_state_join(const struct kmr_ctl_transfer *transfer)
{
    g_autofree char *path = kmr_saved_state_path(transfer->vm);
    g_autofree char *scratch = kmr_saved_state_retired_path(transfer->vm);
    const json_t *split = find_split(transfer);

    if (!split) {
        return 0;
    }
    printf("Writing the guest's memory to %s\n", path);
    int err = map_and_join(split, transfer->vm, path, scratch);

    unlink(scratch);
    return err ? kmr_ctl_fail(err, "cannot write %s: %s", path, strerror(-err))
               : 0;
}
