/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Decodes the machine checks of Intel, AMD and Hygon processors. The sources
 * are the "Machine-Check Architecture" chapters of Intel's SDM, volume 3B, and
 * of AMD's APM, volume 2.
 *
 * decode.c passes each event of the kernel's mce_record tracepoint here, as a
 * record of raw register values. The result is a finding (decode.h): the
 * severity class, and the memory channel or CPU bank that the error is counted
 * against.
 */
#include "mce-monitor/decode.h"

#include <stdio.h>
#include <string.h>

/* The kernel's mce/apei.c reports firmware-first errors with this bank. */
#define BANK_FIRMWARE 255
#define PAGE_SHIFT 12

/* This is AMD's Zen 3 APU: family 19h, model 50h, stepping 0. */
#define CPUID_CEZANNE_A0 0xa50f00
#define FAMILY_SMCA 0x17 /* first AMD family with Scalable MCA */

/*
 * Returns true if the kernel synthesized the record from a firmware report.
 * Such a record has Intel's format on every processor.
 */
static bool is_firmware_first(const struct kmr_hw_record *record)
{
    return record->number[KMR_MCE_BANK] == BANK_FIRMWARE;
}

static bool is_amd(const struct kmr_hw_record *record)
{
    return !is_firmware_first(record) &&
           (record->number[KMR_MCE_CPUVENDOR] == KMR_HW_AMD ||
            record->number[KMR_MCE_CPUVENDOR] == KMR_HW_HYGON);
}

/* ---- error codes: bits 0 to 15 of the status ---- */

enum code {
    CODE_OTHER,
    CODE_CACHE,
    CODE_TLB,
    CODE_MEMORY,
    CODE_BUS,
    CODE_INTERNAL
};

/*
 * Classifies an error code. The patterns use the manuals' letters: F filtering,
 * TT transaction type, LL cache level, RRRR request, MMM memory transaction,
 * CCCC channel, PP participation, T timeout, II memory or I/O.
 */
static enum code intel_code(uint64_t status)
{
    unsigned code = status & 0xefff; /* without the filter bit */

    if ((code & 0xff80) == 0x0080 || (code & 0xff80) == 0x0280) {
        return CODE_MEMORY; /* 000F 00x0 1MMM CCCC */
    } else if ((code & 0xfff0) == 0x0010) {
        return CODE_TLB; /* 000F 0000 0001 TTLL */
    } else if ((code & 0xfffc) == 0x000c || (code & 0xff00) == 0x0100) {
        return CODE_CACHE; /* 000F 0000 0000 11LL, 000F 0001 RRRR TTLL */
    } else if ((code & 0xf800) == 0x0800) {
        return CODE_BUS; /* 000F 1PPT RRRR IILL */
    } else if (code == 5 || (code & 0xfc00) == 0x0400) {
        /* These are parity (5), timer and unclassified internal errors. */
        return CODE_INTERNAL;
    }
    return CODE_OTHER;
}

/* A Scalable MCA bank type has bits 32 to 43 and 48 to 63 of MCA_IPID. */
#define SMCA(hwid, type) ((uint32_t)(hwid) << 16 | (type))

static uint32_t smca_type(const struct kmr_hw_record *record)
{
    uint64_t ipid = record->number[KMR_MCE_IPID];

    return SMCA((ipid >> 32) & 0xfff, (ipid >> 48) & 0xffff);
}

