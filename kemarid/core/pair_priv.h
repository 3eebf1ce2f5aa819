/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_PAIR_PRIV_H
#define KMR_CORE_PAIR_PRIV_H

/* What the files of the pair's state machine share. */

#include "core/pair.h"

/* One step under way. */
struct kmr_step {
    struct kmr_pair *pair;
    const struct kmr_event *event;
    struct kmr_effects *effects;
};

struct kmr_effect *kmr_step_effect(struct kmr_step *step,
                                   enum kmr_effect_type type);
void kmr_step_transition(struct kmr_step *step, enum kmr_phase to,
                         const char *reason);
void kmr_step_set_reason(struct kmr_pair *pair, enum kmr_reason_code code,
                         const char *reason);
void kmr_step_set_failure(struct kmr_pair *pair, enum kmr_reason_code code,
                          const char *reason);
void kmr_step_tag_transition(struct kmr_step *step, enum kmr_reason_code code);
void kmr_step_log(struct kmr_step *step, const char *reason);
/* Deadline of the phase, from now; 0: none. */
void kmr_step_set_timeout(struct kmr_step *step, uint32_t ms);
/* A first copy begins. */
void kmr_step_begin_sync(struct kmr_step *step);
bool kmr_step_expired(const struct kmr_step *step);
/*
 * R7: a generation above that of every earlier order to this QEMU, also from an
 * earlier kemarid. It comes from the node's monotonic clock, in us: no QEMU
 * outlives that clock.
 */
uint64_t kmr_step_next_generation(const struct kmr_step *step);
void kmr_step_command(struct kmr_step *step, enum kmr_command order,
                      uint64_t generation);
/* Kill our QEMU; KILLING until it is reaped. */
void kmr_step_kill(struct kmr_step *step, const char *reason);
struct kmr_peer *kmr_step_peer(struct kmr_step *step, const char *node);

/* ---- claim.c ---- */
/* The gate for `claim`, a majority included. */
enum kmr_blocker kmr_claim_blocker(const struct kmr_pair *pair,
                                   enum kmr_claim claim);
/* Why `claim` has to wait becomes the reason; noted when that changes. */
void kmr_claim_report_blocker(struct kmr_step *step, enum kmr_claim claim,
                              enum kmr_blocker gate);
/* Claims, or changes the claim that is under way. */
void kmr_claim_propose(struct kmr_step *step, enum kmr_claim claim);
bool kmr_claim_voters_wanted(const struct kmr_pair *pair);
void kmr_claim_apply_output(struct kmr_step *step,
                            const struct kmr_consensus_out *out);
void kmr_claim_on_message(struct kmr_step *step); /* PAXOS, RECORD */
void kmr_claim_tick(struct kmr_step *step);
void kmr_claim_probe(struct kmr_step *step);
bool kmr_claim_may_force(struct kmr_step *step); /* If not, it notes why. */
void kmr_claim_force(struct kmr_step *step,
                     const struct kmr_data_version *data);

/* ---- advice.c ---- */
/* "waits to CLAIM: WHY; what now"; `ret_text`: KMR_REASON_MAX. */
void kmr_wait_reason_format(const struct kmr_pair *pair, enum kmr_claim claim,
                            enum kmr_blocker gate, char *ret_text);
/* The owner's reason, where there is no node that could have its standby. */
void kmr_wait_reason_no_standby(struct kmr_pair *pair);

/* ---- fact.c ---- */
void kmr_liveness_on_fenced(struct kmr_step *step);
void kmr_liveness_on_peer(struct kmr_step *step);
void kmr_liveness_on_health(struct kmr_step *step);
void kmr_liveness_on_dead(struct kmr_step *step);
void kmr_liveness_on_frozen(struct kmr_step *step);
/* Announces the death of recorded instances that are gone from this node, or
 * whose node was fenced. */
void kmr_liveness_announce_deaths(struct kmr_step *step);

/* ---- place.c: where the standby should be ---- */
/* Could it take a standby now? */
bool kmr_placement_is_available(const struct kmr_peer *peer, uint64_t now_ms);
/* The best node that could take one, by health, or NULL; one that is not better
 * than `than` (a rank) counts for nothing. */
const struct kmr_peer *kmr_placement_best(const struct kmr_pair *pair,
                                          uint64_t now_ms, unsigned than);
/* A node that is only a standby and is about to fail loses that role where
 * there is a better one. True: its standby is being replaced. */
bool kmr_placement_replace_standby(struct kmr_step *step);

/* ---- disks.c: own disks ---- */
/* Could kmr_disks_boot_blocker() have named this gate? */
bool kmr_disks_is_blocker(const struct kmr_pair *pair, enum kmr_blocker gate);
/* Why the disks keep a VM down that runs nowhere; else OK. */
enum kmr_blocker kmr_disks_boot_blocker(const struct kmr_pair *pair);
void kmr_disks_reconcile(struct kmr_pair *pair); /* in each step */
void kmr_disks_stream_broke(struct kmr_step *step, const char *reason);
/* True: invite nobody yet. Else the last peer may take the place of `best`. */
bool kmr_disks_wait_for_last_peer(struct kmr_step *step,
                                  const struct kmr_peer **best);
/* For a recorded standby. It asks the engine until it knows. */
bool kmr_disks_owner_unreachable(struct kmr_step *step);
/* From the end of the stream to the standby's claim. */
uint32_t kmr_disks_takeover_ms(const struct kmr_pair *pair);

