/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Inspects this node's settings, its peers' ports, and what the VMs need. */
#include "kemarictl/doctor/survey.h"

#include <errno.h>
#include <ifaddrs.h>
#include <linux/capability.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <glib.h>

#include "cluster/links.h"
#include "common/file.h"
#include "hypervisor/bridge.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/doctor/bond.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/definition_file.h"
#include "kemarictl/vm/vm_resource.h"
#include "storage/image.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define STATE_FREE_MIN_BYTES (256u * 1024)
#define STATE_FREE_MIN_FILES 16u
#define SBD_DEFAULT_TIMEOUT_S 5
#define LOOKUP_TIMEOUT_MS 3000u
#define CONNECT_TIMEOUT_S 4 /* for three SYNs */
/* These keep a survey within kemarid's limit. */
#define LACKS_MAX 48u
#define NAMES_MAX 8u
#define TEXT_MAX 255u

#define FILES                                                    \
    "(devices/disk//source/@file | devices/disk//source/@dev | " \
    "os/loader[text()] | " KMR_CTL_READ_ONLY_FILES ")"
#define LOWER_DEVICES "(devices/interface[@type='direct']/source/@dev)"
#define SERVERS "(devices/disk//source/host/@name)"

/* ---- The settings ---- */

/* Returns SBD_WATCHDOG_TIMEOUT, or 0 if there is no such file. */
static long sbd_timeout_s(const char *path)
{
    g_autofree char *text = NULL;
    g_auto(GStrv) lines = NULL;
    long timeout_s = SBD_DEFAULT_TIMEOUT_S;

    if (!g_file_get_contents(path, &text, NULL, NULL)) {
        return 0;
    }
    lines = g_strsplit(text, "\n", -1);
    for (char **line = lines; *line; line++) {
        if (g_str_has_prefix(g_strchug(*line), "SBD_WATCHDOG_TIMEOUT=")) {
            timeout_s = strtol(*line + strcspn(*line, "0123456789"), NULL, 10);
        }
    }
    return CLAMP(timeout_s, 1, G_MAXINT);
}

json_t *kmr_ctl_survey_settings(void)
{
    struct stat file;
    bool exposed = stat(KMR_CTL_CONFIG_FILE, &file) == 0 &&
                   kmr_ctl_definition_file_is_exposed(&file);
    long debian_s = sbd_timeout_s("/etc/default/sbd");
    long others_s = sbd_timeout_s("/etc/sysconfig/sbd");

    return json_pack("{s:I, s:b, s:b, s:b}", "sbd_s",
                     (json_int_t)MAX(debian_s, others_s), "vote_only",
                     kmr_ctl_settings()->vote_only, "lock_manager",
                     kmr_image_has_lock_manager(), "settings_exposed", exposed);
}

/* ---- What the VMs need ---- */

static json_t *bounded_text(const char *text)
{
    g_autofree char *valid =
        g_utf8_make_valid(text, (gssize)MIN(strlen(text), TEXT_MAX));

    return json_string(valid);
}

static void add_lack(json_t *survey, const char *resource, const char *kind,
                     const char *name)
{
    json_t *lacks = json_object_get(survey, "lacks");

    if (json_array_size(lacks) < LACKS_MAX) {
        json_array_append_new(lacks, json_pack("{s:s, s:s, s:o}", "resource",
                                               resource, "kind", kind, "name",
                                               bounded_text(name)));
    }
}

static bool resolves(const char *const *getent)
{
    return QUIETLY(
               kmr_ctl_program_run(getent, NULL, LOOKUP_TIMEOUT_MS, NULL)) == 0;
}

/* Notes a host name that is not in /etc/hosts. */
static void look_up(json_t *survey, const char *name)
{
    json_t *names = json_object_get(survey, "names");

    if (name && *name && !g_hostname_is_ip_address(name) &&
        !strchr(name, '%') && json_array_size(names) < NAMES_MAX &&
        !kmr_ctl_json_find(names, "name", name) &&
        !resolves(KMR_ARGV("getent", "-s", "files", "hosts", "--", name))) {
        json_array_append_new(
            names,
            json_pack("{s:o, s:b}", "name", bounded_text(name), "resolves",
                      resolves(KMR_ARGV("getent", "ahosts", "--", name))));
    }
}

