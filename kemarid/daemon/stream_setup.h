/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_STREAM_SETUP_H
#define KMR_DAEMON_STREAM_SETUP_H

/* This module provides the port and the keys for a stream between two QEMUs. */

#include <stddef.h>

#include "common/job.h"
#include "daemon/vm.h"

/*
 * Returns an unused port of the replication range, or -errno. QEMU binds the
 * port only later, so the next search starts after it.
 */
int kmr_stream_setup_port(struct kmr_daemon *daemon, const char *host);

/*
 * Selects the TLS credentials for the stream to the standby `instance`. Sets
 * `ret_kind` to "psk", "x509", or NULL for no TLS, and `ret_dir` to the
 * directory with the keys. If a key has to be written there, a new `*key_job`
 * does that. Returns 0, -ENOKEY without a key to derive it from, -EBUSY if the
 * previous job still runs, or another -errno.
 */
int kmr_stream_setup_tls(struct kmr_vm *vm, const char *instance,
                         struct kmr_job **key_job, const char **ret_kind,
                         char *ret_dir, size_t size);

/*
 * Returns -EINPROGRESS while the job runs, or -ETIMEDOUT if it hangs. Then it
 * frees the job, and returns its result. Without a job, it returns 0.
 */
int kmr_stream_setup_finish_key(struct kmr_job **key_job);

/* Returns true if this node's streams use TLS. */
bool kmr_stream_setup_has_tls(const struct kmr_vm *vm);

/* Returns true if no stream is possible, because the cluster has no key. */
bool kmr_stream_setup_lacks_key(const struct kmr_daemon *daemon);

#endif
