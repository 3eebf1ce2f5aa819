/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Decodes EDAC, AER, extlog, memory failure and block errors. A record has the
 * fields of a kernel tracepoint (record.h). KMR_HW_*_AT is a field's index in
 * `number`, and its bit in `have`, which tells whether it is present. `text` is
 * a DIMM label, a device name, or a block request's RWBS flags.
 */
#include "mce-monitor/decode.h"

#include <stdio.h>
#include <string.h>

#include "core/text.h"

#define PAGE_SHIFT 12
/*
 * These major numbers are from Linux's Documentation/admin-guide/devices.txt.
 */
#define MAJOR_FLOPPY 2
#define MAJOR_CD 11

const char *kmr_hw_class_text(enum kmr_hw_class class)
{
    static const char *const texts[] = {
#define X(id, text) [KMR_HW_##id] = text,
        KMR_HW_CLASSES(X)
#undef X
    };

    return texts[class];
}

const char *kmr_hw_kind_text(enum kmr_hw_kind kind)
{
    static const char *const texts[] = {
#define X(id, text) [KMR_HW_##id] = text,
        KMR_HW_KINDS(X)
#undef X
    };

    return texts[kind];
}

static uint64_t hash(uint64_t sum, const char *text)
{
    return kmr_fnv1a(sum, text, strlen(text));
}

static void set_unknown(struct kmr_hw_finding *finding, const char *why)
{
    finding->class = KMR_HW_UNKNOWN;
    finding->kind = KMR_HW_K_UNKNOWN;
    finding->key = 0;
    finding->why = why;
}

/*
 * Decodes an EDAC event. `classes` is indexed by the kernel's enum
 * hw_event_mc_err_type. "Fatal" maps to action optional, because Intel's EDAC
 * drivers use it for every uncorrected error without RIPV, such as one found by
 * the patrol scrubber. The kernel would not survive a truly fatal error.
 */
static void decode_mc(const struct kmr_hw_record *record,
                      struct kmr_hw_finding *f)
{
    static const enum kmr_hw_class classes[] = {
        KMR_HW_CORRECTED, KMR_HW_OPTIONAL, KMR_HW_DEFERRED,
        KMR_HW_OPTIONAL,  KMR_HW_INFO,
    };
    const uint64_t *number = record->number;
    uint64_t type = number[KMR_HW_ERROR_TYPE_AT];

    if (type >= sizeof(classes) / sizeof(classes[0])) {
        set_unknown(f, "unknown memory error type");
        return;
    }
    f->class = classes[type];
    f->kind = KMR_HW_K_DIMM;
    /* The controller, EDAC's three layers and the label identify a DIMM. */
    f->key = hash(number[KMR_HW_MC_INDEX_AT] << 24 ^
                      (number[KMR_HW_TOP_LAYER_AT] & 0xff) << 16 ^
                      (number[KMR_HW_MIDDLE_LAYER_AT] & 0xff) << 8 ^
                      (number[KMR_HW_LOWER_LAYER_AT] & 0xff),
                  record->text);
    f->count = (uint32_t)number[KMR_HW_ERROR_COUNT_AT];
    if (f->count == 0) {
        f->count = 1;
    }
    f->has_page = number[KMR_HW_ADDRESS_AT] != 0;
    f->page = number[KMR_HW_ADDRESS_AT] >> PAGE_SHIFT;
}

/*
 * Decodes the result of the kernel's memory_failure(): ignored, failed, delayed
 * or recovered. The page type is not used, because its numbering differs
 * between kernel releases.
 */
static void decode_memory_failure(const struct kmr_hw_record *record,
                                  struct kmr_hw_finding *f)
{
    uint64_t result = record->number[KMR_HW_RESULT_AT];

    /* The four results are numbered from 0, in the order above. */
    if (result > 3) {
        set_unknown(f, "unknown memory failure result");
        return;
    }
    if (record->number[KMR_HW_PFN_AT] == 0) {
        /* Page 0 is never in use, so the kernel acted on an invalid record. */
        set_unknown(f, "no address");
        return;
    }
    /* If recovery failed, the page is still mapped, and may be consumed. */
    f->class = result <= 1 ? KMR_HW_OPTIONAL : KMR_HW_DEFERRED;
    f->kind = KMR_HW_K_MEMORY;
    f->key = 0;
}

/*
 * These bits of the PCIe Uncorrectable Error Status register indicate a
 * software error: Unsupported Request, ACS Violation, and a blocked multicast,
 * AtomicOp, TLP prefix, deferrable write or translation.
 */
