/*
 * Kemari: guest RAM that outlives its QEMU
 *
 * If the guest's RAM is a memfd, management can keep it open after the QEMU has
 * ended, and pass it to the next standby on that host.  Nothing is assumed
 * about its contents: the primary either compares each page (ram-compare.c), or
 * overwrites it.
 *
 * That is sound only if the old QEMU can no longer write to the memory.  Its
 * exit does not prove this, because a disk read may still be in flight.  So
 * each QEMU has an OFD lock on the open file that it maps.  Linux drops the
 * lock with the mapping, and removes the mapping only after all requests of
 * Linux AIO are complete.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "hw/boards.h"
#include "migration/migration.h"
#include "monitor/monitor.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qemu/error-report.h"
#include "qemu/madvise.h"
#include "qemu/memfd.h"
#include "qemu/mmap-alloc.h"
#include "qobject/qdict.h"
#include "system/hostmem.h"
#include "system/runstate.h"
#include "system/system.h"
#include "compat.h"
#include "kept-memory.h"
#include "ram-compare.h"

/*
 * Linux tears io_uring down asynchronously.  And a thread that is killed in a
 * direct read from NFS leaves its request behind.
 */
static bool reads_may_outlive_qemu(BlockDriverState *bs)
{
    const char *aio = bs->options ? qdict_get_try_str(bs->options, "aio") :
                                    NULL;

    if (!aio) {
        aio = bs->open_flags & BDRV_O_IO_URING ? "io_uring" :
              bs->open_flags & BDRV_O_NATIVE_AIO ? "native" : "threads";
    }
    return !strcmp(aio, "io_uring") ||
           (!strcmp(aio, "threads") && bs->open_flags & BDRV_O_NOCACHE &&
            bs->drv && !strcmp(bs->drv->format_name, "file"));
}

/* Sealing keeps other processes from truncating the guest's RAM. */
static bool is_sealed_memfd(int fd)
{
    int seals = fcntl(fd, F_GET_SEALS);

    return seals >= 0 && seals & F_SEAL_SHRINK &&
           qemu_fd_getpagesize(fd) == qemu_real_host_page_size();
}

/* Returns the guest's RAM if it can pass from one QEMU to the next. */
static RAMBlock *keepable_ram(Error **errp)
{
    HostMemoryBackend *backend = current_machine->memdev;
    RAMBlock *rb = kemari_ram_compare_block(errp);
    BlockDriverState *bs = NULL;

    if (!rb) {
        return NULL;
    }
    if (!qemu_ram_is_shared(rb) || rb->fd_offset || !is_sealed_memfd(rb->fd)) {
        error_setg(errp, "the guest's RAM is not a shared memfd with normal "
                   "pages");
        return NULL;
    }
    /* A new QEMU would allocate its RAM while the old one is still kept. */
    if (backend->prealloc || should_mlock(mlock_state)) {
        error_setg(errp, "the guest's RAM is preallocated or locked");
        return NULL;
    }
    if (backend->policy != HOST_MEM_POLICY_DEFAULT) {
        error_setg(errp, "the guest's RAM has a NUMA policy");
        return NULL;
    }
    while ((bs = bdrv_next_all_states(bs))) {
        if (reads_may_outlive_qemu(bs)) {
            error_setg(errp, "a read from '%s' could outlive its QEMU: use "
                       "aio=native", bs->filename);
            return NULL;
        }
    }
    return rb;
}

static bool lock_file(int fd)
{
    struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };

    return fcntl(fd, F_OFD_SETLK, &lock) == 0;
}

void kemari_kept_memory_lock(void)
{
    RAMBlock *rb = keepable_ram(NULL);

    if (rb) {
        lock_file(rb->fd);
    }
}

/* Maps @fd in place of @rb's file.  A failure leaves @rb as it was. */
static bool replace_file(RAMBlock *rb, int fd, Error **errp)
{
    size_t size = rb->max_length;
    void *area = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (area == MAP_FAILED) {
        error_setg_errno(errp, errno, "cannot map the kept memory");
        return false;
    }
    /* The balloon discards pages through the descriptor, so it must follow. */
    if (mremap(area, size, size, MREMAP_MAYMOVE | MREMAP_FIXED,
               rb->host) == MAP_FAILED ||
        dup3(fd, rb->fd, O_CLOEXEC) < 0) {
        /* The RAM may be unmapped now.  This QEMU has no guest to lose. */
        error_report("kemari: cannot replace the guest's RAM: %s",
                     strerror(errno));
        exit(EXIT_FAILURE);
    }
    qemu_madvise(rb->host, size, QEMU_MADV_HUGEPAGE);
    qemu_madvise(rb->host, size, QEMU_MADV_DONTFORK);
    if (!current_machine->memdev->dump ||
        !machine_dump_guest_core(current_machine)) {
        qemu_madvise(rb->host, size, QEMU_MADV_DONTDUMP);
    }
    return true;
}

static void reuse_memory(int fd, Error **errp)
{
    RAMBlock *rb;
    struct stat st;

    if (!runstate_check(RUN_STATE_INMIGRATE) ||
        migration_incoming_get_current()->state != MIGRATION_STATUS_NONE) {
        error_setg(errp, "memory can be reused only before migrate-incoming");
        return;
    }
    rb = keepable_ram(errp);
    if (!rb) {
        return;
    }
    if (!is_sealed_memfd(fd) || fstat(fd, &st) < 0) {
        error_setg(errp, "the kept memory is not a sealed memfd with normal "
                   "pages");
    } else if (st.st_size != rb->max_length) {
        error_setg(errp, "the kept memory has %" PRIu64 " bytes, but the guest "
                   "has %" PRIu64, (uint64_t)st.st_size,
                   (uint64_t)rb->max_length);
    } else if (!lock_file(fd)) {
        error_setg(errp, "the previous QEMU can still write to the kept "
                   "memory");
    } else if (replace_file(rb, fd, errp)) {
        kemari_ram_compare_offer();
    }
}

void qmp_x_kemari_reuse_memory(const char *fdname, Error **errp)
{
    int fd = monitor_get_fd(monitor_cur(), fdname, errp);

    if (fd >= 0) {
        reuse_memory(fd, errp);
        close(fd);
    }
}
