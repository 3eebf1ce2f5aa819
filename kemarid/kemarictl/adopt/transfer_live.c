/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Migrates a guest into a split state, hands its RAM to a holder, and ends the
 * old QEMU. See transfer_live.h.
 */
#include "kemarictl/adopt/transfer_live.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/mman.h>
#include <unistd.h>

#include <glib.h>

#include "common/qemu_package.h"
#include "hypervisor/guest_ram.h"
#include "hypervisor/memory_use.h"
#include "hypervisor/qmp.h"
#include "hypervisor/saved_state.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/adopt/pipe_migration.h"
#include "kemarictl/adopt/split_state.h"
#include "kemarictl/adopt/transfer_xml.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/local_domain.h"

#define HELP_TIMEOUT_MS 120000u
#define EXIT_TIMEOUT_MS 15000u /* and 1 ms for each MiB that QEMU frees */
#define RESERVE_MIB 512u

const char *kmr_ctl_transfer_live_obstacle(const struct kmr_ctl_domain *live)
{
    /* One plain file cannot stand for these kinds of memory. */
    const xmlNode *special =
        kmr_xml_find(live->root,
                     "cpu/numa | numatune | memoryBacking/*[self::hugepages or "
                     "self::locked or @mode='immediate' or @type='file' or "
                     "(@mode='shared' and not(../source/@type='memfd'))]");
    uint64_t needed_mib = (live->memory_bytes >> 20) + RESERVE_MIB;
    uint64_t free_mib = (uint64_t)kmr_proc_available_kib() >> 10;

    if (special) {
        return kmr_ctl_text("its memory has the setting <%s>", special->name);
    }
    if (free_mib < needed_mib) {
        return kmr_ctl_text("that needs %" PRIu64 " MiB of this host's "
                            "memory, and %" PRIu64 " MiB are available",
                            needed_mib, free_mib);
    }
    return NULL;
}

/*
 * Under TCG, a stock QEMU loses writes after it has read the dirty log of a
 * running guest (`lost_pages` in docs/develop/qemu-bugs.md). With a downtime
 * limit of 0, it makes one pass, and reads the log again only in the pause. In
 * a release, the guest leaves Kemari's QEMU, which has the fix.
 */
static bool needs_one_pass(const struct kmr_ctl_transfer *transfer,
                           const struct kmr_ctl_domain *live)
{
    return !kmr_ctl_transfer_goes_back(transfer) &&
           !kmr_xml_prop_is(live->root, "type", "kvm");
}

static FILE *create_file(const char *path)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    return fd < 0 ? NULL : fdopen(fd, "w");
}

/* Unmapping would lengthen the pause, so the mapping stays until the exit. */
static uint8_t *map_new_ram(int fd, uint64_t bytes)
{
    void *ram =
        fd < 0 || ftruncate(fd, (off_t)bytes) != 0
            ? MAP_FAILED
            : mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (ram == MAP_FAILED) {
        return NULL;
    }
    madvise(ram, bytes, MADV_HUGEPAGE);
    madvise(ram, bytes, MADV_DONTFORK);
    madvise(ram, bytes, MADV_DONTDUMP);
    return ram;
}

static void set_oom_score(int score)
{
    struct kmr_proc self;

    if (kmr_proc_read(getpid(), &self) == 0) {
        kmr_proc_set_oom_score(&self, score);
    }
}

/* Migrates the guest into `ram_fd` and the file `path`. */
static kmr_err receive(struct kmr_ctl_transfer *transfer,
                       const struct kmr_ctl_domain *live, int ram_fd,
                       const char *path)
{
    g_autoptr(FILE) file = create_file(path);
    struct kmr_ctl_ram_stream stream = {
        .out = file,
        .ram = file ? map_new_ram(ram_fd, live->memory_bytes) : NULL,
        .ram_bytes = live->memory_bytes,
    };
    json_t *split =
        stream.ram ? kmr_ctl_split_state_new(file, stream.ram_bytes) : NULL;

    if (!split) {
        return kmr_ctl_fail(-EIO, "cannot create %s or its memory: %s", path,
                            strerror(errno));
    }
    json_object_set_new(transfer->evidence, "split", split);
    TRY(kmr_ctl_transfer_store(transfer));
    TRY(kmr_ctl_transfer_xml_write_head(transfer->vm, live->root->doc, file));
    struct kmr_ctl_ram_holder holder = kmr_ctl_split_state_holder(split);

    kmr_memory_use_announce(getpid());
    /* If the host runs out of memory, the copy must die and not a guest. */
    set_oom_score(KMR_PROC_OOM_FIRST);
    int err =
        kmr_ctl_pipe_migration_run(transfer->vm, needs_one_pass(transfer, live),
                                   stream, &holder);

    set_oom_score(0);
    if (err) {
        g_autofree char *reason = g_strdup(kmr_ctl_last_error());

        return kmr_ctl_fail(err,
                            "the live migration of %s has failed: %s; "
                            "to pause the guest instead, add --save",
                            transfer->vm, g_strchomp(reason));
    }
    return 0;
}

