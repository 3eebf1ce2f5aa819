/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Inspects this node's settings, and what the VMs need here. It also has the
 * task through which kemarid gets that survey.
 */
#include "kemarictl/doctor/survey.h"

#include <errno.h>
#include <linux/capability.h>
#include <net/if.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "cluster/links.h"
#include "common/file.h"
#include "hypervisor/bridge.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/doctor/bond.h"
#include "kemarictl/doctor/ports.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/settings.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/definition_file.h"
#include "kemarictl/vm/task.h"
#include "kemarictl/vm/vm_resource.h"
#include "storage/image.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define STATE_FREE_MIN_BYTES (256U * 1024)
#define STATE_FREE_MIN_FILES 16U
#define SBD_DEFAULT_TIMEOUT_S 5
#define LOOKUP_TIMEOUT_MS 3000U
/* These keep a survey within kemarid's limit. */
#define LACKS_MAX 48U
#define NAMES_MAX 8U
#define BOUNDED "%.255s"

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

void kmr_ctl_survey_settings(struct kmr_info_survey *survey)
{
    struct stat file;
    long debian_s = sbd_timeout_s("/etc/default/sbd");
    long others_s = sbd_timeout_s("/etc/sysconfig/sbd");

    /* This is 0 if the node has neither file. */
    KMR_INFO_SET(survey, sbd_s, MAX(debian_s, others_s));
    KMR_INFO_SET(survey, vote_only, kmr_ctl_settings()->vote_only);
    KMR_INFO_SET(survey, lock_manager, kmr_image_has_lock_manager());
    KMR_INFO_SET(survey, settings_exposed,
                 stat(KMR_CTL_CONFIG_FILE, &file) == 0 &&
                     kmr_ctl_definition_file_is_exposed(&file));
}

/* ---- What the VMs need ---- */

static void add_lack(struct kmr_info_survey *survey, const char *resource,
                     const char *kind, const char *name)
{
    struct kmr_info_lack lack = { .resource = kmr_ctl_text("%s", resource),
                                  .kind = kind,
                                  .name = kmr_ctl_text(BOUNDED, name) };

    if (kmr_info_count(survey->lacks) < LACKS_MAX) {
        KMR_CTL_APPEND_COPY(survey->lacks, lack);
    }
}

static bool resolves(const char *const *getent)
{
    return QUIETLY(
               kmr_ctl_program_run(getent, NULL, LOOKUP_TIMEOUT_MS, NULL)) == 0;
}

/* Notes a host name that is not in /etc/hosts, and whether it resolves. */
static void note_host_name(struct kmr_info_survey *survey, const char *name)
{
    /* A percent sign begins the scope of an IPv6 address. */
    bool is_address = g_hostname_is_ip_address(name) || strchr(name, '%');

    if (!*name || is_address || kmr_info_count(survey->names) >= NAMES_MAX ||
        KMR_INFO_FIND(survey->names, name, name) ||
        resolves(KMR_ARGV("getent", "-s", "files", "hosts", "--", name))) {
        return;
    }
    struct kmr_info_host_name entry = {
        .name = kmr_ctl_text(BOUNDED, name),
        .resolves = resolves(KMR_ARGV("getent", "ahosts", "--", name)),
    };

    KMR_CTL_APPEND_COPY(survey->names, entry);
}

/*
 * Notes a lack if `path` does not exist. Its kind is "image" if `kemarictl
 * provision` can create it, which it cannot for a VM with a `config` file.
 */
static void require_file(struct kmr_info_survey *survey,
                         const struct kmr_ctl_definition *definition,
                         const char *path, bool is_image)
{
    struct stat file;

    if (stat(path, &file) != 0 && errno == ENOENT) {
        add_lack(survey, definition->vm,
                 is_image && !definition->file ? "image" : "file", path);
    }
}

static void inspect_files(struct kmr_info_survey *survey,
                          const struct kmr_ctl_definition *definition)
{
    const struct kmr_ctl_domain *domain = definition->domain;

    KMR_XML_EACH(
        file, domain->root,
        "(os/loader | os/kernel | os/initrd | os/acpi/table)[text()]") {
        require_file(survey, definition, kmr_ctl_xml_str(file, "."),
                     !kmr_xml_is(file, "loader"));
    }
    KMR_CTL_EACH_DISK(disk, domain) {
        KMR_CTL_EACH_LAYER(layer, disk) {
            bool is_copied =
                !layer->writable && layer->kind == KMR_CTL_DISK_FILE;

            /* kemarid creates the TPM's image. */
            if (layer->path && !disk->is_tpm) {
                require_file(survey, definition, layer->path,
                             layer->replicated || is_copied);
            }
        }
    }
}

