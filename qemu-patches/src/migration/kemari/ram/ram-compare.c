/*
 * Kemari: comparison of guest RAM before pre-copy
 *
 * A standby with kept memory (kept-memory.c) already has most pages.  So the
 * primary adds a section to the setup of the migration, and pre-copy skips the
 * pages that are equal.  As for a page that is sent, the dirty log covers each
 * write after the page was read.
 *
 * The section has a key, the number of pages (be64), and these requests:
 *
 *   primary                                standby
 *   LOG, the ID of a pair              ->
 *                                      <-  0, or 1 and the bitmap of its log
 *   DATA                               ->
 *                                      <-  the bitmap of all but its holes
 *   DIGESTS, n (be32), n pages (be32)  ->
 *                                      <-  n digests
 *   END                                ->
 *
 * If both sides have a log for the same pair (ram-log.c), only the logged pages
 * and some samples are compared.  Otherwise, or if a sample differs, all of the
 * standby's data is.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "block/thread-pool.h"
#include "crypto/random.h"
#include "exec/target_page.h"
#include "hw/boards.h"
#include "migration/migration.h"
#include "migration/migration-stats.h"
#include "migration/misc.h"
#include "migration/qemu-file.h"
#include "migration/ram.h"
#include "migration/register.h"
#include "qapi/error.h"
#include "qapi/qapi-commands-kemari.h"
#include "qapi/qapi-events-kemari-common.h"
#include "qemu/bitmap.h"
#include "qemu/coroutine.h"
#include "qemu/error-report.h"
#include "qemu/main-loop.h"
#include "system/hostmem.h"
#include "system/runstate.h"
#include "migration/kemari/base/change-log.h"
#include "migration/kemari/base/compat.h"
#include "migration/kemari/base/holes.h"
#include "migration/kemari/base/settings.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/stream/channel.h"
#include "discards.h"
#include "kept-memory.h"
#include "ram-compare.h"
#include "ram-digest.h"
#include "ram-log.h"

#define SECTION_VERSION 2

/* So many samples reveal damage to 1 % of the pages, all but once in 29000. */
#define SAMPLES 1024
/* A guest that has used less than 1/64 of its RAM gets fewer samples. */
#define MAX_DRAWS (64 * SAMPLES)

enum { REQUEST_END, REQUEST_LOG, REQUEST_DATA, REQUEST_DIGESTS };

/* Protected by the BQL */
static RAMBlock *main_ram;      /* NULL until the section is registered */
static QemuUUID comparing_peer; /* a standby that knows the section */

typedef struct KemariComparison {
    QEMUFile *f;
    uint64_t n_pages;
    uint64_t compared;          /* primary: the number of digests so far */
    unsigned long *pages;       /* primary: those to send; standby: its data */
    KemariRAMBatch batch;
} KemariComparison;

static KemariComparison *comparison_new(QEMUFile *f)
{
    KemariComparison *c = g_new0(KemariComparison, 1);

    c->f = f;
    c->n_pages = main_ram->used_length / qemu_target_page_size();
    c->pages = bitmap_new(c->n_pages);
    c->batch.rb = main_ram;
    return c;
}

static void comparison_free(KemariComparison *c)
{
    g_free(c->pages);
    g_free(c);
}

G_DEFINE_AUTOPTR_CLEANUP_FUNC(KemariComparison, comparison_free)

static bool send_request(KemariComparison *c, Error **errp)
{
    if (qemu_fflush(c->f) < 0) {
        error_setg(errp, "the connection to the standby was lost");
        return false;
    }
    return true;
}

/*
 * The standby sends no heartbeats while it computes, and no output waits for
 * it.  So it gets the time of a busy peer.
 */
static bool recv_reply(KemariComparison *c, void *buf, size_t size,
                       Error **errp)
{
    uint32_t ms = MAX(kemari_settings->timeout_ms,
                      kemari_settings->busy_timeout_ms);
    QIOChannel *ioc = qemu_file_get_ioc(c->f);

    while (size) {
        ssize_t n = qio_channel_read(ioc, buf, size, errp);

        if (n > 0) {
            buf += n;
            size -= n;
        } else if (n == 0) {
            error_setg(errp, "the standby has closed the connection");
            return false;
        } else if (n != QIO_CHANNEL_ERR_BLOCK) {
            return false;
        } else if (!kemari_channel_await_input(
                       ioc, NULL, g_get_monotonic_time() + ms * 1000LL)) {
            error_setg(errp, "the standby has been silent for %" PRIu32 " ms",
                       ms);
            return false;
        }
    }
    return true;
}

