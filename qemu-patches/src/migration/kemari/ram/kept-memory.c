/*
 * Kemari: guest RAM that outlives its QEMU
 *
 * With "-global kemari-memory.keep-ms=N", the guest's RAM is a file
 * (ram-file.c).  Management keeps it open after the QEMU has ended, and passes
 * it to the next standby on that host.  The primary then sends only the pages
 * that differ (ram-compare.c).
 *
 * That is sound only if the old QEMU can no longer write to the memory.  Its
 * exit does not prove this, because a disk read may still be in flight.  So
 * each QEMU has an OFD lock on the open file that it maps.  Linux drops the
 * lock with the mapping, and removes the mapping only after all requests of
 * Linux AIO are complete.
 *
 * The file ends with a stamp, which says where the RAM may differ from that of
 * the last peer (ram-log.c).  It is valid at every instant at which QEMU could
 * be killed, or else absent.  Without a stamp, every page is compared.
 *
 * A saved state can refer to such a file in place of its pages; see
 * load_reference().
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/block_int.h"
#include "exec/target_page.h"
#include "hw/boards.h"
#include "hw/qdev-properties.h"
#include "io/channel-socket.h"
#include "migration/kemari.h"
#include "migration/migration.h"
#include "migration/options.h"
#include "migration/qemu-file.h"
#include "migration/register.h"
#include "monitor/monitor.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qemu/bitmap.h"
#include "qemu/coroutine.h"
#include "qemu/error-report.h"
#include "qemu/madvise.h"
#include "qobject/qdict.h"
#include "system/block-backend.h"
#include "system/cpus.h"
#include "system/hostmem.h"
#include "system/kvm.h"
#include "system/runstate.h"
#include "system/system.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/ram-file.h"
#include "kept-memory.h"
#include "ram-log.h"

#define TYPE_KEMARI_MEMORY "kemari-memory"
OBJECT_DECLARE_SIMPLE_TYPE(KemariMemory, KEMARI_MEMORY)

/* Like the migration object, this is a device only for the sake of -global. */
struct KemariMemory {
    DeviceState parent_obj;
    uint32_t keep_ms;
    char *dir;
};

#define DEFAULT_DIR "/run/kemari/ram"

/* Change this number with the layout or the meaning of the stamp. */
#define STAMP_MAGIC 0x4b4d5301

#define LOCK_POLL_MS 10

typedef struct KemariStamp {
    uint32_t magic;             /* STAMP_MAGIC if the last two fields count */
    uint32_t unsafe;            /* The lock does not cover all disk reads. */
    QemuUUID pair;
    unsigned long pages[];
} KemariStamp;

/*
 * Protected by the BQL, but @kept_ram is constant during a migration.  Both
 * pointers are NULL if the RAM is not kept.
 */
static RAMBlock *kept_ram;
static KemariStamp *stamp;
static bool was_stamped;        /* when the incoming migration began */
static bool is_dedicated;       /* A change log relies on the RAM's content. */
static bool has_small_pages;    /* The RAM is a file without huge pages. */
static char *ram_dir;

static uint64_t ram_pages(const RAMBlock *rb)
{
    return rb->max_length / qemu_target_page_size();
}

static size_t stamp_size(const RAMBlock *rb)
{
    return ROUND_UP(sizeof(KemariStamp) +
                    BITS_TO_LONGS(ram_pages(rb)) * sizeof(unsigned long),
                    qemu_real_host_page_size());
}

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

static bool check_disks(Error **errp)
{
    BlockDriverState *bs = NULL;

    while ((bs = bdrv_next_all_states(bs))) {
        if (reads_may_outlive_qemu(bs)) {
            error_setg(errp, "a read from '%s' could outlive its QEMU: use "
                       "aio=native", bs->filename);
            return false;
        }
    }
    return true;
}

void kemari_kept_memory_check_disks(void)
{
    if (stamp && !check_disks(NULL)) {
        stamp->unsafe = true;
    }
}

/* Fails if a kept file would lack something that @backend provides. */
static bool check_backend(HostMemoryBackend *backend, Error **errp)
{
    RAMBlock *rb = backend->mr.ram_block;

    if (rb->fd >= 0 && !kemari_ram_file_is_valid(ram_dir, rb->fd)) {
        error_setg(errp, "the guest's RAM is a file, or has huge pages");
        return false;
    }
    /* A new QEMU would allocate its RAM while the old one is still kept. */
    if (backend->prealloc || should_mlock(mlock_state)) {
        error_setg(errp, "the guest's RAM is preallocated or locked");
        return false;
    }
    if (backend->policy != HOST_MEM_POLICY_DEFAULT) {
        error_setg(errp, "the guest's RAM has a NUMA policy");
        return false;
    }
    return true;
}

