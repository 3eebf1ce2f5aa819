/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Replays a file from `kemarictl recording`, and prints each event with the
 * effects that the core produces, and each membership. Exits with 1 if a step
 * reports a bug, and with 2 if the file cannot be read.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "state/recorder.h"

#include <config.h>

/* Returns the node that an event comes from or is about, or "". */
static const char *event_node(const struct kmr_event *event)
{
    switch (event->type) {
    case KMR_EVENT_PAXOS:
        return event->paxos.node;
    case KMR_EVENT_PEER:
        return event->peer.node;
    case KMR_EVENT_HEALTH:
        return event->health.node;
    case KMR_EVENT_FENCED:
        return event->fenced.node;
    case KMR_EVENT_MIGRATE_TO:
        return event->migrate_to.node;
    case KMR_EVENT_RECORD:
        return event->record.node;
    case KMR_EVENT_INVITE:
        return event->invite.node;
    default:
        return "";
    }
}

static void print_step(const struct kmr_pair *before,
                       const struct kmr_event *event,
                       const struct kmr_effects *effects)
{
    printf("%10" PRIu64 " ms %s, %s: %s", event->now_ms, before->vm,
           kmr_phase_text(before->phase), kmr_event_text(event->type));
    if (event_node(event)[0]) {
        printf(" of %s", event_node(event));
    }
    if (event->type == KMR_EVENT_ENGINE) {
        printf(" %s", kmr_engine_text(event->engine.state));
    }
    if (event->type == KMR_EVENT_DONE) {
        printf(" (%s)%s", kmr_command_text(event->done.command),
               event->done.ok ? "" : ", failed");
    }
    printf("%s%s\n", event->reason[0] ? ": " : "", event->reason);
    for (unsigned i = 0; i < effects->count; i++) {
        const struct kmr_effect *effect = &effects->list[i];

        printf("              %s", kmr_effect_text(effect->type));
        if (effect->type == KMR_EFFECT_COMMAND) {
            printf(" %s", kmr_command_text(effect->command));
        } else if (effect->type == KMR_EFFECT_PAXOS) {
            printf(" %s", kmr_paxos_text(effect->paxos.kind));
        } else if (effect->type == KMR_EFFECT_TRANSITION ||
                   effect->type == KMR_EFFECT_BUG) {
            printf(" %s -> %s", kmr_phase_text(effect->from),
                   kmr_phase_text(effect->to));
        }
        printf("%s%s\n", effect->reason[0] ? ": " : "", effect->reason);
    }
}

/* Runs and prints one step. Returns false if it has a KMR_EFFECT_BUG. */
static bool replay_step(struct kmr_pair *pair, struct kmr_event *event)
{
    static struct kmr_effects effects;
    static struct kmr_pair before;
    bool ok = true;

    before = *pair;
    kmr_pair_step(pair, event, &effects);
    print_step(&before, event, &effects);
    for (unsigned i = 0; i < effects.count; i++) {
        ok = ok && effects.list[i].type != KMR_EFFECT_BUG;
    }
    return ok;
}

static void replay_process(struct kmr_recorder_process *step)
{
    enum kmr_process_stage before = step->before.stage;
    const char *reason = "";
    enum kmr_process_action action;

    step->event.id = step->id[0] ? step->id : NULL;
    action = kmr_process_step(&step->before, &step->event, &reason);
    printf("%10" PRIu64 " ms %s, process %s: %s%s\n", step->event.now_ms,
           step->vm, kmr_process_stage_text(before),
           kmr_process_event_text(step->event.type),
           step->event.exists ? ", QEMU exists" : "");
    printf("              %s, then %s%s%s\n", kmr_process_action_text(action),
           kmr_process_stage_text(step->before.stage), reason[0] ? ": " : "",
           reason);
}

static void print_group(const struct kmr_group *group)
{
    printf("membership: %s, %s, %u of %u nodes up\n",
           group->joined ? "joined" : "not joined",
           group->quorate ? "quorate" : "no quorum", group->up_count,
           group->listed);
    KMR_GROUP_EACH(member, group) {
        printf("              %s (%" PRIu32 "), boot %016" PRIx64
               ": %s%s%s%s%s%s\n",
               member->name, member->nodeid, member->boot,
               member->up ? "up" : "down", member->present ? ", present" : "",
               member->reported ? ", reported" : "",
               member->unresponsive ? ", unresponsive" : "",
               member->reachability == KMR_REACH_LOST ? ", no heartbeat" : "",
               member->fenced_ms ? ", fencing deferred" : "");
    }
    for (unsigned i = 0; i < KMR_GROUP_MAX; i++) {
        const struct kmr_fencing_op *fencing = &group->fencings[i];

        if (fencing->node[0]) {
            printf("              fencing of %s, boot %016" PRIx64
                   ", since %" PRIu64 " ms%s\n",
                   fencing->node, fencing->boot, fencing->since_ms,
                   fencing->done_ms ? ", confirmed" : "");
        }
    }
}

enum outcome { REPLAYED, HAS_BUG, DAMAGED };

static enum outcome replay_entry(uint8_t kind, const uint8_t *packed,
                                 size_t len)
{
    static struct kmr_recorder_process process;
    static struct kmr_group group;
    static struct kmr_event event;
    static struct kmr_pair pair;
    size_t used;

    switch (kind) {
    case KMR_RECORDER_PAIR:
        used = kmr_recorder_unpack(packed, len, &pair, sizeof(pair));
        if (used == 0 || kmr_recorder_unpack(packed + used, len - used, &event,
                                             sizeof(event)) == 0) {
            return DAMAGED;
        }
        return replay_step(&pair, &event) ? REPLAYED : HAS_BUG;
    case KMR_RECORDER_PROCESS:
        if (kmr_recorder_unpack(packed, len, &process, sizeof(process)) == 0) {
            return DAMAGED;
        }
        replay_process(&process);
        return REPLAYED;
    case KMR_RECORDER_GROUP:
        if (kmr_recorder_unpack(packed, len, &group, sizeof(group)) == 0) {
            return DAMAGED;
        }
        print_group(&group);
        return REPLAYED;
    default:
        return DAMAGED;
    }
}

int main(int argc, char **argv)
{
    static const char magic[] = KMR_RECORDER_MAGIC;
    static uint8_t packed[KMR_RECORDER_STEP_MAX];
    char first[sizeof(magic)] = "";
    FILE *file = argc == 2 ? fopen(argv[1], "re") : NULL;
    bool ok = true;
    uint32_t len;

    if (!file) {
        fprintf(stderr, "usage: %s FILE\n", argv[0]);
        return 2;
    }
    if (fread(first, 1, sizeof(magic) - 1, file) != sizeof(magic) - 1 ||
        strcmp(first, magic) != 0) {
        fprintf(stderr,
                "%s is not a recording of kemarid " PACKAGE_VERSION "\n",
                argv[1]);
        return 2;
    }
    while (fread(&len, sizeof(len), 1, file) == 1) {
        enum outcome outcome;

        if (len == 0 || len > sizeof(packed) ||
            fread(packed, 1, len, file) != len) {
            fprintf(stderr, "%s is truncated\n", argv[1]);
            return 2;
        }
        outcome = replay_entry(packed[0], packed + 1, len - 1);
        if (outcome == DAMAGED) {
            fprintf(stderr, "%s is damaged, or from another build\n", argv[1]);
            return 2;
        }
        ok = ok && outcome == REPLAYED;
    }
    fclose(file);
    return ok ? 0 : 1;
}
