/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs the domain checker (check/domain.h), and prints its findings. */
#include "kemarictl/define/check.h"

#include <errno.h>
#include <stdio.h>

#include "common/config.h"
#include "hypervisor/domfile_guard.h"
#include "hypervisor/domxml_backends.h"
#include "hypervisor/virt.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check/domain.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/disk/reservation.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/output.h"

bool kmr_ctl_check_is_replicated(const struct kmr_ctl_args *args)
{
    return kmr_ctl_command_flag(args, "--disks=replicated");
}

static GPtrArray *collect(const char *path, const char *text,
                          bool replicated_disks)
{
    struct kmr_check_options options = { .replicated_disks = replicated_disks,
                                         .text = text };
    struct kmr_config config;
    GPtrArray *findings;
    char error[512];
    int err;

    kmr_config_init(&config);
    err = kmr_config_read(KMR_CTL_CONFIG_FILE, &config, error, sizeof(error));
    options.emulator = kmr_config_emulator(&config);
    if (!options.emulator[0]) {
        options.emulator = NULL;
    }
    options.libvirt_uri =
        config.libvirt_uri[0] ? config.libvirt_uri : KMR_VIRT_URI_DEFAULT;
    findings = kmr_check_domain_file(path, &options);
    if (err < 0 && err != -ENOENT) {
        /* Add an error, not a warning, without a line number. */
        kmr_finding_add(findings, true, 0, "kemari.conf", error);
    }
    return findings;
}

GPtrArray *kmr_ctl_check_collect(const char *path, const char *text,
                                 enum kmr_ctl_storage storage)
{
    GPtrArray *findings =
        collect(path, text, storage == KMR_CTL_STORAGE_REPLICATED);
    g_autofree char *xml = g_strdup(text);

    if (storage == KMR_CTL_STORAGE_RESERVED &&
        kmr_finding_count_errors(findings) == 0 &&
        (xml || g_file_get_contents(path, &xml, NULL, NULL)) &&
        kmr_ctl_reservation_run("show", xml) != 0) {
        kmr_finding_add(findings, true, 0, "storage", kmr_ctl_last_error());
    }
    return findings;
}

GPtrArray *kmr_ctl_check_collect_text(const char *xml, bool replicated_disks)
{
    return collect("the domain XML", xml, replicated_disks);
}

void kmr_ctl_check_print_finding(const char *path,
                                 const struct kmr_finding *finding)
{
    const char *severity = finding->error ? "error" : "warning";
    g_autofree char *text = kmr_finding_text(finding);

    if (g_str_has_prefix(text, path)) {
        /* An error of the XML parser already names the file and the line. */
        printf("%s: %s\n", severity, text);
    } else if (finding->line > 0) {
        printf("%s: %s:%d: %s: %s\n", severity, path, finding->line,
               finding->label, text);
    } else {
        printf("%s: %s: %s: %s\n", severity, path, finding->label, text);
    }
}

/*
 * Returns a new array of advice on the devices that reveal a guest's own
 * faults. It is no finding, because protection works without them.
 */
static json_t *collect_hints(const char *path)
{
    static const struct {
        const char *xpath, *text;
    } devices[] = {
        /* libvirt adds itco to each q35 machine, but few guests use it. */
        { "devices/watchdog[not(@model='itco' or @action='none')]",
          "a hung guest or service is not noticed; use "
          "<watchdog model='i6300esb'/> in <devices>, and see \"Hung guests\" "
          "in the manual" },
        { "devices/panic", "a panic of the guest's kernel is not noticed; add "
                           "<panic model='isa'/> to <devices>" },
    };
    json_t *hints = json_array();
    struct kmr_ctl_domain *domain = NULL;

    if (QUIETLY(kmr_ctl_domain_read_file(path, &domain)) != 0) {
        return hints; /* A finding has the reason. */
    }
    for (size_t i = 0; i < G_N_ELEMENTS(devices); i++) {
        if (!kmr_xml_find(domain->root, devices[i].xpath)) {
            json_array_append_new(hints, json_string(devices[i].text));
        }
    }
    return hints;
}

