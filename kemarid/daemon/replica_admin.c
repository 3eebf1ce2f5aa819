/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Kemari never overwrites a replica that may hold the only copy of some data.
 * It keeps the replica until the operator decides, as DRBD does after a split
 * brain. This file describes the replicas and the possible choices, and
 * implements `kemarictl force-boot` and `kemarictl discard`. See
 * docs/design/disks.md.
 *
 * A replica is one node's copy of a VM's disks. The cluster's ownership record
 * (core/ownership_record.h) names the current ones, and the version of their
 * data as a timeline and an epoch (core/replica.h).
 */
#include "daemon/replica_admin.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>
#include <sysexits.h>

#include <glib.h>
#include <jansson.h>

#include "core/claim.h"
#include "core/replica.h"
#include "core/text.h"
#include "daemon/audit_log.h"
#include "daemon/broadcast.h"
#include "daemon/image_report.h"
#include "daemon/local_replica.h"
#include "daemon/replica_mismatch.h"
#include "daemon/replica_watch.h"
#include "state/replicajson.h"

#define CHOOSE "choose-replica"
#define FORCE_BOOT "force-boot"
#define FAILED 1
#define NOT_ACCEPTED 2 /* exit status without --accept-data-loss */

static const struct kmr_event inspect = { .type = KMR_EVENT_INSPECT };

/* An entry pairs a replica with the name of its node. */
struct entry {
    const char *node;
    const struct kmr_replica *replica;
};

/*
 * Gets the replica of this node (`index` 0) or of a peer. Returns false if the
 * node is offline, has never had a replica, or is about to inspect it.
 */
static bool entry_at(const struct kmr_pair *pair, unsigned index,
                     struct entry *ret_entry)
{
    const struct kmr_peer *peer = index ? &pair->peers[index - 1] : NULL;
    const struct kmr_replica *replica =
        peer ? &peer->replica : &pair->disks.replica;

    *ret_entry = (struct entry){ peer ? peer->node : pair->node, replica };
    /* Each start discards the findings, and the peers then hear of none. */
    if (replica->images == KMR_IMAGES_UNINSPECTED && !replica->meta.open) {
        return false;
    }
    /* A replica exists once it was inspected, or a QEMU has opened it. */
    return replica->stamp != 0 || replica->meta.instance != 0;
}

/* Returns true if the VM has replicated disks and a live owner on any node. */
static bool is_running(const struct kmr_record *record)
{
    return record->replicated && record->mode != KMR_MODE_DOWN &&
           !record->owner.dead;
}

/* Compares `replica` with the owner's, which is the source of any resync. */
static enum kmr_relation relation_of(const struct kmr_pair *pair,
                                     const struct kmr_replica *replica)
{
    struct kmr_metadata source = kmr_pair_source(pair);

    return kmr_replica_compare(&source, replica);
}

/* Returns true if only the operator can allow overwriting the replica. */
static bool is_kept(const struct kmr_pair *pair, const struct entry *entry)
{
    const struct kmr_record *record = &pair->consensus.record;
    enum kmr_relation relation = relation_of(pair, entry->replica);

    /*
     * The VM runs from another replica, and this one is neither in use nor
     * current. Its images are usable, but a resync may not overwrite them.
     */
    return is_running(record) && !entry->replica->meta.open &&
           !kmr_record_is_current(record, entry->node) &&
           relation != KMR_RELATION_UNUSABLE &&
           !kmr_relation_allows_copy(relation);
}

/* Returns true if a stale replica has data that the local one never had. */
static bool has_diverged(const struct kmr_pair *pair, const struct entry *entry)
{
    const struct kmr_record *record = &pair->consensus.record;
    enum kmr_relation relation =
        kmr_replica_compare(&pair->disks.replica.meta, entry->replica);

    return entry->replica != &pair->disks.replica &&
           !entry->replica->meta.open &&
           !(record->replicated &&
             kmr_record_is_current(record, entry->node)) &&
           relation != KMR_RELATION_UNUSABLE &&
           !kmr_relation_allows_copy(relation);
}

