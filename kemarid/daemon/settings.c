/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "daemon/host_health.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/utsname.h>

#include <qb/qblog.h>

#include "core/text.h"
#include "cluster/cmap.h"
#include "common/log.h"

/* kemari.conf, and what it leaves to the cluster's own configuration. */

/* As Pacemaker calls it: by another name no fencing is ever confirmed. */
static void name_node(struct kmr_config *config)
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

/* The cluster's first link, unless another one is given. While kemarid
 * `runs`, no name server is asked: `systemctl reload` runs `kemarid -t`. */
static int name_address(struct kmr_config *config, bool runs, char *ret_error,
                        size_t size)
{
    const struct addrinfo hints = { .ai_flags = AI_NUMERICHOST };
    struct addrinfo *found = NULL;
    bool loopback;

    if (config->replication_address[0]) {
        return 0;
    }
    if (kmr_cmap_node_address(config->replication_address,
                              sizeof(config->replication_address)) != 0) {
        kmr_text_set(config->replication_address,
                     sizeof(config->replication_address), config->node_name);
    }
    if (getaddrinfo(config->replication_address, NULL, runs ? &hints : NULL,
                    &found) != 0) {
        return 0; /* it may be known later */
    }
    loopback = is_loopback(found->ai_addr);
    freeaddrinfo(found);
    if (loopback) {
        snprintf(ret_error, size,
                 "%s is an address of this node alone (/etc/hosts): set "
                 "replication_address in [node] of %s",
                 config->replication_address,
                 KMR_SYSCONFDIR "/kemari/kemari.conf");
        return -EADDRNOTAVAIL;
    }
    return 0;
}

static int complete(const struct kmr_daemon *shell, struct kmr_config *config,
                    char *ret_error, size_t size)
{
    name_node(config);
    if (!kmr_text_is_name(config->node_name) ||
        strlen(config->node_name) >= KMR_NODE_MAX) {
        snprintf(ret_error, size, "not a node name: %s", config->node_name);
        return -EINVAL;
    }
    if ((config->tls == KMR_TLS_PSK || config->tls == KMR_TLS_X509) &&
        !config->tls_dir[0]) {
        snprintf(ret_error, size, "%s: tls without tls_dir in [replication]",
                 shell->config_path);
        return -EINVAL;
    }
    return name_address(config, shell->loaded, ret_error, size);
}

int kmr_settings_load(struct kmr_daemon *shell, char *ret_error, size_t size)
{
    int err;

    kmr_config_init(&shell->config);
    err = kmr_config_read(shell->config_path, &shell->config, ret_error, size);
    if (err && (err != -ENOENT || shell->config_given)) {
        return err;
    }
    kmr_text_set(shell->emulator, sizeof(shell->emulator),
                 kmr_config_emulator(&shell->config));
    return complete(shell, &shell->config, ret_error, size);
}

static int parse(const struct kmr_daemon *shell,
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
        snprintf(ret_error, size, "%s can't be read: %s", shell->config_path,
                 result->end == KMR_CHILD_TIMEOUT
                     ? "its storage does not answer"
                     : result->err);
        return -EIO;
    }
    kmr_config_init(config);
    err = kmr_config_parse(config, file, shell->config_path, ret_error, size);
    fclose(file);
    return err ? err : complete(shell, config, ret_error, size);
}

static struct kmr_child *reading;

static void on_read(const struct kmr_child_result *result, void *user)
{
    struct kmr_daemon *shell = user;
    struct kmr_config now;
    char error[512];
    int err = parse(shell, result, &now, error, sizeof(error));

    reading = NULL;
    if (err) {
        qb_log(LOG_ERR, "the configuration stays as it was: %s", error);
        return;
    }
    if (strcmp(now.node_name, shell->config.node_name) != 0 ||
        strcmp(now.libvirt_uri, shell->config.libvirt_uri) != 0 ||
        strcmp(now.fabric, shell->config.fabric) != 0 ||
        strcmp(now.log_file, shell->config.log_file) != 0 ||
        now.log_level != shell->config.log_level ||
        now.heartbeat_port != shell->config.heartbeat_port ||
        now.heartbeat_interval_ms != shell->config.heartbeat_interval_ms ||
        now.timeouts.heartbeat_ms != shell->config.timeouts.heartbeat_ms) {
        qb_log(LOG_WARNING,
               "[node] name, [libvirt], [log], fabric_devices, heartbeat_port, "
               "heartbeat_interval_ms and heartbeat_ms "
               "count from kemarid's next start on");
    }
    kmr_text_set(now.node_name, sizeof(now.node_name), shell->config.node_name);
    shell->config = now;
    kmr_text_set(shell->emulator, sizeof(shell->emulator),
                 kmr_config_emulator(&now));
    for (unsigned i = 0; i < shell->vm_count; i++) {
        shell->vms[i]->pair.timeouts = now.timeouts;
        shell->vms[i]->pair.policy = now.policy;
    }
    shell->health->core.limits = now.moves;
    kmr_host_health_send(shell); /* it has the replication address */
    qb_log(LOG_NOTICE, "read %s again", shell->config_path);
}

/* A child reads the file: /etc/kemari may lie on a server that is away. */
void kmr_settings_reload(struct kmr_daemon *shell)
{
    /* the usual file may be missing: then all has its default */
    const char *script = shell->config_given
                             ? "exec cat -- \"$0\""
                             : "! test -e \"$0\" || exec cat \"$0\"";
    const char *argv[] = { "sh", "-c", script, shell->config_path, NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = KMR_FILE_READ_TIMEOUT_MS,
                                   .out_max = KMR_CHILD_OUTPUT_MAX };
    int err;

    kmr_log_reopen();
    kmr_child_cancel(reading);
    reading = NULL;
    err = kmr_child_start(&spec, on_read, shell, &reading);
    if (err) {
        qb_log(LOG_ERR, "the configuration stays as it was: sh: %s",
               strerror(-err));
    }
}

void kmr_settings_check_node_name(struct kmr_daemon *shell)
{
    char name[KMR_CONFIG_TEXT_MAX];

    if (kmr_cmap_node_name(name, sizeof(name)) == 0 && name[0] &&
        strcmp(name, shell->config.node_name) != 0) {
        qb_log(
            LOG_CRIT,
            "this node is %s for the cluster, and not %s: its fencing would "
            "never be confirmed, so its guests would never be taken over. "
            "kemarid ends: remove `name` in [node] of kemari.conf, and start "
            "it again",
            name, shell->config.node_name);
        shell->failed = true;
        kmr_loop_stop();
    }
}
