/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps the list of what ends with an operation. See cleanup.h. */
#include "kemarictl/util/cleanup.h"

#include <glib.h>

struct entry {
    void (*end)(void *data);
    void *data;
};

static GSList *entries;

void kmr_ctl_cleanup_add(void (*end)(void *data), void *data)
{
    struct entry entry = { end, data };

    entries = g_slist_prepend(entries, g_memdup2(&entry, sizeof(entry)));
}

static void run_entry(void *data)
{
    struct entry *entry = data;

    entry->end(entry->data);
    g_free(entry);
}

void kmr_ctl_cleanup_run(void)
{
    g_clear_slist(&entries, run_entry);
}