static bool lock_file(int fd)
{
    struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };

    return fcntl(fd, F_OFD_SETLK, &lock) == 0;
}

/*
 * Maps the locked file @fd in place of @rb's memory, and takes the descriptor.
 * A failure leaves both as they were.
 */
static bool replace_ram(RAMBlock *rb, int fd, Error **errp)
{
    size_t size = rb->max_length;
    uint8_t *area = mmap(NULL, size + stamp_size(rb), PROT_READ | PROT_WRITE,
                         MAP_SHARED, fd, 0);

    if (area == MAP_FAILED) {
        error_setg_errno(errp, errno, "cannot map the RAM's file");
        return false;
    }
    /* A child of QEMU must not hold the lock. */
    qemu_madvise(area, size + stamp_size(rb), QEMU_MADV_DONTFORK);
    if (mremap(area, size, size, MREMAP_MAYMOVE | MREMAP_FIXED,
               rb->host) == MAP_FAILED) {
        /* The RAM may be unmapped now.  This QEMU has no guest to lose. */
        error_report("kemari: cannot replace the guest's RAM: %s",
                     strerror(errno));
        exit(EXIT_FAILURE);
    }
    qemu_madvise(rb->host, size, QEMU_MADV_HUGEPAGE);
    if (!current_machine->memdev->dump ||
        !machine_dump_guest_core(current_machine)) {
        qemu_madvise(rb->host, size, QEMU_MADV_DONTDUMP);
    }
    if (stamp) {
        munmap(stamp, stamp_size(rb));
    }
    if (rb->fd >= 0) {
        close(rb->fd);
    }
    /* The balloon discards pages through the descriptor. */
    rb->fd = fd;
    rb->flags |= RAM_SHARED;
    kept_ram = rb;
    stamp = (KemariStamp *)(area + size);
    has_small_pages = !kemari_ram_file_gets_huge_pages(ram_dir, fd);
    return true;
}

static bool create_file(RAMBlock *rb, Error **errp)
{
    int fd = kemari_ram_file_create(ram_dir, rb->max_length + stamp_size(rb),
                                    errp);

    if (fd < 0) {
        return false;
    }
    if (!lock_file(fd)) {
        error_setg_errno(errp, errno, "cannot lock the RAM's file");
    } else if (replace_ram(rb, fd, errp)) {
        return true;
    }
    close(fd);
    return false;
}

void kemari_kept_memory_unstamp(void)
{
    if (stamp) {
        qatomic_set_mb(&stamp->magic, 0);
    }
}

void kemari_kept_memory_dedicate(void)
{
    kemari_kept_memory_unstamp();
    is_dedicated = true;
}

void kemari_kept_memory_stamp(void)
{
    if (stamp && kemari_ram_log_pair()) {
        kemari_kept_memory_unstamp();
        stamp->pair = *kemari_ram_log_pair();
        bitmap_zero(stamp->pages, ram_pages(kept_ram));
        kemari_ram_log_merge(stamp->pages);
        qatomic_store_release(&stamp->magic, STAMP_MAGIC);
    }
}

const unsigned long *kemari_kept_memory_resume(const QemuUUID *pair)
{
    if (!was_stamped || !qemu_uuid_is_equal(&stamp->pair, pair)) {
        return NULL;
    }
    qatomic_set(&stamp->magic, STAMP_MAGIC);
    return stamp->pages;
}

/*
 * KVM has not mapped any of a new primary's RAM yet.  With a dirty log, it maps
 * one small page per fault, and logs even a read as a write.  That is too much
 * overhead for a log that helps only if the old primary is still alive.
 */
void kemari_kept_memory_failed_over(void)
{
    if (kvm_enabled() && !has_small_pages) {
        kemari_ram_log_forget();
    }
}

/* An incoming migration and loadvm write to RAM without the dirty log. */
static int load_setup(QEMUFile *f, void *opaque, Error **errp)
{
    was_stamped = stamp && stamp->magic == STAMP_MAGIC;
    kemari_kept_memory_unstamp();
    kemari_ram_log_forget();
    return 0;
}