static void inspect_file(json_t *survey,
                         const struct kmr_ctl_definition *definition,
                         const xmlNode *name)
{
    g_autofree char *path = kmr_xml_text(name);
    const xmlNode *disk = kmr_xml_find(name, "../parent::disk");
    bool creatable = !definition->file && !kmr_xml_is(name, "loader") &&
                     (disk && kmr_domxml_is_writable(disk)
                          ? definition->storage == KMR_CTL_STORAGE_REPLICATED
                          : !xmlStrEqual(name->name, BAD_CAST "dev"));
    struct stat file;

    if (path && stat(path, &file) != 0 && errno == ENOENT) {
        add_lack(survey, definition->vm, creatable ? "image" : "file", path);
    }
}

/* Inspects what kemari-reserve needs, without a command to the storage. */
static void inspect_reserved(json_t *survey,
                             const struct kmr_ctl_definition *definition)
{
    g_auto(GStrv) disks = NULL;

    QUIETLY(kmr_ctl_reservation_disks(definition->xml, &disks));
    for (char **disk = disks; disk && *disk; disk++) {
        bool is_scsi = g_str_has_prefix(*disk, "/");
        const char *tool = is_scsi ? "sg_persist" : "nbdinfo";
        g_autofree char *found = g_find_program_in_path(tool);

        if (!found && !g_str_has_prefix(*disk, "rbd:")) {
            add_lack(survey, definition->vm, "file", tool);
        }
        if (is_scsi && prctl(PR_CAPBSET_READ, CAP_SYS_RAWIO) == 0) {
            add_lack(survey, definition->vm, "file",
                     "CAP_SYS_RAWIO in kemarid's unit");
        }
        if (kmr_ctl_reservation_has_multipath_key(*disk)) {
            add_lack(survey, definition->vm, "multipath", *disk);
        }
    }
}

static void inspect_vm(json_t *survey, const xmlNode *primitive)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        kmr_ctl_definition_of_primitive(primitive);
    g_autoptr(xmlDoc) doc =
        definition ? kmr_xml_parse(definition->xml, strlen(definition->xml))
                   : NULL;
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    const xmlNode *root = xmlDocGetRootElement(doc), *n;

    if (!definition || !root) {
        if (resource.config[0]) {
            add_lack(survey, resource.id, "config", resource.config);
        }
        return;
    }
    for (int i = 1; (n = kmr_xml_findf(root, FILES "[%d]", i)); i++) {
        inspect_file(survey, definition, n);
    }
    for (int i = 1; (n = kmr_xml_findf(root, SERVERS "[%d]", i)); i++) {
        g_autofree char *server = kmr_xml_text(n);

        look_up(survey, server);
    }
    for (int i = 1; (n = kmr_xml_findf(root, LOWER_DEVICES "[%d]", i)); i++) {
        g_autofree char *device = kmr_xml_text(n);

        if (device && if_nametoindex(device) == 0) {
            add_lack(survey, definition->vm, "file", device);
        }
    }
    if (definition->storage == KMR_CTL_STORAGE_RESERVED) {
        inspect_reserved(survey, definition);
    }
}

/* A bridge of Open vSwitch forwards even while its own device is down. */
static bool is_down_linux_bridge(const char *name)
{
    char text[32];

    return kmr_file_read(text, sizeof(text), KMR_SYS_NET "/%s/bridge/stp_state",
                         name) > 0 &&
           kmr_file_read(text, sizeof(text), KMR_SYS_NET "/%s/flags", name) >
               0 &&
           !(strtoul(text, NULL, 0) & IFF_UP);
}

/* Only a running guest shows the bridge behind a network of libvirt. */
static void inspect_bridges(json_t *survey,
                            const struct kmr_info_status *status)
{
    KMR_INFO_EACH(pair, status->pairs) {
        KMR_INFO_EACH(bridge, pair->network.bridges) {
            if (if_nametoindex(bridge) == 0 || is_down_linux_bridge(bridge)) {
                add_lack(survey, pair->name, "bridge", bridge);
            }
        }
    }
}

