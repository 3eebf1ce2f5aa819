/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks the local node for `kemarictl doctor`: the daemons, fencing, corosync,
 * QEMU, the clock, automatic updates and the replication link. It also gathers
 * the properties that doctor.c compares between the nodes.
 */
#include "kemarictl/doctor/doctor_node.h"

#include <errno.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>

#include "config.h"
#include "cluster/links.h"
#include "common/clock.h"
#include "common/config.h"
#include "common/proc.h"
#include "hypervisor/bridge.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/doctor/doctor_conditions.h"
#include "kemarictl/doctor/doctor_install.h"
#include "kemarictl/doctor/doctor_memory.h"
#include "kemarictl/doctor/doctor_network.h"
#include "kemarictl/doctor/doctor_quorum.h"
#include "kemarictl/doctor/doctor_resources.h"
#include "kemarictl/doctor/doctor_storage.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/pacemaker.h"

#define LINK_MIN_MBIT_S 1000 /* A slower replication link gets a warning. */
#define PROGRAM_TIMEOUT_MS 5000u

/* Returns the output of a program, or "" if it fails. Free it with g_free(). */
static char *output_of(const char *const *argv)
{
    char *out = NULL;

    QUIETLY(kmr_ctl_program_run(argv, NULL, PROGRAM_TIMEOUT_MS, &out));
    return out ? g_strchomp(out) : g_strdup("");
}

static bool has_fenced(void)
{
    g_autofree char *history =
        output_of(KMR_ARGV("stonith_admin", "--history", "*"));

    return strstr(history, " successful: ");
}

static bool file_contains(const char *path, const char *text)
{
    g_autofree char *all = NULL;

    return g_file_get_contents(path, &all, NULL, NULL) && strstr(all, text);
}

/* `problems` has one of kemarid's problems per line. */
static void check_kemarid(json_t *findings, const char *problems)
{
    if (!*problems) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "kemarid",
                              "running, with no problems");
    }
    while (*problems) {
        size_t len = strcspn(problems, "\n");

        kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "kemarid", "%.*s",
                              (int)len, problems);
        problems += len + (problems[len] == '\n');
    }
}

/*
 * Checks that kemari-mced monitors every node. `nodes` is from kemarid's reply
 * to `health`.
 */
static void check_nodes(json_t *findings, const json_t *nodes)
{
    bool ok = !kmr_ctl_diagnosis_has_error(findings, "nodes");
    const json_t *node;
    size_t i;

    json_array_foreach(nodes, i, node) {
        const char *watched = kmr_ctl_json_str(node, "watched");

        if (strcmp(watched, "watched") != 0) {
            ok = false;
            kmr_ctl_diagnosis_add(
                findings, KMR_DIAG_WARNING, "hardware",
                "the hardware of %s is not monitored (%s); %s",
                kmr_ctl_json_str(node, "node"), watched,
                strcmp(watched, "no sources") == 0
                    ? "to see what its kernel lacks, run: kemarictl health"
                    : "on that node, run: systemctl enable --now kemari-mced");
        }
    }
    if (ok) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "nodes",
                              "%zu online, all with hardware monitoring",
                              json_array_size(nodes));
    }
}

/* Checks that fencing, if it meets the preconditions, has worked once. */
static void check_fencing(json_t *findings)
{
    const xmlNode *resources = kmr_ctl_pacemaker_section("resources");
    const xmlNode *options =
        kmr_xml_child(kmr_ctl_pacemaker_section("summary"), "cluster_options");
    long watchdog_s = kmr_ctl_precondition_watchdog_s();
    unsigned active;

    if ((!options && !resources) ||
        kmr_ctl_diagnosis_has_error(findings, "fencing")) {
        return;
    }
    active = resources ? kmr_ctl_pacemaker_fence_devices(resources) : 0;
    if (watchdog_s != 0) {
        active++;
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "fencing",
                              "SBD's watchdog fences a node in %ld s",
                              watchdog_s);
    }
    if (!has_fenced()) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "fencing",
            "fencing has not been tested since the cluster started; for a node "
            "without VMs, run: pcs stonith fence NODE");
    } else {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "fencing", "%u device%s",
                              active, active == 1 ? "" : "s");
    }
}

/* Returns a text of `totem`, or else `preset`, to g_free(). */
static char *totem_option(const char *totem, const char *name,
                          const char *preset)
{
    g_autofree char *pattern =
        g_strdup_printf("^totem\\.%s \\(str\\) = (.*)$", name);
    g_auto(GStrv) parts =
        g_regex_split_simple(pattern, totem, G_REGEX_MULTILINE | G_REGEX_RAW,
                             0);

    return g_strdup(g_strv_length(parts) > 1 ? parts[1] : preset);
}

