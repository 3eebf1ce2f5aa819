/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_THROWAWAY_H
#define KMR_COMMON_THROWAWAY_H

#include <fnmatch.h>
#include <stdbool.h>

/* Returns true for the random name that kemari-qualify gives to its VM. */
static inline bool kmr_throwaway_is(const char *vm)
{
    return fnmatch("kemari-qualify-[0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]",
                   vm, 0) == 0;
}

#endif
