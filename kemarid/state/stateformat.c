/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Writes and parses the text of a VM's state file, for daemon/persist.c.
 *
 * The file has what a Paxos acceptor must not forget (core/consensus.h). The
 * value that is voted on is the ownership record (core/ownership_record.h). It
 * has a serial number (the generation), the QEMU processes ("instances") that
 * are owner, standby and earlier owners, the voting nodes, and the version of
 * the data on replicated disks (timeline and epoch).
 */
#include "state/stateformat.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/pair.h"
#include "core/text.h"
#include "state/statefile.h"

/* A file of any other version is refused. Adding a line that older kemarids can
 * safely ignore does not need a new version. */
#define FORMAT_VERSION 2

/*
 * The disk mode is stored as a prefix of the record's mode. A kemarid that
 * lacks the feature then refuses the record, whereas it would ignore an extra
 * line. These texts are part of the format.
 */
#define REPLICATED_PREFIX "own disks, "
#define RESERVED_PREFIX "reserved disks, "

/* The stored names of the record's modes are part of the format, too. */
static const char *const mode_names[KMR_MODE_COUNT] = {
    [KMR_MODE_NONE] = "none",
    [KMR_MODE_DOWN] = "down",
    [KMR_MODE_DEGRADED] = "solo",
    [KMR_MODE_PAIRED] = "paired",
};

void kmr_stateformat_add(char text[KMR_STATEFILE_MAX], const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;

    va_start(args, format);
    vsnprintf(text + used, KMR_STATEFILE_MAX - used, format, args);
    va_end(args);
}

/*
 * Appends an instance, if there is one. `until` is the generation that
 * superseded an earlier owner, and `frozen` means that it has handed over.
 */
static void add_instance(char *text, const char *prefix, const char *name,
                         const struct kmr_inst *inst)
{
    if (inst->id[0]) {
        kmr_stateformat_add(text,
                            "%s%s=%s %016" PRIx64 " %s %" PRIu64 " %d %d\n",
                            prefix, name, inst->node, inst->boot, inst->id,
                            inst->until, inst->dead, inst->frozen);
    }
}

/*
 * Appends an ownership record. The keys' `prefix` is "" for the committed
 * record, and "value." for the proposal that this node has accepted.
 */
static void add_record(char *text, const char *prefix,
                       const struct kmr_record *record)
{
    char name[16];

    kmr_stateformat_add(text, "%sgeneration=%" PRIu64 "\n%smode=%s%s\n", prefix,
                        record->generation, prefix,
                        record->replicated ? REPLICATED_PREFIX
                        : record->reserved ? RESERVED_PREFIX
                                           : "",
                        mode_names[record->mode]);
    if (record->lineage != 0) {
        kmr_stateformat_add(text, "%slineage=%" PRIu64 "\n", prefix,
                            record->lineage);
    }
    if (record->data.vm != 0) {
        kmr_stateformat_add(text,
                            "%sdata=%" PRIx64 " %" PRIx64 " %" PRIu64
                            " %" PRIu64 " %d\n",
                            prefix, record->data.vm, record->data.timeline,
                            record->data.epoch, record->data.min_epoch,
                            record->data.in_sync);
    }
    add_instance(text, prefix, "owner", &record->owner);
    add_instance(text, prefix, "standby", &record->standby);
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        snprintf(name, sizeof(name), "earlier%u", i);
        add_instance(text, prefix, name, &record->earlier[i]);
    }
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        kmr_stateformat_add(text, "%svoter%u=%s %s\n", prefix, i,
                            record->voters[i].node, record->voters[i].id);
    }
}

static void add_ballot(char *text, const char *name,
                       const struct kmr_ballot *ballot)
{
    if (ballot->round != 0) {
        kmr_stateformat_add(text, "%s=%" PRIu32 " %s\n", name, ballot->round,
                            ballot->id);
    }
}

/*
 * `id` identifies this file as a voter, and `writes` counts its updates. `lost`
 * means that an earlier file was unusable.
 */
void kmr_stateformat_begin(char text[KMR_STATEFILE_MAX], const char *vm,
                           const struct kmr_consensus *consensus)
{
    kmr_stateformat_add(text,
                        "version=%d\nvm=%s\nid=%s\nwrites=%" PRIu64
                        "\nlost=%d\n",
                        FORMAT_VERSION, vm, consensus->id, consensus->writes,
                        consensus->lost);
    add_record(text, "", &consensus->record);
    add_ballot(text, "promised", &consensus->promised);
    add_ballot(text, "accepted", &consensus->accepted);
    if (consensus->accepted.round != 0) {
        add_record(text, "value.", &consensus->value);
    }
}

void kmr_stateformat_end(char text[KMR_STATEFILE_MAX])
{
    kmr_stateformat_add(text, "sum=%016" PRIx64 "\n",
                        kmr_fnv1a(KMR_FNV1A_INIT, text, strlen(text)));
}

/* The readers below return false for a malformed line, and true if an optional
 * line is missing. */

static bool get_value(const char *text, const char *prefix, const char *name,
                      char *ret_value, size_t size)
{
    char key[48];

    snprintf(key, sizeof(key), "%s%s", prefix, name);
    return kmr_statefile_get(text, key, ret_value, size);
}

static bool read_instance(const char *text, const char *prefix,
                          const char *name, struct kmr_inst *inst)
{
    char value[256];
    int dead, frozen;

    if (!get_value(text, prefix, name, value, sizeof(value))) {
        return true;
    }
    if (sscanf(value, "%63s %" SCNx64 " %36s %" SCNu64 " %d %d", inst->node,
               &inst->boot, inst->id, &inst->until, &dead, &frozen) != 6 ||
        !kmr_text_is_name(inst->node) || !kmr_text_is_uuid(inst->id)) {
        return false;
    }
    inst->dead = dead != 0;
    inst->frozen = frozen != 0;
    return true;
}

