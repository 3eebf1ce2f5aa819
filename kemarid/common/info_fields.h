/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_COMMON_INFO_FIELDS_H
#define KMR_COMMON_INFO_FIELDS_H

/*
 * The one definition of the status, from which info.h makes the structs, the
 * JSON writer and the JSON reader. A member has the same name in C and in JSON.
 * The names are a public interface; kemarictl.schema.json explains them.
 *
 * X(name, kind) is a member that is always written. OPTIONAL(name, kind) is
 * written only if the flag has_NAME is set. These are the kinds:
 *
 *   BOOL, INT, TEXT    bool, long long, const char *
 *   TEXT_OR_NULL       a text, which JSON has as null if it is empty
 *   OBJECT(t)          struct kmr_info_t
 *   OBJECT_OR_NULL(t)  the same, which JSON has as null unless it is `present`
 *   TEXTS, LIST(t)     a list of texts, or of pointers to struct kmr_info_t
 *   KEYS               a list of texts, which JSON has as an object's keys
 *   JSON               a json_t * that another module defines, or NULL for null
 */

#define KMR_INFO_QUANTILES(X, OPTIONAL) \
    X(p50, INT)                         \
    X(p95, INT)                         \
    X(p99, INT)                         \
    X(max, INT)

/* A QEMU. Only a spare has the optional members. */
#define KMR_INFO_INSTANCE(X, OPTIONAL) \
    X(node, TEXT)                      \
    X(instance, TEXT)                  \
    X(qemu, TEXT_OR_NULL)              \
    X(replaced, BOOL)                  \
    X(outdated, BOOL)                  \
    X(health, TEXT)                    \
    X(run_state, TEXT_OR_NULL)         \
    OPTIONAL(state, TEXT)              \
    OPTIONAL(progress, INT)            \
    OPTIONAL(lag_ms, INT)

#define KMR_INFO_SPARE_PLAN(X, OPTIONAL) \
    X(permanent, BOOL)                   \
    X(obstacle, TEXT)                    \
    X(reason, TEXT)                      \
    X(failures, INT)                     \
    X(gap_ms, INT)

#define KMR_INFO_TRANSPORT(X, OPTIONAL) \
    X(used, TEXT)                       \
    X(fallback, TEXT_OR_NULL)

#define KMR_INFO_STREAM(X, OPTIONAL) \
    X(hold_us, OBJECT(quantiles))    \
    X(bytes, INT)                    \
    X(mono_ms, INT)

#define KMR_INFO_COST(X, OPTIONAL) \
    X(bytes_per_s, INT)            \
    X(link_mbit, INT)              \
    X(link_permille, INT)          \
    X(frozen_permille, INT)

#define KMR_INFO_BOTTLENECK(X, OPTIONAL) \
    X(cause, TEXT)                       \
    X(percent, INT)                      \
    X(text, TEXT)

#define KMR_INFO_NETWORK(X, OPTIONAL) \
    X(state, TEXT)                    \
    X(reason, TEXT)                   \
    X(bridges, TEXTS)                 \
    X(nics, INT)

#define KMR_INFO_DISK(X, OPTIONAL) \
    X(name, TEXT)                  \
    X(state, TEXT)                 \
    X(total, INT)                  \
    X(done, INT)                   \
    X(copied, INT)                 \
    X(dirty, INT)                  \
    X(left_ms, INT)                \
    X(unreadable, INT)             \
    X(text, TEXT)

/* An image of a replica that is not what the replica's metadata records. */
#define KMR_INFO_IMAGE(X, OPTIONAL) \
    X(disk, TEXT)                   \
    X(finding, TEXT)                \
    X(path, TEXT)                   \
    X(identity, TEXT)               \
    X(replica_path, TEXT)           \
    X(replica_identity, TEXT)       \
    X(text, TEXT)

#define KMR_INFO_REDEFINED_DISK(X, OPTIONAL) \
    X(disk, TEXT)                            \
    X(current, TEXT)                         \
    X(defined, TEXT)