static const char *smca_name(uint32_t type)
{
    static const struct {
        uint32_t type;
        const char *name;
    } names[] = {
        { SMCA(0xb0, 0x00), "load-store unit" },
        { SMCA(0xb0, 0x10), "load-store unit" },
        { SMCA(0xb0, 0x01), "instruction fetch unit" },
        { SMCA(0xb0, 0x02), "L2 cache" },
        { SMCA(0xb0, 0x03), "decode unit" },
        { SMCA(0xb0, 0x05), "execution unit" },
        { SMCA(0xb0, 0x06), "floating point unit" },
        { SMCA(0xb0, 0x07), "L3 cache" },
        { SMCA(0x2e, 0x00), "coherent slave" },
        { SMCA(0x2e, 0x02), "coherent slave" },
        { SMCA(0x2e, 0x01), "power, interrupts" },
        { SMCA(0x96, 0x00), "memory controller" },
        { SMCA(0x96, 0x01), "memory controller" },
        { SMCA(0x05, 0x00), "parameter block" },
        { SMCA(0xff, 0x00), "security processor" },
        { SMCA(0xff, 0x01), "security processor" },
        { SMCA(0x01, 0x00), "system management unit" },
        { SMCA(0x01, 0x01), "system management unit" },
        { SMCA(0x18, 0x00), "I/O unit" },
        { SMCA(0x46, 0x00), "PCIe root" },
    };

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (names[i].type == type) {
            return names[i].name;
        }
    }
    return NULL;
}

static bool smca_memory(uint32_t type)
{
    return type == SMCA(0x96, 0) || type == SMCA(0x96, 1);
}

static enum code amd_code(const struct kmr_hw_record *record)
{
    uint64_t status = record->number[KMR_MCE_STATUS];
    unsigned code = status & 0xffff;

    if (record->number[KMR_MCE_IPID] != 0) {
        if (smca_memory(smca_type(record))) {
            return CODE_MEMORY;
        }
    } else if (record->number[KMR_MCE_BANK] == 4 &&
               (status & (KMR_MCI_CECC | KMR_MCI_UECC))) {
        /* Before Scalable MCA, bank 4 is the northbridge. */
        return CODE_MEMORY;
    }
    if ((code & 0xfff0) == 0x0010) {
        return CODE_TLB; /* 0000 0000 0001 TTLL */
    } else if ((code & 0xff00) == 0x0100) {
        return CODE_CACHE; /* 0000 0001 RRRR TTLL */
    } else if ((code & 0xf800) == 0x0800) {
        return CODE_BUS; /* 0000 1PPT RRRR IILL */
    } else if ((code & 0xfc00) == 0x0400) {
        return CODE_INTERNAL; /* 0000 01UU 0000 0000 */
    }
    return CODE_OTHER;
}

static enum code code_of(const struct kmr_hw_record *record)
{
    return is_amd(record) ? amd_code(record)
                          : intel_code(record->number[KMR_MCE_STATUS]);
}

/* Returns the channel of a memory controller error, or -1 if it is unknown. */
static int channel_of(const struct kmr_hw_record *record)
{
    unsigned channel = record->number[KMR_MCE_STATUS] & 0xf;

    if (code_of(record) != CODE_MEMORY) {
        return -1;
    }
    if (is_amd(record)) {
        /*
         * Bank numbers repeat on each die, but MCA_IPID's InstanceId does not.
         */
        uint64_t ipid = record->number[KMR_MCE_IPID];

        return ipid ? (int)((ipid & UINT32_MAX) >> 20) : -1;
    }
    return channel == 0xf ? -1 : (int)channel;
}

/* ---- classes ---- */

/* Reverses the mapping from CPER severities in the kernel's mce/apei.c. */
static enum kmr_hw_class firmware_class(uint64_t status)
{
    return !(status & KMR_MCI_UC) ? KMR_HW_CORRECTED
           : status & KMR_MCI_PCC ? KMR_HW_FATAL
                                  : KMR_HW_OPTIONAL;
}

/*
 * Classifies by UC, EN, PCC, S and AR, as in section 16.6.3 of the SDM.
 *
 * The bits mean uncorrected, reporting enabled, processor context corrupt,
 * signaled by an exception, and action required. A contradictory combination is
 * "unknown", with the reason in `ret_why`.
 */
