/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_CONTEXT_H
#define KMR_DAEMON_CONTEXT_H

/*
 * The parts that act: letters become events, effects become calls. Each file
 * keeps its own data. Everything runs in the loop's thread. Who may call whom:
 * docs/develop/architecture.md.
 *
 *   vm.c          the VMs, and one step of a pair at a time
 *   say.c         what is said to the group of the kemarids
 *   status.c      what is shown of a VM, and what the others are told of it
 *   disks.c       the same of own disks
 *   replica.c     this node's replica: its store, and its images (replica.h)
 *   choice.c      the operator's choice between replicas (replica.h)
 *   mismatch.c    the stored list of blocks in which the replicas differ
 *   verify.c      the engine compares and repairs the replicas
 *   attributes.c  what Pacemaker is told
 *   settings.c    kemari.conf, at the start and at SIGHUP
 *   state.c       state files, and what may be said when they are written
 *   xml.c         the operator's domain XML
 *   reserve.c     orders to the storage of reserved disks
 *   monitor.c     the connection to a QEMU
 *   heard.c       the events that it sends
 *   qemu.c        the domain and the process of a VM, libvirt's events
 *   engine.c      orders to its engine
 *   guest.c       its guest: whether it runs, and why not
 *   input.c       frames that no QEMU reads
 *   network.c     the guest's links, probes and announcements
 *   invite.c      a standby is invited, if the devices can be protected
 *   message.c     messages about a pair
 *   group.c       membership, fencing, status messages
 *   fencer.c      another node is fenced, by its own kemarid
 *   fenced.c      this node is fenced
 *   hardware.c    what kemari-mced says of this node
 *   health.c      what becomes of guests when it is about to fail
 *   doctor.c      each node looks at itself, and one asks them all
 *   operator.c    what only kemarictl asks for
 *   pending.c     requests that wait for a pair
 *   request.c     kemarictl and the agent
 *   wish.c        what Pacemaker means by an action
 */

#include <stdbool.h>
#include <stdint.h>

#include <glib.h>

#include "core/ocf.h"
#include "core/group.h"
#include "core/process.h"
#include "core/nodefence.h"
#include "core/pair.h"
#include "core/wire.h"
#include "cluster/attr.h"
#include "common/child.h"
#include "common/clock.h"
#include "common/config.h"
#include "cluster/cpg.h"
#include "cluster/udp_channel.h"
#include "state/eventlog.h"
#include "cluster/fencewatch.h"
#include "common/ipc.h"
#include "common/loop.h"
#include "hypervisor/qmp_client.h"
#include "common/proc.h"
#include "hypervisor/qmp.h"
#include "cluster/quorum.h"
#include "state/recorder.h"
#include "state/statefile.h"
#include "hypervisor/virt.h"

#define KMR_VMS_MAX 256
#define KMR_STATUS_MS KMR_PROGRESS_MS  /* between two STATUS, if all is calm */
#define KMR_FILE_READ_TIMEOUT_MS 5000u /* to read a file of the operator's */
#define KMR_STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define KMR_RUN_DIR "/run/kemari"
#define KMR_RECORDING KMR_RUN_DIR "/recording"

struct kmr_daemon;

/* What every file may read of a VM. */
struct kmr_vm {
    struct kmr_daemon *shell;
    unsigned index;     /* in shell->vms; see kmr_vm_lookup() */
    uint64_t active_ms; /* when it was last seen not dormant, or was met */
    struct kmr_pair pair;
    struct kmr_verify_run verify;
    bool assumed_in_sync;    /* Nothing was compared since a clean stop. */
    struct kmr_process life; /* of our QEMU */
    struct kmr_proc proc;    /* of our QEMU; pid 0: not known */
    uint64_t peer_boot;      /* of the other node of the last pair; 0: none */
    char config[256];        /* path of the operator's XML; "" unknown */
    char resource[128];      /* Pacemaker's name; "" unknown */
    char copy[KMR_UUID_MAX]; /* names this node's own disks; "" unknown */
};