/* Returns true if the replica's node has stopped answering since its report. */
static bool is_silent(const struct kmr_pair *pair, const struct entry *entry)
{
    const struct kmr_peer *peer = kmr_pair_peer(pair, entry->node);

    return peer && peer->reachability == KMR_REACH_LOST;
}

/*
 * Returns true if the known cause of a change describes the replica best. A
 * move of a disk leaves each unused host with an empty image, and a stale one
 * that the definition no longer names. That is nothing to report.
 */
static bool has_explanation(const struct kmr_pair *pair,
                            const struct entry *entry)
{
    const struct kmr_replica *replica = entry->replica;

    if (replica->change == KMR_REPLICA_REDEFINED) {
        return kmr_record_is_current(&pair->consensus.record, entry->node);
    }
    return replica->change != KMR_REPLICA_UNEXPLAINED;
}

/*
 * Returns the findings that matter for the choice of a replica, in `pool`. An
 * empty image in the place of a stale one has nothing to lose, so a resync may
 * take it, and so may `discard`.
 */
static struct kmr_info_image **findings_of(GPtrArray *pool,
                                           const struct kmr_vm *vm,
                                           const struct entry *entry)
{
    const struct kmr_replica *replica = entry->replica;
    bool is_emptied = replica->empty || replica->images == KMR_IMAGES_EMPTIED;

    if (replica->meta.open || replica->change == KMR_REPLICA_HALF_RESTORED ||
        ((is_emptied || replica->change == KMR_REPLICA_REDEFINED) &&
         !kmr_record_is_current(&vm->pair.consensus.record, entry->node))) {
        return NULL;
    }
    return kmr_image_report_findings(pool, vm, entry->node);
}

/*
 * Completes the sentence "the replica on NODE ...". The text is normally the
 * replica's relation to the owner's. But KMR_RELATION_EARLIER includes the same
 * version, so it is refined:
 * - If the record has no data version, the replica is compared with its own
 *   metadata. It is "unchanged", unless it is marked as outdated.
 * - It is "current" if the record says so, its newest timeline (`history[0]`)
 *   has reached the record's minimum epoch, and no image was emptied.
 * - Otherwise an emptied image is pointed out.
 */
static const char *state_text(const struct kmr_pair *pair,
                              const struct entry *entry)
{
    const struct kmr_record *record = &pair->consensus.record;
    const struct kmr_replica *replica = entry->replica;
    enum kmr_relation relation = relation_of(pair, replica);

    if (replica->meta.open && is_silent(pair, entry)) {
        return "was in use when its node stopped answering";
    }
    if (replica->meta.open && !replica->meta.tainted &&
        replica->meta.source != 0 &&
        !kmr_record_is_current(record, entry->node)) {
        return "is in use by a spare or a resync, and is inconsistent";
    }
    if (replica->meta.open) {
        return replica->meta.tainted
                   ? "is in use, and another process wrote to it"
                   : "is in use";
    }
    if (has_explanation(pair, entry)) {
        return kmr_replica_change_text(replica->change);
    }
    if (record->data.vm == 0) { /* No committed version exists yet. */
        relation = kmr_replica_compare(&replica->meta, replica);
        if (relation == KMR_RELATION_EARLIER && !replica->meta.outdated) {
            return "is unchanged since the VM stopped";
        }
    } else if (relation == KMR_RELATION_EARLIER &&
               kmr_record_is_current(record, entry->node) &&
               replica->meta.history[0].epoch >= record->data.min_epoch &&
               replica->images != KMR_IMAGES_EMPTIED) {
        return "is current";
    }
    if (relation == KMR_RELATION_EARLIER &&
        replica->images == KMR_IMAGES_EMPTIED) {
        return "has an image that was emptied or deleted";
    }
    return kmr_relation_text(relation);
}

/* Returns one line about the replica. Free it with g_free(). */
static char *describe(const struct kmr_pair *pair, const struct entry *entry,
                      struct kmr_info_image **findings)
{
    const struct kmr_replica *replica = entry->replica;
    const char *detail = NULL;
    g_autoptr(GDateTime) time = g_date_time_new_from_unix_local(
        (gint64)MIN(replica->written_s, UINT32_MAX));
    g_autofree char *when = g_date_time_format(time, "%F %T");
    GString *text = g_string_new("");

