/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Turns pages of the kernel's ring buffer into hardware records. */
#include "mce-monitor/trace_parser.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <event-parse.h>

#include "mce-monitor/ring_page.h"
#include "common/file.h"

#define NS_US 1000 /* nanoseconds per microsecond */

/* The location of one field within a record, from the event's format file. */
struct location {
    bool present;
    bool is_signed;
    bool dynamic; /* a __data_loc field: 16-bit offset and length */
    uint32_t at, size;
};

struct layout {
    bool usable;
    const char *error;
    uint16_t id;
    uint32_t size; /* size of the record's fixed part */
    struct location numbers[KMR_HW_NUMBERS_MAX];
    struct location text;
};

struct kmr_trace_parser {
    struct tep_handle *tep;
    struct kmr_ring_page_layout ring;
    struct layout layouts[KMR_HW_TRACEPOINTS];
    struct kmr_trace_parser_stats stats;
    struct kmr_hw_record record;
};

/* Reads a format file. Returns 0 or -errno. The caller frees the text. */
static int read_format_file(const char *path, char **ret_text, size_t *ret_size)
{
    g_autofree char *text = g_malloc(KMR_TRACE_PARSER_FORMAT_MAX + 1);
    ssize_t size =
        kmr_file_read(text, KMR_TRACE_PARSER_FORMAT_MAX + 1, "%s", path);

    if (size <= 0 || size == KMR_TRACE_PARSER_FORMAT_MAX) {
        return size < 0 ? (int)size : -EINVAL;
    }
    *ret_text = g_steal_pointer(&text);
    *ret_size = (size_t)size;
    return 0;
}

static bool locate(const struct tep_format_field *field,
                   struct location *location)
{
    if (!field || field->offset < 0 || field->size <= 0 ||
        field->offset > UINT16_MAX || field->size > UINT16_MAX) {
        return false;
    }
    location->is_signed = field->flags & TEP_FIELD_IS_SIGNED;
    location->dynamic = field->flags & TEP_FIELD_IS_DYNAMIC;
    location->at = (uint32_t)field->offset;
    location->size = (uint32_t)field->size;
    return true;
}

static bool locate_number(const struct tep_format_field *field,
                          struct location *location)
{
    location->present = locate(field, location) && !location->dynamic &&
                        (location->size == 1 || location->size == 2 ||
                         location->size == 4 || location->size == 8);
    return location->present;
}

/* A text field is either a fixed array, like rwbs, or a __data_loc string. */
static void locate_text(const struct tep_format_field *field,
                        struct location *location)
{
    location->present =
        locate(field, location) &&
        (!location->dynamic || location->size == sizeof(uint32_t)) &&
        !(field->flags & TEP_FIELD_IS_RELATIVE);
}

/*
 * Locates the event's numeric `fields`, and its string field named `text`, in
 * the kernel's `format`. The layout is usable if a record begins with its
 * 16-bit event id, and has all required fields.
 */
static void build_layout(struct layout *layout, enum kmr_hw_event event,
                         struct tep_event *format)
{
    const char *text = kmr_hw_event_text(event);
    unsigned count;
    const struct kmr_hw_field *fields = kmr_hw_event_fields(event, &count);
    struct tep_format_field *type =
        tep_find_common_field(format, "common_type");

    layout->error = "unsupported event format";
    if (!type || type->offset != 0 || type->size != 2 || format->id <= 0 ||
        format->id > UINT16_MAX) {
        return;
    }
    layout->id = (uint16_t)format->id;
    for (struct tep_format_field *field = format->format.fields; field;
         field = field->next) {
        if ((uint32_t)(field->offset + field->size) > layout->size) {
            layout->size = (uint32_t)(field->offset + field->size);
        }
    }
    for (unsigned i = 0; i < count; i++) {
        if (!locate_number(tep_find_field(format, fields[i].name),
                           &layout->numbers[i]) &&
            fields[i].needed) {
            layout->error = "the event format lacks a required field";
            return;
        }
    }
    if (text) {
        locate_text(tep_find_field(format, text), &layout->text);
    }
    layout->usable = true;
    layout->error = NULL;
}

/*
 * Reads the layout of a page from header_page. Both "commit" (bit 0 of `found`)
 * and "data" (bit 1) are required. Returns 0 or -errno.
 */
