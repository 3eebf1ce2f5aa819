/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * `import`: the findings of the check, carried out one round after the other:
 * what one change leaves behind, the next round finds.
 */
#include "kemarictl/ctl.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <glib.h>
#include <libxml/parser.h>

#include "kemarictl/check/boot_risk.h"
#include "common/child.h"
#include "common/config.h"
#include "kemarictl/check/edit.h"
#include "hypervisor/virt.h"
#include "hypervisor/xmltree.h"

#define FOLDER KMR_SYSCONFDIR "/kemari"
#define TIMEOUT_MS 20000u
#define ROUNDS_MAX 8

/* ---- where it comes from ---- */

static void answered(const struct kmr_child_result *res, void *user)
{
    xmlDoc **doc = user;

    if (res->end == KMR_CHILD_EXITED && res->code == 0) {
        *doc = kmr_xml_parse(res->out, res->out_len);
    } else if (res->end == KMR_CHILD_TIMEOUT) {
        fprintf(stderr, "libvirt does not answer: systemctl restart "
                        "libvirtd\n");
    } else {
        fprintf(stderr, "%s\n", res->err);
    }
}

/* What libvirt starts it with the next time; NULL: it was said why. */
static xmlDoc *ask_libvirt(const char *vm, const char *config_path)
{
    const char *argv[] = { "virsh",      "--quiet",  "--connect",
                           NULL,         "dumpxml",  "--security-info",
                           "--inactive", "--domain", vm,
                           NULL };
    struct kmr_child_spec spec = { .argv = argv,
                                   .timeout_ms = TIMEOUT_MS,
                                   .out_max = KMR_VIRT_TEXT_MAX };
    xmlDoc *doc = NULL;
    struct kmr_config config;
    char error[512];
    int err;

    kmr_config_init(&config);
    kmr_config_read(config_path, &config, error, sizeof(error));
    argv[3] = config.libvirt_uri[0] ? config.libvirt_uri : KMR_VIRT_URI_DEFAULT;
    err = kmr_child_run(&spec, answered, &doc);
    if (err < 0) {
        fprintf(stderr, "virsh: %s: apt install libvirt-clients\n",
                strerror(-err));
    }
    return doc;
}

static xmlDoc *read_domain(const char *what, const char *config_path)
{
    xmlDoc *doc;

    if (!strchr(what, '/')) {
        return ask_libvirt(what, config_path);
    }
    doc = xmlReadFile(what, NULL, XML_PARSE_NONET | XML_PARSE_NOWARNING);
    if (!doc) {
        fprintf(stderr, "%s can't be read, or is no XML\n", what);
    }
    return doc;
}

/* ---- the rounds ---- */

/* Passwords may be in it. */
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

static void tell(const char *what, const json_t *finding)
{
    printf("%-8s %s: %s\n", what, kmr_ctl_text(finding, "element"),
           kmr_ctl_text(finding, "text"));
}

static bool is_error(const json_t *finding)
{
    return strcmp(kmr_ctl_text(finding, "severity"), "error") == 0;
}

/* Returns how many changes that made. */
static unsigned follow(xmlDoc *doc, const json_t *findings)
{
    const json_t *finding;
    unsigned changes = 0;
    size_t i;

    json_array_foreach(findings, i, finding) {
        const char *text = kmr_ctl_text(finding, "text");

        if (is_error(finding) && !kmr_follow_needs_people(text) &&
            kmr_follow(doc, (int)kmr_ctl_number(finding, "line"), text)) {
            tell("changed", finding);
            changes++;
        }
    }
    return changes;
}

/* Writes the domain to `path`, changed as far as that goes; frees `text`.
 * Returns what is left to say of it; NULL: it was said why not. */
