/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Examines this node for `kemarictl doctor`. */
#include "kemarictl/ctl.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>

#include "config.h"
#include "common/clock.h"
#include "common/config.h"
#include "hypervisor/xmltree.h"
#include "common/file.h"

#define SLOW_MBIT_S 1000
#define CAPABILITIES_MAX (256u << 10)
#define SAFE_IN_SHELL                                                \
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789" \
    "+-./:=@_~"

/*
 * What is wrong on this node before the first VM, or on the morning after an
 * update. Each finding names the command that mends it.
 */

enum level { FINE, WARNING, ERROR };

static void say(json_t *findings, enum level level, const char *what,
                const char *format, ...) __attribute__((format(printf, 4, 5)));

static void say(json_t *findings, enum level level, const char *what,
                const char *format, ...)
{
    static const char *const words[] = { "ok", "warning", "error" };
    char text[1024];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    json_array_append_new(findings,
                          json_pack("{s:s,s:s,s:s}", "severity", words[level],
                                    "what", what, "text", text));
}

/* What a command prints, without its last newline; false: it failed. */
static bool output(const char *command, char *ret_text, size_t size)
{
    FILE *pipe = popen(command, "re");
    size_t len = pipe ? fread(ret_text, 1, size - 1, pipe) : 0;

    ret_text[len] = '\0';
    while (len > 0 && ret_text[len - 1] == '\n') {
        ret_text[--len] = '\0';
    }
    return pipe && pclose(pipe) == 0;
}

static bool file_has(const char *path, const char *text)
{
    g_autofree char *all = NULL;

    return g_file_get_contents(path, &all, NULL, NULL) && strstr(all, text);
}

static void look_at_kemarid(json_t *findings, const char *health,
                            const char *lacks)
{
    if (!health || !*health) {
        say(findings, ERROR, "kemarid",
            "does not answer: systemctl start kemarid");
        return;
    }
    if (!*lacks) {
        say(findings, FINE, "kemarid", "has all that it needs");
    }
    while (*lacks) {
        size_t len = strcspn(lacks, "\n");

        say(findings, ERROR, "kemarid", "%.*s", (int)len, lacks);
        lacks += len + (lacks[len] == '\n');
    }
}

static bool is_heard(const json_t *nodes, const char *name)
{
    const json_t *node;
    size_t i;

    json_array_foreach(nodes, i, node) {
        if (strcmp(kmr_ctl_text(node, "node"), name) == 0) {
            return true;
        }
    }
    return false;
}

/* What watches their hardware, and who has no kemarid at all. */
static void look_at_nodes(json_t *findings, const json_t *nodes)
{
    const xmlNode *known = kmr_ctl_pacemaker("nodes");
    const json_t *node;
    bool fine = true;
    size_t i;

    for (const xmlNode *n = known ? known->children : NULL; n; n = n->next) {
        char name[256];

        if (kmr_xml_is(n, "node") && kmr_xml_prop_is(n, "online", "true") &&
            kmr_xml_prop(n, "name", name, sizeof(name)) &&
            !is_heard(nodes, name)) {
            fine = false;
            say(findings, ERROR, "nodes",
                "%s has no kemarid: there, systemctl enable --now kemarid",
                name);
        }
    }
    json_array_foreach(nodes, i, node) {
        const char *watched = kmr_ctl_text(node, "watched");

        if (strcmp(watched, "watched") != 0) {
            fine = false;
            say(findings, WARNING, "hardware",
                "of %s is not watched (%s): there, systemctl enable --now "
                "kemari-mced",
                kmr_ctl_text(node, "node"), watched);
        }
    }
    if (fine) {
        say(findings, FINE, "nodes", "%zu, the hardware of each is watched",
            json_array_size(nodes));
    }
}

