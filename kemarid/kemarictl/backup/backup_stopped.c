/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the disks of a stopped VM; see backup_stopped.h. */
#include "kemarictl/backup/backup_stopped.h"

#include <errno.h>

#include <glib.h>

#include "kemarictl/vm/client.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/vm_resource.h"

#define CHECK_TIMEOUT_MS 60000u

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
