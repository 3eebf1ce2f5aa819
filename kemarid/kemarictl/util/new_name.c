/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks the name of a new VM. See new_name.h. */
#include "kemarictl/util/new_name.h"

#include <errno.h>

#include "common/vm_id.h"

/*
 * XML cannot carry most of these, its parsers turn CR into LF, and a terminal
 * would act on the others.
 */
static bool is_control(gunichar c)
{
    return g_unichar_iscntrl(c) || c == 0xfffe || c == 0xffff;
}

kmr_err kmr_ctl_new_name_check(const char *name)
{
    g_autofree char *shown = g_strescape(name, NULL);

    if (!kmr_vm_id_is_domain_name(name)) {
        return kmr_ctl_fail(-EINVAL, "libvirt does not allow the name %s",
                            shown);
    }
    for (const char *at = name; *at; at = g_utf8_next_char(at)) {
        gunichar c = g_utf8_get_char(at);

        if (is_control(c)) {
            return kmr_ctl_fail(-EINVAL,
                                "the name %s has the control character U+%04X; "
                                "give the domain a name without it",
                                shown, c);
        }
    }
    return 0;
}