void kemari_kept_memory_find_data(RAMBlock *rb, unsigned long *pages)
{
    size_t page_size = qemu_target_page_size();
    off_t size = rb->used_length, data, hole = 0;

    while (rb == kept_ram) {
        data = kemari_ram_file_seek_data(rb->fd, hole, size);
        if (data == size) {
            return;
        }
        hole = lseek(rb->fd, data, SEEK_HOLE);
        if (hole < 0) {
            break;
        }
        hole = MIN(MAX(hole, data + page_size), size);
        bitmap_set(pages, data / page_size, (hole - data) / page_size);
    }
    bitmap_set(pages, 0, size / page_size);
}

/* With async-teardown, the previous QEMU's mapping outlasts its exit. */
static bool coroutine_fn wait_for_lock(int fd, uint32_t timeout_ms)
{
    int64_t end_ms = qemu_clock_get_ms(QEMU_CLOCK_REALTIME) + timeout_ms;

    while (!lock_file(fd)) {
        if (qemu_clock_get_ms(QEMU_CLOCK_REALTIME) >= end_ms) {
            return false;
        }
        qemu_co_sleep_ns(QEMU_CLOCK_REALTIME, LOCK_POLL_MS * SCALE_MS);
    }
    return true;
}

static bool coroutine_fn reuse_memory(int fd, uint32_t timeout_ms, Error **errp)
{
    KemariStamp old;
    struct stat st;

    if (!runstate_check(RUN_STATE_INMIGRATE) ||
        migration_incoming_get_current()->state != MIGRATION_STATUS_NONE) {
        error_setg(errp, "memory can be reused only before migrate-incoming");
    } else if (is_dedicated) {
        error_setg(errp, "a spare cannot replace its memory");
    } else if (!kept_ram) {
        error_setg(errp, "this QEMU does not keep its memory");
    } else if (!kemari_ram_file_is_valid(ram_dir, fd) || fstat(fd, &st) < 0) {
        error_setg(errp, "the kept memory is neither in '%s', nor a sealed "
                   "memfd with normal pages", ram_dir);
    } else if (st.st_size != kept_ram->max_length + stamp_size(kept_ram)) {
        error_setg(errp, "the kept memory is that of a guest of another size");
    } else if (!wait_for_lock(fd, timeout_ms) ||
               pread(fd, &old, sizeof(old), kept_ram->max_length) < 0 ||
               old.unsafe) {
        error_setg(errp, "the previous QEMU can still write to the kept "
                   "memory");
    } else {
        return replace_ram(kept_ram, fd, errp);
    }
    return false;
}

void coroutine_fn qmp_x_kemari_reuse_memory(const char *fdname,
                                            uint32_t timeout_ms, Error **errp)
{
    int fd = monitor_get_fd(monitor_cur(), fdname, errp);

    if (fd >= 0 && !reuse_memory(fd, timeout_ms, errp)) {
        close(fd);
    }
}

/* Sends @secret to the Unix socket @path, and returns the file, or -1. */
static int fetch_memory(char *path, const char *secret, Error **errp)
{
    SocketAddress address = { .type = SOCKET_ADDRESS_TYPE_UNIX,
                              .u.q_unix.path = path };
    g_autoptr(QIOChannelSocket) sioc = qio_channel_socket_new();
    QIOChannel *ioc = QIO_CHANNEL(sioc);
    char byte;
    struct iovec iov = { &byte, 1 };
    g_autofree int *fds = NULL;
    size_t nfds = 0;

    if (qio_channel_socket_connect_sync(sioc, &address, errp) < 0 ||
        qio_channel_write_all(ioc, secret, strlen(secret), errp) < 0 ||
        qio_channel_readv_full(ioc, &iov, 1, &fds, &nfds, 0, errp) < 0) {
        return -1;
    }
    if (nfds == 0) {
        error_setg(errp, "'%s' has sent no file descriptor", path);
        return -1;
    }
    return fds[0];
}