static enum kmr_hw_class intel_class(uint64_t cap, uint64_t status,
                                     const char **ret_why)
{
    bool s = status & KMR_MCI_S, ar = status & KMR_MCI_AR;

    if (!(status & KMR_MCI_UC)) {
        if (status & KMR_MCI_PCC) {
            *ret_why = "corrected, but PCC is set";
            return KMR_HW_UNKNOWN;
        }
        return KMR_HW_CORRECTED; /* S and AR are valid only with UC. */
    }
    if (status & KMR_MCI_PCC) {
        return KMR_HW_FATAL;
    }
    /* Only an injected record has an MCG_CAP of 0. */
    if (cap != 0 && !(cap & KMR_MCG_SER)) {
        return KMR_HW_FATAL; /* This CPU has no error recovery. */
    }
    if (ar && !s) {
        *ret_why = "action required, but not signalled";
        return KMR_HW_UNKNOWN;
    }
    if (ar && !(status & KMR_MCI_EN)) {
        *ret_why = "action required, but not enabled";
        return KMR_HW_UNKNOWN;
    }
    return ar ? KMR_HW_REQUIRED : s ? KMR_HW_OPTIONAL : KMR_HW_DEFERRED;
}

/* Like intel_class(), but AMD has Deferred and Poison instead of S and AR. */
static enum kmr_hw_class amd_class(uint64_t status, const char **ret_why)
{
    if (!(status & KMR_MCI_UC)) {
        if (status & KMR_MCI_PCC) {
            *ret_why = "corrected, but PCC is set";
            return KMR_HW_UNKNOWN;
        }
        if (status & KMR_MCI_DEFERRED) {
            return KMR_HW_DEFERRED;
        }
        if (status & KMR_MCI_POISON) {
            *ret_why = "corrected, and poison was consumed";
            return KMR_HW_UNKNOWN;
        }
        return KMR_HW_CORRECTED;
    }
    if (status & KMR_MCI_PCC) {
        return KMR_HW_FATAL;
    }
    if (status & KMR_MCI_DEFERRED) {
        *ret_why = "both deferred and uncorrected";
        return KMR_HW_UNKNOWN;
    }
    return KMR_HW_REQUIRED;
}

/*
 * Reads Intel's corrected error count (status bits 38 to 52) and the
 * threshold-based error status (bits 53 and 54).
 */
static void intel_counts(const struct kmr_hw_record *record,
                         struct kmr_hw_finding *finding)
{
    uint64_t cap = record->number[KMR_MCE_MCGCAP];
    uint64_t status = record->number[KMR_MCE_STATUS];
    uint32_t count = (uint32_t)(status >> 38) & 0x7fff;

    if (finding->class != KMR_HW_CORRECTED) {
        return;
    }
    if ((cap & KMR_MCG_CMCI) && count > 0) {
        finding->count = count;
    }
    /* Status 2 is "yellow": the CPU's own error threshold is exceeded. */
    finding->warned = (cap & KMR_MCG_TES) && ((status >> 53) & 3) == 2;
}

/* Returns true if the record has an address that identifies a memory page. */
static bool has_page(const struct kmr_hw_record *record)
{
    uint64_t status = record->number[KMR_MCE_STATUS];

    if (!(status & KMR_MCI_ADDRV) || !(record->have & 1u << KMR_MCE_ADDR)) {
        return false;
    }
    /* On Intel, bits 6 to 8 of MCi_MISC are the address mode; 2 is physical. */
    return is_amd(record) || !(status & KMR_MCI_MISCV) ||
           ((record->number[KMR_MCE_MISC] >> 6) & 7) == 2;
}

static bool has_field(const struct kmr_hw_record *record, unsigned field)
{
    return record->have & UINT32_C(1) << field;
}

/*
 * Returns false for an unpopulated Scalable MCA bank. Such a bank has an
 * MCA_IPID of 0, and its status can be garbage. A virtual AMD CPU has no
 * MCA_IPID either, but it sets SER_P in MCG_CAP, which a real one does not.
 */
static bool is_populated(const struct kmr_hw_record *record)
{
    uint64_t id = record->number[KMR_MCE_CPUID];
    /* The family is the sum of CPUID's base and extended family. */
    unsigned family = (id >> 8 & 0xf) + (unsigned)(id >> 20 & 0xff);

    return !is_amd(record) || family < FAMILY_SMCA ||
           !has_field(record, KMR_MCE_IPID) ||
           record->number[KMR_MCE_IPID] != 0 ||
           (record->number[KMR_MCE_MCGCAP] & KMR_MCG_SER);
}

