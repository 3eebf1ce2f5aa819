/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Converts a libvirt domain (convert.h), and writes the result to a file. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <glib.h>
#include <libxml/parser.h>

#include "hypervisor/domxml.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/check.h"
#include "kemarictl/define/convert.h"
#include "kemarictl/util/command.h"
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

/* Returns the persistent definition of `vm`, or NULL after an error message. */
static xmlDoc *read_from_libvirt(const char *vm)
{
    g_autofree char *error = NULL;
    xmlDoc *doc = NULL;

    if (CATCH(&error, kmr_ctl_local_domain_xml(vm, false, &doc)) != 0) {
        fprintf(stderr, "%s\n", error);
    }
    return doc;
}

static xmlDoc *read_from_file(const char *path)
{
    xmlDoc *doc =
        xmlReadFile(path, NULL, XML_PARSE_NONET | XML_PARSE_NOWARNING);

    if (!doc) {
        fprintf(stderr, "cannot read %s as XML\n", path);
    }
    return doc;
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

/* The output is private, because the XML may contain passwords. */
static bool convert(xmlDoc *doc, const struct import *import)
{
    struct kmr_ctl_conversion result =
        kmr_ctl_convert(doc, import->replicated_disks,
                        import->allow_guest_changes);
    g_autoptr(GError) error = NULL;
    bool ok =
        result.xml && (import->dry_run ||
                       g_file_set_contents_full(import->output, result.xml, -1,
                                                G_FILE_SET_CONTENTS_CONSISTENT,
                                                0600, &error));

    fputs(result.report->str, stdout);
    kmr_ctl_convert_clear(&result);
    if (error) {
        fprintf(stderr, "%s\n", error->message);
    } else if (!ok) {
        printf("%s was not imported; fix the errors above, and try again\n",
               import->name);
    } else if (import->dry_run) {
        printf("This was a dry run, which has not written %s.\n",
               import->output);
    } else {
        print_next_steps(import);
    }
    return ok;
}

static int import_main(const struct kmr_ctl_args *args)
{
    const char *source = args->operands[0];
    const char *output = kmr_ctl_command_value(args, "--output");
    /* An operand with a slash is a file; any other is a domain's name. */
    bool from_libvirt = !strchr(source, '/'), ok = false;
    xmlDoc *doc =
        from_libvirt ? read_from_libvirt(source) : read_from_file(source);
    g_autofree char *name = kmr_domxml_read_vm(xmlDocGetRootElement(doc));

    if (name) {
        g_autofree char *path = g_strdup_printf(OUTPUT_DIR "/%s.xml", name);
        const struct import import = {
            .name = name,
            .output = output ? output : path,
            .dry_run = kmr_ctl_command_flag(args, "--dry-run"),
            .from_libvirt = from_libvirt,
            .replicated_disks = kmr_ctl_check_is_replicated(args),
            .allow_guest_changes =
                kmr_ctl_command_flag(args, "--allow-guest-changes"),
        };

        ok = can_create(import.output) && convert(doc, &import);
    } else if (doc) {
        fprintf(stderr, "%s is not a domain with a valid <name>\n", source);
    }
    xmlFreeDoc(doc);
    return ok ? KMR_CTL_SUCCESS : KMR_CTL_FAILED;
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