    g_string_printf(text, "the replica on %s %s", entry->node,
                    state_text(pair, entry));
    KMR_INFO_EACH(image, findings) {
        if (strcmp(image->finding, "written") != 0) {
            detail = image->text;
            g_string_append_printf(text, " (%s)", detail);
        }
    }
    /* The states from EXTENDED on have details, which only their node knows. */
    if (!detail && replica == &pair->disks.replica && pair->disks.problem[0] &&
        replica->images >= KMR_IMAGES_EXTENDED) {
        /* What helps depends on the other replicas, so the advice is cut. */
        const char *problem = pair->disks.problem;
        const char *advice = strstr(problem, "; ");

        g_string_append_printf(text, " (%.*s)",
                               advice ? (int)(advice - problem) : -1, problem);
    }
    if (replica->meta.open) {
        g_string_append(text, is_silent(pair, entry)
                                  ? ""
                                  : "; it is being written now");
    } else if (replica->written_s != 0) {
        g_string_append_printf(text, "; last written %s", when);
    }
    return g_string_free(text, false);
}

/* Returns true if the only current replica is missing or unusable. */
static bool has_lost_images(const struct kmr_pair *pair)
{
    const struct kmr_record *record = &pair->consensus.record;
    struct entry entry;

    for (unsigned i = 0; !record->standby.node[0] && i <= KMR_PEERS_MAX; i++) {
        if (entry_at(pair, i, &entry) &&
            kmr_record_is_current(record, entry.node)) {
            return entry.replica->images == KMR_IMAGES_UNUSABLE;
        }
    }
    return false;
}

/*
 * Returns true if the VM cannot boot until the operator chooses a replica. A
 * node that merely lacks the data must not advise force-boot while another node
 * can boot.
 */
static bool needs_choice(const struct kmr_pair *pair)
{
    struct entry entry;

    /*
     * `logged_blocker` is the last reason why this node could not boot the VM.
     * Doubts about the data need a choice, unless the first boot belongs on
     * another node, or the local images cannot be used at all.
     */
    if (pair->logged_blocker != KMR_BLOCKER_STALE && !has_lost_images(pair)) {
        return kmr_blocker_is_data_error(pair->logged_blocker) &&
               pair->logged_blocker != KMR_BLOCKER_NOT_ORIGIN &&
               pair->logged_blocker != KMR_BLOCKER_READ_ONLY &&
               pair->logged_blocker != KMR_BLOCKER_UNUSABLE;
    }
    /* Look for a node that can boot instead. */
    for (unsigned i = 0; i <= KMR_PEERS_MAX; i++) {
        if (entry_at(pair, i, &entry) && kmr_replica_is_intact(entry.replica) &&
            kmr_record_is_current(&pair->consensus.record, entry.node)) {
            return false;
        }
    }
    return true;
}

G_GNUC_PRINTF(3, 4)
static void add_choice(GPtrArray *pool, struct kmr_info_replica *info,
                       const char *format, ...)
{
    const char *text;
    va_list args;

    va_start(args, format);
    text = kmr_info_keep(pool, g_strdup_vprintf(format, args));
    va_end(args);
    KMR_INFO_APPEND(pool, info->choices, text);
}

/* Returns true if a current replica would boot with its former definition. */
static bool has_way_back(const struct kmr_pair *pair)
{
    struct entry entry;

    for (unsigned i = 0; i <= KMR_PEERS_MAX; i++) {
        if (entry_at(pair, i, &entry) &&
            entry.replica->change == KMR_REPLICA_REDEFINED &&
            kmr_record_is_current(&pair->consensus.record, entry.node)) {
            return true;
        }
    }
    return false;
}

