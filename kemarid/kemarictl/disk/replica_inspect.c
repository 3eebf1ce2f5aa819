/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Compares a replica's images with their records. See replica_inspect.h. */
#include "kemarictl/disk/replica_inspect.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "core/text.h"
#include "hypervisor/domxml_tpm.h"
#include "hypervisor/xmltree.h"
#include "kemarictl/disk/digest.h"
#include "kemarictl/disk/lvm.h"
#include "kemarictl/util/scratch.h"

/*
 * These timeouts bound the scan that tests whether an image is empty, which
 * could take hours on a block device. After a timeout, the image counts as
 * having data. For an unchanged image, the metadata is evidence enough.
 */
#define SCAN_TIMEOUT_MS 5000u
#define SCAN_UNCHANGED_TIMEOUT_MS 200u

/* `before` is the record of `image`, or NULL for a new image. */
static bool is_unchanged(const struct kmr_ctl_image *image,
                         const struct kmr_ctl_image *before)
{
    if (!before || !before->stamped) {
        return false;
    }
    return image->stamp == before->stamp ||
           (image->kind == KMR_CTL_IMAGE_BASE &&
            kmr_ctl_digest_equal(image->stamp, before->stamp));
}

/* Returns where the recorded image is now, if it is unchanged, or else NULL. */
static const char *find_intact(const struct kmr_ctl_image *before)
{
    const char *path = kmr_ctl_replica_images_locate(before);
    struct kmr_ctl_image now = *before;

    if (!path || before->id == 0) {
        return NULL;
    }
    kmr_ctl_replica_images_stamp_at(&now, path, kmr_imagewatch_stat(path),
                                    false);
    return is_unchanged(&now, before) ? path : NULL;
}

/* ---- The state of the replica ---- */

/* Validates a disk image, and determines whether it is empty. */
static kmr_err scan(struct kmr_ctl_inspection *inspection,
                    struct kmr_ctl_image *image,
                    const struct kmr_ctl_image *before)
{
    bool blank = kmr_ctl_lvm_is_blank(image->stamp);
    uint32_t timeout_ms = blank || is_unchanged(image, before)
                              ? SCAN_UNCHANGED_TIMEOUT_MS
                              : SCAN_TIMEOUT_MS;
    char error[KMR_IMAGE_WHY_MAX];
    struct kmr_image content;
    int err = kmr_image_inspect(image->path, image->format, timeout_ms,
                                &content, error);

    if (err) {
        return kmr_ctl_fail(err, "%s", error);
    }
    image->empty = blank || content.data == KMR_IMAGE_EMPTY;
    if (!content.in_use) {
        return 0;
    }
    inspection->locked_path = image->path;
    if (inspection->exclusive) {
        return kmr_ctl_fail(-EBUSY, "%s is in use by another process",
                            image->path);
    }
    return 0;
}

static kmr_err examine(struct kmr_ctl_inspection *inspection,
                       struct kmr_ctl_image *image,
                       const struct kmr_ctl_image *before)
{
    struct kmr_imagestat status = kmr_imagewatch_stat(image->path);

    /* Only the NVRAM file may be missing, because libvirt creates it. */
    if (status.id == 0 && image->kind != KMR_CTL_IMAGE_NVRAM) {
        return kmr_ctl_fail(-ENOENT,
                            "disk %s: %s: %s; if another node has the data, "
                            "run: kemarictl provision --all",
                            image->name, image->path, strerror(errno));
    }
    kmr_ctl_replica_images_stamp_at(image, image->path, status,
                                    inspection->exclusive);
    image->empty = status.id == 0;
    return image->kind == KMR_CTL_IMAGE_DISK ? scan(inspection, image, before)
                                             : 0;
}

static bool has_dropped_disk(const struct kmr_ctl_inspection *inspection)
{
    KMR_CTL_EACH_IMAGE(image, inspection->recorded) {
        if (image->kind == KMR_CTL_IMAGE_DISK &&
            !kmr_ctl_replica_images_find(inspection->found, image->name)) {
            return true;
        }
    }
    return false;
}

