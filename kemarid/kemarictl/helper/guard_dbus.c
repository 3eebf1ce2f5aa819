/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Denies the destructive methods of a VM's objects in libvirt-dbus. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/file.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/guard.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"
#include "kemarictl/util/scratch.h"

/* The bus is unprivileged, and cannot read kemarid's own directory. */
#define POLICY_DIR KMR_LOCALSTATEDIR "/lib/kemari-dbus"
#define POLICY_NAME "vms.conf"
#define DEFINITION_DIR "/etc/libvirt/qemu"
#define SNAPSHOT_DIR "/var/lib/libvirt/qemu/snapshot"
#define TIMEOUT_MS 20000u

/*
 * Adds a rule for each of `methods`. The object's path is `prefix`, followed by
 * `name` in the encoding of libvirt-dbus.
 */
static void deny(GString *rules, const char *prefix, const char *name,
                 const char *const *methods)
{
    g_autoptr(GString) path = g_string_new(prefix);

    for (const char *c = name; *c; c++) {
        g_string_append_printf(path, g_ascii_isalnum(*c) ? "%c" : "_%02x",
                               (unsigned char)*c);
    }
    for (; *methods; methods++) {
        g_string_append_printf(rules,
                               "<deny send_destination='org.libvirt' "
                               "send_path='/org/libvirt/QEMU/%s' "
                               "send_member='%s'/>\n",
                               path->str, *methods);
    }
}

static void deny_domain(GString *rules, const struct kmr_ctl_domain *domain)
{
    g_autofree char *uuid = g_strdelimit(g_strdup(domain->uuid), "-", '_');
    const char *snapshot = kmr_ctl_text("domainsnapshot/_%s_", uuid);
    g_auto(GStrv) files = kmr_file_list(SNAPSHOT_DIR "/%s", domain->name);

    deny(rules, kmr_ctl_text("domain/_%s", uuid), "",
         KMR_ARGV("AttachDevice", "Destroy", "DetachDevice", "Rename",
                  "SnapshotCreateXML", "Undefine", "UpdateDevice"));
    for (char **file = files; *file; file++) {
        if (g_str_has_suffix(*file, ".xml")) {
            *strrchr(*file, '.') = '\0';
            deny(rules, snapshot, *file, KMR_ARGV("Delete", "Revert"));
        }
    }
}

/* A definition in libvirt may have a VM's disks under another UUID. */
static void deny_definitions(GString *rules, const GPtrArray *vms)
{
    g_auto(GStrv) files = kmr_file_list(DEFINITION_DIR);

    for (char **file = files; *file; file++) {
        KMR_CTL_SCRATCH_SCOPE;
        const struct kmr_ctl_domain *foreign = kmr_ctl_guard_read_foreign(
            kmr_ctl_text(DEFINITION_DIR "/%s", *file));

        if (kmr_ctl_guard_find_owner(vms, foreign, NULL)) {
            deny_domain(rules, foreign);
        }
    }
}

static void deny_volume(GString *rules, const char *key)
{
    if (key && *key) {
        deny(rules, "storagevol/", key, KMR_ARGV("Delete", "Resize", "Wipe"));
    }
}

/*
 * A volume's key is the path of a file, or the name of an RBD image. For that
 * of a block device, a virsh command is appended to `lookups`.
 */
static void deny_volumes(GString *rules, GString *lookups,
                         const struct kmr_ctl_domain *domain)
{
    deny_volume(rules, domain->nvram);
    KMR_XML_EACH(source, domain->root, "devices/disk//source") {
        const char *key = kmr_ctl_xml_str(source, "@file | @dev | @name");

        deny_volume(rules, key);
        if (*key && kmr_xml_find(source, "@dev")) {
            g_autofree char *quoted = g_shell_quote(key);

            g_string_append_printf(lookups, "vol-key --vol %s; ", quoted);
        }
    }
}

static kmr_err deny_devices(GString *rules, const char *lookups)
{
    g_autofree char *out = NULL;

    if (!*lookups) {
        return 0;
    }
    /* A device may be in no pool. Only the last command sets the status. */
    TRY(kmr_ctl_program_virsh(KMR_ARGV(kmr_ctl_text("%secho", lookups)), NULL,
                              TIMEOUT_MS, &out));
    for (char **key = kmr_ctl_split(out, "\n"); *key; key++) {
        deny_volume(rules, *key);
    }
    return 0;
}

static kmr_err install(const char *policy)
{
    static const char path[] = POLICY_DIR "/" POLICY_NAME;
    g_autofree char *old = NULL;
    int err;

    if (g_file_get_contents(path, &old, NULL, NULL) &&
        strcmp(old, policy) == 0) {
        return 0;
    }
    err = g_mkdir_with_parents(POLICY_DIR, 0755) == 0
              ? kmr_file_replace(POLICY_DIR, POLICY_NAME, policy)
              : -errno;
    if (err) {
        return kmr_ctl_error_file("write", path, err);
    }
    if (kmr_ctl_program_run(KMR_ARGV("dbus-send", "--system", "--print-reply",
                                     "--dest=org.freedesktop.DBus",
                                     "/org/freedesktop/DBus",
                                     "org.freedesktop.DBus.ReloadConfig"),
                            NULL, TIMEOUT_MS, NULL) != 0) {
        /* The file must differ, so that the next run repeats the reload. */
        kmr_file_replace(POLICY_DIR, POLICY_NAME, kmr_ctl_text("%s\n", policy));
        return -EIO;
    }
    return 0;
}

static int guard_dbus_main(const struct kmr_ctl_args *)
{
    bool shared = false;
    g_autoptr(GPtrArray) vms = kmr_ctl_guard_list_vms(&shared);
    g_autoptr(GString) lookups = g_string_new(NULL);
    g_autoptr(GString) rules =
        g_string_new("<!-- kemarid maintains this file. -->\n"
                     "<busconfig><policy context='mandatory'>\n");

    for (unsigned i = 0; i < vms->len; i++) {
        deny_domain(rules, vms->pdata[i]);
        deny_volumes(rules, lookups, vms->pdata[i]);
    }
    if (deny_devices(rules, lookups->str) != 0) {
        fprintf(stderr, "keeping the previous rules: %s\n",
                kmr_ctl_last_error());
        return KMR_CTL_FAILED;
    }
    deny_definitions(rules, vms);
    /* The bus cannot see whether the device is the only copy of a VM's disk. */
    if (shared) {
        g_string_append(rules, "<deny send_destination='org.libvirt' "
                               "send_interface='org.libvirt.Domain' "
                               "send_member='AttachDevice'/>\n");
    }
    g_string_append(rules, "</policy></busconfig>\n");
    if (install(rules->str) != 0) {
        fprintf(stderr, "%s\n", kmr_ctl_last_error());
        return KMR_CTL_FAILED;
    }
    return KMR_CTL_SUCCESS;
}

KMR_CTL_COMMAND(guard_dbus) = {
    .name = "guard-dbus",
    .group = KMR_CTL_GROUP_INTERNAL,
    .summary = "Update the D-Bus policy for libvirt-dbus",
    .unprivileged = true,
    .main = guard_dbus_main,
};
