/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_MCE_MONITOR_DECODE_H
#define KMR_MCE_MONITOR_DECODE_H

/*
 * Decodes a raw hardware error record into a finding: the affected component
 * and the severity. Decoding has no side effects.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "mce-monitor/record.h"

/* The severity classes, as X(id, text), from the least severe up. */
#define KMR_HW_CLASSES(X)                                            \
    X(INFO, "information")                                           \
    X(UNKNOWN, "unknown")                                            \
    /* Healthy hardware rejected an invalid request. */              \
    X(REFUSED, "refused")                                            \
    X(CORRECTED, "corrected")                                        \
    /* Corrupt data was found, but not consumed (Intel: UCNA). */    \
    X(DEFERRED, "deferred")                                          \
    /* Software should isolate the corrupt data (Intel: SRAO). */    \
    X(OPTIONAL, "action optional")                                   \
    /* A CPU was about to consume the corrupt data (Intel: SRAR). */ \
    X(REQUIRED, "action required")                                   \
    X(FATAL, "fatal")

enum kmr_hw_class {
#define X(id, text) KMR_HW_##id,
    KMR_HW_CLASSES(X)
#undef X
        KMR_HW_CLASS_COUNT
};

/* The kinds of component that can fail, as X(id, text). */
#define KMR_HW_KINDS(X)            \
    X(K_DIMM, "DIMM")              \
    X(K_PAGE, "page")              \
    X(K_CHANNEL, "memory channel") \
    X(K_BANK, "CPU bank")          \
    X(K_MEMORY, "memory")          \
    X(K_PCI, "PCI device")         \
    X(K_DISK, "disk")              \
    X(K_LINK, "interface")         \
    X(K_LOST, "ring buffer")       \
    X(K_UNKNOWN, "invalid records")

enum kmr_hw_kind {
#define X(id, text) KMR_HW_##id,
    KMR_HW_KINDS(X)
#undef X
        KMR_HW_KIND_COUNT
};

#define KMR_HW_NAME_MAX 96

struct kmr_hw_finding {
    enum kmr_hw_class class;
    enum kmr_hw_kind kind;
    uint64_t key;   /* identifies the component within its kind */
    uint32_t count; /* number of errors, at least 1 */
    bool has_page;
    uint64_t page;   /* identifies the page, if has_page is set */
    bool warned;     /* The CPU's own threshold was exceeded. */
    bool overflow;   /* More errors occurred than were recorded. */
    bool down;       /* The interface has no carrier. */
    const char *why; /* static reason to discount the error, or "" */
};

/* These functions return static strings. */
const char *kmr_hw_class_text(enum kmr_hw_class class);
const char *kmr_hw_kind_text(enum kmr_hw_kind kind);

/*
 * Decodes a record. An invalid or implausible record gets the class
 * KMR_HW_UNKNOWN, and the reason in `why`.
 */
void kmr_hw_decode(const struct kmr_hw_record *record,
                   struct kmr_hw_finding *ret_finding);

/*
 * Writes the component's name, such as "DIMM_A1", "socket 0 bank 7 channel 1"
 * or "8:16". The text is truncated to `size` bytes, and may be empty.
 */
void kmr_hw_name(const struct kmr_hw_record *record,
                 const struct kmr_hw_finding *finding, char *ret_name,
                 size_t size);

/*
 * Writes a short description of the error, such as "Malformed TLP". The text is
 * truncated to `size` bytes.
 */
void kmr_hw_detail(const struct kmr_hw_record *record, char *ret_text,
                   size_t size);

/* ---- machine checks ---- */

/* Bits of MCi_STATUS: Intel's SDM, volume 3B, 16.3.2.2 and AMD's APM, volume
 * 2, 9.3.3.3. */
#define KMR_MCI_VAL (UINT64_C(1) << 63)
#define KMR_MCI_OVER (UINT64_C(1) << 62)
#define KMR_MCI_UC (UINT64_C(1) << 61)
#define KMR_MCI_EN (UINT64_C(1) << 60)
#define KMR_MCI_MISCV (UINT64_C(1) << 59)
#define KMR_MCI_ADDRV (UINT64_C(1) << 58)
#define KMR_MCI_PCC (UINT64_C(1) << 57)

/* Intel defines these bits if MCG_CAP has SER_P (software error recovery). */
#define KMR_MCI_S (UINT64_C(1) << 56)
#define KMR_MCI_AR (UINT64_C(1) << 55)

/* Only AMD defines these bits. */
#define KMR_MCI_TCC (UINT64_C(1) << 55)
#define KMR_MCI_SYNDV (UINT64_C(1) << 53)
#define KMR_MCI_CECC (UINT64_C(1) << 46)
#define KMR_MCI_UECC (UINT64_C(1) << 45)
#define KMR_MCI_DEFERRED (UINT64_C(1) << 44)
#define KMR_MCI_POISON (UINT64_C(1) << 43)
#define KMR_MCI_SCRUB (UINT64_C(1) << 40)

/* This bit of MCG_STATUS is set while a machine check exception is handled. */
#define KMR_MCG_MCIP (UINT64_C(1) << 2)

/* These are bits of MCG_CAP. */
#define KMR_MCG_CMCI (UINT64_C(1) << 10)
#define KMR_MCG_TES (UINT64_C(1) << 11)
#define KMR_MCG_SER (UINT64_C(1) << 24)

/* These are the kernel's X86_VENDOR_* values, for the field "cpuvendor". */
enum kmr_hw_vendor {
    KMR_HW_INTEL = 0,
    KMR_HW_AMD = 2,
    KMR_HW_HYGON = 9,
};

/* These functions implement the three above for mce:mce_record. */
void kmr_hw_decode_mce(const struct kmr_hw_record *record,
                       struct kmr_hw_finding *ret_finding);
void kmr_hw_detail_mce(const struct kmr_hw_record *record, char *ret_text,
                       size_t size);
void kmr_hw_name_channel(const struct kmr_hw_record *record, char *ret_name,
                         size_t size);

#endif
