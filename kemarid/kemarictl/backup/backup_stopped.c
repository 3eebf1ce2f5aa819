/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the disks of a stopped VM; see backup_stopped.h. */
#include "kemarictl/backup/backup_stopped.h"

#include <errno.h>
#include <sys/stat.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/program.h"
#include "kemarictl/disk/restore_image.h"
#include "kemarictl/vm/vm_resource.h"

#define CHECK_TIMEOUT_MS 60000u
#define NBD_PORT 10809

static bool has_newest_replica(const char *vm)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const json_t *disks =
        kmr_ctl_pair_status_disks(kmr_ctl_pair_status_find(status, vm));
    const json_t *node = json_object_get(status, "node"), *replica;
    size_t i;

    json_array_foreach(json_object_get(disks, "replicas"), i, replica) {
        if (json_equal(json_object_get(replica, "node"), node)) {
            return json_is_true(json_object_get(replica, "intact")) &&
                   kmr_ctl_json_contains(json_object_get(disks, "current"),
                                         node);
        }
    }
    return false;
}

int kmr_ctl_backup_stopped_domain(const char *vm, char **ret_xml,
                                  char **ret_error)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_ctl_vm_resource resource;
    int err;

    if ((err = kmr_ctl_definition_get(vm, &definition, ret_error)) ||
        (err = kmr_ctl_vm_resource_find(vm, &resource, ret_error))) {
        return err;
    }
    if (resource.restoring[0]) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "the disks of %s are only partly restored; repeat the restore", vm);
    }
    if (definition->storage == KMR_CTL_STORAGE_REPLICATED &&
        !has_newest_replica(vm)) {
        return kmr_ctl_error_set(
            ret_error, -ESTALE,
            "this node lacks the newest data of %s; use a node that is up to "
            "date in: kemarictl status %s",
            vm, vm);
    }
    return kmr_ctl_program_run(KMR_ARGV("kemarictl", "check-files",
                                        "/dev/stdin"),
                               definition->xml, CHECK_TIMEOUT_MS, ret_xml,
                               ret_error);
}

const char *kmr_ctl_backup_stopped_format(const xmlNode *layer)
{
    return kmr_xml_find(layer, "(driver|format)[@type!='raw']") ? "qcow2"
                                                                : "raw";
}

/* As at a boot, the XML names the backing chain, and the images do not. */
static json_t *describe(const xmlNode *layer)
{
    const xmlNode *below = kmr_xml_child(layer, "backingStore");
    const char *format = kmr_ctl_backup_stopped_format(layer);
    g_autofree char *path = kmr_ctl_restore_image_location(layer);
    g_autoptr(GUri) uri =
        path ? g_uri_parse(path, G_URI_FLAGS_NONE, NULL) : NULL;
    struct stat status;
    json_t *file;

    if (uri) {
        g_autofree char *port =
            g_strdup_printf("%d", g_uri_get_port(uri) < 0
                                      ? NBD_PORT
                                      : g_uri_get_port(uri));

        file = json_pack("{s:s, s:s, s:{s:s, s:s, s:s}}", "driver", "nbd",
                         "export", g_uri_get_path(uri) + 1, "server", "type",
                         "inet", "host", g_uri_get_host(uri), "port", port);
    } else if (path && stat(path, &status) == 0 && S_ISBLK(status.st_mode)) {
        /* Another node may have written to it, past this node's page cache. */
        file = json_pack("{s:s, s:s, s:{s:b}}", "driver", "host_device",
                         "filename", path, "cache", "direct", true);
    } else {
        file = json_pack("{s:s, s:s}", "driver", "file", "filename", path);
    }
    if (strcmp(format, "raw") == 0) {
        return json_pack("{s:s, s:o}", "driver", format, "file", file);
    }
    return json_pack("{s:s, s:o, s:o}", "driver", format, "file", file,
                     "backing",
                     kmr_xml_child(below, "source") ? describe(below)
                                                    : json_null());
}

char *kmr_ctl_backup_stopped_source(const xmlNode *disk)
{
    json_auto_t *options = describe(disk);
    g_autofree char *text = json_dumps(options, JSON_COMPACT);

    return text ? g_strconcat("json:", text, NULL) : NULL;
}