#define AER_REFUSED                                              \
    (UINT64_C(1) << 20 | UINT64_C(1) << 21 | UINT64_C(1) << 23 | \
     UINT64_C(1) << 24 | UINT64_C(1) << 25 | UINT64_C(1) << 27 | \
     UINT64_C(1) << 31)

/*
 * Decodes a PCIe AER event. The kernel's severities are AER_NONFATAL (0),
 * AER_FATAL (1) and AER_CORRECTABLE (2).
 */
static void decode_aer(const struct kmr_hw_record *record,
                       struct kmr_hw_finding *f)
{
    static const enum kmr_hw_class classes[] = {
        KMR_HW_DEFERRED,
        KMR_HW_FATAL,
        KMR_HW_CORRECTED,
    };
    uint64_t severity = record->number[KMR_HW_SEVERITY_AT];
    uint64_t errors = record->number[KMR_HW_ERRORS_AT] & UINT32_MAX;

    if (severity >= sizeof(classes) / sizeof(classes[0])) {
        set_unknown(f, "unknown AER severity");
        return;
    }
    f->class = classes[severity];
    /* The hardware is healthy if all status bits are software errors. */
    if (f->class != KMR_HW_CORRECTED && errors != 0 &&
        (errors & ~AER_REFUSED) == 0) {
        f->class = KMR_HW_REFUSED;
    }
    f->kind = KMR_HW_K_PCI;
    /* AER_CORRECTABLE errors get their own key, to be counted separately. */
    f->key = hash(severity == 2, record->text);
}

/*
 * Decodes a firmware-first memory error. The CPER severities (UEFI
 * specification, appendix N) are recoverable, fatal, corrected and
 * informational. "Fatal" is treated as in decode_mc().
 */
static void decode_extlog(const struct kmr_hw_record *record,
                          struct kmr_hw_finding *f)
{
    static const enum kmr_hw_class classes[] = {
        KMR_HW_OPTIONAL,
        KMR_HW_OPTIONAL,
        KMR_HW_CORRECTED,
        KMR_HW_INFO,
    };
    uint64_t sev = record->number[KMR_HW_SEV_AT];
    uint64_t address = record->number[KMR_HW_PA_AT];

    if (sev >= sizeof(classes) / sizeof(classes[0])) {
        set_unknown(f, "unknown CPER severity");
        return;
    }
    f->class = classes[sev];
    f->kind = KMR_HW_K_DIMM;
    /* The seed differs from those of decode_mc(), to keep the keys apart. */
    f->key = hash(UINT64_C(1) << 40, record->text);
    f->has_page = address != 0 && address != UINT64_MAX;
    /* Bit 60 avoids counting an error twice if mc_event reports it, too. */
    f->page = address >> PAGE_SHIFT ^ UINT64_C(1) << 60;
}

/*
 * Returns true if a block error does not indicate a failing disk. The values
 * are those of blk_errors in Linux's block/blk-core.c.
 */
static bool is_harmless(int64_t error)
{
    switch (error) {
    case -11:  /* EAGAIN */
    case -12:  /* ENOMEM */
    case -16:  /* EBUSY */
    case -22:  /* EINVAL */
    case -28:  /* ENOSPC */
    case -52:  /* EBADE: a reservation conflict */
    case -62:  /* ETIME: command duration limit exceeded */
    case -75:  /* EOVERFLOW: too many active zones */
    case -78:  /* EREMCHG: requeued by the device mapper */
    case -95:  /* EOPNOTSUPP */
    case -109: /* ETOOMANYREFS: too many open zones */
    case -121: /* EREMOTEIO: rejected by the target */
    case -125: /* ECANCELED */
        return true;
    default:
        return false;
    }
}

/* Errors of removable media are normal: the drive may simply be empty. */
static bool is_removable(const struct kmr_hw_record *record)
{
    /* The kernel's dev_t has 20 minor bits. */
    uint64_t major = record->number[KMR_HW_DEV_AT] >> 20;

    return major == MAJOR_CD || major == MAJOR_FLOPPY ||
           record->number[KMR_HW_REMOVABLE_AT] != 0;
}

/*
 * Returns true if another path or RAID member can serve the request. Only an
 * error of the stacked device counts then. If the topology is unknown, a
 * transport error (ENOLINK, -67) is assumed to be a path failure.
 */
