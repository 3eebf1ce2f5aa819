/*
 * Kemari: the stream between primary and standby
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "kemari.h"
#include "migration.h"
#include "net/filter-kemari.h"
#include "options.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/ctype.h"
#include "qemu/cutils.h"
#include "qemu/error-report.h"
#include "qemu/rcu.h"
#include "qemu/units.h"
#include "qemu-file.h"
#include "ram.h"
#include "exec/target_page.h"

/*
 * A pair speaks the lower one of its two versions.  Raise KEMARI_VERSION with
 * every change of the stream, and of what a device saves only in a checkpoint
 * (migration_in_checkpoint()).  Raise KEMARI_OLDEST_VERSION with it, unless
 * the new code still sends and reads the old form when its peer is older.
 */
#define KEMARI_VERSION 18
#define KEMARI_OLDEST_VERSION 8
#define KEMARI_DIFF_VERSION 11 /* the first one with kemari-diff.c */
#define KEMARI_DATA_DIFF_VERSION 13 /* ... for the data of lines, too */

/*
 * What devices save changes with QEMU: a machine type bridges that for those
 * that are written for it, but whether it loads is not known before takeover.
 * The versions of one stable branch load each other's.
 */
#define KEMARI_QEMU_VERSION (QEMU_VERSION_MAJOR << 16 | QEMU_VERSION_MINOR)

enum {
    MAGIC_HELLO = 0x4b4d5248,   /* KMRH */
    MAGIC_READY = 0x4b4d5259,   /* KMRY */
    MAGIC_REFUSED = 0x4b4d524e, /* KMRN */
    MAGIC_MACHINE = 0x4b4d524d, /* KMRM */
    MAGIC_CKPT = 0x4b4d5254,    /* KMRT */
    MAGIC_COMMIT = 0x4b4d5243,  /* KMRC */
    MAGIC_ACK = 0x4b4d5241,     /* KMRA */
    MAGIC_BUSY = 0x4b4d5242,    /* KMRB, in place of KMRT or KMRA */
};

/* What a side says first begins with this, in every version. */
typedef struct QEMU_PACKED {
    uint32_t magic;
    uint32_t version;
} KemariWireBegin;

/* Instead of ready or an acknowledgement; the same in every version, too. */
typedef struct QEMU_PACKED {
    KemariWireBegin begin;
    char why[255];
    uint8_t disk_failed;        /* boolean; always 0 before version 18 */
} KemariWireRefusal;

typedef struct QEMU_PACKED {
    KemariWireBegin begin;
    uint32_t qemu;
    uint8_t instance[16];
    uint8_t peer[16];
    uint32_t page_size;
    uint32_t n_blocks;          /* that many KemariWireBlock follow a hello */
    uint64_t staging;           /* of the sender; the smaller one counts */
    uint64_t reserved;          /* 0 since version 18 */
    uint32_t oldest_version;
    uint32_t more_len;          /* bytes that later versions have added here */
} KemariWireHello;

#define KEMARI_HELLO_MORE_MAX 1024

typedef struct QEMU_PACKED {
    uint64_t used_length;
    char idstr[256];
} KemariWireBlock;

/* Behind it: names and values, each with a NUL at its end */
typedef struct QEMU_PACKED {
    uint32_t magic;
    uint32_t length;
} KemariWireMachine;

typedef struct QEMU_PACKED {
    uint32_t magic;
    uint32_t flags;
    uint64_t seq;
    uint32_t n_pages;
    uint32_t device_len;
    uint32_t packets_len;
} KemariWireCheckpoint;

/* the end of a checkpoint, and an acknowledgement */
typedef struct QEMU_PACKED {
    uint32_t magic;
    uint32_t zero;
    uint64_t seq;
} KemariWireMark;

uint64_t kemari_total_pages(void)
{
    RAMBlock *rb;
    uint64_t n = 0;

    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        n += rb->max_length / qemu_target_page_size();
    }
    return n;
}