/* All else belongs to one file, which keeps it in its static array `per_vm`. */
#define OWN(vm) (per_vm[(vm)->index])

struct kmr_host_health;

/* How a part calls the daemon above it. */
struct kmr_hooks {
    void (*turn)(struct kmr_vm *vm, struct kmr_event *event);
    void (*met)(struct kmr_vm *vm); /* nobody had spoken of it here */
    /* Its slot is wanted. False: it has to stay. */
    bool (*forget)(struct kmr_vm *vm);
    void (*left)(struct kmr_daemon *shell); /* we left the group ourselves */
    const struct kmr_qmp_client_ops *monitor;
};

/* The connections, the settings and the VMs. main.c makes them. */
struct kmr_daemon {
    const struct kmr_hooks *hooks;
    struct kmr_config config;
    const char *config_path;
    bool config_given;                  /* by an option: it has to be there */
    bool failed;                        /* kemarid ends with an error */
    char emulator[KMR_CONFIG_TEXT_MAX]; /* "": the XML's own */
    uint64_t boot;
    struct kmr_cpg *cpg;
    struct kmr_udp_channel *direct; /* NULL: everything waits for corosync */
    struct kmr_attr *attr;
    struct kmr_fencewatch *fencewatch;
    struct kmr_ipc *ipc;
    struct kmr_statefile *states, *pids;
    struct kmr_statefile *mismatches; /* Apart, so no vote waits for them. */
    bool loaded;                      /* the state files are read */
    bool fence_up;                    /* Pacemaker's fencer is connected */
    struct kmr_group group;
    struct kmr_vm *vms[KMR_VMS_MAX];
    unsigned vm_count;
    struct kmr_eventlog *events;
    struct kmr_recorder *recorder;
    struct kmr_host_health *health;
    bool ending; /* kemarid ends when this node's votes are given up */
    bool barred; /* nothing starts on this node until it reboots */
};

/* ---- vm.c ---- */
void kmr_new_uuid(char ret_uuid[KMR_UUID_MAX]); /* a random one */
/*
 * Finds a VM, or creates it. If all slots are taken, a dormant VM is forgotten,
 * and the new one gets its struct and index. NULL: unknown, a bad name, or
 * KMR_VMS_MAX VMs are in use.
 */
struct kmr_vm *kmr_vm_lookup(struct kmr_daemon *shell, const char *name,
                             bool create);
/* The event's time and fresh UUID are filled in. From within a step: when that
 * one has carried out all of its effects. */
void kmr_vm_step(struct kmr_vm *vm, struct kmr_event *event);
void kmr_vm_step_all(struct kmr_daemon *shell, const struct kmr_event *ev);

/* ---- say.c ---- */
void kmr_broadcast_message(struct kmr_daemon *shell, struct kmr_msg *msg);
/* For `kemarictl events` */
void kmr_broadcast_store_event(struct kmr_daemon *shell,
                               const struct kmr_msg *msg);
/* An entry of `kemarictl events`; `vm` "": of the node. */
void kmr_broadcast_event(struct kmr_daemon *shell, const char *vm,
                         const char *from, const char *to, const char *reason);
/* Adds the transition `effect` to the event log of every node. */
void kmr_broadcast_transition(struct kmr_daemon *shell, const char *vm,
                              const struct kmr_effect *effect);
/* `target` is the node that is fenced, also in what it says itself. */
void kmr_broadcast_fence(struct kmr_daemon *shell, enum kmr_fence_step step,
                         const char *target, uint64_t boot, const char *id,
                         enum kmr_fence_action action, const char *reason);

struct json_t;
/* Texts come from QEMU and operators: what is no UTF-8 must not lose the whole
 * answer. */
struct json_t *kmr_json_text(const char *value);

/* ---- heard.c ---- */
extern const struct kmr_qmp_client_ops kmr_qemu_events_ops;