static void look_at_fencing(json_t *findings)
{
    const xmlNode *resources = kmr_ctl_pacemaker("resources");
    const xmlNode *options =
        kmr_xml_child(kmr_ctl_pacemaker("summary"), "cluster_options");
    unsigned active = 0;
    char agent[256];

    if (!resources) {
        say(findings, ERROR, "pacemaker", "does not answer: pcs cluster start");
        return;
    }
    for (const xmlNode *n = resources->children; n; n = n->next) {
        active += kmr_xml_prop(n, "resource_agent", agent, sizeof(agent)) &&
                  strncmp(agent, "stonith:", 8) == 0 &&
                  kmr_xml_prop_is(n, "active", "true") &&
                  kmr_xml_prop_is(n, "failed", "false");
    }
    if (kmr_xml_prop_is(options, "stonith-enabled", "false")) {
        say(findings, ERROR, "fencing",
            "is switched off: a VM on shared disks waits for ever for a node "
            "that is silent: pcs property set stonith-enabled=true");
    } else if (active == 0) {
        say(findings, ERROR, "fencing",
            "has no device that works: pcs stonith create ... (an example is "
            "cluster-configs/pcs-setup), pcs stonith status");
    } else if (!output("timeout 5 stonith_admin --history '*' 2>/dev/null | "
                       "grep -q ' successful: '",
                       agent, sizeof(agent))) {
        say(findings, WARNING, "fencing",
            "was not tried since the cluster was started: pcs stonith fence "
            "NODE, one that runs no VM");
    } else {
        say(findings, FINE, "fencing", "%u device%s", active,
            active == 1 ? "" : "s");
    }
}

/* The agent does not override an on-fail that the operator has set. */
static void look_at_operations(json_t *findings)
{
    static char text[CAPABILITIES_MAX];
    xmlDoc *doc;
    xmlNode *first;

    if (!output("timeout 5 cibadmin --query --no-children --xpath \"//primitive"
                "[@provider='kemari'][operations/op[@name='demote' or "
                "@name='stop'][@on-fail!='block']]\" 2>/dev/null",
                text, sizeof(text))) {
        return;
    }
    doc = kmr_xml_parse(text, strlen(text));
    first = doc ? xmlDocGetRootElement(doc) : NULL;
    if (kmr_xml_is(first, "xpath-query")) {
        first = first->children;
    }
    for (const xmlNode *n = first; n; n = n->next) {
        char id[128];

        if (kmr_xml_is(n, "primitive") &&
            kmr_xml_prop(n, "id", id, sizeof(id))) {
            say(findings, WARNING, "resources",
                "%s has an on-fail with which a drain can shut the guest down: "
                "pcs resource update %s op demote timeout=240s op stop "
                "timeout=120s",
                id, id);
        }
    }
    xmlFreeDoc(doc);
}

static void look_at_corosync(json_t *findings)
{
    char text[256];

    if (geteuid() != 0) {
        say(findings, WARNING, "encryption",
            "only root can see it: sudo kemarictl doctor");
    } else if (!output("timeout 5 corosync-cmapctl -g totem.crypto_cipher "
                       "2>/dev/null",
                       text, sizeof(text)) ||
               strstr(text, "= none")) {
        say(findings, ERROR, "encryption",
            "corosync has none: who can send to the cluster's network is root "
            "on all nodes: pcs cluster config update totem "
            "crypto_cipher=aes256 crypto_hash=sha256");
    } else {
        say(findings, FINE, "encryption", "%s",
            strstr(text, "= ") ? strstr(text, "= ") + 2 : text);
    }
}