/*
 * Returns the reason why an uncorrected error is stale, or NULL if it is
 * current. An error from the exception handler (MCIP) is always current. The
 * kernel finds the others by polling, and they may be left over from the
 * firmware or from before a reset.
 *
 * A polled error is disregarded if:
 * - it has corrupted the processor context (PCC);
 * - it would have raised an exception, because it requires action (AR) or the
 *   CPU lacks Intel's software error recovery (`recovers`);
 * - it is Intel's, and has no error code.
 */
static const char *stale_reason(const struct kmr_hw_record *record)
{
    uint64_t status = record->number[KMR_MCE_STATUS];
    bool recovers =
        !is_amd(record) && (record->number[KMR_MCE_MCGCAP] & KMR_MCG_SER ||
                            record->number[KMR_MCE_MCGCAP] == 0);

    if (!(status & KMR_MCI_UC) ||
        record->number[KMR_MCE_MCGSTATUS] & KMR_MCG_MCIP) {
        return NULL;
    }
    if (!(status & KMR_MCI_EN) && (status & KMR_MCI_PCC || !recovers)) {
        return "uncorrected, but not enabled";
    }
    /*
     * The kernel would not have survived a current fatal error. A polled record
     * has a TSC of 0.
     */
    if (has_field(record, KMR_MCE_MCGSTATUS) &&
        (status & KMR_MCI_PCC || ((!recovers || status & KMR_MCI_AR) &&
                                  has_field(record, KMR_MCE_TSC) &&
                                  record->number[KMR_MCE_TSC] == 0))) {
        return "uncorrected, but stale";
    }
    /* Error code 0 means "no error". An emulator's MCE broadcast leaves it. */
    return !is_amd(record) && (status & UINT32_MAX) == 0 ? "no error code"
                                                         : NULL;
}

/*
 * Returns the reason why a record must be disregarded, or NULL if it is valid.
 */
static const char *invalid_reason(const struct kmr_hw_record *record)
{
    uint64_t banks = record->number[KMR_MCE_MCGCAP] & 0xff;
    uint64_t status = record->number[KMR_MCE_STATUS];

    if (!(status & KMR_MCI_VAL)) {
        return "the VAL bit of MCi_STATUS is clear";
    }
    if (is_firmware_first(record)) {
        return NULL;
    }
    if (!is_amd(record) && record->number[KMR_MCE_CPUVENDOR] != KMR_HW_INTEL) {
        return "unknown vendor";
    }
    if ((banks != 0 && record->number[KMR_MCE_BANK] >= banks) ||
        !is_populated(record)) {
        return "no such bank";
    }
    if (record->number[KMR_MCE_CPUID] == CPUID_CEZANNE_A0 && is_amd(record) &&
        !(status & KMR_MCI_EN)) {
        return "not enabled: an erratum of this processor";
    }
    return stale_reason(record);
}

void kmr_hw_decode_mce(const struct kmr_hw_record *record,
                       struct kmr_hw_finding *ret_finding)
{
    const uint64_t *number = record->number;
    uint64_t status = number[KMR_MCE_STATUS];
    struct kmr_hw_finding *f = ret_finding;