/* Zeroes, for munmap().  Memory is taken when it is touched. */
void *kemari_reserve(size_t size)
{
    void *p = mmap(NULL, size, PROT_READ | PROT_WRITE,
                   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    if (p == MAP_FAILED) {
        error_report("kemari: no address space for %zu bytes", size);
        abort();
    }
    return p;
}

/* Memory stays with the buffers up to here; the first touch is what costs. */
#define KEMARI_KEEP (32 * MiB)

void kemari_checkpoint_init(KemariCheckpoint *c)
{
    memset(c, 0, sizeof(*c));
    c->max_pages = MIN(kemari_total_pages(),
                       kemari.staging / qemu_target_page_size());
    c->table = kemari_reserve(c->max_pages * sizeof(uint64_t));
    c->pages = kemari_reserve(c->max_pages * qemu_target_page_size());
    c->held = g_byte_array_new();
    c->diff = kemari.version >= KEMARI_DIFF_VERSION ? kemari_diff_new() : NULL;
    memset(c->pages, 0,
           MIN(KEMARI_KEEP, c->max_pages * qemu_target_page_size()));
    memset(c->table, 0, MIN(KEMARI_KEEP / qemu_target_page_size(),
                            c->max_pages) * sizeof(uint64_t));
}

void kemari_checkpoint_destroy(KemariCheckpoint *c)
{
    munmap(c->table, c->max_pages * sizeof(uint64_t));
    munmap(c->pages, c->max_pages * qemu_target_page_size());
    g_byte_array_unref(c->held);
    g_clear_pointer(&c->diff, kemari_diff_free);
    g_free(c->first);
    if (c->slots) {
        munmap(c->slot, c->slots * sizeof(uint32_t));
    }
    if (c->device_alloc) {
        g_free(c->device);
    }
}

void kemari_checkpoint_trim(KemariCheckpoint *c)
{
    size_t used = (size_t)c->n_pages * qemu_target_page_size();

    if (used > KEMARI_KEEP) {
        madvise(c->pages + KEMARI_KEEP, used - KEMARI_KEEP, MADV_DONTNEED);
    }
}

/* In the sender's checkpoint; NULL if it does not have that page. */
uint8_t *kemari_find_page(const KemariCheckpoint *c, uint32_t block,
                          uint64_t page)
{
    uint32_t slot = c->slot[c->first[block] + page];

    /* the slot may be that of an earlier checkpoint */
    if (slot >= c->n_pages ||
        c->table[slot] != cpu_to_be64(KEMARI_PAGE(block, page))) {
        return NULL;
    }
    return c->pages + slot * qemu_target_page_size();
}

static void wire_block(KemariWireBlock *block, const RAMBlock *rb)
{
    memset(block, 0, sizeof(*block));
    block->used_length = cpu_to_be64(rb->used_length);
    pstrcpy(block->idstr, sizeof(block->idstr), rb->idstr);
}

static KemariWireHello own_hello(uint32_t magic)
{
    KemariWireHello hello = {
        .begin.magic = cpu_to_be32(magic),
        .begin.version = cpu_to_be32(KEMARI_VERSION),
        .qemu = cpu_to_be32(KEMARI_QEMU_VERSION),
        .page_size = cpu_to_be32(qemu_target_page_size()),
        .staging = cpu_to_be64(kemari.staging),
        .oldest_version = cpu_to_be32(KEMARI_OLDEST_VERSION),
    };

    memcpy(hello.instance, kemari.instance.data, 16);
    memcpy(hello.peer, kemari.peer.data, 16);
    return hello;
}

bool kemari_send_hello(QIOChannel *ioc, Error **errp)
{
    g_autoptr(GByteArray) msg = g_byte_array_new();
    KemariWireHello hello = own_hello(MAGIC_HELLO);
    uint32_t n = 0;
    RAMBlock *rb;

    g_byte_array_append(msg, (uint8_t *)&hello, sizeof(hello));
    WITH_RCU_READ_LOCK_GUARD() {
        RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
            KemariWireBlock block;

            wire_block(&block, rb);
            g_byte_array_append(msg, (uint8_t *)&block, sizeof(block));
            n++;
        }
    }
    ((KemariWireHello *)msg->data)->n_blocks = cpu_to_be32(n);
    return kemari_send(ioc, msg->data, msg->len, errp);
}

