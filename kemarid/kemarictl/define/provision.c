/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Prepares all hosts for a VM. This file measures the local disks, sends the
 * request, and prints the results; provision_node.c runs on each node.
 */
#include "kemarictl/define/provision.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/define/checksum.h"
#include "kemarictl/define/file_copy.h"
#include "kemarictl/define/provision_lvm.h"
#include "kemarictl/define/provision_node.h"
#include "kemarictl/disk/domain.h"
#include "kemarictl/vm/domain.h"
#include "kemarictl/vm/obstacles.h"
#include "storage/image.h"

static struct kmr_ctl_plan *plan_of(const struct kmr_ctl_provision *provision)
{
    return provision->apply ? NULL : provision->plan;
}

/* ---- The sizes ---- */

void kmr_ctl_provision_add_size(json_t *sizes, const char *target,
                                uint64_t bytes, uint64_t room)
{
    struct kmr_info_disk_size size = { .bytes = (long long)bytes,
                                       .room = (long long)room };

    json_object_set_new(sizes, target, kmr_info_disk_size_write(&size));
}

static kmr_err measure_disk(const struct kmr_ctl_disk *disk, json_t *sizes)
{
    struct kmr_image image = { .virtual_bytes = KMR_DOMXML_TPM_BYTES };
    char why[KMR_IMAGE_WHY_MAX];

    if (!disk->path || !g_path_is_absolute(disk->path) ||
        kmr_xml_child(disk->element, "shareable")) {
        return kmr_ctl_fail(
            -EIO,
            "disk %s: disks=replicated requires a local file or block device "
            "that is not shareable",
            disk->target);
    }

    /* kemarid creates this node's TPM state image later. */
    bool is_to_come = disk->is_tpm && access(disk->path, F_OK) != 0;

    if (!is_to_come &&
        kmr_image_inspect(disk->path, disk->format, 0, &image, why) != 0) {
        return kmr_ctl_fail(-EIO, "%s", why);
    }

    struct kmr_info_disk_size size = { .bytes = (long long)image.virtual_bytes,
                                       .room =
                                           (long long)image.allocated_bytes };

    TRY(kmr_ctl_provision_lvm_measure(disk->path, &size));
    json_object_set_new(sizes, disk->target, kmr_info_disk_size_write(&size));
    return 0;
}

/* Adds the sizes of the replicated disk `only`, or of all, to `sizes`. */
static kmr_err measure(const struct kmr_ctl_domain *domain, const char *only,
                       json_t *sizes)
{
    KMR_CTL_EACH_WRITABLE(disk, domain) {
        if (!only || strcmp(only, disk->target) == 0) {
            TRY(measure_disk(disk, sizes));
        }
    }
    return 0;
}

kmr_err kmr_ctl_provision_measure(const char *xml, json_t *sizes)
{
    struct kmr_ctl_domain *domain = NULL;

    TRY(kmr_ctl_domain_parse(xml, "the domain XML", &domain));
    return measure(domain, NULL, sizes);
}

/* The members of the reply are the sizes. */
#define MEASURE_REQUEST(X, OPTIONAL) X(xml, TEXT)
KMR_CTL_TASK(measure, MEASURE_REQUEST, KMR_CTL_NO_FIELDS, .name = "measure",
             .form = KMR_CTL_REPLY_IN_OUT);

static kmr_err measure_run(const struct measure_request *request,
                           struct measure_reply *reply)
{
    reply->source = kmr_ctl_keep_json(json_object());
    return kmr_ctl_provision_measure(request->xml, reply->source);
}

kmr_err kmr_ctl_provision_ask_sizes(struct kmr_ctl_provision *provision)
{
    struct measure_request request = { .xml = provision->xml };
    struct measure_reply reply;

    TRY(KMR_CTL_CALL(measure, provision->source, &request, &reply));
    provision->sizes = reply.source;
    return 0;
}

static kmr_err add_sizes(const struct kmr_ctl_provision *provision,
                         const struct kmr_ctl_domain *domain, json_t *sizes)
{
    if (provision->grow_bytes != 0) {
        uint64_t room = provision->replicated
                            ? provision->grow_bytes - provision->old_bytes
                            : 0;

        kmr_ctl_provision_add_size(sizes, provision->disk,
                                   provision->grow_bytes, room);
    } else if (provision->sizes) {
        json_object_update(sizes, provision->sizes);
    } else if (provision->replicated) {
        TRY(kmr_ctl_error_prefix(measure(domain, provision->disk, sizes),
                                 "%s: ", provision->source));
    }
    return 0;
}

/* ---- Read-only files ---- */