/* ---- attributes.c ---- */
/* The node attributes, soon. `anew`: the pair is not calm. */
void kmr_node_attrs_schedule(struct kmr_vm *vm, bool anew);
/* Pacemaker does not have the pair's promotion score yet, and will get it. */
bool kmr_node_attrs_score_is_pending(const struct kmr_vm *vm);
/*
 * An attribute of this node, after what was decided with it was begun; NULL:
 * removed. What does not go is left out.
 */
void kmr_node_attrs_set_later(struct kmr_daemon *shell, const char *name,
                              const char *value);

/* ---- settings.c ---- */
/* Reads `config_path`. 0 or -errno; `ret_error`: what, which one, what now */
int kmr_settings_load(struct kmr_daemon *shell, char *ret_error, size_t size);
void kmr_settings_reload(
    struct kmr_daemon *shell); /* the same, while it runs */
/* Ends kemarid if the cluster knows this node by another name. */
void kmr_settings_check_node_name(struct kmr_daemon *shell);

/* ---- state.c ---- */
/* Reads the state files and adopts what runs. */
int kmr_persist_load_all(struct kmr_daemon *shell);
/* Reads the files of a VM that is new in memory, if it has any. */
void kmr_persist_load(struct kmr_vm *vm);
/* Clears the slot, and keeps the files. False: not all is on disk yet. */
bool kmr_persist_is_clean(struct kmr_vm *vm);
void kmr_persist_save(struct kmr_vm *vm);
/* One more line of what is kept for ever: who overruled which record. */
int kmr_persist_log_force_boot(const struct kmr_vm *vm);
/* The id of the state file, if that is on disk; else "". */
const char *kmr_persist_voter_id(const struct kmr_vm *vm);
/* Sent when the next kmr_persist_save() is on disk, and never if it fails. */
void kmr_persist_send_when_saved(struct kmr_vm *vm, const struct kmr_msg *msg);
/* True: from now on this node may have a vote. */
bool kmr_persist_on_written(struct kmr_daemon *shell, const char *name,
                            uint64_t ticket, int err);
/* The pair has a new phase. */
void kmr_persist_on_transition(struct kmr_vm *vm, enum kmr_phase phase);
/* Since when an owner is in its state, also across a restart of kemarid; in us
 * since 1970, 0: never. */
uint64_t kmr_persist_since_us(const struct kmr_vm *vm);
void kmr_persist_drop_votes(struct kmr_vm *vm);

/* ---- engine.c ---- */
void kmr_engine_driver_execute(struct kmr_vm *vm,
                               const struct kmr_effect *effect);
void kmr_engine_driver_reset(struct kmr_vm *vm); /* its QEMU is dead */
/* READY says where the standby listens, and its staging memory. */
void kmr_engine_driver_fill_ready(const struct kmr_vm *vm, struct kmr_msg *msg);
void kmr_engine_driver_on_ready(struct kmr_vm *vm, const struct kmr_msg *msg);
void kmr_engine_driver_on_connected(
    void *user); /* the monitor of that VM is there */
void kmr_engine_driver_on_overload(struct kmr_vm *vm, bool unprotected);
/* Asks the engine now and then, as long as there is a QEMU. */
void kmr_engine_driver_ensure_polling(struct kmr_vm *vm);
/* The pair has a new phase. */
void kmr_engine_driver_on_transition(struct kmr_vm *vm);
bool kmr_engine_driver_is_local(const struct kmr_vm *vm, const char *instance);
void kmr_engine_driver_on_status(struct kmr_vm *vm,
                                 const struct kmr_qmp_status *now, bool asked);

/* ---- mismatch.c ---- */
/* This node's replica gets other data, so no known mismatch is about it. */
void kmr_mismatch_reset(struct kmr_vm *vm);
/* For kmr_statefile_new(); `user` is the shell. */
void kmr_mismatch_on_written(const char *name, uint64_t ticket, int err,
                             void *user);
/* Stores the engine's list. Anything but an array is ignored. */
void kmr_mismatch_store(struct kmr_vm *vm, struct json_t *list);
void kmr_mismatch_set_verified(struct kmr_vm *vm); /* A comparison has ended. */
/* Gives our QEMU the stored mismatches, ahead of any later command. It may be
 * repeated. Returns 0 or -errno. */