/* An older peer's hello may be shorter than ours: don't wait for the rest. */
static bool check_begin(KemariWireBegin *begin, uint32_t magic, Error **errp)
{
    if (be32_to_cpu(begin->magic) != magic) {
        error_setg(errp, "the peer does not speak Kemari's protocol");
        return false;
    }
    if (be32_to_cpu(begin->version) < KEMARI_OLDEST_VERSION) {
        error_setg(errp, "the peer speaks version %" PRIu32 " of the protocol, "
                   "not %d or newer", be32_to_cpu(begin->version),
                   KEMARI_OLDEST_VERSION);
        return false;
    }
    return true;
}

static bool check_version(KemariWireHello *hello, Error **errp)
{
    uint32_t version = be32_to_cpu(hello->begin.version);
    uint32_t oldest = be32_to_cpu(hello->oldest_version);
    uint32_t more_max = version > KEMARI_VERSION ? KEMARI_HELLO_MORE_MAX : 0;

    if (oldest > KEMARI_VERSION) {
        error_setg(errp, "the peer speaks versions %" PRIu32 " to %" PRIu32
                   " of the protocol, not %d", oldest, version, KEMARI_VERSION);
        return false;
    }
    if (version == KEMARI_VERSION &&
        (hello->reserved || oldest != KEMARI_OLDEST_VERSION)) {
        error_setg(errp, "the peer's hello is not valid for version %d",
                   KEMARI_VERSION);
        return false;
    }
    if (be32_to_cpu(hello->more_len) > more_max) {
        error_setg(errp, "the peer's hello is too long");
        return false;
    }
    return true;
}

/* That the other side can work with us, means us and is who we expect. */
static bool check_hello(KemariWireHello *hello, Error **errp)
{
    uint32_t qemu = be32_to_cpu(hello->qemu);
    uint64_t staging;

    if (!check_version(hello, errp)) {
        return false;
    }
    if (qemu != KEMARI_QEMU_VERSION) {
        error_setg(errp, "the peer is QEMU %" PRIu32 ".%" PRIu32 ", not %d.%d",
                   qemu >> 16, qemu & 0xffff, QEMU_VERSION_MAJOR,
                   QEMU_VERSION_MINOR);
        return false;
    }
    if (memcmp(hello->instance, kemari.peer.data, 16)) {
        QemuUUID stranger;
        g_autofree char *name = NULL;

        memcpy(stranger.data, hello->instance, 16);
        name = qemu_uuid_unparse_strdup(&stranger);
        error_setg(errp, "instance %s is not the expected peer", name);
        return false;
    }
    if (memcmp(hello->peer, kemari.instance.data, 16)) {
        error_setg(errp, "the peer is looking for another instance");
        return false;
    }
    if (be32_to_cpu(hello->page_size) != qemu_target_page_size()) {
        error_setg(errp, "the peer has another page size");
        return false;
    }
    staging = be64_to_cpu(hello->staging);
    if (staging < KEMARI_STAGING_MIN || staging > KEMARI_STAGING_MAX) {
        error_setg(errp, "the peer has staging buffers of %" PRIu64 " bytes",
                   staging);
        return false;
    }
    return true;
}

static void agree(const KemariWireHello *theirs)
{
    kemari.version = MIN(KEMARI_VERSION, be32_to_cpu(theirs->begin.version));
    qatomic_set_u64(&kemari.staging,
                    MIN(kemari.staging, be64_to_cpu(theirs->staging)));
}

/*
 * By way of the QEMUFile that the memory came through: it may have read ahead,
 * but not past the hello, after which the primary waits for an answer.
 */
static bool get_all(QEMUFile *f, void *buf, size_t size, Error **errp)
{
    if (qemu_get_buffer(f, buf, size) != size) {
        error_setg(errp, "the stream ended before its hello");
        return false;
    }
    return true;
}

