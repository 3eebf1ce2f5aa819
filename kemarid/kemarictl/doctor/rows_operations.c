/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The causes for which neither kemarid nor Pacemaker is free to act. */
#include "kemarictl/doctor/rows.h"
#include "kemarictl/util/json.h"

/* The rows "kemarid-too-old" and "kemarid-missing" have the other causes. */
static void check_responsive(struct kmr_ctl_facts *facts)
{
    KMR_INFO_EACH(member, facts->status->members) {
        if (member->corosync && !member->responsive && !member->refused &&
            !kmr_ctl_condition_found(facts, "kemarid-missing", member->name)) {
            KMR_CTL_UNMET(facts, .node = member->name);
        }
    }
}

/* The text of an interrupted operation has the form "WHAT HAPPENED; ADVICE". */
static void check_operation(struct kmr_ctl_facts *facts,
                            const struct kmr_ctl_vm_facts *vm)
{
    const char *text = kmr_ctl_json_str(vm->operation, "text");
    g_auto(GStrv) parts = g_strsplit(text, "; ", 2);

    if (kmr_ctl_json_bool(vm->operation, "running")) {
        KMR_CTL_UNMET(facts, .row = "operation-running", .value = text);
    } else if (*text) {
        KMR_CTL_UNMET(facts, .value = parts[0], .name = parts[1],
                      .command = kmr_ctl_json_str(vm->operation, "finish"),
                      .at = kmr_ctl_json_str(vm->operation, "node"));
    }
}

/*
 * Reports a domain that plain libvirt runs under the name of a VM without a
 * QEMU. During an adoption or a release, and after a release, that domain is
 * the guest itself.
 */
static void check_unmanaged_domain(struct kmr_ctl_facts *facts,
                                   const struct kmr_ctl_vm_facts *vm)
{
    if (*vm->pair->unmanaged_on && !*vm->pair->primary.node &&
        !vm->in_transfer && !vm->deleted) {
        KMR_CTL_UNMET(facts, .name = vm->pair->unmanaged_on);
    }
}

/* Other rows report the maintenance of a node, or of the cluster. */
static void check_managed(struct kmr_ctl_facts *facts,
                          const struct kmr_ctl_vm_facts *vm)
{
    if (!vm->down || !vm->primitive) {
        return;
    }
    auto why =
        kmr_ctl_pacemaker_explain_unmanaged(facts->cluster, vm->primitive);

    if (why.owner) {
        KMR_CTL_UNMET(facts, .name = why.owner, .command = why.command);
    }
}

const struct kmr_ctl_condition kmr_ctl_rows_operations[] = {
    /* A node is in Corosync, but its kemarid is silent. */
    {
        .id = "kemarid-hangs",
        .topic = "nodes",
        .severity = KMR_CTL_SEVERITY_ADVICE,
        .explains = KMR_CTL_PLIGHT_HELD | KMR_CTL_PLIGHT_UNREPORTED,
        .check = check_responsive,
        .impact = "This node can neither vote nor take a guest over.",
        .cause = "{node} has failed, or its kemarid hangs",
        .action = "if that node is still up, run there: {command}",
        .command = "systemctl restart kemarid",
        .at = "{node}",
    },
    /* An [operation](vms.md#unfinished-operations) was interrupted. */
    {
        .id = "operation-unfinished",
        .topic = "operations",
        .severity = KMR_CTL_SEVERITY_ERROR,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN | KMR_CTL_PLIGHT_NO_STANDBY |
                    KMR_CTL_PLIGHT_IMPAIRED,
        .check_vm = check_operation,
        .impact = "The guest runs, but other changes are refused.",
        .cause = "{value}",
        .action = "{name}",
        .advice = KMR_CTL_ADVICE_FINISH,
    },
    /* An operation on the VM is running. */
    {
        .id = "operation-running",
        .topic = "operations",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .cause = "{value}",
    },
    /* Plain libvirt runs a domain of the VM's name. */
    {
        .id = "unmanaged-domain",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .flags = KMR_CTL_ROW_REPLACES_ADVICE,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_unmanaged_domain,
        .cause = "an unmanaged domain of this name runs on {name}",
        .command = "virsh shutdown {domain}",
        .at = "{name}",
    },
    /* Pacemaker may not start the resource. */
    {
        .id = "resource-unmanaged",
        .topic = "guests",
        .severity = KMR_CTL_SEVERITY_REMARK,
        .explains = KMR_CTL_PLIGHT_DOWN,
        .check_vm = check_managed,
        .cause = "Pacemaker does not manage {name}",
    },
    {},
};
