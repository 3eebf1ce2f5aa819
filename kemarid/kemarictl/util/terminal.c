/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Wraps stdout and stderr, and keeps the transient line. See terminal.h. */
#include "kemarictl/util/terminal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <glib.h>

#include "kemarictl/util/wrap.h"

#define COLUMNS_DEFAULT 80 /* A serial console reports no size. */
#define COLUMNS_MIN 20
#define COLUMNS_MAX 10000
/* stdio passes a longer text on in blocks, which may end within a line. */
#define BUFFER_BYTES (16u << 20)
#define ERASE_LINE "\r\033[K"
#define ELLIPSIS "..."

static FILE *screen; /* the real stdout, if it is a terminal with a cursor */
static bool transient_shown; /* It has a line of kmr_ctl_terminal_show(). */

static size_t columns_of(int fd)
{
    const char *text = getenv("COLUMNS");
    struct winsize size;
    guint64 columns;

    if (text && g_ascii_string_to_unsigned(text, 10, COLUMNS_MIN, COLUMNS_MAX,
                                           &columns, NULL)) {
        return columns;
    }
    if (ioctl(fd, TIOCGWINSZ, &size) != 0) {
        return 0;
    }
    return size.ws_col ? MAX(size.ws_col, COLUMNS_MIN) : COLUMNS_DEFAULT;
}

size_t kmr_ctl_terminal_columns(void)
{
    return columns_of(STDOUT_FILENO);
}

static void erase_transient(void)
{
    if (transient_shown) {
        fputs(ERASE_LINE, screen);
        fflush(screen);
        transient_shown = false;
    }
}

/* stdio passes whole lines, unless a prompt is flushed. */
static ssize_t write_wrapped(void *cookie, const char *data, size_t size)
{
    FILE *file = cookie;
    g_autofree char *text = g_strndup(data, size);
    g_autofree char *wrapped = kmr_ctl_wrap(text, columns_of(fileno(file)));

    erase_transient();
    return fputs(wrapped, file) < 0 || fflush(file) != 0 ? 0 : (ssize_t)size;
}

static FILE *wrap_stream(FILE *file)
{
    const cookie_io_functions_t functions = { .write = write_wrapped };
    FILE *wrapped =
        columns_of(fileno(file)) ? fopencookie(file, "w", functions) : NULL;

    if (!wrapped) {
        return file;
    }
    setvbuf(wrapped, g_malloc(BUFFER_BYTES), _IOLBF, BUFFER_BYTES);
    return wrapped;
}

void kmr_ctl_terminal_start(bool data)
{
    static bool started;

    if (started) {
        return;
    }
    started = true;
    stderr = wrap_stream(stderr);
    if (data) {
        return;
    }
    if (isatty(STDOUT_FILENO) && g_strcmp0(getenv("TERM"), "dumb") != 0) {
        screen = stdout;
        atexit(erase_transient);
    }
    stdout = wrap_stream(stdout);
}

bool kmr_ctl_terminal_show(const char *text)
{
    /* A full line would move the cursor on some terminals. */
    size_t columns = MAX(kmr_ctl_terminal_columns(), COLUMNS_MIN) - 1;
    g_autofree char *line = g_utf8_make_valid(text, -1);
    const char *rest = g_strdelimit(line, "\n\r\t", ' '), *cut = "";

    if (!screen) {
        return false;
    }
    while (strlen(cut) + kmr_ctl_wrap_width(rest, strlen(rest)) > columns) {
        rest = g_utf8_next_char(rest);
        cut = ELLIPSIS;
    }
    fflush(stdout);
    fprintf(screen, "\r%s%s\033[K", cut, rest);
    fflush(screen);
    transient_shown = true;
    return true;
}
