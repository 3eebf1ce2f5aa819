/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The steps that `grow`, `attach`, `detach` and `cd` share. */
#include "kemarictl/operate/device_change.h"

#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/domfile_guard.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/check/edit.h"
#include "kemarictl/vm/client.h"
#include "kemarictl/define/definition_conflict.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/lock.h"
#include "kemarictl/vm/pacemaker.h"
#include "kemarictl/vm/pair_status.h"
#include "kemarictl/vm/pair_wait.h"
#include "kemarictl/util/program.h"
#include "kemarictl/operate/protect.h"
#include "kemarictl/define/provision.h"

/* If the command is killed, the protection resumes after this time. */
#define SUSPENSION_S 120
#define VIRSH_TIMEOUT_MS 60000u

void kmr_ctl_device_change_print(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
    fflush(stdout);
}

bool kmr_ctl_device_change_fail(const char *format, ...)
{
    va_list args;

    fputs("kemarictl: ", stderr);
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fputc('\n', stderr);
    return false;
}

/* ---- Devices in a domain XML ---- */

static bool parse(const char *xml, struct kmr_domxml **ret_dom)
{
    struct kmr_domxml_error error = { 0 };

    return kmr_domxml_read_text(xml, strlen(xml), "the domain XML", ret_dom,
                                &error) == 0 ||
           kmr_ctl_device_change_fail("%s", error.text);
}

xmlNode *kmr_ctl_device_change_devices(const struct kmr_domxml *dom)
{
    return kmr_xml_ensure_child(xmlDocGetRootElement(kmr_domxml_doc(dom)),
                                "devices");
}

bool kmr_ctl_device_change_name(const xmlNode *device,
                                char ret_name[KMR_CTL_CHANGE_NAME_MAX])
{
    bool disk = kmr_xml_is(device, "disk");

    return kmr_xml_prop(kmr_xml_child(device, disk ? "target" : "mac"),
                        disk ? "dev" : "address", ret_name,
                        KMR_CTL_CHANGE_NAME_MAX);
}

xmlNode *kmr_ctl_device_change_find(const struct kmr_domxml *dom,
                                    const char *name)
{
    char other[KMR_CTL_CHANGE_NAME_MAX];

    for (xmlNode *n = kmr_ctl_device_change_devices(dom)->children; n;
         n = n->next) {
        if (kmr_ctl_device_change_name(n, other) &&
            g_ascii_strcasecmp(other, name) == 0) {
            return n;
        }
    }
    return NULL;
}

static void on_file_error(const xmlNode *node, const char *text, void *user)
{
    (void)node;
    (void)user;
    kmr_ctl_device_change_fail("%s", text);
}

static bool is_replicated(const struct kmr_ctl_device_change *change)
{
    return change->definition->storage == KMR_CTL_STORAGE_REPLICATED;
}

xmlNode *kmr_ctl_device_change_prepare(
    const struct kmr_ctl_device_change *change, const char *name)
{
    struct kmr_domxml_pair plain = { .replicated = is_replicated(change) };
    g_autofree char *xml = NULL;
    struct kmr_domxml *dom = NULL;
    xmlNode *device = NULL;
    int err = kmr_domxml_derive(change->defined, NULL, &plain, &xml);

    if (err) {
        kmr_ctl_device_change_fail("cannot generate the domain XML: %s",
                                   strerror(-err));
    } else if (parse(xml, &dom) &&
               kmr_domfile_guard_prepare(xmlDocGetRootElement(
                                             kmr_domxml_doc(dom)),
                                         on_file_error, NULL) == 0) {
        device = xmlDocCopyNode(kmr_ctl_device_change_find(dom, name),
                                kmr_domxml_doc(change->defined), 1);
    }
    kmr_domxml_free(dom);
    return device;
}

/* ---- libvirt and the cluster ---- */

int kmr_ctl_device_change_virsh(const char *const *args, xmlNode *device,
                                char **ret_out)
{
    xmlBuffer *input = xmlBufferCreate();
    g_autofree char *error = NULL;
    int status;

    if (device) {
        xmlNodeDump(input, device->doc, device, 0, 0);
    }
    status = kmr_ctl_program_virsh(args, (const char *)xmlBufferContent(input),
                                   VIRSH_TIMEOUT_MS, ret_out, &error);
    xmlBufferFree(input);
    if (status != 0) {
        kmr_ctl_device_change_fail("%s", error);
    }
    return status;
}

bool kmr_ctl_device_change_reload(struct kmr_ctl_device_change *change)
{
    g_autofree char *xml = NULL;
    struct kmr_domxml *live;

    if (kmr_ctl_device_change_virsh(KMR_ARGV("dumpxml", "--migratable",
                                             change->vm),
                                    NULL, &xml) != 0 ||
        !parse(xml, &live)) {
        return false;
    }
    kmr_domxml_free(change->live);
    change->live = live;
    return true;
}