/* libvirtd's profile lets it run what is in /usr/bin, else what it names. */
static void look_at_emulator(json_t *findings, const char *config_path,
                             char ret_path[KMR_CONFIG_TEXT_MAX])
{
    struct kmr_config config;
    char folder[KMR_CONFIG_TEXT_MAX], error[512];
    const char *path;
    int err;

    kmr_config_init(&config);
    err = kmr_config_read(config_path, &config, error, sizeof(error));
    if (err < 0 && err != -ENOENT) {
        say(findings, ERROR, "kemari.conf", "%s", error);
        return;
    }
    path = kmr_config_emulator(&config);
    if (!strchr(path, '/')) {
        say(findings, WARNING, "emulator",
            "%s is not there, and kemari.conf names none: each domain has "
            "to name one with Kemari's patches",
            KMR_EMULATOR);
        return;
    }
    snprintf(ret_path, KMR_CONFIG_TEXT_MAX, "%s", path);
    snprintf(folder, sizeof(folder), "%.*s/", (int)(strrchr(path, '/') - path),
             path);
    if (file_has("/sys/kernel/security/apparmor/profiles",
                 "libvirtd (enforce)") &&
        strcmp(folder, "/usr/bin/") != 0 &&
        !file_has("/etc/apparmor.d/usr.sbin.libvirtd", folder) &&
        !file_has("/etc/apparmor.d/local/usr.sbin.libvirtd", folder)) {
        say(findings, ERROR, "emulator",
            "AppArmor keeps libvirtd from running %s: add '%s PUx,' to "
            "/etc/apparmor.d/local/usr.sbin.libvirtd, '%s rmix,' to "
            "/etc/apparmor.d/local/abstractions/libvirt-qemu, and systemctl "
            "reload apparmor",
            path, path, path);
    } else {
        say(findings, FINE, "emulator", "%s", path);
    }
}

static void look_at_clock(json_t *findings)
{
    struct timex timex = { 0 };

    if (adjtimex(&timex) == TIME_ERROR) {
        say(findings, WARNING, "clock",
            "is not synchronised: the events of the nodes can't be put in "
            "order: apt install chrony");
    } else {
        say(findings, FINE, "clock", "synchronised");
    }
}

/* What one node does by itself at night, all do on the same one. */
static void look_at_updates(json_t *findings)
{
    char text[16384];

    if (!output("timeout 5 apt-config dump 2>/dev/null", text, sizeof(text)) ||
        !strstr(text, "APT::Periodic::Unattended-Upgrade \"1\"")) {
        say(findings, FINE, "updates", "restart nothing by themselves");
    } else if (!strstr(text,
                       "Unattended-Upgrade::Package-Blacklist:: \"corosync")) {
        say(findings, WARNING, "updates",
            "unattended-upgrades may restart corosync on all nodes at once: "
            "add \"corosync\"; \"pacemaker\"; \"libvirt\"; to "
            "Unattended-Upgrade::Package-Blacklist");
    } else if (strstr(text, "Unattended-Upgrade::Automatic-Reboot \"true\"")) {
        say(findings, WARNING, "updates",
            "unattended-upgrades may reboot all nodes at the same minute: set "
            "Unattended-Upgrade::Automatic-Reboot \"false\", or another "
            "Automatic-Reboot-Time on each node");
    } else {
        say(findings, FINE, "updates", "restart nothing by themselves");
    }
}

/* ---- the link between QEMUs ---- */

/* The interface that has this address; false: none has it. */
static bool find_interface(const char *address, char ret_name[IF_NAMESIZE])
{
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *wanted = NULL;
    struct ifaddrs *all = NULL;
    bool found = false;

    if (getaddrinfo(address, NULL, &hints, &wanted) == 0 &&
        getifaddrs(&all) == 0) {
        for (const struct ifaddrs *at = all; at && !found; at = at->ifa_next) {
            char text[2][NI_MAXHOST];

            found = at->ifa_addr &&
                    at->ifa_addr->sa_family == wanted->ai_family &&
                    getnameinfo(at->ifa_addr, wanted->ai_addrlen, text[0],
                                NI_MAXHOST, NULL, 0, NI_NUMERICHOST) == 0 &&
                    getnameinfo(wanted->ai_addr, wanted->ai_addrlen, text[1],
                                NI_MAXHOST, NULL, 0, NI_NUMERICHOST) == 0 &&
                    strcmp(text[0], text[1]) == 0;
            if (found) {
                snprintf(ret_name, IF_NAMESIZE, "%s", at->ifa_name);
            }
        }
    }
    freeifaddrs(all);
    if (wanted) {
        freeaddrinfo(wanted);
    }
    return found;
}

