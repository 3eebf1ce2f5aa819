/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_HELPER_REPLICA_STORE_H
#define KMR_KEMARICTL_HELPER_REPLICA_STORE_H

/* `kemarictl replica`: kemarid's helper for the metadata of a replica. */

#include "kemarictl/util/command.h"

/*
 * Executes the JSON request on stdin, and prints the reply. Returns 0 if a
 * reply was printed, even one that reports a failure.
 */
int kmr_ctl_replica_store_run(const struct kmr_ctl_args *args);

#endif
