/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl define`, `edit` and `dumpxml`. A definition changes in
 * one step, so only `define --start` can be left unfinished (create.h).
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
#include "kemarictl/define/checksum.h"
#include "kemarictl/define/create.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/define/definition_pin.h"
#include "kemarictl/define/domain_input.h"
#include "kemarictl/define/edit_options.h"
#include "kemarictl/define/host_memory.h"
#include "kemarictl/define/references.h"
#include "kemarictl/define/storage_mode.h"
#include "kemarictl/doctor/precondition.h"
#include "kemarictl/run/operation.h"
#include "kemarictl/util/new_name.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/size.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pending_edit.h"

struct request {
    char *path;                        /* the file with the new XML */
    struct kmr_ctl_domain_input input; /* its content */
    struct kmr_ctl_definition *new;    /* NULL if an edit has changed nothing */
    struct kmr_ctl_definition *edited; /* what `edit` began with */
    bool starts;                       /* The VM is to boot. */
    bool done; /* The edited file is no longer needed. */
    bool has_editor;
};

/* ---- The storage mode ---- */

/* An option that is not given keeps its present value. */
static kmr_err choose_storage(const struct kmr_ctl_operation *op,
                              struct kmr_ctl_definition *new)
{
    const char *disks = kmr_ctl_command_value(op->args, "--disks");
    const char *origin = kmr_ctl_command_value(op->args, "--origin");
    const struct kmr_ctl_definition *old = op->vm.definition;

    if (old) {
        new->storage = old->storage;
    } else if (!disks) {
        const struct request *request = op->state;

        new->storage = kmr_ctl_storage_mode_choose(request->input.domain);
    }
    if (disks && !kmr_ctl_definition_parse_storage(disks, &new->storage)) {
        return kmr_ctl_fail(-EINVAL,
                            "--disks must be shared, replicated or reserved");
    }
    if (new->storage != KMR_CTL_STORAGE_REPLICATED) {
        return origin
                   ? kmr_ctl_fail(-EINVAL, "--origin needs --disks=replicated")
                   : 0;
    }
    new->origin = g_strdup(origin               ? origin
                           : old && old->origin ? old->origin
                                                : op->vm.node);
    if (origin && !kmr_xml_findf(op->vm.cluster.config,
                                 "nodes/node[@uname='%s']", origin)) {
        return kmr_ctl_fail(-EINVAL, "--origin: the cluster has no node %s",
                            origin);
    }
    return 0;
}

/* ---- Changes of an existing definition ---- */

static void append_found(GString *text, const xmlNode *node, const char *path)
{
    g_autofree char *value = kmr_xml_text(kmr_xml_find(node, path));

    g_string_append_printf(text, "%s\n", value ? value : "");
}

/* Returns a text that identifies what the guest writes to, to g_free(). */
static char *describe_disks(const struct kmr_domxml *dom)
{
    GString *text = g_string_new(NULL);
    const xmlNode *disk = NULL;

    append_found(text, xmlDocGetRootElement(kmr_domxml_doc(dom)), "os/nvram");
    while ((disk = kmr_domxml_next_writable(dom, disk))) {
        g_autofree char *images = kmr_ctl_definition_conflict_images(disk);

        append_found(text, disk, "target/@dev");
        append_found(text, disk, "driver/@type");
        g_string_append(text, images);
    }
    return g_string_free(text, FALSE);
}

/*
 * The definition must name the disks that the guest is writing to. A new
 * standby, the conflict check, the libvirt hook and a site's final copy all
 * rely on that.
 */
static kmr_err check_change(const struct kmr_ctl_vm *vm,
                            const struct kmr_ctl_definition *new)
{
    const struct kmr_ctl_definition *old = vm->definition;
    struct kmr_domxml *before = kmr_ctl_definition_conflict_parse(old);
    struct kmr_domxml *after = kmr_ctl_definition_conflict_parse(new);
    g_autofree char *old_disks = before ? describe_disks(before) : NULL;
    g_autofree char *new_disks = after ? describe_disks(after) : NULL;
    bool active = vm->resource.active || vm->resource.enabled || vm->primary[0];
    int err = 0;

    if (before && after &&
        strcmp(kmr_domxml_uuid(before), kmr_domxml_uuid(after)) != 0) {
        err = kmr_ctl_fail(-EEXIST,
                           "%s already exists with the UUID %s; keep "
                           "that <uuid>, or choose another <name>",
                           vm->name, kmr_domxml_uuid(before));
    } else if (active && (old->storage != new->storage ||
                          g_strcmp0(old->origin, new->origin) != 0)) {
        err = kmr_ctl_fail(-EBUSY,
                           "to change the storage mode or origin of %s, "
                           "first run: kemarictl stop %s",
                           vm->name, vm->name);
    } else if (active && before && g_strcmp0(old_disks, new_disks) != 0) {
        err = kmr_ctl_fail(
            -EBUSY,
            "to change the writable disks of %s, use `kemarictl attach` and "
            "`detach`, or first run: kemarictl stop %s",
            vm->name, vm->name);
    }
    kmr_domxml_free(before);
    kmr_domxml_free(after);
    return err;
}

/* ---- define ---- */

/* A conversion has printed the findings, but has not tested a reservation. */
static kmr_err check_file(const struct request *request)
{
    const struct kmr_ctl_definition *new = request->new;
    const char *path = request->input.source;
    bool converted = request->starts || request->input.installs;
    g_autoptr(GPtrArray) findings =
        kmr_ctl_check_collect(path, converted ? new->xml : request->input.text,
                              new->storage);

    for (unsigned i = 0; i < findings->len; i++) {
        const struct kmr_finding *finding = findings->pdata[i];

        if (finding->error || !converted) {
            kmr_ctl_check_print_finding(path, finding);
        }
    }
    if (kmr_finding_count_errors(findings) > 0) {
        return kmr_ctl_fail(
            -EINVAL,
            "%s cannot be protected with --disks=%s; fix the errors above",
            new->vm, kmr_ctl_definition_storage_name(new->storage));
    }
    return 0;
}

static void print_next_step(const struct kmr_ctl_definition *new,
                            const struct kmr_ctl_vm_resource *resource,
                            bool pending)
{
    printf("%s is defined, with %s disks%s%s.\n", new->vm,
           kmr_ctl_definition_storage_name(new->storage),
           new->origin ? " and the origin " : "",
           new->origin ? new->origin : "");
    if (!resource->id[0]) {
        if (new->storage == KMR_CTL_STORAGE_REPLICATED) {
            printf("To create its replicas, run: kemarictl provision %s\n",
                   new->vm);
        }
        printf("To start it, run: kemarictl start %s\n", new->vm);
    } else if (resource->config[0] && strcmp(resource->id, new->vm) != 0) {
        printf("The resource %s still uses %s. Replace it by a resource named "
               "%s, without parameters.\n",
               resource->id, resource->config, new->vm);
    } else if (resource->config[0]) {
        printf("Its resource still uses %s. This command switches to the "
               "definition, and restarts the guest:\n"
               "  pcs resource update %s config= disks= origin=\n",
               resource->config, resource->id);
    } else if (pending) {
        printf("The change takes effect when the VM next boots. To apply it "
               "now, run: kemarictl reboot %s\n",
               new->vm);
    }
}

/* An ownership record outlives the resource and the definition. */
static void warn_of_record(const struct kmr_ctl_vm *vm, const char *origin)
{
    if (!origin || !vm->replicated || vm->generation == 0 ||
        (vm->definition && g_strcmp0(vm->definition->origin, origin) == 0)) {
        return;
    }
    printf("warning: %s has run in this cluster before. Unless its UUID is "
           "new, that overrides the origin:\n",
           vm->name);
    for (unsigned i = 0; i < vm->replica_count; i++) {
        if (vm->replicas[i].reported) {
            printf("  %s\n", vm->replicas[i].text);
        }
    }
    printf("To boot the images on %s, run there before the start: "
           "kemarictl force-boot %s\n",
           origin, vm->name);
}

/* A command that is typed on the wrong node makes that the origin. */
static void warn_of_origin(const struct kmr_ctl_vm *vm,
                           const struct kmr_ctl_definition *new)
{
    bool first_here =
        vm->generation == 0 && g_strcmp0(new->origin, vm->node) == 0;
    struct kmr_domxml *dom =
        first_here ? kmr_ctl_definition_conflict_parse(new) : NULL;
    const xmlNode *disk = NULL;

    while (dom && (disk = kmr_domxml_next_writable(dom, disk))) {
        g_autofree char *path =
            kmr_xml_text(kmr_xml_find(disk, "source/@file|source/@dev"));

        if (path && !kmr_domxml_tpm_is_image(disk) && access(path, F_OK) != 0 &&
            errno == ENOENT) {
            printf("warning: %s first boots on %s, which lacks %s. If another "
                   "node has the data, define it again with --origin=NODE.\n",
                   vm->name, vm->node, path);
        }
    }
    kmr_domxml_free(dom);
}

/* Checks that the present definition, if any, may be replaced. */
static kmr_err check_old(struct kmr_ctl_operation *op)
{
    const struct request *request = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    g_autofree char *error = NULL;
    int err =
        vm->definition
            ? 0
            : CATCH(&error, kmr_ctl_definition_get(vm->cluster.config, vm->name,
                                                   &vm->definition));

    /* A damaged definition cannot supply the storage mode. */
    if (err && err != -ENOENT &&
        !(err == -EUCLEAN && kmr_ctl_command_value(op->args, "--disks"))) {
        return kmr_ctl_fail(err, "%s", error);
    }
    /* An unfinished operation allows only the repair of a lost definition. */
    if (!err && vm->unfinished.kind && !op->resuming) {
        return kmr_ctl_operation_refuse(op);
    }
    if (request->edited &&
        (err || strcmp(vm->definition->xml, request->edited->xml) != 0)) {
        return kmr_ctl_fail(
            -ESTALE, "another command has changed %s meanwhile; edit it again",
            vm->name);
    }
    if (err == -ENOENT && !vm->has_resource) {
        TRY(kmr_ctl_new_name_check_id(vm->name));
    }
    /* Another run of virt-install has chosen another UUID. */
    if (op->resuming && kmr_ctl_create_is_new(op)) {
        g_clear_pointer(&vm->definition, kmr_ctl_definition_free);
    }
    return 0;
}

/* Returns the file of the TPM state image, or NULL. */
static const char *tpm_file_of(const struct kmr_ctl_domain *domain)
{
    const struct kmr_ctl_disk *image = domain->tpm_image;

    return image && image->kind == KMR_CTL_DISK_FILE ? image->path : NULL;
}

/*
 * Pins the new definition. If that chooses a TPM state image, an earlier VM of this name may
 * have left a state in it, and the boot would overwrite the guest's own TPM.
 */
static kmr_err pin(const struct request *request,
                   const struct kmr_ctl_definition *old)
{
    struct kmr_ctl_definition *new = request->new;

    TRY(kmr_ctl_definition_pin(new, old));
    const char *pinned = tpm_file_of(new->domain);

    if (!pinned || request->input.domain->tpm_image ||
        (old && g_strcmp0(pinned, tpm_file_of(old->domain)) == 0)) {
        return 0;
    }
    int err = kmr_ctl_definition_pin_check_tpm(new->domain);

    return err ? kmr_ctl_fail(err,
                              "%s. If the image is this guest's current "
                              "one, add it as the disk " KMR_DOMXML_TPM_TARGET,
                              kmr_ctl_last_error())
               : 0;
}

static kmr_err read_file(struct kmr_ctl_operation *op)
{
    struct request *request = op->state;

    TRY(kmr_ctl_domain_input_read(request->path, request->starts,
                                  &request->input));
    const struct kmr_ctl_domain *domain = request->input.domain;

    request->new = g_new0(struct kmr_ctl_definition, 1);
    request->new->vm = g_strdup(op->vm.name ? op->vm.name : domain->vm);
    request->new->xml = kmr_xml_dump(domain->root->doc, "UTF-8");
    op->vm.name = request->new->vm;
    return request->new->xml ? 0 : kmr_ctl_fail(-ENOMEM, "out of memory");
}

static kmr_err parse_define(struct kmr_ctl_operation *op)
{
    const char *size = kmr_ctl_command_value(op->args, "--size");
    struct request *request = op->state;

    request->starts = kmr_ctl_command_flag(op->args, "--start");
    if (size && !request->starts) {
        return kmr_ctl_fail(-EINVAL, "--size needs --start");
    }
    if (size && kmr_ctl_size_parse(size) == 0) {
        return kmr_ctl_fail(
            -EINVAL, "invalid size %s: give it with M, G or T, such as 20G",
            size);
    }
    op->record.kind = 0; /* See kmr_ctl_create_check(). */
    request->path = g_strdup(op->args->operands[0]);
    return read_file(op);
}

/* A change of the XML must stay possible, whatever the cluster lacks. */
static kmr_err check_cluster(const struct kmr_ctl_definition *new,
                             const struct kmr_ctl_definition *old)
{
    return old && old->storage == new->storage
               ? 0
               : kmr_ctl_precondition_require(KMR_CTL_OCCASION_DEFINE, new->vm,
                                              new->storage ==
                                                  KMR_CTL_STORAGE_SHARED);
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct request *request = op->state;
    struct kmr_ctl_definition *new = request->new;
    const struct kmr_ctl_vm *vm = &op->vm;
    int err = 0;

    if (!new || (err = check_old(op)) || (err = choose_storage(op, new)) ||
        (err = kmr_ctl_definition_validate(new)) ||
        ((request->starts || request->input.installs) &&
         (err = kmr_ctl_create_convert(op, new, request->input.installs))) ||
        (err = pin(request, vm->definition)) ||
        (vm->definition && (err = check_change(vm, new))) ||
        (err = kmr_ctl_definition_conflict_check_edit(vm->cluster.config, new,
                                                      vm->definition)) ||
        (!kmr_ctl_command_flag(op->args, "--force") &&
         (err = kmr_ctl_host_memory_check_typo(vm->definition, new))) ||
        (err = kmr_ctl_host_memory_check(vm, new)) ||
        (err = check_cluster(new, vm->definition)) ||
        (err = check_file(request)) ||
        (err = kmr_ctl_references_check(kmr_ctl_nodes_hosts(vm->cluster.config,
                                                            vm->name),
                                        new, vm->definition)) ||
        (err = kmr_ctl_checksum_compare(kmr_ctl_nodes_hosts(vm->cluster.config,
                                                            vm->name),
                                        new, request->edited))) {
        return err;
    }
    printf("Plan: the definition of %s is %s, with %s disks.\n", vm->name,
           vm->definition ? "replaced" : "created",
           kmr_ctl_definition_storage_name(new->storage));
    if (request->input.installs) {
        puts("The guest boots from its installation medium only until its disk "
             "has a system.");
    }
    request->done = op->dry_run;
    if (request->starts) {
        return kmr_ctl_create_check(op, new);
    }
    warn_of_record(vm, new->origin);
    warn_of_origin(vm, new);
    return 0;
}

static kmr_err put_definition(xmlNode *config, const struct kmr_ctl_vm *vm,
                              const struct kmr_ctl_definition *new,
                              bool *ret_pending)
{
    /* The next boot may follow a failure, without `kemarictl start`. */
    TRY(kmr_ctl_boot_time_allow(config, vm->name, kmr_ctl_domain_try(new->xml),
                                false));
    if (vm->primary[0] && vm->has_resource && vm->definition &&
        !vm->definition->file) {
        TRY(kmr_ctl_pending_edit_note(config, vm->name, vm->definition->xml,
                                      new->xml, ret_pending));
    }
    return kmr_ctl_definition_set(config, new);
}

static kmr_err store(struct kmr_ctl_operation *op)
{
    struct request *request = op->state;
    struct kmr_ctl_vm *vm = &op->vm;
    bool pending = false;

    if (request->starts) {
        TRY(kmr_ctl_create_images(op, request->new));
    }
    if (request->new) {
        TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, put_definition, vm,
                                   request->new, &pending));
    }
    if (request->starts) {
        return kmr_ctl_create_start(op);
    }
    if (request->new) {
        print_next_step(request->new, &vm->resource, pending);
    }
    request->done = true;
    return 0;
}

static void clear(void *state)
{
    struct request *request = state;

    if (request->edited && request->path &&
        (request->done || !request->has_editor)) {
        unlink(request->path);
    } else if (request->edited && request->path) {
        fprintf(stderr, "Your version is kept in %s\n", request->path);
    }

    kmr_ctl_definition_free(request->new);
    kmr_ctl_definition_free(request->edited);
    g_free(request->path);
}

/* ---- edit ---- */

/* Writes `xml` to a new private file for any editor, and gets its path. */
static kmr_err write_draft(const char *xml, bool has_editor, char **ret_path)
{
    g_autoptr(GError) error = NULL;
    g_autofree char *path = NULL;
    int fd = g_file_open_tmp("kemari-XXXXXX.xml", &path, &error), err = 0;

    if (fd < 0) {
        return kmr_ctl_fail(-EIO, "%s", error->message);
    }
    if (dprintf(fd, "%s", xml) < 0) {
        err = kmr_ctl_fail(-EIO, "cannot write %s: %s", path, strerror(errno));
    }
    close(fd);
    /* The shell splits the variable, which may include options. */
    if (!err && has_editor &&
        QUIETLY(kmr_ctl_program_foreground(
            KMR_ARGV("sh", "-c", "exec ${VISUAL:-${EDITOR:-vi}} \"$1\"", "sh",
                     path))) != 0) {
        err =
            kmr_ctl_fail(-EIO, "the editor has failed, so nothing is changed; "
                               "check $VISUAL and $EDITOR");
    }
    if (err) {
        unlink(path);
        return err;
    }
    *ret_path = g_steal_pointer(&path);
    return 0;
}

/* The VM is locked only afterward, or an open editor would block backups. */
static kmr_err parse_edit(struct kmr_ctl_operation *op)
{
    struct request *request = op->state;
    g_autofree char *draft = NULL, *xml = NULL;

    request->has_editor = !kmr_ctl_edit_options_given(op->args);
    if (kmr_ctl_cluster_load(&op->vm.cluster, KMR_CTL_CLUSTER_CONFIG) != 0 ||
        kmr_ctl_definition_get(op->vm.cluster.config, op->vm.name,
                               &request->edited) != 0 ||
        (request->edited->file &&
         kmr_ctl_definition_validate(request->edited) != 0)) {
        return -EIO; /* Neither is a usage error. */
    }
    if (!request->has_editor) {
        TRY(kmr_ctl_edit_options_apply(op->args, request->edited->xml, &draft));
    }
    TRY(write_draft(draft ? draft : request->edited->xml, request->has_editor,
                    &request->path));
    g_file_get_contents(request->path, &xml, NULL, NULL);
    if (g_strcmp0(xml, request->edited->xml) != 0) {
        return read_file(op);
    }
    printf("%s is unchanged.\n", op->vm.name);
    op->locking = KMR_CTL_LOCK_NONE;
    request->done = true;
    return 0;
}

/* ---- dumpxml ---- */

static int dumpxml_main(const struct kmr_ctl_args *args)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};
    g_autofree char *error = NULL;

    if (CATCH(&error,
              kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG)
                  ?: kmr_ctl_definition_get(cluster.config, args->operands[0],
                                            &definition)) == 0 &&
        (fputs(definition->xml, stdout) == EOF || fflush(stdout) != 0)) {
        error = g_strdup_printf("cannot write the XML: %s", strerror(errno));
    }
    return kmr_ctl_error_exit_status(error);
}

static const struct kmr_ctl_option define_options[] = {
    { "--start", NULL, "Also create its replicas, boot it and protect it",
      false },
    { "--size", "SIZE", "With --start, create its missing images", false },
    { "--allow-guest-changes", NULL, "Allow changes that the guest can see",
      false },
    { "--allow-host-network", NULL, "Accept a network that ends at this host",
      false },
    { "--force", NULL, "Accept an implausibly small memory size", false },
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
    .details = "FILE may be - for the standard input, as from virt-install "
               "--print-xml.",
    .unprivileged = true,
    .leaves = KMR_CTL_UNFINISHED_CREATE,
    .finishes = KMR_CTL_UNFINISHED_CREATE,
    .tolerates = KMR_CTL_UNFINISHED_ANY &
                 ~(KMR_CTL_UNFINISHED_TRANSFER | KMR_CTL_UNFINISHED_REMOVE),
    .state_size = sizeof(struct request),
    .parse = parse_define,
    .check = check,
    .run = store,
    .clear = clear,
};

KMR_CTL_COMMAND(edit) = {
    .name = "edit",
    .operands = "VM",
    .options = kmr_ctl_edit_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Edit a VM's domain XML, for its next boot",
    .details = "Without an option, the XML opens in an editor.",
    .unprivileged = true,
    .state_size = sizeof(struct request),
    .parse = parse_edit,
    .check = check,
    .run = store,
    .clear = clear,
};

KMR_CTL_COMMAND(dumpxml) = {
    .name = "dumpxml",
    .operands = "VM",
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Print the domain XML from which a VM boots",
    .unprivileged = true,
    .main = dumpxml_main,
};
