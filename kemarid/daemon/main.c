/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <errno.h>
#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <qb/qbdefs.h>
#include <qb/qblog.h>
#include <systemd/sd-daemon.h>

#include "config.h"

#include "common/log.h"
#include "common/file.h"
#include "core/text.h"
#include "daemon/dispatch.h"

/* kemarid starts and stops its parts, in order. */

#define GROUP "kemarid"
/* Before guests: a takeover must not wait for the CPU they use. */
#define KMR_NICE (-15)
#define CONFIG KMR_SYSCONFDIR "/kemari/kemari.conf"

static void on_signal(int signal_number, void *data)
{
    struct kmr_daemon *shell = data;

    qb_log(LOG_NOTICE, "signal %d: ends; the pairs go on", signal_number);
    kmr_dispatch_shutdown(shell);
}

static void on_hangup(int signal_number, void *data)
{
    (void)signal_number;
    kmr_settings_reload(data);
}

static struct kmr_recorder *recorder;

/* A file of its own: `kemarictl recording` must not replace it. */
static void on_crash(int signal_number)
{
    kmr_recorder_write(recorder, KMR_RECORDING ".crash");
    raise(signal_number);
}

/* SIGABRT is also how systemd's watchdog ends a kemarid that hangs. SIGTRAP is
 * how GLib ends one that has no memory. */
static void handle_crashes(void (*handler)(int))
{
    static const int signals[] = { SIGABRT, SIGBUS,  SIGFPE,
                                   SIGILL,  SIGSEGV, SIGTRAP };
    struct sigaction action = { .sa_handler = handler,
                                .sa_flags = (int)SA_RESETHAND };

    for (size_t i = 0; i < sizeof(signals) / sizeof(signals[0]); i++) {
        sigaction(signals[i], &action, NULL);
    }
}

/*
 * This incarnation of the node. The kernel's boot_id alone would not do for
 * a node that is a container: pid 1's start and its pid namespace tell.
 */
static uint64_t boot_of_node(void)
{
    uint64_t sum = KMR_FNV1A_INIT;
    char text[256] = "";
    struct kmr_proc init = { 0, 0 };
    struct stat status;

    kmr_file_read(text, sizeof(text), "/proc/sys/kernel/random/boot_id");
    sum = kmr_fnv1a(sum, text, strlen(text));
    if (kmr_proc_read(1, &init) == 0) {
        snprintf(text, sizeof(text), "%llu", (unsigned long long)init.start);
        sum = kmr_fnv1a(sum, text, strlen(text));
    }
    if (stat("/proc/self/ns/pid", &status) == 0) {
        snprintf(text, sizeof(text), "%llu", (unsigned long long)status.st_ino);
        sum = kmr_fnv1a(sum, text, strlen(text));
    }
    return sum != 0 ? sum : 1;
}

/* The group of the kemarids; and beside it, if the port is free. */
static void join(struct kmr_daemon *shell)
{
    static const struct kmr_cpg_ops cpg_ops = {
        .connected = kmr_membership_on_cpg_connected,
        .members = kmr_membership_on_cpg_members,
        .message = kmr_receive_cpg,
        .unauthenticated = kmr_receive_unauthenticated,
    };
    static const struct kmr_udp_channel_ops direct_ops = {
        .message = kmr_receive_udp,
        .reachability = kmr_membership_on_reachability,
    };
    const struct kmr_config *config = &shell->config;
    int err;

    err = config->heartbeat_port == 0
              ? 0
              : kmr_udp_channel_start(config->heartbeat_port, shell->boot,
                                      config->heartbeat_interval_ms,
                                      config->timeouts.heartbeat_ms,
                                      &direct_ops, shell, &shell->direct);
    if (err) {
        qb_log(LOG_ERR,
               "UDP port %u: %s: a guest whose standby's node dies is mute "
               "until corosync has given that up; [cluster] heartbeat_port of "
               "kemari.conf names another one, for all nodes",
               config->heartbeat_port, strerror(-err));
    }
    kmr_cpg_start(GROUP, &cpg_ops, shell, &shell->cpg);
}

