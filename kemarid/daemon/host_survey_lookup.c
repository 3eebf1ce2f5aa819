/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Looks up the received surveys. The modules that a survey describes read them
 * too, so this is not in host_survey.c. See host_survey.h.
 */
#include "daemon/host_survey_state.h"

#include <string.h>

#include "common/clock.h"

#define VALID_MS (3 * KMR_SURVEY_INTERVAL_MS)

json_t *kmr_host_survey_get(const struct kmr_daemon *daemon,
                            const struct kmr_member *node)
{
    const struct kmr_received_survey *last =
        &daemon->survey->nodes[node - daemon->group.members];

    return node->present && last->nodeid == node->nodeid &&
                   json_is_object(last->survey) &&
                   kmr_now_ms() < last->time_ms + VALID_MS
               ? last->survey
               : NULL;
}

json_t *kmr_host_survey_note(const struct kmr_daemon *daemon, const char *node,
                             const char *vm)
{
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_member *member = &daemon->group.members[i];

        if (strcmp(member->name, node) == 0 &&
            kmr_host_survey_get(daemon, member)) {
            return json_object_get(daemon->survey->nodes[i].notes, vm);
        }
    }
    return NULL;
}