static bool recv_bitmap(KemariComparison *c, unsigned long *pages, Error **errp)
{
    g_autofree unsigned long *le = bitmap_new(c->n_pages);

    if (!recv_reply(c, le, DIV_ROUND_UP(c->n_pages, BITS_PER_BYTE), errp)) {
        return false;
    }
    bitmap_from_le(pages, le, c->n_pages);
    return true;
}

/* Compares @pages, and clears the bits of those that are equal. */
static bool drop_equal_pages(KemariComparison *c, unsigned long *pages,
                             Error **errp)
{
    g_autofree uint8_t *theirs = g_malloc(sizeof(c->batch.digests));
    uint64_t page = find_first_bit(pages, c->n_pages);
    KemariRAMBatch *batch = &c->batch;

    while (page < c->n_pages) {
        for (batch->n = 0;
             batch->n < KEMARI_RAM_BATCH_PAGES && page < c->n_pages;
             page = find_next_bit(pages, c->n_pages, page + 1)) {
            batch->pages[batch->n++] = page;
        }
        qemu_put_byte(c->f, REQUEST_DIGESTS);
        qemu_put_be32(c->f, batch->n);
        for (uint32_t i = 0; i < batch->n; i++) {
            qemu_put_be32(c->f, batch->pages[i]);
        }
        if (!send_request(c, errp)) {
            return false;
        }
        if (kemari_ram_digest(batch) < 0) {
            error_setg(errp, "AES-GMAC has failed");
            return false;
        }
        if (!recv_reply(c, theirs, batch->n * KEMARI_RAM_DIGEST_BYTES, errp)) {
            return false;
        }
        for (uint32_t i = 0; i < batch->n; i++) {
            if (!memcmp(batch->digests[i], theirs + i * KEMARI_RAM_DIGEST_BYTES,
                        KEMARI_RAM_DIGEST_BYTES)) {
                clear_bit(batch->pages[i], pages);
            }
        }
        c->compared += batch->n;
    }
    return true;
}

/* Chooses random pages, but no holes, which reading would allocate. */
static void draw_samples(const KemariComparison *c, unsigned long *samples)
{
    size_t page_size = qemu_target_page_size();

    for (int drawn = 0, n = 0; n < SAMPLES && drawn < MAX_DRAWS; drawn++) {
        uint64_t page = g_random_int() % c->n_pages;

        if (!kemari_holes_find(main_ram->host + page * page_size, 1)) {
            set_bit(page, samples);
            n++;
        }
    }
}

/*
 * Compares the pages in the logs of @pair, and samples of the others.  Sets
 * *@scope only if the standby has such a log.
 */
static bool compare_logged(KemariComparison *c, const QemuUUID *pair,
                           KemariCompareScope *scope, Error **errp)
{
    g_autofree unsigned long *samples = bitmap_new(c->n_pages);
    g_autofree unsigned long *logged = bitmap_new(c->n_pages);
    uint8_t has_log;

    qemu_put_byte(c->f, REQUEST_LOG);
    qemu_put_buffer(c->f, pair->data, sizeof(pair->data));
    if (!send_request(c, errp) || !recv_reply(c, &has_log, 1, errp)) {
        return false;
    }
    if (!has_log) {
        return true;
    }
    if (!recv_bitmap(c, c->pages, errp)) {
        return false;
    }
    bql_lock();
    kemari_ram_log_merge(c->pages);
    kemari_discards_suspect(main_ram, c->pages);
    bql_unlock();
    draw_samples(c, samples);
    bitmap_andnot(samples, samples, c->pages, c->n_pages);
    if (!drop_equal_pages(c, samples, errp)) {
        return false;
    }
    /* The guest may just have written to a sample. */
    bql_lock();
    kemari_ram_log_merge(logged);
    if (bitmap_andnot(samples, samples, logged, c->n_pages)) {
        kemari_ram_log_forget();
        *scope = KEMARI_COMPARE_SCOPE_SUSPECT;
    } else {
        *scope = KEMARI_COMPARE_SCOPE_LOGGED;
    }
    bql_unlock();
    return *scope == KEMARI_COMPARE_SCOPE_SUSPECT ||
           drop_equal_pages(c, c->pages, errp);
}

