/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The rules by which read-only images count as equal. */
#include "daemon/read_only_compare.h"

#include <stdio.h>

#include "state/replicajson.h"

static bool has(const json_t *image, const char *key)
{
    return json_object_get(image, key) != NULL;
}

static bool agree_on(const json_t *image, const json_t *other, const char *key)
{
    return json_equal(json_object_get(image, key), json_object_get(other, key));
}

static bool is_same(const json_t *image, const json_t *other)
{
    return agree_on(image, other, "stamp") || agree_on(image, other, "digest");
}

/* Keeps the first image with the worst state. */
static void note(struct kmr_read_only_verdict *verdict,
                 enum kmr_read_only state, const char *path, const char *node,
                 const json_t *image, const json_t *reference)
{
    if (state <= verdict->state) {
        return;
    }
    verdict->state = state;
    if (state == KMR_READ_ONLY_PENDING) {
        snprintf(verdict->text, sizeof(verdict->text),
                 "%.140s on %.63s is being compared", path, node);
    } else if (has(image, "error")) {
        snprintf(verdict->text, sizeof(verdict->text), "%.140s on %.40s: %.60s",
                 path, node, kmr_json_string(image, "error"));
    } else {
        snprintf(verdict->text, sizeof(verdict->text),
                 "%.120s on %.40s differs from the guest's image on %.40s",
                 path, node, kmr_json_string(reference, "node"));
    }
}

static enum kmr_read_only judge_standby(const json_t *ours,
                                        const json_t *guests)
{
    /* A guest on failing storage needs its standby most. */
    if (is_same(ours, guests) || has(guests, "error")) {
        return KMR_READ_ONLY_EQUAL;
    }
    return has(ours, "error") || (has(ours, "digest") && has(guests, "digest"))
               ? KMR_READ_ONLY_DIFFERENT
               : KMR_READ_ONLY_PENDING;
}

struct kmr_read_only_verdict kmr_read_only_compare_for_standby(
    const json_t *reference, const char *node, const json_t *images)
{
    struct kmr_read_only_verdict verdict = { 0 };
    json_t *list = json_object_get(reference, "images");
    const char *path;
    json_t *guests;

    json_object_foreach(list, path, guests) {
        const json_t *ours = json_object_get(images, path);

        note(&verdict, judge_standby(ours, guests), path, node, ours,
             reference);
    }
    return verdict;
}

/*
 * A stopped VM may get a new image. The last primary's node has to have it.
 * That node may be dead, so several others stand in for it if they all agree.
 * An overlay is corrupt on another base, so a new base needs that node and all
 * others.
 */
static bool is_update(const json_t *reference, const char *path,
                      const json_t *ours, json_t *nodes)
{
    const json_t *guests =
        json_object_get(json_object_get(reference, "images"), path);
    const json_t *last =
        json_object_get(nodes, kmr_json_string(reference, "node"));
    unsigned same = 0, different = 0;
    const char *node;
    json_t *images;

    json_object_foreach(nodes, node, images) {
        const json_t *theirs = json_object_get(images, path);

        if (is_same(ours, theirs)) {
            same++;
        } else if (!has(theirs, "error")) {
            different++;
        }
    }
    if (!last) {
        return !has(guests, "base") && different == 0 && same >= 2;
    }
    return is_same(ours, json_object_get(last, path)) &&
           (!has(guests, "base") || different == 0);
}

static enum kmr_read_only judge_boot(const json_t *reference, const char *path,
                                     const json_t *ours, json_t *nodes)
{
    const json_t *guests =
        json_object_get(json_object_get(reference, "images"), path);

    /* The definition may no longer name a missing image, or the boot fails. */
    if (!has(guests, "digest") || has(ours, "error") || is_same(ours, guests) ||
        is_update(reference, path, ours, nodes)) {
        return KMR_READ_ONLY_EQUAL;
    }
    if (has(ours, "digest")) {
        return KMR_READ_ONLY_DIFFERENT;
    }
    /* No digest of a device outlasts a reboot, and a recovery cannot wait. */
    return has(ours, "device") ? KMR_READ_ONLY_EQUAL : KMR_READ_ONLY_PENDING;
}

struct kmr_read_only_verdict kmr_read_only_compare_for_boot(
    const json_t *reference, const char *node, json_t *nodes)
{
    struct kmr_read_only_verdict verdict = { 0 };
    json_t *list = json_object_get(reference, "images");
    const char *path;
    json_t *unused;

    json_object_foreach(list, path, unused) {
        const json_t *ours =
            json_object_get(json_object_get(nodes, node), path);

        note(&verdict, judge_boot(reference, path, ours, nodes), path, node,
             ours, reference);
    }
    return verdict;
}
