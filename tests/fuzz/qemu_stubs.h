/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_FUZZ_QEMU_STUBS_H
#define KMR_FUZZ_QEMU_STUBS_H

/*
 * Stubs for the parts of QEMU that the fuzzed engine files use. The build
 * script substitutes this file for QEMU's headers, except those for byte
 * order, I/O vectors and UUIDs.
 */

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
#include <glib.h>

#define coroutine_fn
#define HOST_BIG_ENDIAN (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__)
#undef ARRAY_SIZE
#define ARRAY_SIZE(x) (sizeof(x) / sizeof((x)[0]))
#define ROUND_UP(n, d) (((n) + (d)-1) / (d) * (d))
#define DIV_ROUND_UP(n, d) (((n) + (d)-1) / (d))
#define ROUND_DOWN(n, d) ((n) / (d) * (d))

/* ---- bits ---- */

#define BITS_PER_LONG (8 * sizeof(long))
#define ctz32 __builtin_ctz
#define ctz64 __builtin_ctzll
#define ctzl __builtin_ctzl
#define ctpop64 __builtin_popcountll
#define ctpopl __builtin_popcountl
#define bitmap_new(n) g_new0(unsigned long, (n) / BITS_PER_LONG + 1)
#define BIT_MASK(n) (1UL << (n) % BITS_PER_LONG)
#define set_bit(n, map) ((map)[(n) / BITS_PER_LONG] |= BIT_MASK(n))
#define clear_bit(n, map) ((map)[(n) / BITS_PER_LONG] &= ~BIT_MASK(n))
#define test_bit(n, map) ((map)[(n) / BITS_PER_LONG] & BIT_MASK(n))

/* ---- threads: the targets have one ---- */

typedef int QemuMutex;
typedef struct CPUState CPUState;
#define qemu_mutex_init(lock) ((void)(lock))
#define QEMU_LOCK_GUARD(lock) ((void)(lock))
#define WITH_QEMU_LOCK_GUARD(lock)
#define bql_locked() false
#define BQL_LOCK_GUARD() ((void)0)
#define cpu_job_start(func, opaque, max) 0
#define cpu_job_finish(cancel) abort()
typedef struct MachineState {
    struct {
        unsigned cpus;
    } smp;
} MachineState;
#define current_machine (&(MachineState){ { 1 } })
#define NANOSECONDS_PER_SECOND 1000000000LL
#define get_clock() 0

/* ---- errors ---- */

typedef struct Error Error;
void error_setg(Error **errp, const char *format, ...) G_GNUC_PRINTF(2, 3);
#define error_setg_errno(errp, number, ...) error_setg(errp, __VA_ARGS__)
void error_prepend(Error **errp, const char *format, ...) G_GNUC_PRINTF(2, 3);
void error_propagate(Error **errp, Error *err);
Error *error_copy(const Error *err);
void error_free(Error *err);
void error_report(const char *format, ...) G_GNUC_PRINTF(1, 2);

/* ---- the channel, which reads the fuzzer's input ---- */

typedef struct QIOChannel {
    int fd;
    struct QIOChannel *master; /* only with TLS */
} QIOChannel;
typedef QIOChannel QIOChannelSocket, QIOChannelTLS;
typedef struct QEMUFile QEMUFile;
#define QIO_CHANNEL_ERR_BLOCK (-2)
#define TYPE_QIO_CHANNEL_SOCKET "socket"
#define TYPE_QIO_CHANNEL_TLS "tls"
#define object_dynamic_cast(obj, type) \
    (!((QIOChannel *)(obj))->master == ((type)[0] == 's') ? (obj) : NULL)
#define QIO_CHANNEL(obj) (obj)
typedef int KemariBottleneck;
typedef struct KemariInfo KemariInfo;
#define qio_channel_set_blocking(ioc, enabled, errp) 0
#define qio_channel_set_delay(ioc, enabled) ((void)(ioc))
#define SCALE_US 1000
/* The targets do not wait for two things at once, and read nothing ahead. */
typedef struct EventNotifier EventNotifier;
#define event_notifier_get_fd(notifier) (abort(), -1)
#define event_notifier_test_and_clear(notifier) abort()
#define qemu_poll_ns(fds, n, ns) abort()
#define qio_channel_read(ioc, buf, size, errp) (abort(), -1)
ssize_t qio_channel_readv(QIOChannel *ioc, const struct iovec *iov, size_t n,
                          Error **errp);
