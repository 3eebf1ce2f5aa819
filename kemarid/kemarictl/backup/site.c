/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Parses `kemarictl site`, and sets a VM up for two sites. */
#include "kemarictl/backup/site.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include <glib.h>

#include "kemarictl/disk/backup_store.h"
#include "kemarictl/util/root_dir.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/backup/restore.h"
#include "kemarictl/backup/site_copy.h"
#include "kemarictl/backup/site_promote.h"
#include "kemarictl/backup/site_ticket.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/command.h"

const struct kmr_ctl_option kmr_ctl_site_options[] = {
    { "--ticket", "NAME", "setup: booth's ticket (default: the VM's name)",
      false },
    { "--all", NULL, "sync: all VMs that this node is in charge of", false },
    { "--scratch", "DIR", "sync, demote: buffer overwritten data in DIR",
      false },
    { "--from", "COPY", "promote: use COPY instead of the newest one", false },
    { "--accept-data-loss", NULL, "promote: do not ask for a confirmation",
      false },
    { 0 },
};

const char kmr_ctl_site_details[] =
    "Actions:\n"
    "  setup VM IN OUT  Receive copies in directory IN, and send them to OUT\n"
    "  sync VM|--all    Send a copy, or check the one that has arrived\n"
    "  demote VM        Shut the VM down, and send a final copy\n"
    "  promote VM       Start the VM here; ask first if data would be lost";

/* ---- Setup ---- */

static int set_directory(const char *directory, const char *vm, char *ret_path,
                         size_t size, char **ret_error)
{
    g_autofree char *path = kmr_ctl_backup_store_path(directory, vm);

    if (!g_utf8_validate(path, -1, NULL) ||
        g_strlcpy(ret_path, path, size) >= size) {
        return kmr_ctl_error_set(ret_error, -EINVAL,
                                 "the path %s is too long, or not UTF-8", path);
    }
    return kmr_ctl_root_dir_make(path, ret_error);
}

/* Two mounts of one export have different paths and device numbers. */
static int require_two_directories(const struct kmr_ctl_site *site,
                                   char **ret_error)
{
    g_autofree char *name = g_uuid_string_random();
    g_autofree char *here = g_build_filename(site->incoming, name, NULL);
    g_autofree char *there = g_build_filename(site->outgoing, name, NULL);
    bool same =
        kmr_ctl_root_dir_make(here, NULL) == 0 && access(there, F_OK) == 0;

    kmr_ctl_root_dir_remove(site->incoming, name);
    return same ? kmr_ctl_error_set(
                      ret_error, -EINVAL,
                      "%s and %s are one directory; each site needs one "
                      "on its own storage",
                      site->incoming, site->outgoing)
                : 0;
}

/* The demotion of one VM would stop all others that have its ticket. */
static int require_own_ticket(const struct kmr_ctl_site *site, char **ret_error)
{
    json_auto_t *records = NULL;
    int err = kmr_ctl_site_record_list(&records, ret_error);
    const json_t *record;
    bool held;
    size_t i;

    json_array_foreach(records, i, record) {
        if (kmr_ctl_json_is(record, "ticket", site->ticket) &&
            !kmr_ctl_json_is(record, "vm", site->vm)) {
            return kmr_ctl_error_set(
                ret_error, -EEXIST,
                "the ticket %s belongs to %s; give each VM its own",
                site->ticket, kmr_ctl_json_str(record, "vm"));
        }
    }
    return err ? err
               : kmr_ctl_site_ticket_held(site->ticket, false, &held,
                                          ret_error);
}

/* With swapped directories, this would be the other site's record. */
static int require_unused(const struct kmr_ctl_site *site, char **ret_error)
{
    g_autofree char *path =
        g_build_filename(site->incoming, KMR_CTL_SITE_FILE, NULL);

    if (access(path, F_OK) == 0) {
        return kmr_ctl_error_set(
            ret_error, -EEXIST,
            "%s exists; name this site's directory first, or delete the "
            "file if its cluster is gone",
            path);
    }
    return 0;
}

