/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prepares all hosts for a VM. This file measures the local disks, sends the
 * request, and prints the results; provision_node.c runs on each node.
 */
#include "kemarictl/define/provision.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include <glib.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/checksum.h"
#include "kemarictl/define/file_copy.h"
#include "kemarictl/define/provision_lvm.h"
#include "kemarictl/disk/replica_images.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/json.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/nodes.h"

void kmr_ctl_provision_add_size(json_t *sizes, const char *target,
                                uint64_t bytes, uint64_t room)
{
    json_object_set_new(sizes, target,
                        json_pack("{s:I, s:I}", "bytes", (json_int_t)bytes,
                                  "room", (json_int_t)room));
}

/* Adds the sizes of the replicated disk `only`, or of all, to `sizes`. */
static kmr_err measure(const char *only, const char *xml, json_t *sizes)
{
    struct kmr_ctl_domain *domain = NULL;
    struct kmr_ctl_image *images = NULL;

    TRY(kmr_ctl_domain_parse(xml, "the domain XML", &domain));
    TRY(kmr_ctl_replica_images_of(domain, &images));
    KMR_CTL_EACH_IMAGE(image, images)
    {
        struct kmr_image now = { .virtual_bytes = KMR_DOMXML_TPM_BYTES };
        char error[KMR_IMAGE_WHY_MAX];

        if (image->kind != KMR_CTL_IMAGE_DISK ||
            (only && strcmp(only, image->name) != 0)) {
            continue;
        }
        /* kemarid creates this node's TPM state image later. */
        if ((strcmp(image->name, KMR_DOMXML_TPM_TARGET) != 0 ||
             access(image->path, F_OK) == 0) &&
            kmr_image_inspect(image->path, image->format, 0, &now, error) !=
                0) {
            return kmr_ctl_fail(-EIO, "%s", error);
        }
        kmr_ctl_provision_add_size(sizes, image->name, now.virtual_bytes,
                                   now.allocated_bytes);
        TRY(kmr_ctl_provision_lvm_measure(image->path,
                                          json_object_get(sizes, image->name)));
    }
    return 0;
}

kmr_err kmr_ctl_provision_measure(const char *xml, char **ret_sizes)
{
    json_auto_t *sizes = json_object();

    TRY(measure(NULL, xml, sizes));
    *ret_sizes = json_dumps(sizes, JSON_COMPACT);
    return 0;
}

kmr_err kmr_ctl_provision_ask_sizes(struct kmr_ctl_provision *provision)
{
    json_auto_t *request = json_pack("{s:s}", "xml", provision->xml);
    g_autofree char *sizes = NULL;
    int err =
        kmr_ctl_nodes_run_on(provision->source, "measure", request, &sizes);

    provision->sizes = err ? NULL : json_loads(sizes, 0, NULL);
    return err;
}

/* Gets the request of provision_node.h. */
static kmr_err build_request(const struct kmr_ctl_provision *provision,
                             const struct kmr_domxml *dom, json_t **ret_request)
{
    json_auto_t *hosts = NULL, *sizes = json_object();

    TRY(kmr_ctl_nodes_hosts(kmr_domxml_name(dom), &hosts));
    if (provision->grow_bytes != 0) {
        uint64_t room = provision->replicated
                            ? provision->grow_bytes - provision->old_bytes
                            : 0;

        kmr_ctl_provision_add_size(sizes, provision->disk,
                                   provision->grow_bytes, room);
    } else if (provision->sizes) {
        json_object_update(sizes, provision->sizes);
    } else if (provision->replicated) {
        TRY(kmr_ctl_error_prefix(measure(provision->disk, provision->xml,
                                         sizes),
                                 "%s: ", provision->source));
    }
    *ret_request =
        json_pack("{s:s, s:s, s:O, s:O, s:b, s:b, s:b, s:b, s:b, s:b}", "xml",
                  provision->xml, "source", provision->source, "hosts", hosts,
                  "sizes", sizes, "replicated", provision->replicated, "new",
                  !provision->disk, "grow", provision->grow_bytes != 0, "apply",
                  provision->apply, "keep_data", provision->keep_data,
                  "only_missing", provision->only_missing);
    json_object_set_new(*ret_request, "copies",
                        json_boolean(provision->grow_bytes == 0));
    return 0;
}