static json_t *change(char *text, const char *path, bool own_disks,
                      const char *config_path)
{
    for (unsigned round = 1;; round++) {
        int err = text ? write_file(path, text) : -ENOMEM;
        xmlDoc *doc = err == 0 ? kmr_xml_parse(text, strlen(text)) : NULL;
        json_t *findings;

        free(text);
        if (err < 0) {
            fprintf(stderr, "%s: %s\n", path, strerror(-err));
            return NULL;
        }
        findings = kmr_ctl_findings(path, own_disks, config_path);
        text = doc && round < ROUNDS_MAX && follow(doc, findings) > 0
                   ? kmr_follow_write(doc)
                   : NULL;
        xmlFreeDoc(doc);
        if (!text) {
            return findings;
        }
        json_decref(findings);
    }
}

/* ---- what is said ---- */

static bool tell_rest(const json_t *findings)
{
    const json_t *finding;
    bool errors = false;
    size_t i;

    json_array_foreach(findings, i, finding) {
        errors |= is_error(finding);
        tell(is_error(finding) ? "ERROR" : "note", finding);
    }
    return errors;
}

/* Returns whether the changes from `before` to the file `path` may be made. */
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

static void tell_next(const char *name, const char *path, bool in_libvirt,
                      bool own_disks)
{
    printf("%s is written. What is left to do:\n"
           "  copy it to every other node\n",
           path);
    if (own_disks) {
        puts("  there, make an empty image of the same size for each disk: "
             "qemu-img create");
    }
    if (in_libvirt) {
        printf("  virsh shutdown %s; when it is off: virsh undefine "
               "--keep-nvram --keep-tpm %s\n",
               name, name);
    }
    printf("  pcs resource create %s ocf:kemari:vm config=%s%s%s "
           "promotable %s\n"
           "  kemarictl protect %s\n",
           name, path, own_disks ? " disks=own origin=" : "",
           own_disks ? g_get_host_name() : "",
           own_disks ? KMR_CTL_CLONE_OWN : KMR_CTL_CLONE, name);
}

static int import(xmlDoc *doc, const char *name, const char *path,
                  bool in_libvirt, bool own_disks, bool guest_changes,
                  const char *config_path)
{
    g_autofree char *folder = g_path_get_dirname(path);
    char draft[PATH_MAX + 8];
    json_t *findings;
    bool good;

    if (access(path, F_OK) == 0) {
        fprintf(stderr,
                "%s is there already: remove it, or give another name with "
                "--output=FILE\n",
                path);
        return KMR_CTL_FAILED;
    }
    if (access(folder, W_OK) != 0) {
        fprintf(
            stderr,
            "can't write to %s: %s; name another place with --output=FILE\n",
            folder, strerror(errno));
        return KMR_CTL_FAILED;
    }
    snprintf(draft, sizeof(draft), "%s.new", path);
    findings = change(kmr_follow_write(doc), draft, own_disks, config_path);
    good = findings && !tell_rest(findings);
    good = findings && accept_risks(doc, draft, guest_changes) && good &&
           rename(draft, path) == 0;
    json_decref(findings);
    if (!good) {
        unlink(draft);
        printf("%s can't be protected yet, and nothing was written: see to "
               "the errors, then import it again\n",
               name);
        return KMR_CTL_FAILED;
    }
    tell_next(name, path, in_libvirt, own_disks);
    return KMR_CTL_DONE;
}

int kmr_ctl_import(const char *what, const char *output, bool own_disks,
                   bool guest_changes, const char *config_path)
{
    xmlDoc *doc = read_domain(what, config_path);
    const xmlNode *root = doc ? xmlDocGetRootElement(doc) : NULL;
    char *name = kmr_xml_text(kmr_xml_child(root, "name"));
    char path[PATH_MAX];
    int code = KMR_CTL_FAILED;

    if (name && !strchr(name, '/')) {
        snprintf(path, sizeof(path), FOLDER "/%s.xml", name);
        code = import(doc, name, output ? output : path, !strchr(what, '/'),
                      own_disks, guest_changes, config_path);
    } else if (doc) {
        fprintf(stderr, "%s: no domain, or one without a name\n", what);
    }
    free(name);
    xmlFreeDoc(doc);
    return code;
}
