/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HOST_HEALTH_H
#define KMR_DAEMON_HOST_HEALTH_H

/* What health.c and hardware.c share. */

#include "core/health.h"
#include "daemon/context.h"

struct kmr_host_health {
    struct kmr_health core;
    struct kmr_node_health own;
    enum kmr_color told; /* the colour that everybody knows */
    uint64_t decided_us; /* when the last look had decided */
};

/* One more of the last verdicts and decisions that are shown. */
void kmr_host_health_log(struct kmr_daemon *shell, enum kmr_verdict verdict,
                         const char *scope, const char *reason);
/* What the core says of this node, to whom it may concern. */
void kmr_host_health_publish(struct kmr_daemon *shell);
/* Decides, now, and publishes. */
void kmr_host_health_evaluate(struct kmr_daemon *shell);

#endif
