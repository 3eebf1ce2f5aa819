/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STORAGE_NBDPROBE_H
#define KMR_STORAGE_NBDPROBE_H

/*
 * The NBD protocol, as far as a probe needs it. These functions block, within
 * the timeouts of the socket `fd`. Its server's greeting has been read.
 */

#define KMR_NBDPROBE_GREETING_BYTES 18

/* Ends the negotiation, in a way that keeps errors out of the server's log. */
void kmr_nbdprobe_abort(int fd);

/*
 * Reads the first block of `export`. Returns false if the server does not
 * answer, or reports an I/O error. A refusal, as for lack of TLS, is an answer.
 */
bool kmr_nbdprobe_read(int fd, const char *export);

#endif
