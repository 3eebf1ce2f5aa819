/*
 * Kemari: a log of the pages and disk ranges that another copy may lack
 *
 * A range that was read before a merge may have changed again, and be due for
 * that reason.  So only the round that has read a range may clear it, which
 * the tickets ensure.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/bitmap.h"
#include "qemu/bswap.h"
#include "qemu/lockable.h"
#include "qemu/timer.h"
#include "change-log.h"

typedef struct KemariLogArea {
    KemariArea area;
    uint64_t n_bits;
    unsigned long *due, *recent;
} KemariLogArea;

struct KemariChangeLog {
    bool running;
    QemuUUID id;
    char *refusal;
    KemariLogArea *areas;
    unsigned n_areas;
    uint64_t ticket;
    bool open;
    uint64_t total, due_bytes;
    uint64_t rounds;
    int64_t round_ms;           /* the duration of the last complete round */
    int64_t merged_ms;
    int64_t copied_ms;          /* The copy has all changes up to this time. */
};

/* @count equal words of a "due" bitmap, from word @first on; big-endian */
typedef struct QEMU_PACKED KemariWireWords {
    uint32_t area, first, count;
    uint64_t bits;
} KemariWireWords;

QEMU_BUILD_BUG_ON(BITS_PER_LONG != 64);

#define FOREACH_AREA(a, log) \
    for (KemariLogArea *a = (log)->areas; a != (log)->areas + (log)->n_areas; \
         a++)

KemariChangeLog kemari_spare_log, kemari_handover_log;

static QemuMutex lock;
static QemuCond opened;

static void __attribute__((constructor)) kemari_change_log_init(void)
{
    qemu_mutex_init(&lock);
    qemu_cond_init(&opened);
}

static int64_t now_ms(void)
{
    return qemu_clock_get_ms(QEMU_CLOCK_REALTIME);
}

static void stop(KemariChangeLog *log, const char *why)
{
    if (why && !log->running) {
        return;
    }
    FOREACH_AREA(a, log) {
        g_free(a->due);
        g_free(a->recent);
    }
    g_free(log->areas);
    g_free(log->refusal);
    *log = (KemariChangeLog) {
        .id = log->id, .refusal = g_strdup(why), .ticket = log->ticket + 1,
    };
}

void kemari_change_log_stop(KemariChangeLog *log, const char *why)
{
    QEMU_LOCK_GUARD(&lock);
    stop(log, why);
}

void kemari_change_log_start(KemariChangeLog *log, const QemuUUID *id,
                             const GArray *areas, bool full)
{
    QEMU_LOCK_GUARD(&lock);
    stop(log, NULL);
    log->running = true;
    log->id = *id;
    log->merged_ms = log->copied_ms = now_ms();
    log->n_areas = areas->len;
    log->areas = g_new(KemariLogArea, areas->len);
    FOREACH_AREA(a, log) {
        a->area = g_array_index(areas, KemariArea, a - log->areas);
        a->n_bits = DIV_ROUND_UP(a->area.size, a->area.unit);
        a->due = bitmap_new(a->n_bits + 1);
        a->recent = bitmap_new(a->n_bits + 1);
        bitmap_set(a->due, 0, full ? a->n_bits : 0);
        log->total += a->n_bits * a->area.unit;
    }
    log->due_bytes = full ? log->total : 0;
}

bool kemari_change_log_is_for(KemariChangeLog *log, const QemuUUID *id)
{
    QEMU_LOCK_GUARD(&lock);
    return log->running && (!id || qemu_uuid_is_equal(&log->id, id));
}

void kemari_change_log_check_areas(KemariChangeLog *log, const GArray *areas)
{
    bool same;

    QEMU_LOCK_GUARD(&lock);
    same = areas->len == log->n_areas;
    for (unsigned i = 0; same && i < areas->len; i++) {
        const KemariArea *area = &g_array_index(areas, KemariArea, i);

        same = area->owner == log->areas[i].area.owner &&
               area->size == log->areas[i].area.size;
    }
    if (!same) {
        stop(log, "the guest's memory or disks were changed");
    }
}

