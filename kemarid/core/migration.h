/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_MIGRATION_H
#define KMR_CORE_MIGRATION_H

/*
 * The ways in which a non-promotable VM migrates (docs/experimental.md),
 * and the state of a post-copy migration. postcopy.h has the rules.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/ownership_record.h"
#include "core/text.h"

/* The texts are the values of the meta attribute kemari-migration. */
#define KMR_MIGRATION_MODES(X)                                             \
    X(AUTO, "auto")         /* post-copy from a red node, else pre-copy */ \
    X(PRECOPY, "precopy")   /* a handover to a temporary standby */        \
    X(POSTCOPY, "postcopy") /* The guest moves before its memory. */       \
    X(HYBRID, "hybrid")     /* post-copy if pre-copy does not converge */
enum kmr_migration_mode {
#define X(name, text) KMR_MIGRATION_##name,
    KMR_MIGRATION_MODES(X)
#undef X
        KMR_MIGRATION_INVALID
};

/* Returns the mode named `text`, AUTO for "", or else INVALID. */
static inline enum kmr_migration_mode kmr_migration_mode_parse(const char *text)
{
    static const char *const names[] = {
#define X(name, value) value,
        KMR_MIGRATION_MODES(X)
#undef X
    };
    enum kmr_migration_mode mode = KMR_MIGRATION_AUTO;

    while (text[0] != '\0' && mode != KMR_MIGRATION_INVALID &&
           !kmr_text_equal(text, names[mode])) {
        mode++;
    }
    return mode;
}

static inline bool kmr_migration_uses_postcopy(enum kmr_migration_mode mode)
{
    return mode == KMR_MIGRATION_POSTCOPY || mode == KMR_MIGRATION_HYBRID;
}

/* What the engine reports: KemariPostcopy in QAPI. */
#define KMR_POSTCOPY_STATUSES(X)                                     \
    X(NONE, "none")                                                  \
    X(ACTIVE, "active") /* The target lacks pages. */                \
    X(PAUSED, "paused") /* It does, and the connection is broken. */ \
    X(COMPLETED, "completed")
enum kmr_postcopy_status {
#define X(name, text) KMR_POSTCOPY_##name,
    KMR_POSTCOPY_STATUSES(X)
#undef X
};

static inline bool kmr_postcopy_is_incomplete(enum kmr_postcopy_status status)
{
    return status == KMR_POSTCOPY_ACTIVE || status == KMR_POSTCOPY_PAUSED;
}

/* All members are zero unless the local QEMU is one side of a post-copy. */
struct kmr_postcopy {
    enum kmr_postcopy_status status;

    /* The target uses these members. */
    char source[KMR_UUID_MAX]; /* the instance that has the pages */
    uint64_t due_ms;           /* the time of the next DROP or QUERY, or 0 */
    uint32_t query_tag;        /* of the QUERY after the source's death, or 0 */
    bool starved;              /* That QUERY has failed, and QEMU is silent. */

    bool dropped; /* On the source: the target has reported its completion. */
};

#endif
