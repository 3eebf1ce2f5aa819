/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_READER_SOCKET_H
#define KMR_DAEMON_READER_SOCKET_H

/*
 * Serves the readers (common/readers.h). They are not admitted to libqb's IPC,
 * where a client can use up the connections that Pacemaker's actions need, and
 * can crash the server by truncating their shared memory.
 *
 * kemarid never reads from a reader. It passes each connection to a child,
 * `kemarictl serve-reader`, and limits the number, the rate and the lifetime of
 * those children. Further readers wait in the kernel's backlog.
 */

/* Begins to listen, if the group exists. A failure is only logged. */
void kmr_reader_socket_start(void);

/* Stops listening, and kills the children. */
void kmr_reader_socket_stop(void);

/* Returns true if the process `pid` works for a reader. */
bool kmr_reader_socket_serves(int pid);

#endif
