/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Checks each VM's resource for a missing definition, and for options that can
 * make Pacemaker restart the guest needlessly. ocf_kemari_vm(7) has the
 * reasons.
 */
#include "kemarictl/doctor/doctor_resources.h"

#include <string.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "core/migration.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/doctor/diagnosis.h"
#include "kemarictl/util/json.h"
#include "kemarictl/util/program.h"
#include "kemarictl/vm/cib.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/vm_resource.h"
#include "storage/image.h"

#define TEXT_MAX 128
#define CRMSH_PAGE "the manual's page on crmsh"

/* Of a definition (definition.c), only the storage mode is needed. */
#define QUERY                                                             \
    KMR_CTL_CIB_RESOURCES                                                 \
    "/*[descendant-or-self::" KMR_CTL_CIB_VM "] | " KMR_CTL_CIB_RESOURCES \
    "/template/*/nvpair[@name='disks'] | /cib/configuration/rsc_defaults" \
    " | /cib/configuration/op_defaults"

static bool is_true(const char *value)
{
    g_autofree char *lower = g_ascii_strdown(value, -1);

    return g_strv_contains(KMR_ARGV("true", "on", "yes", "y", "1"), lower);
}

/* Gets a meta attribute as `resource` inherits it. Rules are not evaluated. */
static void get_meta(const xmlNode *resource, const char *name,
                     char ret_value[TEXT_MAX])
{
    g_autofree char *path =
        g_strdup_printf("meta_attributes/nvpair[@name='%s']", name);
    const xmlNode *found = kmr_xml_find(resource, path);

    found = found ? found : kmr_xml_find(resource->parent, path);
    found = found
                ? found
                : kmr_xml_find(kmr_xml_find(resource, "/*/rsc_defaults"), path);
    kmr_xml_prop(found, "value", ret_value, TEXT_MAX);
}

/* `wanted` is the value in KMR_CTL_META. */
static bool has_option(const xmlNode *primitive, const char *name,
                       const char *wanted)
{
    char value[TEXT_MAX];

    /* Pacemaker reads the flags and clone-min only from the clone. */
    if (is_true(wanted)) {
        get_meta(primitive->parent, name, value);
        return is_true(value);
    }
    get_meta(primitive, name, value);
    /* Any timeout will do, except for zero. */
    return strcmp(wanted, "INFINITY") == 0
               ? strcmp(value + (value[0] == '+'), wanted) == 0
               : strpbrk(value, "123456789") != NULL;
}

static void check_clone(json_t *findings, const xmlNode *primitive)
{
    g_auto(GStrv) options = g_strsplit(KMR_CTL_META, " ", -1);
    g_autoptr(GString) missing = g_string_new(NULL);
    char id[TEXT_MAX];

    kmr_xml_prop(primitive->parent, "id", id, sizeof(id));
    for (char **option = options; *option; option++) {
        g_auto(GStrv) pair = g_strsplit(*option, "=", 2);

        if (!has_option(primitive, pair[0], pair[1])) {
            g_string_append_printf(missing, " %s", *option);
        }
    }
    if (missing->len > 0) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "resources",
                              "Pacemaker may move or stop %s "
                              "needlessly; run: pcs resource meta %s%s",
                              id, id, missing->str);
    }
}

/* Returns the <nvpair> with the storage mode, or NULL. */
static const xmlNode *check_definition(json_t *findings,
                                       const xmlNode *primitive, const char *id)
{
    struct kmr_ctl_vm_resource resource = kmr_ctl_vm_resource_parse(primitive);
    g_autofree char *path =
        g_strdup_printf("/*/nvpair[@id='kemari-disks-%s']", resource.vm);
    const xmlNode *disks = kmr_xml_find(primitive, path);

    if (kmr_xml_find(primitive, "instance_attributes/nvpair[@name='config']")) {
        return kmr_xml_find(primitive,
                            "instance_attributes/nvpair[@name='disks']");
    }
    if (!disks) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "resources",
                              "%s cannot boot, because no VM of that name is "
                              "defined; run: kemarictl define FILE",
                              id);
    }
    return disks;
}

/* QEMU needs no permission if it runs as root. */
static bool forbids_userfaultfd(void)
{
    char text[16];

    return kmr_image_ownership() != KMR_IMAGE_OWNER_ANY &&
           kmr_file_line(text, sizeof(text),
                         "/proc/sys/vm/unprivileged_userfaultfd") &&
           strcmp(text, "0") == 0;
}