bool kemari_recv_hello(QEMUFile *f, Error **errp)
{
    KemariWireHello hello;
    KemariWireBlock block, own;
    uint8_t skipped[KEMARI_HELLO_MORE_MAX];
    uint32_t n, i = 0;
    RAMBlock *rb;

    if (!get_all(f, &hello.begin, sizeof(hello.begin), errp) ||
        !check_begin(&hello.begin, MAGIC_HELLO, errp) ||
        !get_all(f, &hello.begin + 1, sizeof(hello) - sizeof(hello.begin),
                 errp) ||
        !check_hello(&hello, errp) ||
        !get_all(f, skipped, be32_to_cpu(hello.more_len), errp)) {
        return false;
    }
    n = be32_to_cpu(hello.n_blocks);

    RCU_READ_LOCK_GUARD();
    RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
        if (i++ >= n) {
            error_setg(errp, "RAM block '%s' is missing in the primary",
                       rb->idstr);
            return false;
        }
        if (!get_all(f, &block, sizeof(block), errp)) {
            return false;
        }
        wire_block(&own, rb);
        if (memcmp(&block, &own, sizeof(block))) {
            block.idstr[sizeof(block.idstr) - 1] = 0;
            error_setg(errp, "RAM block '%s' of %" PRIu64 " bytes in the "
                       "primary is '%s' of %" PRIu64 " here", block.idstr,
                       be64_to_cpu(block.used_length), rb->idstr,
                       (uint64_t)rb->used_length);
            return false;
        }
    }
    if (i != n) {
        error_setg(errp, "the primary has %" PRIu32 " RAM blocks, not %"
                   PRIu32, n, i);
        return false;
    }
    agree(&hello);
    return true;
}

bool kemari_send_ready(QIOChannel *ioc, Error **errp)
{
    KemariWireHello ready = own_hello(MAGIC_READY);

    return kemari_send(ioc, &ready, sizeof(ready), errp);
}

/* So that the primary can say why there is no protection. */
void kemari_send_refusal(QIOChannel *ioc, const char *why)
{
    KemariWireRefusal refusal = {
        .begin.magic = cpu_to_be32(MAGIC_REFUSED),
        .begin.version = cpu_to_be32(KEMARI_VERSION),
        .disk_failed = qatomic_read(&kemari.cause) == KEMARI_CAUSE_STANDBY_DISK,
    };

    pstrcpy(refusal.why, sizeof(refusal.why), why);
    kemari_send(ioc, &refusal, sizeof(refusal), NULL);
}

/* @size bytes of it have come. */
static void recv_refusal(QIOChannel *ioc, KemariWireRefusal *refusal,
                         size_t size, Error **errp)
{
    if (!kemari_recv(ioc, (uint8_t *)refusal + size, sizeof(*refusal) - size,
                     errp)) {
        return;
    }
    if (refusal->disk_failed) {
        qatomic_set(&kemari.cause, KEMARI_CAUSE_STANDBY_DISK);
    }
    refusal->why[sizeof(refusal->why) - 1] = 0;
    for (char *c = refusal->why; *c; c++) {
        if (!qemu_isprint(*c)) {
            *c = '?'; /* it goes to logs and monitors */
        }
    }
    if (be32_to_cpu(refusal->begin.version) == KEMARI_VERSION) {
        error_setg(errp, "the standby refused: %s", refusal->why);
        return;
    }
    error_setg(errp, "the standby, which speaks version %" PRIu32 " of the "
               "protocol, refused: %s", be32_to_cpu(refusal->begin.version),
               refusal->why);
}

bool kemari_recv_ready(QIOChannel *ioc, Error **errp)
{
    KemariWireHello ready;
    uint8_t skipped[KEMARI_HELLO_MORE_MAX];

    if (!kemari_recv(ioc, &ready.begin, sizeof(ready.begin), errp)) {
        return false;
    }
    if (be32_to_cpu(ready.begin.magic) == MAGIC_REFUSED) {
        KemariWireRefusal refusal = { .begin = ready.begin };

        recv_refusal(ioc, &refusal, sizeof(refusal.begin), errp);
        return false;
    }
    if (!check_begin(&ready.begin, MAGIC_READY, errp) ||
        !kemari_recv(ioc, &ready.begin + 1,
                     sizeof(ready) - sizeof(ready.begin), errp) ||
        !check_hello(&ready, errp)) {
        return false;
    }
    if (ready.more_len &&
        !kemari_recv(ioc, skipped, be32_to_cpu(ready.more_len), errp)) {
        return false;
    }
    if (ready.n_blocks) {
        error_setg(errp, "the standby's answer has RAM blocks");
        return false;
    }
    agree(&ready);
    return true;
}

