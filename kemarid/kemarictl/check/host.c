/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This host, its emulator, and the order in which all is looked at. */
#include "kemarictl/check/context.h"

#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define BUILD                                                      \
    "install the package kemari-qemu; or build it with "           \
    "qemu-patches/build, which prints its path, and name that in " \
    "kemari.conf (emulator = PATH)"

struct file_check {
    struct kmr_check check;
    const struct kmr_domxml *dom;
    const char *emulator;
    const xmlNode *named; /* where the XML names it; NULL: kemari.conf does */
    bool answered;        /* the emulator has said what it has */
};

/* ---- this host ---- */

/* Does the domain have a network card on a tap? */
static bool needs_tap(const struct kmr_check *check)
{
    const xmlNode *devices = kmr_xml_child(check->root, "devices");

    for (const xmlNode *n = devices ? devices->children : NULL; n;
         n = n->next) {
        if (kmr_xml_is(n, "interface") && !kmr_xml_prop_is(n, "type", "user")) {
            return true;
        }
    }
    return false;
}

/* This is only a warning, because a node that only votes needs no bridge. */
static void check_bridges(struct kmr_check *check)
{
    const xmlNode *devices = kmr_xml_child(check->root, "devices");

    for (const xmlNode *n = devices ? devices->children : NULL; n;
         n = n->next) {
        const xmlNode *source = kmr_xml_child(n, "source");
        char bridge[KMR_CHECK_VALUE_MAX];

        if (kmr_xml_is(n, "interface") &&
            kmr_xml_prop_is(n, "type", "bridge") && source &&
            kmr_xml_prop(source, "bridge", bridge, sizeof(bridge)) &&
            if_nametoindex(bridge) == 0) {
            kmr_check_say(check, false, source, "host",
                          "there is no bridge %s, so the VM can't run on "
                          "this node: create the bridge, or name another",
                          bridge);
        }
    }
}

static int can_open(const char *path)
{
    int fd = open(path, O_RDWR | O_CLOEXEC);

    if (fd < 0) {
        return -errno;
    }
    close(fd);
    return 0;
}

static void check_host(struct kmr_check *check)
{
    int err;

    check_bridges(check);
    if (geteuid() != 0) {
        kmr_check_say(check, true, NULL, "host",
                      "only root can tell whether the VM runs here: run this "
                      "as root");
        return;
    }
    err = needs_tap(check) ? can_open("/dev/net/tun") : 0;
    if (err < 0) {
        kmr_check_say(check, true, NULL, "host",
                      "/dev/net/tun: %s: the guest's network needs it: load "
                      "the kernel module tun",
                      strerror(-err));
    }
    err =
        kmr_xml_prop_is(check->root, "type", "kvm") ? can_open("/dev/kvm") : 0;
    if (err < 0) {
        kmr_check_say(check, true, NULL, "host",
                      "/dev/kvm: %s: type='kvm' needs it: without hardware "
                      "virtualization say type='qemu'",
                      strerror(-err));
    }
}

/* ---- its emulator ---- */

static void check_emulator(struct file_check *file, enum kmr_emulator_kind kind,
                           const char *text)
{
    switch (kind) {
    case KMR_EMULATOR_PATCHED:
        break;
    case KMR_EMULATOR_UNPATCHED:
        kmr_check_say(&file->check, true, file->named, "emulator",
                      "%s is unpatched (%s without query-kemari): " BUILD,
                      file->emulator, text);
        break;
    case KMR_EMULATOR_MISSING:
        kmr_check_say(&file->check, true, file->named, "emulator",
                      "%s: %s: " BUILD, file->emulator, text);
        break;
    case KMR_EMULATOR_BROKEN:
        kmr_check_say(&file->check, true, file->named, "emulator",
                      "%s %s: " BUILD, file->emulator, text);
        break;
    }
}

/* ---- one after the other ---- */

/* The emulator comes first: the XML is held against what it has. */
static void emulator_known(enum kmr_emulator_kind kind, const char *text,
                           const struct kmr_emulator *has, void *user)
{
    struct file_check *file = user;

    file->check.emulator = has;
    kmr_check_all(&file->check, file->dom);
    file->check.emulator = NULL; /* valid in this call only */
    check_host(&file->check);
    file->check.errors_apart = file->check.errors;
    check_emulator(file, kind, text);
    file->check.errors_apart = file->check.errors - file->check.errors_apart;
    file->answered = has != NULL;
}

static void go_without(struct file_check *file)
{
    kmr_check_all(&file->check, file->dom);
    check_host(&file->check);
    if (!file->emulator) {
        kmr_check_say(&file->check, true, NULL, "emulator",
                      "neither kemari.conf nor the XML names one: " BUILD);
    } else {
        kmr_check_say(&file->check, true, file->named, "emulator",
                      "%s was not asked what it has, since a file could make "
                      "root start anything so: if it is right, name it in "
                      "kemari.conf (emulator = PATH)",
                      file->emulator);
    }
}

static unsigned check_dom(const struct kmr_domxml *dom,
                          const struct kmr_check_options *options,
                          kmr_check_cb report, void *user)
{
    const xmlNode *root = xmlDocGetRootElement(kmr_domxml_doc(dom));
    struct file_check file = {
        .check = { .report = report,
                   .user = user,
                   .own_disks = options->own_disks },
        .dom = dom,
        .emulator = options->emulator,
    };
    bool asked = true;

    if (!file.emulator) {
        file.emulator = kmr_domxml_emulator(dom);
        file.named = kmr_xml_child(kmr_xml_child(root, "devices"), "emulator");
        asked = file.emulator && kmr_emulator_is_installed(file.emulator);
    }
    if (asked) {
        kmr_emulator_probe(file.emulator, emulator_known, &file);
    } else {
        go_without(&file);
    }
    if (options->libvirt_uri && file.answered && geteuid() == 0) {
        kmr_check_libvirt(&file.check, dom, file.emulator,
                          options->libvirt_uri);
    }
    return file.check.errors;
}

unsigned kmr_check_file(const char *path,
                        const struct kmr_check_options *options,
                        kmr_check_cb report, void *user)
{
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    unsigned errors;
    int err;

    err = kmr_domxml_read_file(path, &dom, &error);
    if (err < 0) {
        struct kmr_check_finding finding = {
            .error = true,
            .line = error.line,
            .element = "domain",
            .text = error.text[0] ? error.text : strerror(-err),
        };

        report(&finding, user);
        return 1;
    }
    errors = check_dom(dom, options, report, user);
    kmr_domxml_free(dom);
    return errors;
}