ssize_t qio_channel_writev(QIOChannel *ioc, const struct iovec *iov, size_t n,
                           Error **errp);
size_t qemu_get_buffer(QEMUFile *f, uint8_t *buf, size_t size);

/* The build script redirects the engine's calls to these functions. */
struct pollfd;
int fuzz_poll(struct pollfd *fds, unsigned long n, int timeout_ms);
gint64 fuzz_time(void);
void *fuzz_mmap(void *at, size_t size, int prot, int flags, int fd, off_t from);
int fuzz_munmap(void *at, size_t size);
#define should_mlock(state) false

/* ---- guest RAM ---- */

typedef struct RAMBlock {
    uint8_t *host;
    uint64_t used_length, max_length;
    char idstr[256];
    bool ignored;
} RAMBlock;
#define FUZZ_BLOCKS 3
extern RAMBlock fuzz_blocks[FUZZ_BLOCKS];
#define RAMBLOCK_FOREACH_NOT_IGNORED(rb)                         \
    for (rb = fuzz_blocks; rb < fuzz_blocks + FUZZ_BLOCKS; rb++) \
        if (rb->ignored) {                                       \
        } else
#define RCU_READ_LOCK_GUARD() ((void)0)
#define WITH_RCU_READ_LOCK_GUARD()
#define qemu_madvise(at, size, advice) ((void)(at))
typedef void RAMCheckpointFunc(void *opaque, uint32_t block, unsigned long word,
                               unsigned long pages);
void ram_checkpoint_take(RAMCheckpointFunc *func, void *opaque, uint64_t *room);
void ram_handle_zero(void *host, uint64_t size);

static inline size_t qemu_target_page_size(void)
{
    return 4096;
}

#define sizeof_field(type, field) sizeof(((type *)0)->field)
#define qemu_isprint(c) ((unsigned char)(c) >= 32 && (unsigned char)(c) < 127)
#define QEMU_VERSION_MAJOR 10
#define QEMU_VERSION_MINOR 0

static inline void pstrcpy(char *buf, int size, const char *text)
{
    g_strlcpy(buf, text, (gsize)size);
}

/* word-diff.c uses the AVX2 encoder if the CPU supports it. */
#if defined(__x86_64__)
#define CONFIG_AVX2_OPT
#define CPUINFO_AVX2 1u
#define cpuinfo_init() \
    (__builtin_cpu_init(), __builtin_cpu_supports("avx2") ? CPUINFO_AVX2 : 0)
#endif

/* iov.c refers to this in a function that is never called. */
void qemu_hexdump(FILE *to, const char *prefix, const void *data, size_t len);

bool buffer_is_zero(const void *data, size_t len);
#define qemu_memalign(alignment, size) g_malloc(size)
#define qemu_vfree g_free

/* ---- the rest of the engine ---- */

typedef enum KemariRole {
    KEMARI_ROLE_NONE,
    KEMARI_ROLE_PRIMARY,
    KEMARI_ROLE_STANDBY,
} KemariRole;
typedef enum KemariCause {
    KEMARI_CAUSE_OTHER,
    KEMARI_CAUSE_STANDBY_DISK,
} KemariCause;
typedef int KemariState;
typedef int KemariPostcopy;
typedef int KemariReason;
typedef struct KemariPrepareOptions KemariPrepareOptions;
typedef struct Notifier Notifier;
typedef struct Stat64 {
    uint64_t value;
} Stat64;
#define stat64_get(stat) ((stat)->value)
#define stat64_set(stat, to) ((stat)->value = (to))
typedef int KemariOverloadPolicy;
typedef uint64_t aligned_uint64_t;