/* Compares all of the standby's data.  Its holes get only our data. */
static bool compare_data(KemariComparison *c, KemariCompareScope *scope,
                         Error **errp)
{
    g_autofree unsigned long *theirs = bitmap_new(c->n_pages);
    g_autofree unsigned long *surplus = bitmap_new(c->n_pages);

    qemu_put_byte(c->f, REQUEST_DATA);
    if (!send_request(c, errp)) {
        return false;
    }
    bitmap_zero(c->pages, c->n_pages);
    kemari_kept_memory_find_data(main_ram, c->pages);
    if (!recv_bitmap(c, theirs, errp)) {
        return false;
    }
    if (bitmap_empty(theirs, c->n_pages)) {
        *scope = KEMARI_COMPARE_SCOPE_EMPTY;
    }
    bitmap_andnot(surplus, theirs, c->pages, c->n_pages);
    bql_lock();
    kemari_discards_suspect(main_ram, surplus);
    bql_unlock();
    bitmap_andnot(c->pages, c->pages, theirs, c->n_pages);
    if (!drop_equal_pages(c, theirs, errp)) {
        return false;
    }
    bitmap_or(c->pages, c->pages, theirs, c->n_pages);
    return true;
}

/* Runs on the primary, after the section "ram" has started the dirty log. */
static int compare_save_setup(QEMUFile *f, void *opaque, Error **errp)
{
    ERRP_GUARD();
    g_autoptr(KemariComparison) c = comparison_new(f);
    KemariCompareScope scope = KEMARI_COMPARE_SCOPE_UNLOGGED;
    /* The log does not expire during a synchronization. */
    const QemuUUID *pair = kemari_ram_log_pair();
    size_t page_size = qemu_target_page_size();
    QIOChannel *ioc = qemu_file_get_ioc(f);
    int64_t began_us = g_get_monotonic_time();
    bool ok;

    if (!kemari_channel_check(ioc, errp) ||
        qcrypto_random_bytes(c->batch.key, sizeof(c->batch.key), errp) < 0) {
        return -EINVAL;
    }
    bql_unlock();
    /* This must precede all reads, or a write between the two would be lost. */
    ram_precopy_select_pages(main_ram, NULL);
    qemu_put_buffer(f, c->batch.key, sizeof(c->batch.key));
    qemu_put_be64(f, c->n_pages);
    qio_channel_set_blocking(ioc, false, NULL);
    ok = (!pair || compare_logged(c, pair, &scope, errp)) &&
         (scope == KEMARI_COMPARE_SCOPE_LOGGED ||
          compare_data(c, &scope, errp));
    qio_channel_set_blocking(ioc, true, NULL);
    bql_lock();
    if (!ok) {
        error_prepend(errp, "cannot compare the kept memory: ");
        return -EIO;
    }
    qemu_put_byte(f, REQUEST_END);
    ram_precopy_select_pages(main_ram, c->pages);
    if (c->compared) {
        /* With few pages, pre-copy would end without a look at the log. */
        migration_bitmap_sync_precopy(false);
    }
    qapi_event_send_kemari_memory_compared(
        scope, main_ram->used_length, c->compared * page_size,
        bitmap_count_one(c->pages, c->n_pages) * page_size,
        (g_get_monotonic_time() - began_us) / 1000);
    return 0;
}

static bool coroutine_fn send_reply(KemariComparison *c, const void *buf,
                                    size_t size)
{
    Error *err = NULL;

    if (qio_channel_write_all(qemu_file_get_ioc(c->f), buf, size, &err) < 0) {
        error_report_err(err);
        return false;
    }
    return true;
}

static bool coroutine_fn send_bitmap(KemariComparison *c,
                                     const unsigned long *pages)
{
    g_autofree unsigned long *le = bitmap_new(c->n_pages);

    bitmap_to_le(le, pages, c->n_pages);
    return send_reply(c, le, DIV_ROUND_UP(c->n_pages, BITS_PER_BYTE));
}

