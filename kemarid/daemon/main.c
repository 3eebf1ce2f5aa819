/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * kemarid is Kemari's cluster daemon; see kemarid(8). This file parses the
 * command line, starts the modules in the order of their dependencies, runs the
 * event loop, and stops the modules again.
 */
#include <errno.h>
#include <getopt.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <qb/qblog.h>
#include <systemd/sd-daemon.h>

#include "config.h"

#include "cluster/attr.h"
#include "cluster/cpg.h"
#include "cluster/fencewatch.h"
#include "cluster/quorum.h"
#include "cluster/udp_channel.h"
#include "common/config.h"
#include "common/crash.h"
#include "common/file.h"
#include "common/ipc.h"
#include "common/log.h"
#include "common/loop.h"
#include "common/proc.h"
#include "core/text.h"
#include "core/wire.h"
#include "daemon/base_digest.h"
#include "daemon/chronicle.h"
#include "daemon/client_request.h"
#include "daemon/cluster_task.h"
#include "daemon/dbus_policy.h"
#include "daemon/definition_watch.h"
#include "daemon/dispatch.h"
#include "daemon/frame_relay.h"
#include "daemon/hardware_report.h"
#include "daemon/history.h"
#include "daemon/history_query.h"
#include "daemon/host_health.h"
#include "daemon/host_survey.h"
#include "daemon/membership.h"
#include "daemon/memory_watch.h"
#include "daemon/network_watch.h"
#include "daemon/notify.h"
#include "daemon/oom_score.h"
#include "daemon/overdue_fencing.h"
#include "daemon/peer_fence.h"
#include "daemon/peer_messages.h"
#include "daemon/persist.h"
#include "daemon/probe_ports.h"
#include "daemon/qemu_process.h"
#include "daemon/reader_socket.h"
#include "daemon/replica_mismatch.h"
#include "daemon/self_fence.h"
#include "daemon/settings.h"
#include "daemon/standby_invite.h"
#include "daemon/storage_watch.h"
#include "daemon/vm.h"
#include "hypervisor/qmp_client.h"
#include "hypervisor/virt.h"
#include "state/recorder.h"
#include "state/statefile.h"

#define CPG_GROUP "kemarid"
/* A takeover must not wait for CPU time that the guests are using. */
#define NICE_LEVEL (-15)
/* The buffer for each message from corosync is smaller. */
#define MMAP_THRESHOLD_BYTES (256 * 1024)
#define DEFAULT_CONFIG KMR_SYSCONFDIR "/kemari/kemari.conf"

/*
 * Linux schedules groups of processes first, so a nice value counts only within
 * the group. That is the session (sched(7), "autogroup"), or else the unit's
 * cgroup, which has CPUWeight. A shell's session is left alone.
 */
static void raise_priority(void)
{
    FILE *group;

    if (setpriority(PRIO_PROCESS, 0, NICE_LEVEL) != 0) {
        qb_log(LOG_INFO, "cannot raise the scheduling priority: %s",
               strerror(errno));
    }
    if (getsid(0) == getpid() &&
        (group = fopen("/proc/self/autogroup", "we"))) {
        fprintf(group, "%d", NICE_LEVEL);
        fclose(group);
    }
}

/*
 * glibc raises its thresholds to the largest block that was freed. Each arena
 * would then keep the memory of its busiest moment. Fixed ones end that.
 */
static void return_freed_memory(void)
{
    mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
    mallopt(M_TRIM_THRESHOLD, 2 * MMAP_THRESHOLD_BYTES);
}

static void on_signal(int signal_number, void *data)
{
    struct kmr_daemon *daemon = data;

    qb_log(LOG_NOTICE,
           "received signal %d: shutting down; the VMs keep running",
           signal_number);
    kmr_dispatch_shutdown(daemon);
}

static void on_hangup(int signal_number, void *data)
{
    (void)signal_number;
    kmr_settings_reload(data);
}

/* A signal handler has no argument through which to reach the context. */
static struct kmr_recorder *crash_recorder;