#define qatomic_read(at) (*(at))
#define qatomic_set(at, value) (*(at) = (value))
#define qatomic_set_u64 qatomic_set
#define qatomic_read_u64 qatomic_read
#define qatomic_load_acquire qatomic_read
#define qatomic_fetch_inc(at) ((*(at))++)
#define qatomic_read__nocheck(at) __atomic_load_n(at, __ATOMIC_RELAXED)

/* The targets change the settings of the engine through this name. */
extern struct KemariSettings fuzz_settings;

/* ---- network ---- */

typedef struct Object Object;
typedef struct ObjectClass ObjectClass;
typedef struct NetClientState NetClientState;
typedef struct NetFilterState NetFilterState;
typedef void NetPacketSent(NetClientState *sender, ssize_t result);
#define NET_CLIENT_DRIVER_TAP 1
#define qemu_notify_event() ((void)0)
typedef struct NetClientInfo {
    int type;
    void (*poll)(NetClientState *nc, bool enable);
} NetClientInfo;
struct NetClientState {
    NetClientInfo *info;
    char *name;
    NetClientState *peer;
    int vnet_hdr_len;
};
typedef struct NICConf {
    struct {
        int queues;
    } peers;
} NICConf;
typedef struct NICState {
    NetClientState *ncs;
    NICConf *conf;
} NICState;
struct NetFilterState {
    char *netdev_id;
    NetClientState *netdev;
};
typedef struct UserCreatable UserCreatable;
typedef struct UserCreatableClass {
    bool (*can_be_deleted)(UserCreatable *uc);
} UserCreatableClass;
#define USER_CREATABLE_CLASS(oc) ((UserCreatableClass *)(oc))
typedef struct NetFilterClass {
    void (*setup)(NetFilterState *nf, Error **errp);
    void (*cleanup)(NetFilterState *nf);
    bool (*may_change)(NetFilterState *nf, Error **errp);
    ssize_t (*receive_iov)(NetFilterState *nf, NetClientState *sender,
                           unsigned flags, const struct iovec *iov, int n,
                           NetPacketSent *sent_cb);
    bool per_queue;
} NetFilterClass;
typedef struct TypeInfo {
    const char *name, *parent;
    void (*class_init)(ObjectClass *oc, void *data);
    size_t instance_size;
} TypeInfo;
#define TYPE_NETFILTER "netfilter"
#define NETFILTER(obj) ((NetFilterState *)(obj))
#define NETFILTER_CLASS(oc) ((NetFilterClass *)(oc))
#define OBJECT(obj) ((Object *)(obj))
#define OBJECT_DECLARE_SIMPLE_TYPE(name, NAME) \
    typedef struct name name;                  \
    static inline name *NAME(const void *obj)  \
    {                                          \
        return (name *)(uintptr_t)obj;         \
    }
#define type_init(function)         \
    void fuzz_use_##function(void); \
    void fuzz_use_##function(void)  \
    {                               \
        function();                 \
    }
void type_register_static(const TypeInfo *info);
bool netfilter_new_on_queue(const char *type, const char *id,
                            const char *netdev_id, unsigned index,
                            Error **errp);
void object_unparent(Object *obj);
NetClientState *qemu_get_queue(NICState *nic);
NetClientState *qemu_get_subqueue(NICState *nic, int number);
void qemu_purge_queued_packets(NetClientState *nc);
void qemu_foreach_nic(void (*function)(NICState *nic, void *opaque),
                      void *opaque);
NetClientState *qemu_find_netdev(const char *name);
ssize_t qemu_netfilter_pass_to_next(NetClientState *sender, unsigned flags,
                                    const struct iovec *iov, int n,
                                    void *opaque);
ssize_t qemu_send_packet(NetClientState *nc, const uint8_t *buf, int size);
ssize_t qemu_send_packet_raw(NetClientState *nc, const uint8_t *buf, int size);
#define QEMU_NET_PACKET_FLAG_RAW (1 << 0)
#define NET_BUFSIZE (4096 + 65536)
#define trace_filter_kemari_hold(id, epoch, size) ((void)(id))
#define trace_filter_kemari_resend(name, size) ((void)(name))

#endif
