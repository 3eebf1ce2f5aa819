/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes, checks and splits the lines of the history. */
#include "state/history_line.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/text.h"

/* The first fields have a fixed width, so that a search need not split. */
#define DIGITS 16
#define VERSION_AT (DIGITS + 1)
#define TIME_AT (VERSION_AT + 2)
#define VM_AT (TIME_AT + DIGITS + 1)
#define TIME_MAX_US UINT64_C(9999999999999999)
#define FIELDS 11 /* without the optional one */

#define IS_ANY(word, ...) \
    g_strv_contains((const char *const[]){ __VA_ARGS__, NULL }, word)

/* No replacement is longer than its original, so the line's bound holds. */
static void append_field(GString *text, const char *field)
{
    g_string_append_c(text, '\t');
    while (*field) {
        gunichar c = g_utf8_get_char_validated(field, -1);
        bool valid = g_unichar_validate(c);
        const char *next = valid ? g_utf8_next_char(field) : field + 1;

        if (valid && !g_unichar_iscntrl(c)) {
            g_string_append_len(text, field, next - field);
        } else {
            g_string_append_c(text, valid ? ' ' : '?');
        }
        field = next;
    }
}

static uint64_t hash(const char *line, size_t len)
{
    return kmr_fnv1a(KMR_FNV1A_INIT, line + VERSION_AT, len - VERSION_AT);
}

void kmr_history_line_append(GString *text, const struct kmr_transition *entry)
{
    size_t start = text->len;
    char id[DIGITS + 1];

    g_string_append_printf(text, "%*s\t1\t%016" PRIu64, DIGITS, "",
                           MIN(entry->time_us, TIME_MAX_US));
    append_field(text, entry->vm);
    append_field(text, entry->node);
    g_string_append_printf(text, "\t%" PRIu64, entry->mono_us);
    append_field(text, entry->from);
    append_field(text, entry->to);
    g_string_append_printf(text, "\t%u", (unsigned)entry->reason_code);
    append_field(text, entry->reason);
    append_field(text, entry->object);
    if (entry->silent_ms != 0) {
        g_string_append_printf(text, "\t%" PRIu32, entry->silent_ms);
    }
    g_snprintf(id, sizeof(id), "%016" PRIx64,
               hash(text->str + start, text->len - start));
    g_string_overwrite(text, start, id);
    g_string_append_c(text, '\n');
}

bool kmr_history_line_next(const char **cursor, const char *end,
                           struct kmr_history_line *ret_line)
{
    const char *text = *cursor, *stop, *zero;

    if (text >= end) {
        return false;
    }
    stop = memchr(text, '\n', (size_t)(end - text));
    *cursor = stop ? stop + 1 : end;
    stop = stop ? stop : end;
    /* A power cut can leave zeroes where a line's end should be. */
    if ((zero = memrchr(text, '\0', (size_t)(stop - text))) &&
        zero + 1 < stop) {
        *cursor = zero + 1;
        stop = zero;
    }
    *ret_line =
        (struct kmr_history_line){ .text = text, .len = (size_t)(stop - text) };
    return true;
}

void kmr_history_line_get_vm(const struct kmr_history_line *line, char *ret_vm)
{
    size_t len = 0;

    for (; VM_AT + len < line->len && len + 1 < KMR_VM_MAX &&
           line->text[VM_AT + len] != '\t';
         len++) {
        ret_vm[len] = line->text[VM_AT + len];
    }
    ret_vm[len] = '\0';
}

static bool read_number(const char *text, int base, uint64_t *ret_number)
{
    *ret_number = 0;
    for (int i = 0; i < DIGITS; i++) {
        char c = text[i];
        int digit = c >= 'a' ? c - 'a' + 10 : c <= '9' ? c - '0' : -1;

        if (digit < 0 || digit >= base) {
            return false;
        }
        *ret_number = *ret_number * (unsigned)base + (unsigned)digit;
    }
    return text[DIGITS] == '\t';
}

enum kmr_history_line_kind kmr_history_line_check(struct kmr_history_line *line)
{
    unsigned tabs = 0, controls = 0;

