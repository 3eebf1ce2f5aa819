/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of one post-copy migration (R10 in docs/design/ownership.md,
 * and kemarid/core/postcopy.c). The record already names the target as the
 * standby. The link can be cut at any time, so no page has to arrive. Pacemaker
 * may skip migrate_from. A query times out only if the target lacks a page.
 *
 * SINGLE: at most one guest runs, and the target resumes the source's last
 *         state.
 * KEPT:   kemarid kills no QEMU that the guest could still live on.
 * BOOTS:  when nothing can happen any more, one guest runs with all its pages,
 *         and no other QEMU is left.
 */

/* The record is paired, or names one of three QEMUs as its only owner. */
mtype = { PAIRED, SOURCE, TARGET, FRESH };
mtype record = PAIRED;

bool source = true, target = true; /* The process is alive. */
bool source_runs = true, target_runs, fresh_runs;
bool switched; /* The source has stopped, and sent its device state. */
bool diverged; /* It has run again since then. */
bool loaded;   /* The target has the device state. */
bool holding;  /* The source's node tries to take the guest back. */
bool claimed;  /* The target's node has proposed a takeover. */

/* These follow the last page, which a broken connection can lose. */
bool sent, arrived;
bool reported; /* The target's kemarid knows that it has arrived. */
bool silent;   /* The target's main loop waits for a page. */

/* ---- each clause, and the -D that leaves it out ---- */
#ifdef RESUME_ON_ERROR
#define MAY_RESUME true
#else
#define MAY_RESUME (record == SOURCE)
#endif
#ifdef AUTOSTART
#define MAY_START true
#else
#define MAY_START (record == TARGET)
#endif
#if defined(KILL_SUPERSEDED)
#define SERVED true
#elif defined(KILL_HOLDING)
#define SERVED (reported || !target || holding)
#elif defined(KILL_WHEN_SENT)
#define SERVED (sent || !target)
#elif defined(SERVE_THE_DEAD)
#define SERVED reported
#else
#define SERVED (reported || !target)
#endif
#if defined(NO_QUERY)
#define STARVED (!source && !reported)
#elif defined(WAIT_FOREVER)
#define STARVED false
#else
#define STARVED (!source && !sent && !arrived)
#endif
#ifdef NO_MONITOR
#define MONITOR_FAILS false
#else
#define MONITOR_FAILS silent
#endif

#define SINGLE assert(source_runs + target_runs + fresh_runs == 1)

active proctype cluster()
{
    do
    /* The engines */
    :: d_step {
        source && record == PAIRED && !switched ->
        source_runs = false; switched = true
    }
    :: d_step { target && switched && !loaded -> loaded = true }
    :: d_step { source && target && loaded && !sent -> sent = true }
    :: d_step { sent && !arrived -> sent = false }
    :: d_step { target_runs && !arrived && !silent -> silent = true }
    :: d_step { target && sent && !arrived -> arrived = true; silent = false }
    :: d_step { target && arrived && !reported -> reported = true }

    /* The claims. One that was proposed can be decided at any later time. */
    :: d_step { source && record == PAIRED && !holding -> holding = true }
    :: d_step { target && loaded && !claimed -> claimed = true }
    :: d_step { record == PAIRED && holding -> record = SOURCE }
    :: d_step { record == PAIRED && claimed -> record = TARGET }
    :: d_step {
        !source && (!target || record == SOURCE) && record != FRESH ->
        record = FRESH; fresh_runs = true; SINGLE
    }

    /* The commands */
    :: d_step {
        source && !source_runs && MAY_RESUME ->
        source_runs = true; diverged = true; SINGLE
    }
    :: d_step {
        target && loaded && !target_runs && MAY_START ->
        target_runs = true; SINGLE; assert(!diverged)
    }

    /* The kills. Only a target that answers is killed by kemarid itself. */
    :: d_step {
        source && record == TARGET && SERVED ->
        assert(arrived || !target); /* KEPT */
        source = false; source_runs = false
    }
    :: d_step {
        target && record == TARGET && STARVED && (!silent || MONITOR_FAILS) ->
        assert(!arrived); /* KEPT */
        target = false; target_runs = false
    }
    :: d_step {
        target && (record == SOURCE || record == FRESH ||
                   (record == PAIRED && !source && !reported)) ->
        target = false; target_runs = false
    }

    /* One crash. A second would hide a QEMU that waits forever. */
    :: d_step { source && target -> source = false; source_runs = false }
    :: d_step { source && target -> target = false; target_runs = false }

    :: timeout -> /* BOOTS */
        assert(source_runs || (target_runs && arrived) || fresh_runs);
        assert(source + target + fresh_runs == 1);
        break
    od
}
