/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Filters a migration stream; see ram_stream.h. The sections of the RAM precede
 * those of the devices, which are copied without being parsed. QEMU has written
 * the stream, so it is not trusted.
 */
#include "kemarictl/adopt/ram_stream.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#define MAGIC_AND_VERSION 0x5145564d00000003ull /* "QEVM" */
#define MAIN_BLOCK "pc.ram"
#define REFERENCE "kemari-memory"
#define PAGE_BYTES 4096u
#define NAME_BYTES 256
/* Video memory is sent in each pass, and must not fill the file system. */
#define SPLIT_BYTES_MAX (2ull << 30)

enum section {
    SECTION_START = 0x01,
    SECTION_PART = 0x02,
    SECTION_END = 0x03,
    SECTION_FULL = 0x04,
    SECTION_CONFIGURATION = 0x07,
    SECTION_COMMAND = 0x08,
    SECTION_FOOTER = 0x7e,
};

/* These are the low bits of the offset with which each RAM record begins. */
enum record {
    RECORD_ZERO = 0x02,
    RECORD_SIZES = 0x04,
    RECORD_PAGE = 0x08,
    RECORD_END = 0x10,
    RECORD_SAME_BLOCK = 0x20,
    RECORD_MULTIFD_FLUSH = 0x200,
};

/* After an error, each read yields zeros, and the loops end. */
struct filter {
    const struct kmr_ctl_ram_stream *stream;
    const struct kmr_ctl_ram_holder *holder; /* NULL in a join */
    int err;
    bool started;           /* The RAM's first section was read. */
    uint64_t section;       /* its ID */
    char block[NAME_BYTES]; /* that of the previous page */
    bool *written;          /* has an entry for each page of the main block */
    uint64_t out_bytes;
};

/* Records `err` unless `condition` holds. Returns false after any error. */
static bool require(struct filter *f, bool condition, int err)
{
    if (!f->err && !condition) {
        f->err = err;
    }
    return !f->err;
}

static void get(struct filter *f, void *data, size_t bytes)
{
    if (f->err ||
        !require(f, fread(data, 1, bytes, f->stream->in) == bytes, -ENODATA)) {
        memset(data, 0, bytes);
    }
}

static void put(struct filter *f, const void *data, size_t bytes)
{
    f->out_bytes += bytes;
    if (require(f, !f->holder || f->out_bytes <= SPLIT_BYTES_MAX, -EFBIG) &&
        fwrite(data, 1, bytes, f->stream->out) != bytes) {
        f->err = -errno;
    }
}

/* A number is big-endian, so its `bytes` are the last ones of a uint64_t. */
static uint64_t get_number(struct filter *f, size_t bytes)
{
    uint64_t big_endian = 0;

    get(f, (char *)(&big_endian + 1) - bytes, bytes);
    return GUINT64_FROM_BE(big_endian);
}

static uint64_t put_number(struct filter *f, uint64_t number, size_t bytes)
{
    uint64_t big_endian = GUINT64_TO_BE(number);

    put(f, (char *)(&big_endian + 1) - bytes, bytes);
    return number;
}

static void get_name(struct filter *f, char ret_name[NAME_BYTES])
{
    uint8_t length = (uint8_t)get_number(f, 1);

    get(f, ret_name, length);
    ret_name[length] = '\0';
}

static void put_name(struct filter *f, const char *name)
{
    put(f, name, put_number(f, strlen(name), 1));
}

static uint64_t copy_number(struct filter *f, size_t bytes)
{
    return put_number(f, get_number(f, bytes), bytes);
}

/* Copies a name, and returns true if it is `expected`. */
static bool copy_name(struct filter *f, const char *expected)
{
    char name[NAME_BYTES];

    get_name(f, name);
    put_name(f, name);
    return strcmp(name, expected) == 0;
}

static void copy(struct filter *f, uint64_t bytes)
{
    char data[PAGE_BYTES];

    if (require(f, bytes <= sizeof(data), -EBADMSG)) {
        get(f, data, bytes);
        put(f, data, bytes);
    }
}

/* ---- The records of a RAM section ---- */

static void copy_sizes(struct filter *f, uint64_t total)
{
    uint64_t main_bytes = 0;

    while (!f->err && total > 0) {
        bool is_main = copy_name(f, MAIN_BLOCK);
        uint64_t bytes = copy_number(f, 8);

        require(f, bytes > 0 && bytes <= total, -EBADMSG);
        main_bytes += is_main ? bytes : 0;
        total -= bytes;
    }
    require(f, main_bytes == f->stream->ram_bytes, -EBADMSG);
}

static void take_page(struct filter *f, uint64_t offset, bool zero)
{
    const struct kmr_ctl_ram_stream *stream = f->stream;

    if (!require(f, f->holder && offset < stream->ram_bytes, -EBADMSG)) {
        return;
    }
    if (!zero) {
        get(f, stream->ram + offset, PAGE_BYTES);
    } else if (require(f, get_number(f, 1) == 0, -EBADMSG) &&
               f->written[offset / PAGE_BYTES]) {
        memset(stream->ram + offset, 0, PAGE_BYTES);
    }
    f->written[offset / PAGE_BYTES] = !zero;
}

