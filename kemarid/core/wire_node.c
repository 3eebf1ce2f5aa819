/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Encodes and decodes a node's releases of QEMU, its load and its health. */
#include "core/wire_node.h"

#include <string.h>

void kmr_wire_node_releases(struct walk *walk, struct kmr_releases *releases)
{
    walk_bool(walk, &releases->known);
    walk_u8(walk, &releases->count);
    walk->bad |= releases->count > KMR_RELEASES_MAX;
    for (unsigned i = 0; !walk->bad && i < releases->count; i++) {
        walk_u16(walk, &releases->list[i]);
    }
}

static void walk_syncs(struct walk *walk, struct kmr_syncs *syncs)
{
    walk_u32(walk, &syncs->all);
    walk_u32(walk, &syncs->slow);
    walk->bad |= syncs->slow > syncs->all;
}

void kmr_wire_node_load(struct walk *walk, struct kmr_load *load)
{
    size_t part = begin_part(walk);

    walk_text(walk, load->room, sizeof(load->room));
    walk_u32(walk, &load->memory_mib);
    walk_u32(walk, &load->max_syncs);
    walk_u32(walk, &load->rate_mib_s);
    walk_u32(walk, &load->pairs);
    walk_u64(walk, &load->used_mib);
    walk_syncs(walk, &load->sending);
    walk_syncs(walk, &load->receiving);
    walk_u64(walk, &load->spare_mib);
    walk_u32(walk, &load->sending.spares);
    walk_u32(walk, &load->receiving.spares);
    end_part(walk, part);
}

static void walk_health_log_entry(struct walk *walk,
                                  struct kmr_health_log_entry *entry)
{
    size_t part = begin_part(walk);

    walk_u64(walk, &entry->time_us);
    walk_u8(walk, &entry->verdict);
    walk_u8(walk, &entry->color);
    if (entry->verdict >= KMR_VERDICT_COUNT ||
        entry->color >= KMR_COLOR_COUNT) {
        walk->bad = true;
    }
    walk_text(walk, entry->scope, sizeof(entry->scope));
    walk_text(walk, entry->reason, sizeof(entry->reason));
    end_part(walk, part);
}

void kmr_wire_node_health(struct walk *walk, struct kmr_node_health *health)
{
    if (!walk->out) {
        memset(health, 0, sizeof(*health));
    }
    walk_u8(walk, &health->mced);
    walk_u8(walk, &health->color);
    if (health->mced >= KMR_MCED_COUNT || health->color >= KMR_COLOR_COUNT) {
        walk->bad = true;
    }
    walk_text(walk, health->reason, sizeof(health->reason));
    walk_u64(walk, &health->lost);
    walk_u64(walk, &health->reports);
    walk_u64(walk, &health->moves);
    walk_u64(walk, &health->memory_failures);
    walk_text(walk, health->sources, sizeof(health->sources));
    walk_u8(walk, &health->count);
    if (health->count > KMR_HEALTH_LOG_MAX) {
        walk->bad = true;
    }
    for (unsigned i = 0; !walk->bad && i < health->count; i++) {
        walk_health_log_entry(walk, &health->log[i]);
    }
    walk_text(walk, health->replication_address,
              sizeof(health->replication_address));
}
