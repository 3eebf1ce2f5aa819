/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_HYPERVISOR_QMP_EVENT_H
#define KMR_HYPERVISOR_QMP_EVENT_H

/*
 * Parses the "data" object of QEMU's events; qmp.h has those about a pair. A
 * parser returns 0, or -EBADMSG for a missing or mistyped member.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct kmr_qmp_bad_sector {
    char disk[64];   /* libvirt's alias */
    uint64_t sector; /* in units of 512 bytes, as the guest's kernel counts */
    bool write;
    bool stops; /* The guest is stopped, and has not seen the error. */
};

/* Returns true if a SHUTDOWN event says that the guest powered itself off. */
bool kmr_qmp_event_is_guest_shutdown(const char *json);

/* Returns true if the guest caused a SHUTDOWN event without powering off. */
bool kmr_qmp_event_is_reset_or_panic(const char *json);

/* Parses a BLOCK_IO_ERROR event into libvirt's alias of the disk, and whether
 * the error has paused the guest. */
int kmr_qmp_event_parse_io_error(const char *json, char *ret_disk, size_t size,
                                 bool *ret_stopped);

/* Returns true if the error of a BLOCK_IO_ERROR event is ENOSPC. */
bool kmr_qmp_event_is_no_space(const char *json);

/* Parses a KEMARI_BAD_SECTOR event. */
int kmr_qmp_event_parse_bad_sector(const char *json,
                                   struct kmr_qmp_bad_sector *ret_bad);

/*
 * Parses a MEMORY_FAILURE event. `ret_guest` is false if QEMU's own memory
 * failed. `ret_action` is QEMU's MemoryFailureAction, and `ret_text` is a
 * summary for the log.
 */
int kmr_qmp_event_parse_memory_failure(const char *json, bool *ret_guest,
                                       char *ret_action, size_t action_size,
                                       char *ret_text, size_t text_size);

#endif