static enum kmr_images classify(const struct kmr_ctl_inspection *inspection,
                                const struct kmr_ctl_image *image,
                                const struct kmr_ctl_image *before)
{
    bool is_new;

    /* No resync writes to a base, so a new disk's overlay decides. */
    if (image->kind == KMR_CTL_IMAGE_BASE &&
        kmr_ctl_replica_images_lack_disk(inspection->recorded, image)) {
        return KMR_IMAGES_ADDED;
    }
    if (is_unchanged(image, before)) {
        if (before->kind != KMR_CTL_IMAGE_DROPPED) {
            return KMR_IMAGES_INTACT;
        }
        /* The other replicas lack the last writes to a detached disk. */
        is_new = true;
    } else {
        /* A new disk in the place of an old one is a replaced image. */
        is_new = !before && !has_dropped_disk(inspection);
    }
    if (is_new) {
        return image->empty ? KMR_IMAGES_ADDED : KMR_IMAGES_EXTENDED;
    }
    return image->empty ? KMR_IMAGES_EMPTIED : KMR_IMAGES_CHANGED;
}

/* Returns true if `image` has displaced a recorded one that is still intact. */
static bool is_redefined(const struct kmr_ctl_image *image,
                         const struct kmr_ctl_image *before)
{
    return before && before->id != image->id &&
           strcmp(image->path, before->path) != 0 && find_intact(before);
}

/* Tells why an image that was emptied or changed differs from its record. */
static enum kmr_replica_change explain(const struct kmr_ctl_image *image,
                                       const struct kmr_ctl_image *before)
{
    if (!before || before->id == 0 || before->id == image->id) {
        return KMR_REPLICA_UNEXPLAINED;
    }
    if (is_redefined(image, before)) {
        return KMR_REPLICA_REDEFINED;
    }
    return !image->empty && kmr_imagewatch_stat(image->path).device
               ? KMR_REPLICA_OTHER_DEVICE
               : KMR_REPLICA_UNEXPLAINED;
}

kmr_err kmr_ctl_replica_inspect_begin(
    struct kmr_ctl_inspection *inspection, struct kmr_ctl_domain *domain,
    const struct kmr_ctl_replica_history *history, struct kmr_replica *replica)
{
    kmr_domxml_tpm_add_image(domain->root, NULL, true);
    TRY(kmr_ctl_domain_refresh(domain));
    const struct kmr_ctl_disk *tpm = domain->tpm_image;
    bool is_file = tpm && tpm->kind == KMR_CTL_DISK_FILE;

    /*
     * The inspection reports a failure to create the image. It also notices if
     * the new one replaces a lost one, and the replica then cannot boot.
     */
    if (is_file && !inspection->only_looks) {
        kmr_image_ensure_raw(tpm->path, KMR_DOMXML_TPM_BYTES);
    } else if (is_file && access(tpm->path, F_OK) != 0) {
        kmr_xml_drop(tpm->element);
        TRY(kmr_ctl_domain_refresh(domain));
    }
    /* The XML may define another VM than the metadata names (`meta.vm`). */
    replica->defined_vm = kmr_replica_id(domain->uuid);
    inspection->recorded = history->images;
    inspection->restore = history->restore;
    return kmr_ctl_replica_images_of(domain, &inspection->found);
}

/* The mark covers only what the restore has left: a change may be a repair. */
static bool is_half_restored(const struct kmr_ctl_inspection *inspection)
{
    const struct kmr_ctl_restore_mark *mark = &inspection->restore;

    return mark->process.pid != 0 &&
           (mark->stamps == 0 ||
            mark->stamps ==
                kmr_ctl_replica_images_hash(inspection->found, KMR_FNV1A_INIT));
}

kmr_err kmr_ctl_replica_inspect(struct kmr_ctl_inspection *inspection,
                                struct kmr_replica *replica)
{
    const char *host = g_get_host_name();
    struct kmr_replica now = { .meta = replica->meta,
                               .defined_vm = replica->defined_vm,
                               .images = KMR_IMAGES_INTACT,
                               .empty = true };

