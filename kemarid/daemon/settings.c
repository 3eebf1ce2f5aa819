/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file loads kemari.conf at startup and on SIGHUP. If the file sets no
 * node name or replication address, they are taken from corosync. The parser is
 * in common/config.c.
 */
#include "daemon/settings.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/utsname.h>

#include <qb/qblog.h>

#include "cluster/cmap.h"
#include "cluster/links.h"
#include "cluster/udp_channel.h"
#include "common/child.h"
#include "common/config.h"
#include "common/log.h"
#include "common/loop.h"
#include "core/text.h"
#include "daemon/host_health.h"
#include "daemon/notify.h"
#include "daemon/standby_queue.h"
#include "daemon/status.h"
#include "daemon/vm.h"
#include "hypervisor/smc.h"

/*
 * Derives the node name as Pacemaker does. Fencing results carry Pacemaker's
 * name, and would never match a different one.
 */
static void default_node_name(struct kmr_config *config)
{
    struct utsname host;

    if (config->node_name[0] == '\0') {
        kmr_cmap_node_name(config->node_name, sizeof(config->node_name));
    }
    if (config->node_name[0] == '\0' && uname(&host) == 0) {
        kmr_text_set(config->node_name, sizeof(config->node_name),
                     host.nodename);
    }
}

static bool is_loopback(const struct sockaddr *address)
{
    const struct sockaddr_in *v4 = (const void *)address;
    const struct sockaddr_in6 *v6 = (const void *)address;

    return address->sa_family == AF_INET
               ? ntohl(v4->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET
               : address->sa_family == AF_INET6 &&
                     IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr);
}

/*
 * Defaults the replication addresses to those of corosync's links. The first
 * must be no loopback address. A reload must not block on DNS, so it checks
 * only numeric addresses. `systemctl reload` runs `kemarid -t` for the rest.
 */
static int default_replication_address(struct kmr_config *config,
                                       bool reloading, char *ret_error,
                                       size_t size)
{
    const struct addrinfo hints = { .ai_flags = AI_NUMERICHOST };
    struct addrinfo *found = NULL;
    g_auto(GStrv) links = NULL;
    bool loopback;

    if (config->replication_address[0]) {
        return 0;
    }
    /*
     * The DNS server may be down, or a guest that needs the standby. Only a
     * certificate calls for the names.
     */
    if (kmr_cmap_node_addresses(config->tls != KMR_TLS_X509,
                                config->replication_address,
                                sizeof(config->replication_address)) != 0) {
        kmr_text_set(config->replication_address,
                     sizeof(config->replication_address), config->node_name);
    }
    links = kmr_links_split(config->replication_address);
    if (getaddrinfo(links[0], NULL, reloading ? &hints : NULL, &found) != 0) {
        return 0; /* The name may become resolvable later. */
    }
    loopback = is_loopback(found->ai_addr);
    freeaddrinfo(found);
    if (loopback) {
        snprintf(ret_error, size,
                 "%s resolves to a loopback address (see /etc/hosts); set "
                 "replication_address in [node] of %s",
                 links[0], KMR_SYSCONFDIR "/kemari/kemari.conf");
        return -EADDRNOTAVAIL;
    }
    return 0;
}

/* Fills in the derived defaults, and checks settings against each other. */
static int complete(const struct kmr_daemon *daemon, struct kmr_config *config,
                    char *ret_error, size_t size)
{
    default_node_name(config);
    if (!kmr_text_is_name(config->node_name) ||
        strlen(config->node_name) >= KMR_NODE_MAX) {
        snprintf(ret_error, size, "invalid node name: %s", config->node_name);
        return -EINVAL;
    }
    if ((config->tls == KMR_TLS_PSK || config->tls == KMR_TLS_X509) &&
        !config->tls_dir[0]) {
        snprintf(ret_error, size,
                 "%s: [replication] tls = psk or x509 requires tls_dir",
                 daemon->config_path);
        return -EINVAL;
    }
    /* `loaded` is set later in the startup, so here it indicates a reload. */
    return default_replication_address(config, daemon->loaded, ret_error, size);
}

int kmr_settings_load(struct kmr_daemon *daemon, char *ret_error, size_t size)
{
    int err;

    kmr_config_init(&daemon->config);
    err =
        kmr_config_read(daemon->config_path, &daemon->config, ret_error, size);
    /* The file may be missing, unless it was named with -c. */
    if (err && (err != -ENOENT || daemon->config_given)) {
        return err;
    }
    return complete(daemon, &daemon->config, ret_error, size);
}

int kmr_settings_check_kernel(const struct kmr_config *config, char *ret_error,
                              size_t size)
{
    return config->transport == KMR_TRANSPORT_SMC_R
               ? kmr_smc_check_kernel(ret_error, size)
               : 0;
}

static int parse(const struct kmr_daemon *daemon,
                 const struct kmr_child_result *result,
                 struct kmr_config *config, char *ret_error, size_t size)
{
    FILE *file = NULL;
    int err;