int kmr_mismatch_restore(struct kmr_vm *vm);
void kmr_mismatch_status(const struct kmr_vm *vm,
                         struct kmr_verify_status *ret);
/* Returns what differs and what to do, or "". For g_free(). */
char *kmr_mismatch_text(const char *vm, const struct kmr_verify_status *status);
struct json_t *kmr_mismatch_json(const char *vm,
                                 const struct kmr_verify_status *status);

/* ---- verify.c ---- */
void kmr_online_verify_on_transition(
    struct kmr_vm *vm);                          /* The pair has a new phase. */
void kmr_online_verify_query(struct kmr_vm *vm); /* The engine may have news. */
void kmr_online_verify_reset(struct kmr_vm *vm); /* Its QEMU is dead. */
/* `argv` has the action, the primary's instance, and MiB/s or 0. */
void kmr_online_verify_request(struct kmr_ipc_client *client, struct kmr_vm *vm,
                               int argc, const char *const *argv);
void kmr_online_verify_on_message(struct kmr_vm *vm, const struct kmr_msg *msg);

/* ---- guest.c ---- */
/* Whether the guest runs, and why not; to be asked after any event. */
void kmr_guest_watch_query(struct kmr_vm *vm);
void kmr_guest_watch_on_panic(struct kmr_vm *vm);
#define KMR_DISK_MAX 64 /* bytes of a disk's name */
/* `stopped`: the guest was paused by it; else it was told. */
void kmr_guest_watch_on_io_error(struct kmr_vm *vm, const char *disk,
                                 bool stopped);
/* An order was answered. */
void kmr_guest_watch_on_command_done(struct kmr_vm *vm, enum kmr_command order);
int kmr_guest_watch_dump(struct kmr_vm *vm, uint32_t tag);
void kmr_guest_watch_reset(struct kmr_vm *vm);

/* ---- monitor.c ---- */
/* Makes the connection, if there is none. */
void kmr_qemu_monitor_open(struct kmr_vm *vm);
/* A QMP command to our QEMU; as kmr_qmp_client_send(). */
int kmr_qemu_monitor_send(struct kmr_vm *vm, const char *command,
                          kmr_qmp_client_cb cb);
/* Puts the last events of a dead QEMU into the inbox. */
void kmr_qemu_monitor_drain(struct kmr_vm *vm);
void kmr_qemu_monitor_close(struct kmr_vm *vm);

/* ---- invite.c ---- */
/* Looks at the devices of its QEMU, then invites; or tells the core which one
 * is refused, as if the candidate had refused. */
void kmr_standby_invite_send(struct kmr_vm *vm,
                             const struct kmr_effect *effect);
/* Its QEMU has ended: no answer will come. */
void kmr_standby_invite_cancel(struct kmr_vm *vm);

/* ---- xml.c ---- */
/* Reads it; the callback is for the two below. 0 or -errno:
 * -EINVAL where `path` is not absolute, or too long. */
int kmr_domain_config_read(const char *path, uint32_t timeout_ms,
                           kmr_child_cb cb, void *user,
                           struct kmr_child **ret_child);
/* Is it the XML of this VM? 0 or an OCF code. KMR_REASON_MAX bytes of why. */
int kmr_domain_config_check(const char *vm, const char *path,
                            const struct kmr_child_result *result,
                            char *ret_reason);
/* Keeps the XML of an INVITE, for the standby. */
void kmr_domain_config_on_invite(struct kmr_vm *vm, const struct kmr_msg *msg);
/* Returns kmr_domxml_allocations() of the primary that invites us, or NULL. */
char *kmr_domain_config_allocations(const struct kmr_vm *vm);
/* What libvirt is to start. `config`: what was read for the start; a standby
 * with shared disks has NULL. 0 or -errno; free() the text. */
int kmr_domain_config_derive(struct kmr_vm *vm,
                             const struct kmr_child_result *config,
                             char **ret_text, char *ret_error);