static bool map_fetched_memory(char *path, const char *secret, Error **errp)
{
    HostMemoryBackend *backend = current_machine->memdev;
    RAMBlock *rb = backend->mr.ram_block;
    int fd = check_backend(backend, errp) ? fetch_memory(path, secret, errp)
                                          : -1;

    if (fd < 0) {
        return false;
    }
    if (!kemari_ram_file_adopt(ram_dir, fd, rb->max_length + stamp_size(rb)) ||
        !lock_file(fd)) {
        error_setg_errno(errp, errno, "cannot resize, seal or lock the file");
    } else if (replace_ram(rb, fd, errp)) {
        kemari_kept_memory_check_disks();
        return true;
    }
    close(fd);
    return false;
}

/*
 * Management can receive a live migration from a QEMU without Kemari, and put
 * its pages into a file.  It replaces them in the stream by this section, so
 * the time to load that stream does not depend on the size of the RAM.
 */
static int load_reference(QEMUFile *f, void *opaque, int version_id)
{
    char path[256], secret[256];
    Error *err = NULL;

    if (!runstate_check(RUN_STATE_INMIGRATE) || migrate_kemari() ||
        !qemu_get_counted_string(f, path) ||
        !qemu_get_counted_string(f, secret)) {
        return -EINVAL;
    }
    if (!map_fetched_memory(path, secret, &err)) {
        error_reportf_err(err, "kemari: cannot map the saved memory: ");
        return -EIO;
    }
    return 0;
}

/* A read that has stopped the guest may have filled a part of its buffer. */
static bool has_failed_request(void)
{
    for (BlockBackend *blk = blk_all_next(NULL); blk; blk = blk_all_next(blk)) {
        if (blk_iostatus(blk) != BLOCK_DEVICE_IO_STATUS_OK) {
            return true;
        }
    }
    return false;
}

/*
 * Nothing may write to RAM after the stamp, so this holds the BQL to the end.
 * It flushes nothing, because another QEMU may own the disks by now.
 */
void qmp_x_kemari_retire(Error **errp)
{
    CPUFrozenTicks ticks;

    bdrv_drain_all_begin();
    /* After pause_all_vcpus(), the stream thread could have thawed them. */
    vm_freeze(&ticks);
    if (kemari_ram_log_pair() && !runstate_check(RUN_STATE_INMIGRATE) &&
        !has_failed_request()) {
        kemari_kept_memory_stamp();
    }
    /* The exit would unmap all RAM before it releases the images' locks. */
    qemu_close_all_open_fd(NULL, 0);
    _exit(EXIT_SUCCESS);
}

/* Nothing has written to RAM yet: the ROMs are copied at the first reset. */
static void machine_done(Notifier *notifier, void *opaque)
{
    static const SaveVMHandlers handlers = {
        .load_setup = load_setup,
        .load_state = load_reference,
    };
    Object *options = object_new(TYPE_KEMARI_MEMORY);
    uint32_t keep_ms = KEMARI_MEMORY(options)->keep_ms;
    HostMemoryBackend *backend = current_machine->memdev;
    Error *err = NULL;

    ram_dir = g_strdup(KEMARI_MEMORY(options)->dir ?: DEFAULT_DIR);
    object_unref(options);
    if (backend) {
        register_savevm_live(TYPE_KEMARI_MEMORY, 0, 1, &handlers, NULL);
    }
    if (!keep_ms) {
        return;
    }
    if (!backend) {
        warn_report("kemari: memory is not kept: it has several backends");
        return;
    }
    kemari_ram_log_init(backend->mr.ram_block, keep_ms);
    if (!check_backend(backend, &err) || !check_disks(&err) ||
        !create_file(backend->mr.ram_block, &err)) {
        warn_reportf_err(err, "kemari: memory is not kept: ");
    }
}

static const Property kemari_memory_properties[] = {
    DEFINE_PROP_UINT32("keep-ms", KemariMemory, keep_ms, 0),
    DEFINE_PROP_STRING("ram-dir", KemariMemory, dir),
};

static void kemari_memory_class_init(ObjectClass *klass, KemariClassData *data)
{
    DeviceClass *dc = DEVICE_CLASS(klass);

    dc->user_creatable = false;
    device_class_set_props(dc, kemari_memory_properties);
}

static void kemari_memory_register(void)
{
    static const TypeInfo info = {
        .name = TYPE_KEMARI_MEMORY,
        .parent = TYPE_DEVICE,
        .instance_size = sizeof(KemariMemory),
        .class_init = kemari_memory_class_init,
    };
    static Notifier notifier = { .notify = machine_done };

    type_register_static(&info);
    qemu_add_machine_init_done_notifier(&notifier);
}

type_init(kemari_memory_register);