/* 0: unknown, as of virtual cards, and of a bridge: its taps say 10 Mbit/s. */
static long speed_of(const char *interface)
{
    char path[128], text[32];

    snprintf(path, sizeof(path), "/sys/class/net/%s/bridge", interface);
    if (access(path, F_OK) == 0) {
        return 0;
    }
    kmr_file_line(text, sizeof(text), "/sys/class/net/%s/speed", interface);
    return MAX(atol(text), 0);
}

static void look_at_link(json_t *findings, const char *address)
{
    char name[IF_NAMESIZE];
    long mbit_s;

    if (!find_interface(address, name)) {
        say(findings, ERROR, "replication",
            "no network card has the address %s: set replication_address in "
            "[node] of kemari.conf",
            address);
        return;
    }
    mbit_s = speed_of(name);
    if (mbit_s == 0) {
        say(findings, FINE, "replication", "%s", name);
    } else if (mbit_s < SLOW_MBIT_S) {
        say(findings, WARNING, "replication",
            "%s has %ld Mbit/s, and a guest that writes faster is held back: "
            "name another card's address as replication_address in [node] of "
            "kemari.conf",
            name, mbit_s);
    } else {
        say(findings, FINE, "replication", "%s, %ld Mbit/s", name, mbit_s);
    }
}

/* ---- what has to be held against other nodes ---- */

static long long read_kib(const char *name)
{
    char text[4096];
    const char *line;

    kmr_file_read(text, sizeof(text), "/proc/meminfo");
    line = strstr(text, name);
    return line ? atoll(line + strlen(name)) : 0;
}

/* As libvirt sees the processor, without what changes from start to start. */
static json_t *look_at_cpu(void)
{
    static char text[CAPABILITIES_MAX];
    const char *start, *end;

    if (!output("timeout 10 virsh --quiet capabilities 2>/dev/null", text,
                sizeof(text))) {
        return json_null();
    }
    start = strstr(text, "<cpu>");
    end = start ? strstr(start, "</cpu>") : NULL;
    return end ? json_stringn(start, (size_t)(end - start) + 6) : json_null();
}

/* The first line of what `PATH --version` says. */
static json_t *look_at_version(const char *path)
{
    char command[KMR_CONFIG_TEXT_MAX + 32], text[512];

    if (!*path || strspn(path, SAFE_IN_SHELL) != strlen(path)) {
        return json_null();
    }
    snprintf(command, sizeof(command), "timeout 5 %s --version", path);
    if (!output(command, text, sizeof(text))) {
        return json_null();
    }
    text[strcspn(text, "\n")] = '\0';
    return json_string(text);
}

json_t *kmr_ctl_examine(const char *health, const char *lacks,
                        const char *config_path)
{
    json_t *root = health ? json_loads(health, 0, NULL) : NULL;
    json_t *findings = json_array(), *facts;
    char emulator[KMR_CONFIG_TEXT_MAX] = "";
    uint64_t begun_ms = kmr_now_ms();

    look_at_kemarid(findings, health, lacks ? lacks : "");
    if (root) {
        look_at_nodes(findings, json_object_get(root, "nodes"));
        if (json_object_get(root, "replication_address")) {
            look_at_link(findings, kmr_ctl_text(root, "replication_address"));
        }
    }
    look_at_fencing(findings);
    look_at_operations(findings);
    look_at_corosync(findings);
    look_at_emulator(findings, config_path, emulator);
    look_at_clock(findings);
    look_at_updates(findings);
    facts =
        json_pack("{s:s,s:o,s:o,s:I,s:I,s:o}", "kemari", PACKAGE_VERSION,
                  "emulator", look_at_version(emulator), "cpu", look_at_cpu(),
                  "memory_kib", (json_int_t)read_kib("MemTotal:"), "free_kib",
                  (json_int_t)read_kib("MemAvailable:"), "findings", findings);
    kmr_ctl_examine_network(json_object_get(facts, "findings"), root, begun_ms);
    /* the last thing: who asks holds it against his own clock */
    json_object_set_new(facts, "time_s", json_integer(time(NULL)));
    json_decref(root);
    return facts;
}
