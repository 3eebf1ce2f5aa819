/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file applies the port range and the TLS settings of [replication]. */
#include "daemon/stream_setup.h"

#include <errno.h>
#include <string.h>

#include <qb/qblog.h>

#include "cluster/cpg.h"
#include "core/text.h"
#include "hypervisor/stream_address.h"
#include "hypervisor/streamkey.h"

int kmr_stream_setup_port(struct kmr_daemon *daemon, const char *host)
{
    const struct kmr_config *config = &daemon->config;
    unsigned count = config->port_last - config->port_first + 1;

    for (unsigned i = 0; i < count; i++) {
        unsigned port =
            config->port_first + (daemon->last_port_offset + 1 + i) % count;
        int err = kmr_stream_address_probe(host, (uint16_t)port);

        if (err == 0) {
            daemon->last_port_offset = port - config->port_first;
            return (int)port;
        }
        if (err != -EADDRINUSE) {
            return err;
        }
    }
    return -EADDRINUSE;
}

int kmr_stream_setup_tls(struct kmr_vm *vm, const char *instance,
                         const char **ret_kind, char *ret_dir, size_t size)
{
    const struct kmr_config *config = &vm->daemon->config;
    uint8_t key[KMR_STREAMKEY_BYTES];
    int err;

    *ret_kind = NULL;
    if (config->tls == KMR_TLS_NO) {
        return 0;
    }
    if (config->tls != KMR_TLS_AUTO) {
        *ret_kind = kmr_tls_text(config->tls);
        kmr_text_set(ret_dir, size, config->tls_dir);
        return 0;
    }
    if (!kmr_cpg_stream_key(vm->daemon->cpg, instance, key)) {
        return 0; /* Corosync has no key, which was logged earlier. */
    }
    *ret_kind = kmr_tls_text(KMR_TLS_PSK);
    err = kmr_streamkey_write(NULL, vm->pair.vm, key, ret_dir, size);
    explicit_bzero(key, sizeof(key));
    if (err) {
        qb_log(LOG_ERR,
               "pair %s: cannot write the TLS key to libvirt's domain "
               "directory: %s; to replicate unencrypted, set "
               "[replication] tls = no",
               vm->pair.vm, strerror(-err));
    }
    return err;
}

bool kmr_stream_setup_has_tls(const struct kmr_vm *vm)
{
    uint8_t key[KMR_STREAMKEY_BYTES];
    bool has_key = kmr_cpg_stream_key(vm->daemon->cpg, vm->pair.instance, key);

    explicit_bzero(key, sizeof(key));
    return vm->daemon->config.tls == KMR_TLS_AUTO
               ? has_key
               : vm->daemon->config.tls != KMR_TLS_NO;
}