/* Offers no command that would take another disk for the replica's own. */
static void add_ways_back(GPtrArray *pool, const struct kmr_vm *vm,
                          const struct entry *entry,
                          struct kmr_info_replica *info)
{
    KMR_INFO_EACH(image, info->images) {
        if (entry->replica->change == KMR_REPLICA_REDEFINED &&
            strcmp(image->finding, "redefined") == 0) {
            add_choice(pool, info,
                       "to use it, give disk %s the source %s again: "
                       "kemarictl edit %s",
                       image->disk, image->replica_path, vm->pair.vm);
        } else if (strcmp(image->finding, "other") == 0 &&
                   *image->replica_path) {
            add_choice(
                pool, info,
                "to use it, make %s on %s lead to what is now %s, as by a name "
                "that does not change",
                image->path, entry->node, image->replica_path);
        } else if (strcmp(image->finding, "other") == 0 && info->kept) {
            add_choice(
                pool, info,
                "only if that device is meant to replace it, overwrite all "
                "that it holds, on %s: kemarictl discard %s",
                entry->node, vm->pair.vm);
        }
    }
}

/* Appends the commands that the operator could use on this replica. */
static void add_choices(GPtrArray *pool, const struct kmr_vm *vm,
                        const struct entry *entry,
                        struct kmr_info_replica *info)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_replica *replica = entry->replica;
    const char *node = entry->node;

    if (has_explanation(pair, entry) && !info->half_restored) {
        add_ways_back(pool, vm, entry, info);
        return;
    }
    /*
     * Otherwise a choice exists in three cases:
     * - The VM runs elsewhere, and this replica is kept.
     * - A QEMU uses this replica, and another process has written to it.
     * - The VM is down, and this replica was inspected (`stamp`) and has data.
     *   But the boot is blocked, or the images do not match their metadata.
     *   A guest in plain libvirt is not down, and may be using the images.
     */
    if (is_kept(pair, entry)) {
        add_choice(pool, info, "to overwrite it, on %s: kemarictl discard %s",
                   node, pair->vm);
        if (!info->half_restored) {
            add_choice(pool, info,
                       "to boot it instead, disable the resource; "
                       "then on %s: kemarictl force-boot %s",
                       node, pair->vm);
        }
    } else if (replica->meta.open && replica->meta.tainted) {
        add_choice(pool, info,
                   "it cannot be a resync source; disable the resource, "
                   "then on the node with the right data: "
                   "kemarictl force-boot %s",
                   pair->vm);
    } else if (!is_running(&pair->consensus.record) && replica->stamp != 0 &&
               !replica->empty && replica->images != KMR_IMAGES_UNUSABLE &&
               !kmr_pair_unmanaged_node(pair) && !info->half_restored &&
               !has_way_back(pair) &&
               (needs_choice(pair) || !kmr_replica_is_intact(replica))) {
        add_choice(pool, info, "to boot it, on %s: kemarictl force-boot %s",
                   node, pair->vm);
    }
}

/* Returns true if someone may have changed the replica's data on purpose. */
static bool may_be_repaired(const struct kmr_replica *replica)
{
    return !replica->empty && replica->change != KMR_REPLICA_OTHER_DEVICE &&
           replica->change != KMR_REPLICA_HALF_RESTORED &&
           (replica->meta.tainted || replica->images == KMR_IMAGES_CHANGED);
}

void kmr_replica_admin_info(GPtrArray *pool, const struct kmr_vm *vm,
                            struct kmr_info_replicated_disks *disks)
{
    struct entry entry;

    for (unsigned i = 0; i <= KMR_PEERS_MAX; i++) {
        if (entry_at(&vm->pair, i, &entry)) {
            const struct kmr_replica *replica = entry.replica;
            struct kmr_info_image **findings = findings_of(pool, vm, &entry);
            struct kmr_info_replica info = {
                .node = entry.node,
                .open = replica->meta.open,
                .unusable = replica->images == KMR_IMAGES_UNUSABLE,
                .intact = kmr_replica_is_intact(replica),
                .changed = may_be_repaired(replica),
                .empty = replica->empty && !replica->meta.open,
                .diverged = has_diverged(&vm->pair, &entry),
                .kept = is_kept(&vm->pair, &entry),
                .written = replica->written_s,
                .text =
                    kmr_info_keep(pool, describe(&vm->pair, &entry, findings)),
                .half_restored = replica->change == KMR_REPLICA_HALF_RESTORED,
                .images = findings,
            };

            add_choices(pool, vm, &entry, &info);
            KMR_INFO_APPEND_COPY(pool, disks->replicas, info);
            disks->kept += info.kept;
        }
    }
}

