/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads libvirt's status file of a domain. See live_domain.h. */
#include "hypervisor/live_domain.h"

#include <glob.h>
#include <netinet/ether.h>
#include <stdlib.h>
#include <string.h>

#include "common/file.h"
#include "common/vm_id.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"

#define STATUS_FILE "/run/libvirt/qemu/%s.xml"
#define SWTPM_PID_FILE "/run/libvirt/qemu/swtpm/%s-*-swtpm.pid"
#define NBD_PORT 10809
#define CEPH_V1_PORT 6789
#define CEPH_V2_PORT 3300

/*
 * The guest itself changes other parts, such as its balloon. <actual> is what
 * a NIC has got from a libvirt network.
 */
static const char settings[] =
    "cputune | memtune | blkiotune | numatune | iothreadids | perf | "
    "on_poweroff | on_reboot | on_crash | devices/disk/iotune | "
    "devices/graphics/@*[starts-with(name(), 'passwd')] | "
    "devices/interface//*[self::source or self::vlan or self::filterref or "
    "self::bandwidth or self::port or self::virtualport or self::coalesce]";

static uint64_t hash_settings(const xmlNode *domain)
{
    g_autoptr(GChecksum) sum = g_checksum_new(G_CHECKSUM_SHA256);
    xmlBuffer *text = xmlBufferCreate();
    uint64_t digest[4];
    gsize size = sizeof(digest);
    xmlNode *found;

    for (int i = 1; (found = kmr_xml_findf(domain, "(%s)[%d]", settings, i));
         i++) {
        xmlNodeDump(text, domain->doc, found, 0, 0);
    }
    g_checksum_update(sum, xmlBufferContent(text), xmlBufferLength(text));
    g_checksum_get_digest(sum, (guint8 *)digest, &size);
    xmlBufferFree(text);
    return digest[0] | 1;
}

static bool read_nic(const xmlNode *interface, struct kmr_live_nic *nic)
{
    char mac[32];

    kmr_xml_prop(kmr_xml_find(interface,
                              ".//source[@bridge][../virtualport/@type="
                              "'openvswitch']"),
                 "bridge", nic->ovs_bridge, sizeof(nic->ovs_bridge));
    nic->restricted =
        kmr_xml_find(interface, "filterref | .//vlan[@trunk='yes']");
    kmr_xml_prop(kmr_xml_child(interface, "mac"), "address", mac, sizeof(mac));
    return ether_aton_r(mac, (struct ether_addr *)nic->mac) &&
           kmr_xml_prop(kmr_xml_child(interface, "target"), "dev", nic->tap,
                        sizeof(nic->tap));
}

static void append_server(GString *uris, const char *protocol,
                          const xmlNode *host, int default_port)
{
    g_autofree char *name = kmr_xml_text(kmr_xml_find(host, "@name"));
    g_autofree char *port = kmr_xml_text(kmr_xml_find(host, "@port"));
    g_autofree char *export =
        kmr_xml_text(kmr_xml_find(host, "../@name[../@protocol='nbd']"));
    g_autofree char *path = export ? g_strconcat("/", export, NULL) : NULL;
    g_autofree char *uri = g_uri_join(G_URI_FLAGS_NONE, protocol, NULL, name,
                                      port ? atoi(port) : default_port,
                                      path ? path : "", NULL, NULL);

    g_string_append_printf(uris, "%s%s", uris->len ? " " : "", uri);
}

/* Returns the path or the servers of a <source>, to g_free(), or NULL. */
static char *locate(const xmlNode *source)
{
    g_autoptr(GString) uris = g_string_new(NULL);
    const xmlNode *host;

    for (int i = 1; (host = kmr_xml_findf(source, "host[@name][%d]", i)); i++) {
        if (kmr_xml_prop_is(source, "protocol", "nbd")) {
            append_server(uris, "nbd", host, NBD_PORT);
        } else if (kmr_xml_prop_is(source, "protocol", "rbd")) {
            append_server(uris, "rbd", host, CEPH_V2_PORT);
            if (!kmr_xml_find(host, "@port")) {
                append_server(uris, "rbd", host, CEPH_V1_PORT);
            }
        }
    }
    return uris->len ? g_strdup(uris->str)
                     : kmr_xml_text(kmr_xml_find(source, "@file | @dev"));
}

static char **list_sources(const xmlNode *domain, const char *predicate)
{
    static const char sources[] = "devices/disk[@device='disk']//source";
    g_autoptr(GStrvBuilder) list = g_strv_builder_new();
    xmlNode *found;

    for (int i = 1;
         (found = kmr_xml_findf(domain, "(%s[%s])[%d]", sources, predicate, i));
         i++) {
        g_autofree char *path = locate(found);

        if (path) {
            g_strv_builder_add(list, path);
        }
    }
    return g_strv_builder_end(list);
}

static char **list_paths(const xmlNode *domain, const char *sources)
{
    g_autoptr(GStrvBuilder) list = g_strv_builder_new();
    xmlNode *found;

    for (int i = 1; (found = kmr_xml_findf(domain, "(%s/@file | %s/@dev)[%d]",
                                           sources, sources, i));
         i++) {
        g_autofree char *path = kmr_xml_text(found);

        if (path && g_path_is_absolute(path)) {
            g_strv_builder_add(list, path);
        }
    }
    return g_strv_builder_end(list);
}

