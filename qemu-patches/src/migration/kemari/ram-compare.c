/*
 * Kemari: comparison of guest RAM before pre-copy
 *
 * A standby with kept memory (kept-memory.c) already has most pages.  So the
 * primary adds a section to the setup of the migration:
 *
 *   primary                          standby
 *   key, number of pages (be64)  ->
 *                                <-  a digest of each page, in order
 *
 * Pre-copy then skips the pages with equal digests.  As for a page that is
 * sent, the dirty log covers each write after the page was read.
 *
 * A digest is the AES-128-GMAC of the page, with the page number as its nonce
 * (NIST SP 800-38D).  The key is random and used for one comparison.  So two
 * different pages of 4 KiB have the same digest with a probability of about
 * 2^-120, even if the guest has chosen them.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#ifdef CONFIG_GNUTLS
#include <gnutls/gnutls.h>
#include <gnutls/crypto.h>
#endif
#include "block/thread-pool.h"
#include "crypto/random.h"
#include "exec/target_page.h"
#include "hw/boards.h"
#include "migration/migration.h"
#include "migration/misc.h"
#include "migration/qemu-file.h"
#include "migration/ram.h"
#include "migration/register.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qapi/qapi-events-kemari.h"
#include "qemu/bswap.h"
#include "qemu/coroutine.h"
#include "qemu/error-report.h"
#include "qemu/main-loop.h"
#include "system/hostmem.h"
#include "system/runstate.h"
#include "channel.h"
#include "compat.h"
#include "ram-compare.h"
#include "state.h"

#define SECTION_VERSION 1
#define KEY_BYTES 16
#define NONCE_BYTES 12
#define DIGEST_BYTES 16

/* Both sides work on this many pages at the same time. */
#define BATCH_PAGES 32768

/* A few threads fill the memory bus, which the host's guests need too. */
#define MAX_THREADS 4

/* Protected by the BQL */
static bool offered;            /* standby: the RAM is kept memory */
static QemuUUID offering_peer;  /* primary: the standby with kept memory */

/* A range of pages, and the buffer for their digests */
typedef struct KemariPageRange {
    RAMBlock *rb;
    uint8_t key[KEY_BYTES];
    uint64_t first, n;
    uint8_t *digests;
    bool ok;                    /* digest_range() has succeeded. */
} KemariPageRange;

RAMBlock *kemari_ram_compare_block(Error **errp)
{
#ifdef CONFIG_GNUTLS
    if (current_machine->memdev) {
        return current_machine->memdev->mr.ram_block;
    }
    error_setg(errp, "the guest's RAM is divided into NUMA nodes");
#else
    error_setg(errp, "comparing memory needs GnuTLS");
#endif
    return NULL;
}

static uint64_t block_pages(const RAMBlock *rb)
{
    return rb->used_length / qemu_target_page_size();
}

static void *digest_range(void *opaque)
{
#ifdef CONFIG_GNUTLS
    KemariPageRange *range = opaque;
    size_t page_size = qemu_target_page_size();
    gnutls_datum_t key = { range->key, KEY_BYTES };
    gnutls_aead_cipher_hd_t cipher;
    int ret = gnutls_aead_cipher_init(&cipher, GNUTLS_CIPHER_AES_128_GCM, &key);

    if (ret < 0) {
        return NULL;
    }
    for (uint64_t i = 0; i < range->n && ret >= 0; i++) {
        uint64_t page = range->first + i;
        uint8_t nonce[NONCE_BYTES] = {};
        size_t size = DIGEST_BYTES;

        /* GMAC is GCM with only associated data. */
        stq_be_p(nonce, page);
        ret = gnutls_aead_cipher_encrypt(cipher, nonce, sizeof(nonce),
                                         range->rb->host + page * page_size,
                                         page_size, DIGEST_BYTES, "", 0,
                                         range->digests + i * DIGEST_BYTES,
                                         &size);
    }
    gnutls_aead_cipher_deinit(cipher);
    range->ok = ret >= 0;
#endif
    return NULL;
}

/* Computes the digests of a batch in several threads.  Returns 0 or -EIO. */
static int digest_batch(void *opaque)
{
    const KemariPageRange *batch = opaque;
    unsigned n = MIN(g_get_num_processors(), MAX_THREADS);
    KemariPageRange parts[MAX_THREADS];
    QemuThread threads[MAX_THREADS];
    bool ok = true;

    for (unsigned i = 0; i < n; i++) {
        uint64_t start = batch->n * i / n;

        parts[i] = *batch;
        parts[i].first += start;
        parts[i].n = batch->n * (i + 1) / n - start;
        parts[i].digests += start * DIGEST_BYTES;
        qemu_thread_create(&threads[i], "kemari/digest", digest_range,
                           &parts[i], QEMU_THREAD_JOINABLE);
    }
    for (unsigned i = 0; i < n; i++) {
        qemu_thread_join(&threads[i]);
        ok &= parts[i].ok;
    }
    return ok ? 0 : -EIO;
}

/* Advances @batch, which starts out empty.  Returns false at the end. */
static bool next_batch(KemariPageRange *batch)
{
    batch->first += batch->n;
    batch->n = MIN(block_pages(batch->rb) - batch->first, BATCH_PAGES);
    return batch->n;
}

/*
 * The standby sends no heartbeats while it computes, and no output waits for
 * it.  So it gets the time of a busy peer.
 */