/* Only the peer's record can show that it has no newer data. */
static int set_up_primary(struct kmr_ctl_site *site, char **ret_error)
{
    struct kmr_ctl_site peer;
    int err = kmr_ctl_site_record_peer(site, &peer, ret_error);

    if (err) {
        return err;
    }
    if (peer.generation > site->generation) {
        return kmr_ctl_error_set(
            ret_error, -EEXIST,
            "the other site has newer data of %s; disable its resource here",
            site->vm);
    }
    if (site->generation == 0) {
        site->generation = site->disks = time(NULL);
    }
    site->role = KMR_CTL_SITE_PRIMARY;
    return kmr_ctl_site_ticket_grant(site->ticket, ret_error);
}

/* A repeated setup keeps the role, and can change the directories. */
static int set_up(const struct kmr_ctl_args *args, struct kmr_ctl_site *site,
                  char **ret_error)
{
    const char *ticket = kmr_ctl_command_value(args, "--ticket");
    const char *vm = args->operands[1];
    struct kmr_ctl_vm_resource resource;
    bool is_new = !site->vm[0], primary;
    int err;

    if (site->unconfirmed) {
        return kmr_ctl_site_record_confirm(site, args->operands[2],
                                           args->operands[3], ret_error);
    }
    g_strlcpy(site->vm, vm, sizeof(site->vm));
    if (ticket || is_new) {
        g_strlcpy(site->ticket, ticket ? ticket : vm, sizeof(site->ticket));
    }
    if ((err = kmr_ctl_vm_resource_get(vm, &resource, ret_error)) ||
        (err = kmr_ctl_restore_check(vm, ret_error)) ||
        (err = require_own_ticket(site, ret_error)) ||
        (err = set_directory(args->operands[2], vm, site->incoming,
                             sizeof(site->incoming), ret_error)) ||
        (err = set_directory(args->operands[3], vm, site->outgoing,
                             sizeof(site->outgoing), ret_error)) ||
        (err = require_two_directories(site, ret_error)) ||
        (is_new && (err = require_unused(site, ret_error)))) {
        return err;
    }
    primary = site->generation == 0 ? resource.enabled
                                    : kmr_ctl_site_record_is_primary(site);
    /* Without the ticket, the constraint would stop the guest. */
    if ((primary && (err = set_up_primary(site, ret_error))) ||
        (err = kmr_ctl_site_ticket_require(site->ticket,
                                           resource.clone[0] ? resource.clone
                                                             : resource.id,
                                           ret_error)) ||
        (err = kmr_ctl_site_record_save(site, site->role, ret_error))) {
        return err;
    }
    printf("%s: this site is %s; on each host, run: systemctl enable --now "
           "kemari-site.timer\n",
           vm, kmr_ctl_site_record_role(site));
    return 0;
}

/* ---- The actions ---- */

static bool is_action(const struct kmr_ctl_args *args, const char *name)
{
    return strcmp(args->operands[0], name) == 0;
}

static int act(const struct kmr_ctl_args *args, const char *vm)
{
    const char *scratch = kmr_ctl_command_value(args, "--scratch");
    struct kmr_ctl_lock *lock = kmr_ctl_lock_acquire(vm, "site");
    struct kmr_ctl_site site = { 0 };
    g_autofree char *error = NULL;
    int err, status;

    if (!lock) {
        return KMR_CTL_FAILED;
    }
    err = kmr_ctl_site_record_load(vm, &site, &error);
    if (!err && !is_action(args, "setup")) {
        err = kmr_ctl_site_record_require_usable(&site, &error);
    }
    if (is_action(args, "setup") && (!err || err == -ENOENT)) {
        g_clear_pointer(&error, g_free);
        err = set_up(args, &site, &error);
    } else if (!err && is_action(args, "promote")) {
        err = kmr_ctl_site_promote(&site, kmr_ctl_command_value(args, "--from"),
                                   kmr_ctl_command_flag(args,
                                                        "--accept-data-loss"),
                                   &error);
    } else if (!err && is_action(args, "demote")) {
        err = kmr_ctl_site_copy_demote(&site, scratch, &error);
    } else if (!err && site.role != KMR_CTL_SITE_SECONDARY) {
        err = kmr_ctl_site_copy_send(&site, scratch, &error);
    } else if (!err) {
        g_clear_pointer(&lock, kmr_ctl_lock_release);
        err = kmr_ctl_site_copy_receive(&site, &error);
    }
    kmr_ctl_lock_release(lock);
    status = kmr_ctl_error_exit_status(error);
    return err == -ECANCELED ? KMR_CTL_USAGE : status;
}

