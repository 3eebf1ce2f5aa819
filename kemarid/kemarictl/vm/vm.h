/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_VM_VM_H
#define KMR_KEMARICTL_VM_VM_H

/*
 * The view that a command has of one VM. From a snapshot of the cluster,
 * it joins kemarid's status with the resource, the definition, the site's
 * record and any unfinished operation.
 */

#include "common/info.h"
#include "core/group.h"
#include "kemarictl/util/error.h"
#include "kemarictl/util/wait.h"
#include "kemarictl/vm/definition.h"
#include "kemarictl/vm/site_record.h"
#include "kemarictl/vm/unfinished.h"
#include "kemarictl/vm/vm_resource.h"
#include "kemarictl/vm/cluster.h"

/* kemarid may inspect the images before it answers. */
#define KMR_CTL_VM_INSPECT_TIMEOUT_MS 120000

/* A replica is one node's copy of the disks. */
struct kmr_ctl_replica {
    char node[KMR_NODE_MAX];
    bool current;  /* The ownership record says that it has the newest data. */
    bool reported; /* Its node has inspected it. Otherwise the rest is unset. */
    bool intact;   /* Its images are as the guest has left them. */
    bool changed;  /* They have data from outside Kemari. */
    bool unusable; /* One of them is missing, or cannot be opened. */
    bool empty;    /* None of them has data. */
    bool open;     /* A QEMU uses it. */
    bool diverged; /* It is stale, and has data that the local one never had. */
    bool kept;     /* It awaits the administrator's decision. */
    char text[512]; /* "the replica on NODE ..." */
};

struct kmr_ctl_vm {
    const char *name;
    struct kmr_ctl_cluster cluster; /* Only this module loads its status. */

    /* kmr_ctl_vm_refresh() sets these from kemarid's status. */
    struct kmr_info_status *status; /* the snapshot's, or NULL before a reply */
    const struct kmr_info_pair *pair; /* empty if kemarid does not know it */
    char node[KMR_NODE_MAX];          /* the local node */
    char primary[KMR_NODE_MAX], standby[KMR_NODE_MAX]; /* nodes, or "" */
    char unmanaged[KMR_NODE_MAX]; /* where plain libvirt runs it, or "" */
    char instance[KMR_UUID_MAX];  /* the primary's QEMU, or "" */
    bool runs_here, is_protected;
    long long generation; /* of the ownership record; 0 before the first boot */
    long long suspended_s; /* the rest of a suspension, or 0 */
    bool replicated;       /* kemarid tracks replicas, as after any start. */
    struct kmr_ctl_replica replicas[KMR_GROUP_MAX];
    unsigned replica_count;

    /* kmr_ctl_vm_load() also sets these, from Pacemaker. */
    bool has_resource, has_site;
    struct kmr_ctl_vm_resource resource;   /* all zero without one */
    struct kmr_ctl_site site;              /* all zero without one */
    struct kmr_ctl_definition *definition; /* NULL if missing or unreadable */
    struct kmr_ctl_unfinished unfinished;
};

/* ---- The view (vm.c) ---- */

/*
 * Updates the status of the VM `vm->name`, which need not exist. Even after a
 * failure, `vm->pair` is not NULL.
 */
kmr_err kmr_ctl_vm_refresh(struct kmr_ctl_vm *vm);

/* Updates the whole view. Its former `definition` is freed. */
kmr_err kmr_ctl_vm_load(struct kmr_ctl_vm *vm);

/* Does the same, but keeps Pacemaker's parts if the CIB is unchanged. */
kmr_err kmr_ctl_vm_update(struct kmr_ctl_vm *vm);

/* Sets the whole view from `cluster`, which it then shares. */
kmr_err kmr_ctl_vm_view(struct kmr_ctl_vm *vm,
                        const struct kmr_ctl_cluster *cluster);

/* Updates only `resource`, for a wait. Returns -ENOENT if the VM has none. */
kmr_err kmr_ctl_vm_update_resource(struct kmr_ctl_vm *vm);

/* Loads `parts` of the snapshot. A failure leaves the view as it was. */
kmr_err kmr_ctl_vm_load_parts(struct kmr_ctl_vm *vm, unsigned parts);

