/*
 * Kemari: the handshake at the start of a stream
 *
 * The two sides check each other's identity, version and RAM layout, and the
 * primary sends its machine description.  wire.h defines the messages.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "exec/target_page.h"
#include "migration/misc.h"
#include "migration/qemu-file.h"
#include "migration/ram.h"
#include "qapi/error.h"
#include "qemu/bswap.h"
#include "qemu/cutils.h"
#include "qemu/rcu.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/settings.h"
#include "channel.h"
#include "handshake.h"
#include "stream.h"
#include "wire.h"

/* A standby keeps the release from the HELLO here, for its READY. */
static uint32_t primary_qemu;

static uint32_t common_version = KEMARI_VERSION;

static void wire_block(KemariWireBlock *block, const RAMBlock *rb)
{
    memset(block, 0, sizeof(*block));
    block->used_length = cpu_to_be64(rb->used_length);
    pstrcpy(block->idstr, sizeof(block->idstr), rb->idstr);
}

static KemariWireHello make_hello(uint32_t magic, uint32_t qemu)
{
    KemariWireHello hello = {
        .header.magic = cpu_to_be32(magic),
        .header.version = cpu_to_be32(KEMARI_VERSION),
        .qemu = cpu_to_be32(qemu),
        .page_size = cpu_to_be32(qemu_target_page_size()),
        .staging = cpu_to_be64(kemari_settings->staging),
        .oldest_version = cpu_to_be32(KEMARI_OLDEST_VERSION),
    };

    memcpy(hello.instance, kemari_settings->instance.data, 16);
    memcpy(hello.peer, kemari_settings->peer.data, 16);
    return hello;
}

bool kemari_handshake_send_hello(QIOChannel *ioc, Error **errp)
{
    g_autoptr(GByteArray) msg = g_byte_array_new();
    KemariWireHello hello = make_hello(MAGIC_HELLO, KEMARI_QEMU_VERSION);
    uint32_t n = 0;
    RAMBlock *rb;

    hello.flags =
        cpu_to_be32(kemari_settings->compressed ? KEMARI_HELLO_ZSTD : 0);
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
    return kemari_channel_send(ioc, msg->data, msg->len, errp);
}

/* Checks the header by itself, because an older peer's hello may be shorter. */
static bool check_header(KemariWireHeader *header, uint32_t magic, Error **errp)
{
    if (be32_to_cpu(header->magic) != magic) {
        error_setg(errp, "the peer does not speak Kemari's protocol");
        return false;
    }
    return kemari_stream_check_version(header, errp);
}

/*
 * Checks that the peer does not require a newer version than ours.  A peer of
 * our own version must send exactly our values, and only a newer one may append
 * data.
 */
static bool check_version(KemariWireHello *hello, Error **errp)
{
    uint32_t version = be32_to_cpu(hello->header.version);
    uint32_t oldest = be32_to_cpu(hello->oldest_version);
    uint32_t extra_max = version > KEMARI_VERSION ? KEMARI_HELLO_EXTRA_MAX : 0;
    uint32_t magic = be32_to_cpu(hello->header.magic);
    uint32_t flags = magic == MAGIC_HELLO ? KEMARI_HELLO_ZSTD : 0;

    if (oldest > KEMARI_VERSION) {
        error_setg(errp, "the peer speaks versions %" PRIu32 " to %" PRIu32
                   " of the protocol, not %d", oldest, version, KEMARI_VERSION);
        return false;
    }
    if (version == KEMARI_VERSION &&
        (hello->reserved || be32_to_cpu(hello->flags) & ~flags ||
         oldest != KEMARI_OLDEST_VERSION)) {
        error_setg(errp, "the peer's hello is not valid for version %d",
                   KEMARI_VERSION);
        return false;
    }
    if (be32_to_cpu(hello->extra_len) > extra_max) {
        error_setg(errp, "the peer's hello is too long");
        return false;
    }
    return true;
}

