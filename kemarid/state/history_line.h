/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_HISTORY_LINE_H
#define KMR_STATE_HISTORY_LINE_H

/*
 * One event of the history, as a line of text. The files, the messages between
 * the daemons and the replies to kemarictl all consist of such lines. Tabs
 * separate the fields:
 *
 *   id version time_us vm node mono_us from to reason_code reason object
 *   [silent_ms]
 *
 * The ID is the hash of the rest of the line. So it reveals damage, and is the
 * same on each node. A later version must keep the first two fields.
 *
 * `from` is a phase, a color, or a subject such as "disk". Only the history has
 * these subjects:
 *
 *   from     to                            object
 *   host     booted, failed, stopped       -
 *   host     lost, returned, fenced        the host that `node` has observed
 *   quorate  lost, acquired                -
 *   state    protected, unprotected        the standby's node
 *   fault    a run state of QEMU, or ok    -
 *   command  started, scheduled, failed    the command's name
 *   notify   enabled, or a message's type  the time_us of the message's event
 *
 * The object of a change of phase is the other node of the pair. At the end of
 * a boot it may be "adopted", and at a guest's end it is a word of KMR_ENDS.
 *
 * A failure takes time to detect. `silent_ms` tells how long before the event
 * the node had the last sign of whatever has failed. "host failed" is instead
 * dated at the last sign that the host has left on its own disk.
 */

#include <stddef.h>
#include <stdint.h>

#include <glib.h>

#include "state/eventlog.h"

#define KMR_HISTORY_LINE_MAX 660 /* bytes, with the newline */

enum kmr_history_line_kind {
    KMR_HISTORY_LINE_VALID,
    KMR_HISTORY_LINE_NEWER, /* It is intact, but has an unknown version. */
    KMR_HISTORY_LINE_DAMAGED,
};

/* A line inside a larger text. */
struct kmr_history_line {
    const char *text;
    size_t len;           /* without the newline */
    uint64_t id, time_us; /* kmr_history_line_check() sets these. */
};

/* The fields of a line. Each text is UTF-8 without control characters. */
struct kmr_history_event {
    uint64_t id, time_us, mono_us;
    const char *vm, *node, *from, *to, *reason, *object;
    uint32_t silent_ms;
    uint8_t reason_code; /* enum kmr_reason_code */
};

/* Returns when that began which the event reports. */
static inline uint64_t kmr_history_line_onset_us(
    const struct kmr_history_event *event)
{
    return event->time_us -
           MIN(event->time_us, event->silent_ms * UINT64_C(1000));
}

/* Appends a line. Control characters and invalid bytes are replaced. */
void kmr_history_line_append(GString *text, const struct kmr_transition *entry);

/* Gets the line at `*cursor`, and advances that. Returns false at `end`. */
bool kmr_history_line_next(const char **cursor, const char *end,
                           struct kmr_history_line *ret_line);

/* Gets the VM of a line that may be unchecked, into KMR_VM_MAX bytes. */
void kmr_history_line_get_vm(const struct kmr_history_line *line, char *ret_vm);

enum kmr_history_line_kind kmr_history_line_check(
    struct kmr_history_line *line);

/* Orders two valid lines by their time, and then by their content. */
int kmr_history_line_compare(const void *first, const void *second);

/*
 * Tells whether `line` says nothing beyond `next`, which follows it in that
 * order. A node with 0.2 has logged the same event without its object.
 */
bool kmr_history_line_repeats(const struct kmr_history_line *line,
                              const struct kmr_history_line *next);

/*
 * Splits a valid line. The event's texts are put into `buffer`, which needs
 * `line->len` + 1 bytes, and may be the line itself.
 */
void kmr_history_line_split(const struct kmr_history_line *line, char *buffer,
                            struct kmr_history_event *ret_event);

/*
 * Tells whether an event is a detail, which is kept for a shorter time. A VM
 * that retries its standby for days thus pushes no failover out. All releases
 * with the same version of the lines must agree on this.
 */
bool kmr_history_line_is_detail(const char *from, const char *to);

/* Tells whether a lasting event gives a VM's state without any earlier one. */
bool kmr_history_line_gives_state(const char *from, const char *to);

/* Tells whether `from` is one of the subjects above, which 0.2 lacks. */
bool kmr_history_line_is_new_subject(const char *from);

#endif
