/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_KEMARICTL_DOCTOR_SURVEY_H
#define KMR_KEMARICTL_DOCTOR_SURVEY_H

/*
 * What a node finds out about itself. kemarid repeats the task "survey", adds
 * its own facts, and distributes them (daemon/host_survey.h). The last members
 * take too long for that, so only the reports to `kemarictl doctor` have them.
 *
 * Each reader of the cluster sees a survey. So it quotes neither a file of
 * settings nor a tool's errors. Its texts and lists are scratch values.
 */

#include "common/info_type.h"
#include "kemarictl/vm/cluster.h"

/*
 * Something that a VM needs, and that the node lacks. The `kind` is "image",
 * "file" (also for a device or a tool), "config", "bridge" or "multipath".
 */
#define KMR_CTL_LACK(X, OPTIONAL) \
    X(resource, TEXT)             \
    X(kind, TEXT)                 \
    X(name, TEXT)
KMR_INFO_TYPE(lack, KMR_CTL_LACK);

/* A name that is not in /etc/hosts. */
#define KMR_CTL_HOST_NAME(X, OPTIONAL) \
    X(name, TEXT)                      \
    X(resolves, BOOL)
KMR_INFO_TYPE(host_name, KMR_CTL_HOST_NAME);

/* The bond that carries all heartbeats, and its pause after a dead link. */
#define KMR_CTL_BOND(X, OPTIONAL) \
    OPTIONAL(name, TEXT)          \
    OPTIONAL(pause_ms, INT)
KMR_INFO_TYPE(bond, KMR_CTL_BOND);

/* The memory that a standby of a local primary needs. */
#define KMR_CTL_DEMAND(X, OPTIONAL) \
    X(vm, TEXT)                     \
    X(mib, INT)
KMR_INFO_TYPE(demand, KMR_CTL_DEMAND);

/* A sender whose heartbeats do not arrive from this address. */
#define KMR_CTL_SILENT_LINK(X, OPTIONAL) \
    X(node, TEXT)                        \
    X(address, TEXT)
KMR_INFO_TYPE(silent_link, KMR_CTL_SILENT_LINK);

/* Where the node takes streams. Nothing listens at `port`. */
#define KMR_CTL_LISTENER(X, OPTIONAL) \
    X(addresses, TEXT)                \
    X(range, TEXT)                    \
    X(port, INT)                      \
    X(open_ports, JSON)
KMR_INFO_TYPE(listener, KMR_CTL_LISTENER);

/* A line of the doctor; kemarictl.schema.json has it as "diagnosis". */
#define KMR_CTL_RESULT(X, OPTIONAL) \
    X(severity, TEXT)               \
    X(what, TEXT)                   \
    X(text, TEXT)                   \
    OPTIONAL(id, TEXT)              \
    OPTIONAL(verdict, TEXT)         \
    OPTIONAL(nodes, TEXTS)
KMR_INFO_TYPE(result, KMR_CTL_RESULT);

#define KMR_CTL_SURVEY(X, OPTIONAL)                                      \
    /* The task finds these. */                                          \
    OPTIONAL(sbd_s, INT)                                                 \
    OPTIONAL(vote_only, BOOL)                                            \
    OPTIONAL(lock_manager, BOOL)                                         \
    OPTIONAL(settings_exposed, BOOL)                                     \
    OPTIONAL(state_full, BOOL)                                           \
    OPTIONAL(lacks, LIST(lack))                                          \
    OPTIONAL(names, LIST(host_name))                                     \
    OPTIONAL(link_down, BOOL)                                            \
    OPTIONAL(unreachable, TEXTS)                                         \
    OPTIONAL(bond, OBJECT(bond))                                         \
    OPTIONAL(unmonitored_bonds, TEXTS)                                   \
    OPTIONAL(stream_pause_ms, INT)                                       \
    /* kemarid adds these. */                                            \
    OPTIONAL(tls, TEXT)                                                  \
    OPTIONAL(has_key, BOOL)                                              \
    OPTIONAL(lacks_key, BOOL)                                            \
    OPTIONAL(awaits_key, BOOL)                                           \
    OPTIONAL(libvirt, BOOL)                                              \
    OPTIONAL(hung, BOOL)                                                 \
    OPTIONAL(free_mib, INT)                                              \
    OPTIONAL(others_mib, INT)                                            \
    OPTIONAL(demands, LIST(demand))                                      \
    OPTIONAL(uncopied_nvram, TEXTS)                                      \
    OPTIONAL(notify_error, TEXT)                                         \
    OPTIONAL(heartbeat, TEXT)                                            \
    OPTIONAL(heartbeat_port, INT)                                        \
    OPTIONAL(heartbeat_ms, INT)                                          \
    OPTIONAL(stream_ms, INT)                                             \
    OPTIONAL(silent_links, LIST(silent_link))                            \
    OPTIONAL(listener, OBJECT(listener))                                 \
    /* A report has these; kemarictl.schema.json explains them. */       \
    OPTIONAL(kemari, TEXT)                                               \
    OPTIONAL(emulator, TEXT_OR_NULL)                                     \
    OPTIONAL(cpu, TEXT_OR_NULL)                                          \
    OPTIONAL(memory_kib, INT)                                            \
    OPTIONAL(free_kib, INT)                                              \
    OPTIONAL(configs, JSON)                                              \
    OPTIONAL(findings, LIST(result))                                     \
    OPTIONAL(time_s, INT)                                                \
    /* kemarid notes its arrival, by the clock of the node that asks. */ \
    OPTIONAL(received_s, INT)
KMR_INFO_TYPE(survey, KMR_CTL_SURVEY);

/* Sets the members about this node that take no time to find. */
void kmr_ctl_survey_settings(struct kmr_info_survey *survey);

/*
 * Sets the task's members, apart from the bonds. `cluster` has kemarid's
 * status. This blocks while a VM's storage hangs.
 */
void kmr_ctl_survey_inspect(const struct kmr_ctl_cluster *cluster,
                            struct kmr_info_survey *survey);

#endif