static int load_header(struct kmr_trace_parser *parser, const char *events)
{
    char path[4096], *text = NULL;
    unsigned at, size, found = 0;
    size_t len;
    int err;

    snprintf(path, sizeof(path), "%s/header_page", events);
    err = read_format_file(path, &text, &len);
    if (err == -ENOENT) {
        snprintf(path, sizeof(path), "%s/../header_page", events);
        err = read_format_file(path, &text, &len);
    }
    if (err) {
        return err;
    }
    for (char *line = strtok(text, "\n"); line; line = strtok(NULL, "\n")) {
        if (sscanf(line, " field: local_t commit; offset:%u; size:%u;", &at,
                   &size) == 2) {
            parser->ring.commit_at = at;
            parser->ring.commit_size = size;
            found |= 1;
        } else if (sscanf(line, " field: char data; offset:%u; size:%u;", &at,
                          &size) == 2) {
            parser->ring.data_at = at;
            parser->ring.size = (size_t)at + size;
            found |= 2;
        }
    }
    g_free(text);
    return found == 3 && parser->ring.size <= KMR_TRACE_PARSER_SIZE_MAX
               ? 0
               : -EINVAL;
}

static void load_event(struct kmr_trace_parser *parser, const char *events,
                       enum kmr_hw_event event)
{
    struct layout *layout = &parser->layouts[event];
    const char *system = kmr_hw_event_system(event);
    struct tep_event *format = NULL;
    char path[4096], *text = NULL;
    size_t size = 0;
    int err;

    layout->error = "not in this kernel";
    snprintf(path, sizeof(path), "%s/%s/%s/format", events, system,
             kmr_hw_event_name(event));
    err = read_format_file(path, &text, &size);
    if (err) {
        if (err == -EACCES || err == -EPERM) {
            layout->error = "no permission";
        } else if (err != -ENOENT) {
            layout->error = "cannot read the event format";
        }
        return;
    }
    layout->error = "unsupported event format";
    if (tep_parse_format(parser->tep, &format, text, size, system) == 0 &&
        format) {
        build_layout(layout, event, format);
    }
    g_free(text);
}

int kmr_trace_parser_new(const char *events,
                         struct kmr_trace_parser **ret_parser)
{
    struct kmr_trace_parser *parser = g_new0(struct kmr_trace_parser, 1);
    int err;

    tep_set_loglevel(TEP_LOG_NONE);
    parser->tep = tep_alloc();
    if (!parser->tep) {
        g_free(parser);
        return -ENOMEM;
    }
    err = load_header(parser, events);
    if (err) {
        kmr_trace_parser_free(parser);
        return err;
    }
    for (int event = 0; event < KMR_HW_TRACEPOINTS; event++) {
        load_event(parser, events, (enum kmr_hw_event)event);
    }
    /* The layouts are complete, and the libtraceevent handle is large. */
    tep_free(parser->tep);
    parser->tep = NULL;
    *ret_parser = parser;
    return 0;
}

void kmr_trace_parser_free(struct kmr_trace_parser *parser)
{
    if (parser) {
        if (parser->tep) {
            tep_free(parser->tep);
        }
        g_free(parser);
    }
}

const char *kmr_trace_parser_error(const struct kmr_trace_parser *parser,
                                   enum kmr_hw_event event)
{
    return parser->layouts[event].error;
}

size_t kmr_trace_parser_page_size(const struct kmr_trace_parser *parser)
{
    return parser->ring.size;
}

const struct kmr_trace_parser_stats *kmr_trace_parser_stats(
    const struct kmr_trace_parser *parser)
{
    return &parser->stats;
}

/* Reads a field, and extends its sign. Returns false if it is truncated. */
static bool number_at(const struct location *location, const uint8_t *data,
                      size_t size, uint64_t *ret_number)
{
    uint64_t number = 0;

    if (location->at + location->size > size) {
        return false;
    }
    memcpy(&number, data + location->at, location->size); /* little endian */
    if (location->is_signed && location->size < sizeof(number) &&
        number >> (8 * location->size - 1)) {
        number |= UINT64_MAX << (8 * location->size);
    }
    *ret_number = number;
    return true;
}

/* Copies untrusted text, and replaces spaces and unprintable bytes by '_'. */
static void copy_sanitized(char *to, const uint8_t *from, size_t size)
{
    size_t i;

    for (i = 0; i < size && i < KMR_HW_TEXT_MAX - 1 && from[i]; i++) {
        to[i] = isgraph(from[i]) ? (char)from[i] : '_';
    }
    to[i] = '\0';
}

