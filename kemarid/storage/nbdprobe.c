/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads a block from an NBD server. See nbdprobe.h. */
#include "storage/nbdprobe.h"

#include <endian.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>

#include <glib.h>

/* These are from doc/proto.md of the NBD project. */
#define FLAG_C_FIXED_NEWSTYLE 1u
#define OPT_ABORT 2u
#define OPT_GO 7u
#define REP_ACK 1u
#define REP_ERROR (1u << 31)
#define REQUEST_MAGIC 0x25609513u
#define CMD_READ 0u
#define CMD_DISC 2u
#define ERROR_IO 5u

#define BLOCK_BYTES 512u
#define SECOND_BLOCK_OFFSET 65536u
#define REPLIES_MAX 16u
#define REPLY_BYTES_MAX 8192u

static bool send_all(int fd, const void *data, size_t size)
{
    return send(fd, data, size, MSG_NOSIGNAL) == (ssize_t)size;
}

static bool receive_all(int fd, void *data, size_t size)
{
    return size == 0 || recv(fd, data, size, MSG_WAITALL) == (ssize_t)size;
}

static void append_u32(GString *message, uint32_t number)
{
    number = htobe32(number);
    g_string_append_len(message, (const char *)&number, sizeof(number));
}

static void append_option(GString *message, uint32_t option, size_t size)
{
    g_string_append(message, "IHAVEOPT");
    append_u32(message, option);
    append_u32(message, (uint32_t)size);
}

/* Returns the type of the last reply to an option, or 0 for a failure. */
static uint32_t receive_replies(int fd)
{
    for (unsigned i = 0; i < REPLIES_MAX; i++) {
        uint32_t header[5]; /* the magic (2), the option, type and length */
        char data[REPLY_BYTES_MAX];

        if (!receive_all(fd, header, sizeof(header)) ||
            be32toh(header[4]) > sizeof(data) ||
            !receive_all(fd, data, be32toh(header[4]))) {
            break;
        }
        if (be32toh(header[3]) == REP_ACK || be32toh(header[3]) & REP_ERROR) {
            return be32toh(header[3]);
        }
    }
    return 0;
}

static void send_abort(int fd, GString *message)
{
    append_option(message, OPT_ABORT, 0);
    if (send_all(fd, message->str, message->len)) {
        receive_replies(fd);
    }
}

void kmr_nbdprobe_abort(int fd)
{
    g_autoptr(GString) message = g_string_new(NULL);

    append_u32(message, FLAG_C_FIXED_NEWSTYLE);
    send_abort(fd, message);
}

static bool send_request(int fd, uint32_t command, uint32_t offset,
                         uint32_t size)
{
    /* The flags and the cookie are 0. */
    const uint32_t request[7] = {
        [0] = htobe32(REQUEST_MAGIC),
        [1] = htobe32(command),
        [5] = htobe32(offset),
        [6] = htobe32(size),
    };

    return send_all(fd, request, sizeof(request));
}

/* Returns false if the connection has failed. */
static bool read_block(int fd, uint32_t offset, uint32_t *ret_error)
{
    uint32_t reply[4]; /* the magic, the error and the cookie (2) */
    char block[BLOCK_BYTES];

    if (!send_request(fd, CMD_READ, offset, sizeof(block)) ||
        !receive_all(fd, reply, sizeof(reply)) ||
        (reply[1] == 0 && !receive_all(fd, block, sizeof(block)))) {
        return false;
    }
    *ret_error = be32toh(reply[1]);
    return true;
}

bool kmr_nbdprobe_read(int fd, const char *export)
{
    g_autoptr(GString) message = g_string_new(NULL);
    uint32_t type, error;

    append_u32(message, FLAG_C_FIXED_NEWSTYLE);
    append_option(message, OPT_GO, strlen(export) + 6);
    append_u32(message, (uint32_t)strlen(export));
    g_string_append(message, export);
    g_string_append_len(message, "\0", 2); /* It requests no information. */
    type = send_all(fd, message->str, message->len) ? receive_replies(fd) : 0;
    if (type & REP_ERROR) {
        send_abort(fd, g_string_truncate(message, 0));
        return true;
    }
    if (type != REP_ACK || !read_block(fd, 0, &error)) {
        return false;
    }
    /* One bad sector is no failed server. */
    if (error == ERROR_IO && !read_block(fd, SECOND_BLOCK_OFFSET, &error)) {
        return false;
    }
    return send_request(fd, CMD_DISC, 0, 0) && error != ERROR_IO;
}