/* Returns the area of @span, or NULL.  It has the bits *@first to *@end - 1. */
static KemariLogArea *locate(KemariChangeLog *log, KemariSpan span,
                             uint64_t *first, uint64_t *end)
{
    FOREACH_AREA(a, log) {
        if (a->area.owner == span.owner) {
            *end = MIN(DIV_ROUND_UP(span.offset + span.bytes, a->area.unit),
                       a->n_bits);
            *first = MIN(span.offset / a->area.unit, *end);
            return a;
        }
    }
    return NULL;
}

void kemari_change_log_add(KemariChangeLog *log, KemariSpan span)
{
    uint64_t first, end;
    KemariLogArea *a;

    QEMU_LOCK_GUARD(&lock);
    a = locate(log, span, &first, &end);
    if (a) {
        bitmap_set(a->recent, first, end - first);
    }
}

void kemari_change_log_visit_ram(KemariChangeLog *log, KemariLogVisitor *visit,
                                 const void *opaque)
{
    QEMU_LOCK_GUARD(&lock);
    FOREACH_AREA(a, log) {
        if (!a->area.is_disk) {
            visit(&a->area, a->due, a->recent, opaque);
        }
    }
}

bool kemari_change_log_touches(KemariChangeLog *log, KemariSpan span)
{
    uint64_t first, end;
    KemariLogArea *a;

    QEMU_LOCK_GUARD(&lock);
    a = locate(log, span, &first, &end);
    return a && (find_next_bit(a->due, end, first) < end ||
                 find_next_bit(a->recent, end, first) < end);
}

uint64_t kemari_change_log_pause(KemariChangeLog *log)
{
    QEMU_LOCK_GUARD(&lock);
    log->open = false;
    return ++log->ticket;
}

static void make_due(KemariChangeLog *log, KemariLogArea *a, size_t word,
                     unsigned long bits)
{
    log->due_bytes += ctpopl(bits & ~a->due[word]) * a->area.unit;
    a->due[word] |= bits;
}

void kemari_change_log_merge(KemariChangeLog *log)
{
    QEMU_LOCK_GUARD(&lock);
    g_assert(!log->open);
    FOREACH_AREA(a, log) {
        for (uint64_t bit = 0;
             (bit = find_next_bit(a->recent, a->n_bits, bit)) < a->n_bits;) {
            make_due(log, a, BIT_WORD(bit), a->recent[BIT_WORD(bit)]);
            a->recent[BIT_WORD(bit)] = 0;
        }
    }
    log->merged_ms = now_ms();
}

void kemari_change_log_open(KemariChangeLog *log, uint64_t ticket)
{
    QEMU_LOCK_GUARD(&lock);
    if (log->running && ticket == log->ticket) {
        log->open = true;
        qemu_cond_broadcast(&opened);
    }
}

uint64_t kemari_change_log_await_round(KemariChangeLog *log, int ms)
{
    QEMU_LOCK_GUARD(&lock);
    if (!log->open) {
        qemu_cond_timedwait(&opened, &lock, ms);
    }
    return log->open ? log->ticket : 0;
}

bool kemari_change_log_next(KemariChangeLog *log, uint64_t ticket,
                            uint64_t boundary, KemariSpan *span)
{
    uint64_t first, end;
    KemariLogArea *a;

    QEMU_LOCK_GUARD(&lock);
    a = locate(log, *span, &first, &end);
    if (!a || ticket != log->ticket) {
        return false;
    }
    first = find_next_bit(a->due, a->n_bits, end);
    if (first >= a->n_bits) {
        return false;
    }
    end = MIN(ROUND_UP(first + 1, boundary / a->area.unit), a->n_bits);
    end = find_next_zero_bit(a->due, end, first);
    span->offset = first * a->area.unit;
    span->bytes = MIN(end * a->area.unit, a->area.size) - span->offset;
    return true;
}

