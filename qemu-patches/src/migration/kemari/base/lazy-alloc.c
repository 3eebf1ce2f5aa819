/*
 * Kemari: large buffers that use memory only where they are touched
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "qemu/error-report.h"
#include "lazy-alloc.h"

void *kemari_alloc_lazy(size_t size)
{
    void *p = mmap(NULL, size, PROT_READ | PROT_WRITE,
                   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    if (p == MAP_FAILED) {
        error_report("kemari: cannot map %zu bytes of memory", size);
        abort();
    }
    return p;
}