/*
 * Saves the flight recorder, the recent steps of the VMs' state machines, in a
 * file that `kemarictl recording` won't replace.
 */
static void on_crash(int signal_number)
{
    kmr_recorder_write(crash_recorder, KMR_RECORDING ".crash");
    kmr_log_flush();
    raise(signal_number);
}

/*
 * Returns a nonzero ID for this boot of the node. The kernel's boot_id does not
 * change when a container restarts, so the start time of pid 1 and the pid
 * namespace are hashed in as well.
 */
static uint64_t read_boot_id(void)
{
    uint64_t hash = KMR_FNV1A_INIT;
    char text[256] = "";
    struct kmr_proc init = { 0, 0 };
    struct stat status;

    kmr_file_read(text, sizeof(text), "/proc/sys/kernel/random/boot_id");
    hash = kmr_fnv1a(hash, text, strlen(text));
    if (kmr_proc_read(1, &init) == 0) {
        snprintf(text, sizeof(text), "%llu", (unsigned long long)init.start);
        hash = kmr_fnv1a(hash, text, strlen(text));
    }
    if (stat("/proc/self/ns/pid", &status) == 0) {
        snprintf(text, sizeof(text), "%llu", (unsigned long long)status.st_ino);
        hash = kmr_fnv1a(hash, text, strlen(text));
    }
    return hash != 0 ? hash : 1;
}

/* Opens the UDP heartbeat channel, if possible, and joins the CPG group. */
static void join_cluster(struct kmr_daemon *daemon)
{
    static const struct kmr_cpg_ops cpg_ops = {
        .connected = kmr_membership_on_cpg_connected,
        .members = kmr_membership_on_cpg_members,
        .message = kmr_peer_messages_cpg,
        .unauthenticated = kmr_peer_messages_unauthenticated,
        .unverified = kmr_peer_messages_unverified,
    };
    static const struct kmr_udp_channel_ops udp_ops = {
        .message = kmr_peer_messages_udp,
        .reachability = kmr_membership_on_reachability,
    };
    const struct kmr_config *config = &daemon->config;
    int err;

    err = config->heartbeat_port == 0
              ? 0
              : kmr_udp_channel_open(config->heartbeat_port, daemon->boot,
                                     config->heartbeat_interval_ms,
                                     config->vm.timeouts.heartbeat_ms, &udp_ops,
                                     daemon, &daemon->udp);
    if (err) {
        qb_log(LOG_ERR,
               "cannot open heartbeat port %u/udp: %s. If a standby's "
               "node fails, the guest's output will stall until corosync "
               "notices. Set another [cluster] heartbeat_port in "
               "kemari.conf on all nodes",
               config->heartbeat_port, strerror(-err));
    }
    kmr_cpg_start(CPG_GROUP, &cpg_ops, daemon, &daemon->cpg);
}

