/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Turns EDAC's error counters in sysfs into hardware records. */
#include "mce-monitor/source_edac.h"
#include "common/clock.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/file.h"
#include "common/loop.h"

struct dimm {
    unsigned mc;   /* index of the memory controller */
    char name[32]; /* "dimm3" */
    char label[KMR_HW_TEXT_MAX];
    uint64_t counts[2]; /* corrected and uncorrected errors */
};

struct kmr_edac {
    void (*cb)(const struct kmr_hw_record *record, void *user);
    void *user;
    char root[256];
    struct dimm dimms[KMR_EDAC_DIMMS_MAX];
    unsigned count;
    struct kmr_timer timer;
};

/*
 * Emits a record like that of ras:mc_event, whose count has 16 bits. `type` is
 * 0 for corrected and 1 for uncorrected errors. The top layer is the N of
 * "dimmN".
 */
static void emit_record(struct kmr_edac *edac, const struct dimm *dimm,
                        unsigned type, uint64_t errors)
{
    struct kmr_hw_record record;

    memset(&record, 0, sizeof(record));
    record.event = KMR_HW_MC;
    record.time_us = kmr_now_us();
    /* Each *_AT is an index into `number`; `have` marks the valid ones. */
    record.have = 1u << KMR_HW_ERROR_TYPE_AT | 1u << KMR_HW_ERROR_COUNT_AT |
                  1u << KMR_HW_MC_INDEX_AT | 1u << KMR_HW_TOP_LAYER_AT;
    record.number[KMR_HW_ERROR_TYPE_AT] = type;
    record.number[KMR_HW_ERROR_COUNT_AT] = errors < 65535 ? errors : 65535;
    record.number[KMR_HW_MC_INDEX_AT] = dimm->mc;
    record.number[KMR_HW_TOP_LAYER_AT] =
        strtoull(dimm->name + strcspn(dimm->name, "0123456789"), NULL, 10);
    memcpy(record.text, dimm->label, sizeof(record.text));
    edac->cb(&record, edac->user);
}

static void poll_dimm(struct kmr_edac *edac, unsigned mc, const char *dir,
                      const char *name)
{
    static const char *const files[] = { "dimm_ce_count", "dimm_ue_count" };
    struct dimm *dimm = NULL;
    bool is_new = false;
    char line[128];

    for (unsigned i = 0; i < edac->count; i++) {
        if (edac->dimms[i].mc == mc && strcmp(edac->dimms[i].name, name) == 0) {
            dimm = &edac->dimms[i];
        }
    }
    if (!dimm) {
        if (edac->count == KMR_EDAC_DIMMS_MAX) {
            return;
        }
        dimm = &edac->dimms[edac->count++];
        memset(dimm, 0, sizeof(*dimm));
        dimm->mc = mc;
        snprintf(dimm->name, sizeof(dimm->name), "%.31s", name);
        is_new = true;
    }
    if (kmr_file_line(line, sizeof(line), "%s/dimm_label", dir)) {
        snprintf(dimm->label, sizeof(dimm->label), "%.63s", line);
        for (char *at = dimm->label; *at; at++) {
            *at = isgraph((unsigned char)*at) ? *at : '_';
        }
    }
    for (unsigned type = 0; type < 2; type++) {
        uint64_t count, before = dimm->counts[type];

        if (!kmr_file_line(line, sizeof(line), "%s/%s", dir, files[type])) {
            continue;
        }
        count = strtoull(line, NULL, 10);
        dimm->counts[type] = count;
        /*
         * Errors from before the first poll are ignored. A counter that has
         * decreased was reset, so all of its errors are new.
         */
        if (!is_new && count != before && count > 0) {
            emit_record(edac, dimm, type,
                        count > before ? count - before : count);
        }
    }
}

static void poll_controller(struct kmr_edac *edac, const char *mc)
{
    g_auto(GStrv) names = kmr_file_list("%s/%s", edac->root, mc);

    for (char **name = names; *name; name++) {
        g_autofree char *path = g_build_filename(edac->root, mc, *name, NULL);

        if (g_str_has_prefix(*name, "dimm") ||
            g_str_has_prefix(*name, "rank")) {
            poll_dimm(edac, (unsigned)atoi(mc + 2), path, *name);
        }
    }
}

unsigned kmr_edac_poll(struct kmr_edac *edac)
{
    g_auto(GStrv) names = kmr_file_list("%s", edac->root);

    for (char **name = names; *name; name++) {
        if (g_str_has_prefix(*name, "mc") && g_ascii_isdigit((*name)[2])) {
            poll_controller(edac, *name);
        }
    }
    return edac->count;
}

static void on_timer(void *data)
{
    struct kmr_edac *edac = data;

    kmr_edac_poll(edac);
    kmr_timer_start(&edac->timer, KMR_EDAC_POLL_MS, on_timer, edac);
}

int kmr_edac_start(const char *root,
                   void (*cb)(const struct kmr_hw_record *record, void *user),
                   void *user, struct kmr_edac **ret_edac)
{
    struct kmr_edac *edac = g_new0(struct kmr_edac, 1);

    edac->cb = cb;
    edac->user = user;
    snprintf(edac->root, sizeof(edac->root), "%s", root);
    if (kmr_edac_poll(edac) == 0) {
        g_free(edac);
        return -ENOENT;
    }
    on_timer(edac);
    *ret_edac = edac;
    return 0;
}

void kmr_edac_stop(struct kmr_edac *edac)
{
    if (edac) {
        kmr_timer_stop(&edac->timer);
        g_free(edac);
    }
}