    f->why = invalid_reason(record);
    if (f->why) {
        f->class = KMR_HW_UNKNOWN;
    } else {
        f->why = "";
        f->class = is_firmware_first(record) ? firmware_class(status)
                   : is_amd(record)
                       ? amd_class(status, &f->why)
                       : intel_class(number[KMR_MCE_MCGCAP], status, &f->why);
    }
    if (f->class == KMR_HW_UNKNOWN) {
        f->kind = KMR_HW_K_UNKNOWN;
        return;
    }
    f->overflow = status & KMR_MCI_OVER;
    if (!is_amd(record)) {
        intel_counts(record, f);
    }
    /*
     * `key` identifies the component whose errors are counted together: socket,
     * bank and channel for memory, or else CPU and bank. It is mixed into
     * `page`, so that equal addresses on two channels stay distinct.
     */
    if (code_of(record) == CODE_MEMORY) {
        int channel = channel_of(record);

        f->kind = KMR_HW_K_CHANNEL;
        f->key = number[KMR_MCE_SOCKETID] << 32 | number[KMR_MCE_BANK] << 16 |
                 (uint64_t)(channel < 0 ? 0xffff : channel);
        if (is_firmware_first(record)) {
            /* The reporting CPU is arbitrary. */
            f->key = BANK_FIRMWARE << 16;
        }
        f->has_page = has_page(record);
        /* AMD's addresses are relative to the memory controller. */
        f->page =
            number[KMR_MCE_ADDR] >> PAGE_SHIFT ^ f->key << 48 ^ f->key << 20;
    } else {
        f->kind = KMR_HW_K_BANK;
        f->key = number[KMR_MCE_CPU] << 8 | number[KMR_MCE_BANK];
    }
}

/* ---- descriptions ---- */

void kmr_hw_name_channel(const struct kmr_hw_record *record, char *ret_name,
                         size_t size)
{
    int channel = channel_of(record);
    size_t used;

    if (is_firmware_first(record)) {
        snprintf(ret_name, size, "(unidentified)");
        return;
    }
    snprintf(ret_name, size, "socket %u bank %u",
             (unsigned)record->number[KMR_MCE_SOCKETID],
             (unsigned)record->number[KMR_MCE_BANK]);
    if (channel >= 0) {
        used = strlen(ret_name);
        snprintf(ret_name + used, size - used, " channel %d", channel);
    }
}

static const char *const levels[] = { "L0", "L1", "L2", "generic" };
static const char *const types[] = { "instruction", "data", "generic", "" };
static const char *const requests[] = {
    "error", "read",     "write",    "data read", "data write",
    "fetch", "prefetch", "eviction", "snoop",
};
static const char *const memory[] = { "error", "read", "write", "address",
                                      "scrubbing" };

#define NAME_OF(names, i) \
    ((i) < sizeof(names) / sizeof((names)[0]) ? (names)[i] : "?")

void kmr_hw_detail_mce(const struct kmr_hw_record *record, char *ret_text,
                       size_t size)
{
    uint64_t status = record->number[KMR_MCE_STATUS];
    unsigned code = status & 0xffff;
    const char *unit = is_amd(record) && record->number[KMR_MCE_IPID]
                           ? smca_name(smca_type(record))
                           : NULL;
    /* These are the fields LL, TT and RRRR; see intel_code(). */
    const char *level = levels[code & 3], *type = types[(code >> 2) & 3];
    const char *request = NAME_OF(requests, (code >> 4) & 0xf);

    switch (code_of(record)) {
    case CODE_MEMORY:
        if (is_amd(record)) {
            snprintf(ret_text, size, "memory, %s%s",
                     code & 0xf0 ? request : "ECC error",
                     status & KMR_MCI_SCRUB ? ", scrubbing" : "");
        } else {
            snprintf(ret_text, size, "memory, %s",
                     NAME_OF(memory, (code >> 4) & 7));
        }
        break;
    case CODE_CACHE:
        snprintf(ret_text, size, "%s%scache %s %s, %s", unit ? unit : "",
                 unit ? ", " : "", level, type,
                 (code & 0xff00) == 0x0100 ? request : "error");
        break;
    case CODE_TLB:
        snprintf(ret_text, size, "%s%sTLB %s %s", unit ? unit : "",
                 unit ? ", " : "", level, type);
        break;
    case CODE_BUS:
        snprintf(ret_text, size, "%s%sbus or interconnect, %s%s",
                 unit ? unit : "", unit ? ", " : "", request,
                 code & 0x100 ? ", timed out" : "");
        break;
    case CODE_INTERNAL:
        snprintf(ret_text, size, "%s%sinternal error 0x%x", unit ? unit : "",
                 unit ? ", " : "", code);
        break;
    case CODE_OTHER:
        snprintf(ret_text, size, "%s%serror code 0x%x", unit ? unit : "",
                 unit ? ", " : "", code);
        break;
    }
}
