/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This file applies the port range and the TLS settings of [replication]. */
#include "daemon/stream_setup.h"

#include <errno.h>
#include <string.h>

#include <glib.h>

#include "cluster/cpg.h"
#include "cluster/hmac.h"
#include "core/text.h"
#include "daemon/probe_ports.h"
#include "hypervisor/stream_address.h"
#include "hypervisor/streamkey.h"

#define KEY_TIMEOUT_MS 5000u

struct key_file {
    uint8_t key[KMR_STREAMKEY_BYTES];
    char directory[KMR_CONFIG_TEXT_MAX];
    int err;
};

static int next_free_port(struct kmr_daemon *daemon, const char *host)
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

int kmr_stream_setup_port(struct kmr_daemon *daemon, const char *host)
{
    int port = next_free_port(daemon, host);

    return port == -EADDRINUSE && kmr_probe_ports_yield(daemon)
               ? next_free_port(daemon, host)
               : port;
}

static void write_key(void *data)
{
    struct key_file *file = data;

    file->err = kmr_streamkey_write(file->directory, file->key);
    explicit_bzero(file->key, sizeof(file->key));
}

int kmr_stream_setup_finish_key(struct kmr_job **key_job)
{
    const struct key_file *file;
    int err;

    if (!*key_job) {
        return 0;
    }
    file = kmr_job_data(*key_job);
    if (!file) {
        return kmr_job_running_ms(*key_job) < KEY_TIMEOUT_MS ? -EINPROGRESS
                                                             : -ETIMEDOUT;
    }
    err = file->err;
    g_clear_pointer(key_job, kmr_job_free);
    return err;
}

int kmr_stream_setup_tls(struct kmr_vm *vm, const char *instance,
                         struct kmr_job **key_job, const char **ret_kind,
                         char *ret_dir, size_t size)
{
    const struct kmr_config *config = &vm->daemon->config;
    static const struct kmr_job_ops ops = { .run = write_key };
    struct key_file *file;
    int err;

    *ret_kind = NULL;
    if (kmr_stream_setup_lacks_key(vm->daemon)) {
        return -ENOKEY;
    }
    if (!kmr_stream_setup_has_tls(vm)) {
        return 0;
    }
    if (config->tls != KMR_TLS_AUTO) {
        *ret_kind = kmr_tls_text(config->tls);
        kmr_text_set(ret_dir, size, config->tls_dir);
        return 0;
    }
    /* A late write of the previous key would replace the new one. */
    if (*key_job && !kmr_job_data(*key_job)) {
        return -EBUSY;
    }
    if ((err = kmr_streamkey_find_dir(NULL, vm->pair.vm, ret_dir, size))) {
        return err;
    }
    *ret_kind = kmr_tls_text(KMR_TLS_PSK);
    kmr_job_free(*key_job);
    *key_job = kmr_job_new(&ops, sizeof(*file), NULL);
    file = kmr_job_data(*key_job);
    kmr_cpg_stream_key(vm->daemon->cpg, instance, file->key);
    kmr_text_set(file->directory, sizeof(file->directory), ret_dir);
    file->err = -EAGAIN;
    kmr_job_start(*key_job);
    return 0;
}

bool kmr_stream_setup_has_tls(const struct kmr_vm *vm)
{
    return vm->daemon->config.tls != KMR_TLS_NO;
}

bool kmr_stream_setup_lacks_key(const struct kmr_daemon *daemon)
{
    return daemon->config.tls == KMR_TLS_AUTO &&
           (!daemon->cpg || !kmr_cpg_keys(daemon->cpg)->present);
}