static bool recv_digests(QIOChannel *ioc, uint8_t *buf, size_t size,
                         Error **errp)
{
    uint32_t ms = MAX(kemari.timeout_ms, kemari.busy_timeout_ms);

    while (size) {
        ssize_t n = qio_channel_read(ioc, (char *)buf, size, errp);

        if (n > 0) {
            buf += n;
            size -= n;
        } else if (n == 0) {
            error_setg(errp, "the standby has closed the connection");
            return false;
        } else if (n != QIO_CHANNEL_ERR_BLOCK) {
            return false;
        } else if (!kemari_channel_await_input(ioc, g_get_monotonic_time() +
                                                    ms * 1000LL)) {
            error_setg(errp, "the standby has been silent for %" PRIu32 " ms",
                       ms);
            return false;
        }
    }
    return true;
}

/*
 * Takes all pages out of the migration's bitmap, and puts those that differ
 * into the dirty log.  Adds their size to *@differing.
 */
static bool compare_pages(QIOChannel *ioc, KemariPageRange *batch,
                          uint64_t *differing, Error **errp)
{
    g_autofree uint8_t *theirs = g_malloc(BATCH_PAGES * DIGEST_BYTES);
    size_t page_size = qemu_target_page_size();

    while (next_batch(batch)) {
        /*
         * This also clears KVM's log of these pages.  It must precede the
         * digests, or a write between the two would be lost.
         */
        qemu_guest_free_page_hint(batch->rb->host + batch->first * page_size,
                                  batch->n * page_size);
        if (digest_batch(batch) < 0) {
            error_setg(errp, "AES-GMAC has failed");
            return false;
        }
        if (!recv_digests(ioc, theirs, batch->n * DIGEST_BYTES, errp)) {
            return false;
        }
        for (uint64_t i = 0; i < batch->n; i++) {
            if (memcmp(batch->digests + i * DIGEST_BYTES,
                       theirs + i * DIGEST_BYTES, DIGEST_BYTES)) {
                qemu_ram_set_dirty(batch->rb, (batch->first + i) * page_size,
                                   page_size);
                *differing += page_size;
            }
        }
    }
    return true;
}

/* Runs on the primary, after the section "ram" has started the dirty log. */
static int compare_save_setup(QEMUFile *f, void *opaque, Error **errp)
{
    ERRP_GUARD();
    g_autofree uint8_t *digests = g_malloc(BATCH_PAGES * DIGEST_BYTES);
    KemariPageRange batch = { .rb = opaque, .digests = digests };
    QIOChannel *ioc = qemu_file_get_ioc(f);
    int64_t began_us = g_get_monotonic_time();
    uint64_t differing = 0;
    bool ok = false;

    if (!kemari_channel_check(ioc, errp) ||
        qcrypto_random_bytes(batch.key, KEY_BYTES, errp) < 0) {
        return -EINVAL;
    }
    bql_unlock();
    qemu_put_buffer(f, batch.key, KEY_BYTES);
    qemu_put_be64(f, block_pages(batch.rb));
    if (qemu_fflush(f) < 0) {
        error_setg(errp, "the connection to the standby was lost");
    } else {
        qio_channel_set_blocking(ioc, false, NULL);
        ok = compare_pages(ioc, &batch, &differing, errp);
        qio_channel_set_blocking(ioc, true, NULL);
    }
    bql_lock();
    if (!ok) {
        error_prepend(errp, "cannot compare the kept memory: ");
        return -EIO;
    }
    /* With an empty bitmap, pre-copy would end without a look at the log. */
    migration_bitmap_sync_precopy(false);
    qapi_event_send_kemari_memory_compared(
        batch.rb->used_length, differing,
        (g_get_monotonic_time() - began_us) / 1000);
    return 0;
}

/* Runs on the standby, and sends the digests. */
static int coroutine_mixed_fn compare_load(QEMUFile *f, void *opaque,
                                           int version_id)
{
    g_autofree uint8_t *digests = g_malloc(BATCH_PAGES * DIGEST_BYTES);
    KemariPageRange batch = { .rb = opaque, .digests = digests };
    Error *err = NULL;

    /* Only pre-copy runs in a coroutine.  A checkpoint has no such section. */
    if (!qemu_in_coroutine() ||
        qemu_get_buffer(f, batch.key, KEY_BYTES) != KEY_BYTES ||
        qemu_get_be64(f) != block_pages(batch.rb)) {
        return -EINVAL;
    }
    while (next_batch(&batch)) {
        if (thread_pool_submit_co(digest_batch, &batch) < 0) {
            return -EIO;
        }
        if (qio_channel_write_all(qemu_file_get_ioc(f), (char *)digests,
                                  batch.n * DIGEST_BYTES, &err) < 0) {
            error_report_err(err);
            return -EIO;
        }
    }
    return 0;
}

static bool compare_is_active(void *opaque)
{
    if (runstate_check(RUN_STATE_INMIGRATE)) {
        return offered;
    }
    return kemari.state == KEMARI_STATE_SYNCING &&
           qemu_uuid_is_equal(&kemari.peer, &offering_peer);
}

static void register_section(RAMBlock *rb)
{
    static const SaveVMHandlers handlers = {
        .is_active = compare_is_active,
        .save_setup = compare_save_setup,
        .load_state = compare_load,
    };
    static bool registered;

    if (!registered) {
        register_savevm_live("kemari-ram-compare", 0, SECTION_VERSION,
                             &handlers, rb);
        registered = true;
    }
}

void kemari_ram_compare_offer(void)
{
    offered = true;
    register_section(kemari_ram_compare_block(&error_abort));
}

void qmp_x_kemari_compare_memory(const char *peer, Error **errp)
{
    RAMBlock *rb = kemari_ram_compare_block(errp);
    QemuUUID uuid;

    if (!rb) {
        return;
    }
    if (qemu_uuid_parse(peer, &uuid) < 0) {
        error_setg(errp, "peer '%s' is not a UUID", peer);
    } else if (migration_is_running()) {
        error_setg(errp, "a migration is running");
    } else {
        offering_peer = uuid;
        register_section(rb);
    }
}
