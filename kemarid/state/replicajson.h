/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_STATE_REPLICAJSON_H
#define KMR_STATE_REPLICAJSON_H

/*
 * The structures of core/replica.h as JSON: in the file VM.replica, and between
 * kemarid and `kemarictl replica`. A number of 64 bits is a hexadecimal string,
 * because jansson's integers are signed. A member that is missing reads as 0.
 *
 * A replica is one node's copy of a VM's disks. Its "history" of timelines and
 * epochs identifies the version of the data, like DRBD's generation
 * identifiers. "replaces" lists the replicas that `kemarictl force-boot`
 * allowed it to overwrite.
 */

#include <jansson.h>

#include "core/replica.h"

/* These write and read a 64-bit member as a hexadecimal string. */
void kmr_json_set_u64(json_t *object, const char *key, uint64_t value);
uint64_t kmr_json_u64(const json_t *object, const char *key);

/* Returns a string member, or "" if it is missing or of another type. */
const char *kmr_json_string(const json_t *object, const char *key);

/* These serialize a structure. The caller owns the returned reference. */
json_t *kmr_metadata_to_json(const struct kmr_metadata *meta);
json_t *kmr_replica_to_json(const struct kmr_replica *replica);

/* These deserialize a structure. A NULL `json` gives all zeroes. */
struct kmr_metadata kmr_metadata_from_json(const json_t *json);
struct kmr_replica kmr_replica_from_json(const json_t *json);

#endif