/* Inspects what kemari-reserve needs, without a command to the storage. */
static void inspect_reserved(struct kmr_info_survey *survey,
                             const struct kmr_ctl_definition *definition)
{
    g_auto(GStrv) disks = NULL;

    QUIETLY(kmr_ctl_reservation_disks(definition->xml, &disks));
    KMR_INFO_EACH(disk, disks) {
        bool is_scsi = g_str_has_prefix(disk, "/");
        const char *tool = is_scsi ? "sg_persist" : "nbdinfo";
        g_autofree char *found = g_find_program_in_path(tool);

        if (!found && !g_str_has_prefix(disk, "rbd:")) {
            add_lack(survey, definition->vm, "file", tool);
        }
        if (is_scsi && prctl(PR_CAPBSET_READ, CAP_SYS_RAWIO) == 0) {
            add_lack(survey, definition->vm, "file",
                     "CAP_SYS_RAWIO in kemarid's unit");
        }
        if (QUIETLY(kmr_ctl_reservation_check_multipath(disk)) == -EBUSY) {
            add_lack(survey, definition->vm, "multipath", disk);
        }
    }
}

static void inspect_vm(struct kmr_info_survey *survey, const xmlNode *primitive)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        kmr_ctl_definition_of_primitive(primitive);

    /* The doctor has a row of its own for a missing definition in the CIB. */
    if (!definition || !definition->domain) {
        struct kmr_ctl_vm_resource resource =
            kmr_ctl_vm_resource_parse(primitive);

        if (resource.config[0]) {
            add_lack(survey, resource.id, "config", resource.config);
        }
        return;
    }
    const xmlNode *root = definition->domain->root;

    inspect_files(survey, definition);
    KMR_XML_EACH(server, root, "devices/disk//source/host/@name") {
        note_host_name(survey, kmr_ctl_xml_str(server, "."));
    }
    /* A macvtap NIC needs the host's device below it. */
    KMR_XML_EACH(lower, root, "devices/interface[@type='direct']/source/@dev") {
        const char *device = kmr_ctl_xml_str(lower, ".");

        if (if_nametoindex(device) == 0) {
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
static void inspect_bridges(struct kmr_info_survey *survey,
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

/*
 * kemarid runs as root, so the reserved blocks count as free. A file system
 * without a fixed number of blocks or files reports 0 as its total.
 */
static bool is_state_full(void)
{
    struct statvfs fs;

    return statvfs(STATE_DIR, &fs) == 0 &&
           ((fs.f_flag & ST_RDONLY) ||
            (fs.f_blocks && fs.f_bfree * fs.f_frsize < STATE_FREE_MIN_BYTES) ||
            (fs.f_files && fs.f_ffree < STATE_FREE_MIN_FILES));
}

void kmr_ctl_survey_inspect(const struct kmr_ctl_cluster *cluster,
                            struct kmr_info_survey *survey)
{
    g_auto(GStrv) links =
        kmr_links_split(kmr_ctl_settings()->replication_address);

    kmr_ctl_survey_settings(survey);
    KMR_INFO_SET(survey, state_full, is_state_full());
    KMR_INFO_SET(survey, lacks, NULL);
    KMR_INFO_SET(survey, names, NULL);
    if (survey->vote_only) {
        return;
    }
    KMR_INFO_EACH(link, links) {
        note_host_name(survey, link);
    }
    KMR_INFO_SET(survey, link_down, kmr_ctl_ports_are_down(links));
    KMR_INFO_SET(survey, unreachable,
                 kmr_ctl_ports_list_blocked(cluster->status));
    inspect_bridges(survey, cluster->status);
    KMR_XML_EACH(primitive, cluster->config, "resources//" KMR_CTL_CIB_VM) {
        inspect_vm(survey, primitive);
    }
}

/* ---- The task ---- */

/*
 * Returns the list `names` as addresses, to g_free(). A name that only DNS
 * knows stays as it is. kemarid derives its default timeouts from the bonds
 * below these addresses, and those must not change with each outage of DNS.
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

/* The request has this node's addresses in Corosync. */
#define SURVEY_REQUEST(X, OPTIONAL) X(links, TEXT)
KMR_CTL_TASK(survey, SURVEY_REQUEST, KMR_CTL_NO_FIELDS, .name = "survey");

static kmr_err survey_run(const struct survey_request *request,
                          struct survey_reply *reply)
{
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    struct kmr_info_survey survey = {};
    const char *links = request->links;

    if (!kmr_ctl_settings()->vote_only) {
        QUIETLY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG |
                                                   KMR_CTL_CLUSTER_STATUS));
    }
    kmr_ctl_survey_inspect(&cluster, &survey);
    /* Without Corosync's links, kemarid keeps the last result on the bonds. */
    if (!survey.vote_only && *links) {
        const char *configured = kmr_ctl_settings()->replication_address;
        g_autofree char *streams =
            to_addresses(*configured ? configured : links);

        kmr_ctl_bond_inspect(links, streams, &survey);
    }
    /* The reply's members are those of the survey. */
    reply->source = kmr_ctl_keep_json(kmr_info_survey_write(&survey));
    return 0;
}
