/*
 * Kemari's native benchmark: what its parts share
 *
 * tests/bench/native/emulator.py links these files into a copy of QEMU.  They
 * call nothing in migration/kemari, so they fit each revision of the engine.
 * The linker sends the calls of a function f from other files to __wrap_f.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef REPLAY_REPLAY_H
#define REPLAY_REPLAY_H

#include "./trace.h"

/* The IDs on QEMU's command line */
#define REPLAY_NETDEV "net"
#define REPLAY_DISK "vda"

/* machine.c */

typedef void ReplayReplyFunc(size_t payload_bytes);

RAMBlock *replay_ram(void);

/* Calls @func, with the BQL, for each TCP segment with data that leaves. */
void replay_watch_replies(ReplayReplyFunc *func);

void replay_add_command(const char *name,
                        void (*func)(QDict *, QObject **, Error **));

/* The pauses of all vCPUs so far.  The BQL protects this. */
typedef struct ReplayFreezes {
    int64_t count;
    int64_t ns;
} ReplayFreezes;

extern ReplayFreezes replay_freezes;

/* player.c */

/* A client has its reply.  Called with the BQL held, as is the next one. */
void replay_reply_delivered(int64_t held_ns);

/* Ends the run if all ticks have been played, and their output has left. */
void replay_check_end(void);

/* output.c */

/* Prepares a run, with the BQL held.  With @colo, COLO holds the replies. */
void replay_output_start(unsigned clients, bool colo);

/* Hands the replies and disk requests of @tick to the main loop. */
void replay_output_submit(const TraceTick *tick);

/* Called with the BQL held. */
bool replay_output_is_idle(void);

#endif