    if (line->len <= TIME_AT || !read_number(line->text, 16, &line->id) ||
        line->id != hash(line->text, line->len) ||
        !g_utf8_validate_len(line->text, line->len, NULL)) {
        return KMR_HISTORY_LINE_DAMAGED;
    }
    if (memcmp(line->text + VERSION_AT, "1\t", 2) != 0) {
        return KMR_HISTORY_LINE_NEWER;
    }
    for (size_t i = 0; i < line->len; i++) {
        if ((unsigned char)line->text[i] < ' ') {
            tabs += line->text[i] == '\t';
            controls++;
        }
    }
    return (tabs == FIELDS - 1 || tabs == FIELDS) && controls == tabs &&
                   line->len > VM_AT && line->len < KMR_HISTORY_LINE_MAX &&
                   read_number(line->text + TIME_AT, 10, &line->time_us)
               ? KMR_HISTORY_LINE_VALID
               : KMR_HISTORY_LINE_DAMAGED;
}

static int compare_common_part(const struct kmr_history_line *a,
                               const struct kmr_history_line *b)
{
    return memcmp(a->text + TIME_AT, b->text + TIME_AT,
                  MIN(a->len, b->len) - TIME_AT);
}

int kmr_history_line_compare(const void *first, const void *second)
{
    const struct kmr_history_line *a = first, *b = second;
    int order = compare_common_part(a, b);

    return order != 0 ? order : (int)a->len - (int)b->len;
}

bool kmr_history_line_repeats(const struct kmr_history_line *line,
                              const struct kmr_history_line *next)
{
    return line->id == next->id || (line->text[line->len - 1] == '\t' &&
                                    compare_common_part(line, next) == 0);
}

void kmr_history_line_split(const struct kmr_history_line *line, char *buffer,
                            struct kmr_history_event *ret_event)
{
    char *rest = buffer + VM_AT;

    memmove(buffer, line->text, line->len);
    buffer[line->len] = '\0';
    ret_event->id = line->id;
    ret_event->time_us = line->time_us;
    ret_event->vm = strsep(&rest, "\t");
    ret_event->node = strsep(&rest, "\t");
    ret_event->mono_us = strtoull(strsep(&rest, "\t"), NULL, 10);
    ret_event->from = strsep(&rest, "\t");
    ret_event->to = strsep(&rest, "\t");
    ret_event->reason_code = (uint8_t)strtoul(strsep(&rest, "\t"), NULL, 10);
    ret_event->reason = strsep(&rest, "\t");
    ret_event->object = strsep(&rest, "\t");
    ret_event->silent_ms = rest ? (uint32_t)strtoul(rest, NULL, 10) : 0;
}

bool kmr_history_line_is_detail(const char *from, const char *to)
{
    if (g_ascii_islower(from[0])) {
        return IS_ANY(from, "bitmap", "memory", "spare", "checkpoints") ||
               strcmp(to, "scheduled") == 0;
    }
    /* These are a decision about the hardware, and a restart of kemarid. */
    if (g_ascii_islower(to[0]) || strcmp(from, "ADOPTING") == 0 ||
        IS_ANY(to, "BOOTING", "SYNCHRONIZED")) {
        return false;
    }
    if (IS_ANY(from, "INVITING", "SYNCING", "IN_SYNC") &&
        strcmp(to, "DEGRADED") == 0) {
        return true;
    }
    return g_str_has_prefix(from, "STANDBY_") ||
           IS_ANY(from, "STOPPED", "IDLE", "KILLING", "SPARE") ||
           IS_ANY(to, "INVITING", "SYNCING", "IN_SYNC");
}

bool kmr_history_line_gives_state(const char *from, const char *to)
{
    return strcmp(from, "state") == 0 ||
           (g_ascii_isupper(from[0]) && IS_ANY(to, "PROTECTED", "DEGRADED"));
}

bool kmr_history_line_is_new_subject(const char *from)
{
    return g_ascii_islower(from[0]) && IS_ANY(from, "host", "quorate", "state",
                                              "fault", "command", "notify");
}
