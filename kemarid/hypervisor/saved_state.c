/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Names, retires and deletes the file with a guest's saved memory. */
#include "hypervisor/saved_state.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include <glib.h>

#define SLOW_DISK_MIB_S 50u
#define LOAD_MAX_S 3000u

uint32_t kmr_saved_state_load_ms(uint32_t memory_mib)
{
    return MIN(memory_mib / SLOW_DISK_MIB_S, LOAD_MAX_S) * 1000;
}

char *kmr_saved_state_path(const char *vm)
{
    return g_strdup_printf(KMR_SAVED_STATE_DIR "/%s.save", vm);
}

char *kmr_saved_state_retired_path(const char *vm)
{
    return g_strdup_printf(KMR_SAVED_STATE_DIR "/.%s.retired", vm);
}

bool kmr_saved_state_exists(const char *vm)
{
    g_autofree char *path = kmr_saved_state_path(vm);

    return access(path, F_OK) == 0 || errno != ENOENT;
}

int kmr_saved_state_retire(const char *vm)
{
    g_autofree char *path = kmr_saved_state_path(vm);
    g_autofree char *retired = kmr_saved_state_retired_path(vm);
    int dir = open(KMR_SAVED_STATE_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int err = 0;

    if (dir < 0) {
        return -errno;
    }
    /* A process that died after the rename may not have synced it. */
    if ((rename(path, retired) != 0 && errno != ENOENT) || fsync(dir) != 0) {
        err = -errno;
    }
    close(dir);
    return err;
}

int kmr_saved_state_delete(const char *vm)
{
    g_autofree char *retired = kmr_saved_state_retired_path(vm);
    int err = kmr_saved_state_retire(vm);

    return err || unlink(retired) == 0 || errno == ENOENT ? err : -errno;
}