/*
 * Checks that the peer is compatible, is the expected instance, and expects
 * us.  @hello must name a QEMU release from @oldest_qemu to our own.
 */
static bool check_hello(KemariWireHello *hello, uint32_t oldest_qemu,
                        Error **errp)
{
    uint32_t qemu = be32_to_cpu(hello->qemu);
    uint64_t staging;

    if (!check_version(hello, errp)) {
        return false;
    }
    if (qemu < oldest_qemu || qemu > KEMARI_QEMU_VERSION) {
        error_setg(errp, "the peer is QEMU %" PRIu32 ".%" PRIu32 ", not %d.%d",
                   qemu >> 16, qemu & 0xffff, QEMU_VERSION_MAJOR,
                   QEMU_VERSION_MINOR);
        return false;
    }
    if (memcmp(hello->instance, kemari_settings->peer.data, 16)) {
        QemuUUID uuid;
        g_autofree char *name = NULL;

        memcpy(uuid.data, hello->instance, 16);
        name = qemu_uuid_unparse_strdup(&uuid);
        error_setg(errp, "instance %s is not the expected peer", name);
        return false;
    }
    if (memcmp(hello->peer, kemari_settings->instance.data, 16)) {
        error_setg(errp, "the peer expects another instance of QEMU");
        return false;
    }
    if (be32_to_cpu(hello->page_size) != qemu_target_page_size()) {
        error_setg(errp, "the peer has a different page size");
        return false;
    }
    staging = be64_to_cpu(hello->staging);
    if (staging < KEMARI_STAGING_MIN || staging > KEMARI_STAGING_MAX) {
        error_setg(errp,
                   "the peer's staging buffer size of %" PRIu64 " bytes is out "
                                                                "of range",
                   staging);
        return false;
    }
    return true;
}

static void negotiate(const KemariWireHello *theirs, bool compressed)
{
    common_version = MIN(be32_to_cpu(theirs->header.version), KEMARI_VERSION);
    kemari_settings_set_compressed(compressed);
    kemari_settings_limit_staging(be64_to_cpu(theirs->staging));
}

/*
 * Reads from the migration's QEMUFile, which may have buffered the hello.  It
 * cannot have buffered more, because the primary then waits for the reply.
 */
static bool get_all(QEMUFile *f, void *buf, size_t size, Error **errp)
{
    if (qemu_get_buffer(f, buf, size) != size) {
        error_setg(errp, "the stream ended before its hello");
        return false;
    }
    return true;
}