/* ---- the commands ---- */

G_GNUC_PRINTF(3, 4)
static void reply(struct kmr_ipc_client *client, int code, const char *format,
                  ...)
{
    g_autofree char *text = NULL;
    va_list args;

    va_start(args, format);
    text = g_strdup_vprintf(format, args);
    va_end(args);
    kmr_ipc_reply(client, code, "", text);
}

/*
 * Sends an event to the VM's state machine, and calls `cb` once the resulting
 * work on the local replica is done. INSPECT checks the images for changes.
 */
static void step_then(struct kmr_vm *vm, struct kmr_event event,
                      kmr_local_replica_cb cb, struct kmr_ipc_client *client)
{
    kmr_vm_step(vm, &event);
    if (!kmr_local_replica_when_idle(vm, KMR_REPLICA_WAITER_COMMAND, cb,
                                     client)) {
        reply(client, FAILED,
              "another command is using this replica; try again");
    }
}

static const char *node_with_qemu(const struct kmr_pair *pair)
{
    for (unsigned i = 0; i < KMR_PEERS_MAX; i++) {
        if (pair->peers[i].present && pair->peers[i].has_qemu) {
            return pair->peers[i].node;
        }
    }
    return kmr_phase_has_qemu(pair->phase) ? pair->node : NULL;
}

/*
 * Returns true if no node reports a QEMU, and otherwise replies with an error.
 */
static bool may_force_boot(const struct kmr_vm *vm,
                           struct kmr_ipc_client *client)
{
    const char *node = node_with_qemu(&vm->pair);
    const char *refusal =
        vm->pair.disks.replicated ? kmr_pair_force_refusal(&vm->pair) : NULL;

    if (!vm->daemon->group.synced) {
        reply(client, FAILED,
              "not all nodes have reported yet; see: kemarictl health");
    } else if (kmr_pair_has_refused_peer(&vm->pair)) {
        reply(client, FAILED, "refused: a node " KMR_TEXT_TOO_OLD);
    } else if (node) {
        reply(client, FAILED, "refused: the VM still has a QEMU process on %s",
              node);
    } else if (vm->daemon->config.vote_only &&
               vm->pair.consensus.record.replicated) {
        /* The record would name this node as the only one with the data. */
        reply(client, FAILED,
              "refused: this node only votes, and has no replica; choose one "
              "from `kemarictl status %s`, and run the command on its host",
              vm->pair.vm);
    } else if (vm->pair.disks.replicated && kmr_local_replica_in_use(vm)) {
        reply(client, FAILED, "refused: %s is in use by another process",
              kmr_local_replica_in_use(vm));
    } else if (refusal) {
        reply(client, FAILED, "refused: %s", refusal);
    } else {
        return true;
    }
    return false;
}

static void on_checked(struct kmr_vm *vm, void *client)
{
    const struct kmr_pair *pair = &vm->pair;
    enum kmr_blocker blocker = kmr_claim_blocker(pair, KMR_CLAIM_BOOT);

    if (kmr_pair_owns(pair)) {
        blocker = pair->disks.damage == KMR_DAMAGE_NONE ? KMR_BLOCKER_NONE
                                                        : KMR_BLOCKER_UNUSABLE;
    }
    if (blocker == KMR_BLOCKER_NONE && kmr_replica_watch_is_hashing(vm)) {
        reply(client, EX_TEMPFAIL, "a new base image is still being compared");
    } else if (blocker == KMR_BLOCKER_NONE) {
        kmr_ipc_reply(client, 0, "", "");
    } else {
        reply(client, kmr_blocker_is_data_error(blocker) ? FAILED : EX_TEMPFAIL,
              "%s",
              blocker == KMR_BLOCKER_UNUSABLE ? pair->disks.problem
                                              : kmr_blocker_text(blocker));
    }
}