bool kmr_ctl_device_change_provision(const struct kmr_ctl_device_change *change,
                                     const char *disk, uint64_t grow_bytes,
                                     bool apply)
{
    g_autofree char *xml = kmr_edit_serialize(kmr_domxml_doc(change->defined));

    if (!apply) {
        kmr_ctl_device_change_print("Checking all hosts");
    }
    return kmr_ctl_provision(&(struct kmr_ctl_provision){
        .xml = xml,
        .replicated = is_replicated(change),
        .disk = disk,
        .grow_bytes = grow_bytes,
        .apply = apply,
    });
}

bool kmr_ctl_device_change_check_name(const char *name)
{
    return g_ascii_strcasecmp(name, KMR_DOMXML_TPM_TARGET) != 0 ||
           kmr_ctl_device_change_fail(
               "%s is the TPM state image, which cannot change while "
               "the VM runs",
               name);
}

bool kmr_ctl_device_change_store(const struct kmr_ctl_device_change *change,
                                 bool dry_run)
{
    g_autofree char *xml = kmr_edit_serialize(kmr_domxml_doc(change->defined));
    struct kmr_ctl_definition definition = *change->definition;
    g_autofree char *error = NULL;

    definition.xml = xml;
    if (!dry_run) {
        kmr_ctl_device_change_print("Updating the definition");
        kmr_ctl_definition_set(&definition, &error);
    } else if (kmr_ctl_definition_validate(&definition, &error) == 0) {
        kmr_ctl_definition_conflict_check(&definition, &error);
    }
    return !error || kmr_ctl_device_change_fail("%s", error);
}

/* Checks that the guest runs here, in the same QEMU as at any earlier call. */
static bool find_primary(struct kmr_ctl_device_change *change)
{
    json_auto_t *status =
        kmr_ctl_client_query("status", KMR_CTL_CLIENT_WAIT_MS, NULL);
    const json_t *pair = kmr_ctl_pair_status_find(status, change->vm);
    const char *node = kmr_ctl_pair_status_node(pair, "primary");
    const char *instance =
        kmr_ctl_json_str(json_object_get(pair, "primary"), "instance");

    if (!status) {
        return kmr_ctl_device_change_fail(
            "kemarid does not answer on this node");
    }
    if (!pair) {
        return kmr_ctl_device_change_fail("no such VM: %s", change->vm);
    }
    if (!node[0]) {
        return kmr_ctl_device_change_fail("%s is not running; start it first",
                                          change->vm);
    }
    if (!kmr_ctl_json_is(status, "node", node)) {
        return kmr_ctl_device_change_fail(
            "%s runs on %s; run this command there", change->vm, node);
    }
    if (!change->instance) {
        change->instance = g_strdup(instance);
        change->promotable =
            kmr_ctl_pacemaker_target(pair) != KMR_CTL_TARGET_NONPROMOTABLE;
    }
    return strcmp(change->instance, instance) == 0 ||
           kmr_ctl_device_change_fail(
               "%s was restarted meanwhile; run this command again",
               change->vm);
}

bool kmr_ctl_device_change_suspend(struct kmr_ctl_device_change *change)
{
    change->suspended = kmr_ctl_protect_suspend(change->vm, SUSPENSION_S) == 0;
    return change->suspended && find_primary(change);
}

/* Refuses to give up a standby that its node would not admit again. */
static bool check_memory(const char *vm)
{
    json_auto_t *pair = NULL;

    kmr_ctl_pair_wait_refresh(vm, &pair);
    return kmr_ctl_protect_check_memory(pair, "standby");
}

static bool load(struct kmr_ctl_device_change *change)
{
    g_autofree char *error = NULL;

    if (!find_primary(change) || !check_memory(change->vm)) {
        return false;
    }
    if (kmr_ctl_definition_get(change->vm, &change->definition, &error) != 0) {
        return kmr_ctl_device_change_fail("%s", error);
    }
    return parse(change->definition->xml, &change->defined) &&
           kmr_ctl_device_change_reload(change);
}

int kmr_ctl_device_change_run(
    const struct kmr_ctl_args *args,
    bool (*apply)(struct kmr_ctl_device_change *change))
{
    struct kmr_ctl_device_change change = { .args = args,
                                            .vm = args->operands[0] };
    struct kmr_ctl_lock *lock;
    bool ok;

    if (geteuid() != 0) {
        kmr_ctl_device_change_fail(
            "permission denied: only root may run this command");
        return KMR_CTL_FAILED;
    }
    lock = kmr_ctl_lock_acquire(change.vm, args->command->name);
    ok = lock && load(&change) && apply(&change);
    /* A success also ends the suspension that a killed run has left. */
    if (ok || change.suspended) {
        kmr_ctl_device_change_print("Resuming the protection of %s", change.vm);
        ok &= kmr_ctl_protect_resume(change.vm) == 0;
    }
    /* If no standby comes, another command may have to undo the change. */
    kmr_ctl_lock_release(lock);
    kmr_ctl_definition_free(change.definition);
    kmr_domxml_free(change.defined);
    kmr_domxml_free(change.live);
    g_free(change.instance);
    if (!ok) {
        return KMR_CTL_FAILED;
    }
    return change.promotable ? kmr_ctl_protect_wait(change.vm)
                             : KMR_CTL_SUCCESS;
}
