/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HEALTH_H
#define KMR_DAEMON_HEALTH_H

/* What health.c and hardware.c share. */

#include "core/health.h"
#include "daemon/shell.h"

struct kmr_shell_health {
    struct kmr_health core;
    struct kmr_node_health own;
    enum kmr_color told; /* the colour that everybody knows */
    uint64_t decided_us; /* when the last look had decided */
};

/* One more of the last verdicts and decisions that are shown. */
void kmr_shell_health_remember(struct kmr_shell *shell,
                               enum kmr_verdict verdict, const char *scope,
                               const char *reason);
/* What the core says of this node, to whom it may concern. */
void kmr_shell_health_publish(struct kmr_shell *shell);
/* Decides, now, and publishes. */
void kmr_shell_health_look(struct kmr_shell *shell);

#endif
