/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This file sets oom_score_adj of the local QEMU. While that is raised, the
 * file VM.oom has the process and its original value.
 *
 * Lowering the value again needs no CAP_SYS_RESOURCE, unless the process that
 * has raised it had that capability. kemarid's unit drops it.
 */
#include "daemon/oom_score.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "common/file.h"

/*
 * The kernel adds so many thousandths of the host's memory to the process's.
 * A guest that is larger still than a standby leaves no room for one.
 */
#define STANDBY_SCORE 900
#define SPARE_SCORE KMR_PROC_OOM_FIRST
#define ORIGINAL_SCORE 0

#define FILE_NAME "%s.oom"

/* A standby whose primary is lost has the only copy of the guest. */
static int score_of(enum kmr_phase phase)
{
    switch (phase) {
    case KMR_PHASE_SPARE:
        return SPARE_SCORE;
    case KMR_PHASE_STANDBY_STARTING:
    case KMR_PHASE_STANDBY_PREPARING:
    case KMR_PHASE_STANDBY_READY:
    case KMR_PHASE_STANDBY_SYNCING:
    case KMR_PHASE_SYNCHRONIZED:
        return STANDBY_SCORE;
    default:
        return ORIGINAL_SCORE;
    }
}

/* Returns the beginning of the file for the current QEMU, to g_free(). */
static char *process_text(const struct kmr_vm *vm)
{
    return g_strdup_printf("%d %" PRIu64 " ", (int)vm->proc.pid,
                           vm->proc.start);
}

/* Returns false unless the score of the current QEMU was raised. */
static bool load_original(const struct kmr_vm *vm, int *ret_score)
{
    g_autofree char *process = process_text(vm);
    char line[64];

    if (!kmr_file_line(line, sizeof(line), KMR_RUN_DIR "/" FILE_NAME,
                       vm->pair.vm) ||
        !g_str_has_prefix(line, process)) {
        return false;
    }
    *ret_score = (int)strtol(line + strlen(process), NULL, 10);
    return true;
}

static int save_original(const struct kmr_vm *vm)
{
    g_autofree char *name = g_strdup_printf(FILE_NAME, vm->pair.vm);
    g_autofree char *process = process_text(vm), *line = NULL;
    int score, err = kmr_proc_get_oom_score(&vm->proc, &score);

    if (err) {
        return err;
    }
    line = g_strdup_printf("%s%d\n", process, score);
    return kmr_file_replace(KMR_RUN_DIR, name, line);
}

static void forget_original(const struct kmr_vm *vm)
{
    g_autofree char *path =
        g_strdup_printf(KMR_RUN_DIR "/" FILE_NAME, vm->pair.vm);

    unlink(path);
}

static int apply(const struct kmr_vm *vm, int score)
{
    int original, err = 0;

    if (load_original(vm, &original)) {
        score = score == ORIGINAL_SCORE ? original : score;
    } else if (score == ORIGINAL_SCORE) {
        return 0;
    } else {
        err = save_original(vm);
    }
    return err ? err : kmr_proc_set_oom_score(&vm->proc, score);
}

static void update(struct kmr_vm *vm, int score)
{
    int err;

    if (vm->proc.pid == 0) {
        if (vm->oom_pid != 0) {
            forget_original(vm);
        }
        vm->oom_pid = 0;
        return;
    }
    if (vm->pair.phase == KMR_PHASE_KILLING ||
        (vm->oom_pid == vm->proc.pid && vm->oom_score == score)) {
        return;
    }
    vm->oom_pid = vm->proc.pid;
    vm->oom_score = score;
    err = apply(vm, score);
    if (err && kmr_proc_alive(&vm->proc) == 1) {
        qb_log(LOG_ERR,
               "pair %s: cannot set the OOM score of QEMU (pid %d): %s",
               vm->pair.vm, (int)vm->proc.pid, strerror(-err));
    }
}

void kmr_oom_score_update(struct kmr_vm *vm)
{
    update(vm, score_of(vm->pair.phase));
}

void kmr_oom_score_restore(struct kmr_vm *vm)
{
    update(vm, ORIGINAL_SCORE);
}