static int start(struct kmr_daemon *daemon)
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

    /* 1. Set up the local logs, file writers and module state. */
    kmr_history_start(daemon, kmr_notify_on_history);
    kmr_chronicle_start(daemon);
    kmr_notify_configure(daemon);
    daemon->recorder = crash_recorder = kmr_recorder_new(&daemon->group);
    kmr_crash_set_handler(on_crash);
    daemon->state_writer =
        kmr_statefile_new(KMR_STATE_DIR, kmr_dispatch_on_state_written, daemon);
    kmr_statefile_keep_reserves(daemon->state_writer, ".state");
    daemon->mismatch_writer =
        kmr_statefile_new(KMR_STATE_DIR, kmr_mismatch_on_written, daemon);
    daemon->run_writer = kmr_statefile_new(KMR_RUN_DIR, NULL, NULL);
    daemon->attr = kmr_attr_new("attrd_updater");
    kmr_base_digest_start(daemon);
    kmr_storage_watch_start(daemon);
    kmr_peer_fence_start(daemon);
    kmr_self_fence_start(daemon);
    kmr_host_health_start(daemon);
    kmr_probe_ports_start(daemon);
    kmr_host_survey_start(daemon);
    kmr_definition_watch_start(daemon);
    kmr_network_watch_start(daemon);
    kmr_overdue_fencing_start(daemon);
    kmr_dbus_policy_start(daemon);
    /*
     * 2. Connect to libvirt, adopt the running QEMUs, and continue a self-fence
     * that the previous kemarid has begun.
     */
    if ((err = kmr_virt_start(daemon->config.libvirt_uri, &virt_ops, daemon)) ||
        (err = kmr_dispatch_load(daemon)) ||
        (err = kmr_self_fence_resume(daemon))) {
        return err;
    }
    kmr_memory_watch_start(daemon);
    /* 3. Join the cluster, unless this boot of the node was fenced. */
    if (!daemon->starts_inhibited) {
        join_cluster(daemon);
    }
    kmr_quorum_start(&quorum_ops, daemon);
    /* `fabric` lists the fencing devices that leave a node powered on. */
    err = kmr_fencewatch_start(daemon->config.fabric, &fence_ops, daemon,
                               &daemon->fencewatch);
    if (err) {
        return err;
    }
    /* 4. Accept clients, now that their requests can be served. */
    err = kmr_ipc_start(kmr_client_request_handle, daemon, &daemon->ipc);
    if (err == 0) {
        kmr_ipc_on_closed(daemon->ipc, kmr_hardware_report_on_closed);
        kmr_reader_socket_start();
    }
    return err;
}

/* Closes the connections. The QEMUs keep running for the next kemarid. */
static void stop(struct kmr_daemon *daemon)
{
    kmr_reader_socket_stop();
    kmr_history_query_stop(daemon);
    kmr_notify_stop(daemon);
    kmr_chronicle_stop(daemon);
    kmr_ipc_stop(daemon->ipc);
    kmr_fencewatch_stop(daemon->fencewatch);
    kmr_quorum_stop();
    kmr_cpg_stop(daemon->cpg);
    kmr_udp_channel_close(daemon->udp);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        kmr_oom_score_restore(daemon->vms[i]);
        kmr_qemu_disconnect(daemon->vms[i]);
        kmr_standby_invite_cancel(daemon->vms[i]);
        kmr_frame_relay_close(daemon->vms[i]);
        kmr_persist_drop_votes(daemon->vms[i]);
    }
    kmr_storage_watch_stop(daemon);
    kmr_host_health_stop(daemon);
    kmr_definition_watch_stop(daemon);
    kmr_host_survey_stop(daemon);
    kmr_memory_watch_stop(daemon);
    kmr_probe_ports_stop(daemon);
    kmr_cluster_task_stop(daemon);
    kmr_base_digest_stop(daemon);
    kmr_peer_fence_stop(daemon);
    kmr_self_fence_stop(daemon);
    kmr_attr_free(daemon->attr);
    kmr_statefile_free(daemon->state_writer);
    kmr_statefile_free(daemon->mismatch_writer);
    kmr_statefile_free(daemon->run_writer);
    kmr_history_stop(daemon);
    kmr_crash_set_handler(SIG_DFL);
    kmr_recorder_free(daemon->recorder);
}

/* Notifies systemd's watchdog three times per WatchdogSec. */
static void ping_watchdog(void *data)
{
    struct kmr_daemon *daemon = data;
    uint64_t us;

    if (sd_watchdog_enabled(0, &us) > 0) {
        sd_notify(0, "WATCHDOG=1");
        kmr_timer_start(&daemon->watchdog_timer, us / 1000 / 3, ping_watchdog,
                        daemon);
    }
}

static void usage(FILE *file)
{
    fputs("usage: kemarid [-f] [-d] [-t] [-c FILE]\n"
          "\n"
          "Run the daemon for Kemari's fault-tolerant VMs in the foreground.\n"
          "\n"
          "  -c FILE        read the configuration from FILE\n"
          "                 (default: " DEFAULT_CONFIG ")\n"
          "  -d             log debug messages\n"
          "  -f             also log to standard error\n"
          "  -t             check the configuration and exit\n"
          "  -h, --help     print this help and exit\n"
          "  -V, --version  print the program and protocol versions and exit\n"
          "\n"
          "See kemarid(8) and kemari.conf(5).\n",
          file);
}