#define KMR_INFO_REPLICA(X, OPTIONAL) \
    X(node, TEXT)                     \
    X(open, BOOL)                     \
    X(unusable, BOOL)                 \
    X(intact, BOOL)                   \
    X(changed, BOOL)                  \
    X(empty, BOOL)                    \
    X(diverged, BOOL)                 \
    X(kept, BOOL)                     \
    X(written, INT)                   \
    X(text, TEXT)                     \
    X(choices, TEXTS)                 \
    X(half_restored, BOOL)            \
    X(images, LIST(image))

#define KMR_INFO_REPLICATED_DISKS(X, OPTIONAL) \
    X(current, TEXTS)                          \
    X(disks, LIST(disk))                       \
    X(replicas, LIST(replica))                 \
    X(kept, INT)

#define KMR_INFO_READ_ONLY_FAULT(X, OPTIONAL) \
    X(node, TEXT)                             \
    X(text, TEXT)

#define KMR_INFO_VERIFY(X, OPTIONAL) \
    X(state, TEXT)                   \
    X(repair, BOOL)                  \
    X(total, INT)                    \
    X(done, INT)                     \
    X(skipped, INT)                  \
    X(requests, INT)                 \
    X(error, TEXT)                   \
    X(verified, INT)                 \
    X(mismatch_bytes, INT)           \
    X(lost_bytes, INT)               \
    X(mismatch, TEXT)

/* A VM on the node that answers. */
#define KMR_INFO_LOCAL(X, OPTIONAL) \
    X(phase, TEXT)                  \
    X(boot_ended_mono_us, INT)      \
    X(boot_failure, TEXT)

/* A condition of a VM, a host or the cluster; see doctor/condition.h. */
#define KMR_INFO_UNMET(X, OPTIONAL) \
    X(id, TEXT)                     \
    X(severity, TEXT)               \
    X(node, TEXT)                   \
    X(vm, TEXT)                     \
    X(cause, TEXT)                  \
    X(action, TEXT)                 \
    X(text, TEXT)                   \
    X(excludes_host, BOOL)          \
    X(verdict, TEXT)                \
    X(impact, TEXT)                 \
    X(command, TEXT)                \
    X(command_node, TEXT)

/* A VM. kemarictl adds the optional members. */
#define KMR_INFO_PAIR(X, OPTIONAL)                        \
    X(name, TEXT)                                         \
    X(resource, TEXT)                                     \
    X(state, TEXT)                                        \
    X(since, TEXT_OR_NULL)                                \
    X(progress, INT)                                      \
    X(reason, TEXT)                                       \
    X(generation, INT)                                    \
    X(transport, OBJECT_OR_NULL(transport))               \
    X(primary, OBJECT_OR_NULL(instance))                  \
    X(standby, OBJECT_OR_NULL(instance))                  \
    X(checkpoints, INT)                                   \
    X(freeze_us, OBJECT(quantiles))                       \
    X(ack_us, OBJECT(quantiles))                          \
    X(lag_ms, INT)                                        \
    X(throttle, INT)                                      \
    X(replicated_disks, OBJECT_OR_NULL(replicated_disks)) \
    X(reserved, BOOL)                                     \
    X(network, OBJECT(network))                           \
    X(reason_code, TEXT)                                  \
    X(suspended_s, INT)                                   \
    X(left_s, INT)                                        \
    X(stale, BOOL)                                        \
    X(stream, OBJECT_OR_NULL(stream))                     \
    X(cost, OBJECT_OR_NULL(cost))                         \
    X(voters, TEXTS)                                      \
    X(bottleneck, OBJECT_OR_NULL(bottleneck))             \
    X(compressed, BOOL)                                   \
    X(checkpoint_period_ms, INT)                          \
    X(shadows_mib, INT)                                   \
    X(shadows_exceeded, BOOL)                             \
    X(spare, OBJECT_OR_NULL(instance))                    \
    X(spare_plan, OBJECT(spare_plan))                     \
    X(standby_storage_fault, TEXT)                        \
    X(read_only_faults, LIST(read_only_fault))            \
    X(unmanaged_on, TEXT)                                 \
    X(missing_voters, TEXTS)                              \
    X(verify, OBJECT_OR_NULL(verify))                     \
    X(unprotected_ms, INT)                                \
    X(used_percent, INT)                                  \
    X(local, OBJECT(local))                               \
    X(owner, TEXT)                                        \
    X(display, TEXT_OR_NULL)                              \
    X(waits_for, TEXT)                                    \
    X(wait_node, TEXT)                                    \
    X(lost_writer, TEXT)                                  \
    X(redefined_disks, LIST(redefined_disk))              \
    X(redefined, BOOL)                                    \
    X(deleted_image, TEXT)                                \
    OPTIONAL(domain, TEXT)                                \
    OPTIONAL(diagnosis, LIST(unmet))                      \
    OPTIONAL(last_backup, INT)                            \
    OPTIONAL(unmet, LIST(unmet))                          \
    OPTIONAL(unsafe_fencing, TEXT)                        \
    OPTIONAL(critical_nodes, TEXTS)                       \
    OPTIONAL(verdict, TEXT)                               \
    OPTIONAL(note, TEXT)                                  \
    OPTIONAL(target, TEXT)

