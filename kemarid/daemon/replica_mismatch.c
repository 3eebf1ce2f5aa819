/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * An online verify may find blocks in which the replicas differ. This file
 * keeps the engine's list of them across restarts of QEMU, in the JSON file
 * /var/lib/kemari/VM.mismatches:
 *
 *   "format"      the version of this format
 *   "replica"     the ID of the local replica in the other nodes' lists
 *   "mismatches"  the list, as the engine reports it
 *   "verified"    the end of the last verify, in seconds since the epoch
 *   "due"         whether an automatic verify has yet to complete
 */
#include "daemon/replica_mismatch.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <jansson.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/format.h"
#include "common/loop.h"
#include "core/text.h"
#include "daemon/broadcast.h"
#include "daemon/new_uuid.h"
#include "daemon/qemu_monitor.h"
#include "hypervisor/qmp_client.h"
#include "state/statefile.h"

#define FORMAT_VERSION 1
#define RETRY_MS 10000u /* the delay after a failed write */
#define SECTOR_BYTES 512

/* The engine's name for the "other replica" of sectors that are lost. */
#define LOST_PREFIX "ffffffff-ffff-ffff-"

struct kmr_mismatch {
    json_t *stored;  /* the file's contents; NULL until first used */
    uint64_t ticket; /* identifies the last write; 0 once it has succeeded */
    bool refused;    /* The file has an unknown version, and is left alone. */
    struct kmr_timer retry;
};

/* Returns the file's contents, which are parsed at first use. Never NULL. */
static json_t *stored(const struct kmr_vm *vm)
{
    g_autofree char *name = NULL, *refusal = NULL;
    const char *text;

    if (vm->mismatch->stored) {
        return vm->mismatch->stored;
    }
    name = g_strconcat(vm->pair.vm, ".mismatches", NULL);
    text = g_datalist_get_data(&vm->daemon->file_texts, name);
    vm->mismatch->stored = json_loads(text ? text : "{}", 0, NULL);
    if (kmr_format_check_json(name, vm->mismatch->stored, FORMAT_VERSION,
                              &refusal) != 0) {
        qb_log(LOG_ERR, "pair %s: cannot replicate: " KMR_STATE_DIR "/%s",
               vm->pair.vm, refusal);
        vm->mismatch->refused = true;
        json_object_clear(vm->mismatch->stored);
    } else if (!json_is_object(vm->mismatch->stored)) {
        qb_log(LOG_ERR,
               "pair %s: " KMR_STATE_DIR "/%s is unreadable; a resync may "
               "overwrite the blocks that it listed",
               vm->pair.vm, name);
        json_decref(vm->mismatch->stored);
        vm->mismatch->stored = json_object();
    }
    return vm->mismatch->stored;
}

static void write_file(void *data)
{
    struct kmr_vm *vm = data;
    g_autofree char *name = g_strconcat(vm->pair.vm, ".mismatches", NULL);
    g_autofree char *text = NULL;

    json_object_set_new(stored(vm), KMR_FORMAT_KEY,
                        json_integer(FORMAT_VERSION));
    if (vm->mismatch->refused) {
        return;
    }
    text = json_dumps(stored(vm), JSON_COMPACT);
    if (text && strlen(text) < KMR_MISMATCH_FILE_MAX) {
        g_datalist_set_data_full(&vm->daemon->file_texts, name, g_strdup(text),
                                 g_free);
        vm->mismatch->ticket =
            kmr_statefile_write(vm->daemon->mismatch_writer, name, text);
    } else {
        qb_log(LOG_ERR,
               "pair %s: cannot save the list of mismatches between "
               "the disk replicas: too long",
               vm->pair.vm);
    }
}

void kmr_mismatch_on_written(const char *name, uint64_t ticket, int err,
                             void *user)
{
    struct kmr_daemon *daemon = user;

    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];

        if (vm->mismatch->ticket != ticket) {
            continue;
        }
        if (err) {
            qb_log(LOG_ERR, "cannot write %s/%s: %s", KMR_STATE_DIR, name,
                   strerror(-err));
            kmr_timer_start(&vm->mismatch->retry, RETRY_MS, write_file, vm);
        } else {
            vm->mismatch->ticket = 0;
        }
    }
}

bool kmr_mismatch_is_clean(const struct kmr_vm *vm)
{
    return vm->mismatch->ticket == 0;
}

/* Sets `key`, and writes the file. Takes ownership of `value`. */
static void store(struct kmr_vm *vm, const char *key, json_t *value)
{
    json_object_set_new(stored(vm), key, value);
    write_file(vm);
}

