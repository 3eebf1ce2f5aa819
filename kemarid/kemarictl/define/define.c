/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl define`. A definition changes in one step, so only
 * `define --start` can be left unfinished (create.h).
 */
#include "kemarictl/define/define.h"

#include <errno.h>
#include <stdio.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/check.h"
#include "kemarictl/define/checksum.h"
#include "kemarictl/define/create.h"
#include "kemarictl/define/definition_pin.h"
#include "kemarictl/define/host_memory.h"
#include "kemarictl/define/redefinition.h"
#include "kemarictl/define/storage_mode.h"
#include "kemarictl/guard/judge.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/util/size.h"
#include "kemarictl/vm/boot_time.h"
#include "kemarictl/vm/nodes.h"
#include "kemarictl/vm/pending_edit.h"
#include "kemarictl/vm/references.h"

/* ---- The new definition ---- */

kmr_err kmr_ctl_define_read(struct kmr_ctl_operation *op, const char *path)
{
    struct kmr_ctl_define *define = op->state;

    TRY(kmr_ctl_domain_input_read(path, define->starts, &define->input));
    const struct kmr_ctl_domain *domain = define->input.domain;

    define->new = kmr_ctl_keep(g_new0(struct kmr_ctl_definition, 1),
                               (GDestroyNotify)kmr_ctl_definition_free);
    define->new->vm = g_strdup(op->vm.name ? op->vm.name : domain->vm);
    define->new->xml = kmr_xml_dump(domain->root->doc, "UTF-8");
    op->vm.name = define->new->vm;
    return define->new->xml ? 0 : kmr_ctl_fail(-ENOMEM, "out of memory");
}

static kmr_err parse(struct kmr_ctl_operation *op)
{
    const char *size = kmr_ctl_command_value(op->args, "--size");
    struct kmr_ctl_define *define = op->state;

    define->starts = kmr_ctl_command_flag(op->args, "--start");
    if (size && !define->starts) {
        return kmr_ctl_fail(-EINVAL, "--size needs --start");
    }
    if (size && kmr_ctl_size_parse(size) == 0) {
        return kmr_ctl_fail(
            -EINVAL, "invalid size %s: give it with M, G or T, such as 20G",
            size);
    }
    op->record.kind = 0; /* See kmr_ctl_create_check(). */
    return kmr_ctl_define_read(op, op->args->operands[0]);
}

/* An option that is not given keeps its present value. */
static kmr_err choose_storage(const struct kmr_ctl_operation *op)
{
    const char *disks = kmr_ctl_command_value(op->args, "--disks");
    const char *origin = kmr_ctl_command_value(op->args, "--origin");
    const struct kmr_ctl_define *define = op->state;
    const struct kmr_ctl_definition *old = op->vm.definition;
    struct kmr_ctl_definition *new = define->new;

    if (!disks) {
        new->storage = old ? old->storage
                           : kmr_ctl_storage_mode_choose(define->input.domain);
    } else if (!kmr_ctl_definition_parse_storage(disks, &new->storage)) {
        return kmr_ctl_fail(-EINVAL,
                            "--disks must be shared, replicated or reserved");
    }
    if (new->storage != KMR_CTL_STORAGE_REPLICATED) {
        return origin
                   ? kmr_ctl_fail(-EINVAL, "--origin needs --disks=replicated")
                   : 0;
    }
    if (!origin) {
        origin = old && old->origin ? old->origin : op->vm.node;
    } else if (!kmr_info_contains(kmr_ctl_nodes_all(op->vm.cluster.config),
                                  origin)) {
        return kmr_ctl_fail(-EINVAL, "--origin: the cluster has no node %s",
                            origin);
    }
    new->origin = g_strdup(origin);
    return 0;
}

/* Returns the file of the TPM state image, or NULL. */
static const char *tpm_file_of(const struct kmr_ctl_domain *domain)
{
    const struct kmr_ctl_disk *image = domain->tpm_image;

    return image && image->kind == KMR_CTL_DISK_FILE ? image->path : NULL;
}

/*
 * If the pinning has chosen a TPM state image, an earlier VM of this name may
 * have left a state in it, and the boot would overwrite the guest's own TPM.
 */
static kmr_err check_tpm(const struct kmr_ctl_define *define,
                         const struct kmr_ctl_definition *old)
{
    const char *pinned = tpm_file_of(define->new->domain);

    if (!pinned || define->input.domain->tpm_image ||
        (old && g_strcmp0(pinned, tpm_file_of(old->domain)) == 0)) {
        return 0;
    }
    int err = kmr_ctl_definition_pin_check_tpm(define->new->domain);

    return err ? kmr_ctl_fail(err,
                              "%s. If the image is this guest's current "
                              "one, add it as the disk " KMR_DOMXML_TPM_TARGET,
                              kmr_ctl_last_error())
               : 0;
}

static bool is_converted(const struct kmr_ctl_define *define)
{
    return define->starts || define->input.installs;
}

static kmr_err complete(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_define *define = op->state;

    TRY(choose_storage(op));
    TRY(kmr_ctl_definition_validate(define->new));
    if (is_converted(define)) {
        TRY(kmr_ctl_create_convert(op, define->new, define->input.installs));
    }
    TRY(kmr_ctl_definition_pin(define->new, op->vm.definition));
    return check_tpm(define, op->vm.definition);
}

/* ---- The plan ---- */

/* Checks that the present definition, if any, may be replaced. */
static kmr_err check_old(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_define *define = op->state;
    struct kmr_ctl_vm *vm = &op->vm;

    if (!vm->definition) {
        int err = kmr_ctl_definition_get(vm->cluster.config, vm->name,
                                         &vm->definition);
        /* A damaged definition cannot supply the storage mode. */
        bool repairs =
            err == -EUCLEAN && kmr_ctl_command_value(op->args, "--disks");

        if (err && err != -ENOENT && !repairs) {
            return err;
        }
    }
    /* An unfinished operation allows only the repair of a lost definition. */
    if (vm->definition && vm->unfinished.kind && !op->resuming) {
        return kmr_ctl_operation_refuse(op);
    }
    if (define->edited &&
        !(vm->definition &&
          g_str_equal(vm->definition->xml, define->edited->xml))) {
        return kmr_ctl_fail(
            -ESTALE, "another command has changed %s meanwhile; edit it again",
            vm->name);
    }
    /* Another run of virt-install has chosen another UUID. */
    if (op->resuming && kmr_ctl_create_is_new(op)) {
        g_clear_pointer(&vm->definition, kmr_ctl_definition_free);
    }
    return 0;
}

/* A conversion has printed the findings, but has not tested a reservation. */
static kmr_err check_file(const struct kmr_ctl_define *define)
{
    const struct kmr_ctl_definition *new = define->new;
    const char *path = define->input.source;
    const char *xml = is_converted(define) ? new->xml : define->input.text;
    g_autoptr(GPtrArray) findings =
        kmr_ctl_check_collect(path, xml, new->storage);

    for (unsigned i = 0; i < findings->len; i++) {
        const struct kmr_finding *finding = findings->pdata[i];

        if (finding->error || !is_converted(define)) {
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

static kmr_err check_hosts(const struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_define *define = op->state;
    const struct kmr_ctl_vm *vm = &op->vm;
    const char **hosts = kmr_ctl_nodes_hosts(vm->cluster.config, vm->name);

    TRY(check_file(define));
    TRY(kmr_ctl_references_check(hosts, define->new, vm->definition));
    return kmr_ctl_checksum_compare(hosts, define->new, define->edited);
}

kmr_err kmr_ctl_define_check(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_define *define = op->state;
    const struct kmr_ctl_definition *new = define->new;
    const struct kmr_ctl_vm *vm = &op->vm;

    TRY(check_old(op));
    TRY(complete(op));
    TRY(kmr_ctl_redefinition_check(vm, new));
    TRY(kmr_ctl_redefinition_plan(op, new, NULL));
    if (!kmr_ctl_command_flag(op->args, "--force")) {
        TRY(kmr_ctl_host_memory_check_typo(vm->definition, new));
    }
    TRY(kmr_ctl_host_memory_check(vm, new));
    /* A change of the XML must stay possible, whatever the cluster lacks. */
    if (!vm->definition || vm->definition->storage != new->storage) {
        op->occasion = KMR_CTL_OCCASION_DEFINE;
    }
    op->shared = new->storage == KMR_CTL_STORAGE_SHARED;
    TRY(check_hosts(op));
    kmr_ctl_plan_summarize(&op->plan,
                           "the definition of %s is %s, with %s disks.",
                           vm->name, vm->definition ? "replaced" : "created",
                           kmr_ctl_definition_storage_name(new->storage));
    if (define->input.installs) {
        kmr_ctl_plan_note(&op->plan,
                          "The guest boots from its installation "
                          "medium only until its disk has a system.");
    }
    if (define->starts) {
        return kmr_ctl_create_check(op, new);
    }
    kmr_ctl_redefinition_warn(&op->plan, vm, new);
    return 0;
}

/* ---- The change ---- */

static kmr_err put_definition(xmlNode *config, const struct kmr_ctl_vm *vm,
                              const struct kmr_ctl_definition *new,
                              bool *ret_pending)
{
    /* The next boot may follow a failure, without `kemarictl start`. */
    TRY(kmr_ctl_boot_time_allow(config, vm->name, new->domain, false));
    if (vm->primary[0] && vm->has_resource && vm->definition &&
        !vm->definition->file) {
        auto booted = kmr_ctl_redefinition_put_back(vm, new->domain);

        TRY(kmr_ctl_pending_edit_note(config, vm->name,
                                      kmr_ctl_domain_dump(booted), new->xml,
                                      ret_pending));
    }
    return kmr_ctl_definition_set(config, new);
}

static void advise_reboot(const struct kmr_ctl_vm *vm)
{
    KMR_CTL_PLAN_AUTO struct kmr_ctl_plan reboot = {};
    struct kmr_ctl_ruling ruling;

    KMR_CTL_PLAN(&reboot, KMR_CTL_RESTART, .vm = vm->name);
    printf("The change takes effect when the VM next boots.");
    if (kmr_ctl_judge_plan(&vm->cluster, &reboot, false, &ruling) != 0) {
        printf("\nWARNING: %s\n", kmr_ctl_last_error());
    } else if (kmr_ctl_judge_asks_for(&ruling, NULL)) {
        printf(" A reboot would lose data now; see: kemarictl status %s\n",
               vm->name);
    } else {
        printf(" To apply it now, run: kemarictl reboot %s\n", vm->name);
    }
}

static void advise(const struct kmr_ctl_vm *vm,
                   const struct kmr_ctl_definition *new, bool pending)
{
    const struct kmr_ctl_vm_resource *resource = &vm->resource;

    if (!vm->has_resource) {
        if (new->storage == KMR_CTL_STORAGE_REPLICATED) {
            printf("To create its replicas, run: kemarictl provision %s\n",
                   vm->name);
        }
        printf("To start it, run: kemarictl start %s\n", vm->name);
    } else if (resource->config[0] && !g_str_equal(resource->id, vm->name)) {
        printf("The resource %s still uses %s. Replace it by a resource named "
               "%s, without parameters.\n",
               resource->id, resource->config, vm->name);
    } else if (resource->config[0]) {
        printf("Its resource still uses %s. This command switches to the "
               "definition, and restarts the guest:\n"
               "  pcs resource update %s config= disks= origin=\n",
               resource->config, resource->id);
    } else if (pending) {
        advise_reboot(vm);
    }
}

kmr_err kmr_ctl_define_run(struct kmr_ctl_operation *op)
{
    const struct kmr_ctl_define *define = op->state;
    const struct kmr_ctl_definition *new = define->new;
    struct kmr_ctl_vm *vm = &op->vm;
    bool pending = false;

    /* Even if the definition stays, the others must not wait for the boot. */
    TRY(kmr_ctl_effect_begin(KMR_CTL_DEFINE, vm->name));
    if (define->starts) {
        TRY(kmr_ctl_create_images(op, new));
    }
    TRY(KMR_CTL_CLUSTER_CHANGE(&vm->cluster, put_definition, vm, new,
                               &pending));
    if (define->starts) {
        return kmr_ctl_create_start(op);
    }
    printf("%s is defined, with %s disks%s%s.\n", vm->name,
           kmr_ctl_definition_storage_name(new->storage),
           new->origin ? " and the origin " : "",
           new->origin ? new->origin : "");
    advise(vm, new, pending);
    return 0;
}

static const struct kmr_ctl_option options[] = {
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
    .options = options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Store a VM's domain XML for the whole cluster",
    .details = "FILE may be - for the standard input, as from virt-install "
               "--print-xml.",
    .unprivileged = true,
    .leaves = KMR_CTL_UNFINISHED_CREATE,
    .finishes = KMR_CTL_UNFINISHED_CREATE,
    .tolerates = KMR_CTL_UNFINISHED_ANY &
                 ~(KMR_CTL_UNFINISHED_TRANSFER | KMR_CTL_UNFINISHED_REMOVE),
    .state_size = sizeof(struct kmr_ctl_define),
    .parse = parse,
    .check = kmr_ctl_define_check,
    .run = kmr_ctl_define_run,
};