static bool is_redundant(const struct kmr_hw_record *record)
{
    return record->have & UINT32_C(1) << KMR_HW_OTHERS_AT
               ? record->number[KMR_HW_OTHERS_AT] != 0
               : (int64_t)record->number[KMR_HW_ERROR_AT] == -67;
}

/*
 * Classifies a failed block request: information if it says nothing about the
 * disk's health, corrected if redundancy covers it, or else action optional. A
 * valid error is a negative errno, down to the kernel's limit of -4095.
 */
static void decode_block(const struct kmr_hw_record *record,
                         struct kmr_hw_finding *f)
{
    int64_t error = (int64_t)record->number[KMR_HW_ERROR_AT];

    if (error >= 0 || error < -4095) {
        set_unknown(f, "invalid block error code");
        return;
    }
    /* 'A' marks a readahead, whose data no process is waiting for. */
    f->class =
        is_harmless(error) || strchr(record->text, 'A') || is_removable(record)
            ? KMR_HW_INFO
        : is_redundant(record) ? KMR_HW_CORRECTED
                               : KMR_HW_OPTIONAL;
    if (f->class == KMR_HW_CORRECTED) {
        f->why = "covered by another path or RAID member";
    }
    f->kind = KMR_HW_K_DISK;
    f->key = record->number[KMR_HW_DEV_AT];
}

void kmr_hw_decode(const struct kmr_hw_record *record,
                   struct kmr_hw_finding *ret_finding)
{
    struct kmr_hw_finding *f = ret_finding;

    memset(f, 0, sizeof(*f));
    f->count = 1;
    f->why = "";
    if (record->broken) {
        set_unknown(f, "truncated");
        return;
    }
    switch (record->event) {
    case KMR_HW_MCE:
        kmr_hw_decode_mce(record, f);
        return;
    case KMR_HW_MC:
        decode_mc(record, f);
        return;
    case KMR_HW_MEMFAIL:
        decode_memory_failure(record, f);
        return;
    case KMR_HW_AER:
        decode_aer(record, f);
        return;
    case KMR_HW_EXTLOG:
        decode_extlog(record, f);
        return;
    case KMR_HW_RQ:
    case KMR_HW_BIO:
        decode_block(record, f);
        return;
    case KMR_HW_LINK:
        f->class = KMR_HW_INFO;
        f->kind = KMR_HW_K_LINK;
        f->key = hash(KMR_FNV1A_INIT, record->text);
        f->down = record->number[KMR_HW_UP_AT] == 0;
        return;
    case KMR_HW_LOST:
        f->class = KMR_HW_INFO;
        f->kind = KMR_HW_K_LOST;
        return;
    case KMR_HW_EVENT_COUNT:
        break;
    }
    set_unknown(f, "unknown event");
}

void kmr_hw_name(const struct kmr_hw_record *record,
                 const struct kmr_hw_finding *finding, char *ret_name,
                 size_t size)
{
    const uint64_t *number = record->number;

    switch (finding->kind) {
    case KMR_HW_K_DIMM:
        if (record->text[0]) {
            snprintf(ret_name, size, "%s", record->text);
        } else if (record->event == KMR_HW_MC) {
            snprintf(ret_name, size, "mc%u %d:%d:%d",
                     (unsigned)number[KMR_HW_MC_INDEX_AT],
                     (int)number[KMR_HW_TOP_LAYER_AT],
                     (int)number[KMR_HW_MIDDLE_LAYER_AT],
                     (int)number[KMR_HW_LOWER_LAYER_AT]);
        } else {
            snprintf(ret_name, size, "(unlabeled)");
        }
        return;
    case KMR_HW_K_CHANNEL:
        kmr_hw_name_channel(record, ret_name, size);
        return;
    case KMR_HW_K_BANK:
        snprintf(ret_name, size, "CPU %u bank %u",
                 (unsigned)number[KMR_MCE_CPU], (unsigned)number[KMR_MCE_BANK]);
        return;
    case KMR_HW_K_PCI:
    case KMR_HW_K_LINK:
        snprintf(ret_name, size, "%s", record->text);
        return;
    case KMR_HW_K_DISK: {
        uint64_t dev = number[KMR_HW_DEV_AT];

        /* The kernel's dev_t has 20 minor bits, unlike the C library's. */
        snprintf(ret_name, size, "%u:%u", (unsigned)(dev >> 20),
                 (unsigned)(dev & 0xfffff));
        return;
    }
    case KMR_HW_K_PAGE:
    case KMR_HW_K_MEMORY:
    case KMR_HW_K_LOST:
    case KMR_HW_K_UNKNOWN:
    case KMR_HW_KIND_COUNT:
        break;
    }
    snprintf(ret_name, size, "%s", "");
}