static bool is_running(const struct ifaddrs *all, const struct addrinfo *wanted)
{
    char own[NI_MAXHOST], text[NI_MAXHOST];

    if (getnameinfo(wanted->ai_addr, wanted->ai_addrlen, text, sizeof(text),
                    NULL, 0, NI_NUMERICHOST) != 0) {
        return false;
    }
    for (const struct ifaddrs *each = all; each; each = each->ifa_next) {
        if ((each->ifa_flags & IFF_RUNNING) && each->ifa_addr &&
            each->ifa_addr->sa_family == wanted->ai_family &&
            getnameinfo(each->ifa_addr, wanted->ai_addrlen, own, sizeof(own),
                        NULL, 0, NI_NUMERICHOST) == 0 &&
            strcmp(own, text) == 0) {
            return true;
        }
    }
    return false;
}

/* A name gets the benefit of the doubt, and so do Corosync's own links. */
static bool are_all_down(char **links)
{
    const struct addrinfo hints = { .ai_flags = AI_NUMERICHOST };
    struct ifaddrs *all = NULL;
    bool down = *links && getifaddrs(&all) == 0;

    for (char **link = links; down && *link; link++) {
        struct addrinfo *address;

        down = getaddrinfo(*link, NULL, &hints, &address) == 0;
        if (down) {
            down = !is_running(all, address);
            freeaddrinfo(address);
        }
    }
    freeifaddrs(all);
    return down;
}

/*
 * Unless the port `listens`, the host's kernel answers with a reset, and only
 * ICMP or silence gives a firewall away. Another row has a name that does not
 * resolve.
 */
static bool is_blocked(const char *host, long long port, bool listens)
{
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    const struct timeval timeout = { .tv_sec = CONNECT_TIMEOUT_S };
    const struct linger reset = { .l_onoff = 1 };
    const int on = 1, off = 0;
    g_autofree char *service = g_strdup_printf("%lld", port);
    KMR_CTL_FD_AUTO int fd = -1;
    struct addrinfo *at;
    bool blocked;

    if (getaddrinfo(host, service, &hints, &at) != 0) {
        return false;
    }
    fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    setsockopt(fd, SOL_IP, IP_RECVERR, &on, sizeof(on));
    setsockopt(fd, SOL_IPV6, IPV6_RECVERR, &on, sizeof(on));
    /* A QEMU that has just taken the port gets a reset for the last ACK. */
    setsockopt(fd, SOL_TCP, TCP_QUICKACK, &off, sizeof(off));
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    blocked = fd >= 0 && connect(fd, at->ai_addr, at->ai_addrlen) != 0 &&
              (listens || errno != ECONNREFUSED ||
               recv(fd, NULL, 0, MSG_ERRQUEUE) >= 0);
    freeaddrinfo(at);
    return blocked;
}

/* A standby can get any port of the range, so each one has to pass. */
static bool has_blocked_port(const char *host, const json_t *listener)
{
    const json_t *ports = json_object_get(listener, "open_ports"), *port;
    size_t i;

    json_array_foreach(ports, i, port) {
        if (is_blocked(host, json_integer_value(port), true)) {
            return true;
        }
    }
    return json_array_size(ports) == 0 &&
           is_blocked(host, kmr_ctl_json_int(listener, "port"), false);
}

/* Returns the member if none of its replication addresses admits a stream. */
static void *try_member(void *data)
{
    const struct kmr_info_member *member = data;
    const json_t *listener = json_object_get(member->survey, "listener");
    g_auto(GStrv) links =
        kmr_links_split(kmr_ctl_json_str(listener, "addresses"));
    bool blocked = *links;

    for (char **link = links; blocked && *link; link++) {
        blocked = has_blocked_port(g_strstrip(g_strdelimit(*link, "[]", ' ')),
                                   listener);
    }
    return blocked ? data : NULL;
}