/* The node in charge of a VM runs it, or else is its first online host. */
static bool is_in_charge(const json_t *status, const char *vm)
{
    const char *chosen =
        kmr_ctl_pair_status_node(kmr_ctl_pair_status_find(status, vm),
                                 "primary");
    json_auto_t *hosts = NULL;
    const json_t *node;
    size_t i;

    if (!*chosen) {
        kmr_ctl_nodes_hosts(vm, &hosts, NULL);
    }
    json_array_foreach(json_object_get(status, "nodes"), i, node) {
        const char *name = json_string_value(node);

        if (json_object_get(hosts, name) &&
            (!*chosen || strcmp(name, chosen) < 0)) {
            chosen = name;
        }
    }
    return kmr_ctl_json_is(status, "node", chosen);
}

/* Stops `vm` if the other site has taken it. A backup may hold its lock. */
static int stop_if_superseded(const char *vm)
{
    struct kmr_ctl_site site, peer;
    g_autofree char *error = NULL;

    if (kmr_ctl_site_record_load(vm, &site, NULL) == 0 &&
        kmr_ctl_site_record_is_primary(&site) &&
        kmr_ctl_site_record_peer(&site, &peer, NULL) == 0 &&
        peer.generation > site.generation) {
        kmr_ctl_restore_stop(vm, &error);
    }
    return kmr_ctl_error_exit_status(error);
}

static int sync_all(const struct kmr_ctl_args *args)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    json_auto_t *records = NULL;
    g_autofree char *error = NULL;
    const json_t *record;
    bool failed = false;
    size_t i;

    if (!status) {
        return kmr_ctl_client_exit_status(-ENOTCONN);
    }
    kmr_ctl_site_record_list(&records, &error);
    /* A guest that runs at both sites must not wait for other VMs' copies. */
    json_array_foreach(records, i, record) {
        const char *vm = kmr_ctl_json_str(record, "vm");

        failed |= is_in_charge(status, vm) && stop_if_superseded(vm) != 0;
    }
    json_array_foreach(records, i, record) {
        const char *vm = kmr_ctl_json_str(record, "vm");

        failed |= is_in_charge(status, vm) && act(args, vm) != 0;
    }
    return failed ? KMR_CTL_FAILED : kmr_ctl_error_exit_status(error);
}

static int site_main(const struct kmr_ctl_args *args)
{
    bool all = is_action(args, "sync") && kmr_ctl_command_flag(args, "--all");
    const char *const actions[] = { "setup", "sync", "demote", "promote",
                                    NULL };

    if (!g_strv_contains(actions, args->operands[0]) ||
        args->operand_count != (is_action(args, "setup") ? 4
                                : all                    ? 1
                                                         : 2)) {
        fprintf(stderr, "kemarictl site: wrong arguments\n%s\n",
                kmr_ctl_site_details);
        return KMR_CTL_USAGE;
    }
    if (geteuid() != 0) {
        return kmr_ctl_error_exit_status("only root may run `kemarictl site`");
    }
    setlinebuf(stdout);
    return all ? sync_all(args) : act(args, args->operands[1]);
}

KMR_CTL_COMMAND(site) = {
    .name = "site",
    .operands = "ACTION [ARGUMENT...]",
    .options = kmr_ctl_site_options,
    .group = KMR_CTL_GROUP_BACKUP,
    .summary = "Keep a copy of a VM at a second site, and start it there",
    .details = kmr_ctl_site_details,
    .unprivileged = true,
    .main = site_main,
};