int main(int argc, char **argv)
{
    static const struct option options[] = {
        { "help", no_argument, NULL, 'h' },
        { "version", no_argument, NULL, 'V' },
        { NULL, 0, NULL, 0 },
    };
    struct kmr_daemon *daemon = calloc(1, sizeof(*daemon));
    const char *path = DEFAULT_CONFIG;
    bool to_stderr = false, debug = false, given = false, test = false;
    char error[512];
    int option, err;

    while ((option = getopt_long(argc, argv, "fdtc:hV", options, NULL)) != -1) {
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
            printf("kemarid " PACKAGE_VERSION ", protocol version %d\n",
                   KMR_WIRE_VERSION);
            return 0;
        default:
            usage(stderr);
            return 2;
        }
    }
    if (!daemon || geteuid() != 0) {
        fputs("kemarid: must be run as root\n", stderr);
        return 1;
    }
    kmr_log_init("kemarid");
    daemon->hooks = &kmr_dispatch_hooks;
    /* 1. Read the configuration. */
    daemon->config_path = path;
    daemon->config_given = given;
    if (kmr_settings_load(daemon, error, sizeof(error)) ||
        (test &&
         kmr_settings_check_kernel(&daemon->config, error, sizeof(error)))) {
        fprintf(stderr, "kemarid: %s\n", error);
        return 1;
    }
    if (test) {
        return 0;
    }
    /* 2. Create the directories, and lock out a second kemarid. */
    if (mkdir(KMR_STATE_DIR, 0755) != 0 && errno != EEXIST) {
        fprintf(stderr, "kemarid: cannot create %s: %s\n", KMR_STATE_DIR,
                strerror(errno));
        return 1;
    }
    err = kmr_file_lock(KMR_RUN_DIR, "kemarid");
    if (err) {
        fprintf(stderr, "kemarid: cannot lock %s: %s\n", KMR_RUN_DIR,
                err == -EAGAIN || err == -EACCES
                    ? "another kemarid is already running"
                    : strerror(-err));
        return 1;
    }
    /* 3. Set up logging, the priority and the signals. */
    if (kmr_log_start(debug ? LOG_DEBUG : daemon->config.log_level, to_stderr,
                      daemon->config.log_file[0] ? daemon->config.log_file
                                                 : NULL)) {
        fprintf(stderr, "kemarid: cannot open log file %s\n",
                daemon->config.log_file);
        return 1;
    }
    /* A node that has booted an older kernel must still protect its VMs. */
    if (kmr_settings_check_kernel(&daemon->config, error, sizeof(error))) {
        qb_log(LOG_ERR, "replicating over TCP: %s", error);
        daemon->config.transport = KMR_TRANSPORT_TCP;
    }
    signal(SIGPIPE, SIG_IGN);
    raise_priority();
    return_freed_memory();
    daemon->boot = read_boot_id();
    err = kmr_qmp_client_make_dir();
    if (err) {
        qb_log(LOG_CRIT, "cannot create %s: %s", KMR_QMP_CLIENT_DIR,
               strerror(-err));
        return 1;
    }
    kmr_loop_on_signal(SIGTERM, on_signal, daemon);
    kmr_loop_on_signal(SIGINT, on_signal, daemon);
    kmr_loop_on_signal(SIGHUP, on_hangup, daemon);
    /* 4. Start the modules, and run until shutdown. */
    err = start(daemon);
    if (err) {
        qb_log(LOG_CRIT, "cannot start kemarid: %s", strerror(-err));
        return 1;
    }
    qb_log(LOG_NOTICE, "kemarid " PACKAGE_VERSION " started on %s",
           daemon->config.node_name);
    sd_notify(0, "READY=1");
    ping_watchdog(daemon);
    kmr_loop_run();
    stop(daemon);
    kmr_log_fini();
    return daemon->failed ? 1 : 0;
}
