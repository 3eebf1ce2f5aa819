/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Replays a file from `kemarictl recording`, and prints each event with the
 * effects that the core produces. Exits with 1 if a step reports a bug, and
 * with 2 if the file cannot be read.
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

int main(int argc, char **argv)
{
    static const char magic[] = KMR_RECORDER_MAGIC;
    static uint8_t packed[KMR_RECORDER_STEP_MAX];
    static struct kmr_event event;
    static struct kmr_pair pair;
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
        size_t used;

        if (len > sizeof(packed) || fread(packed, 1, len, file) != len) {
            fprintf(stderr, "%s is truncated\n", argv[1]);
            return 2;
        }
        used = kmr_recorder_unpack(packed, len, &pair, sizeof(pair));
        if (used == 0 || kmr_recorder_unpack(packed + used, len - used, &event,
                                             sizeof(event)) == 0) {
            fprintf(stderr, "%s is damaged, or from another build\n", argv[1]);
            return 2;
        }
        ok = replay_step(&pair, &event) && ok;
    }
    fclose(file);
    return ok ? 0 : 1;
}
