/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Translates libvirt's description of an RBD image into a QEMU file name. */
#include "kemarictl/disk/rbd_source.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"

#define TIMEOUT_MS 10000u

/* Appends `prefix` and the escaped value at `xpath`, if that exists. */
static void append(GString *name, const char *prefix, const xmlNode *node,
                   const char *xpath)
{
    g_autofree char *value = kmr_xml_text(kmr_xml_find(node, xpath));

    g_string_append(name, value ? prefix : "");
    for (const char *at = value; at && *at; at++) {
        g_string_append_printf(name, "%s%c", strchr(":@=\\", *at) ? "\\" : "",
                               *at);
    }
}

static void append_monitors(GString *name, xmlNode *source)
{
    const char *separator = ":mon_host=";

    for (xmlNode *n = xmlFirstElementChild(source); n;
         n = xmlNextElementSibling(n)) {
        bool ipv6 = kmr_xml_find(n, "@name[contains(., ':')]");

        if (kmr_xml_is(n, "host")) {
            g_string_append(name, separator);
            append(name, ipv6 ? "[" : "", n, "@name");
            g_string_append(name, ipv6 ? "]" : "");
            append(name, "\\:", n, "@port");
            separator = ",";
        }
    }
}

/* The key goes into an unnamed file, because a command line is public. */
static kmr_err open_key(const xmlNode *secret, int *ret_key)
{
    g_autofree char *uuid = kmr_xml_text(kmr_xml_find(secret, "@uuid"));
    g_autofree char *key = NULL, *error = NULL;
    int fd;

    if (!uuid ||
        CATCH(&error, kmr_ctl_program_virsh(KMR_ARGV("secret-get-value", uuid),
                                            NULL, TIMEOUT_MS, &key)) != 0) {
        return kmr_ctl_fail(
            -EACCES,
            "the RBD image needs a <secret uuid=> that is not private%s%s",
            error ? ": " : "", error ? error : "");
    }
    fd = memfd_create("ceph-key", MFD_CLOEXEC);
    if (fd < 0 || dprintf(fd, "%s", g_strstrip(key)) < 0) {
        return kmr_ctl_fail(-EIO, "cannot store the Ceph key: %s",
                            strerror(errno));
    }
    *ret_key = fd;
    return 0;
}

kmr_err kmr_ctl_rbd_source(const xmlNode *disk, char **ret_name, int *ret_key)
{
    const xmlNode *secret = kmr_xml_find(disk, ".//auth/secret");
    g_autoptr(GString) name = g_string_new(NULL);
    int err;

    append(name, "rbd:", disk, "source/@name");
    append(name, ":conf=", disk, "source/config/@file");
    append(name, ":id=", disk, ".//auth/@username");
    append_monitors(name, kmr_xml_child(disk, "source"));
    err = secret ? open_key(secret, ret_key) : 0;
    if (!err) {
        *ret_name = g_strdup(name->str);
    }
    return err;
}
