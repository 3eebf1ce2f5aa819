/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Formats and parses a VM's history of health-related moves. */
#include "core/move_history.h"

#include <string.h>

#include "core/text.h"

static void add_line(char *text, size_t size, const char *key,
                     const char *value)
{
    kmr_text_add(text, size, key);
    kmr_text_add(text, size, "=");
    kmr_text_add(text, size, value);
    kmr_text_add(text, size, "\n");
}

static void add_number(char *text, size_t size, const char *key, uint64_t value)
{
    char digits[24] = "";

    kmr_text_add_u64(digits, sizeof(digits), value);
    add_line(text, size, key, digits);
}

void kmr_move_history_format(const struct kmr_health_vm *entry, uint64_t boot,
                             char *text, size_t size)
{
    text[0] = '\0';
    if (entry->moving_from[0] == '\0' && entry->moved == 0) {
        return;
    }
    add_number(text, size, "boot", boot);
    if (entry->moving_from[0] != '\0') {
        add_line(text, size, "moving_from", entry->moving_from);
        add_number(text, size, "moving", entry->moving_ms);
    }
    if (entry->came_from[0] != '\0') {
        add_line(text, size, "came_from", entry->came_from);
    }
    /* `moved` counts the moves, so it indexes the ring's oldest entry. */
    for (unsigned i = 0; i < KMR_MOVES_KEPT; i++) {
        uint64_t ms = entry->moved_ms[(entry->moved + i) % KMR_MOVES_KEPT];

        if (ms != 0) {
            add_number(text, size, "moved", ms);
        }
    }
    add_line(text, size, "end", "");
}

/* Parses all of `text` as a decimal number from 1 to `max`. */
static bool parse_number(const char *text, uint64_t max, uint64_t *ret_number)
{
    uint64_t number = 0;

    if (*text == '\0') {
        return false;
    }
    for (; *text; text++) {
        unsigned digit = (unsigned)(*text - '0');

        if (digit > 9 || number > (UINT64_MAX - digit) / 10) {
            return false;
        }
        number = number * 10 + digit;
    }
    *ret_number = number;
    return number != 0 && number <= max;
}

static bool parse_name(const char *text, char *ret_name, size_t size)
{
    if (!kmr_text_is_name(text) || strlen(text) >= size) {
        return false;
    }
    kmr_text_set(ret_name, size, text);
    return true;
}

/* Returns the value in `line` if its key is `key`, or else NULL. */
static const char *value_of(const char *line, const char *key)
{
    size_t len = strlen(key);

    return strncmp(line, key, len) == 0 && line[len] == '=' ? line + len + 1
                                                            : NULL;
}

/*
 * Copies the first line of `text` without its newline. Returns the rest of the
 * text, or NULL if the line is incomplete or too long.
 */
static const char *next_line(const char *text, char *line, size_t size)
{
    const char *end = strchr(text, '\n');

    if (!end || (size_t)(end - text) >= size) {
        return NULL;
    }
    memcpy(line, text, (size_t)(end - text));
    line[end - text] = '\0';
    return end + 1;
}

/* Adds one line to `found`. Returns false if the line is invalid. */
static bool parse_line(struct kmr_health_vm *found, const char *line,
                       uint64_t now_ms)
{
    const char *value;
    uint64_t ms;

    if ((value = value_of(line, "moving_from"))) {
        return parse_name(value, found->moving_from,
                          sizeof(found->moving_from));
    }
    if ((value = value_of(line, "came_from"))) {
        return parse_name(value, found->came_from, sizeof(found->came_from));
    }
    if ((value = value_of(line, "moving"))) {
        return parse_number(value, now_ms, &found->moving_ms);
    }
    if (!(value = value_of(line, "moved")) ||
        !parse_number(value, now_ms, &ms) || found->moved == KMR_MOVES_KEPT) {
        return false;
    }
    /* A move that is too old for the rate limit becomes an empty slot. */
    found->moved_ms[found->moved++] =
        now_ms < ms + KMR_HEALTH_WINDOW_MS ? ms : 0;
    return true;
}

/*
 * The text begins with "boot=" and ends with "end=", which exposes truncation.
 * Between them are:
 * - moving_from, moving: the source node and the time of an unfinished move;
 * - came_from: the source node of the last completed move;
 * - moved: the time of a completed move, once for each.
 */
const char *kmr_move_history_parse(struct kmr_health *health, const char *vm,
                                   uint64_t boot, const char *text,
                                   uint64_t now_ms)
{
    struct kmr_health_vm found = { .moved = 0 };
    struct kmr_health_vm *entry;
    char line[KMR_NODE_MAX + 32];
    const char *value;
    uint64_t stored_boot;

    if (!kmr_text_is_name(vm) || strlen(vm) >= sizeof(found.vm)) {
        return "invalid VM name";
    }
    text = next_line(text, line, sizeof(line));
    value = text ? value_of(line, "boot") : NULL;
    if (!value || !parse_number(value, UINT64_MAX, &stored_boot)) {
        return "damaged";
    }
    if (stored_boot != boot) {
        return "written before the last reboot";
    }
    for (;;) {
        text = next_line(text, line, sizeof(line));
        if (!text) {
            return "damaged";
        }
        if (kmr_text_equal(line, "end=")) {
            break;
        }
        if (!parse_line(&found, line, now_ms)) {
            return "damaged";
        }
    }
    /* Nothing may follow the end, and a move needs both a node and a time. */
    if (text[0] != '\0' ||
        (found.moving_from[0] != '\0') != (found.moving_ms != 0)) {
        return "damaged";
    }
    entry = kmr_health_vm(health, vm);
    if (!entry) {
        return "too many VMs";
    }
    memcpy(entry->moving_from, found.moving_from, sizeof(found.moving_from));
    memcpy(entry->came_from, found.came_from, sizeof(found.came_from));
    memcpy(entry->moved_ms, found.moved_ms, sizeof(found.moved_ms));
    entry->moving_ms = found.moving_ms;
    entry->moved = found.moved;
    return NULL;
}
