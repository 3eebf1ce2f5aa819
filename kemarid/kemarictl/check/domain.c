/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Runs the parts of the domain checker in order: the XML, the host, the
 * emulator, and finally the validation by libvirt. See domain.h.
 */
#include "kemarictl/check/domain.h"

#include <unistd.h>

#include "hypervisor/domfile_guard.h"
#include "kemarictl/check/device.h"
#include "kemarictl/check/disk.h"
#include "kemarictl/check/finding.h"
#include "kemarictl/check/firmware.h"
#include "kemarictl/check/host.h"
#include "kemarictl/check/libvirt.h"
#include "kemarictl/check/machine.h"
#include "kemarictl/check/tpm.h"
#include "storage/filepoll.h"

struct file_check {
    struct kmr_check check;

    const char *emulator;         /* path of QEMU, or NULL */
    const xmlNode *emulator_node; /* NULL if the path is from kemari.conf */
    bool probed;                  /* whether QEMU reported its capabilities */
};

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
    KMR_XML_EACH(
        n, check->root,
        "*[namespace-uri()='" KMR_DOMXML_QEMU_NS
        "'][local-name()='commandline' or local-name()='override' or local-name()='capabilities']") {
        KMR_XML_EACH(arg, n, "*[@value='-incoming']") {
            json_t *edits =
                kmr_check_error(check, arg, "qemu:commandline",
                                "-incoming is reserved for kemarid");

            kmr_edit_remove(edits);
            kmr_edit_manual(edits, "remove the argument after it");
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

static void check_emulator(struct file_check *file, enum kmr_emulator_kind kind,
                           const char *detail)
{
    json_t *edits;

    if (kind == KMR_EMULATOR_PATCHED) {
        return;
    }
    if (kind == KMR_EMULATOR_UNPATCHED) {
        edits = kmr_check_error(&file->check, file->emulator_node, "emulator",
                                "%s is unpatched (%s without query-kemari)",
                                file->emulator, detail);
    } else {
        edits = kmr_check_error(&file->check, file->emulator_node, "emulator",
                                "cannot use %s: %s", file->emulator, detail);
    }
    advise_installation(edits);
    /* The validation by libvirt does not count this as an error in the XML. */
    file->check.emulator_errors++;
}

/* The XML is checked here, because `caps` is valid only in this callback. */
static void on_probed(enum kmr_emulator_kind kind, const char *detail,
                      const struct kmr_emulator *caps, void *user)
{
    struct file_check *file = user;

    file->check.emulator = caps;
    check_xml(&file->check);
    file->check.emulator = NULL;
    kmr_check_host(&file->check);
    check_emulator(file, kind, detail);
    file->probed = caps != NULL;
}

static void check_without_emulator(struct file_check *file)
{
    json_t *edits;

    check_xml(&file->check);
    kmr_check_host(&file->check);
    if (!file->emulator || access(file->emulator, F_OK) != 0) {
        edits = kmr_check_error(&file->check, NULL, "emulator",
                                "Kemari's emulator is not installed");
        advise_installation(edits);
    } else {
        edits = kmr_check_error(&file->check, file->emulator_node, "emulator",
                                "%s was not probed, because it is not "
                                "installed in a trusted directory",
                                file->emulator);
        kmr_edit_manual(
            edits,
            "if you trust it, set 'emulator' in kemari.conf to this path");
    }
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
            kmr_edit_manual(
                kmr_check_error(check, source, "storage",
                                "the file system of %s does not answer", path),
                "check the storage and its path");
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
    struct file_check file = { .check = check_new(domain),
                               .emulator = options->emulator };
    bool trusted = true;


    if (!images_answer(&file.check)) {
        return file.check.findings;
    }
    file.check.replicated_disks = options->replicated_disks;
    file.check.libvirt_uri = geteuid() == 0 ? options->libvirt_uri : NULL;
    if (!file.emulator) {
        file.emulator = domain->emulator;
        file.emulator_node = kmr_xml_find(domain->root, "devices/emulator");
        trusted = file.emulator && kmr_emulator_is_trusted(file.emulator);
    }
    if (trusted) {
        kmr_emulator_probe(file.emulator, on_probed, &file);
    } else {
        check_without_emulator(&file);
    }
    if (file.check.libvirt_uri && file.probed) {
        kmr_check_libvirt(&file.check, file.emulator);
    }
    return file.check.findings;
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