/* Frees the members of `vm`. The attribute does so at the end of a scope. */
void kmr_ctl_vm_clear(struct kmr_ctl_vm *vm);
#define KMR_CTL_VM_AUTO __attribute__((cleanup(kmr_ctl_vm_clear)))

/* Returns the replica on `node`, or NULL. */
const struct kmr_ctl_replica *kmr_ctl_vm_replica(const struct kmr_ctl_vm *vm,
                                                 const char *node);

/*
 * Returns the primary's node, or else the first by name that has reported a
 * current and intact replica, or NULL.
 */
const char *kmr_ctl_vm_data_node(const struct kmr_ctl_vm *vm);

/*
 * Hashing can take hours, and needs no person. If the boot of a freshly
 * refreshed VM waits for that, says so, restarts `wait`, and returns true.
 */
bool kmr_ctl_vm_await_hashing(const struct kmr_ctl_vm *vm,
                              struct kmr_ctl_wait *wait);

/* ---- What a command needs (vm_needs.c) ---- */

/* Fails unless the loaded VM meets `needs`, a set of enum kmr_ctl_need. */
kmr_err kmr_ctl_vm_require(struct kmr_ctl_vm *vm, unsigned needs);

/* Fails unless the loaded VM is stopped, and Pacemaker would not start it. */
kmr_err kmr_ctl_vm_require_stopped(struct kmr_ctl_vm *vm);

/*
 * Decides for all commands whether this node's disks of a loaded VM may run:
 * the guest runs here, or it is stopped and could boot from them. Otherwise the
 * message names the right node.
 */
kmr_err kmr_ctl_vm_check_data(struct kmr_ctl_vm *vm);

/*
 * Also refuses the images of a guest that runs here if they were replaced or
 * written by another process, so that only the present QEMU has its data.
 */
kmr_err kmr_ctl_vm_check_images(struct kmr_ctl_vm *vm);

/*
 * Fails unless kemarid knows that each QEMU that could write to a stopped VM's
 * shared or reserved disks is dead. Pacemaker forgets a lost node sooner, as
 * without fencing or after a fabric device's.
 */
kmr_err kmr_ctl_vm_check_no_writer(const struct kmr_ctl_vm *vm);

/* ---- The steps that many commands share (vm_steps.c) ---- */

/*
 * Makes this node's replica of a stopped VM the only current one. Unlike
 * `force-boot`, this gives up no other replica that has data of its own.
 */
kmr_err kmr_ctl_vm_choose_replica(const struct kmr_ctl_vm *vm);

/* Lets Pacemaker retry the nodes on which a stopped VM has failed to start. */
kmr_err kmr_ctl_vm_clear_failures(const struct kmr_ctl_vm *vm);

/* Enables or disables the resource in the live CIB, and does not wait. */
kmr_err kmr_ctl_vm_enable(struct kmr_ctl_vm *vm, bool enable);

/*
 * Waits until the resource is `running`, or else until it is not `active`.
 * Returns -ETIMEDOUT after `timeout_ms`, with the last failure of an action in
 * the message. Returns -EBUSY at once if the resource is not managed.
 */
kmr_err kmr_ctl_vm_await_resource(struct kmr_ctl_vm *vm, bool running,
                                  uint32_t timeout_ms);

/* Enables the resource, and waits until the guest runs. Prints the progress. */
kmr_err kmr_ctl_vm_start(struct kmr_ctl_vm *vm);

/* Waits until the resource has stopped, and no QEMU has the disks open. */
kmr_err kmr_ctl_vm_wait_stopped(struct kmr_ctl_vm *vm);

/* Disables the resource, and then waits for that. */
kmr_err kmr_ctl_vm_stop(struct kmr_ctl_vm *vm);

/* Sends `request`, such as "reset", to the kemarid of the primary's node. */
kmr_err kmr_ctl_vm_ask_primary(const struct kmr_ctl_vm *vm,
                               const char *request);

/*
 * Moves the guest to its standby by `request`, "handover" or "takeover", and
 * refreshes the view until another QEMU runs it.
 */
kmr_err kmr_ctl_vm_move(struct kmr_ctl_vm *vm, const char *request);

#endif