void kmr_replica_admin_check(struct kmr_vm *vm, struct kmr_ipc_client *client)
{
    kmr_replica_watch_check(vm);
    step_then(vm, inspect, on_checked, client);
}

/* Returns true if `blocker` is about the replicas, and does not pass. */
static bool is_lasting(const struct kmr_vm *vm, enum kmr_blocker blocker)
{
    /* A replica counts as changed until its base proves to be a copy. */
    if (blocker == KMR_BLOCKER_CHANGED && kmr_replica_watch_lacks_digest(vm)) {
        return false;
    }
    return kmr_blocker_is_data_error(blocker) &&
           blocker != KMR_BLOCKER_READ_ONLY;
}

void kmr_replica_admin_check_boot(const struct kmr_vm *vm,
                                  struct kmr_ipc_client *client,
                                  const char *config, const char *origin)
{
    g_autofree struct kmr_pair *pair = g_memdup2(&vm->pair, sizeof(*pair));

    /* The pair has the parameters of the last start. */
    pair->disks.replicated = origin[0] != '\0';
    kmr_text_set(pair->disks.origin, sizeof(pair->disks.origin), origin);

    enum kmr_blocker blocker = kmr_pair_may_boot(pair);
    /* The findings may be for another XML, or the record may be old. */
    bool known = strcmp(config, vm->xml_path) == 0 && pair->synced;
    json_auto_t *json =
        json_pack("{s:b, s:s}", "allowed", known && blocker == KMR_BLOCKER_NONE,
                  "obstacle",
                  known && is_lasting(vm, blocker) ? kmr_blocker_text(blocker)
                                                   : "");

    kmr_json_set_u64(json, "recorded_vm", pair->consensus.record.data.vm);
    g_autofree char *text = json_dumps(json, JSON_COMPACT);

    kmr_ipc_reply(client, 0, text ? text : "{}", "");
}

/* Tells the operator what force-boot would do with --accept-data-loss. */
static void preview_force_boot(struct kmr_vm *vm, void *client)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_record *record = &pair->consensus.record;
    const struct entry entry = { pair->node, &pair->disks.replica };
    g_autoptr(GPtrArray) pool = g_ptr_array_new_with_free_func(g_free);
    g_autofree char *local =
        describe(pair, &entry, findings_of(pool, vm, &entry));
    g_autoptr(GString) text = g_string_new("");

    if (!may_force_boot(vm, client)) {
        return;
    }
    if (record->replicated || pair->disks.replicated) {
        g_string_printf(text, "%s would boot from this node, where %s.\n",
                        pair->vm, local);
    }
    if (!kmr_record_is_current(record, pair->node)) {
        g_string_append_printf(
            text,
            "This node's replica is STALE: the newest disks are on %s.%s\n",
            record->owner.node,
            pair->disks.inconsistent
                ? " Its resync was interrupted, so it may mix old and new "
                  "blocks."
                : "");
    }
    reply(client, NOT_ACCEPTED,
          "%s%s last ran on %s (generation %" PRIu64 ", %s).", text->str,
          pair->vm,
          record->owner.node[0] ? record->owner.node : "an unknown node",
          record->generation, kmr_mode_text(record->mode));
}

/*
 * A force-boot begins a new timeline on the local replica. It has succeeded if
 * the replica store did not fail, and the ownership record has that timeline.
 */
static void on_force_boot_done(struct kmr_vm *vm, void *client)
{
    const struct kmr_pair *pair = &vm->pair;

    if (pair->disks.replicated && pair->disks.failed) {
        reply(client, FAILED, "failed: %s", pair->disks.problem);
    } else if (pair->disks.replicated &&
               pair->consensus.record.data.timeline !=
                   pair->disks.replica.meta.history[0].id) {
        reply(client, FAILED,
              "failed: another node has booted the VM meanwhile");
    } else {
        kmr_ipc_reply(client, 0, "", "");
    }
}