/* The tries run in parallel, because each blocked one takes seconds. */
static json_t *list_unreachable(const struct kmr_info_status *status,
                                const char *node)
{
    g_autoptr(GPtrArray) threads = g_ptr_array_new();
    json_t *names = json_array();

    KMR_INFO_EACH(member, status->members) {
        if (!g_str_equal(member->name, node)) {
            g_ptr_array_add(threads, g_thread_new("port", try_member, member));
        }
    }
    for (size_t i = 0; i < threads->len; i++) {
        const struct kmr_info_member *member = g_thread_join(threads->pdata[i]);

        if (member) {
            json_array_append_new(names, json_string(member->name));
        }
    }
    return names;
}

/*
 * Returns the list `names` as addresses, to g_free(). A name that only DNS
 * knows stays as it is, or the timeouts would change with each outage.
 */
static char *to_addresses(const char *names)
{
    g_auto(GStrv) list = kmr_links_split(names);

    for (char **name = list; *name; name++) {
        g_autofree char *line = NULL;

        if (!g_hostname_is_ip_address(*name) &&
            QUIETLY(kmr_ctl_program_run(KMR_ARGV("getent", "-s", "files",
                                                 "hosts", "--", *name),
                                        NULL, LOOKUP_TIMEOUT_MS, &line)) == 0) {
            g_free(*name);
            *name = g_strndup(line, strcspn(line, " "));
        }
    }
    return g_strjoinv(" ", list);
}

/* Without Corosync's `links`, the last result of kemarid's survey stays. */
static void inspect_bonds(json_t *survey, const char *links)
{
    const char *configured = kmr_ctl_settings()->replication_address;
    g_autofree char *streams = to_addresses(*configured ? configured : links);
    json_auto_t *unmonitored = json_array();

    if (*links) {
        kmr_ctl_bond_list_unmonitored(links, unmonitored);
        kmr_ctl_bond_list_unmonitored(streams, unmonitored);
        json_object_set(survey, "unmonitored_bonds", unmonitored);
        json_object_set_new(survey, "bond", kmr_ctl_bond_find_common(links));
        json_object_set_new(survey, "stream_pause_ms",
                            json_integer(
                                kmr_ctl_bond_longest_pause_ms(streams)));
    }
}

/* kemarid runs as root, so the reserved blocks count as free. */
static bool is_state_full(void)
{
    struct statvfs fs;

    return statvfs(STATE_DIR, &fs) == 0 &&
           ((fs.f_flag & ST_RDONLY) ||
            (fs.f_blocks && fs.f_bfree * fs.f_frsize < STATE_FREE_MIN_BYTES) ||
            (fs.f_files && fs.f_ffree < STATE_FREE_MIN_FILES));
}

json_t *kmr_ctl_survey_node(const char *node, const json_t *request)
{
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };
    g_auto(GStrv) links =
        kmr_links_split(kmr_ctl_settings()->replication_address);
    json_t *survey = kmr_ctl_survey_settings();
    KMR_INFO_AUTO struct kmr_info_status *status = NULL;

    json_object_update_new(survey,
                           json_pack("{s:b, s:[], s:[]}", "state_full",
                                     is_state_full(), "lacks", "names"));
    if (kmr_ctl_settings()->vote_only) {
        return survey;
    }
    for (char **link = links; *link; link++) {
        look_up(survey, *link);
    }
    inspect_bonds(survey, kmr_ctl_json_str(request, "links"));
    json_object_set_new(survey, "link_down", json_boolean(are_all_down(links)));
    status = kmr_ctl_client_status(KMR_CTL_CLIENT_WAIT_MS);
    json_object_set_new(survey, "unreachable", list_unreachable(status, node));
    inspect_bridges(survey, status);
    QUIETLY(kmr_ctl_cib_read(&cib));
    for (const xmlNode *n = kmr_xml_find(cib.config, ".//" KMR_CTL_CIB_VM); n;
         n = kmr_xml_find(n, "following::" KMR_CTL_CIB_VM "[1]")) {
        inspect_vm(survey, n);
    }
    return survey;
}
