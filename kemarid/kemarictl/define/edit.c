/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Implements `kemarictl edit` and `dumpxml`. `edit` writes the XML to a draft
 * file, has an editor or its options change that, and then runs the phases of
 * `define` on it. After a failure, a draft from the editor is kept.
 */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "kemarictl/define/define.h"
#include "kemarictl/define/edit_options.h"
#include "kemarictl/util/fd.h"
#include "kemarictl/util/program.h"

struct edit {
    struct kmr_ctl_define define; /* Without a change, its `new` is NULL. */
    char *draft;                  /* a private file with the new XML */
    bool keeps_draft;             /* It has the user's unsaved work. */
};

static kmr_err get_definition(struct kmr_ctl_cluster *cluster, const char *vm,
                              struct kmr_ctl_definition **ret_definition)
{
    TRY(kmr_ctl_cluster_require(cluster, KMR_CTL_CLUSTER_CONFIG));
    return kmr_ctl_definition_get(cluster->config, vm, ret_definition);
}

static kmr_err write_draft(struct edit *edit, const char *xml)
{
    g_autoptr(GError) error = NULL;
    KMR_CTL_FD_AUTO int fd =
        g_file_open_tmp("kemari-XXXXXX.xml", &edit->draft, &error);

    if (fd < 0) {
        return kmr_ctl_fail(-EIO, "%s", error->message);
    }
    if (dprintf(fd, "%s", xml) < 0) {
        return kmr_ctl_error_file("write", edit->draft, -errno);
    }
    return 0;
}

static kmr_err change_draft(struct edit *edit, const struct kmr_ctl_args *args)
{
    const char *old = edit->define.edited->xml;

    if (kmr_ctl_edit_options_given(args)) {
        g_autofree char *new = NULL;

        TRY(kmr_ctl_edit_options_apply(args, old, &new));
        return write_draft(edit, new);
    }
    TRY(write_draft(edit, old));
    /* The shell splits the variable, which may include options. */
    if (kmr_ctl_program_foreground(
            KMR_ARGV("sh", "-c", "exec ${VISUAL:-${EDITOR:-vi}} \"$1\"", "sh",
                     edit->draft)) != 0) {
        return kmr_ctl_fail(-EIO, "the editor has failed, so nothing is "
                                  "changed; check $VISUAL and $EDITOR");
    }
    edit->keeps_draft = true;
    return 0;
}

/*
 * Makes the draft. The runner (operation.h) locks the VM only after this phase,
 * so that an open editor does not block its backups.
 */
static kmr_err parse(struct kmr_ctl_operation *op)
{
    struct edit *edit = op->state;
    struct kmr_ctl_define *define = &edit->define;
    g_autofree char *xml = NULL;

    /* The runner needs these parts, and keeps them unless the CIB changes. */
    QUIETLY(kmr_ctl_cluster_load(&op->vm.cluster, KMR_CTL_CLUSTER_PACEMAKER));
    if (get_definition(&op->vm.cluster, op->vm.name, &define->edited) != 0 ||
        (define->edited->file &&
         kmr_ctl_definition_validate(define->edited) != 0)) {
        return -EIO; /* The runner would take -EINVAL for a usage error. */
    }
    TRY(change_draft(edit, op->args));
    g_file_get_contents(edit->draft, &xml, NULL, NULL);
    if (g_strcmp0(xml, define->edited->xml) != 0) {
        return kmr_ctl_define_read(op, edit->draft);
    }
    printf("%s is unchanged.\n", op->vm.name);
    op->locking = KMR_CTL_LOCK_NONE;
    edit->keeps_draft = false;
    return 0;
}

static kmr_err check(struct kmr_ctl_operation *op)
{
    struct edit *edit = op->state;

    if (edit->define.new) {
        TRY(kmr_ctl_define_check(op));
    }
    if (op->dry_run) {
        edit->keeps_draft = false;
    }
    return 0;
}

static kmr_err run(struct kmr_ctl_operation *op)
{
    struct edit *edit = op->state;

    if (edit->define.new) {
        TRY(kmr_ctl_define_run(op));
    }
    edit->keeps_draft = false;
    return 0;
}

static void clear(void *state)
{
    struct edit *edit = state;

    if (edit->keeps_draft) {
        fprintf(stderr, "Your version is kept in %s\n", edit->draft);
    } else if (edit->draft) {
        unlink(edit->draft);
    }
    kmr_ctl_definition_free(edit->define.edited);
    g_free(edit->draft);
}

KMR_CTL_COMMAND(edit) = {
    .name = "edit",
    .operands = "VM",
    .options = kmr_ctl_edit_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Edit a VM's domain XML, for its next boot",
    .details = "Without an option, the XML opens in an editor.",
    .unprivileged = true,
    .state_size = sizeof(struct edit),
    .parse = parse,
    .check = check,
    .run = run,
    .clear = clear,
};

static kmr_err dump(const char *vm)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition = NULL;
    KMR_CTL_CLUSTER_AUTO struct kmr_ctl_cluster cluster = {};

    TRY(kmr_ctl_cluster_load(&cluster, KMR_CTL_CLUSTER_CONFIG));
    TRY(get_definition(&cluster, vm, &definition));
    if (fputs(definition->xml, stdout) == EOF || fflush(stdout) != 0) {
        return kmr_ctl_error_file("write", "the XML", -errno);
    }
    return 0;
}

static int dumpxml_main(const struct kmr_ctl_args *args)
{
    return kmr_ctl_error_report(dump(args->operands[0]));
}

KMR_CTL_COMMAND(dumpxml) = {
    .name = "dumpxml",
    .operands = "VM",
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Print the domain XML from which a VM boots",
    .unprivileged = true,
    .main = dumpxml_main,
};
