/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reads a domain XML, also as virt-install prints it. See domain_input.h. */
#include "kemarictl/define/domain_input.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"

#define END "</domain>"
#define MEDIUM "devices/disk[@device='cdrom']/source"

static xmlNode *root_of(const struct kmr_domxml *dom)
{
    return xmlDocGetRootElement(kmr_domxml_doc(dom));
}

/* The standard input may be a socket, which cannot be opened by a path. */
static kmr_err read_text(const char *path, struct kmr_ctl_domain_input *input,
                         size_t *ret_len)
{
    bool is_stdin = strcmp(path, "-") == 0 || strcmp(path, "/dev/stdin") == 0;
    FILE *file = is_stdin ? stdin : fopen(path, "re");
    int err = file ? 0 : errno;

    input->source = is_stdin ? "the standard input" : path;
    /* One extra byte reveals an oversized text, and one is for the NUL. */
    input->text = g_malloc0(KMR_DOMXML_TEXT_MAX + 2);
    if (file) {
        *ret_len = fread(input->text, 1, KMR_DOMXML_TEXT_MAX + 1, file);
        err = ferror(file) ? errno : 0;
    }
    if (file && !is_stdin) {
        fclose(file);
    }
    return err ? kmr_ctl_fail(-EBADMSG, "%s: %s", input->source, strerror(err))
               : 0;
}

/* Returns false unless `text` is two valid domains. */
static bool split(const char *text, struct kmr_domxml **ret_first,
                  struct kmr_domxml **ret_second)
{
    const char *end = strstr(text, END);
    const char *rest = end ? end + strlen(END) : NULL;

    if (!rest || kmr_domxml_read_text(text, (size_t)(rest - text), "",
                                      ret_first, NULL) != 0) {
        return false;
    }
    rest += strspn(rest, " \t\r\n");
    if (kmr_domxml_read_text(rest, strlen(rest), "", ret_second, NULL) != 0) {
        g_clear_pointer(ret_first, kmr_domxml_free);
        return false;
    }
    return true;
}

/* Gives each empty drive of `later` the medium that it has in `first`. */
static void insert_media(const xmlNode *first, xmlNode *later)
{
    const xmlNode *source, *target;

    for (int i = 1; (source = kmr_xml_findf(first, "(" MEDIUM ")[%d]", i));
         i++) {
        g_autofree char *name =
            kmr_xml_text(kmr_xml_find(source, "../target/@dev"));

        for (int k = 1;
             name &&
             (target = kmr_xml_findf(later, "(devices/disk/target)[%d]", k));
             k++) {
            if (kmr_xml_prop_is(target, "dev", name) &&
                !kmr_xml_find(target, "../source/@*")) {
                xmlFreeNode(xmlReplaceNode(target->parent,
                                           xmlDocCopyNode(source->parent,
                                                          later->doc, 1)));
            }
        }
    }
}

/* Makes `later` try its disk, and then what `first` boots from. */
static void order_boot(const xmlNode *first, xmlNode *later)
{
    static const char *const devices[] = { "hd", "cdrom", "network", "fd" };
    xmlNode *os = kmr_xml_child(later, "os");

    for (size_t i = 0; os && i < G_N_ELEMENTS(devices); i++) {
        g_autofree char *path =
            g_strdup_printf("os/boot[@dev='%s']", devices[i]);

        if (kmr_xml_find(first, path) || kmr_xml_find(later, path)) {
            kmr_xml_drop_all(later, path);
            kmr_xml_set(xmlNewChild(os, NULL, BAD_CAST "boot", NULL), "dev",
                        devices[i]);
        }
    }
}

/* These options of virt-install make files that it deletes when it exits. */
static kmr_err check_installer(const xmlNode *first, const xmlNode *later)
{
    g_autofree char *temporary = kmr_xml_text(
        kmr_xml_find(first, MEDIUM "/@file[contains(., '/virtinst-')]"));
    bool has_kernel = kmr_xml_find(first, "os/kernel") &&
                      (first == later || !kmr_xml_find(later, "os/kernel"));

    return has_kernel || temporary
               ? kmr_ctl_fail(
                     -EBADMSG,
                     "this installation needs files that last only while "
                     "virt-install runs, as with --location, --cloud-init or "
                     "--unattended; use --cdrom, or install without "
                     "--print-xml and then run: kemarictl adopt")
               : 0;
}

static kmr_err merge(const xmlNode *first, struct kmr_ctl_domain_input *input)
{
    xmlNode *later = root_of(input->dom);
    int err = check_installer(first, later);

    if (!err) {
        insert_media(first, later);
        order_boot(first, later);
        kmr_xml_drop_all(later, "on_reboot[.='destroy']");
        g_free(input->text);
        input->text = kmr_xml_dump(later->doc, "UTF-8");
        input->installs = true;
    }
    return err;
}

static bool is_installer(const xmlNode *root)
{
    return kmr_xml_find(root, "self::*[on_reboot='destroy']"
                              "[os/boot[1]/@dev!='hd'][os/boot/@dev='hd']");
}

kmr_err kmr_ctl_domain_input_read(const char *path, bool boots,
                                  struct kmr_ctl_domain_input *input)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *first = NULL;
    size_t len = 0;
    int err = 0;

    TRY(read_text(path, input, &len));
    if (kmr_domxml_read_text(input->text, len, input->source, &input->dom,
                             &error) == 0) {
        /* The CIB stores a string, which UTF-16 is not. */
        if (strlen(input->text) != len) {
            g_free(input->text);
            input->text = kmr_xml_dump(kmr_domxml_doc(input->dom), "UTF-8");
        }
        return boots && is_installer(root_of(input->dom))
                   ? merge(root_of(input->dom), input)
                   : 0;
    }
    if (len > KMR_DOMXML_TEXT_MAX || !split(input->text, &first, &input->dom)) {
        return kmr_ctl_fail(-EBADMSG, "%s", error.text);
    }
    err =
        strcmp(kmr_domxml_uuid(first), kmr_domxml_uuid(input->dom)) == 0
            ? merge(root_of(first), input)
            : kmr_ctl_fail(-EBADMSG, "%s has two domains; define one at a time",
                           input->source);
    kmr_domxml_free(first);
    return err;
}

void kmr_ctl_domain_input_clear(struct kmr_ctl_domain_input *input)
{
    g_clear_pointer(&input->text, g_free);
    g_clear_pointer(&input->dom, kmr_domxml_free);
}