/* Gives the replica a new ID, and this list. Takes ownership of `list`. */
static void start_over(struct kmr_vm *vm, json_t *list)
{
    char replica[KMR_UUID_MAX];

    kmr_new_uuid(replica);
    json_object_clear(stored(vm));
    json_object_set_new(stored(vm), "mismatches", list);
    store(vm, "replica", json_string(replica));
}

void kmr_mismatch_reset(struct kmr_vm *vm)
{
    start_over(vm, json_array());
}

static bool is_lost(const json_t *entry)
{
    const char *replica = json_string_value(json_object_get(entry, "replica"));

    return replica && g_str_has_prefix(replica, LOST_PREFIX);
}

void kmr_mismatch_keep_lost(struct kmr_vm *vm, bool changed)
{
    json_auto_t *lost = json_array();
    json_t *entry;
    size_t i;

    json_array_foreach(json_object_get(stored(vm), "mismatches"), i, entry) {
        if (is_lost(entry)) {
            json_array_append(lost, entry);
        }
    }
    /* Only the replica whose ID an entry names may try to read that sector. */
    if (json_array_size(lost) > 0 && !changed) {
        store(vm, "mismatches", json_incref(lost));
    } else {
        start_over(vm, json_incref(lost));
    }
}

static void forget_parsed(struct kmr_vm *vm)
{
    if (vm) {
        g_clear_pointer(&vm->mismatch->stored, json_decref);
        vm->mismatch->refused = false;
    }
}

void kmr_mismatch_follow(struct kmr_vm *vm, const char *former)
{
    GData **texts = &vm->daemon->file_texts;
    g_autofree char *ours = g_strconcat(vm->pair.vm, ".mismatches", NULL);
    g_autofree char *theirs = g_strconcat(former, ".mismatches", NULL);
    char *our_text = g_strdup(g_datalist_get_data(texts, ours));
    char *their_text = g_strdup(g_datalist_get_data(texts, theirs));

    g_datalist_set_data_full(texts, ours, their_text,
                             their_text ? g_free : NULL);
    forget_parsed(vm);
    /* Otherwise the former name keeps its text, which domrename may copy. */
    if (our_text) {
        g_datalist_set_data_full(texts, theirs, our_text, g_free);
        forget_parsed(kmr_vm_lookup(vm->daemon, former, false));
    }
}

void kmr_mismatch_store(struct kmr_vm *vm, json_t *list)
{
    vm->pair.demand.mismatched |= json_array_size(list) > 0;
    if (json_is_array(list) &&
        !json_equal(list, json_object_get(stored(vm), "mismatches"))) {
        store(vm, "mismatches", json_incref(list));
    }
}

void kmr_mismatch_set_verified(struct kmr_vm *vm)
{
    store(vm, "verified", json_integer((json_int_t)(kmr_wall_us() / 1000000)));
}

bool kmr_mismatch_verify_is_due(const struct kmr_vm *vm)
{
    return json_is_true(json_object_get(stored(vm), "due"));
}

void kmr_mismatch_set_verify_due(struct kmr_vm *vm, bool due)
{
    if (due != kmr_mismatch_verify_is_due(vm)) {
        store(vm, "due", json_boolean(due));
    }
}

/* Reports an error if QEMU has rejected (-EREMOTEIO) a non-empty list. */
static void on_restored(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    if (reply->err == -EREMOTEIO &&
        json_array_size(json_object_get(stored(vm), "mismatches")) > 0) {
        g_autofree char *text =
            g_strconcat("a resync may overwrite the known mismatches: ",
                        reply->error, NULL);

        qb_log(LOG_ERR, "pair %s: %s", vm->pair.vm, text);
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "disk", "mismatch", text);
    }
}

int kmr_mismatch_restore(struct kmr_vm *vm)
{
    json_auto_t *command = NULL;
    g_autofree char *text = NULL;
    json_t *replica, *list;

    if (!vm->pair.consensus.record.replicated) {
        return 0;
    }
    /* If a key is missing, the reset creates both, and the retry succeeds. */
    while (json_unpack(stored(vm), "{s:o, s:o}", "replica", &replica,
                       "mismatches", &list) != 0) {
        kmr_mismatch_reset(vm);
    }
    /* Without its list, a resync could overwrite the only good blocks. */
    if (vm->mismatch->refused) {
        return -EPROTONOSUPPORT;
    }
    command =
        json_pack("{s:s, s:{s:O, s:O}}", "execute", "x-kemari-load-mismatches",
                  "arguments", "replica", replica, "mismatches", list);
    text = json_dumps(command, JSON_COMPACT);
    return text ? kmr_qemu_monitor_send(vm, text, on_restored) : -ENOMEM;
}