/* Prints the actions in the `result` of a host, and collects its `errors`. */
static void report(const char *node, const json_t *result, GString *errors)
{
    const json_t *line;
    size_t i;

    if (!result) {
        g_string_append_printf(
            errors, "\n%s: the node or its kemarid is offline; start it", node);
    }
    json_array_foreach(json_object_get(result, "actions"), i, line) {
        printf("  %s: %s\n", node, json_string_value(line));
    }
    json_array_foreach(json_object_get(result, "errors"), i, line) {
        g_string_append_printf(errors, "\n%s: %s", node,
                               json_string_value(line));
    }
}

/* virt-install deletes its CD image for cloud-init while QEMU has it open. */
static kmr_err refuse_lost(const struct kmr_ctl_provision *provision,
                           const struct kmr_domxml *dom, const char *path)
{
    const xmlNode *root = xmlDocGetRootElement(kmr_domxml_doc(dom)), *drive;

    for (int i = 1;
         (drive = kmr_xml_findf(root, "devices/disk[@device='cdrom'][%d]", i));
         i++) {
        g_autofree char *target =
            kmr_xml_text(kmr_xml_find(drive, "target/@dev"));

        if (kmr_xml_prop_is(kmr_xml_child(drive, "source"), "file", path)) {
            return kmr_ctl_fail(
                -ENOENT,
                "no online host has %s; put it on one, or empty the drive "
                "with: %s %s %s --eject",
                path, provision->disk ? "kemarictl cd" : "virsh change-media",
                provision->disk ? kmr_domxml_name(dom)
                                : kmr_ctl_domain_word(kmr_domxml_name(dom)),
                target);
        }
    }
    return kmr_ctl_fail(-ENOENT,
                        "no online host has %s, which %s needs; put it on one",
                        path, kmr_domxml_name(dom));
}

/* `lacks` maps each online host to its missing files. */
static kmr_err copy_file(const struct kmr_ctl_provision *provision,
                         const struct kmr_domxml *dom, json_t *lacks,
                         const char *path)
{
    const char *node, *from = NULL;
    unsigned holders = 0;
    json_t *missing;
    int err = 0;

    json_object_foreach(lacks, node, missing) {
        if (!json_object_get(missing, path) &&
            (holders++ == 0 || strcmp(node, provision->source) == 0)) {
            from = node;
        }
    }
    if (!from) {
        return refuse_lost(provision, dom, path);
    }
    /* Only the source's file is known to be the one that the guest reads. */
    if (!provision->apply && holders > 1 &&
        strcmp(from, provision->source) != 0) {
        err = kmr_ctl_checksum_compare_file(kmr_domxml_name(dom), path);
    }
    json_object_foreach(lacks, node, missing) {
        if (!err && json_object_get(missing, path)) {
            err = kmr_ctl_file_copy(path, from, node, provision->apply);
        }
    }
    return err;
}

static kmr_err copy_files(const struct kmr_ctl_provision *provision,
                          const struct kmr_domxml *dom, const json_t *hosts,
                          json_t *results)
{
    json_auto_t *lacks = json_object(), *paths = json_object();
    const char *node, *path;
    json_t *value;
    int err = 0;

    json_object_foreach(results, node, value) {
        json_t *missing = json_object_get(value, "missing");

        if (json_object_get(hosts, node)) {
            json_object_set(lacks, node, missing ? missing : json_null());
            json_object_update(paths, missing);
        }
    }
    json_object_foreach(paths, path, value) {
        err = err ? err : copy_file(provision, dom, lacks, path);
    }
    return err;
}

kmr_err kmr_ctl_provision(const struct kmr_ctl_provision *provision)
{
    json_auto_t *request = NULL, *results = NULL;
    g_autoptr(GString) errors = g_string_new(NULL);
    struct kmr_domxml_error error = { 0 };
    struct kmr_domxml *dom;
    const char *node;
    json_t *unused;
    int err = kmr_domxml_read_text(provision->xml, strlen(provision->xml),
                                   "the domain XML", &dom, &error);

    if (err) {
        return kmr_ctl_fail(err, "%s", error.text);
    }
    if (!(err = build_request(provision, dom, &request)) &&
        !(err = kmr_ctl_nodes_run("provision", request, &results))) {
        json_object_foreach(json_object_get(request, "hosts"), node, unused) {
            const json_t *result = json_object_get(results, node);

            if (result || !provision->only_online) {
                report(node, result, errors);
            } else {
                printf("  %s: skipped, because it is offline\n", node);
            }
        }
    }
    if (errors->len > 0) {
        err = kmr_ctl_fail(-EINVAL, "not every host is ready for %s:%s",
                           kmr_domxml_name(dom), errors->str);
    } else if (!err) {
        err = copy_files(provision, dom, json_object_get(request, "hosts"),
                         results);
    }
    kmr_domxml_free(dom);
    return err;
}
