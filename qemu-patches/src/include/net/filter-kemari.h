/*
 * Network tap of a VM that is protected by Kemari
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#ifndef NET_FILTER_KEMARI_H
#define NET_FILTER_KEMARI_H

typedef void FilterKemariHeldFunc(void);

/*
 * Put a tap on the backend of every NIC of the machine; @held is called
 * whenever a packet begins to wait.  Fails, with nothing changed, by the name
 * of the first backend that can't have one.  BQL.
 */
bool filter_kemari_install(FilterKemariHeldFunc *held, Error **errp);

/* Packets from now on belong to @epoch.  BQL. */
void filter_kemari_begin_epoch(uint64_t epoch);

/* Let the packets of @epoch and before go.  BQL. */
void filter_kemari_release(uint64_t epoch);

/*
 * Whether the backends read what comes in.  A VM that does not run would
 * swallow a packet of each.  Unread, it stays for whoever runs next.  BQL.
 */
void filter_kemari_listen(bool listen);

/* Let all packets go and remove the taps.  BQL. */
void filter_kemari_remove(void);

/*
 * Append the packets that wait to @to, for the standby that shall send them
 * should this VM go on there: as many as fit into @max bytes.  BQL.
 */
void filter_kemari_save(GByteArray *to, size_t max);

/* Whether @data is what filter_kemari_save() makes. */
bool filter_kemari_check(const uint8_t *data, size_t len);

/*
 * Send what filter_kemari_save() has saved.  A packet that the other side had
 * sent already comes twice, as it may in any network.  The VM runs.  BQL.
 */
void filter_kemari_resend(const uint8_t *data, size_t len);

/* Packets that wait now, and those that found the queue full so far. */
unsigned filter_kemari_held(void);
uint64_t filter_kemari_dropped(void);

#endif