/* ---- reserve.c ---- */
/* Notes the disks of the domain that libvirt is to start. 0, or -errno and
 * KMR_REASON_MAX bytes of why. */
int kmr_storage_fence_save_disks(const struct kmr_vm *vm, const char *xml,
                                 char *ret_error);
typedef void (*kmr_storage_fence_cb)(struct kmr_vm *vm, const char *error);
/* An action of kemari-reserve(8), for those disks; it replaces one that is
 * under way. 0 or -errno. `error` of the callback NULL: it is done. */
int kmr_storage_fence_run(struct kmr_vm *vm, const char *action,
                          kmr_storage_fence_cb cb);
void kmr_storage_fence_cancel(struct kmr_vm *vm);

/* ---- qemu.c ---- */
/* An order's end becomes an event. */
void kmr_qemu_command_done(struct kmr_vm *vm, enum kmr_command order,
                           uint32_t tag, bool ok, bool maybe,
                           const char *reason);
/* Queues a call to libvirt for this VM's worker. 0 or -errno. */
int kmr_qemu_call_libvirt(struct kmr_vm *vm, enum kmr_virt_op op,
                          const char *text, uint32_t timeout_ms,
                          kmr_virt_cb cb);
void kmr_qemu_start(struct kmr_vm *vm, const struct kmr_effect *effect);
/* The state file is on disk, up to `ticket`. */
void kmr_qemu_on_state_saved(struct kmr_vm *vm, uint64_t ticket);
/* The QEMU of a kemarid before us; `event` tells the pair. */
void kmr_qemu_adopt(struct kmr_vm *vm, struct kmr_event *event);
void kmr_qemu_kill(struct kmr_vm *vm, const struct kmr_effect *effect);
void kmr_qemu_on_power_off(struct kmr_vm *vm);
/* Closes the connections to its QEMU. No more answers come. */
void kmr_qemu_disconnect(struct kmr_vm *vm);
/* Its QEMU's process is not known: looks for it. False: there is none, and it
 * has been said so. */
bool kmr_qemu_search(struct kmr_vm *vm);
/* Does a domain of its name run here that is not ours? */
void kmr_qemu_check_unmanaged(struct kmr_vm *vm);
void kmr_qemu_on_libvirt_connected(bool up, const char *reason, void *user);
void kmr_qemu_on_domain_event(const char *name, void *user);

/* ---- group.c ---- */
void kmr_membership_replay(struct kmr_vm *vm);
void kmr_membership_on_cpg_connected(bool up, uint32_t nodeid, void *user);
void kmr_membership_on_cpg_members(const uint32_t *ids, unsigned n, void *user);
void kmr_receive_cpg(uint32_t nodeid, const uint8_t *buf, size_t len,
                     void *user);
void kmr_receive_unauthenticated(uint32_t nodeid, uint32_t pid, void *user);
void kmr_receive_udp(uint32_t nodeid, const uint8_t *buf, size_t len,
                     void *user);
void kmr_membership_on_reachability(uint32_t nodeid,
                                    enum kmr_reachability beats, void *user);
void kmr_membership_on_quorum(bool quorate, const uint32_t *nodeids,
                              unsigned count, unsigned listed, void *user);
void kmr_membership_on_fencer_connected(bool up, const char *reason,
                                        void *user);
void kmr_membership_on_fencing_started(const char *node, bool earlier,
                                       void *user);
void kmr_membership_on_fencing_result(const struct kmr_fence_event *event,
                                      void *user);

/* ---- message.c ---- */
/* One about a pair, of a member of the group; ours come back, too. */
void kmr_shell_message(struct kmr_daemon *shell, const struct kmr_msg *msg);

/* ---- fencer.c ---- */
void kmr_peer_fence_on_members(const uint32_t *members, unsigned count,
                               const uint32_t *left, unsigned left_count,
                               void *user);
void kmr_peer_fence_request(struct kmr_daemon *shell,
                            struct kmr_ipc_client *client, int argc,
                            const char *const *argv);
