/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Translates libvirt's description of an RBD image into a QEMU file name. */
#include "kemarictl/disk/rbd_source.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include <glib.h>

#include "hypervisor/xmltree.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"

#define TIMEOUT_MS 10000u
#define NO_SECRET "the RBD image needs a <secret uuid=> that is not private"

/* Appends `prefix` and the escaped value at `xpath`, if that exists. */
static void append(GString *name, const char *prefix, const xmlNode *node,
                   const char *xpath)
{
    const char *value = kmr_ctl_xml_str(node, "%s", xpath);

    g_string_append(name, *value ? prefix : "");
    for (const char *at = value; *at; at++) {
        g_string_append_printf(name, "%s%c", strchr(":@=\\", *at) ? "\\" : "",
                               *at);
    }
}

static void append_monitors(GString *name, const xmlNode *disk)
{
    const char *separator = ":mon_host=";

    KMR_XML_EACH(host, disk, "source/host") {
        bool ipv6 = kmr_xml_find(host, "@name[contains(., ':')]");

        g_string_append(name, separator);
        append(name, ipv6 ? "[" : "", host, "@name");
        g_string_append(name, ipv6 ? "]" : "");
        append(name, "\\:", host, "@port");
        separator = ",";
    }
}

/* The key goes into an unnamed file, because a command line is public. */
static kmr_err open_key(const xmlNode *secret, int *ret_key)
{
    const char *uuid = kmr_ctl_xml_str(secret, "@uuid");
    g_autofree char *key = NULL;
    int fd;

    if (!*uuid) {
        return kmr_ctl_fail(-EACCES, NO_SECRET);
    }
    if (kmr_ctl_program_virsh(KMR_ARGV("secret-get-value", uuid), NULL,
                              TIMEOUT_MS, &key) != 0) {
        return kmr_ctl_error_prefix(-EACCES, NO_SECRET ": ");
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

    append(name, "rbd:", disk, "source/@name");
    append(name, ":conf=", disk, "source/config/@file");
    append(name, ":id=", disk, ".//auth/@username");
    append_monitors(name, disk);
    if (secret) {
        TRY(open_key(secret, ret_key));
    }
    *ret_name = g_strdup(name->str);
    return 0;
}
