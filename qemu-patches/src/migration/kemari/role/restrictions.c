/*
 * Kemari: the commands that would break a pair
 *
 * Other parts of QEMU ask these functions of include/migration/misc.h, and then
 * reject such a command.
 *
 * SPDX-License-Identifier: GPL-2.0-or-later
 */

#include "qemu/osdep.h"
#include "migration/kemari.h"
#include "migration/misc.h"
#include "qapi/error.h"
#include "system/runstate.h"
#include "migration/kemari/base/state.h"
#include "migration/kemari/disk/blockers.h"

/*
 * Returns true if a change of this machine would make it differ from its peer.
 */
static bool must_match_peer(void)
{
    return kemari_postcopy_enabled() ||
           (kemari_state->state != KEMARI_STATE_NONE &&
            (kemari_state->role != KEMARI_ROLE_PRIMARY ||
             kemari_state->state != KEMARI_STATE_PREPARING));
}

bool migration_check_not_standby(const char *what, Error **errp)
{
    if (kemari_state->role == KEMARI_ROLE_STANDBY) {
        error_setg(errp, "%s is not possible: this is the standby of a VM that "
                   "is protected (x-kemari)", what);
        return false;
    }
    if (kemari_postcopy_source_is_frozen()) {
        error_setg(errp, "%s is not possible: the guest has migrated", what);
        return false;
    }
    return true;
}

bool migration_check_unprotected(Error **errp)
{
    if (must_match_peer()) {
        error_setg(errp, "the VM is protected (x-kemari)"
                   KEMARI_SNAPSHOT_ADVICE);
        return false;
    }
    return true;
}

bool migration_is_stopped_primary(void)
{
    return kemari_state->role == KEMARI_ROLE_PRIMARY &&
           kemari_state->state == KEMARI_STATE_PROTECTED &&
           !runstate_is_running();
}
