/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Converts a libvirt domain to one that can be protected. The domain is written
 * to a draft file and checked, and the automatic edits of the findings are
 * applied. That is repeated, because one edit can expose another problem. The
 * draft becomes the output only if no error remains.
 *
 * A finding is a problem that `kemarictl check` reports, such as a device that
 * cannot be replicated. Its edits are the changes that fix it (check/edit.h).
 */
#include "kemarictl/import.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>
#include <libxml/parser.h>

#include "common/child.h"
#include "common/config.h"
#include "hypervisor/virt.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check.h"
#include "kemarictl/check/boot_risk.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/pacemaker.h"

#define OUTPUT_DIR KMR_SYSCONFDIR "/kemari"
#define VIRSH_TIMEOUT_MS 20000u
#define ROUNDS_MAX 8 /* guards against edits that never converge */

struct import {
    const char *name;   /* name of the domain */
    const char *output; /* path of the result */
    bool from_libvirt;  /* false if the source is a file */
    bool replicated_disks;
    bool allow_guest_changes;
};

/* ---- Reading the domain ---- */

static void on_virsh_done(const struct kmr_child_result *res, void *user)
{
    xmlDoc **doc = user;

    if (res->end == KMR_CHILD_EXITED && res->code == 0) {
        *doc = kmr_xml_parse(res->out, res->out_len);
    } else if (res->end == KMR_CHILD_TIMEOUT) {
        fprintf(stderr, "libvirtd does not respond; run: systemctl restart "
                        "libvirtd\n");
    } else {
        fprintf(stderr, "%s\n", res->err);
    }
}

