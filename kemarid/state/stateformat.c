/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Writes and parses the text of a VM's state file. */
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

/* Of the format; a file of any other is refused. A line that older kemarids may
 * skip is no new version. */
#define FORMAT 2

/* Before the mode. An older kemarid must refuse such a record, not skip it. */
#define OWN_DISKS "own disks, "
#define RESERVED "reserved disks, "

void kmr_stateformat_add(char *text, const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;

    va_start(args, format);
    vsnprintf(text + used, KMR_STATEFILE_MAX - used, format, args);
    va_end(args);
}

static void add_inst(char *text, const char *prefix, const char *what,
                     const struct kmr_inst *inst)
{
    if (inst->id[0]) {
        kmr_stateformat_add(text,
                            "%s%s=%s %016" PRIx64 " %s %" PRIu64 " %d %d\n",
                            prefix, what, inst->node, inst->boot, inst->id,
                            inst->until, inst->dead, inst->frozen);
    }
}

static void add_record(char *text, const char *prefix,
                       const struct kmr_record *record)
{
    char what[16];

    kmr_stateformat_add(text, "%sgeneration=%" PRIu64 "\n%smode=%s%s\n", prefix,
                        record->generation, prefix,
                        record->replicated ? OWN_DISKS
                        : record->reserved ? RESERVED
                                           : "",
                        kmr_mode_text(record->mode));
    if (record->data.vm != 0) {
        kmr_stateformat_add(text,
                            "%sdata=%" PRIx64 " %" PRIx64 " %" PRIu64
                            " %" PRIu64 " %d\n",
                            prefix, record->data.vm, record->data.timeline,
                            record->data.epoch, record->data.min_epoch,
                            record->data.in_sync);
    }
    add_inst(text, prefix, "owner", &record->owner);
    add_inst(text, prefix, "standby", &record->standby);
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        snprintf(what, sizeof(what), "earlier%u", i);
        add_inst(text, prefix, what, &record->earlier[i]);
    }
    for (unsigned i = 0; i < kmr_record_voters(record); i++) {
        kmr_stateformat_add(text, "%svoter%u=%s %s\n", prefix, i,
                            record->voters[i].node, record->voters[i].id);
    }
}

static void add_ballot(char *text, const char *what,
                       const struct kmr_ballot *ballot)
{
    if (ballot->round != 0) {
        kmr_stateformat_add(text, "%s=%" PRIu32 " %s\n", what, ballot->round,
                            ballot->id);
    }
}

void kmr_stateformat_begin(char *text, const char *vm,
                           const struct kmr_consensus *agreed)
{
    kmr_stateformat_add(text,
                        "version=%d\nvm=%s\nid=%s\nwrites=%" PRIu64
                        "\nlost=%d\n",
                        FORMAT, vm, agreed->id, agreed->writes, agreed->lost);
    add_record(text, "", &agreed->record);
    add_ballot(text, "promised", &agreed->promised);
    add_ballot(text, "accepted", &agreed->accepted);
    if (agreed->accepted.round != 0) {
        add_record(text, "value.", &agreed->value);
    }
}

void kmr_stateformat_end(char *text)
{
    kmr_stateformat_add(text, "sum=%016" PRIx64 "\n",
                        kmr_fnv1a(KMR_FNV1A_INIT, text, strlen(text)));
}

/* Each reader is false for a line that can't be right. */

static bool get(const char *text, const char *prefix, const char *what,
                char *ret_value, size_t size)
{
    char key[48];

    snprintf(key, sizeof(key), "%s%s", prefix, what);
    return kmr_statefile_get(text, key, ret_value, size);
}

static bool read_inst(const char *text, const char *prefix, const char *what,
                      struct kmr_inst *inst)
{
    char value[256];
    int dead, frozen;

