/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads a domain XML, also as virt-install prints it. See domain_input.h. */
#include "kemarictl/define/domain_input.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/scratch.h"

#define END "</domain>"
#define MEDIUM "devices/disk[@device='cdrom']/source"

/* The standard input may be a socket, which cannot be opened by a path. */
static kmr_err read_text(const char *path, struct kmr_ctl_domain_input *input,
                         size_t *ret_len)
{
    bool is_stdin = strcmp(path, "-") == 0 || strcmp(path, "/dev/stdin") == 0;
    FILE *file = is_stdin ? stdin : fopen(path, "re");

    input->source = is_stdin ? "the standard input" : path;
    if (!file) {
        return kmr_ctl_fail(-EBADMSG, "%s: %s", path, strerror(errno));
    }
    /* One extra byte reveals an oversized text, and one is for the NUL. */
    char *text = kmr_ctl_keep(g_malloc0(KMR_DOMXML_TEXT_MAX + 2), g_free);

    input->text = text;
    *ret_len = fread(text, 1, KMR_DOMXML_TEXT_MAX + 1, file);
    int err = ferror(file) ? errno : 0;

    if (!is_stdin) {
        fclose(file);
    }
    return err ? kmr_ctl_fail(-EBADMSG, "%s: %s", input->source, strerror(err))
               : 0;
}

/* Returns false unless `text` is two valid domains. */
static bool split(const char *text, struct kmr_ctl_domain **ret_first,
                  struct kmr_ctl_domain **ret_second)
{
    const char *end = strstr(text, END);

    if (!end) {
        return false;
    }
    end += strlen(END);
    *ret_first =
        kmr_ctl_domain_try(kmr_ctl_text("%.*s", (int)(end - text), text));
    *ret_second = kmr_ctl_domain_try(end + strspn(end, " \t\r\n"));
    return *ret_first && *ret_second;
}

/* Gives each empty drive of `later` the medium that it has in `first`. */
static void insert_media(const struct kmr_ctl_domain *first,
                         const struct kmr_ctl_domain *later)
{
    KMR_CTL_EACH_DISK(drive, later) {
        const struct kmr_ctl_disk *full =
            kmr_ctl_domain_disk(first, drive->target);

        if (full && full != drive &&
            kmr_xml_find(full->element, "self::*[@device='cdrom']/source") &&
            !kmr_xml_find(drive->element, "source/@*")) {
            xmlNode *copy = xmlDocCopyNode(full->element, later->root->doc, 1);

            xmlFreeNode(xmlReplaceNode(drive->element, copy));
        }
    }
}

/* Makes `later` try its disk, and then what `first` boots from. */
static void order_boot(const xmlNode *first, xmlNode *later)
{
    static const char *const devices[] = { "hd", "cdrom", "network", "fd" };
    xmlNode *os = kmr_xml_child(later, "os");

    for (size_t i = 0; os && i < G_N_ELEMENTS(devices); i++) {
        const char *path = kmr_ctl_text("os/boot[@dev='%s']", devices[i]);

        if (kmr_xml_find(first, path) || kmr_xml_find(later, path)) {
            kmr_xml_drop_all(later, path);
            kmr_xml_set(xmlNewChild(os, NULL, BAD_CAST "boot", NULL), "dev",
                        devices[i]);
        }
    }
}

/*
 * Refuses an installer's kernel or generated medium, because virt-install
 * deletes those files when it exits.
 */
static kmr_err check_installer(const xmlNode *first, const xmlNode *later)
{
    bool temporary =
        kmr_xml_find(first, MEDIUM "/@file[contains(., '/virtinst-')]");
    bool has_kernel = kmr_xml_find(first, "os/kernel") &&
                      (first == later || !kmr_xml_find(later, "os/kernel"));

    if (!has_kernel && !temporary) {
        return 0;
    }
    return kmr_ctl_fail(
        -EBADMSG, "this installation needs files that last only while "
                  "virt-install runs, as with --location, --cloud-init or "
                  "--unattended; use --cdrom, or install without "
                  "--print-xml and then run: kemarictl adopt");
}

/*
 * Makes `input->domain` also do the installation of `first`, which may be the
 * same domain.
 */
static kmr_err merge(const struct kmr_ctl_domain *first,
                     struct kmr_ctl_domain_input *input)
{
    struct kmr_ctl_domain *later = input->domain;

    TRY(check_installer(first->root, later->root));
    insert_media(first, later);
    order_boot(first->root, later->root);
    kmr_xml_drop_all(later->root, "on_reboot[.='destroy']");
    input->text = kmr_ctl_domain_dump(later);
    input->installs = true;
    return kmr_ctl_domain_refresh(later);
}

/* virt-install's first domain tries the disk late, and ends at a reboot. */
static bool is_installer(const xmlNode *root)
{
    return kmr_xml_find(root, "self::*[on_reboot='destroy']"
                              "[os/boot[1]/@dev!='hd'][os/boot/@dev='hd']");
}

kmr_err kmr_ctl_domain_input_read(const char *path, bool boots,
                                  struct kmr_ctl_domain_input *input)
{
    struct kmr_ctl_domain *first = NULL;
    size_t len = 0;

    TRY(read_text(path, input, &len));
    if (kmr_ctl_domain_parse_bytes(input->text, len, input->source,
                                   &input->domain) == 0) {
        /* The CIB stores a string, which UTF-16 is not. */
        if (strlen(input->text) != len) {
            input->text = kmr_ctl_domain_dump(input->domain);
        }
        return boots && is_installer(input->domain->root)
                   ? merge(input->domain, input)
                   : 0;
    }
    if (len > KMR_DOMXML_TEXT_MAX ||
        !split(input->text, &first, &input->domain)) {
        return -EBADMSG; /* The first attempt has left the message. */
    }
    if (strcmp(first->uuid, input->domain->uuid) != 0) {
        return kmr_ctl_fail(-EBADMSG,
                            "%s has two domains; define one at a time",
                            input->source);
    }
    return merge(first, input);
}
