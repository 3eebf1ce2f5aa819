/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The trace of a simulation, of which the last lines are kept. See trace.h. */
#include "trace.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "core/ocf.h"
#include "world.h"

#define LINES 4000
#define WIDTH 200
static char lines[LINES][WIDTH];
static unsigned line_count;
bool sim_trace_enabled;
void (*sim_trace_pair_hook)(const char *line);

void sim_trace_log(struct sim *sim, const char *format, ...)
{
    char *line = lines[line_count % LINES];
    va_list args;
    int used;

    if (!sim_trace_enabled) {
        return;
    }
    used = snprintf(line, WIDTH, "%8" PRIu64 " ", sim->now_ms);
    va_start(args, format);
    vsnprintf(line + used, WIDTH - (size_t)used, format, args);
    va_end(args);
    line_count++;
}

void sim_trace_pair(struct sim *sim, unsigned n,
                    const struct kmr_effect *effect)
{
    char line[2 * KMR_REASON_MAX];

    if (effect->type == KMR_EFFECT_TRANSITION) {
        snprintf(line, sizeof(line), "%s %s -> %s (%s)", sim->node[n].name,
                 kmr_phase_text(effect->from), kmr_phase_text(effect->to),
                 effect->reason);
    } else {
        snprintf(line, sizeof(line), "%s %s", sim->node[n].name,
                 effect->reason);
    }
    sim_trace_log(sim, "%s", line);
    if (sim_trace_pair_hook) {
        sim_trace_pair_hook(line);
    }
}

static void print_node(const struct sim *sim, const struct sim_node *node)
{
    const struct kmr_pair *pair = &node->pair;
    const struct kmr_consensus *consensus = &pair->consensus;
    const struct kmr_record *record = &consensus->record;

    printf("%s: %s%s%s, %u: %s i%u%s i%u%s, claim: %s (%d), command: %s, "
           "file %u%s%s; voters",
           node->name, kmr_phase_text(pair->phase),
           node->kemarid ? "" : " (no kemarid)", node->power ? "" : " (off)",
           (unsigned)record->generation, kmr_mode_text(record->mode),
           sim_world_uuid_number(record->owner.id),
           record->owner.dead ? " dead" : "",
           sim_world_uuid_number(record->standby.id),
           record->standby.dead ? " dead" : "", kmr_claim_text(pair->claim),
           consensus->proposer, kmr_command_text(pair->command),
           sim_world_uuid_number(consensus->id), consensus->lost ? " lost" : "",
           node->disk_full ? " full" : "");
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        printf(" %s=%u", record->voters[i].node,
               sim_world_uuid_number(record->voters[i].id));
    }
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        if (record->earlier[i].id[0] != '\0') {
            printf("; earlier i%u%s%s",
                   sim_world_uuid_number(record->earlier[i].id),
                   record->earlier[i].dead ? " dead" : "",
                   record->earlier[i].frozen ? " frozen" : "");
        }
    }
    if (node->qemu >= 0) {
        const struct sim_inst *inst = &sim->insts[node->qemu];

        printf("; QEMU i%u role %d state %d generation %u", inst->id,
               inst->role, inst->state, (unsigned)inst->generation);
    }
    printf("; score %d, Pacemaker: %d; %s\n",
           (int)kmr_ocf_promotion_score(pair), sim->pcmk.role[node - sim->node],
           pair->reason);
}

void sim_trace_print_nodes(const struct sim *sim)
{
    for (unsigned n = 0; n < sim->nodes; n++) {
        print_node(sim, &sim->node[n]);
    }
}

void sim_trace_print(void)
{
    unsigned from = line_count > LINES ? line_count - LINES : 0;

    for (unsigned i = from; i < line_count; i++) {
        printf("%s\n", lines[i % LINES]);
    }
}

void sim_trace_clear(void)
{
    line_count = 0;
}
