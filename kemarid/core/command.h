/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_COMMAND_H
#define KMR_CORE_COMMAND_H

/*
 * The commands that a VM's state machine (pair.h) has the daemon send to
 * libvirt, to the storage, and to the engine, which is the checkpointing code
 * in QEMU. The texts are for the log. A VM waits for one command at a time:
 * KMR_EFFECT_COMMAND starts it, and KMR_EVENT_DONE reports its result.
 *
 * "Output" is the guest's packets and its writes to shared disks. The engine
 * holds it until the standby has acknowledged the state that produced it.
 */

#define KMR_COMMANDS(X)                                                 \
    X(NONE, "none")                                                     \
    X(CREATE_PRIMARY, "start the domain")                               \
    X(CREATE_STANDBY, "start the standby's domain")                     \
    X(PREPARE, "prepare the standby") /* Listen for the primary. */     \
    X(SYNC, "start the synchronization")                                \
    X(ADOPT_SYNC, "adopt the synchronization")                          \
    X(CONFIRM, "confirm") /* Release output on acknowledgment. */       \
    X(RELEASE, "release") /* Release all output; stop replicating. */   \
    X(TAKEOVER, "take over")                                            \
    X(HANDOVER, "hand over")                                            \
    X(SHUTDOWN, "shut the guest down")                                  \
    X(RETRY_IO, "retry the failed I/O")                                 \
    X(REPORT_IO, "report I/O errors to the guest")                      \
    X(RESTART, "restart the guest")                                     \
    X(DUMP, "dump the guest's memory")                                  \
    X(LISTEN, "prepare the spare") /* Listen for the primary's feed. */ \
    X(FEED, "feed the spare")                                           \
    X(END_FEED, "end the feed")                                         \
    X(QUERY, "query the engine")                                        \
    X(RESERVE, "reserve the disks")                                     \
    X(PREEMPT, "preempt the disk reservation")
enum kmr_command {
#define X(name, text) KMR_COMMAND_##name,
    KMR_COMMANDS(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_command_text(enum kmr_command command);

#endif