/* Overrides the ownership record. */
static void override(struct kmr_vm *vm, void *client, bool keep_others)
{
    struct kmr_event event = { .type = KMR_EVENT_FORCE_BOOT,
                               .force_boot.keep_others = keep_others };

    if (may_force_boot(vm, client)) {
        event.force_boot.override = kmr_audit_log_override(vm);
        step_then(vm, event, on_force_boot_done, client);
    }
}

static void choose(struct kmr_vm *vm, void *client)
{
    override(vm, client, true);
}

static void force_boot(struct kmr_vm *vm, void *client)
{
    override(vm, client, false);
}

/* The images may have changed while the log was written. */
static void on_logged(struct kmr_vm *vm, struct kmr_ipc_client *client,
                      const char *command)
{
    step_then(vm, inspect,
              strcmp(command, FORCE_BOOT) == 0 ? force_boot : choose, client);
}

static void log_choice(struct kmr_vm *vm, void *client)
{
    if (may_force_boot(vm, client)) {
        /* `adopt` and `recover` bring data that has no lost sectors. */
        if (vm->pair.disks.replicated &&
            !kmr_replica_is_intact(&vm->pair.disks.replica)) {
            kmr_mismatch_reset(vm);
        }
        kmr_audit_log_append(vm, client, CHOOSE, on_logged, CHOOSE);
    }
}

void kmr_replica_admin_choose(struct kmr_vm *vm, struct kmr_ipc_client *client)
{
    step_then(vm, inspect, log_choice, client);
}

static void log_force_boot(struct kmr_vm *vm, void *client)
{
    if (may_force_boot(vm, client)) {
        kmr_audit_log_append(vm, client, FORCE_BOOT, on_logged, FORCE_BOOT);
    }
}

void kmr_replica_admin_force_boot(struct kmr_vm *vm,
                                  struct kmr_ipc_client *client, bool accepted)
{
    step_then(vm, inspect, accepted ? log_force_boot : preview_force_boot,
              client);
}

/*
 * Returns true if the local replica may be discarded, and otherwise replies
 * with an error. The VM must be running, so that the operator knows which data
 * will replace the replica.
 */
static bool may_discard(const struct kmr_pair *pair,
                        struct kmr_ipc_client *client)
{
    const struct kmr_record *record = &pair->consensus.record;
    const char *refusal = kmr_pair_discard_refusal(pair);

    if (!is_running(record)) {
        reply(client, FAILED,
              "%s is not running with disks=replicated; to choose the "
              "replica to boot from, run: kemarictl force-boot %s",
              pair->vm, pair->vm);
    } else if (kmr_record_is_current(record, pair->node)) {
        reply(client, FAILED,
              "refused: the replica on %s is current; to find the node "
              "with the kept replica, run: kemarictl status %s",
              pair->node, pair->vm);
    } else if (refusal) {
        reply(client, FAILED, "refused: %s", refusal);
    } else {
        return true;
    }
    return false;
}

static void preview_discard(struct kmr_vm *vm, void *client)
{
    const struct kmr_pair *pair = &vm->pair;

    if (may_discard(pair, client)) {
        reply(client, NOT_ACCEPTED,
              "The disks of %s would be copied from %s to this node.", pair->vm,
              pair->consensus.record.owner.node);
    }
}

static void on_discard_done(struct kmr_vm *vm, void *client)
{
    const struct kmr_pair *pair = &vm->pair;

    if (pair->disks.failed) {
        reply(client, FAILED, "failed: %s", pair->disks.problem);
        return;
    }
    kmr_broadcast_event(vm->daemon, pair->vm, "disk", "discarded",
                        "an operator has discarded this node's replica");
    kmr_ipc_reply(client, 0, "", "");
}

static void discard(struct kmr_vm *vm, void *client)
{
    if (may_discard(&vm->pair, client)) {
        step_then(vm, (struct kmr_event){ .type = KMR_EVENT_DISCARD },
                  on_discard_done, client);
    }
}

void kmr_replica_admin_discard(struct kmr_vm *vm, struct kmr_ipc_client *client,
                               bool accepted)
{
    step_then(vm, inspect, accepted ? discard : preview_discard, client);
}
