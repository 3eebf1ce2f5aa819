/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Plans the moves that even out a cluster. See rebalance.h. */
#include "core/rebalance.h"

/* Leaving the primary's room outweighs any difference in the load. */
#define ROOM_GAIN (INT64_C(1) << 40)

struct choice {
    struct kmr_rebalance_move move;
    int64_t gain; /* 0 while there is no move */
    uint64_t cost_mib;
};

/* Keeps the move with the highest gain, and of those the smallest copy. */
static void offer(struct choice *best, struct choice next)
{
    if (next.gain > best->gain ||
        (next.gain == best->gain && next.cost_mib < best->cost_mib)) {
        *best = next;
    }
}

static void offer_standby(const struct kmr_rebalance *cluster, unsigned i,
                          struct choice *best)
{
    const struct kmr_rebalance_vm *vm = &cluster->vms[i];
    const struct kmr_load *primary = &cluster->loads[vm->primary];
    const struct kmr_load *from = &cluster->loads[vm->standby];

    for (unsigned node = 0; node < KMR_GROUP_MAX; node++) {
        const struct kmr_load *to = &cluster->loads[node];
        int rooms = kmr_load_shares_room(primary, from) -
                    kmr_load_shares_room(primary, to);
        struct choice next = {
            .move = { .vm = i, .from = vm->standby, .to = node },
            .gain = rooms * ROOM_GAIN + from->pairs - to->pairs - 1,
            .cost_mib = (uint64_t)vm->memory_mib + vm->disk_mib,
        };

        if ((vm->targets >> node & 1) &&
            kmr_load_lacks_mib(to, vm->memory_mib) == 0) {
            offer(best, next);
        }
    }
}

static void offer_handover(const struct kmr_rebalance *cluster, unsigned i,
                           struct choice *best)
{
    const struct kmr_rebalance_vm *vm = &cluster->vms[i];
    const unsigned *guests = cluster->guests;
    struct choice next = {
        .move = { .vm = i,
                  .handover = true,
                  .from = vm->primary,
                  .to = vm->standby },
        .gain = (int64_t)guests[vm->primary] - guests[vm->standby] - 1,
        .cost_mib = vm->memory_mib,
    };

    /* A node beyond its limit would not admit the VM's next standby. */
    if (vm->may_hand_over &&
        kmr_load_lacks_mib(&cluster->loads[vm->primary], 0) == 0) {
        offer(best, next);
    }
}

static void apply(struct kmr_rebalance *cluster, struct kmr_rebalance_move move)
{
    struct kmr_rebalance_vm *vm = &cluster->vms[move.vm];
    struct kmr_load *from = &cluster->loads[move.from];
    struct kmr_load *to = &cluster->loads[move.to];

    if (move.handover) {
        cluster->guests[move.from]--;
        cluster->guests[move.to]++;
        vm->primary = move.to;
        vm->standby = move.from;
        vm->may_hand_over = false;
        return;
    }
    from->pairs--;
    /* The nodes' checkpoint buffers may differ in size. */
    from->used_mib -=
        vm->memory_mib < from->used_mib ? vm->memory_mib : from->used_mib;
    to->pairs++;
    to->used_mib += vm->memory_mib;
    vm->standby = move.to;
    vm->targets = 0;
}

/* Returns true if either node of `vm` has no synchronization to spare. */
static bool is_busy(const struct kmr_rebalance *cluster,
                    const struct kmr_rebalance_vm *vm)
{
    const struct kmr_load *from = &cluster->loads[vm->primary];
    const struct kmr_load *to = &cluster->loads[vm->standby];

    return kmr_load_is_busy(from, &from->sending, false) ||
           kmr_load_is_busy(to, &to->receiving, false);
}

bool kmr_rebalance_next(struct kmr_rebalance *cluster,
                        struct kmr_rebalance_move *ret_move)
{
    struct choice standby = { 0 }, handover = { 0 };

    for (unsigned i = 0; i < cluster->count; i++) {
        offer_standby(cluster, i, &standby);
        offer_handover(cluster, i, &handover);
    }
    if (standby.gain == 0 && handover.gain == 0) {
        return false;
    }
    *ret_move = standby.gain != 0 ? standby.move : handover.move;
    apply(cluster, *ret_move);
    ret_move->must_wait = is_busy(cluster, &cluster->vms[ret_move->vm]);
    return true;
}
