/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The conditions that lie in a VM's images. With replicated disks, each host
 * has a replica of them. A replica is current if it has the guest's newest
 * data, and otherwise stale.
 */
#include "kemarictl/doctor/rows.h"

static void check_disks(struct kmr_ctl_facts *facts,
                        const struct kmr_ctl_vm_facts *vm)
{
    /* An operation that changes a disk has yet to record that. */
    if (vm->operation || vm->deleted) {
        return;
    }
    KMR_INFO_EACH(disk, vm->pair->redefined_disks) {
        KMR_CTL_UNMET(facts, .name = disk->disk, .value = disk->current);
    }
}

/*
 * Returns true if a fault of `replica` is worth a finding. A stale replica is
 * not why a guest is down, and an operation may be changing the images.
 */
static bool matters(const struct kmr_ctl_vm_facts *vm,
                    const struct kmr_info_replica *replica)
{
    return !vm->deleted && !vm->operation &&
           (!vm->down || kmr_info_contains(vm->pair->replicated_disks.current,
                                           replica->node));
}

/* The finding "other" means that a path now leads to another file or device. */
static void check_identities(struct kmr_ctl_facts *facts,
                             const struct kmr_ctl_vm_facts *vm)
{
    KMR_INFO_EACH(replica, vm->pair->replicated_disks.replicas) {
        KMR_INFO_EACH(image, replica->images) {
            if (g_str_equal(image->finding, "other") && matters(vm, replica)) {
                kmr_ctl_condition_relay(facts,
                                        kmr_ctl_text("%s: %s", replica->node,
                                                     image->text));
            }
        }
    }
}

static void check_restored(struct kmr_ctl_facts *facts,
                           const struct kmr_ctl_vm_facts *vm)
{
    KMR_INFO_EACH(replica, vm->pair->replicated_disks.replicas) {
        if (replica->half_restored && matters(vm, replica)) {
            KMR_CTL_UNMET(facts, .name = replica->node,
                          .wanted = vm->down ? "repeat `kemarictl restore`"
                                             : "its next resync overwrites it");
        }
    }
}

/* Returns true if the rows above tell what has happened to `replica`. */
static bool is_explained(const struct kmr_info_replica *replica)
{
    return replica->half_restored ||
           KMR_INFO_FIND(replica->images, finding, "other") ||
           KMR_INFO_FIND(replica->images, finding, "redefined");
}

/*
 * Reports a guest that is down because each current replica is unusable, or was
 * changed outside Kemari. `kemarictl provision` would have no source for these
 * images.
 */
static void check_current(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_vm_facts *vm)
{
    const struct kmr_info_replicated_disks *disks = &vm->pair->replicated_disks;
    bool all_unusable = true;

    if (!disks->current || !vm->down || vm->operation ||
        vm->pair->redefined_disks) {
        return;
    }
    KMR_INFO_EACH(node, disks->current) {
        auto replica = KMR_INFO_FIND(disks->replicas, node, node);

        if (!replica || replica->intact || replica->open ||
            is_explained(replica)) {
            return;
        }
        all_unusable &= replica->unusable;
    }
    KMR_CTL_UNMET(facts, .row = all_unusable ? NULL : "replicas-changed",
                  .name = kmr_ctl_facts_join(disks->current, " and "));
}

static void check_kept(struct kmr_ctl_facts *facts,
                       const struct kmr_ctl_vm_facts *vm)
{
    KMR_INFO_EACH(replica, vm->pair->replicated_disks.replicas) {
        if (replica->kept && !is_explained(replica)) {
            KMR_CTL_UNMET(facts, .name = replica->node);
        }
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_data[] = {
    /*
     * The definition no longer names an image that has the guest's data. The
     * status warns of this even if the guest runs.
     */
    {
        .id = "disk-redefined",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_NO_STANDBY,
        .check_vm = check_disks,
        .impact = "The guest would not find its data at a boot.",
        .cause = "the data of disk {name} is in {value}, which the "
                 "definition does not name",
        .action = "to put that image back, run: {command}",
        .advice = KMR_CTL_ADVICE_EDIT,
    },
    /*
     * A replica's path now leads to another file or device. The status warns of
     * this even if the guest runs.
     */
    {
        .id = "replica-other-device",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .flags = KMR_CTL_ROW_RELAYS | KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_identities,
        .impact = "This host can neither boot the guest nor take a standby.",
        .cause = "{value}",
        .action = "for the way back, see: kemarictl status {vm}",
    },
    /* A restore was interrupted while it overwrote a replica. */
    {
        .id = "replica-half-restored",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_restored,
        .impact = "This replica is inconsistent, and cannot boot.",
        .cause = "an interrupted restore has overwritten a part of the "
                 "replica on {name}",
        .action = "{wanted}",
    },
    /*
     * No current replica has all its images;
     * [choose another](recovery.md#choosing-a-replica).
     */
    {
        .id = "images-lost",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_current,
        .cause = "the only current data is on {name}, where an image is "
                 "missing or unusable",
        .action = "mount its storage, or put the image back; if it is lost, "
                  "use `kemarictl restore` or `kemarictl force-boot`",
        .advice = KMR_CTL_ADVICE_FORCE_BOOT,
    },
    /* Each current replica was emptied, or changed outside Kemari. */
    {
        .id = "replicas-changed",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .cause = "the only current data is on {name}, where it was emptied or "
                 "changed outside Kemari",
        .action = "choose a replica from `kemarictl status {vm}`, and run on "
                  "its node: {command}",
        .advice = KMR_CTL_ADVICE_FORCE_BOOT,
    },
    /* A [kept replica](recovery.md#choosing-a-replica) awaits a decision. */
    {
        .id = "replica-kept",
        .topic = "storage",
        .severity = KMR_CTL_SEVERITY_WARNING,
        .check_vm = check_kept,
        .impact = "The guest runs, but may lack data that this replica has.",
        .cause = "a diverged replica is kept on {name}",
        .action = "if the guest has the right data, run there: {command}",
        .advice = KMR_CTL_ADVICE_DISCARD,
        .at = "{name}",
    },
    {},
};
