/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Runs the parts of the domain checker in order: the XML, the host, the
 * emulator, and finally the validation by libvirt. See domain.h.
 */
#include "kemarictl/check/domain.h"

#include <unistd.h>

#include "hypervisor/domfile_guard.h"
#include "kemarictl/check/parts.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/check/libvirt.h"
#include "storage/filepoll.h"

/* ---- The XML ---- */

static void check_devices(struct kmr_check *check)
{
    if (!kmr_xml_child(check->root, "devices")) {
        kmr_check_error(check, check->root, "domain",
                        "the <devices> element is missing");
    }
    KMR_XML_EACH(node, check->root, "devices[1]/*[not(self::tpm)]") {
        if (kmr_xml_is(node, "disk")) {
            kmr_check_disk(check, kmr_ctl_disk_read(node));
        } else {
            kmr_check_device(check, node);
        }
    }
}

/* Checks the elements that libvirt passes through to QEMU. */
static void check_qemu_namespace(struct kmr_check *check)
{
    KMR_XML_EACH(n, check->root,
                 "*[namespace-uri()='" KMR_DOMXML_QEMU_NS
                 "'][local-name()='commandline' or local-name()='override' or "
                 "local-name()='capabilities']") {
        KMR_XML_EACH(arg, n, "*[@value='-incoming']") {
            kmr_check_error(check, arg, "qemu:commandline",
                            "-incoming is reserved for kemarid");
            kmr_edit_remove(check->fix);
            kmr_edit_manual(check->fix, "remove the argument after it");
        }
        kmr_check_warning(check, n, "qemu:commandline",
                          "<qemu:%s> is passed to QEMU unchecked; devices that "
                          "it adds are checked when protection starts",
                          (const char *)n->name);
    }
}

static void on_unsafe_file(const xmlNode *node, const char *text, void *check)
{
    kmr_check_error(check, node, (const char *)node->name, "%s", text);
}

static void check_xml(struct kmr_check *check)
{
    if (!kmr_check_machine(check)) {
        return;
    }
    kmr_check_firmware(check);
    check_devices(check);
    kmr_check_tpm(check);
    check_qemu_namespace(check);
    kmr_domfile_guard_check(check->root, on_unsafe_file, check);
}

/* ---- The emulator ---- */

static void advise_installation(json_t *edits)
{
    kmr_edit_manual(edits,
                    "install kemari-qemu-10.0, or run qemu-patches/build and "
                    "set 'emulator' in kemari.conf to the path that it prints");
}

/* `node` is NULL if the `path` is from kemari.conf. */
static void check_emulator(struct kmr_check *check, const xmlNode *node,
                           const char *path,
                           const struct kmr_emulator *emulator)
{
    if (emulator->kind == KMR_EMULATOR_PATCHED) {
        return;
    }
    if (emulator->kind == KMR_EMULATOR_UNPATCHED) {
        kmr_check_error(check, node, "emulator",
                        "%s is unpatched (%s without query-kemari)", path,
                        emulator->detail);
    } else {
        kmr_check_error(check, node, "emulator", "cannot use %s: %s", path,
                        emulator->detail);
    }
    advise_installation(check->fix);
    /* The validation by libvirt does not count this as an error in the XML. */
    check->emulator_errors++;
}

static void report_unprobed(struct kmr_check *check, const xmlNode *node,
                            const char *path)
{
    if (!path || access(path, F_OK) != 0) {
        kmr_check_error(check, NULL, "emulator",
                        "Kemari's emulator is not installed");
        advise_installation(check->fix);
        return;
    }
    kmr_check_error(check, node, "emulator",
                    "%s was not probed, because it is not "
                    "installed in a trusted directory",
                    path);
    kmr_edit_manual(
        check->fix,
        "if you trust it, set 'emulator' in kemari.conf to this path");
}

/* Reports the first image whose file system would block the other checks. */
static bool images_answer(struct kmr_check *check)
{
    KMR_XML_EACH(source, check->root, "devices/disk//source[@file]") {
        KMR_CTL_SCRATCH_SCOPE;
        const char *path = kmr_check_attr(source, "file", "");
        struct kmr_filepoll *poll =
            kmr_filepoll_new(path, (struct kmr_imagestat){ 0 });

        kmr_ctl_keep(poll, (GDestroyNotify)kmr_filepoll_free);
        kmr_filepoll_next(poll);
        if (!kmr_filepoll_wait(poll, KMR_FILEPOLL_TIMEOUT_MS)) {
            kmr_check_error(check, source, "storage",
                            "the file system of %s does not answer", path);
            kmr_edit_manual(check->fix, "check the storage and its path");
            return false;
        }
    }
    return true;
}

/* ---- Entry points ---- */

static struct kmr_check check_new(const struct kmr_ctl_domain *domain)
{
    return (struct kmr_check){
        .findings = kmr_finding_list_new(),
        .domain = domain,
        .root = domain->root,
        .rejected_types =
            kmr_ctl_keep(g_hash_table_new_full(g_str_hash, g_str_equal, g_free,
                                               NULL),
                         (GDestroyNotify)g_hash_table_unref),
    };
}

GPtrArray *kmr_check_domain_xml(const struct kmr_ctl_domain *domain)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_check check = check_new(domain);

    check_xml(&check);
    return check.findings;
}

/*
 * Runs all checks. The probe executes the emulator, so one that only the XML
 * names must be in a trusted directory. libvirt is asked only after a
 * successful probe, and only by root.
 */
static GPtrArray *check_all(const struct kmr_ctl_domain *domain,
                            const struct kmr_check_options *options)
{
    struct kmr_check check = check_new(domain);
    const char *path = options->emulator ? options->emulator : domain->emulator;
    const xmlNode *node = options->emulator
                              ? NULL
                              : kmr_xml_find(domain->root, "devices/emulator");
    bool trusted = options->emulator || (path && kmr_emulator_is_trusted(path));

    if (!images_answer(&check)) {
        return check.findings;
    }
    const struct kmr_emulator *emulator =
        trusted ? kmr_emulator_probe(path) : NULL;

    check.emulator = emulator && emulator->has_caps ? emulator : NULL;
    check.replicated_disks = options->replicated_disks;
    check.libvirt_uri = geteuid() == 0 ? options->libvirt_uri : NULL;
    check_xml(&check);
    kmr_check_host(&check);
    if (emulator) {
        check_emulator(&check, node, path, emulator);
    } else {
        report_unprobed(&check, node, path);
    }
    if (check.libvirt_uri && check.emulator) {
        /* What libvirt adds is judged only by Kemari's table of devices. */
        check.emulator = NULL;
        kmr_check_libvirt(&check, path);
    }
    return check.findings;
}

GPtrArray *kmr_check_domain_file(const char *path,
                                 const struct kmr_check_options *options)
{
    KMR_CTL_SCRATCH_SCOPE;
    struct kmr_ctl_domain *domain = NULL;
    int err = options->text ? kmr_ctl_domain_parse(options->text, path, &domain)
                            : kmr_ctl_domain_read_file(path, &domain);

    if (!err && kmr_ctl_domain_check_limits(domain) == 0) {
        return check_all(domain, options);
    }
    GPtrArray *findings = kmr_finding_list_new();

    /* The flag makes the finding an error, and not a warning. */
    kmr_finding_add(findings, true, kmr_ctl_domain_error_line(), "domain",
                    kmr_ctl_last_error());
    return findings;
}
