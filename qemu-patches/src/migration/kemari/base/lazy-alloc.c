/*
 * Kemari: large buffers that use memory only where they are touched
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qapi/error.h"
#include "system/system.h"
#include "lazy-alloc.h"

void *kemari_alloc_lazy(size_t size, Error **errp)
{
    /* After mlockall(), Linux fills each new mapping that is accessible. */
    bool locked = should_mlock(mlock_state);
    void *p = mmap(NULL, size, locked ? PROT_NONE : PROT_READ | PROT_WRITE,
                   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    if (p != MAP_FAILED &&
        (!locked || (mlock2(p, size, MLOCK_ONFAULT) == 0 &&
                     mprotect(p, size, PROT_READ | PROT_WRITE) == 0))) {
        return p;
    }
    error_setg_errno(errp, errno, "cannot map %zu KiB of memory", size / 1024);
    if (p != MAP_FAILED) {
        munmap(p, size);
    }
    return NULL;
}

void kemari_free_lazy(void *p, size_t size)
{
    if (p) {
        munmap(p, size);
    }
}