bool kemari_send_machine(QIOChannel *ioc, GHashTable *machine, Error **errp)
{
    g_autoptr(GByteArray) text = g_byte_array_new();
    KemariWireMachine head = { .magic = cpu_to_be32(MAGIC_MACHINE) };
    GHashTableIter iter;
    const char *name, *value;

    g_hash_table_iter_init(&iter, machine);
    while (g_hash_table_iter_next(&iter, (void **)&name, (void **)&value)) {
        g_byte_array_append(text, (const uint8_t *)name, strlen(name) + 1);
        g_byte_array_append(text, (const uint8_t *)value, strlen(value) + 1);
    }
    head.length = cpu_to_be32(text->len);
    return kemari_send(ioc, &head, sizeof(head), errp) &&
           kemari_send(ioc, text->data, text->len, errp);
}

/* Returns NULL, or what the primary sent: to be freed by the caller. */
GHashTable *kemari_recv_machine(QIOChannel *ioc, Error **errp)
{
    g_autoptr(GHashTable) machine = g_hash_table_new_full(
        g_str_hash, g_str_equal, g_free, g_free);
    g_autofree char *text = NULL;
    KemariWireMachine head;
    const char *at, *end;

    if (!kemari_recv(ioc, &head, sizeof(head), errp)) {
        return NULL;
    }
    head.length = be32_to_cpu(head.length);
    if (be32_to_cpu(head.magic) != MAGIC_MACHINE || head.length == 0 ||
        head.length > KEMARI_MAX_MACHINE) {
        error_setg(errp, "what came does not describe a machine");
        return NULL;
    }
    text = g_malloc(head.length);
    if (!kemari_recv(ioc, text, head.length, errp)) {
        return NULL;
    }
    end = text + head.length;
    for (at = text; at < end; ) {
        const char *value = memchr(at, 0, end - at);
        const char *next = value ? memchr(value + 1, 0, end - value - 1) : NULL;

        if (!next) {
            error_setg(errp, "the primary's machine ends in the middle");
            return NULL;
        }
        g_hash_table_insert(machine, g_strdup(at), g_strdup(value + 1));
        at = next + 1;
    }
    return g_steal_pointer(&machine);
}

/*
 * The state of the devices and the packets are announced before they come.  No
 * more memory is taken for them than this, or twice as much as has come; what
 * is usual fits into the first.
 */
#define KEMARI_DEVICE_FIRST (64 * KiB)

/* The first pages of the state of the devices travel as differences, too. */
#define KEMARI_DEVICE_PAGE(n) KEMARI_PAGE(UINT16_MAX, n)

static uint32_t device_pages(const KemariCheckpoint *c)
{
    return c->diff ? MIN(c->device_len, KEMARI_DEVICE_FIRST) /
                     qemu_target_page_size() : 0;
}

/* For the data of @c's lines, or NULL.  The blocks of a copy travel whole. */
KemariDiff *kemari_diff_for_lines(const KemariCheckpoint *c)
{
    return kemari.version < KEMARI_DATA_DIFF_VERSION ||
           c->flags & KEMARI_CKPT_COPY ? NULL : c->diff;
}

/* Page @i of a checkpoint, where those of the devices come last */
static uint8_t *page_at(KemariCheckpoint *c, uint32_t i, uint64_t *name)
{
    size_t page_size = qemu_target_page_size();

    if (i < c->n_pages) {
        *name = be64_to_cpu(c->table[i]);
        return c->pages + i * page_size;
    }
    *name = KEMARI_DEVICE_PAGE(i - c->n_pages);
    return c->device + (i - c->n_pages) * page_size;
}

