/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_READERS_H
#define KMR_COMMON_READERS_H

/*
 * A reader is a member of a group that may run the commands that only read.
 * Its kemarictl sends the command line to a socket, and kemarid has it run as
 * root. See daemon/reader_socket.h and kemarictl/util/reading.h.
 */

#define KMR_READERS_GROUP "kemari-readers"
#define KMR_READERS_SOCKET "/run/kemari/readers.socket"
/* This exceeds the time for which kemarid keeps the request for a node task. */
#define KMR_READERS_TIMEOUT_MS 70000u

#endif