static kmr_err commit(const struct kmr_ctl_transfer *transfer, int ram_fd,
                      const char *scratch)
{
    const char *vm = transfer->vm;
    const json_t *split = json_object_get(transfer->evidence, "split");
    struct kmr_ctl_ram_holder holder = kmr_ctl_split_state_holder(split);
    uint32_t mib = (uint32_t)(kmr_ctl_json_int(split, "bytes") >> 20);
    struct kmr_ctl_wait wait = { .timeout_ms = EXIT_TIMEOUT_MS + mib,
                                 .interval_ms = 5 };
    g_autofree char *path = kmr_saved_state_path(vm);
    struct kmr_proc qemu;
    int err = rename(scratch, path) == 0 ? 0 : -errno;

    if (!err) {
        err = kmr_proc_of_domain(NULL, vm, NULL, &qemu);
    }
    if (!err) {
        err = kmr_ctl_ram_holder_start(&holder, ram_fd, path, &qemu);
    }
    if (err) {
        return kmr_ctl_fail(err, "cannot keep the memory of %s: %s", vm,
                            strerror(-err));
    }
    while (kmr_ctl_wait_next(&wait) && kmr_proc_alive(&qemu) == 1) {
        continue; /* libvirt would poll only every 200 ms. */
    }
    /* This awaits libvirt's cleanup. It fails if that is done already. */
    QUIETLY(kmr_ctl_local_domain_run(KMR_ARGV("destroy", vm), NULL));
    return 0;
}

/* The emulator of 0.3 lacks this property, and maps only a memfd. */
static bool maps_tmpfs(const char *emulator)
{
    g_autofree char *help = NULL;

    return QUIETLY(kmr_ctl_program_run(KMR_ARGV(emulator, "-device",
                                                "kemari-memory,help"),
                                       NULL, HELP_TIMEOUT_MS, &help)) == 0 &&
           strstr(help, "ram-dir");
}

/* kemarid may choose any installed release, and a released guest keeps its. */
static bool next_qemu_maps_tmpfs(const struct kmr_ctl_transfer *transfer,
                                 const struct kmr_ctl_domain *live)
{
    const char *configured = kmr_ctl_settings()->emulator;
    struct kmr_releases releases;

    if (kmr_ctl_transfer_goes_back(transfer)) {
        return live->emulator && maps_tmpfs(live->emulator);
    }
    if (configured[0]) {
        return maps_tmpfs(configured);
    }
    kmr_qemu_package_list(&releases);
    for (unsigned i = 0; i < releases.count; i++) {
        if (!maps_tmpfs(kmr_qemu_package_path(releases.list[i], false))) {
            return false;
        }
    }
    return releases.count != 0;
}

static kmr_err save_split(struct kmr_ctl_transfer *transfer,
                          const struct kmr_ctl_domain *live,
                          kmr_ctl_transfer_live_cb cb, void *user)
{
    g_autofree char *scratch = kmr_saved_state_retired_path(transfer->vm);
    KMR_CTL_FD_AUTO int ram_fd =
        kmr_guest_ram_create(next_qemu_maps_tmpfs(transfer, live));

    TRY(receive(transfer, live, ram_fd, scratch));
    TRY(cb(user));
    return commit(transfer, ram_fd, scratch);
}

kmr_err kmr_ctl_transfer_live_save(struct kmr_ctl_transfer *transfer,
                                   const struct kmr_ctl_domain *live,
                                   kmr_ctl_transfer_live_cb cb, void *user)
{
    int err = save_split(transfer, live, cb, user);

    if (err) {
        QUIETLY(kmr_ctl_transfer_live_abandon(transfer->vm));
    }
    return err;
}

kmr_err kmr_ctl_transfer_live_has_paused(const char *vm)
{
    json_auto_t *info = NULL;
    int err = kmr_ctl_local_domain_qmp(vm, KMR_QMP("query-status"), &info);

    return err ? err : kmr_ctl_json_is(info, "status", "postmigrate");
}

kmr_err kmr_ctl_transfer_live_abandon(const char *vm)
{
    int paused = kmr_ctl_transfer_live_has_paused(vm);

    return paused <= 0 ? paused
                       : kmr_ctl_local_domain_run(KMR_ARGV("resume", vm), NULL);
}