/* ---- replica_boot.c ---- */
/* Is the QEMU `instance` the owner or the standby of `record`? */
bool kmr_replica_is_named(const struct kmr_record *record, uint64_t instance);
/* The replica is current, and its metadata has yet to get the last epoch. */
bool kmr_replica_lags(const struct kmr_pair *pair);
/* R8: may this node's replica boot, as far as the last inspection goes? */
enum kmr_blocker kmr_replica_may_boot(const struct kmr_pair *pair);
/* Returns the instance that had the second current replica, or NULL. */
const struct kmr_inst *kmr_replica_other(const struct kmr_pair *pair);
/* Fills in `disks.boot`, when a claim to boot gets its instance. */
void kmr_replica_plan_boot(struct kmr_pair *pair);
/* Adds what the record `next` of `claim` says about the replicas. */
void kmr_replica_fill_record(const struct kmr_pair *pair, enum kmr_claim claim,
                             struct kmr_record *next);

/* ---- replica_step.c ---- */
void kmr_replica_on_event(struct kmr_step *step); /* From FORCE to IN_SYNC. */
/* The node gets no promotion score until its images are inspected again. */
void kmr_replica_forget(struct kmr_pair *pair);
void kmr_replica_reconcile(struct kmr_step *step);

/* ---- reserve.c: reserved disks ---- */
/* For a new owner. True: it has the reservation, and may resume. */
bool kmr_reservation_acquire(struct kmr_step *step, bool earlier_may_write);
void kmr_reservation_on_done(struct kmr_step *step);

/* ---- promote.c: a promote has to end, also on the wrong node ---- */
void kmr_promote_begin(struct kmr_step *step); /* PROMOTE */
void kmr_promote_reconcile(struct kmr_step *step);

/* ---- alone.c: the VM without `promotable` ---- */
void kmr_nonpromotable_start(struct kmr_step *step);        /* START */
void kmr_nonpromotable_migrate_to(struct kmr_step *step);   /* MIGRATE */
void kmr_nonpromotable_migrate_from(struct kmr_step *step); /* ARRIVE */
/* Forgets the migration, and says why; nothing where there is none. */
void kmr_owner_migration_failed(struct kmr_step *step, const char *reason);
void kmr_nonpromotable_check_start(struct kmr_step *step,
                                   enum kmr_blocker gate);
void kmr_nonpromotable_invite_target(struct kmr_step *step);
/* A standby that no migration wants. True: it was, or is being, dropped. */
bool kmr_nonpromotable_reconcile_standby(struct kmr_step *step);

/* ---- owner_network.c: planned moves and the guest's network ---- */
void kmr_owner_network_update(struct kmr_step *step); /* NETWORK */
/* Is a handover refused or deferred now? */
bool kmr_owner_network_blocks_handover(const struct kmr_pair *pair);
/* Call it before a guest is shut down for want of a handover. True: the guest
 * is handed over instead, to a standby without its network. */
bool kmr_owner_network_override(struct kmr_step *step);

/* ---- closing.c: a guest that is to end ---- */
/* Shuts the guest down by its power button, within the event's `limit_ms`. */
void kmr_guest_shutdown_begin(struct kmr_step *step, const char *reason);
/* True: that is all that the owner does for now. */
bool kmr_guest_shutdown_reconcile(struct kmr_step *step);

/* ---- trouble.c: a guest that stopped without being asked to ---- */
void kmr_guest_fault_reset(struct kmr_pair *pair);
void kmr_guest_fault_adopted(struct kmr_step *step);
void kmr_guest_fault_on_run_state(struct kmr_step *step); /* GUEST */
void kmr_guest_fault_on_done(struct kmr_step *step);
void kmr_guest_fault_reconcile(struct kmr_step *step);
uint64_t kmr_guest_fault_deadline(const struct kmr_pair *pair);

/* Facts have changed: is there anything to do? */
void kmr_owner_reconcile(struct kmr_step *step);
void kmr_standby_reconcile(struct kmr_step *step);

/* Events about our QEMU, by side. */
void kmr_owner_on_engine(struct kmr_step *step);
bool kmr_owner_only_prepared(const struct kmr_event *event);
void kmr_standby_on_engine(struct kmr_step *step);
void kmr_owner_on_done(struct kmr_step *step);
void kmr_standby_on_done(struct kmr_step *step);
void kmr_owner_on_invite_reply(struct kmr_step *step); /* READY, REFUSED */
void kmr_owner_invite(struct kmr_step *step, const struct kmr_peer *peer);
void kmr_owner_forget_candidate(struct kmr_pair *pair);
void kmr_owner_lost_candidate(struct kmr_step *step, const char *reason);
/* Tells the standby to go. Later calls repeat that every KMR_DROP_MS. When the
 * standby is lost, the owner claims solo (R4). */
void kmr_owner_drop_standby(struct kmr_step *step, const char *reason);
/* Nothing is heard of the standby's node. */
bool kmr_owner_standby_unreachable(const struct kmr_pair *pair);
void kmr_owner_hand_over(struct kmr_step *step, const char *reason);
void kmr_owner_stop_vm(struct kmr_step *step, const char *reason);
void kmr_owner_boot_failed(struct kmr_step *step, const char *reason);
/* Tells the owner why, and kills our QEMU. */
void kmr_standby_abort(struct kmr_step *step, const char *reason);
void kmr_standby_on_invite(struct kmr_step *step);
void kmr_adopt_on_engine(struct kmr_step *step);

#endif