static bool read_data(const char *text, const char *prefix,
                      struct kmr_data_version *data)
{
    char value[128];
    int in_sync;

    if (!get_value(text, prefix, "data", value, sizeof(value))) {
        return true;
    }
    if (sscanf(value, "%" SCNx64 " %" SCNx64 " %" SCNu64 " %" SCNu64 " %d",
               &data->vm, &data->timeline, &data->epoch, &data->min_epoch,
               &in_sync) != 5) {
        return false;
    }
    data->in_sync = in_sync != 0;
    return data->vm != 0;
}

static bool read_voter(const char *text, const char *prefix, unsigned i,
                       struct kmr_voter *voter)
{
    char name[16], value[256];

    snprintf(name, sizeof(name), "voter%u", i);
    if (!get_value(text, prefix, name, value, sizeof(value))) {
        return true;
    }
    return sscanf(value, "%63s %36s", voter->node, voter->id) == 2 &&
           kmr_text_is_name(voter->node) && kmr_text_is_uuid(voter->id);
}

bool kmr_stateformat_number(const char *text, const char *prefix,
                            const char *name, uint64_t *ret_number)
{
    char value[64];
    char *end;

    if (!get_value(text, prefix, name, value, sizeof(value)) || !value[0]) {
        return false;
    }
    errno = 0;
    *ret_number = strtoull(value, &end, 10);
    return errno == 0 && *end == '\0';
}

static bool read_record(const char *text, const char *prefix,
                        struct kmr_record *record)
{
    char value[64], name[16];
    bool valid = kmr_stateformat_number(text, prefix, "generation",
                                        &record->generation) &&
                 get_value(text, prefix, "mode", value, sizeof(value));
    bool mode = false;
    const char *mode_text = value;

    if (valid && kmr_text_has_prefix(value, REPLICATED_PREFIX)) {
        record->replicated = true;
        mode_text += strlen(REPLICATED_PREFIX);
    } else if (valid && kmr_text_has_prefix(value, RESERVED_PREFIX)) {
        record->reserved = true;
        mode_text += strlen(RESERVED_PREFIX);
    }
    for (int i = 0; valid && i < KMR_MODE_COUNT; i++) {
        if (strcmp(mode_text, mode_names[i]) == 0) {
            record->mode = (enum kmr_mode)i;
            mode = true;
        }
    }
    kmr_stateformat_number(text, prefix, "lineage", &record->lineage);
    valid = valid && mode && read_data(text, prefix, &record->data) &&
            read_instance(text, prefix, "owner", &record->owner) &&
            read_instance(text, prefix, "standby", &record->standby);
    for (unsigned i = 0; valid && i < KMR_EARLIER_MAX; i++) {
        snprintf(name, sizeof(name), "earlier%u", i);
        valid = read_instance(text, prefix, name, &record->earlier[i]);
    }
    for (unsigned i = 0; valid && i < KMR_VOTERS_MAX; i++) {
        valid = read_voter(text, prefix, i, &record->voters[i]);
    }
    /* Only the initial record, generation 0, has the mode "none". */
    return valid &&
           (record->generation == 0) == (record->mode == KMR_MODE_NONE);
}

static bool read_ballot(const char *text, const char *name,
                        struct kmr_ballot *ballot)
{
    char value[64];

    if (!get_value(text, "", name, value, sizeof(value))) {
        return true;
    }
    return sscanf(value, "%" SCNu32 " %36s", &ballot->round, ballot->id) == 2 &&
           kmr_text_is_uuid(ballot->id);
}

const char *kmr_stateformat_read(const char *text,
                                 struct kmr_consensus *consensus,
                                 const char *vm)
{
    const char *end = strstr(text, "\nsum=");
    char value[KMR_VM_MAX];
    uint64_t number;

    /* The checksum covers all lines before its own. */
    if (!end || strtoull(end + 5, NULL, 16) !=
                    kmr_fnv1a(KMR_FNV1A_INIT, text, (size_t)(end + 1 - text))) {
        return "the file is damaged (wrong checksum)";
    }
    if (!kmr_stateformat_number(text, "", "version", &number) ||
        number != FORMAT_VERSION) {
        return "the file has a format version that this release of Kemari "
               "cannot read";
    }
    if (!get_value(text, "", "vm", value, sizeof(value)) ||
        strcmp(value, vm) != 0) {
        return "the file belongs to another VM";
    }
    /*
     * The record, the write counter, the `lost` flag and the voter ID are
     * required, but the ID may be empty. The two ballots are optional. An
     * accepted ballot must come with the record that it proposed.
     */
    if (!read_record(text, "", &consensus->record) ||
        !kmr_stateformat_number(text, "", "writes", &consensus->writes) ||
        !kmr_stateformat_number(text, "", "lost", &number) ||
        !get_value(text, "", "id", consensus->id, sizeof(consensus->id)) ||
        (consensus->id[0] && !kmr_text_is_uuid(consensus->id)) ||
        !read_ballot(text, "promised", &consensus->promised) ||
        !read_ballot(text, "accepted", &consensus->accepted) ||
        (consensus->accepted.round != 0 &&
         !read_record(text, "value.", &consensus->value))) {
        return "the file has a missing or malformed entry";
    }
    consensus->lost = number != 0;
    return NULL;
}
