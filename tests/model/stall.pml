/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A Promela model of the choice between two live sides (core/side_health.h).
 * pair.pml shows that any claim is safe. This model shows that the rules choose
 * the side on which the guest can run.
 *
 * Each side's storage hangs and recovers at any time, or with COMMON only
 * together with the other's. A node learns of a hang late, but a probe passes
 * only while there is none. The timers of the code appear as the order that they
 * stand for. Most #ifdefs select a broken variant; README.md lists them.
 */
#define P 0
#define S 1
#define CHANGES 4

bool hung[2];
bool sick[2]; /* what the standby's node has learned of each side */
byte changes;

/* The reasons to leave a live primary */
#define NONE 0
#define HANDOVER 1
#define REQUEST 2 /* a takeover on request, or after a broken stream */
#define STALL 3
byte reason;
bool asked; /* An operator has had the one request of this run. */
bool passed; /* A probe has passed. */
bool confirmed; /* The primary was still stalled after that. */
bool draining; /* The handover waits for the primary's disk. */
bool moved, dropped;
bool worked; /* ghost: The standby's storage has worked since the reason arose. */

#ifdef LAST_VERDICT /* The absence of a known fault is enough. */
#define FIT (!sick[S])
#else
#define FIT (!sick[S] && passed)
#endif
#ifdef OLD_PROBE /* A probe for an earlier reason still counts. */
#define BEGIN(r) reason = (r); confirmed = false; worked = !hung[S]
#else
#define BEGIN(r)                                                               \
    reason = (r); confirmed = false; worked = !hung[S]; passed = false
#endif
#ifdef NO_CONFIRM
#define STILL_STALLED true
#else
#define STILL_STALLED confirmed
#endif
#ifdef ANY_TIMEOUT /* A handover times out, whichever side delays it. */
#define DELAYED_BY_STANDBY (hung[P] || hung[S])
#else
#define DELAYED_BY_STANDBY (!hung[P] && hung[S])
#endif
#ifdef ONLY_REPORT /* A stall only shows in the status. */
#define GIVES_WAY false
#else
#define GIVES_WAY sick[P]
#endif
/* HEALTHY TARGET: the guest goes only to storage that has just worked. */
#define MOVE assert(worked); moved = true
#define LEARN(i) :: d_step { sick[i] != hung[i] -> sick[i] = hung[i] }
#define FLIP(i) hung[i] = !hung[i]; worked = worked || !hung[S]

active proctype all()
{
    do
    :: moved || dropped -> break
    :: else ->
        if
#ifdef COMMON
        :: d_step { changes < CHANGES -> changes++; FLIP(P); FLIP(S) }
#else
        :: d_step { changes < CHANGES -> changes++; FLIP(P) }
        :: d_step { changes < CHANGES -> changes++; FLIP(S) }
#endif
        :: d_step { changes < CHANGES -> changes = CHANGES }
        LEARN(P)
        LEARN(S)
        :: d_step { reason == NONE && !asked -> asked = true; BEGIN(HANDOVER) }
        :: d_step { reason == NONE && !asked -> asked = true; BEGIN(REQUEST) }
        :: d_step { reason == NONE && GIVES_WAY && !sick[S] -> BEGIN(STALL) }
        :: d_step { reason != NONE && !passed && !hung[S] -> passed = true }
        :: d_step { /* The reason lapses. */
            reason != NONE && (sick[S] || (reason == STALL && !sick[P])) ->
            reason = NONE
        }
        :: d_step { reason == REQUEST && FIT -> MOVE }
        :: d_step {
            reason == HANDOVER && FIT ->
            assert(worked); draining = true; reason = NONE
        }
        :: d_step { draining && !hung[P] && !hung[S] -> moved = true }
        :: d_step { /* NO SACRIFICE: a timeout spares the healthy side. */
            draining && DELAYED_BY_STANDBY ->
            assert(hung[S] && !hung[P]); dropped = true
        }
        :: d_step { /* The next sample follows the probe at once. */
            reason == STALL && passed && !confirmed && hung[P] && !hung[S] ->
            confirmed = true
        }
        :: d_step {
            reason == STALL && FIT && sick[P] && STILL_STALLED ->
#ifdef COMMON
            assert(false); /* COMMON HANG: it causes no takeover. */
#endif
            MOVE
        }
        :: else -> /* GIVES WAY: no guest stays hung beside a healthy side. */
            assert(!hung[P] || hung[S]); break
        fi
    od
}
