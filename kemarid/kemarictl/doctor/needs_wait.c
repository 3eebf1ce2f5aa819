/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds the advice for a wait of kemarid, unless an earlier row has one. */
#include "kemarictl/doctor/needs_wait.h"

#include "kemarictl/doctor/needs_guest.h"
#include "kemarictl/doctor/precondition_table.h"
#include "kemarictl/vm/pair_status.h"

static unsigned plight_of(const struct kmr_ctl_facts *facts,
                          const struct kmr_info_pair *pair)
{
    if (kmr_ctl_needs_guest_is_down(facts, pair)) {
        return KMR_CTL_PLIGHT_DOWN;
    }
    return kmr_ctl_pair_status_is(pair, "holding") ? KMR_CTL_PLIGHT_HELD
                                                   : KMR_CTL_PLIGHT_NO_STANDBY;
}

/* Returns true if an earlier row, which has all `flags`, explains the wait. */
static bool has_cause(const struct kmr_ctl_facts *facts,
                      const struct kmr_info_pair *pair, unsigned flags)
{
    for (size_t i = 0; facts->unmet && facts->unmet[i]; i++) {
        const struct kmr_info_unmet *unmet = facts->unmet[i];
        const struct kmr_ctl_precondition *row = facts->rows[i];

        if ((!*unmet->vm || g_str_equal(unmet->vm, pair->name)) &&
            (row->explains & plight_of(facts, pair)) &&
            (row->flags & flags) == flags) {
            return true;
        }
    }
    return false;
}

static void report(struct kmr_ctl_facts *facts,
                   const struct kmr_info_pair *pair, enum kmr_wait_kind kind)
{
    /* Each cause that is about a node already says how to bring it back. */
    unsigned flags =
        kind == KMR_WAIT_NODE ? 0 : KMR_CTL_PRECONDITION_REPLACES_ADVICE;

    if (kmr_ctl_needs_guest_waits_for(pair, kind) &&
        !kmr_ctl_pair_status_is_deleted(pair) &&
        !has_cause(facts, pair, flags)) {
        KMR_CTL_UNMET(facts, .value = pair->reason, .at = pair->wait_node);
    }
}

void kmr_ctl_needs_wait_node(struct kmr_ctl_facts *facts,
                             const struct kmr_info_pair *pair)
{
    report(facts, pair, KMR_WAIT_NODE);
}

void kmr_ctl_needs_wait_votes(struct kmr_ctl_facts *facts,
                              const struct kmr_info_pair *pair)
{
    report(facts, pair, KMR_WAIT_VOTES);
}

void kmr_ctl_needs_wait_choice(struct kmr_ctl_facts *facts,
                               const struct kmr_info_pair *pair)
{
    report(facts, pair, KMR_WAIT_CHOICE);
}

void kmr_ctl_needs_wait_data(struct kmr_ctl_facts *facts,
                             const struct kmr_info_pair *pair)
{
    report(facts, pair, KMR_WAIT_DATA);
}

void kmr_ctl_needs_wait_disk_mode(struct kmr_ctl_facts *facts,
                                  const struct kmr_info_pair *pair)
{
    report(facts, pair, KMR_WAIT_DISK_MODE);
}

void kmr_ctl_needs_wait_last_standby(struct kmr_ctl_facts *facts,
                                     const struct kmr_info_pair *pair)
{
    report(facts, pair, KMR_WAIT_LAST_STANDBY);
}