    if (!get(text, prefix, what, value, sizeof(value))) {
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

    if (!get(text, prefix, "data", value, sizeof(value))) {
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
    char what[16], value[256];

    snprintf(what, sizeof(what), "voter%u", i);
    if (!get(text, prefix, what, value, sizeof(value))) {
        return true;
    }
    return sscanf(value, "%63s %36s", voter->node, voter->id) == 2 &&
           kmr_text_is_name(voter->node) && kmr_text_is_uuid(voter->id);
}

bool kmr_stateformat_number(const char *text, const char *prefix,
                            const char *what, uint64_t *ret_number)
{
    char value[64];
    char *end;

    if (!get(text, prefix, what, value, sizeof(value)) || !value[0]) {
        return false;
    }
    errno = 0;
    *ret_number = strtoull(value, &end, 10);
    return errno == 0 && *end == '\0';
}

static bool read_record(const char *text, const char *prefix,
                        struct kmr_record *record)
{
    char value[64], what[16];
    bool good = kmr_stateformat_number(text, prefix, "generation",
                                       &record->generation) &&
                get(text, prefix, "mode", value, sizeof(value));
    bool mode = false;
    const char *name = value;

    if (good && kmr_text_has_prefix(value, OWN_DISKS)) {
        record->replicated = true;
        name += strlen(OWN_DISKS);
    } else if (good && kmr_text_has_prefix(value, RESERVED)) {
        record->reserved = true;
        name += strlen(RESERVED);
    }
    for (int i = 0; good && i < KMR_MODE_COUNT; i++) {
        if (strcmp(name, kmr_mode_text((enum kmr_mode)i)) == 0) {
            record->mode = (enum kmr_mode)i;
            mode = true;
        }
    }
    good = good && mode && read_data(text, prefix, &record->data) &&
           read_inst(text, prefix, "owner", &record->owner) &&
           read_inst(text, prefix, "standby", &record->standby);
    for (unsigned i = 0; good && i < KMR_EARLIER_MAX; i++) {
        snprintf(what, sizeof(what), "earlier%u", i);
        good = read_inst(text, prefix, what, &record->earlier[i]);
    }
    for (unsigned i = 0; good && i < KMR_VOTERS_MAX; i++) {
        good = read_voter(text, prefix, i, &record->voters[i]);
    }
    return good && (record->generation == 0) == (record->mode == KMR_MODE_NONE);
}

static bool read_ballot(const char *text, const char *what,
                        struct kmr_ballot *ballot)
{
    char value[64];

    if (!get(text, "", what, value, sizeof(value))) {
        return true;
    }
    return sscanf(value, "%" SCNu32 " %36s", &ballot->round, ballot->id) == 2 &&
           kmr_text_is_uuid(ballot->id);
}

const char *kmr_stateformat_read(const char *text, struct kmr_consensus *agreed,
                                 const char *vm)
{
    const char *end = strstr(text, "\nsum=");
    char value[KMR_VM_MAX];
    uint64_t number;

    if (!end || strtoull(end + 5, NULL, 16) !=
                    kmr_fnv1a(KMR_FNV1A_INIT, text, (size_t)(end + 1 - text))) {
        return "it is damaged";
    }
    if (!kmr_stateformat_number(text, "", "version", &number) ||
        number != FORMAT) {
        return "it is of another version";
    }
    if (!get(text, "", "vm", value, sizeof(value)) || strcmp(value, vm) != 0) {
        return "it is another VM's";
    }
    if (!read_record(text, "", &agreed->record) ||
        !kmr_stateformat_number(text, "", "writes", &agreed->writes) ||
        !kmr_stateformat_number(text, "", "lost", &number) ||
        !get(text, "", "id", agreed->id, sizeof(agreed->id)) ||
        (agreed->id[0] && !kmr_text_is_uuid(agreed->id)) ||
        !read_ballot(text, "promised", &agreed->promised) ||
        !read_ballot(text, "accepted", &agreed->accepted) ||
        (agreed->accepted.round != 0 &&
         !read_record(text, "value.", &agreed->value))) {
        return "it makes no sense";
    }
    agreed->lost = number != 0;
    return NULL;
}