/* A node. */
#define KMR_INFO_MEMBER(X, OPTIONAL) \
    X(survey, JSON)                  \
    X(name, TEXT)                    \
    X(id, INT)                       \
    X(corosync, BOOL)                \
    X(responsive, BOOL)              \
    X(refused, BOOL)                 \
    X(protocol, INT)                 \
    X(vote_only, BOOL)

/* The cluster, as one node sees it. kemarictl adds the optional members. */
#define KMR_INFO_STATUS(X, OPTIONAL) \
    X(node, TEXT)                    \
    X(quorate, BOOL)                 \
    X(corosync, BOOL)                \
    X(libvirt, BOOL)                 \
    X(fencer, BOOL)                  \
    X(nodes, TEXTS)                  \
    X(pairs, LIST(pair))             \
    X(members, LIST(member))         \
    X(vote_only, BOOL)               \
    X(connected_mono_us, INT)        \
    X(fenced, BOOL)                  \
    OPTIONAL(diagnosis, LIST(unmet)) \
    OPTIONAL(sites, JSON)            \
    OPTIONAL(operations, JSON)

/* The parts of the status. Each one comes after those that it contains. */
#define KMR_INFO_PARTS(X)                          \
    X(quantiles, KMR_INFO_QUANTILES)               \
    X(instance, KMR_INFO_INSTANCE)                 \
    X(spare_plan, KMR_INFO_SPARE_PLAN)             \
    X(transport, KMR_INFO_TRANSPORT)               \
    X(stream, KMR_INFO_STREAM)                     \
    X(cost, KMR_INFO_COST)                         \
    X(bottleneck, KMR_INFO_BOTTLENECK)             \
    X(network, KMR_INFO_NETWORK)                   \
    X(disk, KMR_INFO_DISK)                         \
    X(image, KMR_INFO_IMAGE)                       \
    X(redefined_disk, KMR_INFO_REDEFINED_DISK)     \
    X(replica, KMR_INFO_REPLICA)                   \
    X(replicated_disks, KMR_INFO_REPLICATED_DISKS) \
    X(read_only_fault, KMR_INFO_READ_ONLY_FAULT)   \
    X(verify, KMR_INFO_VERIFY)                     \
    X(local, KMR_INFO_LOCAL)                       \
    X(unmet, KMR_INFO_UNMET)                       \
    X(pair, KMR_INFO_PAIR)                         \
    X(member, KMR_INFO_MEMBER)

#endif