void kmr_peer_fence_on_message(struct kmr_daemon *shell,
                               struct kmr_member *node,
                               const struct kmr_msg *msg);
/* A message of any kind, of this boot of that node. */
void kmr_peer_fence_on_node_seen(struct kmr_member *node, uint64_t boot);
void kmr_peer_fence_on_member_left(struct kmr_member *node);
void kmr_peer_fence_on_corosync_lost(void);

/* ---- fenced.c ---- */
/* REQUEST or GO for this node. */
void kmr_self_fence_on_message(struct kmr_daemon *shell,
                               const struct kmr_msg *msg);
/* A kemarid that starts: was this boot of the node fenced? 0 or -errno. */
int kmr_self_fence_resume(struct kmr_daemon *shell);
/* After each step of a pair: was that the last QEMU? */
void kmr_self_fence_check(struct kmr_daemon *shell);

/* ---- health.c ---- */
void kmr_host_health_start(struct kmr_daemon *shell); /* before the VMs */
void kmr_host_health_stop(struct kmr_daemon *shell);
void kmr_hardware_report_request(struct kmr_daemon *shell,
                                 struct kmr_ipc_client *client, int argc,
                                 const char *const *argv);
void kmr_hardware_report_on_closed(const void *connection, void *user);
/* HEALTH and MOVING, also our own */
void kmr_host_health_on_message(struct kmr_daemon *shell,
                                struct kmr_member *node,
                                const struct kmr_msg *msg);
void kmr_host_health_on_member_left(struct kmr_daemon *shell,
                                    struct kmr_member *node);
void kmr_host_health_send(
    struct kmr_daemon *shell);                  /* newcomers know nothing */
void kmr_host_health_replay(struct kmr_vm *vm); /* a pair knows nothing yet */
/* Something has changed: is a guest to be moved? */
void kmr_host_health_schedule(struct kmr_daemon *shell);
/* A page of our QEMU failed, the guest's or its own; `action`: QEMU's. */
void kmr_host_health_on_memory_failure(struct kmr_vm *vm, bool guest,
                                       const char *action, const char *what);
/* By index into shell->group.members; -1: ours. NULL: not heard. */
const struct kmr_node_health *kmr_host_health_get(
    const struct kmr_daemon *shell, int index);

/* ---- input.c ---- */
void kmr_frame_relay_open(struct kmr_vm *vm); /* its QEMU has a process */
void kmr_frame_relay_on_engine_state(struct kmr_vm *vm, enum kmr_engine engine);
void kmr_frame_relay_prepare_takeover(
    struct kmr_vm *vm); /* its standby may resume soon */
void kmr_frame_relay_on_qemu_exit(struct kmr_vm *vm); /* its process is dead */
/* Another one will start; false: not yet, wait some ms. */
bool kmr_frame_relay_release_names(struct kmr_vm *vm);
void kmr_frame_relay_on_message(struct kmr_vm *vm, const struct kmr_msg *msg);
void kmr_frame_relay_close(struct kmr_vm *vm);
/* As kmr_taps_names(), for our QEMU. */
unsigned kmr_frame_relay_tap_names(const struct kmr_vm *vm,
                                   const char **ret_names, unsigned most);

/* ---- network.c ---- */
void kmr_network_watch_start(struct kmr_daemon *shell);
/* The pair has a new phase. */
void kmr_network_watch_on_transition(struct kmr_vm *vm, enum kmr_phase phase);
/* Another node's STATUS has named the VM. */
void kmr_network_watch_on_peer_status(struct kmr_vm *vm);

/* ---- request.c ---- */
void kmr_client_request_handle(struct kmr_ipc_client *client, int argc,
                               const char *const *argv, void *user);

/* ---- pending.c ---- */
void kmr_pending_request_check(struct kmr_vm *vm); /* who waits for this VM? */

/* ---- wish.c: `argv` is of the agent's action ---- */
/* A stop: instances on other nodes stay. */
bool kmr_action_intent_others_stay(const struct kmr_daemon *shell, int argc,
                                   const char *const *argv);
