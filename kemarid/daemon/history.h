/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_HISTORY_H
#define KMR_DAEMON_HISTORY_H

/*
 * The history has the events of all nodes, for `kemarictl events` and the
 * notifications. A new event goes to the event log in memory, and to the other
 * nodes. A thread then saves it (state/history_store.h), so a full or hung disk
 * delays nothing else. The nodes compare their files when one joins, and once a
 * minute, and send what another one lacks.
 *
 * The messages are replies to a task that nobody has requested. Each has a
 * word in its first line.
 */

#include <glib.h>

#include "core/wire.h"
#include "daemon/context.h"
#include "state/eventlog.h"

#define KMR_HISTORY_DIR KMR_STATE_DIR "/history"
#define KMR_HISTORY_TASK_ID "6b656d61-7269-4000-8000-686973746f72"

/* `changed` is called when a lasting event has arrived. */
void kmr_history_start(struct kmr_daemon *daemon,
                       void (*changed)(struct kmr_daemon *daemon));

/* Saves the last events, but waits only briefly for the disk. */
void kmr_history_stop(struct kmr_daemon *daemon);

/* Adds an event of this node (state/history_line.h) on all nodes. */
void kmr_history_add(struct kmr_daemon *daemon, const char *vm,
                     const char *from, const char *to, const char *object,
                     const char *reason);

/* Fills the texts of an entry in. One that is too long is cut. */
void kmr_history_fill(struct kmr_transition *entry, const char *vm,
                      const char *from, const char *to, const char *object,
                      const char *reason);

/* Adds an entry that has further members. It sets the node and the times. */
void kmr_history_add_entry(struct kmr_daemon *daemon,
                           struct kmr_transition *entry);

/*
 * A node's will has the lines that enter the history if its host fails. The
 * other nodes add them when they lose it, and the node itself after its boot.
 * They count once, because the lines are the same. This takes `lines`.
 */
void kmr_history_set_will(struct kmr_daemon *daemon, char *lines);

/* Adds the will of a member whose host has left the cluster. */
void kmr_history_execute_will(struct kmr_daemon *daemon,
                              const struct kmr_member *member);

/* Sends `word` and `len` bytes of `body` to all nodes, including this one. */
void kmr_history_send(struct kmr_daemon *daemon, const char *word,
                      const char *body, size_t len);

/* Handles a message with KMR_HISTORY_TASK_ID. */
void kmr_history_on_message(struct kmr_daemon *daemon,
                            const struct kmr_member *node,
                            const struct kmr_msg *msg);

/* Starts a comparison, because the members of the group have changed. */
void kmr_history_on_members(struct kmr_daemon *daemon);

/* Returns false while this node may be about to get earlier events. */
bool kmr_history_is_settled(const struct kmr_daemon *daemon);

/*
 * Returns a new array of struct kmr_transition. It has the events that the disk
 * may lack, or with `all` the whole event log.
 */
GArray *kmr_history_copy_recent(const struct kmr_daemon *daemon, bool all);

/* Appends the lines of such an array. Any thread may call this. */
void kmr_history_format(GString *text, const GArray *entries);

#endif