/* virt-install deletes its CD image for cloud-init while QEMU has it open. */
static kmr_err refuse_lost(const struct kmr_ctl_provision *provision,
                           const struct kmr_ctl_domain *domain,
                           const char *path)
{
    KMR_CTL_EACH_DISK(disk, domain) {
        if (kmr_xml_prop_is(disk->element, "device", "cdrom") &&
            g_strcmp0(disk->path, path) == 0) {
            return kmr_ctl_fail(
                -ENOENT,
                "no online host has %s; put it on one, or empty the drive "
                "with: %s %s %s --eject",
                path, provision->disk ? "kemarictl cd" : "virsh change-media",
                provision->disk ? domain->vm : kmr_ctl_domain_word(domain->vm),
                disk->target);
        }
    }
    return kmr_ctl_fail(-ENOENT,
                        "no online host has %s, which %s needs; put it on one",
                        path, domain->vm);
}

static kmr_err copy_file(const struct kmr_ctl_provision *provision,
                         const struct kmr_ctl_domain *domain,
                         struct provision_answer **answers, const char *path)
{
    const char **holders = NULL, **others = NULL;

    KMR_INFO_EACH(answer, answers) {
        if (kmr_info_contains(answer->reply.missing, path)) {
            KMR_CTL_APPEND(others, answer->node);
        } else if (!answer->offline) {
            KMR_CTL_APPEND(holders, answer->node);
        }
    }
    if (!holders) {
        return refuse_lost(provision, domain, path);
    }

    bool source_has_it = kmr_info_contains(holders, provision->source);
    const char *from = source_has_it ? provision->source : holders[0];

    /* Only the source's file is known to be the one that the guest reads. */
    if (!provision->apply && !source_has_it && holders[1]) {
        TRY(kmr_ctl_checksum_compare_file(provision->hosts, path));
    }
    KMR_INFO_EACH(to, others) {
        const char *line = NULL;

        TRY(kmr_ctl_file_copy(path, from, to, provision->apply, &line));
        kmr_ctl_provision_say(plan_of(provision), to, line);
    }
    return 0;
}

static kmr_err copy_files(const struct kmr_ctl_provision *provision,
                          const struct kmr_ctl_domain *domain,
                          struct provision_answer **answers)
{
    const char **copied = NULL;

    KMR_INFO_EACH(answer, answers) {
        KMR_INFO_EACH(path, answer->reply.missing) {
            if (!kmr_info_contains(copied, path)) {
                TRY(copy_file(provision, domain, answers, path));
                KMR_CTL_APPEND(copied, path);
            }
        }
    }
    return 0;
}

/* ---- All hosts ---- */

/* Prints the hosts' actions, and fails with their obstacles. */
static kmr_err report(const struct kmr_ctl_provision *provision, const char *vm,
                      struct provision_answer **answers)
{
    const char **errors = NULL;

    KMR_INFO_EACH(answer, answers) {
        if (!answer->offline) {
            kmr_ctl_obstacles_collect(&errors, answer->node, answer->error,
                                      answer->reply.errors);
        } else if (provision->only_online) {
            kmr_ctl_provision_say(plan_of(provision), answer->node,
                                  "skipped, because it is offline");
        } else {
            kmr_ctl_obstacles_add(
                &errors, "%s: the node or its kemarid is offline; start it",
                answer->node);
        }
        KMR_INFO_EACH(action, answer->reply.actions) {
            kmr_ctl_provision_say(plan_of(provision), answer->node, action);
        }
    }
    return kmr_ctl_obstacles_refuse(
        errors, -EINVAL, kmr_ctl_text("not every host is ready for %s", vm));
}

kmr_err kmr_ctl_provision(const struct kmr_ctl_provision *provision)
{
    const struct provision_request request = {
        .xml = provision->xml,
        .source_ = provision->source,
        .hosts = provision->hosts,
        .sizes = kmr_ctl_keep_json(json_object()),
        .replicated = provision->replicated,
        .new = !provision->disk,
        .grow = provision->grow_bytes != 0,
        .apply = provision->apply,
        .copies = provision->grow_bytes == 0,
        .keep_data = provision->keep_data,
        .defines = provision->defines,
        .adopts = provision->adopts,
        .only_missing = provision->only_missing,
    };
    struct kmr_ctl_domain *domain = NULL;
    struct provision_answer **answers = NULL;

    TRY(kmr_ctl_domain_parse(provision->xml, "the domain XML", &domain));
    if (!provision->hosts) {
        return kmr_ctl_fail(-ENOENT, "no node may host %s", domain->vm);
    }
    TRY(add_sizes(provision, domain, request.sizes));
    TRY(KMR_CTL_CALL_EACH(provision, provision->hosts, &request, &answers));
    TRY(report(provision, domain->vm, answers));
    return copy_files(provision, domain, answers);
}