bool kemari_handshake_recv_hello(QEMUFile *f, Error **errp)
{
    KemariWireHello hello;
    KemariWireBlock block, local;
    uint8_t skipped[KEMARI_HELLO_EXTRA_MAX];
    uint32_t n, i = 0;
    RAMBlock *rb;

    /* Read the header, the rest of the hello, and a newer peer's extra data. */
    if (!get_all(f, &hello.header, sizeof(hello.header), errp) ||
        !check_header(&hello.header, MAGIC_HELLO, errp) ||
        !get_all(f, &hello.header + 1, sizeof(hello) - sizeof(hello.header),
                 errp) ||
        !check_hello(&hello, KEMARI_OLDEST_QEMU_VERSION, errp) ||
        !get_all(f, skipped, be32_to_cpu(hello.extra_len), errp)) {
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
        wire_block(&local, rb);
        if (memcmp(&block, &local, sizeof(block))) {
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
    primary_qemu = be32_to_cpu(hello.qemu);
    negotiate(&hello, be32_to_cpu(hello.flags) & KEMARI_HELLO_ZSTD);
    return true;
}

uint32_t kemari_handshake_version(void)
{
    return common_version;
}

bool kemari_handshake_send_ready(QIOChannel *ioc, Error **errp)
{
    KemariWireHello ready = make_hello(MAGIC_READY, primary_qemu);

    return kemari_channel_send(ioc, &ready, sizeof(ready), errp);
}

bool kemari_handshake_recv_ready(QIOChannel *ioc, Error **errp)
{
    KemariWireHello ready;
    uint8_t skipped[KEMARI_HELLO_EXTRA_MAX];

    if (!kemari_channel_recv(ioc, &ready.header, sizeof(ready.header), errp)) {
        return false;
    }
    if (be32_to_cpu(ready.header.magic) == MAGIC_REFUSED) {
        KemariWireRefusal refusal = { .header = ready.header };

        kemari_stream_recv_refusal(ioc, &refusal, sizeof(refusal.header), errp);
        return false;
    }
    if (!check_header(&ready.header, MAGIC_READY, errp) ||
        !kemari_channel_recv(ioc, &ready.header + 1,
                             sizeof(ready) - sizeof(ready.header), errp) ||
        !check_hello(&ready, KEMARI_QEMU_VERSION, errp)) {
        return false;
    }
    if (ready.extra_len &&
        !kemari_channel_recv(ioc, skipped, be32_to_cpu(ready.extra_len),
                             errp)) {
        return false;
    }
    if (ready.n_blocks) {
        error_setg(errp, "the standby's handshake reply unexpectedly lists RAM "
                         "blocks");
        return false;
    }
    negotiate(&ready, kemari_settings->compressed);
    return true;
}

GByteArray *kemari_handshake_pack_machine(GHashTable *machine)
{
    GByteArray *text = g_byte_array_new();
    GHashTableIter iter;
    const char *name, *value;

    g_hash_table_iter_init(&iter, machine);
    while (g_hash_table_iter_next(&iter, (void **)&name, (void **)&value)) {
        g_byte_array_append(text, (const uint8_t *)name, strlen(name) + 1);
        g_byte_array_append(text, (const uint8_t *)value, strlen(value) + 1);
    }
    return text;
}

GHashTable *kemari_handshake_unpack_machine(const char *text, size_t size,
                                            Error **errp)
{
    g_autoptr(GHashTable) machine = g_hash_table_new_full(
        g_str_hash, g_str_equal, g_free, g_free);
    const char *at, *end = text + size;

    for (at = text; at < end; ) {
        const char *value = memchr(at, 0, end - at);
        const char *next = value ? memchr(value + 1, 0, end - value - 1) : NULL;

        if (!next) {
            error_setg(errp, "the primary's machine description is truncated");
            return NULL;
        }
        g_hash_table_insert(machine, g_strdup(at), g_strdup(value + 1));
        at = next + 1;
    }
    return g_steal_pointer(&machine);
}

bool kemari_handshake_send_machine(QIOChannel *ioc, GHashTable *machine,
                                   Error **errp)
{
    g_autoptr(GByteArray) text = kemari_handshake_pack_machine(machine);
    KemariWireMachine head = { .magic = cpu_to_be32(MAGIC_MACHINE) };

    head.length = cpu_to_be32(text->len);
    return kemari_channel_send(ioc, &head, sizeof(head), errp) &&
           kemari_channel_send(ioc, text->data, text->len, errp);
}

GHashTable *kemari_handshake_recv_machine(QIOChannel *ioc, Error **errp)
{
    g_autofree char *text = NULL;
    KemariWireMachine head;

    if (!kemari_channel_recv(ioc, &head, sizeof(head), errp)) {
        return NULL;
    }
    head.length = be32_to_cpu(head.length);
    if (be32_to_cpu(head.magic) != MAGIC_MACHINE || head.length == 0 ||
        head.length > KEMARI_MAX_MACHINE) {
        error_setg(errp,
                   "the primary's machine description has an invalid header");
        return NULL;
    }
    text = g_malloc(head.length);
    if (!kemari_channel_recv(ioc, text, head.length, errp)) {
        return NULL;
    }
    return kemari_handshake_unpack_machine(text, head.length, errp);
}
