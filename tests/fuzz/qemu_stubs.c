/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Stubs for QEMU: a channel that reads the fuzzer's input and injects faults,
 * memory with guard pages, and a network layer that checks resent packets.
 */
#include "qemu/osdep.h"

#include <poll.h>
#include <stdarg.h>
#include <zlib.h>

#include "stream.h"

#include "migration/kemari/base/holes.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/base/stats.h"

struct Error {
    char *text;
};

struct fuzz_stream fuzz_in;
GByteArray *fuzz_sent;
RAMBlock fuzz_blocks[FUZZ_BLOCKS] = {
    { .idstr = "pc.ram" },
    { .idstr = "nobody's", .ignored = true },
    { .idstr = "0000:00:02.0/vga.vram" },
};
const uint8_t *fuzz_packets, *fuzz_packets_end;
gint64 fuzz_now_us;
uint64_t fuzz_counts[KEMARI_COUNT__MAX];

/* This is xorshift32 (Marsaglia, 2003), so each input is reproducible. */
static uint32_t next_random(uint32_t *state)
{
    *state ^= *state << 13;
    *state ^= *state >> 17;
    *state ^= *state << 5;
    return *state;
}

void fuzz_set_block(size_t index, uint8_t *host, size_t pages)
{
    RAMBlock *block = &fuzz_blocks[2 * index];

    block->host = host;
    block->used_length = pages * FUZZ_PAGE;
    block->max_length = block->used_length * 2; /* The block is resizable. */
}

unsigned long kemari_holes_checksum(uint8_t *host, unsigned n, uint32_t *crcs)
{
    for (unsigned i = 0; i < n; i++) {
        crcs[i] = crc32(0, host + i * FUZZ_PAGE, FUZZ_PAGE);
    }
    return 0;
}

void kemari_holes_punch(uint8_t *host, size_t size)
{
    memset(host, 0, size);
}

void ram_handle_zero(void *host, uint64_t size)
{
    memset(host, 0, size);
}

bool buffer_is_zero(const void *data, size_t len)
{
    const uint8_t *bytes = data;

    return len == 0 || (!bytes[0] && memcmp(bytes, bytes + 1, len - 1) == 0);
}

/* ---- errors ---- */

void error_setg(Error **errp, const char *format, ...)
{
    va_list args;

    /* No error may be ignored or overwritten. */
    assert(errp && !*errp);
    *errp = g_new0(Error, 1);
    va_start(args, format);
    (*errp)->text = g_strdup_vprintf(format, args);
    va_end(args);
}

Error *error_copy(const Error *err)
{
    Error *copy = NULL;

    error_setg(&copy, "%s", err->text);
    return copy;
}

void error_free(Error *err)
{
    if (err) {
        g_free(err->text);
        g_free(err);
    }
}

void error_prepend(Error **errp, const char *format, ...)
{
    (void)errp;
    (void)format;
}

void error_propagate(Error **errp, Error *err)
{
    *errp = err;
}

void error_report(const char *format, ...)
{
    (void)format;
}

/* ---- the stream ---- */

static size_t take(void *buf, size_t size)
{
    size_t from = fuzz_in.at, left;

    size = MIN(size, fuzz_in.size + fuzz_in.zeros - from);
    fuzz_in.at += size;
    if (size == 0) {
        return 0; /* An empty buffer may be NULL. */
    }
    left = from < fuzz_in.size ? MIN(size, fuzz_in.size - from) : 0;
    if (left > 0) {
        memcpy(buf, fuzz_in.data + from, left);
    }
    memset((uint8_t *)buf + left, 0, size - left);
    return size;
}

size_t qemu_get_buffer(QEMUFile *f, uint8_t *buf, size_t size)
{
    (void)f;
    return take(buf, size);
}

ssize_t qio_channel_readv(QIOChannel *ioc, const struct iovec *iov, size_t n,
                          Error **errp)
{
    size_t max = SIZE_MAX, done = 0;

    (void)ioc;
    if (fuzz_in.faults && next_random(&fuzz_in.faults) % 64 == 0) {
        error_setg(errp, "reset by the peer");
        return -1;
    }
    if (fuzz_in.blocked) {
        return QIO_CHANNEL_ERR_BLOCK;
    }
    fuzz_in.blocked = fuzz_in.faults != 0 || fuzz_in.chunking % 2 != 0;
    if (fuzz_in.chunking) {
        /* Larger chunks keep long inputs fast. */
        max = 1 + next_random(&fuzz_in.chunking) % 200 + fuzz_in.zeros / 100;
    }
    for (size_t i = 0; i < n && max > 0; i++) {
        size_t want = MIN(iov[i].iov_len, max);
        size_t got = take(iov[i].iov_base, want);

        done += got;
        max -= got;
        if (got < want) {
            break;
        }
    }
    return (ssize_t)done;
}

/* Appends to fuzz_sent. Some writes are short, and some would block. */
ssize_t qio_channel_writev(QIOChannel *ioc, const struct iovec *iov, size_t n,
                           Error **errp)
{
    size_t done = 0;

    (void)ioc;
    (void)errp;
    if (fuzz_in.chunking && next_random(&fuzz_in.chunking) % 4 == 0) {
        return QIO_CHANNEL_ERR_BLOCK;
    }
    for (size_t i = 0; i < n; i++) {
        size_t size = iov[i].iov_len;

        if (fuzz_in.chunking && size > 1 &&
            next_random(&fuzz_in.chunking) % 4 == 0) {
            size /= 2;
        }
        if (size > 0) {
            g_byte_array_append(fuzz_sent, iov[i].iov_base, (guint)size);
        }
        done += size;
        if (size < iov[i].iov_len) {
            break;
        }
    }
    return (ssize_t)done;
}