/* So many whole pages at a time, for knowing how far it is. */
#define KEMARI_SEND_PAGES 64

/* What to send next, from page *@i on; *@i is behind it then. */
static struct iovec next_pages(KemariCheckpoint *c, uint32_t *i, uint32_t end)
{
    size_t page_size = qemu_target_page_size();
    uint32_t first = *i;
    bool room = true;

    if (first == end) {
        return (struct iovec) {};
    }
    if (!c->diff) {
        *i = MIN(end, first + KEMARI_SEND_PAGES);
        return (struct iovec) { c->pages + first * page_size,
                                (*i - first) * page_size };
    }
    while (room && *i < end) {
        uint64_t name;
        uint8_t *page = page_at(c, (*i)++, &name);

        room = kemari_diff_add(c->diff, name, page);
    }
    return kemari_diff_take(c->diff);
}

bool kemari_send_checkpoint(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    size_t in_pages = device_pages(c) * qemu_target_page_size();
    KemariWireCheckpoint head = {
        .magic = cpu_to_be32(MAGIC_CKPT),
        .flags = cpu_to_be32(c->flags),
        .seq = cpu_to_be64(c->seq),
        .n_pages = cpu_to_be32(c->n_pages),
        .device_len = cpu_to_be32(c->device_len),
        .packets_len = cpu_to_be32(c->packets_len),
    };
    KemariWireMark commit = {
        .magic = cpu_to_be32(MAGIC_COMMIT),
        .seq = cpu_to_be64(c->seq),
    };
    struct iovec iov[] = {
        { &head, sizeof(head) },
        { c->table, c->n_pages * sizeof(uint64_t) },
        { NULL, 0 },
        { in_pages ? c->device + in_pages : c->device,
          c->device_len - in_pages },
        { c->packets, c->packets_len },
        { &commit, sizeof(commit) },
    };
    uint32_t sent = 0, end = c->n_pages + device_pages(c);

    qatomic_set_u64(&c->bytes,
                    iov[1].iov_len + iov[3].iov_len + iov[4].iov_len);
    do {
        iov[2] = next_pages(c, &sent, end);
        if (!kemari_send_iov(ioc, iov, sent < end ? 3 : ARRAY_SIZE(iov),
                             errp)) {
            return false;
        }
        iov[0].iov_len = iov[1].iov_len = 0;
        qatomic_set_u64(&c->bytes, c->bytes + iov[2].iov_len);
        qatomic_set(&c->n_sent, MIN(sent, c->n_pages));
    } while (sent < end);
    return true;
}

/* Every page must exist here before any of them is applied. */
static bool check_table(KemariCheckpoint *c, Error **errp)
{
    g_autoptr(GArray) sizes = g_array_new(false, false, sizeof(uint64_t));
    RAMBlock *rb;

    WITH_RCU_READ_LOCK_GUARD() {
        RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
            uint64_t n = rb->used_length / qemu_target_page_size();

            g_array_append_val(sizes, n);
        }
    }
    for (uint32_t i = 0; i < c->n_pages; i++) {
        uint64_t page = be64_to_cpu(c->table[i]);

        if (KEMARI_PAGE_BLOCK(page) >= sizes->len ||
            KEMARI_PAGE_NUMBER(page) >=
            g_array_index(sizes, uint64_t, KEMARI_PAGE_BLOCK(page))) {
            error_setg(errp, "checkpoint %" PRIu64 " has a page that is not "
                       "in the VM: block %" PRIu64 " page %" PRIu64, c->seq,
                       KEMARI_PAGE_BLOCK(page), KEMARI_PAGE_NUMBER(page));
            return false;
        }
    }
    return true;
}

static void grow_device(KemariCheckpoint *c, uint32_t size)
{
    if (size > c->device_alloc || !c->device) {
        c->device_alloc = MAX(size, KEMARI_DEVICE_FIRST);
        c->device = g_realloc(c->device, c->device_alloc);
    }
}