static bool text_at(const struct location *location, const uint8_t *data,
                    size_t size, char *ret_text)
{
    uint32_t where, at, len;

    ret_text[0] = '\0';
    if (!location->present) {
        return true;
    }
    if (location->at + location->size > size) {
        return false;
    }
    if (!location->dynamic) {
        copy_sanitized(ret_text, data + location->at, location->size);
        return true;
    }
    memcpy(&where, data + location->at, sizeof(where));
    at = where & 0xffff;
    len = where >> 16;
    if (at + len > size) {
        return false;
    }
    copy_sanitized(ret_text, data + at, len);
    return true;
}

/* Fills in `parser->record`. Bit i of `have` marks number[i] as valid. */
static void read_record(struct kmr_trace_parser *parser,
                        const struct layout *layout, enum kmr_hw_event event,
                        const uint8_t *data, size_t size)
{
    struct kmr_hw_record *record = &parser->record;
    unsigned count;
    const struct kmr_hw_field *fields = kmr_hw_event_fields(event, &count);

    record->event = event;
    record->have = 0;
    record->broken = false;
    for (unsigned i = 0; i < count; i++) {
        const struct location *location = &layout->numbers[i];

        record->number[i] = 0;
        if (!location->present) {
            continue;
        }
        if (number_at(location, data, size, &record->number[i])) {
            record->have |= UINT32_C(1) << i;
        } else if (fields[i].needed) {
            record->broken = true;
        }
    }
    if (!text_at(&layout->text, data, size, record->text)) {
        record->broken = true;
    }
}

/* Emits a KMR_HW_LOST record for the records that the kernel dropped. */
static void emit_lost(struct kmr_trace_parser *parser, uint64_t lost,
                      uint64_t time_us, kmr_trace_parser_cb cb, void *user)
{
    parser->stats.lost += lost;
    memset(&parser->record, 0, sizeof(parser->record));
    parser->record.event = KMR_HW_LOST;
    parser->record.time_us = time_us;
    parser->record.have = 1u << KMR_HW_RECORDS_AT;
    parser->record.number[KMR_HW_RECORDS_AT] = lost;
    cb(&parser->record, user);
}

void kmr_trace_parser_read(struct kmr_trace_parser *parser, const void *bytes,
                           size_t size, kmr_trace_parser_cb cb, void *user)
{
    struct kmr_ring_page page;
    const uint8_t *data;
    uint64_t time_ns;
    size_t len;

    parser->stats.pages++;
    if (!kmr_ring_page_open(&page, &parser->ring, bytes, size)) {
        parser->stats.broken++;
        return;
    }
    if (page.lost > 0) {
        emit_lost(parser, page.lost, page.time / NS_US, cb, user);
    }
    while (kmr_ring_page_next(&page, &data, &len, &time_ns)) {
        int event = 0;
        uint16_t id = 0;

        if (len >= sizeof(id)) {
            memcpy(&id, data, sizeof(id));
        }
        /* Find the tracepoint with this id. Any other record is "foreign". */
        while (event < KMR_HW_TRACEPOINTS &&
               !(parser->layouts[event].usable &&
                 parser->layouts[event].id == id)) {
            event++;
        }
        if (event == KMR_HW_TRACEPOINTS) {
            parser->stats.foreign++;
            continue;
        }
        read_record(parser, &parser->layouts[event], (enum kmr_hw_event)event,
                    data, len);
        parser->record.time_us = time_ns / NS_US;
        parser->stats.records++;
        parser->stats.broken += parser->record.broken;
        cb(&parser->record, user);
    }
    parser->stats.broken += page.broken;
}

bool kmr_trace_parser_locate(const struct kmr_trace_parser *parser,
                             enum kmr_hw_event event, const char *name,
                             unsigned *ret_at, unsigned *ret_size,
                             bool *ret_dynamic)
{
    const struct layout *layout = &parser->layouts[event];
    const char *text = kmr_hw_event_text(event);
    const struct location *location = NULL;
    unsigned count;
    const struct kmr_hw_field *fields = kmr_hw_event_fields(event, &count);

    if (!name) {
        *ret_at = layout->size;
        *ret_size = layout->id;
        return layout->usable;
    }
    for (unsigned i = 0; i < count; i++) {
        if (strcmp(fields[i].name, name) == 0) {
            location = &layout->numbers[i];
        }
    }
    if (text && strcmp(text, name) == 0) {
        location = &layout->text;
    }
    if (!location || !location->present) {
        return false;
    }
    *ret_at = location->at;
    *ret_size = location->size;
    *ret_dynamic = location->dynamic;
    return true;
}