static void check_migration(json_t *findings, const xmlNode *primitive,
                            const char *id, const char *obstacle)
{
    enum kmr_migration_mode mode;
    char value[TEXT_MAX];

    get_meta(primitive, "kemari-migration", value);
    mode = kmr_migration_mode_parse(value);
    if (mode == KMR_MIGRATION_INVALID) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "resources",
                              "%s has kemari-migration=%s; use auto, precopy, "
                              "postcopy or hybrid",
                              id, value);
    } else if (kmr_migration_uses_postcopy(mode) && obstacle) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "resources",
                              "%s cannot use post-copy, because it %s; run: "
                              "pcs resource meta %s kemari-migration=auto",
                              id, obstacle, id);
    } else if (kmr_migration_uses_postcopy(mode) && forbids_userfaultfd()) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_WARNING, "resources",
                              "%s asks for post-copy, but this node restricts "
                              "userfaultfd; set the sysctl "
                              "vm.unprivileged_userfaultfd=1 on every host",
                              id);
    }
}

/* Unlike pcs, crmsh 4 does not copy the actions from the agent's metadata. */
static void check_operations(json_t *findings, const xmlNode *primitive,
                             const char *id, bool promotable)
{
    g_autofree char *monitor =
        g_strdup_printf("operations/op[@name='monitor']%s",
                        promotable ? "[@role='Promoted' or @role='Master']"
                                   : "");
    const char *action = promotable ? "demote" : "stop";
    g_autofree char *timeout =
        g_strdup_printf("operations/op[@name='%s']/@timeout | "
                        "/*/op_defaults//nvpair[@name='timeout']",
                        action);

    if (!kmr_xml_find(primitive, monitor)) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "resources",
                              "Pacemaker does not monitor the guest of %s; add "
                              "the operations in " CRMSH_PAGE,
                              id);
    }
    if (!kmr_xml_find(primitive, timeout)) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "resources",
            "%s has no %s timeout, so its guest gets only 15 s to shut down; "
            "add the operations in " CRMSH_PAGE,
            id, action);
    }
}

static void check_primitive(json_t *findings, const xmlNode *primitive)
{
    char id[TEXT_MAX], promotable[TEXT_MAX];
    const xmlNode *disks;
    bool replicated, is_promotable;

    kmr_xml_prop(primitive, "id", id, sizeof(id));
    disks = check_definition(findings, primitive, id);
    replicated = kmr_xml_prop_is(disks, "value", "replicated") ||
                 kmr_xml_prop_is(disks, "value", "own");
    get_meta(primitive->parent, "promotable", promotable);
    is_promotable =
        is_true(promotable) || kmr_xml_is(primitive->parent, "master");
    check_operations(findings, primitive, id, is_promotable);
    check_migration(findings, primitive, id,
                    replicated      ? "has replicated disks"
                    : is_promotable ? "is promotable"
                                    : NULL);
    if (is_promotable) {
        check_clone(findings, primitive);
    } else if (replicated) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_ERROR, "resources",
                              "%s has replicated disks, but is not promotable; "
                              "run: kemarictl protect %s",
                              id, id);
    }
    /* The agent does not override a value that the administrator has set. */
    if (kmr_xml_find(primitive, "operations/op[@name='demote' or "
                                "@name='stop'][@on-fail!='block']")) {
        kmr_ctl_diagnosis_add(
            findings, KMR_DIAG_WARNING, "resources",
            "%s has an on-fail setting with which a drain can end before the "
            "guest has left; run: pcs resource update %s op demote "
            "timeout=240s op stop timeout=120s",
            id, id);
    }
}

void kmr_ctl_doctor_resources_check(json_t *findings)
{
    xmlDoc *doc;

    /* pcs is not in the PATH of an ordinary user. */
    if (access("/usr/sbin/pcs", F_OK) != 0) {
        kmr_ctl_diagnosis_add(findings, KMR_DIAG_OK, "pcs",
                              "not installed; where a message names a pcs "
                              "command, see " CRMSH_PAGE);
    }
    if (QUIETLY(kmr_ctl_cib_query(QUERY, &doc)) != 0) {
        return;
    }
    for (const xmlNode *n =
             kmr_xml_find(xmlDocGetRootElement(doc), "//" KMR_CTL_CIB_VM);
         n; n = kmr_xml_find(n, "following::" KMR_CTL_CIB_VM "[1]")) {
        check_primitive(findings, n);
    }
    xmlFreeDoc(doc);
}
