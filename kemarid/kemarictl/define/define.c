/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl define`, `edit`, `dumpxml` and `undefine`. Each changes
 * the CIB in one step at most, so it may be killed at any time.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/check.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/define/definition_pin.h"
#include "kemarictl/util/error.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/util/program.h"
#include "kemarictl/adopt/transfer_tpm.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/util/command.h"

#define TOOL_TIMEOUT_MS 10000u

struct request {
    const char *path;                        /* the file with the new XML */
    const char *disks, *origin;              /* the options, or NULL */
    const struct kmr_ctl_definition *edited; /* what `edit` began with */
};

/* ---- The storage mode ---- */

static int check_origin(const char *node, char **ret_error)
{
    g_autofree char *path =
        g_strdup_printf("/cib/configuration/nodes/node[@uname='%s']", node);
    xmlDoc *doc = NULL;
    int err = kmr_ctl_cib_query(path, &doc, ret_error);

    if (!err && !kmr_xml_child(xmlDocGetRootElement(doc), "node")) {
        err = kmr_ctl_error_set(ret_error, -EINVAL,
                                "--origin: the cluster has no node %s", node);
    }
    xmlFreeDoc(doc);
    return err;
}

/* An option that is not given keeps the value of `old`, which may be NULL. */
static int choose_storage(struct kmr_ctl_definition *new,
                          const struct kmr_ctl_definition *old,
                          const struct request *request, char **ret_error)
{
    new->storage = old ? old->storage : KMR_CTL_STORAGE_SHARED;
    if (request->disks &&
        !kmr_ctl_definition_parse_storage(request->disks, &new->storage)) {
        return kmr_ctl_error_set(
            ret_error, -EINVAL,
            "--disks must be shared, replicated or reserved");
    }
    if (new->storage != KMR_CTL_STORAGE_REPLICATED) {
        return request->origin
                   ? kmr_ctl_error_set(ret_error, -EINVAL,
                                       "--origin needs --disks=replicated")
                   : 0;
    }
    if (request->origin) {
        new->origin = g_strdup(request->origin);
        return check_origin(new->origin, ret_error);
    }
    if (old && old->origin) {
        new->origin = g_strdup(old->origin);
        return 0;
    }
    if (kmr_ctl_program_run(KMR_ARGV("crm_node", "--name"), NULL,
                            TOOL_TIMEOUT_MS, &new->origin, ret_error) != 0) {
        return -EIO;
    }
    g_strchomp(new->origin);
    return 0;
}

/* ---- Changes of an existing definition ---- */

static void append_found(GString *text, const xmlNode *node, const char *path)
{
    g_autofree char *value = kmr_xml_text(kmr_xml_find(node, path));

    g_string_append_printf(text, "%s\n", value ? value : "");
}

/* Returns a text that identifies the images of a replica, to g_free(). */
static char *describe_replica(const struct kmr_domxml *dom)
{
    GString *text = g_string_new(NULL);
    const xmlNode *disk = NULL;

    append_found(text, xmlDocGetRootElement(kmr_domxml_doc(dom)), "os/nvram");
    while ((disk = kmr_domxml_next_writable(dom, disk))) {
        append_found(text, disk, "target/@dev");
        append_found(text, disk, "driver/@type");
        append_found(text, disk, "source/@file | source/@dev");
    }
    return g_string_free(text, FALSE);
}

/*
 * Returns what differs between two definitions that must not change while the
 * resource is active, or NULL. A new standby combines the running domain with
 * the images in the definition, so it could not start after such a change.
 */
static const char *find_offline_change(const struct kmr_ctl_definition *old,
                                       const struct kmr_ctl_definition *new)
{
    struct kmr_domxml *before = NULL, *after = NULL;
    const char *what = NULL;

    if (old->storage != new->storage ||
        g_strcmp0(old->origin, new->origin) != 0) {
        return "storage mode or origin";
    }
    if (new->storage == KMR_CTL_STORAGE_REPLICATED &&
        kmr_domxml_read_text(old->xml, strlen(old->xml), "", &before, NULL) ==
            0 &&
        kmr_domxml_read_text(new->xml, strlen(new->xml), "", &after, NULL) ==
            0) {
        g_autofree char *old_images = describe_replica(before);
        g_autofree char *new_images = describe_replica(after);

        what = strcmp(old_images, new_images) != 0 ? "replicated images" : NULL;
    }
    kmr_domxml_free(before);
    kmr_domxml_free(after);
    return what;
}

/* Returns the UUID to g_free(), or NULL if the XML is invalid. */
static char *uuid_of(const struct kmr_ctl_definition *definition)
{
    struct kmr_domxml *dom;
    char *uuid;

    if (kmr_domxml_read_text(definition->xml, strlen(definition->xml), "", &dom,
                             NULL) != 0) {
        return NULL;
    }
    uuid = g_strdup(kmr_domxml_uuid(dom));
    kmr_domxml_free(dom);
    return uuid;
}

static int check_change(const struct kmr_ctl_definition *old,
                        const struct kmr_ctl_definition *new,
                        const struct kmr_ctl_vm_resource *resource,
                        char **ret_error)
{
    g_autofree char *old_uuid = uuid_of(old), *new_uuid = uuid_of(new);
    const char *what = find_offline_change(old, new);

    if (old_uuid && g_strcmp0(old_uuid, new_uuid) != 0) {
        return kmr_ctl_error_set(ret_error, -EEXIST,
                                 "%s already exists with the UUID %s; keep "
                                 "that <uuid>, or choose another <name>",
                                 new->vm, old_uuid);
    }
    if (what && (resource->active || resource->enabled)) {
        return kmr_ctl_error_set(
            ret_error, -EBUSY,
            "to change the %s of %s, first run: pcs resource disable %s --wait",
            what, new->vm, resource->id);
    }
    return 0;
}

/* ---- define ---- */

static int check_file(const char *path, const struct kmr_ctl_definition *new,
                      char **ret_error)
{
    g_autoptr(GPtrArray) findings =
        kmr_ctl_check_collect(path, new->storage == KMR_CTL_STORAGE_REPLICATED);

    for (unsigned i = 0; i < findings->len; i++) {
        kmr_ctl_check_print_finding(path, findings->pdata[i]);
    }
    if (kmr_finding_count_errors(findings) > 0) {
        return kmr_ctl_error_set(
            ret_error, -EINVAL,
            "%s cannot be protected with --disks=%s; fix the errors above",
            new->vm, kmr_ctl_definition_storage_name(new->storage));
    }
    return 0;
}

static void print_next_step(const struct kmr_ctl_definition *new,
                            const struct kmr_ctl_vm_resource *resource)
{
    printf("%s is defined, with %s disks%s%s.\n", new->vm,
           kmr_ctl_definition_storage_name(new->storage),
           new->origin ? " and the origin " : "",
           new->origin ? new->origin : "");
    if (!resource->id[0]) {
        printf("To start it, run: pcs resource create %s ocf:kemari:vm "
               "promotable\n",
               new->vm);
    } else if (strcmp(resource->id, new->vm) != 0) {
        printf("The resource %s still uses %s. Replace it by a resource named "
               "%s, without parameters.\n",
               resource->id, resource->config, new->vm);
    } else if (resource->config[0]) {
        printf("Its resource still uses %s. This command switches to the "
               "definition, and restarts the guest:\n"
               "  pcs resource update %s config= disks= origin=\n",
               resource->config, resource->id);
    } else if (resource->active) {
        puts("The change takes effect when Pacemaker next boots the VM.");
    }
}

/* Gets the present definition. `ret_old` is untouched if there is none. */
static int get_old(const char *vm, const struct request *request,
                   struct kmr_ctl_definition **ret_old, char **ret_error)
{
    g_autofree char *error = NULL;
    int err = kmr_ctl_definition_get(vm, ret_old, &error);
    /* A damaged definition cannot supply the storage mode. */
    bool is_new = err == -ENOENT || (err == -EUCLEAN && request->disks);

    if (err && !is_new) {
        return kmr_ctl_error_set(ret_error, err, "%s", error);
    }
    if (request->edited &&
        (err || strcmp((*ret_old)->xml, request->edited->xml) != 0)) {
        return kmr_ctl_error_set(
            ret_error, -ESTALE,
            "another command has changed %s meanwhile; edit it again", vm);
    }
    return 0;
}

/* Returns the file of the TPM state image to g_free(), or NULL. */
static char *tpm_file_of(const struct kmr_ctl_definition *definition)
{
    xmlDoc *doc = kmr_xml_parse(definition->xml, strlen(definition->xml));
    const xmlNode *disk = kmr_domxml_tpm_image(xmlDocGetRootElement(doc));
    char *file = kmr_xml_text(kmr_xml_find(disk, "source/@file"));

    xmlFreeDoc(doc);
    return file;
}

/*
 * Pins `new`. If that chooses a TPM state image, an earlier VM of this name may
 * have left a state in it, and the boot would overwrite the guest's own TPM.
 */
static int pin(struct kmr_ctl_definition *new,
               const struct kmr_ctl_definition *old, char **ret_error)
{
    g_autofree char *named = tpm_file_of(new), *pinned = NULL, *error = NULL;
    g_autofree char *previous = old ? tpm_file_of(old) : NULL;
    int err = kmr_ctl_definition_pin(new, old, ret_error);

    if (err || named || !(pinned = tpm_file_of(new)) ||
        g_strcmp0(pinned, previous) == 0) {
        return err;
    }
    err = kmr_ctl_transfer_tpm_check(new->xml, &error);
    return err ? kmr_ctl_error_set(
                     ret_error, err,
                     "%s. If the image is this guest's current "
                     "one, add it as the disk " KMR_DOMXML_TPM_TARGET,
                     error)
               : 0;
}

/* Completes, checks and stores `new`. The caller holds the VM's lock. */
static int define_locked(struct kmr_ctl_definition *new,
                         const struct request *request, char **ret_error)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *old = NULL;
    struct kmr_ctl_vm_resource resource = { 0 };
    g_autofree char *error = NULL;
    int err = kmr_ctl_vm_resource_get(new->vm, &resource, &error);

    if (err == -ENOENT) {
        err = kmr_ctl_vm_resource_check_id(new->vm, ret_error);
    } else if (err) {
        *ret_error = g_steal_pointer(&error);
    }
    if (err || (err = get_old(new->vm, request, &old, ret_error)) ||
        (err = choose_storage(new, old, request, ret_error)) ||
        (err = kmr_ctl_definition_validate(new, ret_error)) ||
        (err = pin(new, old, ret_error)) ||
        (old && (err = check_change(old, new, &resource, ret_error))) ||
        (err = kmr_ctl_definition_conflict_check(new, ret_error)) ||
        (err = check_file(request->path, new, ret_error)) ||
        (err = kmr_ctl_definition_set(new, ret_error))) {
        return err;
    }
    print_next_step(new, &resource);
    return 0;
}

static int define(const struct request *request, const char *command)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *new =
        g_new0(struct kmr_ctl_definition, 1);
    struct kmr_domxml_error xml_error = { 0 };
    g_autofree char *error = NULL;
    struct kmr_ctl_lock *lock;
    struct kmr_domxml *dom;

    if (kmr_domxml_read_file(request->path, &dom, &xml_error) != 0) {
        return kmr_ctl_error_exit_status(xml_error.text);
    }
    new->vm =
        g_strdup(request->edited ? request->edited->vm : kmr_domxml_name(dom));
    new->xml = kmr_xml_dump(kmr_domxml_doc(dom), "UTF-8");
    kmr_domxml_free(dom);
    if (!new->xml) {
        return kmr_ctl_error_exit_status(strerror(ENOMEM));
    }
    lock = kmr_ctl_lock_acquire(new->vm, command);
    if (!lock) {
        return KMR_CTL_FAILED;
    }
    define_locked(new, request, &error);
    kmr_ctl_lock_release(lock);
    return kmr_ctl_error_exit_status(error);
}

static int define_main(const struct kmr_ctl_args *args)
{
    const struct request request = {
        .path = args->operands[0],
        .disks = kmr_ctl_command_value(args, "--disks"),
        .origin = kmr_ctl_command_value(args, "--origin"),
    };

    return define(&request, args->command->name);
}

/* ---- edit ---- */

/* Lets the user edit `xml` in a new private file. Returns its path, or NULL. */
static char *run_editor(const char *xml, char **ret_error)
{
    g_autoptr(GError) error = NULL;
    g_autofree char *path = NULL;
    int fd = g_file_open_tmp("kemari-XXXXXX.xml", &path, &error), err = 0;

    if (fd < 0) {
        kmr_ctl_error_set(ret_error, -EIO, "%s", error->message);
        return NULL;
    }
    if (dprintf(fd, "%s", xml) < 0) {
        err = kmr_ctl_error_set(ret_error, -EIO, "cannot write %s: %s", path,
                                strerror(errno));
    }
    close(fd);
    /* The shell splits the variable, which may include options. */
    if (!err && kmr_ctl_program_foreground(
                    KMR_ARGV("sh", "-c", "exec ${VISUAL:-${EDITOR:-vi}} \"$1\"",
                             "sh", path),
                    NULL) != 0) {
        err = kmr_ctl_error_set(ret_error, -EIO,
                                "the editor has failed, so nothing is changed; "
                                "check $VISUAL and $EDITOR");
    }
    if (err) {
        unlink(path);
        return NULL;
    }
    return g_steal_pointer(&path);
}

/* The VM is locked only afterward, or an open editor would block backups. */
static int edit_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *old = NULL;
    g_autofree char *error = NULL, *path = NULL, *xml = NULL;

    if (kmr_ctl_definition_get(args->operands[0], &old, &error) != 0 ||
        (old->file && kmr_ctl_definition_validate(old, &error) != 0) ||
        !(path = run_editor(old->xml, &error))) {
        return kmr_ctl_error_exit_status(error);
    }
    if (g_file_get_contents(path, &xml, NULL, NULL) &&
        strcmp(xml, old->xml) == 0) {
        printf("%s is unchanged.\n", old->vm);
    } else if (define(&(struct request){ .path = path, .edited = old },
                      args->command->name) != KMR_CTL_SUCCESS) {
        fprintf(stderr, "Your version is kept in %s\n", path);
        return KMR_CTL_FAILED;
    }
    unlink(path);
    return KMR_CTL_SUCCESS;
}

/* ---- dumpxml and undefine ---- */

static int dumpxml_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    g_autofree char *error = NULL;

    if (kmr_ctl_definition_get(args->operands[0], &definition, &error) == 0 &&
        (fputs(definition->xml, stdout) == EOF || fflush(stdout) != 0)) {
        error = g_strdup_printf("cannot write the XML: %s", strerror(errno));
    }
    return kmr_ctl_error_exit_status(error);
}

static int undefine_main(const struct kmr_ctl_args *args)
{
    const char *vm = args->operands[0];
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    struct kmr_ctl_vm_resource resource;
    g_autofree char *error = NULL;
    int err = kmr_ctl_vm_resource_find(vm, &resource, &error);

    if (err && err != -ENOENT) {
        return kmr_ctl_error_exit_status(error);
    }
    g_clear_pointer(&error, g_free);
    if (!err && !resource.config[0]) {
        error = g_strdup_printf("a resource uses the definition of %s; first "
                                "run: pcs resource delete %s",
                                vm, resource.id);
    } else if (kmr_ctl_definition_load(vm, &definition, NULL) == -ENOENT) {
        error = g_strdup_printf("%s is not defined", vm);
    } else if (kmr_ctl_definition_remove(vm, &error) == 0) {
        printf("%s is no longer defined. Its disks are kept.\n", vm);
    }
    return kmr_ctl_error_exit_status(error);
}

static const struct kmr_ctl_option define_options[] = {
    { "--disks", "MODE", "Storage mode: shared, replicated or reserved",
      false },
    { "--origin", "NODE", "Node whose replica has the data (default: this one)",
      false },
    { 0 },
};

KMR_CTL_COMMAND(define) = {
    .name = "define",
    .operands = "FILE",
    .options = define_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Store a VM's domain XML for the whole cluster",
    .unprivileged = true,
    .main = define_main,
};

KMR_CTL_COMMAND(edit) = {
    .name = "edit",
    .operands = "VM",
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Edit a VM's domain XML, for its next boot",
    .unprivileged = true,
    .main = edit_main,
};

KMR_CTL_COMMAND(dumpxml) = {
    .name = "dumpxml",
    .operands = "VM",
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Print the domain XML from which a VM boots",
    .unprivileged = true,
    .main = dumpxml_main,
};

KMR_CTL_COMMAND(undefine) = {
    .name = "undefine",
    .operands = "VM",
    .locks_vm = true,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Remove a VM's definition, and keep its disks",
    .unprivileged = true,
    .main = undefine_main,
};
