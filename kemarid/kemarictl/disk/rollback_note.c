/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Notes what a rollback has written to a replica; see rollback_note.h. */
#include "kemarictl/disk/rollback_note.h"

#include <string.h>

#include "core/text.h"
#include "kemarictl/disk/disk_copy.h"
#include "kemarictl/util/command.h"
#include "kemarictl/util/scratch.h"
#include "state/replicajson.h"

#define MISMATCHES KMR_LOCALSTATEDIR "/lib/kemari/%s.mismatches"
#define REGION_BYTES (4u << 20) /* the unit of a resync */
/*
 * kemarid writes the ranges to QEMU's monitor in one call, so they must fit
 * into a socket's buffer, which has 208 KiB by default.
 */
#define RANGES_MAX 1024u /* of one disk */
#define NOTE_MAX_BYTES (128u << 10)

/* The UEFI variables travel with the guest's memory. */
static bool is_resynced(const struct kmr_ctl_image *image)
{
    return image->kind == KMR_CTL_IMAGE_DISK ||
           image->kind == KMR_CTL_IMAGE_BASE;
}

/* A restore forgets what `verify` found, so its resync must compare all. */
static bool may_have_mismatches(const char *vm)
{
    json_auto_t *json = json_load_file(kmr_ctl_text(MISMATCHES, vm), 0, NULL);
    const json_t *list = json_object_get(json, "mismatches");

    return !json_is_array(list) || json_array_size(list) > 0 ||
           json_is_true(json_object_get(json, "due"));
}

uint64_t kmr_ctl_rollback_note_peer(
    const struct kmr_ctl_replica_history *history)
{
    /* Nothing shows that a block device is unchanged. */
    KMR_CTL_EACH_IMAGE(image, history->images) {
        if (is_resynced(image) &&
            (!image->stamped || kmr_imagewatch_stat(image->path).device ||
             kmr_ctl_replica_images_stamp(image->path) != image->stamp)) {
            return 0;
        }
    }
    if (history->restore.process.pid != 0 || may_have_mismatches(history->vm)) {
        return 0;
    }
    return kmr_replica_stop_id(&history->meta, history->meta.peer_copy);
}

/* The hashes are added up, because the order of the images may change. */
static uint64_t hash_of(const struct kmr_ctl_image *image, uint64_t stamp)
{
    return is_resynced(image)
               ? kmr_fnv1a(stamp, image->name, strlen(image->name))
               : 0;
}

/* Returns QMP's KemariImageRanges, of which none are closer than `gap`. */
static json_t *join_ranges(const char *path, const GArray *ranges, uint64_t gap)
{
    const struct kmr_ctl_disk_range *all = (void *)ranges->data;
    json_t *list = json_array();

    for (unsigned first = 0, i = 0; i < ranges->len; i++) {
        if (i + 1 < ranges->len && all[i + 1].start - all[i].end < gap) {
            continue;
        }
        json_array_append_new(
            list, json_pack("{s:s, s:I, s:I}", "filename", path, "offset",
                            (json_int_t)all[first].start, "bytes",
                            (json_int_t)(all[i].end - all[first].start)));
        first = i + 1;
    }
    if (json_array_size(list) > RANGES_MAX) {
        json_decref(list);
        return join_ranges(path, ranges, 2 * gap);
    }
    return list;
}

json_t *kmr_ctl_rollback_note_new(const struct kmr_ctl_replica_history *history,
                                  const struct kmr_ctl_rollback *rollback)
{
    json_t *dirty = json_array();
    json_t *note = kmr_ctl_keep_json(json_pack("{s:o}", "dirty", dirty));
    unsigned disks = 0;
    uint64_t stamps = 0;

    if (rollback->peer == 0 || !rollback->written) {
        return NULL;
    }
    KMR_CTL_EACH_IMAGE(image, history->images) {
        const GArray *ranges =
            g_hash_table_lookup(rollback->written, image->name);
        /* Any other image must still have its old stamp at the boot. */
        uint64_t stamp = image->stamp;

        if (ranges && image->kind == KMR_CTL_IMAGE_DISK) {
            json_auto_t *list = join_ranges(image->path, ranges, REGION_BYTES);

            json_array_extend(dirty, list);
            stamp = kmr_ctl_replica_images_stamp(image->path);
            disks++;
        }
        stamps += hash_of(image, stamp);
    }
    kmr_json_set_u64(note, "peer", rollback->peer);
    kmr_json_set_u64(note, "stamps", stamps);
    bool is_complete = disks == g_hash_table_size(rollback->written);
    bool fits = json_dumpb(note, NULL, 0, JSON_COMPACT) <= NOTE_MAX_BYTES;

    return is_complete && fits ? note : NULL;
}

bool kmr_ctl_rollback_note_applies(json_t *note, struct kmr_ctl_image *found)
{
    uint64_t stamps = 0;

    KMR_CTL_EACH_IMAGE(image, found) {
        stamps += hash_of(image, image->stamp);
    }
    return json_is_array(json_object_get(note, "dirty")) &&
           kmr_json_u64(note, "stamps") == stamps;
}
