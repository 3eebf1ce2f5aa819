/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The advice on what kemarid waits for, unless an earlier row has one. */
#include "kemarictl/doctor/rows.h"

bool kmr_ctl_rows_waits_for(const struct kmr_info_pair *pair,
                            enum kmr_wait_kind kind)
{
    return g_str_equal(pair->waits_for, kmr_wait_kind_text(kind));
}

/*
 * Reports a held guest that misses at least half of its voters. Of only two,
 * one may decide alone once the other is fenced. A wait for lost votes has the
 * row "votes-lost".
 */
static void check_majority(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_pair *pair = vm->pair;
    size_t voters = kmr_info_count(pair->voters);

    if (kmr_ctl_pair_status_is(pair, "holding") && voters > 2 &&
        !kmr_ctl_rows_waits_for(pair, KMR_WAIT_VOTES) &&
        2 * kmr_info_count(pair->missing_voters) >= voters) {
        KMR_CTL_UNMET(facts,
                      .name = kmr_ctl_facts_join(pair->missing_voters, " or "),
                      .at = pair->primary.present ? pair->primary.node
                                                  : pair->standby.node);
    }
}

/* Returns the plight (condition.h) of a VM for which kemarid waits. */
static unsigned plight_of(const struct kmr_ctl_vm_facts *vm)
{
    if (vm->isolated) {
        return KMR_CTL_PLIGHT_ISOLATED;
    }
    if (vm->down) {
        return KMR_CTL_PLIGHT_DOWN;
    }
    return kmr_ctl_pair_status_is(vm->pair, "holding")
               ? KMR_CTL_PLIGHT_HELD
               : KMR_CTL_PLIGHT_NO_STANDBY;
}

/* Returns true if an earlier row, which has all `flags`, explains the wait. */
static bool has_cause(const struct kmr_ctl_facts *facts,
                      const struct kmr_ctl_vm_facts *vm, unsigned flags)
{
    KMR_INFO_EACH(finding, facts->findings) {
        if (kmr_ctl_condition_concerns(finding, vm->name, true) &&
            (finding->row->explains & plight_of(vm)) &&
            (finding->row->flags & flags) == flags) {
            return true;
        }
    }
    return false;
}

/*
 * Reports a wait of the kind `arg.number`, unless an earlier finding has better
 * advice.
 */
static void check_wait(struct kmr_ctl_facts *facts,
                       const struct kmr_ctl_vm_facts *vm)
{
    enum kmr_wait_kind kind = facts->row->arg.number;
    /*
     * For a node that is away, any cause already says how to bring it back. For
     * other waits, only a cause that replaces kemarid's advice counts.
     */
    unsigned flags = kind == KMR_WAIT_NODE ? 0 : KMR_CTL_ROW_REPLACES_ADVICE;

    if (kmr_ctl_rows_waits_for(vm->pair, kind) && !vm->deleted &&
        !has_cause(facts, vm, flags)) {
        KMR_CTL_UNMET(facts, .value = vm->pair->reason,
                      .at = vm->pair->wait_node);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_waits[] = {
    /*
     * Most voters are missing, maybe
     * [for good](recovery.md#a-majority-of-the-nodes-is-lost-for-good).
     */
    {
        .id = "votes-missing",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_HELD | KMR_CTL_PLIGHT_ISOLATED,
        .check_vm = check_majority,
        .cause = "no vote from {name}",
        .action = "bring such a node back, with a writable " KMR_LOCALSTATEDIR
                  "/lib/kemari; if they are off for good, run on {at}: "
                  "{command}",
        .advice = KMR_CTL_ADVICE_FORCE_QUORUM,
    },
    /* kemarid needs a node that is away. */
    {
        .id = "node-awaited",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_WAITS,
        .check_vm = check_wait,
        .arg.number = KMR_WAIT_NODE,
        .cause = "{value}",
        .action = "switch {at} on, or run there: {command}",
        .command = "pcs cluster start; systemctl restart kemarid",
    },
    /* Most voters have lost their state files. */
    {
        .id = "votes-lost",
        .topic = "quorum",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_WAITS,
        .check_vm = check_wait,
        .arg.number = KMR_WAIT_VOTES,
        .cause = "{value}",
        .advice = KMR_CTL_ADVICE_FORCE_QUORUM,
    },
    /* You have to [choose the data](recovery.md#forcing-a-boot). */
    {
        .id = "boot-undecided",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_WAITS,
        .check_vm = check_wait,
        .arg.number = KMR_WAIT_CHOICE,
        .cause = "{value}",
        .action = "if the VM runs nowhere, run on the node with the right "
                  "data: {command}",
        .advice = KMR_CTL_ADVICE_FORCE_BOOT,
    },
    /* Each current replica is offline. */
    {
        .id = "data-offline",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_wait,
        .arg.number = KMR_WAIT_DATA,
        .cause = "{value}",
        .action = "bring such a node back; if that data is permanently lost, "
                  "run: {command}",
        .advice = KMR_CTL_ADVICE_FORCE_BOOT,
    },
    /* The resource has lost `disks=replicated`. */
    {
        .id = "disk-mode-changed",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_wait,
        .arg.number = KMR_WAIT_DISK_MODE,
        .cause = "{value}",
        .action = "set disks=replicated; if the disks are shared now, run: "
                  "{command}",
        .advice = KMR_CTL_ADVICE_FORCE_BOOT,
    },
    /* The last standby's node would need the shortest resync. */
    {
        .id = "standby-awaited",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = check_wait,
        .arg.number = KMR_WAIT_LAST_STANDBY,
        .cause = "{value}",
        .action = "to resync to another node now, run on {at}: {command}",
        .advice = KMR_CTL_ADVICE_RESYNC,
    },
    {},
};