    if (result->end == KMR_CHILD_EXITED && result->code == 0 &&
        !result->truncated) {
        file = fmemopen((void *)(uintptr_t)result->out, result->out_len, "r");
    }
    if (!file) {
        snprintf(ret_error, size, "cannot read %s: %s", daemon->config_path,
                 result->end == KMR_CHILD_TIMEOUT
                     ? "the storage does not respond"
                     : result->err);
        return -EIO;
    }
    kmr_config_init(config);
    err = kmr_config_parse(config, file, daemon->config_path, ret_error, size);
    fclose(file);
    return err ? err : complete(daemon, config, ret_error, size);
}

/* Completes a reload. An invalid file leaves all settings as they were. */
static void on_read(const struct kmr_child_result *result, void *user)
{
    struct kmr_daemon *daemon = user;
    struct kmr_config config;
    char error[512];
    int err = parse(daemon, result, &config, error, sizeof(error));

    daemon->config_reader = NULL;
    if (err || kmr_settings_check_kernel(&config, error, sizeof(error))) {
        qb_log(LOG_ERR, "reload failed, keeping the old configuration: %s",
               error);
        return;
    }
    kmr_config_allow_pause(&config, daemon->config.pause);
    if (strcmp(config.node_name, daemon->config.node_name) != 0 ||
        strcmp(config.libvirt_uri, daemon->config.libvirt_uri) != 0 ||
        strcmp(config.fabric, daemon->config.fabric) != 0 ||
        strcmp(config.log_file, daemon->config.log_file) != 0 ||
        config.log_level != daemon->config.log_level ||
        config.heartbeat_port != daemon->config.heartbeat_port ||
        config.heartbeat_interval_ms != daemon->config.heartbeat_interval_ms ||
        config.vm.timeouts.heartbeat_ms !=
            daemon->config.vm.timeouts.heartbeat_ms) {
        qb_log(LOG_WARNING,
               "changes to [node] name, [libvirt], [log], "
               "fabric_devices, heartbeat_port, heartbeat_interval_ms "
               "and heartbeat_ms take effect when kemarid restarts");
    }
    /* The UDP heartbeats keep their timeout, so the pairs must, too. */
    config.vm.timeouts.heartbeat_ms = daemon->config.vm.timeouts.heartbeat_ms;
    config.has_heartbeat_ms = daemon->config.has_heartbeat_ms;
    kmr_text_set(config.node_name, sizeof(config.node_name),
                 daemon->config.node_name);
    daemon->config = config;
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        kmr_vm_configure(daemon->vms[i]);
    }
    kmr_notify_configure(daemon);
    daemon->health->core.limits = config.moves;
    /* The health message also carries the replication address. */
    kmr_host_health_send(daemon);
    kmr_status_schedule(daemon); /* It carries the node's limits. */
    kmr_standby_queue_schedule(daemon);
    qb_log(LOG_NOTICE, "reloaded %s", daemon->config_path);
}

/* A child reads the file, because it may be on an unresponsive NFS server. */
void kmr_settings_reload(struct kmr_daemon *daemon)
{
    /* The default file may be missing, which counts as an empty file. */
    const char *script = daemon->config_given
                             ? "exec cat -- \"$0\""
                             : "! test -e \"$0\" || exec cat \"$0\"";
    const char *argv[] = { "sh", "-c", script, daemon->config_path, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = KMR_FILE_READ_TIMEOUT_MS,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };
    int err;

    kmr_log_reopen();
    kmr_child_cancel(daemon->config_reader);
    daemon->config_reader = NULL;
    err = kmr_child_start(&spec, on_read, daemon, &daemon->config_reader);
    if (err) {
        qb_log(LOG_ERR,
               "reload failed, keeping the old configuration: cannot run "
               "sh: %s",
               strerror(-err));
    }
}

void kmr_settings_allow_pause(struct kmr_daemon *daemon,
                              struct kmr_config_pause pause)
{
    const struct kmr_timeouts *timeouts = &daemon->config.vm.timeouts;

    if (pause.heartbeats_ms == daemon->config.pause.heartbeats_ms &&
        pause.stream_ms == daemon->config.pause.stream_ms) {
        return;
    }
    kmr_config_allow_pause(&daemon->config, pause);
    kmr_udp_channel_set_timeout(daemon->udp, timeouts->heartbeat_ms);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        kmr_vm_configure(daemon->vms[i]);
    }
    qb_log(LOG_NOTICE,
           "a bond can silence a host for %u ms, and a stream for %u ms; "
           "heartbeat_ms is %u, and stream_ms is %u",
           pause.heartbeats_ms, pause.stream_ms, timeouts->heartbeat_ms,
           timeouts->stream_ms);
}

void kmr_settings_check_node_name(struct kmr_daemon *daemon)
{
    char name[KMR_CONFIG_TEXT_MAX];

    if (kmr_cmap_node_name(name, sizeof(name)) == 0 && name[0] &&
        strcmp(name, daemon->config.node_name) != 0) {
        qb_log(LOG_CRIT,
               "exiting: the cluster calls this node %s, but kemarid "
               "calls it %s, so its fencing could never be confirmed. "
               "Remove `name` from [node] in kemari.conf, and start "
               "kemarid again",
               name, daemon->config.node_name);
        daemon->failed = true;
        kmr_loop_stop();
    }
}