/* Corosync takes only "on" for secauth, and prefers an explicit cipher. */
static void check_corosync(json_t *findings)
{
    g_autofree char *totem = output_of(KMR_ARGV("corosync-cmapctl", "totem."));
    g_autofree char *secauth = totem_option(totem, "secauth", "off");
    g_autofree char *cipher =
        totem_option(totem, "crypto_cipher",
                     g_str_equal(secauth, "on") ? "aes256" : "none");
    g_autofree char *transport = totem_option(totem, "transport", "knet");

    if (geteuid() != 0) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "encryption",
                              "only root can check corosync's encryption; run: "
                              "sudo kemarictl doctor");
    } else if (!totem[0]) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "encryption",
                              "corosync does not answer, so its encryption is "
                              "unknown; run: pcs cluster start");
    } else if (g_str_equal(cipher, "none")) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_ERROR, "encryption",
            "corosync is not encrypted, so anyone on the cluster network can "
            "become root on all nodes; %srun: pcs cluster config update crypto "
            "cipher=aes256 hash=sha256",
            g_str_equal(transport, "knet")
                ? ""
                : "change its transport to knet on all nodes, and ");
    } else {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "encryption", "%s",
                              cipher);
    }
}

/*
 * Checks that libvirtd may run the configured QEMU, and stores its path. The
 * AppArmor profile of libvirtd allows only /usr/bin and the paths that it
 * lists.
 */
static void check_emulator(json_t *findings, char ret_path[KMR_CONFIG_TEXT_MAX])
{
    struct kmr_config config;
    char dir[KMR_CONFIG_TEXT_MAX], error[512];
    const char *path;
    int err;

    kmr_config_init(&config);
    err = kmr_config_read(KMR_CTL_CONFIG_FILE, &config, error, sizeof(error));
    if (err < 0 && err != -ENOENT) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "kemari.conf", "%s",
                              error);
        return;
    }
    path = kmr_config_emulator(&config);
    /* The path is empty if each domain has to name its own emulator. */
    if (!strchr(path, '/')) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "emulator",
            "no kemari-qemu package is installed, and kemari.conf sets no "
            "emulator; every domain must name a patched QEMU in <emulator>");
        return;
    }
    snprintf(ret_path, KMR_CONFIG_TEXT_MAX, "%s", path);
    snprintf(dir, sizeof(dir), "%.*s/", (int)(strrchr(path, '/') - path), path);
    if (file_contains("/sys/kernel/security/apparmor/profiles",
                      "libvirtd (enforce)") &&
        strcmp(dir, "/usr/bin/") != 0 &&
        !file_contains("/etc/apparmor.d/usr.sbin.libvirtd", dir) &&
        !file_contains("/etc/apparmor.d/local/usr.sbin.libvirtd", dir)) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_ERROR, "emulator",
            "AppArmor prevents libvirtd from running %s; add '%s PUx,' to "
            "/etc/apparmor.d/local/usr.sbin.libvirtd, '%s rmix,' to "
            "/etc/apparmor.d/local/abstractions/libvirt-qemu, and run: "
            "systemctl reload apparmor",
            path, path, path);
    } else {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "emulator", "%s", path);
    }
}

static void check_clock(json_t *findings)
{
    struct timex timex = { 0 };

    if (adjtimex(&timex) == TIME_ERROR) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "clock",
                              "the clock is not synchronized, so events may be "
                              "listed out of order; install chrony");
    } else {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "clock", "synchronized");
    }
}

/* Automatic updates run on all nodes in the same night. */
static void check_updates(json_t *findings)
{
    g_autofree char *text = output_of(KMR_ARGV("apt-config", "dump"));

    if (!strstr(text, "APT::Periodic::Unattended-Upgrade \"1\"")) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "updates",
                              "no automatic restarts");
    } else if (!strstr(text,
                       "Unattended-Upgrade::Package-Blacklist:: \"corosync")) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "updates",
            "unattended-upgrades may restart corosync on all nodes at once; "
            "add \"corosync\"; \"pacemaker\"; \"libvirt\"; to "
            "Unattended-Upgrade::Package-Blacklist");
    } else if (strstr(text, "Unattended-Upgrade::Automatic-Reboot \"true\"")) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "updates",
            "unattended-upgrades may reboot all nodes at once; set "
            "Unattended-Upgrade::Automatic-Reboot \"false\", or a different "
            "Automatic-Reboot-Time on each node");
    } else {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "updates",
                              "no automatic restarts");
    }
}

/* ---- The replication link ---- */

