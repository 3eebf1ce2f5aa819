/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_FUZZ_STREAM_H
#define KMR_FUZZ_STREAM_H

/* The interface between the engine's fuzz targets and qemu_stubs.c */

#include "qemu_stubs.h"

/* The bytes that the peer sends */
struct fuzz_stream {
    const uint8_t *data;
    size_t size, at;
    size_t zeros;      /* zero bytes that follow the input */
    uint32_t chunking; /* random state for short transfers; 0: none */
    uint32_t faults;   /* random state for EINTR, timeouts, resets */
    bool blocked;      /* Reads block until the next poll(). */
};
extern struct fuzz_stream fuzz_in;

/* The bytes that the engine has sent */
extern GByteArray *fuzz_sent;

/* Each packet that the engine resends must lie in this buffer. */
extern const uint8_t *fuzz_packets, *fuzz_packets_end;

/* The engine's monotonic time */
extern gint64 fuzz_now_us;

/* The engine's statistics, by their KemariCount */
extern uint64_t fuzz_counts[];

#define FUZZ_PAGE ((size_t)4096)

/* Gives one of the stream's two RAM blocks its memory. */
void fuzz_set_block(size_t index, uint8_t *host, size_t pages);

/* In the target `delta`, the sender has its own bases. This resets them. */
void fuzz_reset_sender(void);

static inline void check(bool valid, const char *what)
{
    if (!valid) {
        fprintf(stderr, "check failed: %s\n", what);
        abort();
    }
}

/*
 * An input starts with the mode, and the seeds for short transfers and faults.
 */
#define FUZZ_PRELUDE 3
#define FUZZ_TLS 0x80 /* in the second byte: Batches have no checksums. */
enum fuzz_mode {
    FUZZ_HELLO = 1,    /* The stream starts with a hello. */
    FUZZ_PRIMARY = 2,  /* Act as the primary: receive READY and ACKs. */
    FUZZ_ENDLESS = 4,  /* Many zeros follow the input. */
    FUZZ_MACHINE = 8,  /* The input is a machine description. */
    FUZZ_RECORDS = 16, /* Without other flags: journal records */
};

/* The sizes of a checkpoint's header and trailer; an ACK is like a trailer. */
#define FUZZ_HEADER 28
#define FUZZ_TRAILER 16

/* A valid HELLO and a valid READY */
extern GByteArray *fuzz_hello, *fuzz_ready;

/*
 * Fixes up a mutated input in place, so that it usually passes the first
 * checks.
 */
void fuzz_repair(uint8_t *data, size_t size, unsigned seed);

#endif