static bool recv_pages(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    size_t page_size = qemu_target_page_size();

    c->bytes = c->n_pages * sizeof(uint64_t);
    if (!kemari_recv(ioc, c->table, c->bytes, errp)) {
        return false;
    }
    if (!c->diff) {
        c->bytes += c->n_pages * page_size;
        return kemari_recv(ioc, c->pages, c->n_pages * page_size, errp);
    }
    grow_device(c, device_pages(c) * page_size);
    for (uint32_t i = 0; i < c->n_pages + device_pages(c); i++) {
        uint64_t name;
        uint8_t *page = page_at(c, i, &name);
        bool ok = i < c->n_pages ?
            kemari_diff_recv_in_place(ioc, c->diff, name, page, &c->bytes,
                                      errp) :
            kemari_diff_recv(ioc, c->diff, name, page, &c->bytes, errp);

        if (!ok) {
            return false;
        }
    }
    return kemari_diff_end(c->diff, errp);
}

/* What is behind the pages */
static bool recv_rest(QIOChannel *ioc, KemariCheckpoint *c,
                      KemariWireMark *commit, Error **errp)
{
    struct iovec iov[] = { { NULL, 0 }, { commit, 0 } };
    uint32_t size = c->device_len + c->packets_len;
    uint32_t got = device_pages(c) * qemu_target_page_size();
    uint32_t piece = MAX(c->device_alloc, KEMARI_DEVICE_FIRST);

    c->bytes += size - got;
    do {
        piece = MIN(size - got, piece);
        grow_device(c, got + piece);
        iov[0].iov_base = c->device + got;
        iov[0].iov_len = piece;
        got += piece;
        if (got == size) {
            iov[1].iov_len = sizeof(*commit);
        }
        if (!kemari_recv_iov(ioc, iov, ARRAY_SIZE(iov), errp)) {
            return false;
        }
        piece = got;
    } while (got < size);
    c->packets = c->device + c->device_len;
    return true;
}

/* As large as what the peer waits for */
bool kemari_send_busy(QIOChannel *ioc, KemariRole sender, uint32_t ms,
                      Error **errp)
{
    KemariWireCheckpoint head = {
        .magic = cpu_to_be32(MAGIC_BUSY),
        .seq = cpu_to_be64(ms),
    };
    KemariWireMark mark = {
        .magic = cpu_to_be32(MAGIC_BUSY),
        .seq = cpu_to_be64(ms),
    };

    return sender == KEMARI_ROLE_PRIMARY ?
           kemari_send(ioc, &head, sizeof(head), errp) :
           kemari_send(ioc, &mark, sizeof(mark), errp);
}

/* False if that is too long. */
static bool wait_for_busy(uint64_t ms, Error **errp)
{
    qatomic_set(&kemari.peer_busy_ms, MIN(ms, UINT32_MAX));
    if (ms >= MAX(kemari.timeout_ms, kemari.busy_timeout_ms)) {
        error_setg(errp, "the peer's main loop has been busy for %" PRIu64
                   " ms", ms);
        return false;
    }
    return true;
}

static bool check_flags(uint32_t flags)
{
    uint32_t own = kemari.own_disks ? KEMARI_CKPT_LINES | KEMARI_CKPT_EARLY : 0;

    if (own && flags == (own | KEMARI_CKPT_COPY)) {
        return true;
    }
    if (own && !(flags & KEMARI_CKPT_EARLY)) {
        own |= KEMARI_CKPT_MISMATCHES | KEMARI_CKPT_SCAN;
    }
    return !(flags & ~(KEMARI_CKPT_RUNNING | KEMARI_CKPT_FINAL | own));
}