static void check_link(json_t *findings, const char *address)
{
    char name[IF_NAMESIZE];
    long mbit_s;

    /* Another lookup could take long, and would find no NIC. */
    if (!g_hostname_is_ip_address(address) &&
        kmr_ctl_json_find(findings, "id", "name-unresolved")) {
        return;
    }
    if (!kmr_links_find_interface(address, name)) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_ERROR, "replication",
            "no NIC has the address %s; set replication_address in "
            "[node] of kemari.conf",
            address);
        return;
    }
    mbit_s = kmr_links_interface_mbit(KMR_SYS_NET, name);
    if (mbit_s == 0) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "replication", "%s", name);
    } else if (mbit_s < LINK_MIN_MBIT_S) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "replication",
                              "%s runs at only %ld Mbit/s, so busy guests will "
                              "be throttled; set replication_address in [node] "
                              "of kemari.conf to the address of a faster NIC",
                              name, mbit_s);
    } else {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "replication",
                              "%s, %ld Mbit/s", name, mbit_s);
    }
}

/* ---- Properties to compare between the nodes ---- */

/* Returns the host's <cpu> element from libvirt's capabilities, or null. */
static json_t *host_cpu_xml(void)
{
    g_autofree char *text = NULL;
    const char *start, *end;

    if (QUIETLY(kmr_ctl_program_virsh(KMR_ARGV("capabilities"), NULL,
                                      2 * PROGRAM_TIMEOUT_MS, &text)) != 0) {
        return json_null();
    }
    start = strstr(text, "<cpu>");
    end = start ? strstr(start, "</cpu>") : NULL;
    return end ? json_stringn(start, (size_t)(end - start) + 6) : json_null();
}

/* Returns the first line of `PATH --version`, or null. */
static json_t *emulator_version(const char *path)
{
    g_autofree char *text = output_of(KMR_ARGV(path, "--version"));

    return text[0] ? json_stringn(text, strcspn(text, "\n")) : json_null();
}

/* Gives the defaults after an error, which check_emulator() then reports. */
static void read_config(struct kmr_config *ret_config)
{
    char error[512];

    kmr_config_init(ret_config);
    if (kmr_config_read(KMR_CTL_CONFIG_FILE, ret_config, error,
                        sizeof(error)) != 0) {
        kmr_config_init(ret_config);
    }
}

json_t *kmr_ctl_doctor_node_report(void)
{
    g_autofree char *problems = NULL;
    json_t *health =
        kmr_ctl_client_query("health", KMR_CTL_CLIENT_WAIT_MS, &problems);
    json_t *findings = json_array(), *configs = json_object(), *report;
    char emulator[KMR_CONFIG_TEXT_MAX] = "";
    uint64_t start_ms = kmr_now_ms();
    struct kmr_config config;
    bool is_host;

    read_config(&config);
    is_host = !config.vote_only;
    if (kmr_ctl_doctor_conditions_add_needs(findings) && health) {
        check_kemarid(findings, problems ? problems : "");
    }
    if (health) {
        g_auto(GStrv) links =
            kmr_links_split(kmr_ctl_json_str(health, "replication_address"));

        check_nodes(findings, json_object_get(health, "nodes"));
        for (char **link = links; is_host && *link; link++) {
            check_link(findings, *link);
        }
    }
    kmr_ctl_doctor_quorum_describe(findings, !is_host);
    check_fencing(findings);
    kmr_ctl_doctor_resources_check(findings);
    check_corosync(findings);
    if (is_host) {
        check_emulator(findings, emulator);
        kmr_ctl_doctor_install_check(findings);
        kmr_ctl_doctor_memory_check(findings);
        kmr_ctl_doctor_storage_check(findings, configs);
    }
    check_clock(findings);
    check_updates(findings);
    report =
        json_pack("{s:s,s:o,s:o,s:I,s:I,s:o,s:o}", "kemari", PACKAGE_VERSION,
                  "emulator", emulator_version(emulator), "cpu",
                  is_host ? host_cpu_xml() : json_null(), "memory_kib",
                  (json_int_t)(is_host ? kmr_proc_meminfo_kib("MemTotal:") : 0),
                  "free_kib",
                  (json_int_t)(is_host ? kmr_proc_meminfo_kib("MemAvailable:")
                                       : 0),
                  "configs", configs, "findings", findings);
    /*
     * This gives kemarid's network probes some time, counted from `start_ms`.
     */
    kmr_ctl_doctor_network_check(json_object_get(report, "findings"), health,
                                 start_ms);
    if (health) {
        kmr_ctl_doctor_conditions_add_incidents(json_object_get(report,
                                                                "findings"),
                                                health);
    }
    /* The time is read last, because the receiver compares it to its own. */
    json_object_set_new(report, "time_s", json_integer(time(NULL)));
    json_decref(health);
    return report;
}
