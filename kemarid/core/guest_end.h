/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_GUEST_END_H
#define KMR_CORE_GUEST_END_H

/*
 * The reasons for which a primary may be shut down or killed. Each path that
 * does so names a row; see kmr_step_end() and kmr_guest_shutdown_begin().
 *
 * A healthy guest ends only if a person has asked for that. So there is no row
 * for a failed or slow action of the agent, a lost quorum, a node's health, or
 * another VM's move or failure.
 */

/* X(name, word, text). The word is the verdict that the agent passes on. */
#define KMR_ENDS(X)                                                            \
    X(NONE, "none", "nobody has asked to end the guest")                       \
    /* A person's request, of which the CIB has the evidence */                \
    X(DISABLED, "disabled", "the resource is disabled")                        \
    X(DELETED, "deleted", "the resource is deleted")                           \
    X(TICKET, "ticket", "this site does not have the resource's ticket")       \
    X(NOWHERE, "nowhere", "standby mode or constraints rule out every node")   \
    X(DEPENDENCY, "dependency", "a resource that the VM requires is disabled") \
    X(RELOCATED, "relocated", "the VM was moved, and may not migrate")         \
    X(RECONFIGURED, "reconfigured", "the parameter config or disks changed")   \
    X(NODE_SHUTDOWN, "node-shutdown",                                          \
      "the node shuts down, and no other node took the guest")                 \
    X(CLUSTER_SHUTDOWN, "cluster-shutdown", "the cluster shuts down")          \
    /* A person's request that bypasses Pacemaker */                           \
    X(FORCED, "forced", "forced off by an administrator")                      \
    X(RELEASED, "released", "the guest is saved for plain libvirt")            \
    X(BY_HAND, "by-hand", "stopped by an administrator")                       \
    X(POWEROFF, "poweroff", "the guest powered off")                           \
    /* The guest cannot go on in this QEMU. */                                 \
    X(STORAGE, "storage", "Pacemaker stops the guest's storage")               \
    X(FAULT, "fault", "the guest has a fault, and its policy is to stop")      \
    X(NOT_STARTED, "not-started", "the boot or the takeover has failed")       \
    X(MEMORY_LOST, "memory-lost", "a part of the guest's memory is lost")      \
    /* The guest would run twice. */                                           \
    X(SUPERSEDED, "superseded", "another QEMU is now the primary")             \
    X(FENCED, "fenced", "this QEMU was declared dead in the cluster")

enum kmr_end {
#define X(name, word, text) KMR_END_##name,
    KMR_ENDS(X)
#undef X
        KMR_END_COUNT
};

/* These return a column of the table, as a static string. */
const char *kmr_end_word(enum kmr_end end);
const char *kmr_end_text(enum kmr_end end);

/* Returns the row with that word, or KMR_END_NONE. */
enum kmr_end kmr_end_parse(const char *word);

#endif
