/*
 * Kemari: the stream format
 *
 * The stream uses the migration's connection after pre-copy:
 *
 *   primary                     standby
 *   HELLO, RAM blocks     ->
 *                         <-    READY
 *   MACHINE               ->
 *                         <-    ACK 0
 *   CKPT n ... COMMIT n   ->
 *                         <-    ACK n
 *
 * REFUSED may replace READY or ACK, and ends the stream.  HEARTBEAT may
 * precede CKPT or ACK.  Replicated disks extend the handshake, and add the
 * attachments that the flags in checkpoint.h announce, and the messages of
 * read-orders.h.  All numbers are big-endian.
 *
 * A part (parts.h) has the form and the number of the checkpoint that it
 * precedes.  It commits nothing, and so gets ACK 0.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef MIGRATION_KEMARI_WIRE_H
#define MIGRATION_KEMARI_WIRE_H

#include "qemu/units.h"

/*
 * A pair uses the lower of its two versions.  Increment KEMARI_VERSION with
 * each change of the stream, or of the state that a device saves only in a
 * checkpoint (migration_in_checkpoint()).  Also raise KEMARI_OLDEST_VERSION,
 * unless the code still supports the old format for an older peer.
 */
#define KEMARI_VERSION 30
#define KEMARI_OLDEST_VERSION 28

/* The first whose standby takes discards, and checks a page that is a hole */
#define KEMARI_HOLES_VERSION 29

/* The first whose primary decides about a standby with a stalled disk */
#define KEMARI_STALL_VERSION 29

/* The first with packed batches and mirrored reads */
#define KEMARI_DICTIONARY_VERSION 30

/* This ends the refusal of an older peer. */
#define KEMARI_UPGRADE_STEP "upgrade it to Kemari 0.3 first"

/*
 * As in a migration, the standby may be of a newer QEMU release than the
 * primary, but not of an older one.  HELLO names the primary's release, and a
 * standby that can load its device state repeats that release in READY.
 */
#define KEMARI_QEMU_VERSION (QEMU_VERSION_MAJOR << 16 | QEMU_VERSION_MINOR)
#define KEMARI_OLDEST_QEMU_VERSION (10 << 16)

/* Device state is typically 16 KiB.  A size above this limit is corrupt. */
#define KEMARI_MAX_DEVICE_STATE (256 * MiB)

/* A machine description is typically 100 KiB. */
#define KEMARI_MAX_MACHINE (4 * MiB)

/*
 * Buffered packets beyond this size are not saved, and a takeover loses them.
 */
#define KEMARI_MAX_PACKETS (4 * MiB)

/* A page ID names page @n of the RAM block with index @b. */
#define KEMARI_PAGE(b, n) ((uint64_t)(b) << 48 | (n))
#define KEMARI_PAGE_BLOCK(p) ((uint64_t)(p) >> 48)
#define KEMARI_PAGE_NUMBER(p) ((uint64_t)(p) & (((uint64_t)1 << 48) - 1))

enum {
    MAGIC_HELLO = 0x4b4d5248,   /* KMRH */
    MAGIC_READY = 0x4b4d5259,   /* KMRY */
    MAGIC_REFUSED = 0x4b4d524e, /* KMRN */
    MAGIC_MACHINE = 0x4b4d524d, /* KMRM */
    MAGIC_CKPT = 0x4b4d5254,    /* KMRT */
    MAGIC_COMMIT = 0x4b4d5243,  /* KMRC */
    MAGIC_ACK = 0x4b4d5241,     /* KMRA */
    MAGIC_HEARTBEAT = 0x4b4d5242, /* KMRB, in place of KMRT or KMRA */
    MAGIC_ORDER = 0x4b4d524f,   /* KMRO */
    MAGIC_DIGEST = 0x4b4d5244,  /* KMRD */
};

/* In every version, each side's first message starts with this header. */
typedef struct QEMU_PACKED {
    uint32_t magic;
    uint32_t version;
} KemariWireHeader;

/* A refusal replaces READY or ACK.  Its format is the same in every version. */
typedef struct QEMU_PACKED {
    KemariWireHeader header;
    char why[255];
    uint8_t disk_failed;        /* boolean */
} KemariWireRefusal;

/* HELLO and READY */
typedef struct QEMU_PACKED {
    KemariWireHeader header;
    uint32_t qemu;              /* the primary's KEMARI_QEMU_VERSION */
    uint8_t instance[16];       /* UUID of the sending QEMU process */
    uint8_t peer[16];           /* UUID that it expects of the receiver */
    uint32_t page_size;
    uint32_t n_blocks;          /* number of KemariWireBlock after a HELLO */
    uint64_t staging;           /* checkpoint buffer size; the smaller wins */
    uint32_t reserved;          /* 0 */
    uint32_t flags;             /* KEMARI_HELLO_ZSTD or 0 */
    uint32_t oldest_version;
    uint32_t extra_len;         /* bytes that later versions append */
} KemariWireHello;

/* In a HELLO: all that the primary sends after READY is compressed. */
#define KEMARI_HELLO_ZSTD 1

#define KEMARI_HELLO_EXTRA_MAX 1024

typedef struct QEMU_PACKED {
    uint64_t used_length;
    char idstr[256];
} KemariWireBlock;

/* NUL-terminated keys and values follow this header. */
typedef struct QEMU_PACKED {
    uint32_t magic;
    uint32_t length;
} KemariWireMachine;

/*
 * This header is followed by the batches of changes (changes.h), a 32-bit count
 * with as many KemariWireCheck, the device state (delta.h), the packets and
 * COMMIT.
 */
typedef struct QEMU_PACKED {
    uint32_t magic;
    uint32_t flags;
    uint64_t seq;
    uint32_t n_batches;
    uint32_t device_len;
    uint32_t packets_len;
} KemariWireCheckpoint;

/* The CRC-32 that a page must have once the checkpoint is applied */
typedef struct QEMU_PACKED {
    uint64_t page_id;
    uint32_t crc;
} KemariWireCheck;

#define KEMARI_MAX_CHECKS 1024

/* In every version, a refusal has these words if the standby's RAM is wrong. */
#define KEMARI_MEMORY_DIFFERS "memory differs from the primary's"

/* COMMIT, which ends a checkpoint, and ACK */
typedef struct QEMU_PACKED {
    uint32_t magic;
    uint32_t zero;
    uint64_t seq;
} KemariWireSeq;

/*
 * In the standby's HEARTBEAT, @zero may instead name a disk that stalls: by its
 * index plus one, or by this value for the UEFI variables.
 */
#define KEMARI_STALL_FLASH UINT32_MAX

/* The standby's report about its disks; see backlog.h. */
typedef struct QEMU_PACKED KemariProgress {
    uint32_t pending;           /* records from the oldest unfinished one on */
    uint32_t busy_us;           /* time with a backlog since the last report */
    uint32_t waited_us;         /* delay of this acknowledgement by the disks */
} KemariProgress;

#endif