/* Returns the size of the entry's sectors, and moves `offset` to the first. */
static json_int_t measure_sectors(const json_t *entry, json_int_t *offset)
{
    const char *text = json_string_value(json_object_get(entry, "sectors"));
    gsize size = 0;
    g_autofree guchar *bits = g_base64_decode(text ? text : "", &size);
    json_int_t bytes = 0;

    for (gsize i = 0; i < size * 8; i++) {
        bytes += (bits[i / 8] >> i % 8) & 1 ? SECTOR_BYTES : 0;
        *offset += bytes == 0 ? SECTOR_BYTES : 0;
    }
    return bytes;
}

void kmr_mismatch_status(const struct kmr_vm *vm, struct kmr_verify_status *ret)
{
    json_int_t lowest = INT64_MAX, offset, bytes;
    const char *disk;
    json_t *entry;
    size_t i;

    *ret = (struct kmr_verify_status){ .run = vm->verify };
    if (!vm->pair.consensus.record.replicated) {
        return;
    }
    ret->due = kmr_mismatch_verify_is_due(vm);
    ret->verified_s =
        (uint64_t)json_integer_value(json_object_get(stored(vm), "verified"));
    json_array_foreach(json_object_get(stored(vm), "mismatches"), i, entry) {
        if (json_unpack(entry, "{s:s, s:I, s:I}", "disk", &disk, "offset",
                        &offset, "bytes", &bytes) != 0) {
            continue;
        }
        if (is_lost(entry)) {
            bytes = measure_sectors(entry, &offset);
            /* A lost sector is named in preference to a mismatch. */
            lowest = ret->lost_bytes ? lowest : INT64_MAX;
            ret->lost_bytes += (uint64_t)bytes;
        }
        ret->mismatch_bytes += (uint64_t)bytes;
        /*
         * Find the lowest offset. An entry without "sectors" has none: it sums
         * up the blocks that did not fit into the engine's list.
         */
        if (json_object_get(entry, "sectors") && offset < lowest &&
            (is_lost(entry) || !ret->lost_bytes)) {
            lowest = offset;
            snprintf(ret->first, sizeof(ret->first), "byte %lld of %.40s",
                     offset, kmr_text_is_name(disk) ? disk : "a disk");
        }
    }
}

char *kmr_mismatch_text(const char *vm, const struct kmr_verify_status *status)
{
    if (status->mismatch_bytes == 0) {
        return g_strdup("");
    }
    if (status->lost_bytes > 0) {
        return g_strdup_printf(
            "%" PRIu64
            " bytes are UNREADABLE, from %s%s; let the guest rewrite "
            "them, or see: kemarictl restore --help",
            status->lost_bytes, status->first,
            status->mismatch_bytes > status->lost_bytes
                ? ", and the replicas also differ"
                : "");
    }
    return g_strdup_printf("the replicas differ in %" PRIu64 " KiB%s%s; choose "
                           "the good one: kemarictl verify %s --keep=NODE",
                           status->mismatch_bytes / 1024,
                           status->first[0] ? ", from " : "", status->first,
                           vm);
}

struct kmr_info_verify kmr_mismatch_info(GPtrArray *pool, const char *vm,
                                         const struct kmr_verify_status *status)
{
    const struct kmr_verify_run *run = &status->run;

    return (struct kmr_info_verify){
        .present = true,
        .state = kmr_verify_state_text(run->state),
        .repair = run->repair,
        .total = run->total,
        .done = run->done,
        .skipped = run->skipped,
        .requests = run->requests,
        .error = kmr_info_keep(pool, g_strdup(run->error)),
        .verified = status->verified_s,
        .mismatch_bytes = status->mismatch_bytes,
        .lost_bytes = status->lost_bytes,
        .mismatch = kmr_info_keep(pool, kmr_mismatch_text(vm, status)),
    };
}

void kmr_mismatch_attach(struct kmr_vm *vm)
{
    vm->mismatch = g_new0(struct kmr_mismatch, 1);
}

void kmr_mismatch_detach(struct kmr_vm *vm)
{
    kmr_timer_stop(&vm->mismatch->retry);
    json_decref(vm->mismatch->stored);
    g_clear_pointer(&vm->mismatch, g_free);
}
