/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Converts a libvirt domain (convert.h), and writes the result to a file. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "kemarictl/define/check.h"
#include "kemarictl/define/convert.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/scratch.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/local_domain.h"

#define OUTPUT_DIR KMR_SYSCONFDIR "/kemari"

struct import {
    const char *name;   /* the VM's ID */
    const char *output; /* path of the result */
    bool from_libvirt;  /* false if the source is a file */
    bool replicated_disks;
    bool allow_guest_changes;
    bool dry_run;
};

static kmr_err read_source(const char *source, bool from_libvirt,
                           struct kmr_ctl_domain **ret_domain)
{
    if (from_libvirt) {
        return kmr_ctl_local_domain_read(source, KMR_CTL_VIEW_NEXT_BOOT,
                                         ret_domain);
    }
    return kmr_ctl_error_prefix(kmr_ctl_domain_read_file(source, ret_domain),
                                "cannot read ");
}

static void print_next_steps(const struct import *import)
{
    const char *name = import->name;
    bool replicated = import->replicated_disks;

    printf("%s was written. Next steps:\n"
           "  kemarictl define %s%s\n",
           import->output, import->output,
           replicated ? " --disks=replicated" : " --disks=shared");
    if (replicated) {
        puts("  on the other hosts, create an empty image of the same size for "
             "each disk (qemu-img create)");
    }
    if (import->from_libvirt) {
        printf("  virsh shutdown %s; when it is off: virsh undefine "
               "--keep-nvram --keep-tpm %s\n",
               kmr_ctl_domain_word(name), kmr_ctl_domain_word(name));
    }
    printf("  kemarictl start %s\n"
           "  kemarictl protect %s\n",
           name, name);
}

static bool can_create(const char *path)
{
    g_autofree char *dir = g_path_get_dirname(path);

    if (access(path, F_OK) == 0) {
        fprintf(stderr, "%s already exists; remove it, or use --output=FILE\n",
                path);
        return false;
    }
    if (access(dir, W_OK) != 0) {
        fprintf(stderr, "cannot write to %s: %s; use --output=FILE\n", dir,
                strerror(errno));
        return false;
    }
    return true;
}

static bool convert(xmlDoc *doc, const struct import *import)
{
    KMR_CTL_CONVERSION_AUTO struct kmr_ctl_conversion result =
        kmr_ctl_convert(doc, import->replicated_disks,
                        import->allow_guest_changes);
    g_autoptr(GError) error = NULL;

    /* The output is private, because the XML may contain passwords. */
    if (result.xml && !import->dry_run) {
        g_file_set_contents_full(import->output, result.xml, -1,
                                 G_FILE_SET_CONTENTS_CONSISTENT, 0600, &error);
    }
    fputs(result.report->str, stdout);
    if (error) {
        fprintf(stderr, "%s\n", error->message);
    } else if (!result.xml) {
        printf("%s was not imported; fix the errors above, and try again\n",
               import->name);
    } else if (import->dry_run) {
        printf("This was a dry run, which has not written %s.\n",
               import->output);
    } else {
        print_next_steps(import);
    }
    return result.xml && !error;
}

static int import_main(const struct kmr_ctl_args *args)
{
    const char *source = args->operands[0];
    const char *output = kmr_ctl_command_value(args, "--output");
    /* An operand with a slash is a file; any other is a domain's name. */
    bool from_libvirt = !strchr(source, '/');
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_error_report(read_source(source, from_libvirt, &domain)));
    const struct import import = {
        .name = domain->vm,
        .output =
            output ? output : kmr_ctl_text(OUTPUT_DIR "/%s.xml", domain->vm),
        .dry_run = kmr_ctl_command_flag(args, "--dry-run"),
        .from_libvirt = from_libvirt,
        .replicated_disks = kmr_ctl_check_is_replicated(args),
        .allow_guest_changes =
            kmr_ctl_command_flag(args, "--allow-guest-changes"),
    };

    return can_create(import.output) && convert(domain->root->doc, &import)
               ? KMR_CTL_SUCCESS
               : KMR_CTL_FAILED;
}

static const struct kmr_ctl_option import_options[] = {
    { "--dry-run", NULL, "Only check, and show the changes", false },
    { "--output", "FILE", "Write to FILE instead of /etc/kemari/VM.xml",
      false },
    { "--disks=replicated", NULL, "Assume replicated, not shared disks",
      false },
    { "--allow-guest-changes", NULL, "Allow changes that the guest can see",
      false },
    { 0 },
};

KMR_CTL_COMMAND(import) = {
    .name = "import",
    .operands = "DOMAIN|FILE",
    .options = import_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Convert a libvirt domain to one that can be protected",
    .details = "An argument that contains a slash is an XML file.",
    .unprivileged = true,
    .main = import_main,
};