static int start(struct kmr_daemon *shell)
{
    static const struct kmr_virt_ops virt_ops = {
        .connected = kmr_qemu_on_libvirt_connected,
        .domain = kmr_qemu_on_domain_event,
    };
    static const struct kmr_fencewatch_ops fence_ops = {
        .connected = kmr_membership_on_fencer_connected,
        .fenced = kmr_membership_on_fencing_result,
        .begins = kmr_membership_on_fencing_started,
    };
    static const struct kmr_quorum_ops quorum_ops = {
        .quorum = kmr_membership_on_quorum,
        .members = kmr_peer_fence_on_members,
    };
    int err;

    /* 1. what remembers */
    shell->events = kmr_eventlog_new(KMR_RUN_DIR "/events");
    shell->recorder = recorder = kmr_recorder_new();
    handle_crashes(on_crash);
    if ((err = kmr_statefile_new(KMR_STATE_DIR, kmr_dispatch_on_state_written,
                                 shell, &shell->states)) ||
        (err = kmr_statefile_new(KMR_STATE_DIR, kmr_mismatch_on_written, shell,
                                 &shell->mismatches)) ||
        (err = kmr_statefile_new(KMR_RUN_DIR, NULL, NULL, &shell->pids))) {
        return err;
    }
    shell->attr = kmr_attr_new("attrd_updater");
    kmr_host_health_start(shell);
    kmr_network_watch_start(shell);
    /* 2. libvirt, before what runs is adopted */
    if ((err = kmr_virt_start(shell->config.libvirt_uri, &virt_ops, shell)) ||
        (err = kmr_dispatch_load(shell)) ||
        (err = kmr_self_fence_resume(shell))) {
        return err;
    }
    /* 3. the cluster; not after a fencing, until the node has rebooted */
    if (!shell->barred) {
        join(shell);
    }
    kmr_quorum_start(&quorum_ops, shell);
    err = kmr_fencewatch_start(shell->config.fabric, &fence_ops, shell,
                               &shell->fencewatch);
    if (err) {
        return err;
    }
    /* 4. the door, last */
    err = kmr_ipc_start(kmr_client_request_handle, shell, &shell->ipc);
    if (err == 0) {
        kmr_ipc_on_closed(shell->ipc, kmr_hardware_report_on_closed);
    }
    return err;
}

static void stop(struct kmr_daemon *shell)
{
    kmr_ipc_stop(shell->ipc);
    kmr_fencewatch_stop(shell->fencewatch);
    kmr_quorum_stop();
    kmr_cpg_stop(shell->cpg);
    kmr_udp_channel_stop(shell->direct);
    for (unsigned i = 0; i < shell->vm_count; i++) {
        kmr_qemu_disconnect(shell->vms[i]);
        kmr_standby_invite_cancel(shell->vms[i]);
        kmr_frame_relay_close(shell->vms[i]);
        kmr_persist_drop_votes(shell->vms[i]);
    }
    kmr_host_health_stop(shell);
    kmr_cluster_doctor_stop();
    kmr_attr_free(shell->attr);
    kmr_statefile_free(shell->states);
    kmr_statefile_free(shell->mismatches);
    kmr_statefile_free(shell->pids);
    kmr_eventlog_free(shell->events);
    handle_crashes(SIG_DFL);
    kmr_recorder_free(shell->recorder);
}

/* If systemd hears nothing for WatchdogSec, it ends us and starts us anew. */
static void say_alive(void *unused)
{
    static struct kmr_timer timer;
    uint64_t us;

    if (sd_watchdog_enabled(0, &us) > 0) {
        sd_notify(0, "WATCHDOG=1");
        kmr_timer_start(&timer, us / 1000 / 3, say_alive, unused);
    }
}

