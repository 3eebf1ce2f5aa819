/*
 * Output buffer for the network packets of a VM that Kemari protects
 *
 * All functions except filter_kemari_check() are called with the BQL held.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef NET_FILTER_KEMARI_H
#define NET_FILTER_KEMARI_H

/* The packet's Ethernet frame begins @offset bytes into @iov. */
typedef void FilterKemariHeldFunc(const struct iovec *iov, int iovcnt,
                                  size_t offset);

/*
 * Install a filter on the backend of each NIC.  @held is called whenever a
 * packet is buffered.  On failure no filter is left, and the error names the
 * backend.
 */
bool filter_kemari_install(FilterKemariHeldFunc *held, Error **errp);

/* Assign all later packets to @epoch. */
void filter_kemari_begin_epoch(uint64_t epoch);

/* Send the packets of all epochs up to and including @epoch. */
void filter_kemari_release(uint64_t epoch);

/*
 * Enable or disable reception on all backends.  A stopped VM would consume one
 * packet per backend; an unread packet remains for the QEMU that runs the VM
 * next.
 */
void filter_kemari_listen(bool listen);

/* Send all buffered packets and remove the filters. */
void filter_kemari_remove(void);

/*
 * Append the buffered packets to @to, so that the standby can send them after
 * a takeover.  Omits large packets beyond 1 MB/s, and stops before @to would
 * exceed @max bytes.
 */
void filter_kemari_save(GByteArray *to, size_t max);

/* Returns true if @data has the format of filter_kemari_save(). */
bool filter_kemari_check(const uint8_t *data, size_t len);

/*
 * Send packets that filter_kemari_save() has saved.  The VM must be running.
 * Some packets may be duplicates of what the old primary sent, which network
 * protocols tolerate.
 */
void filter_kemari_resend(const uint8_t *data, size_t len);

/* Returns the number of buffered packets. */
unsigned filter_kemari_held(void);

/* Returns the number of packets dropped so far because a buffer was full. */
uint64_t filter_kemari_dropped(void);

#endif