KemariSettings fuzz_settings;
const KemariSettings *const kemari_settings = &fuzz_settings;
static KemariVMState vm;
const KemariVMState *const kemari_state = &vm;

void kemari_settings_set_compressed(bool on)
{
    fuzz_settings.compressed = on;
}

void kemari_settings_limit_staging(uint64_t bytes)
{
    fuzz_settings.staging = MIN(fuzz_settings.staging, bytes);
}

void kemari_set_cause(KemariCause cause)
{
    vm.cause = cause;
}

void kemari_stats_add_bytes(size_t bytes)
{
    (void)bytes;
}

void kemari_stats_add_count(KemariCount kind, uint64_t n)
{
    fuzz_counts[kind] += n;
}

void kemari_stats_set_peer_busy_ms(uint32_t ms)
{
    (void)ms;
}

/* The channel encrypts nothing. */
void kemari_tls_buffer_install(QIOChannel *ioc)
{
    (void)ioc;
}

bool kemari_tls_buffer_has_input(void)
{
    return false;
}

struct iovec kemari_tls_buffer_take_output(bool more)
{
    (void)more;
    return (struct iovec){ 0 };
}

/* Sometimes fails with EINTR, and rarely times out. */
int fuzz_poll(struct pollfd *fds, unsigned long n, int timeout_ms)
{
    assert(n == 1 && timeout_ms >= 0);
    if (fds->events == POLLOUT) {
        return 1; /* Faults are injected only into reads. */
    }
    assert(fds->events == POLLIN);
    fuzz_in.blocked = false;
    if (fuzz_in.faults) {
        uint32_t what = next_random(&fuzz_in.faults) % 64;

        if (what == 0 || timeout_ms == 0) {
            fuzz_now_us += timeout_ms * 1000LL;
            return 0;
        }
        if (what < 8) {
            fuzz_now_us += next_random(&fuzz_in.faults) % (2000u * 1000);
            errno = EINTR;
            return -1;
        }
    }
    fds->revents = POLLIN;
    return 1;
}

gint64 fuzz_time(void)
{
    return fuzz_now_us;
}

/* ---- mappings that end at a guard page ---- */

#define GUARD 4096

static size_t whole_pages(size_t size)
{
    return (size + GUARD - 1) / GUARD * GUARD;
}

void *fuzz_mmap(void *at, size_t size, int prot, int flags, int fd, off_t from)
{
    size_t whole = whole_pages(size);
    uint8_t *p = mmap(at, whole + 2 * GUARD, PROT_NONE, flags, fd, from);

    if (p == MAP_FAILED || mprotect(p + GUARD, whole, prot) != 0) {
        return MAP_FAILED;
    }
    return p + GUARD + (whole - size);
}

int fuzz_munmap(void *at, size_t size)
{
    size_t whole = whole_pages(size);

    return munmap((uint8_t *)at - (whole - size) - GUARD, whole + 2 * GUARD);
}

/* ---- network ---- */

NetClientState *qemu_find_netdev(const char *name)
{
    static NetClientState nic, net0 = { .peer = &nic }, bare;

    return strcmp(name, "net0") == 0   ? &net0
           : strcmp(name, "bare") == 0 ? &bare
                                       : NULL;
}

ssize_t qemu_send_packet(NetClientState *nc, const uint8_t *buf, int size)
{
    assert(nc && size >= 0 && size <= NET_BUFSIZE);
    assert(buf >= fuzz_packets && buf + size <= fuzz_packets_end);
    return size;
}

ssize_t qemu_send_packet_raw(NetClientState *nc, const uint8_t *buf, int size)
{
    return qemu_send_packet(nc, buf, size);
}

/* ---- functions that the targets must never reach ---- */

void qemu_hexdump(FILE *to, const char *prefix, const void *data, size_t len)
{
    (void)to;
    (void)prefix;
    (void)data;
    (void)len;
    abort();
}

void type_register_static(const TypeInfo *info)
{
    (void)info;
    abort();
}

bool netfilter_new_on_queue(const char *type, const char *id,
                            const char *netdev_id, unsigned index, Error **errp)
{
    (void)type;
    (void)id;
    (void)netdev_id;
    (void)index;
    (void)errp;
    abort();
}

void object_unparent(Object *obj)
{
    (void)obj;
    abort();
}

NetClientState *qemu_get_queue(NICState *nic)
{
    (void)nic;
    abort();
}

NetClientState *qemu_get_subqueue(NICState *nic, int number)
{
    (void)nic;
    (void)number;
    abort();
}

void qemu_purge_queued_packets(NetClientState *nc)
{
    (void)nc;
    abort();
}

void qemu_foreach_nic(void (*function)(NICState *nic, void *opaque),
                      void *opaque)
{
    (void)function;
    (void)opaque;
    abort();
}

ssize_t qemu_netfilter_pass_to_next(NetClientState *sender, unsigned flags,
                                    const struct iovec *iov, int n,
                                    void *opaque)
{
    (void)sender;
    (void)flags;
    (void)iov;
    (void)n;
    (void)opaque;
    abort();
}