static void usage(FILE *file)
{
    fputs("usage: kemarid [-f] [-d] [-t] [-c FILE]\n"
          "  -f       log to stderr, too\n"
          "  -d       debug messages\n"
          "  -t       only test the configuration\n"
          "  -c FILE  configuration (default: " CONFIG ")\n"
          "kemarid stays in the foreground; see kemarid(8).\n",
          file);
}

int main(int argc, char **argv)
{
    struct kmr_daemon *shell = calloc(1, sizeof(*shell));
    const char *path = CONFIG;
    bool to_stderr = false, debug = false, given = false, test = false;
    char error[512];
    int option, err;

    while ((option = getopt(argc, argv, "fdtc:hV")) != -1) {
        switch (option) {
        case 'f':
            to_stderr = true;
            break;
        case 'd':
            debug = true;
            break;
        case 't':
            test = true;
            break;
        case 'c':
            path = optarg;
            given = true;
            break;
        case 'h':
            usage(stdout);
            return 0;
        case 'V':
            printf("kemarid " PACKAGE_VERSION ", messages %d\n",
                   KMR_WIRE_VERSION);
            return 0;
        default:
            usage(stderr);
            return 2;
        }
    }
    if (!shell || geteuid() != 0) {
        fputs("kemarid: must be root\n", stderr);
        return 1;
    }
    kmr_log_init("kemarid");
    shell->hooks = &kmr_dispatch_hooks;
    /* 1. configuration */
    shell->config_path = path;
    shell->config_given = given;
    if (kmr_settings_load(shell, error, sizeof(error))) {
        fprintf(stderr, "kemarid: %s\n", error);
        return 1;
    }
    if (test) {
        return 0;
    }
    /* 2. folders and the lock */
    if (mkdir(KMR_STATE_DIR, 0755) != 0 && errno != EEXIST) {
        fprintf(stderr, "kemarid: %s: %s\n", KMR_STATE_DIR, strerror(errno));
        return 1;
    }
    err = kmr_file_lock(KMR_RUN_DIR, "kemarid");
    if (err) {
        fprintf(stderr, "kemarid: %s: %s\n", KMR_RUN_DIR,
                err == -EAGAIN || err == -EACCES
                    ? "another kemarid runs on this node"
                    : strerror(-err));
        return 1;
    }
    /* 3. log, loop, memory */
    if (kmr_log_start(debug ? LOG_DEBUG : shell->config.log_level, to_stderr,
                      shell->config.log_file[0] ? shell->config.log_file
                                                : NULL)) {
        fprintf(stderr, "kemarid: can't write %s\n", shell->config.log_file);
        return 1;
    }
    signal(SIGPIPE, SIG_IGN);
    if (setpriority(PRIO_PROCESS, 0, KMR_NICE) != 0) {
        qb_log(LOG_INFO, "can't raise the priority: %s", strerror(errno));
    }
    shell->boot = boot_of_node();
    err = kmr_qmp_client_make_dir();
    if (err) {
        qb_log(LOG_CRIT, "%s: %s", KMR_QMP_CLIENT_DIR, strerror(-err));
        return 1;
    }
    kmr_loop_on_signal(SIGTERM, on_signal, shell);
    kmr_loop_on_signal(SIGINT, on_signal, shell);
    kmr_loop_on_signal(SIGHUP, on_hangup, shell);
    /* 4. everything else */
    err = start(shell);
    if (err) {
        qb_log(LOG_CRIT, "can't start: %s", strerror(-err));
        return 1;
    }
    qb_log(LOG_NOTICE, "kemarid " PACKAGE_VERSION " on %s, emulator %s",
           shell->config.node_name,
           shell->emulator[0] ? shell->emulator : "of the domain");
    sd_notify(0, "READY=1");
    say_alive(NULL);
    kmr_loop_run();
    stop(shell);
    kmr_log_fini();
    return shell->failed ? 1 : 0;
}