static bool coroutine_fn reply_log(KemariComparison *c)
{
    const unsigned long *pages;
    QemuUUID pair;

    if (qemu_get_buffer(c->f, pair.data, sizeof(pair)) != sizeof(pair)) {
        return false;
    }
    pages = kemari_kept_memory_resume(&pair);
    return send_reply(c, &(uint8_t) { pages != NULL }, 1) &&
           (!pages || send_bitmap(c, pages));
}

static int find_data(void *opaque)
{
    KemariComparison *c = opaque;

    kemari_kept_memory_find_data(main_ram, c->pages);
    return 0;
}

static bool coroutine_fn reply_digests(KemariComparison *c)
{
    KemariRAMBatch *batch = &c->batch;

    batch->n = qemu_get_be32(c->f);
    if (batch->n > KEMARI_RAM_BATCH_PAGES) {
        return false;
    }
    for (uint32_t i = 0; i < batch->n; i++) {
        batch->pages[i] = qemu_get_be32(c->f);
        if (batch->pages[i] >= c->n_pages || qemu_file_get_error(c->f)) {
            return false;
        }
    }
    return thread_pool_submit_co(kemari_ram_digest, batch) == 0 &&
           send_reply(c, batch->digests, batch->n * KEMARI_RAM_DIGEST_BYTES);
}

/* Runs on the standby, and answers the requests. */
static int coroutine_mixed_fn compare_load(QEMUFile *f, void *opaque,
                                           int version_id)
{
    g_autoptr(KemariComparison) c = comparison_new(f);
    /* Only pre-copy runs in a coroutine.  A checkpoint has no such section. */
    bool ok = qemu_in_coroutine() && version_id == SECTION_VERSION &&
              qemu_get_buffer(f, c->batch.key, sizeof(c->batch.key)) ==
                  sizeof(c->batch.key) &&
              qemu_get_be64(f) == c->n_pages;

    while (ok) {
        switch (qemu_get_byte(f)) {
        case REQUEST_END:
            return qemu_file_get_error(f);
        case REQUEST_LOG:
            ok = reply_log(c);
            break;
        case REQUEST_DATA:
            thread_pool_submit_co(find_data, c);
            ok = send_bitmap(c, c->pages);
            break;
        case REQUEST_DIGESTS:
            ok = reply_digests(c);
            break;
        default:
            ok = false;
        }
    }
    return -EINVAL;
}

static bool compare_is_active(void *opaque)
{
    return runstate_check(RUN_STATE_INMIGRATE) ||
           (kemari_state->state == KEMARI_STATE_SYNCING &&
            qemu_uuid_is_equal(&kemari_settings->peer, &comparing_peer));
}

/* A migration begins with all pages dirty, which would fill the log. */
static int before_sync(NotifierWithReturn *n, void *opaque, Error **errp)
{
    const PrecopyNotifyData *data = opaque;

    if (data->reason == PRECOPY_NOTIFY_BEFORE_BITMAP_SYNC &&
        !stat64_get(&mig_stats.dirty_sync_count) && compare_is_active(NULL)) {
        ram_precopy_select_pages(main_ram, NULL);
    }
    return 0;
}

void kemari_ram_compare_register(void)
{
    static NotifierWithReturn notifier = { .notify = before_sync };
    static const SaveVMHandlers handlers = {
        .is_active = compare_is_active,
        .save_setup = compare_save_setup,
        .load_state = compare_load,
    };
    HostMemoryBackend *backend = current_machine->memdev;

    if (!main_ram && backend &&
        backend->size / qemu_target_page_size() <= UINT32_MAX) {
        main_ram = backend->mr.ram_block;
        register_savevm_live("kemari-ram-compare", 0, SECTION_VERSION,
                             &handlers, NULL);
        precopy_add_notifier(&notifier);
    }
}

void qmp_x_kemari_compare_ram(const char *peer, Error **errp)
{
    QemuUUID uuid;

    kemari_ram_compare_register();
    if (!main_ram) {
        error_setg(errp, "the guest's RAM has several backends, or too many "
                   "pages");
    } else if (qemu_uuid_parse(peer, &uuid) < 0) {
        error_setg(errp, "peer '%s' is not a UUID", peer);
    } else if (migration_is_running()) {
        error_setg(errp, "a migration is running");
    } else if (kemari_change_log_is_for(&kemari_spare_log, &uuid)) {
        comparing_peer = (QemuUUID) {}; /* The spare's log is cheaper. */
    } else {
        comparing_peer = uuid;
    }
}