static void add_swtpm(struct kmr_live_domain *live, const xmlNode *domain)
{
    g_autofree char *id = kmr_xml_text(kmr_xml_find(domain, "@id"));
    g_autofree char *uuid = kmr_xml_text(kmr_xml_child(domain, "uuid"));
    g_autofree char *pattern = NULL;
    unsigned count = g_strv_length(live->files);
    char pid[16];
    glob_t found;

    if (!id || !uuid ||
        !kmr_xml_find(domain, "devices/tpm/backend[@type='emulator']")) {
        return;
    }
    live->files = g_renew(char *, live->files, count + 2);
    live->files[count] = g_strdup_printf(KMR_SWTPM_DIR "/%s/tpm2", uuid);
    live->files[count + 1] = NULL;
    /* libvirt abbreviates the domain's name there, but its ID is unique. */
    pattern = g_strdup_printf(SWTPM_PID_FILE, id);
    if (glob(pattern, 0, NULL, &found) == 0) {
        kmr_file_read(pid, sizeof(pid), "%s", found.gl_pathv[0]);
        kmr_proc_read(atoi(pid), &live->swtpm);
        globfree(&found);
    }
}

char *kmr_live_domain_status_file(const char *vm)
{
    g_autofree char *name = kmr_vm_id_name(vm);

    return g_strdup_printf(STATUS_FILE, name);
}

char *kmr_live_domain_display(const xmlNode *domain)
{
    const xmlNode *server =
        kmr_xml_find(domain, "devices/graphics[@type='vnc' or @type='spice']"
                             "[@port > 0 or @tlsPort > 0 or listen/@socket]");
    const char *type = kmr_xml_prop_is(server, "type", "vnc") ? "vnc" : "spice";
    g_autofree char *path =
        kmr_xml_text(kmr_xml_find(server, "listen/@socket"));
    g_autofree char *host =
        kmr_xml_text(kmr_xml_find(server, "listen/@address[.!='0.0.0.0']"
                                          "[.!='::']"));
    g_autofree char *port = kmr_xml_text(kmr_xml_find(server, "@port[. > 0]"));
    g_autofree char *tls =
        kmr_xml_text(kmr_xml_find(server, "@tlsPort[. > 0]"));
    g_autofree char *query = tls ? g_strconcat("tls-port=", tls, NULL) : NULL;

    if (!server) {
        return NULL;
    }
    return path ? g_strconcat(type, "+unix://", path, NULL)
                : g_uri_join(G_URI_FLAGS_NONE, type, NULL,
                             host ? host : g_get_host_name(),
                             port ? MIN(atoi(port), G_MAXUINT16) : -1, "",
                             query, NULL);
}

void kmr_live_domain_clear(struct kmr_live_domain *live)
{
    g_free(live->display);
    g_strfreev(live->files);
    g_strfreev(live->volumes);
    g_strfreev(live->read_only);
    g_strfreev(live->bases);
    *live = (struct kmr_live_domain){ 0 };
}

void kmr_live_domain_update(struct kmr_live_domain *live, const char *vm)
{
    g_autofree char *path = kmr_live_domain_status_file(vm);
    g_autoptr(xmlDoc) doc = NULL;
    const xmlNode *domain;
    struct stat file;
    char pid[16];

    if (stat(path, &file) != 0 ||
        (file.st_ino == live->file.st_ino &&
         !memcmp(&file.st_mtim, &live->file.st_mtim, sizeof(file.st_mtim)))) {
        return;
    }
    doc = kmr_xml_read_file(path);
    if (!(domain = kmr_xml_child(xmlDocGetRootElement(doc), "domain"))) {
        return;
    }
    kmr_xml_prop(xmlDocGetRootElement(doc), "pid", pid, sizeof(pid));
    kmr_live_domain_clear(live);
    *live = (struct kmr_live_domain){
        .qemu = atoi(pid),
        .settings = hash_settings(domain),
        .host_only = kmr_xml_find(domain, "devices/interface[@type='user' or "
                                          "actual/@type='network']"),
        .network_disks =
            !kmr_xml_find(domain,
                          "devices/disk[not(readonly)][@type!='network' or "
                          "source/host[@transport!='tcp']]"),
        .reboots = kmr_xml_child(xmlDocGetRootElement(doc), "fakereboot"),
        .display = kmr_live_domain_display(domain),
        .files = list_sources(domain, "@file"),
        .volumes = list_sources(domain, "not(@file)"),
        .read_only = list_paths(domain, "devices/disk[readonly]//source"),
        .bases = list_paths(domain,
                            "devices/disk[not(readonly)]/backingStore//source"),
        .file = file,
    };
    add_swtpm(live, domain);
    for (const xmlNode *n = kmr_xml_find(domain, "devices/interface");
         n && live->nic_count < KMR_NICS_MAX; n = n->next) {
        live->nic_count += kmr_xml_is(n, "interface") &&
                           read_nic(n, &live->nics[live->nic_count]);
    }
}

const struct kmr_live_nic *kmr_live_domain_nic(
    const struct kmr_live_domain *live, const char *tap)
{
    for (unsigned i = 0; i < live->nic_count; i++) {
        if (strcmp(live->nics[i].tap, tap) == 0) {
            return &live->nics[i];
        }
    }
    return NULL;
}

char *kmr_live_domain_disk_source(const char *vm, const char *alias)
{
    g_autofree char *path = kmr_live_domain_status_file(vm);
    g_autoptr(xmlDoc) doc = kmr_xml_read_file(path);
    const xmlNode *source =
        strchr(alias, '\'')
            ? NULL
            : kmr_xml_findf(xmlDocGetRootElement(doc),
                            "domain/devices/disk[alias/@name='%s']/source",
                            alias);

    return kmr_xml_text(kmr_xml_find(source, "@file | @dev | @name"));
}
