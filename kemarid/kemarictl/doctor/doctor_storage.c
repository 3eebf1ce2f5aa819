/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks that this host has the files of each VM, and room for their growth. */
#include "kemarictl/doctor/doctor_storage.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>

#include "common/file.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/pacemaker.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define FULL_PERCENT 90u
#define FILES "devices/disk//source/@file | devices/disk//source/@dev"

static void check_pool(json_t *findings, GHashTable *seen, const char *path)
{
    struct kmr_ctl_lvm_volume volume;
    struct kmr_ctl_lvm_space pool;
    g_autofree char *error = NULL, *name = NULL;
    int err = kmr_ctl_lvm_find(path, &volume, &error);
    bool full;

    if (err == -ENODEV || (!err && !volume.pool[0])) {
        return;
    }
    name =
        err ? g_strdup(path) : g_strjoin("/", volume.group, volume.pool, NULL);
    if (!g_hash_table_add(seen, GSIZE_TO_POINTER(g_intern_string(name)))) {
        return;
    }
    if (err || (err = kmr_ctl_lvm_space(&volume, &pool, &error))) {
        kmr_ctl_diagnosis_add(findings,
                              err == -ENOTSUP ? KMR_DIAG_ERROR
                                              : KMR_DIAG_WARNING,
                              "storage", "%s: %s", path, error);
        return;
    }
    full = MAX(pool.data_percent, pool.metadata_percent) >= FULL_PERCENT;
    kmr_ctl_diagnosis_add(
        findings, full ? KMR_DIAG_WARNING : KMR_DIAG_OK, "storage",
        "the thin pool %s has %" PRIu64
        " MiB free (data %.0f %% full, metadata %.0f %%)%s",
        name, pool.free_bytes >> 20, pool.data_percent, pool.metadata_percent,
        full ? ", and a full one stops guests; extend it with lvextend" : "");
    if (pool.queues_when_full) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "storage",
            "when the thin pool %s is full, guests stall for a minute before "
            "they move; run: lvchange --errorwhenfull y %s",
            name, name);
    }
}

/*
 * `seen` has what was checked: the device numbers of file systems, and the
 * interned names of thin pools.
 */
static void check_space(json_t *findings, GHashTable *seen, const char *path)
{
    struct stat file;
    unsigned percent;

    if (stat(path, &file) != 0 || S_ISBLK(file.st_mode) ||
        !g_hash_table_add(seen, GSIZE_TO_POINTER(file.st_dev))) {
        return;
    }
    percent = kmr_file_used_percent(path, NULL);
    if (percent >= FULL_PERCENT) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "storage",
                              "the file system of %s is %u %% full, and a full "
                              "one stops guests; free some space",
                              path, percent);
    }
}

static void check_file(json_t *findings, GHashTable *seen,
                       const struct kmr_ctl_definition *definition,
                       const xmlNode *name)
{
    g_autofree char *path = kmr_xml_text(name);
    const xmlNode *disk = kmr_xml_find(name, "../parent::disk");
    bool writable = disk && kmr_domxml_is_writable(disk);
    bool creatable =
        !definition->file &&
        (writable ? definition->storage == KMR_CTL_STORAGE_REPLICATED
                  : !xmlStrEqual(name->name, BAD_CAST "dev"));
    struct stat file;

    if (path && stat(path, &file) != 0 && errno == ENOENT) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "storage",
                              "%s cannot run here without %s; %s%s",
                              definition->vm, path,
                              creatable ? "run: kemarictl provision "
                                        : "provide it on this node",
                              creatable ? definition->vm : "");
    } else if (path && writable && kmr_ctl_lvm_is_volume(path)) {
        check_pool(findings, seen, path);
    } else if (path && writable) {
        check_space(findings, seen, path);
    }
}

static void check_vm(json_t *findings, GHashTable *seen,
                     const xmlNode *primitive)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        kmr_ctl_definition_of_primitive(primitive);
    g_autoptr(xmlDoc) doc =
        definition ? kmr_xml_parse(definition->xml, strlen(definition->xml))
                   : NULL;
    const xmlNode *root = xmlDocGetRootElement(doc), *name;

    for (int i = 1; (name = kmr_xml_findf(root, "(%s | %s)[%d]", FILES,
                                          KMR_CTL_READ_ONLY_FILES, i));
         i++) {
        check_file(findings, seen, definition, name);
    }
}

void kmr_ctl_doctor_storage_check(json_t *findings)
{
    g_autoptr(GHashTable) seen = g_hash_table_new(NULL, NULL);
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };

    check_space(findings, seen, STATE_DIR);
    /* If crm_mon has timed out, so would this query. */
    if (kmr_ctl_pacemaker_section("resources")) {
        kmr_ctl_cib_read(&cib, NULL);
    }
    for (const xmlNode *n = kmr_xml_find(cib.config, ".//" KMR_CTL_CIB_VM); n;
         n = kmr_xml_find(n, "following::" KMR_CTL_CIB_VM "[1]")) {
        check_vm(findings, seen, n);
    }
}
