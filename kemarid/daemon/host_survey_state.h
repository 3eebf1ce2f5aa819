/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HOST_SURVEY_STATE_H
#define KMR_DAEMON_HOST_SURVEY_STATE_H

/* Only host_survey.c and host_survey_lookup.c use this. */

#include "daemon/host_survey.h"

#define KMR_SURVEY_INTERVAL_MS 20000u

struct kmr_received_survey {
    json_t *survey, *notes;
    uint32_t nodeid;
    uint64_t time_ms;
    struct kmr_config_pause pause; /* This outlasts a restart of its kemarid. */
};

struct kmr_host_survey {
    struct kmr_timer timer;
    struct kmr_child *child;
    json_t *inspected; /* the last result of the child */
    uint64_t due_ms;
    uint64_t awaited_ms; /* since when a result is missing, or 0 */
    unsigned vm_count;   /* at the last start of the child */
    json_t *sent, *sent_notes;
    uint64_t resend_ms;
    struct kmr_received_survey nodes[KMR_GROUP_MAX]; /* as in group.members */
};

#endif
