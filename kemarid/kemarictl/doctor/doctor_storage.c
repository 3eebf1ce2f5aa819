/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks that the disks of each VM have room to grow on this host. */
#include "kemarictl/doctor/doctor_storage.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>

#include <libxml/c14n.h>

#include "common/file.h"
#include "hypervisor/domxml_disks.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/vm_resource.h"

#define STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define FULL_PERCENT 90u
#define FILES "devices/disk//source/@file | devices/disk//source/@dev"
#define DIGEST_LENGTH 8
/* These parts of a `config` file may differ between the nodes. */
#define LOCAL_PARTS                                                           \
    "//comment() | //text()[not(normalize-space())] | title | description | " \
    "metadata | os/nvram | devices/emulator"
#define REPLICA_PARTS                                                   \
    "devices/disk/@type | devices/disk/source | devices/disk/driver | " \
    "devices/disk/backingStore"

static void check_pool(json_t *findings, GHashTable *seen, const char *path)
{
    struct kmr_ctl_lvm_volume volume;
    struct kmr_ctl_lvm_space pool;
    g_autofree char *error = NULL, *name = NULL;
    int err = CATCH(&error, kmr_ctl_lvm_find(path, &volume));
    bool full;

    if (err == -ENODEV || (!err && !volume.pool[0])) {
        return;
    }
    name =
        err ? g_strdup(path) : g_strjoin("/", volume.group, volume.pool, NULL);
    if (!g_hash_table_add(seen, GSIZE_TO_POINTER(g_intern_string(name)))) {
        return;
    }
    if (err || (err = CATCH(&error, kmr_ctl_lvm_space(&volume, &pool)))) {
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

static void check_file(json_t *findings, GHashTable *seen, const xmlNode *name)
{
    g_autofree char *path = kmr_xml_text(name);
    const xmlNode *disk = kmr_xml_find(name, "../parent::disk");
    struct stat file;

    if (!path || !disk || !kmr_domxml_is_writable(disk) ||
        stat(path, &file) != 0) {
        return;
    }
    if (kmr_ctl_lvm_is_volume(path)) {
        check_pool(findings, seen, path);
    } else {
        check_space(findings, seen, path);
    }
}

/* Checks a `config` file, and adds its digest. This modifies `root`. */
static void check_config(json_t *findings, json_t *digests,
                         const struct kmr_ctl_definition *definition,
                         xmlNode *root)
{
    g_autofree char *digest = NULL;
    xmlChar *text = NULL;

    if (kmr_xml_find(root, "os[@firmware='efi'][not(loader/text())]")) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "resources",
            "%s may get another firmware at each boot; in %s, replace "
            "firmware='efi' by the <loader> that `virsh dumpxml` shows",
            definition->vm, definition->file);
    }
    kmr_xml_drop_all(root, LOCAL_PARTS);
    if (definition->storage == KMR_CTL_STORAGE_REPLICATED) {
        kmr_xml_drop_all(root, REPLICA_PARTS);
    }
    if (xmlC14NDocDumpMemory(root->doc, NULL, XML_C14N_EXCLUSIVE_1_0, NULL, 0,
                             &text) > 0) {
        digest =
            g_compute_checksum_for_string(G_CHECKSUM_SHA256, (char *)text, -1);
        json_object_set_new(digests, definition->vm,
                            json_stringn(digest, DIGEST_LENGTH));
    }
    xmlFree(text);
}

static void check_vm(json_t *findings, json_t *digests, GHashTable *seen,
                     const xmlNode *primitive)
{
    KMR_CTL_DEFINITION_AUTO struct kmr_ctl_definition *definition =
        kmr_ctl_definition_of_primitive(primitive);
    g_autoptr(xmlDoc) doc =
        definition ? kmr_xml_parse(definition->xml, strlen(definition->xml))
                   : NULL;
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    xmlNode *root = xmlDocGetRootElement(doc), *name;

    for (int i = 1; (name = kmr_xml_findf(root, "(" FILES ")[%d]", i)); i++) {
        check_file(findings, seen, name);
    }
    if (resource.config[0] && root) {
        check_config(findings, digests, definition, root);
    }
}

void kmr_ctl_doctor_storage_check(json_t *findings, json_t *digests)
{
    g_autoptr(GHashTable) seen = g_hash_table_new(NULL, NULL);
    KMR_CTL_CIB_AUTO struct kmr_ctl_cib cib = { 0 };

    check_space(findings, seen, STATE_DIR);
    /* If crm_mon has timed out, so would this query. */
    if (kmr_ctl_pacemaker_section("resources")) {
        QUIETLY(kmr_ctl_cib_read(&cib));
    }
    for (const xmlNode *n = kmr_xml_find(cib.config, ".//" KMR_CTL_CIB_VM); n;
         n = kmr_xml_find(n, "following::" KMR_CTL_CIB_VM "[1]")) {
        check_vm(findings, digests, seen, n);
    }
}