    KMR_CTL_EACH_IMAGE(image, inspection->found) {
        const struct kmr_ctl_image *before =
            kmr_ctl_replica_images_find(inspection->recorded, image->name);
        enum kmr_images state;
        int err = examine(inspection, image, before);

        if (err) {
            replica->change = is_redefined(image, before)
                                  ? KMR_REPLICA_REDEFINED
                                  : KMR_REPLICA_UNEXPLAINED;
            return err;
        }
        if (image->kind == KMR_CTL_IMAGE_DISK) {
            now.has_disks = true;
            now.empty &= image->empty;
        } else if (image->kind == KMR_CTL_IMAGE_BASE && inspection->recorded) {
            /* `qemu-img commit` leaves an empty overlay on the VM's data. */
            now.empty &= is_unchanged(image, before);
        }
        /* The replica gets the most severe state of its images. */
        state = classify(inspection, image, before);
        if (state > now.images) {
            now.images = (uint8_t)state;
            inspection->changed_path = image->path;
        }
        if (state >= KMR_IMAGES_EMPTIED &&
            now.change == KMR_REPLICA_UNEXPLAINED) {
            now.change = (uint8_t)explain(image, before);
        }
        now.written_s = MAX(now.written_s, image->mtime_ns / 1000000000);
    }
    /* The samples of a block device may have missed the restore's writes. */
    if (is_half_restored(inspection)) {
        now.images = KMR_IMAGES_CHANGED;
        now.change = KMR_REPLICA_HALF_RESTORED;
    }
    /* A consent names this hash, and must not cover a clone of the host. */
    now.stamp = kmr_ctl_replica_images_hash(inspection->found,
                                            kmr_fnv1a(KMR_FNV1A_INIT, host,
                                                      strlen(host)));
    *replica = now;
    return 0;
}

/* ---- The findings ---- */

/* Describes a path that does not lead to the recorded image. */
static const char *describe_other(const struct kmr_info_image *finding)
{
    const char *was =
        *finding->replica_identity ? finding->replica_identity : "another one";
    const char *is = *finding->identity ? finding->identity : "missing";
    const char *way_back =
        *finding->replica_path
            ? kmr_ctl_text("that is intact at %s", finding->replica_path)
            : "that was not found unchanged";

    return kmr_ctl_text("%s is another disk than the replica's %s: it is %s, "
                        "and the replica had %s; %s",
                        finding->path, finding->disk, is, was, way_back);
}

/* Returns a finding without a `text` if there is nothing to say. */
static struct kmr_info_image compare(const struct kmr_ctl_image *image,
                                     const struct kmr_ctl_image *before)
{
    struct kmr_info_image finding = { .disk = image->name,
                                      .path = image->path,
                                      .identity = image->identity,
                                      .replica_identity = before->identity };
    const char *intact;

    if (image->id == before->id) {
        finding.finding = "written";
        finding.text = kmr_ctl_text("%s was written to", image->path);
        return finding;
    }
    intact = find_intact(before);
    finding.replica_path = intact ? intact : "";
    if (intact && strcmp(image->path, before->path) != 0) {
        finding.finding = "redefined";
        finding.text = kmr_ctl_text("the definition names %s for %s, but its "
                                    "data is intact in %s",
                                    image->path, image->name, intact);
    } else if (intact || image->id != 0) {
        finding.finding = "other";
        finding.text = describe_other(&finding);
    }
    return finding;
}

json_t *kmr_ctl_replica_inspect_findings(
    const struct kmr_ctl_inspection *inspection)
{
    json_t *findings = json_array();

    KMR_CTL_EACH_IMAGE(image, inspection->found) {
        const struct kmr_ctl_image *before =
            kmr_ctl_replica_images_find(inspection->recorded, image->name);
        struct kmr_info_image finding;

        if (!before || before->id == 0) {
            continue;
        }
        /* A failed inspection ends at the first image that it cannot use. */
        if (!image->stamped) {
            kmr_ctl_replica_images_stamp_at(image, image->path,
                                            kmr_imagewatch_stat(image->path),
                                            false);
        }
        if (is_unchanged(image, before)) {
            continue;
        }
        finding = compare(image, before);
        if (finding.text) {
            json_array_append_new(findings, kmr_info_image_write(&finding));
        }
    }
    return findings;
}
