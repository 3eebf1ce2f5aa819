/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_HEALTH_LIMITS_H
#define KMR_COMMON_HEALTH_LIMITS_H

/*
 * The error thresholds of kemari-mced, from [health] in kemari.conf(5).
 *
 * The defaults for a DIMM and a channel follow mcelog (10 per DIMM, 100 per
 * socket). Those for a page and a bank follow rasdaemon (50 per page, 18 per
 * CPU). All four are per 24 hours. mce-monitor/README.md gives the
 * reasons for the other defaults.
 *
 * kemari-mced is the daemon that counts this node's hardware errors. As a
 * component approaches its threshold, the node's health turns yellow. At the
 * threshold, the daemon may ask kemarid to move VMs to other nodes.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KMR_HEALTH_COUNT_MAX 1000000
#define KMR_HEALTH_MOVES_MAX 16 /* The time of each move is stored. */
#define KMR_HEALTH_PERIOD_MAX_S (30 * 86400)
#define KMR_HEALTH_INTERFACES 256 /* bytes of the list of interfaces */

/* A threshold of `count` events per period. */
struct kmr_rate {
    uint32_t count;
    uint64_t period_us;
};

struct kmr_health_limits {
    /* These count the corrected errors of one component. A machine check names
     * no DIMM, only a memory channel, or the bank of a cache, TLB or bus. */
    struct kmr_rate dimm, page, channel, bank;
    struct kmr_rate deferred;     /* uncorrected, but unconsumed errors */
    struct kmr_rate pci;          /* corrected errors of a PCI device */
    struct kmr_rate pci_nonfatal; /* uncorrected, non-fatal errors */
    struct kmr_rate disk;         /* failed requests of a block device */
    struct kmr_rate flaps;        /* carrier losses of an interface */
    struct kmr_rate unknown;      /* records that cannot be decoded */
    struct kmr_rate moves;        /* requests to move VMs off this node */

    uint32_t debounce_ms;     /* window for duplicate reports of an error */
    uint32_t link_down_ms;    /* time without carrier until a link is down */
    uint32_t recover_ms;      /* error-free time until a part is healthy */
    uint32_t degrade_percent; /* share of a threshold that means yellow */
    uint32_t ring_kib;        /* the kernel's trace buffer, per CPU */

    /* Spaces separate the names. If empty, kemari-mced finds the interfaces. */
    char interfaces[KMR_HEALTH_INTERFACES];
};

/* Sets all members to their defaults. */
void kmr_health_limits_init(struct kmr_health_limits *limits);

/* Parses a rate such as "10 / 24h". The count must be 1 to `max_count`.
 * Returns 0 or -EINVAL. */
int kmr_rate_parse(const char *value, uint32_t max_count,
                   struct kmr_rate *ret_rate);

/* Formats a rate in the syntax of kmr_rate_parse(). */
void kmr_rate_text(const struct kmr_rate *rate, char *ret_text, size_t size);

#endif