static void aer_detail(const struct kmr_hw_record *record, char *ret_text,
                       size_t size)
{
    static const struct {
        bool corrected;
        unsigned bit;
        const char *name;
    } names[] = {
        { true, 0, "Receiver Error" },
        { true, 6, "Bad TLP" },
        { true, 7, "Bad DLLP" },
        { true, 8, "REPLAY_NUM Rollover" },
        { true, 12, "Replay Timer Timeout" },
        { true, 13, "Advisory Non-Fatal" },
        { true, 14, "Corrected Internal" },
        { true, 15, "Header Log Overflow" },
        { false, 4, "Data Link Protocol" },
        { false, 5, "Surprise Down" },
        { false, 12, "Poisoned TLP" },
        { false, 13, "Flow Control Protocol" },
        { false, 14, "Completion Timeout" },
        { false, 15, "Completer Abort" },
        { false, 16, "Unexpected Completion" },
        { false, 17, "Receiver Overflow" },
        { false, 18, "Malformed TLP" },
        { false, 19, "ECRC" },
        { false, 20, "Unsupported Request" },
        { false, 21, "ACS Violation" },
        { false, 22, "Uncorrectable Internal" },
        { false, 23, "MC Blocked TLP" },
        { false, 24, "AtomicOp Egress Blocked" },
        { false, 25, "TLP Prefix Blocked" },
        { false, 26, "Poisoned TLP Egress Blocked" },
        { false, 27, "DMWr Request Egress Blocked" },
        { false, 28, "IDE Check Failed" },
        { false, 29, "Misrouted IDE TLP" },
        { false, 30, "PCRC Check Failed" },
        { false, 31, "TLP Translation Egress Blocked" },
    };
    uint64_t status = record->number[KMR_HW_ERRORS_AT];
    /* Severity 2 is AER_CORRECTABLE, which has its own status register. */
    bool corrected = record->number[KMR_HW_SEVERITY_AT] == 2;

    snprintf(ret_text, size, "status 0x%llx", (unsigned long long)status);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (names[i].corrected == corrected && (status >> names[i].bit) & 1) {
            snprintf(ret_text, size, "%s", names[i].name);
            return; /* One error name is enough for a log message. */
        }
    }
}

void kmr_hw_detail(const struct kmr_hw_record *record, char *ret_text,
                   size_t size)
{
    static const char *const results[] = { "ignored", "failed", "delayed",
                                           "recovered" };
    const uint64_t *number = record->number;

    switch (record->event) {
    case KMR_HW_MCE:
        kmr_hw_detail_mce(record, ret_text, size);
        return;
    case KMR_HW_MC:
        snprintf(ret_text, size, "memory, address 0x%llx",
                 (unsigned long long)number[KMR_HW_ADDRESS_AT]);
        return;
    case KMR_HW_EXTLOG:
        snprintf(ret_text, size, "memory, address 0x%llx, by the firmware",
                 (unsigned long long)number[KMR_HW_PA_AT]);
        return;
    case KMR_HW_MEMFAIL:
        snprintf(ret_text, size, "page 0x%llx, recovery %s",
                 (unsigned long long)number[KMR_HW_PFN_AT],
                 number[KMR_HW_RESULT_AT] <= 3
                     ? results[number[KMR_HW_RESULT_AT]]
                     : "?");
        return;
    case KMR_HW_AER:
        aer_detail(record, ret_text, size);
        return;
    case KMR_HW_RQ:
    case KMR_HW_BIO:
        snprintf(ret_text, size, "%s%s failed with %lld at sector %llu",
                 record->text[0] ? "request " : "request", record->text,
                 (long long)number[KMR_HW_ERROR_AT],
                 (unsigned long long)number[KMR_HW_SECTOR_AT]);
        return;
    case KMR_HW_LINK:
        snprintf(ret_text, size, "%s",
                 number[KMR_HW_UP_AT] ? "carrier" : "no carrier");
        return;
    case KMR_HW_LOST:
        snprintf(ret_text, size, "%llu records lost",
                 (unsigned long long)number[KMR_HW_RECORDS_AT]);
        return;
    case KMR_HW_EVENT_COUNT:
        break;
    }
    snprintf(ret_text, size, "?");
}