static void print_text(const char *path, const GPtrArray *findings,
                       const json_t *hints)
{
    unsigned errors = kmr_finding_count_errors(findings);

    for (unsigned i = 0; i < findings->len; i++) {
        kmr_ctl_check_print_finding(path, findings->pdata[i]);
    }
    for (size_t i = 0; i < json_array_size(hints); i++) {
        printf("hint: %s: %s\n", path,
               json_string_value(json_array_get(hints, i)));
    }
    if (errors > 0) {
        printf("%s: cannot be protected: %u error%s\n", path, errors,
               errors == 1 ? "" : "s");
    } else if (findings->len > 0) {
        printf("%s: can be protected, but review the warning%s\n", path,
               findings->len == 1 ? "" : "s");
    } else {
        printf("%s: can be protected\n", path);
    }
}

static enum kmr_ctl_storage storage_of(const struct kmr_ctl_args *args)
{
    if (kmr_ctl_check_is_replicated(args)) {
        return KMR_CTL_STORAGE_REPLICATED;
    }
    return kmr_ctl_command_flag(args, "--disks=reserved")
               ? KMR_CTL_STORAGE_RESERVED
               : KMR_CTL_STORAGE_SHARED;
}

static int check_main(const struct kmr_ctl_args *args)
{
    const char *path = args->operands[0];
    g_autoptr(GPtrArray) findings =
        kmr_ctl_check_collect(path, NULL, storage_of(args));
    json_auto_t *hints = collect_hints(path);
    bool ok = kmr_finding_count_errors(findings) == 0;

    if (args->format == KMR_CTL_TEXT) {
        print_text(path, findings, hints);
    } else {
        g_autofree char *name = g_utf8_make_valid(path, -1);
        json_t *list = json_array();
        json_auto_t *root = NULL;

        for (unsigned i = 0; i < findings->len; i++) {
            json_array_append_new(list,
                                  kmr_finding_to_json(findings->pdata[i]));
        }
        root = json_pack("{s:s,s:b,s:o,s:O}", "file", name, "ok", ok,
                         "findings", list, "hints", hints);
        kmr_ctl_output_print(root, args->format);
    }
    return ok ? KMR_CTL_SUCCESS : KMR_CTL_FAILED;
}

static void print_file_error(const xmlNode *node, const char *text, void *user)
{
    (void)node;
    (void)user;
    fprintf(stderr, "%s\n", text);
}

static int check_files_main(const struct kmr_ctl_args *args)
{
    struct kmr_ctl_domain *domain = NULL;

    if (kmr_ctl_domain_read_file(args->operands[0], &domain) != 0) {
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
        return KMR_CTL_FAILED;
    }
    kmr_domxml_backends_fit_displays(domain->root);
    if (kmr_domfile_guard_prepare(domain->root, print_file_error, NULL) != 0) {
        return KMR_CTL_FAILED;
    }
    return xmlDocDump(stdout, domain->root->doc) > 0 ? KMR_CTL_SUCCESS
                                                     : KMR_CTL_FAILED;
}

static const struct kmr_ctl_option check_options[] = {
    { "--disks=replicated", NULL, "Assume replicated, not shared disks",
      false },
    { "--disks=reserved", NULL, "Test that the disks can be reserved", false },
    { 0 },
};

KMR_CTL_COMMAND(check) = {
    .name = "check",
    .operands = "FILE",
    .options = check_options,
    .group = KMR_CTL_GROUP_SETUP,
    .summary = "Check whether a libvirt domain XML can be protected",
    .unprivileged = true,
    .main = check_main,
};

KMR_CTL_COMMAND(check_files) = {
    .name = "check-files",
    .operands = "FILE",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Check the paths and backing chains in a domain XML",
    .unprivileged = true,
    .main = check_files_main,
};