/* Each page in the output names its block, as its predecessor may be gone. */
static void filter_page(struct filter *f, uint64_t offset, unsigned flags)
{
    bool zero = flags & RECORD_ZERO;

    if (!(flags & RECORD_SAME_BLOCK)) {
        get_name(f, f->block);
    }
    if (strcmp(f->block, MAIN_BLOCK) == 0) {
        take_page(f, offset, zero);
        return;
    }
    put_number(f, offset | (zero ? RECORD_ZERO : RECORD_PAGE), 8);
    put_name(f, f->block);
    copy(f, zero ? 1 : PAGE_BYTES);
}

/* Filters the records and the footer of a section. */
static void filter_records(struct filter *f)
{
    unsigned type = 0;

    while (!f->err && type != RECORD_END) {
        uint64_t word = get_number(f, 8);
        unsigned flags = word % PAGE_BYTES;

        type = flags & ~(unsigned)RECORD_SAME_BLOCK;
        if (type == RECORD_ZERO || type == RECORD_PAGE) {
            filter_page(f, word - flags, flags);
            continue;
        }
        put_number(f, word, 8);
        if (type == RECORD_SIZES) {
            copy_sizes(f, word - flags);
        } else {
            require(f, type == RECORD_END || type == RECORD_MULTIFD_FLUSH,
                    -EBADMSG);
        }
    }
    require(f, copy_number(f, 1) == SECTION_FOOTER, -EBADMSG);
    require(f, copy_number(f, 4) == f->section, -EBADMSG);
}

/* ---- The section that stands for the main block ---- */

static void put_marker(struct filter *f, enum section type, uint64_t id)
{
    put_number(f, type, 1);
    put_number(f, id, 4);
}

static void put_reference(struct filter *f)
{
    const uint32_t unused_id = INT32_MAX, instance = 0, version = 1;

    put_marker(f, SECTION_FULL, unused_id);
    put_name(f, REFERENCE);
    put_number(f, instance, 4);
    put_number(f, version, 4);
    put_name(f, f->holder->path);
    put_name(f, f->holder->secret);
    put_marker(f, SECTION_FOOTER, unused_id);
}

static void skip_reference(struct filter *f)
{
    char name[NAME_BYTES];

    require(f, get_number(f, 1) == SECTION_FULL, -EBADMSG);
    get_number(f, 4); /* the ID */
    get_name(f, name);
    require(f, strcmp(name, REFERENCE) == 0, -EBADMSG);
    get_number(f, 8);  /* the instance and the version */
    get_name(f, name); /* the holder's path */
    get_name(f, name); /* its secret */
    get_number(f, 5);  /* the footer */
}

static void put_main_block(struct filter *f)
{
    static const uint8_t zeros[PAGE_BYTES];

    put_marker(f, SECTION_PART, f->section);
    for (uint64_t at = 0; !f->err && at < f->stream->ram_bytes;
         at += PAGE_BYTES) {
        const uint8_t *page = f->stream->ram + at;
        bool zero = memcmp(page, zeros, PAGE_BYTES) == 0;

        put_number(f, at | (zero ? RECORD_ZERO : RECORD_PAGE), 8);
        put_name(f, MAIN_BLOCK);
        put(f, page, zero ? 1 : PAGE_BYTES);
    }
    put_number(f, RECORD_END, 8);
    put_marker(f, SECTION_FOOTER, f->section);
}

/* ---- The stream ---- */

static void filter_start(struct filter *f)
{
    f->section = copy_number(f, 4);
    f->started = require(f, !f->started && copy_name(f, "ram"), -EBADMSG);
    copy(f, 8); /* the instance and the version */
    filter_records(f);
    if (f->holder) {
        put_reference(f);
    } else {
        skip_reference(f);
        put_main_block(f);
    }
}

static void copy_devices(struct filter *f)
{
    char data[PAGE_BYTES];
    size_t bytes;

    while (!f->err && (bytes = fread(data, 1, sizeof(data), f->stream->in))) {
        put(f, data, bytes);
    }
    require(f, !ferror(f->stream->in), -ENODATA);
}

static int filter_stream(struct filter *f)
{
    uint64_t type = 0;

    require(f, copy_number(f, 8) == MAGIC_AND_VERSION, -EBADMSG);
    while (!f->err && type != SECTION_END) {
        type = copy_number(f, 1);
        switch (type) {
        case SECTION_CONFIGURATION:
            copy(f, copy_number(f, 4));
            break;
        case SECTION_COMMAND:
            copy(f, 2);
            copy(f, copy_number(f, 2));
            break;
        case SECTION_START:
            filter_start(f);
            break;
        case SECTION_PART:
        case SECTION_END:
            require(f, f->started && copy_number(f, 4) == f->section, -EBADMSG);
            filter_records(f);
            break;
        default:
            require(f, false, -EBADMSG);
        }
    }
    copy_devices(f);
    if (!f->err && fflush(f->stream->out) != 0) {
        return -errno;
    }
    return f->err;
}

int kmr_ctl_ram_stream_split(const struct kmr_ctl_ram_stream *stream,
                             const struct kmr_ctl_ram_holder *holder)
{
    g_autofree bool *written = g_new0(bool, stream->ram_bytes / PAGE_BYTES);
    struct filter f = { .stream = stream,
                        .holder = holder,
                        .written = written };

    return filter_stream(&f);
}

int kmr_ctl_ram_stream_join(const struct kmr_ctl_ram_stream *stream)
{
    return filter_stream(&(struct filter){ .stream = stream });
}