/* Returns the persistent definition of `vm`, or NULL after an error message. */
static xmlDoc *read_from_libvirt(const char *vm)
{
    const char *argv[] = { "virsh",      "--quiet",  "--connect",
                           NULL,         "dumpxml",  "--security-info",
                           "--inactive", "--domain", vm,
                           NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = VIRSH_TIMEOUT_MS,
                                   .out_max = KMR_VIRT_TEXT_MAX };
    xmlDoc *doc = NULL;
    struct kmr_config config;
    char error[512];
    int err;

    /* Fill in the URI after --connect. Errors in kemari.conf are ignored. */
    kmr_config_init(&config);
    kmr_config_read(KMR_CTL_CONFIG_FILE, &config, error, sizeof(error));
    argv[3] = config.libvirt_uri[0] ? config.libvirt_uri : KMR_VIRT_URI_DEFAULT;
    err = kmr_child_run(&spec, on_virsh_done, &doc);
    if (err < 0) {
        fprintf(stderr,
                "cannot run virsh: %s; install the package libvirt-clients\n",
                strerror(-err));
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

/* ---- Fixing the domain ---- */

/* Writes a private file, as the XML may contain passwords; 0 or -errno. */
static int write_file(const char *path, const char *text)
{
    FILE *file;
    int err = 0;

    unlink(path);
    umask(077);
    file = fopen(path, "wxe");
    if (!file) {
        return -errno;
    }
    if (fputs(text, file) == EOF || fflush(file) != 0 ||
        fsync(fileno(file)) != 0) {
        err = -errno;
    }
    return fclose(file) == 0 || err < 0 ? err : -errno;
}

static void print_finding(const char *prefix, const struct kmr_finding *finding)
{
    g_autofree char *text = kmr_finding_text(finding);

    printf("%-8s %s: %s\n", prefix, finding->label, text);
}

/* Fixes the errors that need no manual step, and returns their number. */
static unsigned apply_fixes(xmlDoc *doc, const GPtrArray *findings)
{
    unsigned fixed = 0;

    for (unsigned i = 0; i < findings->len; i++) {
        const struct kmr_finding *finding = findings->pdata[i];

        if (finding->error && kmr_edit_is_automatic(finding->edits) &&
            kmr_edit_apply(finding->edits, doc, finding->line)) {
            print_finding("changed", finding);
            fixed++;
        }
    }
    return fixed;
}

/*
 * Writes `original` to the file `draft`, fixed as far as possible. Returns the
 * remaining findings, or NULL after an error message.
 */
static GPtrArray *write_draft(xmlDoc *original, const char *draft,
                              bool replicated_disks)
{
    char *text = kmr_edit_serialize(original);

    for (unsigned round = 1;; round++) {
        int err = text ? write_file(draft, text) : -ENOMEM;
        /* Parsing the text again makes the lines match the findings. */
        xmlDoc *doc = err == 0 ? kmr_xml_parse(text, strlen(text)) : NULL;
        GPtrArray *findings;

        free(text);
        if (err < 0) {
            fprintf(stderr, "cannot write %s: %s\n", draft, strerror(-err));
            return NULL;
        }
        findings = kmr_ctl_check_collect(draft, replicated_disks);
        /* Another round follows only if this one has fixed something. */
        text = doc && round < ROUNDS_MAX && apply_fixes(doc, findings) > 0
                   ? kmr_edit_serialize(doc)
                   : NULL;
        xmlFreeDoc(doc);
        if (!text) {
            return findings;
        }
        g_ptr_array_unref(findings);
    }
}

/* ---- The command ---- */

/*
 * Prints the changes from `before` to the file `path` that may keep the guest
 * from booting. Returns true if there are none, or if they are `allowed`.
 */
static bool accept_risks(xmlDoc *before, const char *path, bool allowed)
{
    xmlDoc *after = xmlReadFile(path, NULL, XML_PARSE_NONET);
    g_auto(GStrv) risks = NULL;

    if (!after) {
        return false;
    }
    risks = kmr_boot_risk_find(before, after);
    xmlFreeDoc(after);
    for (char **risk = risks; *risk; risk++) {
        printf("%-8s guest: %s\n", allowed ? "WARNING" : "ERROR", *risk);
    }
    if (risks[0] && !allowed) {
        puts("The guest may not boot after these changes. Prepare "
             "it, then add --allow-guest-changes");
    }
    return allowed || !risks[0];
}

static void print_next_steps(const struct import *import)
{
    const char *name = import->name;
    bool replicated = import->replicated_disks;

    printf("%s was written. Next steps:\n"
           "  copy the file to every other node\n",
           import->output);
    if (replicated) {
        puts("  on those nodes, create an empty image of the same size for "
             "each disk (qemu-img create)");
    }
    if (import->from_libvirt) {
        printf("  virsh shutdown %s; when it is off: virsh undefine "
               "--keep-nvram --keep-tpm %s\n",
               name, name);
    }
    /*
     * KMR_CTL_CLONE* are meta attributes. The origin node has the initial data.
     */
    printf("  pcs resource create %s ocf:kemari:vm config=%s%s%s "
           "promotable %s\n"
           "  kemarictl protect %s\n",
           name, import->output, replicated ? " disks=replicated origin=" : "",
           replicated ? g_get_host_name() : "",
           replicated ? KMR_CTL_CLONE_ALL_NODES : KMR_CTL_CLONE, name);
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

static bool rename_draft(const char *draft, const char *output)
{
    if (rename(draft, output) != 0) {
        fprintf(stderr, "cannot rename %s to %s: %s\n", draft, output,
                strerror(errno));
        return false;
    }
    return true;
}

/*
 * Writes the draft, prints the remaining findings, and renames the draft to the
 * output unless there is an error or an unaccepted boot risk.
 */
static bool convert(xmlDoc *doc, const struct import *import)
{
    g_autofree char *draft = g_strconcat(import->output, ".new", NULL);
    g_autoptr(GPtrArray) findings =
        write_draft(doc, draft, import->replicated_disks);

    for (unsigned i = 0; findings && i < findings->len; i++) {
        const struct kmr_finding *finding = findings->pdata[i];

        print_finding(finding->error ? "ERROR" : "note", finding);
    }
    if (!findings || !accept_risks(doc, draft, import->allow_guest_changes) ||
        kmr_finding_count_errors(findings) > 0 ||
        !rename_draft(draft, import->output)) {
        unlink(draft);
        printf("%s was not imported; fix the errors above, and try again\n",
               import->name);
        return false;
    }
    print_next_steps(import);
    return true;
}

int kmr_ctl_import_run(const struct kmr_ctl_args *args)
{
    const char *source = args->operands[0];
    const char *output = kmr_ctl_command_value(args, "--output");
    /* An operand with a slash is a file; any other is a domain's name. */
    bool from_libvirt = !strchr(source, '/'), ok = false;
    xmlDoc *doc =
        from_libvirt ? read_from_libvirt(source) : read_from_file(source);
    g_autofree char *name =
        kmr_xml_text(kmr_xml_child(xmlDocGetRootElement(doc), "name"));

    if (name && !strchr(name, '/')) {
        g_autofree char *path = g_strdup_printf(OUTPUT_DIR "/%s.xml", name);
        const struct import import = {
            .name = name,
            .output = output ? output : path,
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
