/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Encodes and decodes the status of a spare, and the messages about one. */
#include "core/wire_spare.h"

void kmr_wire_spare_status(struct walk *walk, struct kmr_spare_status *spare)
{
    size_t part = begin_part(walk);
    bool reserved = false;

    walk_bool(walk, &reserved);
    walk->bad |= reserved;
    walk_bool(walk, &spare->is_local);
    walk_uuid(walk, spare->source, true);
    walk_text(walk, spare->address, sizeof(spare->address));
    walk_u8(walk, &spare->choice.stage);
    walk_uuid(walk, spare->choice.id, spare->choice.stage == KMR_SPARE_NONE);
    walk_name(walk, spare->choice.node, sizeof(spare->choice.node), true);
    walk_bool(walk, &spare->permanent);
    walk_bool(walk, &spare->connected);
    walk_u8(walk, &spare->percent);
    walk_u8(walk, &spare->obstacle);
    walk_u32(walk, &spare->failures);
    walk_u64(walk, &spare->lag_ms);
    walk_u64(walk, &spare->gap_ms);
    walk_text(walk, spare->reason, sizeof(spare->reason));
    walk->bad |= spare->choice.stage >= KMR_SPARE_STAGE_COUNT ||
                 spare->obstacle >= KMR_OBSTACLE_COUNT;
    end_part(walk, part);
}

void kmr_wire_spare_move(struct walk *walk, struct kmr_move_request *move)
{
    walk_name(walk, move->to, sizeof(move->to), true);
    walk_name(walk, move->from, sizeof(move->from), false);
    walk_uuid(walk, move->id, true);
    walk_bool(walk, &move->cancel);
}

void kmr_wire_spare_order(struct walk *walk, struct kmr_msg *msg)
{
    walk_uuid(walk, msg->id, false);
    walk_uuid(walk, msg->peer, false);
    walk_u64(walk, &msg->generation);
    walk_text(walk, msg->reason, sizeof(msg->reason));
}
