/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Collects this node's notes; see image_notes.h. A VM's note has some of the
 * status members `images`, `deleted_image`, `redefined` and `redefined_disks`.
 */
#include "daemon/image_notes.h"

#include "daemon/definition_watch.h"
#include "daemon/image_rescue.h"
#include "daemon/local_replica.h"

/* The other nodes drop a survey that is too large. */
#define NOTES_MAX (12u * 1024) /* bytes */

/* Returns a new object. */
static json_t *note_of(const struct kmr_vm *vm)
{
    json_t *findings = kmr_local_replica_findings(vm);
    json_t *note = json_pack("{s:O*, s:s*}", "images",
                             json_array_size(findings) > 0 ? findings : NULL,
                             "deleted_image", kmr_image_rescue_pending(vm));

    if (kmr_pair_owns(&vm->pair)) {
        json_object_update(note, kmr_definition_watch_get(vm));
    }
    return note;
}

json_t *kmr_image_notes_collect(const struct kmr_daemon *daemon)
{
    json_t *notes = json_object();
    size_t room = NOTES_MAX;

    /* The notes about running guests warn of a loss, and so come first. */
    for (int running = 1; running >= 0; running--) {
        for (unsigned i = 0; i < daemon->vm_count; i++) {
            const struct kmr_vm *vm = daemon->vms[i];
            json_auto_t *note = note_of(vm);
            size_t size = json_dumpb(note, NULL, 0, JSON_COMPACT) + KMR_VM_MAX;

            if (kmr_pair_owns(&vm->pair) == running &&
                json_object_size(note) > 0 && size <= room) {
                json_object_set(notes, vm->pair.vm, note);
                room -= size;
            }
        }
    }
    return notes;
}
