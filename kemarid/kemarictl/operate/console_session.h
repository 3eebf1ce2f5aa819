/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_OPERATE_CONSOLE_SESSION_H
#define KMR_KEMARICTL_OPERATE_CONSOLE_SESSION_H

/*
 * One run of `virsh console`, on a pseudoterminal of its own. So virsh and its
 * ssh can be killed together, and cannot leave the user's terminal changed.
 * ssh can still ask for a password. Both end if kemarictl is killed.
 */

#include <sys/types.h>

#include "kemarictl/util/error.h"

struct kmr_ctl_console_session {
    pid_t pid; /* 0 unless the session is open */
    int pty;   /* the master, which does not block */
    int log;   /* private: a memfd with virsh's stderr */
};

/*
 * Opens a session to `domain`, a UUID or a name that needs no quotes. With
 * `force`, it ends another user's. Follows error.h.
 */
kmr_err kmr_ctl_console_session_open(struct kmr_ctl_console_session *session,
                                     const char *uri, const char *domain,
                                     bool force);

/*
 * Returns true once virsh has made its terminal raw, and so passes its input
 * on. It discards any earlier input.
 */
bool kmr_ctl_console_session_is_ready(
    const struct kmr_ctl_console_session *session);

/*
 * Ends an open session without waiting for its host. Returns true if virsh had
 * reached libvirt. Gets virsh's messages to g_free().
 */
bool kmr_ctl_console_session_close(struct kmr_ctl_console_session *session,
                                   char **ret_messages);

#endif