void kemari_change_log_copied(KemariChangeLog *log, uint64_t ticket,
                              KemariSpan span)
{
    uint64_t first, end;
    KemariLogArea *a;

    QEMU_LOCK_GUARD(&lock);
    a = locate(log, span, &first, &end);
    if (a && ticket == log->ticket) {
        log->due_bytes -= a->area.unit *
            bitmap_count_one_with_offset(a->due, first, end - first);
        bitmap_clear(a->due, first, end - first);
    }
}

void kemari_change_log_close(KemariChangeLog *log, uint64_t ticket)
{
    QEMU_LOCK_GUARD(&lock);
    if (ticket == log->ticket) {
        log->open = false;
        log->rounds++;
        log->round_ms = now_ms() - log->merged_ms;
        log->copied_ms = log->merged_ms;
    }
}

void kemari_change_log_encode(KemariChangeLog *log, GByteArray *to)
{
    QEMU_LOCK_GUARD(&lock);
    if (log->running) {
        g_byte_array_append(to, log->id.data, sizeof(log->id));
    }
    FOREACH_AREA(a, log) {
        for (uint64_t bit = 0;
             (bit = find_next_bit(a->due, a->n_bits, bit)) < a->n_bits;) {
            uint32_t first = BIT_WORD(bit), end = first + 1;
            KemariWireWords words;

            while (end < BITS_TO_LONGS(a->n_bits) &&
                   a->due[end] == a->due[first]) {
                end++;
            }
            words = (KemariWireWords) {
                cpu_to_be32(a - log->areas), cpu_to_be32(first),
                cpu_to_be32(end - first), cpu_to_be64(a->due[first]),
            };
            g_byte_array_append(to, (uint8_t *)&words, sizeof(words));
            bit = (uint64_t)end * BITS_PER_LONG;
        }
    }
}

static bool decode_words(KemariChangeLog *log, const KemariWireWords *words)
{
    uint32_t index = be32_to_cpu(words->area);
    uint64_t first = be32_to_cpu(words->first);
    uint64_t end = first + be32_to_cpu(words->count);

    if (index >= log->n_areas ||
        end > BITS_TO_LONGS(log->areas[index].n_bits)) {
        return false;
    }
    for (uint64_t word = first; word < end; word++) {
        make_due(log, &log->areas[index], word, be64_to_cpu(words->bits));
    }
    return true;
}

void kemari_change_log_decode(KemariChangeLog *log, const GByteArray *from)
{
    size_t at = sizeof(log->id);

    QEMU_LOCK_GUARD(&lock);
    FOREACH_AREA(a, log) {
        bitmap_zero(a->due, a->n_bits);
        bitmap_zero(a->recent, a->n_bits);
    }
    log->due_bytes = 0;
    log->copied_ms = log->merged_ms;
    log->merged_ms = now_ms();
    while (at + sizeof(KemariWireWords) <= from->len &&
           decode_words(log, (KemariWireWords *)(from->data + at))) {
        at += sizeof(KemariWireWords);
    }
    if (at != from->len) {
        stop(log, "the primary has sent a malformed change log");
    }
}

KemariSpareInfo *kemari_change_log_query(KemariChangeLog *log)
{
    KemariSpareInfo *info = g_new0(KemariSpareInfo, 1);

    QEMU_LOCK_GUARD(&lock);
    info->state = log->running ? KEMARI_SPARE_STATE_DISCONNECTED :
                  log->refusal ? KEMARI_SPARE_STATE_REFUSED :
                                 KEMARI_SPARE_STATE_NONE;
    info->instance = info->state == KEMARI_SPARE_STATE_NONE ?
                     g_strdup("") : qemu_uuid_unparse_strdup(&log->id);
    info->reason = g_strdup(log->refusal ?: "");
    info->total = log->total;
    info->pending = log->due_bytes;
    info->rounds = log->rounds;
    info->round_ms = log->round_ms;
    info->lag_ms = log->running ? now_ms() - log->copied_ms : 0;
    return info;
}