bool kemari_recv_checkpoint(QIOChannel *ioc, KemariCheckpoint *c, Error **errp)
{
    KemariWireCheckpoint head;
    KemariWireMark commit;

    for (;;) {
        if (!kemari_recv(ioc, &head, sizeof(head), errp)) {
            return false;
        }
        if (be32_to_cpu(head.magic) != MAGIC_BUSY) {
            break;
        }
        if (!wait_for_busy(be64_to_cpu(head.seq), errp)) {
            return false;
        }
    }
    qatomic_set(&kemari.peer_busy_ms, 0);
    if (be32_to_cpu(head.magic) != MAGIC_CKPT ||
        be64_to_cpu(head.seq) != c->seq + 1) {
        error_setg(errp, "what came is not checkpoint %" PRIu64, c->seq + 1);
        return false;
    }
    c->seq++;
    c->flags = be32_to_cpu(head.flags);
    c->n_pages = be32_to_cpu(head.n_pages);
    c->device_len = be32_to_cpu(head.device_len);
    c->packets_len = be32_to_cpu(head.packets_len);
    if (!check_flags(c->flags) ||
        c->n_pages > (c->flags & KEMARI_CKPT_COPY ? 0 : c->max_pages) ||
        c->device_len > KEMARI_MAX_DEVICE_STATE ||
        c->packets_len > KEMARI_MAX_PACKETS) {
        error_setg(errp, "the header of checkpoint %" PRIu64 " is malformed",
                   c->seq);
        return false;
    }
    if (!recv_pages(ioc, c, errp) || !recv_rest(ioc, c, &commit, errp)) {
        return false;
    }
    if (be32_to_cpu(commit.magic) != MAGIC_COMMIT || commit.zero ||
        be64_to_cpu(commit.seq) != c->seq) {
        error_setg(errp, "checkpoint %" PRIu64 " has no end", c->seq);
        return false;
    }
    if (!filter_kemari_check(c->packets, c->packets_len)) {
        error_setg(errp, "the packets of checkpoint %" PRIu64 " are malformed",
                   c->seq);
        return false;
    }
    return check_table(c, errp);
}

bool kemari_send_ack(QIOChannel *ioc, uint64_t seq, Error **errp)
{
    KemariWireMark ack = {
        .magic = cpu_to_be32(MAGIC_ACK),
        .seq = cpu_to_be64(seq),
    };

    return kemari_send(ioc, &ack, sizeof(ack), errp);
}

bool kemari_recv_ack(QIOChannel *ioc, uint64_t seq, Error **errp)
{
    KemariWireMark ack;

    for (;;) {
        if (!kemari_recv(ioc, &ack, sizeof(ack), errp)) {
            return false;
        }
        if (be32_to_cpu(ack.magic) != MAGIC_BUSY) {
            break;
        }
        if (!wait_for_busy(be64_to_cpu(ack.seq), errp)) {
            return false;
        }
    }
    qatomic_set(&kemari.peer_busy_ms, 0);
    if (be32_to_cpu(ack.magic) == MAGIC_REFUSED) {
        KemariWireRefusal refusal;

        memcpy(&refusal, &ack, sizeof(ack));
        recv_refusal(ioc, &refusal, sizeof(ack), errp);
        return false;
    }
    if (be32_to_cpu(ack.magic) != MAGIC_ACK || ack.zero ||
        be64_to_cpu(ack.seq) != seq) {
        error_setg(errp, "what came is no acknowledgement of checkpoint %"
                   PRIu64, seq);
        return false;
    }
    return true;
}

/* Once for each checkpoint with pages, before the next one is received. */
void kemari_apply_checkpoint(KemariCheckpoint *c)
{
    size_t page_size = qemu_target_page_size();
    RAMBlock *rb;
    uint32_t i = 0, index = 0;

    /* the table is in the order of the blocks, but don't rely on it */
    RCU_READ_LOCK_GUARD();
    while (i < c->n_pages) {
        index = 0;
        RAMBLOCK_FOREACH_NOT_IGNORED(rb) {
            while (i < c->n_pages &&
                   KEMARI_PAGE_BLOCK(be64_to_cpu(c->table[i])) == index) {
                uint64_t name;
                const uint8_t *page = page_at(c, i, &name);

                if (c->diff) {
                    page = kemari_diff_collect(c->diff, name, page);
                }
                memcpy(rb->host + KEMARI_PAGE_NUMBER(name) * page_size, page,
                       page_size);
                i++;
            }
            index++;
        }
    }
}
