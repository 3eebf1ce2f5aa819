/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs kemari-reserve(8) on the disks of a domain. */
#include "kemarictl/disk/reservation.h"

#include <errno.h>
#include <stdlib.h>

#include "hypervisor/domxml_disks.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/program.h"

#define RESERVE_TIMEOUT_MS 120000u
#define MULTIPATHD_TIMEOUT_MS 3000u
#define WHY_MAX 256

kmr_err kmr_ctl_reservation_disks(const char *xml, GStrv *ret_disks)
{
    g_autofree char *list = NULL;
    char why[WHY_MAX];
    int err = kmr_domxml_reservable(xml, &list, why, sizeof(why));

    if (err) {
        return kmr_ctl_fail(err, "%s", why);
    }
    *ret_disks = g_strsplit(g_strchomp(list), "\n", -1);
    return 0;
}

kmr_err kmr_ctl_reservation_check_multipath(const char *disk)
{
    g_autofree char *device = realpath(disk, NULL), *key = NULL;
    const char *name = device ? strrchr(device, '/') + 1 : "";

    if (!g_str_has_prefix(name, "dm-")) {
        return 0;
    }
    int err = QUIETLY(
        kmr_ctl_program_run(KMR_ARGV("multipathd", "getprkey", "map", name),
                            NULL, MULTIPATHD_TIMEOUT_MS, &key));

    if (err == -ETIMEDOUT) {
        return kmr_ctl_fail(err,
                            "multipathd does not answer, and may have a key "
                            "for %s; see: systemctl status multipathd",
                            disk);
    }
    /* After any other error, no multipathd runs, or it has no such map. */
    if (err == 0 && g_str_has_prefix(key, "0x")) {
        return kmr_ctl_fail(-EBUSY,
                            "multipathd could undo the fencing of %s; %s", disk,
                            KMR_CTL_RESERVATION_KEY_ADVICE);
    }
    return 0;
}

kmr_err kmr_ctl_reservation_run(const char *action, const char *xml)
{
    g_auto(GStrv) disks = NULL;

    TRY(kmr_ctl_reservation_disks(xml, &disks));
    for (char **disk = disks; *disk; disk++) {
        if (strcmp(action, "show") == 0) {
            TRY(kmr_ctl_reservation_check_multipath(*disk));
        }
        if (kmr_ctl_program_run(KMR_ARGV("kemari-reserve", action, *disk), NULL,
                                RESERVE_TIMEOUT_MS, NULL) != 0) {
            return -EIO;
        }
    }
    return 0;
}
