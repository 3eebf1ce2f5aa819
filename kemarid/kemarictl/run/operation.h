/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_RUN_OPERATION_H
#define KMR_KEMARICTL_RUN_OPERATION_H

/*
 * The runner of all commands that change something; see
 * docs/design/operations.md. For a command's declaration (command.h), it:
 *
 * 1. calls `parse`, whose -EINVAL is a usage error;
 * 2. takes the lock, and loads the view of the VM;
 * 3. refuses an unfinished operation that the command neither finishes nor
 *    tolerates, and then an unmet need;
 * 4. calls `check`, which only fills in the plan (guard/plan.h);
 * 5. locks all else that the plan touches, has the guard judge it, and prints
 *    the preview. A dry run ends here, and so does one that lacks a consent;
 * 6. records the operation if it `leaves` something, and calls `run`, or
 *    `resume` if the command has that phase and finishes earlier work;
 *    after a failure that `wants_undo`, it calls `undo`;
 * 7. deletes the record and the reserved space (undo_space.h), runs the cleanup
 *    list (cleanup.h), unlocks, and waits for the protection if asked to;
 * 8. fails a command that `moves_guests` if its VM has stopped meanwhile, or
 *    any VM if the command names none.
 *
 * In step 6, each function that ends or moves a guest, writes the CIB or
 * destroys data fails unless the plan has that effect (util/effect.h). Before
 * the first such step, and before each later stop, move or loss, the guard
 * judges the present cluster again. The command need not ask for that.
 *
 * From step 2 until it unlocks, a lost terminal has no effect. Any other signal
 * is like a crash, so each step of `run` must be repeatable.
 */

#include "kemarictl/doctor/precondition.h"
#include "kemarictl/guard/plan.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/vm.h"

struct kmr_ctl_operation {
    const struct kmr_ctl_args *args;
    void *state; /* the command's own data */
    bool dry_run;
    bool resuming; /* The command finishes or undoes `vm.unfinished`. */

    /* `parse` may change the VM's name and the lock. */
    struct kmr_ctl_vm vm;
    enum kmr_ctl_locking locking;

    /* `check` may set these. */
    struct kmr_ctl_plan plan;
    /*
     * The preconditions to require. A BOOT or a RESTART implies its own. If
     * `check` sets this and then fails, an unmet one replaces its error.
     */
    enum kmr_ctl_occasion occasion;
    bool shared; /* For those, the disks are shared, whatever is defined. */
    /* With this verb, "VERB VM now?" on a terminal can give any consent. */
    const char *question;
    void (*idle)(void *op); /* is called each second during that; optional */
    bool needs_node; /* The guest can run only on this node (drained.h). */
    /*
     * `run` begins with long work, which must not delay other definitions. The
     * gate resets this at the first step that is a DEFINE.
     */
    bool defines_late;
    struct kmr_ctl_unfinished record; /* `finish` is this command line. */

    /* `run` may set these. */
    bool await_protection; /* after a success */
    bool unfinished;       /* The failure keeps the record, as a marker does. */
    bool wants_undo;       /* The failure is followed by the phase `undo`. */
    bool halt;             /* With --all, no further VM is put at risk. */

    struct kmr_ctl_lock *lock;         /* private */
    struct kmr_ctl_approval *approval; /* private */
    json_t *guests;                    /* private, for step 8 */
};

/*
 * Runs the command for `vm`, which may be NULL. Returns the exit status. The
 * optional `ret_halt` says that no further VM should be put at risk.
 */
int kmr_ctl_operation_run(const struct kmr_ctl_args *args, const char *vm,
                          bool *ret_halt);

/*
 * Takes further effects through step 5, and adds them to the plan. This is for
 * what `run` can decide only on the way, such as the next move of a rebalance.
 */
kmr_err kmr_ctl_operation_amend(struct kmr_ctl_operation *op,
                                const struct kmr_ctl_plan *more);

/*
 * Does steps 2 and 3 for an operation that needs the VM's lock only at times.
 */
kmr_err kmr_ctl_operation_lock(struct kmr_ctl_operation *op);

/* Releases any lock. */
void kmr_ctl_operation_unlock(struct kmr_ctl_operation *op);

/*
 * Ends `run` with kmr_ctl_vm_start(). The record is deleted before the wait, so
 * that nobody is told to repeat the operation on the new guest.
 */
kmr_err kmr_ctl_operation_boot(struct kmr_ctl_operation *op);

/* Makes step 8 consider only what happens to the guests from now on. */
kmr_err kmr_ctl_operation_watch_guests(struct kmr_ctl_operation *op);

/* Returns the error that refuses `op` because of `vm.unfinished`. */
kmr_err kmr_ctl_operation_refuse(const struct kmr_ctl_operation *op);

#endif
