/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Breaks text into lines, and keeps commands copyable. See wrap.h. A line that
 * is too long is cut into units: commands, quotations and words. A unit that
 * does not fit begins a continuation line, whose indent is called the hang.
 */
#include "kemarictl/util/wrap.h"

#include <string.h>

#include <glib.h>

#define HANG 2          /* the further indent of a continuation */
#define CONTINUED " \\" /* the mark at a break within a command */

/* A command begins with one of these programs, where a message offers one. */
#define COMMAND                                                               \
    "(?<=^|: |  |see |run |`)(kemari[a-z-]*|pcs|crm[a-z_]*|cibadmin|virsh|"   \
    "systemctl|journalctl|systemd-[a-z]+|corosync-[a-z]+|stonith_admin|"      \
    "attrd_updater|qemu-img|drbdadm|lv[a-z]+|apt|sysctl|modprobe|usermod|ip|" \
    "chmod|chown|install|kill|ln|ls|mkdir|mv|rm|scp|ssh) "

struct page {
    GString *text;
    size_t columns;
    size_t column; /* where the next character goes */
    size_t hang;   /* where a continuation begins */
};

size_t kmr_ctl_wrap_width(const char *text, size_t bytes)
{
    const char *end = text + bytes;
    size_t width = 0;

    while (text < end) {
        gunichar c = g_utf8_get_char_validated(text, end - text);

        if (c == '\033' && end - text > 1 && text[1] == '[') {
            /* An escape sequence, as for a color, takes no room. */
            text += 2 + strspn(text + 2, "0123456789;") + 1;
        } else if (!g_unichar_validate(c)) {
            width++;
            text++;
        } else {
            width += g_unichar_iszerowidth(c) ? 0 : 1 + g_unichar_iswide(c);
            text = g_utf8_next_char(text);
        }
    }
    return width;
}

/* Returns the end of a shell's word, which may have quoted spaces. */
static const char *skip_argument(const char *at)
{
    for (; *at && *at != ' '; at++) {
        const char *closing = strchr("'\"", *at) ? strchr(at + 1, *at) : NULL;

        if (closing) {
            at = closing;
        } else if (*at == '\\' && at[1]) {
            at++;
        }
    }
    return at;
}

/*
 * Returns the end of a command. The sentence goes on after a semicolon, a comma
 * or a backquote, and at two spaces or a parenthesis.
 */
static const char *skip_command(const char *at)
{
    at = skip_argument(at);
    while (*at && !strchr(";,`", at[-1]) && !strchr(" (", at[1])) {
        at = skip_argument(at + 1);
    }
    return at;
}

static bool begins_command(const char *line, const char *at)
{
    static GRegex *command;

    if (!command) {
        command = g_regex_new(COMMAND, G_REGEX_RAW | G_REGEX_ANCHORED, 0, NULL);
    }
    return g_regex_match_full(command, line, -1,
                              (int)(at - line) + (*at == '`'), 0, NULL, NULL);
}

static size_t width_of(const char *begin, const char *end)
{
    return kmr_ctl_wrap_width(begin, (size_t)(end - begin));
}

static void append(struct page *page, const char *begin, const char *end)
{
    g_string_append_len(page->text, begin, end - begin);
    page->column += width_of(begin, end);
}

static void break_line(struct page *page, const char *mark, size_t indent)
{
    g_string_append_printf(page->text, "%s\n%*s", mark, (int)indent, "");
    page->column = indent;
}

static void append_command(struct page *page, const char *at, const char *end)
{
    const char *next = skip_argument(at);

    append(page, at, next);
    for (at = next; at < end; at = next) {
        next = skip_argument(at + 1);
        /* Unless the whole rest fits, a word must leave room for the mark. */
        if (page->column + width_of(at, end) > page->columns &&
            page->column + width_of(at, next) + strlen(CONTINUED) >
                page->columns) {
            break_line(page, CONTINUED, page->hang + HANG);
            at++;
        }
        append(page, at, next);
    }
}

/* Returns the end of what stays together: a command, a quotation or a word. */
static const char *skip_unit(const char *line, const char *word)
{
    if (begins_command(line, word)) {
        return skip_command(word);
    }
    return *word == '\'' ? skip_argument(word) : word + strcspn(word, " ");
}

/* Returns the width of the longest path or quotation that can fit a line. */
static size_t widest_word(const char *line, size_t columns)
{
    size_t widest = 0;

    for (const char *word = line + strspn(line, " "); *word;) {
        const char *end = skip_unit(line, word);
        size_t width = width_of(word, end);

        if (!begins_command(line, word) && width + HANG <= columns) {
            widest = MAX(widest, width);
        }
        word = end + strspn(end, " ");
    }
    return widest;
}

/*
 * Returns the indent of the continuations of `line`, as wrap.h describes it. It
 * is smaller if the widest word would not fit there.
 */
static size_t find_hang(const char *line, size_t columns)
{
    const char *at = line + strspn(line, " ");
    size_t room = columns - widest_word(line, columns);
    size_t plain = MIN((size_t)(at - line) + HANG, columns / 2), hang = plain;

    /* In a table, it is the column of the last cell in the left half. */
    while ((at = strstr(at, "  "))) {
        at += strspn(at, " ");
        size_t column = width_of(line, at);

        if (column > columns / 2) {
            break;
        }
        hang = column;
    }
    return hang <= room ? hang : MIN(plain, room);
}

static void append_line(struct page *page, const char *line)
{
    const char *end;

    page->column = 0;
    page->hang = find_hang(line, page->columns);
    for (const char *gap = line; *gap; gap = end) {
        const char *word = gap + strspn(gap, " ");

        end = skip_unit(line, word);
        /* A word that begins before the hang would gain nothing by a break. */
        if (page->column + width_of(gap, end) <= page->columns ||
            page->column + width_of(gap, word) <= page->hang) {
            append(page, gap, word);
        } else if (*word) {
            break_line(page, "", page->hang);
        }
        if (begins_command(line, word)) {
            append_command(page, word, end);
        } else {
            append(page, word, end);
        }
    }
}

char *kmr_ctl_wrap(const char *text, size_t columns)
{
    struct page page = { .text = g_string_new(NULL), .columns = columns };
    g_auto(GStrv) lines = g_strsplit(text, "\n", -1);

    for (char **line = lines; *line; line++) {
        if (columns == 0 ||
            kmr_ctl_wrap_width(*line, strlen(*line)) <= columns) {
            g_string_append(page.text, *line);
        } else {
            append_line(&page, *line);
        }
        if (line[1]) {
            g_string_append_c(page.text, '\n');
        }
    }
    return g_string_free(page.text, FALSE);
}
