/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs kemari-reserve(8) on the disks of a domain. */
#include "kemarictl/disk/reservation.h"

#include <errno.h>

#include "hypervisor/domxml_disks.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"

#define RESERVE_TIMEOUT_MS 120000u
#define WHY_MAX 256

int kmr_ctl_reservation_run(const char *action, const char *xml,
                            char **ret_error)
{
    g_autofree char *list = NULL;
    g_auto(GStrv) disks = NULL;
    char why[WHY_MAX];
    int err = kmr_domxml_reservable(xml, &list, why, sizeof(why));

    if (err) {
        return kmr_ctl_error_set(ret_error, err, "%s", why);
    }
    disks = g_strsplit(g_strchomp(list), "\n", -1);
    for (char **disk = disks; !err && *disk; disk++) {
        err = kmr_ctl_program_run(KMR_ARGV("kemari-reserve", action, *disk),
                                  NULL, RESERVE_TIMEOUT_MS, NULL, ret_error);
    }
    return err ? -EIO : 0;
}