/* A demote: the guest is to go on elsewhere, at once or as soon as a standby is
 * there. */
bool kmr_action_intent_is_handover(const struct kmr_vm *vm, int argc,
                                   const char *const *argv);

/* ---- operator.c ---- */
#define KMR_TEXT_NO_CLUSTER "this node is not in the cluster: pcs cluster start"
#define KMR_TEXT_NO_QUORUM "most of the nodes are away: pcs cluster start --all"
bool kmr_operator_needs_root(int argc, const char *const *argv);
void kmr_operator_evacuate(struct kmr_daemon *shell,
                           struct kmr_ipc_client *client);
void kmr_health_query_reply(struct kmr_daemon *shell,
                            struct kmr_ipc_client *client);
/* The last steps of all pairs, in a file. */
void kmr_operator_recording(struct kmr_daemon *shell,
                            struct kmr_ipc_client *client);

/* ---- doctor.c ---- */
void kmr_cluster_doctor_stop(void);
void kmr_cluster_doctor_request(struct kmr_daemon *shell,
                                struct kmr_ipc_client *client);
/* EXAMINE and FOUND, also our own */
void kmr_cluster_doctor_on_message(struct kmr_daemon *shell,
                                   struct kmr_member *node,
                                   const struct kmr_msg *msg);

/* ---- status.c: JSON texts, to be freed ---- */
char *kmr_status_json_pairs(struct kmr_daemon *shell, const char *vm);
char *kmr_status_json_events(struct kmr_daemon *shell, const char *vm);
void kmr_status_detach(struct kmr_vm *vm); /* clears the slot */
/* The engine's last answer. */
void kmr_status_set_engine(struct kmr_vm *vm,
                           const struct kmr_qmp_status *status);
/* Takes the per cent of the memory; returns those of memory and disks. */
unsigned kmr_status_set_progress(struct kmr_vm *vm, unsigned percent);
bool kmr_status_resync_advanced(struct kmr_vm *vm); /* since the last call */
/* What shell->group.members[member] has said of the VM; NULL: nothing. */
void kmr_status_set_member(struct kmr_vm *vm, unsigned member,
                           const struct kmr_pair_status *status);
const struct kmr_pair_status *kmr_status_of_member(const struct kmr_vm *vm,
                                                   unsigned member);
/* What the kemarids of the group say of a VM, taken together; it points into
 * `vm` and itself. */
struct kmr_status_view {
    enum kmr_state state;
    /* its owner's; or of who may take it over; or ours */
    const struct kmr_pair_status *best;
    const char *node; /* the owner's; "": none */
    const struct kmr_pair_status *standby;
    const char *standby_node;
    struct kmr_pair_status own;
};
void kmr_status_get_view(struct kmr_vm *vm, struct kmr_status_view *ret);
void kmr_status_evaluate_network(const struct kmr_status_view *view,
                                 struct kmr_net_verdict *ret_verdict);
/* Sets what the next STATUS says of the guest's network on this node. */
void kmr_status_set_network(struct kmr_vm *vm,
                            const struct kmr_net_report *report);
/* The STATUS message: now, or in some ms. */
void kmr_status_send(struct kmr_daemon *shell);
void kmr_status_schedule(struct kmr_daemon *shell);

/* ---- disks.c ---- */
unsigned kmr_disk_report_progress(const struct kmr_disk_list *disks,
                                  unsigned memory_percent);
struct json_t *kmr_disk_report_json(const struct kmr_vm *vm,
                                    const struct kmr_pair_status *status);
/* What crm_mon shows of this node's copy. */
void kmr_disk_report_attribute(const struct kmr_vm *vm,
                               const struct kmr_status_view *view,
                               char *ret_text, size_t size);
/* An event for each disk with a new state. True: the status has changed. */
bool kmr_disk_report_changes(struct kmr_vm *vm,
                             const struct kmr_disk_list *before,
                             const struct kmr_disk_list *now);

#endif
