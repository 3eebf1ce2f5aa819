/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_DAEMON_SHELL_H
#define KMR_DAEMON_SHELL_H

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
#define KMR_STATUS_MS KMR_PROGRESS_MS /* between two STATUS, if all is calm */
#define KMR_READ_MS 5000u             /* to read a file of the operator's */
#define KMR_STATE_DIR KMR_LOCALSTATEDIR "/lib/kemari"
#define KMR_RUN_DIR "/run/kemari"
#define KMR_RECORDING KMR_RUN_DIR "/recording"

struct kmr_shell;

/* What every file may read of a VM. */
struct kmr_vm {
    struct kmr_shell *shell;
    unsigned index;     /* in shell->vms; see kmr_shell_vm() */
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

struct kmr_shell_health;

/* How a part calls the daemon above it. */
struct kmr_hooks {
    void (*turn)(struct kmr_vm *vm, struct kmr_event *event);
    void (*met)(struct kmr_vm *vm); /* nobody had spoken of it here */
    /* Its slot is wanted. False: it has to stay. */
    bool (*forget)(struct kmr_vm *vm);
    void (*left)(struct kmr_shell *shell); /* we left the group ourselves */
    const struct kmr_qmp_client_ops *monitor;
};

/* The connections, the settings and the VMs. main.c makes them. */
struct kmr_shell {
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
    struct kmr_shell_health *health;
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
struct kmr_vm *kmr_shell_vm(struct kmr_shell *shell, const char *name,
                            bool create);
/* The event's time and fresh UUID are filled in. From within a step: when that
 * one has carried out all of its effects. */
void kmr_shell_step(struct kmr_vm *vm, struct kmr_event *event);
void kmr_shell_step_all(struct kmr_shell *shell, const struct kmr_event *ev);

/* ---- say.c ---- */
void kmr_shell_send(struct kmr_shell *shell, struct kmr_msg *msg);
/* For `kemarictl events` */
void kmr_shell_remember(struct kmr_shell *shell, const struct kmr_msg *msg);
/* An entry of `kemarictl events`; `vm` "": of the node. */
void kmr_shell_say_event(struct kmr_shell *shell, const char *vm,
                         const char *from, const char *to, const char *reason);
/* `target` is the node that is fenced, also in what it says itself. */
void kmr_fence_send(struct kmr_shell *shell, enum kmr_fence_step step,
                    const char *target, uint64_t boot, const char *id,
                    enum kmr_fence_action action, const char *reason);

struct json_t;
/* Texts come from QEMU and operators: what is no UTF-8 must not lose the whole
 * answer. */
struct json_t *kmr_json_text(const char *value);

/* ---- heard.c ---- */
extern const struct kmr_qmp_client_ops kmr_heard_ops;

/* ---- attributes.c ---- */
/* The node attributes, soon. `anew`: the pair is not calm. */
void kmr_shell_publish(struct kmr_vm *vm, bool anew);
/* Pacemaker does not have the pair's promotion score yet, and will get it. */
bool kmr_shell_score_is_due(const struct kmr_vm *vm);
/*
 * An attribute of this node, after what was decided with it was begun; NULL:
 * removed. What does not go is left out.
 */
void kmr_shell_attr_later(struct kmr_shell *shell, const char *name,
                          const char *value);

/* ---- settings.c ---- */
/* Reads `config_path`. 0 or -errno; `ret_error`: what, which one, what now */
int kmr_shell_configure(struct kmr_shell *shell, char *ret_error, size_t size);
void kmr_shell_reload(struct kmr_shell *shell); /* the same, while it runs */
/* Ends kemarid if the cluster knows this node by another name. */
void kmr_shell_check_name(struct kmr_shell *shell);

/* ---- state.c ---- */
/* Reads the state files and adopts what runs. */
int kmr_state_load(struct kmr_shell *shell);
/* Reads the files of a VM that is new in memory, if it has any. */
void kmr_state_recall(struct kmr_vm *vm);
/* Clears the slot, and keeps the files. False: not all is on disk yet. */
bool kmr_state_forget(struct kmr_vm *vm);
void kmr_state_write(struct kmr_vm *vm);
/* One more line of what is kept for ever: who overruled which record. */
int kmr_state_forced(const struct kmr_vm *vm);
/* The id of the state file, if that is on disk; else "". */
const char *kmr_state_id(const struct kmr_vm *vm);
/* Sent when the next kmr_state_write() is on disk, and never if it fails. */
void kmr_state_send_later(struct kmr_vm *vm, const struct kmr_msg *msg);
/* True: from now on this node may have a vote. */
bool kmr_state_written(struct kmr_shell *shell, const char *name,
                       uint64_t ticket, int err);
/* The pair has a new phase. */
void kmr_state_moved(struct kmr_vm *vm, enum kmr_phase phase);
/* Since when an owner is in its state, also across a restart of kemarid; in us
 * since 1970, 0: never. */
uint64_t kmr_state_since_us(const struct kmr_vm *vm);
void kmr_state_free(struct kmr_vm *vm);

/* ---- engine.c ---- */
void kmr_vm_order(struct kmr_vm *vm, const struct kmr_effect *effect);
void kmr_engine_forget(struct kmr_vm *vm); /* its QEMU is dead */
/* READY says where the standby listens, and its staging memory. */
void kmr_engine_fill_ready(const struct kmr_vm *vm, struct kmr_msg *msg);
void kmr_engine_got_ready(struct kmr_vm *vm, const struct kmr_msg *msg);
void kmr_engine_connected(void *user); /* the monitor of that VM is there */
void kmr_engine_overloaded(struct kmr_vm *vm, bool unprotected);
/* Asks the engine now and then, as long as there is a QEMU. */
void kmr_vm_poll_on(struct kmr_vm *vm);
/* The pair has a new phase. */
void kmr_engine_moved(struct kmr_vm *vm);
bool kmr_vm_is_ours(const struct kmr_vm *vm, const char *instance);
void kmr_vm_engine_said(struct kmr_vm *vm, const struct kmr_qmp_status *now,
                        bool asked);

/* ---- mismatch.c ---- */
/* This node's replica gets other data, so no known mismatch is about it. */
void kmr_mismatch_reset(struct kmr_vm *vm);
/* For kmr_statefile_new(); `user` is the shell. */
void kmr_mismatch_written(const char *name, uint64_t ticket, int err,
                          void *user);
/* Stores the engine's list. Anything but an array is ignored. */
void kmr_mismatch_store(struct kmr_vm *vm, struct json_t *list);
void kmr_mismatch_verified(struct kmr_vm *vm); /* A comparison has ended. */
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
void kmr_verify_moved(struct kmr_vm *vm);  /* The pair has a new phase. */
void kmr_verify_query(struct kmr_vm *vm);  /* The engine may have news. */
void kmr_verify_forget(struct kmr_vm *vm); /* Its QEMU is dead. */
/* `argv` has the action, the primary's instance, and MiB/s or 0. */
void kmr_verify_ask(struct kmr_ipc_client *client, struct kmr_vm *vm, int argc,
                    const char *const *argv);
void kmr_verify_message(struct kmr_vm *vm, const struct kmr_msg *msg);

/* ---- guest.c ---- */
/* Whether the guest runs, and why not; to be asked after any event. */
void kmr_vm_ask_guest(struct kmr_vm *vm);
void kmr_guest_panicked(struct kmr_vm *vm);
#define KMR_DISK_MAX 64 /* bytes of a disk's name */
/* `stopped`: the guest was paused by it; else it was told. */
void kmr_guest_io_error(struct kmr_vm *vm, const char *disk, bool stopped);
/* An order was answered. */
void kmr_guest_ordered(struct kmr_vm *vm, enum kmr_command order);
int kmr_guest_dump(struct kmr_vm *vm, uint32_t tag);
void kmr_guest_forget(struct kmr_vm *vm);

/* ---- monitor.c ---- */
/* Makes the connection, if there is none. */
void kmr_monitor_open(struct kmr_vm *vm);
/* A QMP command to our QEMU; as kmr_qmp_client_send(). */
int kmr_vm_tell(struct kmr_vm *vm, const char *command, kmr_qmp_client_cb cb);
/* Puts the last events of a dead QEMU into the inbox. */
void kmr_monitor_hear_rest(struct kmr_vm *vm);
void kmr_monitor_close(struct kmr_vm *vm);

/* ---- invite.c ---- */
/* Looks at the devices of its QEMU, then invites; or tells the core which one
 * is refused, as if the candidate had refused. */
void kmr_vm_invite(struct kmr_vm *vm, const struct kmr_effect *effect);
/* Its QEMU has ended: no answer will come. */
void kmr_vm_look_end(struct kmr_vm *vm);

/* ---- xml.c ---- */
/* Reads it; the callback is for the two below. 0 or -errno:
 * -EINVAL where `path` is not absolute, or too long. */
int kmr_xml_read(const char *path, uint32_t timeout_ms, kmr_child_cb cb,
                 void *user, struct kmr_child **ret_child);
/* Is it the XML of this VM? 0 or an OCF code. KMR_REASON_MAX bytes of why. */
int kmr_xml_check(const char *vm, const char *path,
                  const struct kmr_child_result *result, char *ret_reason);
/* Keeps the XML of an INVITE, for the standby. */
void kmr_xml_keep(struct kmr_vm *vm, const struct kmr_msg *msg);
/* Returns kmr_domxml_allocations() of the primary that invites us, or NULL. */
char *kmr_xml_room(const struct kmr_vm *vm);
/* What libvirt is to start. `config`: what was read for the start; a standby
 * with shared disks has NULL. 0 or -errno; free() the text. */
int kmr_xml_derive(struct kmr_vm *vm, const struct kmr_child_result *config,
                   char **ret_text, char *ret_error);

/* ---- reserve.c ---- */
/* Notes the disks of the domain that libvirt is to start. 0, or -errno and
 * KMR_REASON_MAX bytes of why. */
int kmr_reserve_remember(const struct kmr_vm *vm, const char *xml,
                         char *ret_error);
typedef void (*kmr_reserve_cb)(struct kmr_vm *vm, const char *error);
/* An action of kemari-reserve(8), for those disks; it replaces one that is
 * under way. 0 or -errno. `error` of the callback NULL: it is done. */
int kmr_reserve_run(struct kmr_vm *vm, const char *action, kmr_reserve_cb cb);
void kmr_reserve_cancel(struct kmr_vm *vm);

/* ---- qemu.c ---- */
/* An order's end becomes an event. */
void kmr_vm_done(struct kmr_vm *vm, enum kmr_command order, uint32_t tag,
                 bool ok, bool maybe, const char *reason);
/* Queues a call to libvirt for this VM's worker. 0 or -errno. */
int kmr_vm_give(struct kmr_vm *vm, enum kmr_virt_op op, const char *text,
                uint32_t timeout_ms, kmr_virt_cb cb);
void kmr_vm_start(struct kmr_vm *vm, const struct kmr_effect *effect);
/* The state file is on disk, up to `ticket`. */
void kmr_vm_written(struct kmr_vm *vm, uint64_t ticket);
/* The QEMU of a kemarid before us; `event` tells the pair. */
void kmr_vm_adopt(struct kmr_vm *vm, struct kmr_event *event);
void kmr_vm_kill(struct kmr_vm *vm, const struct kmr_effect *effect);
void kmr_vm_powered_off(struct kmr_vm *vm);
/* Closes the connections to its QEMU. No more answers come. */
void kmr_vm_let_go(struct kmr_vm *vm);
/* Its QEMU's process is not known: looks for it. False: there is none, and it
 * has been said so. */
bool kmr_vm_search(struct kmr_vm *vm);
/* Does a domain of its name run here that is not ours? */
void kmr_vm_look_around(struct kmr_vm *vm);
void kmr_shell_virt_connected(bool up, const char *reason, void *user);
void kmr_shell_virt_domain(const char *name, void *user);

/* ---- group.c ---- */
void kmr_shell_tell_peers(struct kmr_vm *vm);
void kmr_shell_cpg_connected(bool up, uint32_t nodeid, void *user);
void kmr_shell_cpg_members(const uint32_t *ids, unsigned n, void *user);
void kmr_shell_cpg_message(uint32_t nodeid, const uint8_t *buf, size_t len,
                           void *user);
void kmr_shell_cpg_unsealed(uint32_t nodeid, uint32_t pid, void *user);
void kmr_shell_direct_message(uint32_t nodeid, const uint8_t *buf, size_t len,
                              void *user);
void kmr_shell_beats(uint32_t nodeid, enum kmr_reachability beats, void *user);
void kmr_shell_quorum(bool quorate, const uint32_t *nodeids, unsigned count,
                      unsigned listed, void *user);
void kmr_shell_fence_connected(bool up, const char *reason, void *user);
void kmr_shell_fencing_begins(const char *node, bool earlier, void *user);
void kmr_shell_fencing_ends(const struct kmr_fence_event *event, void *user);

/* ---- message.c ---- */
/* One about a pair, of a member of the group; ours come back, too. */
void kmr_shell_message(struct kmr_shell *shell, const struct kmr_msg *msg);

/* ---- fencer.c ---- */
void kmr_shell_fence_members(const uint32_t *members, unsigned count,
                             const uint32_t *left, unsigned left_count,
                             void *user);
void kmr_shell_fence_ask(struct kmr_shell *shell, struct kmr_ipc_client *client,
                         int argc, const char *const *argv);
void kmr_shell_fence_message(struct kmr_shell *shell, struct kmr_member *node,
                             const struct kmr_msg *msg);
/* A message of any kind, of this boot of that node. */
void kmr_shell_fence_heard(struct kmr_member *node, uint64_t boot);
void kmr_shell_fence_quit(struct kmr_member *node);
void kmr_shell_fence_lost(void);

/* ---- fenced.c ---- */
/* REQUEST or GO for this node. */
void kmr_fence_ordered(struct kmr_shell *shell, const struct kmr_msg *msg);
/* A kemarid that starts: was this boot of the node fenced? 0 or -errno. */
int kmr_fence_resume(struct kmr_shell *shell);
/* After each step of a pair: was that the last QEMU? */
void kmr_shell_fence_check(struct kmr_shell *shell);

/* ---- health.c ---- */
void kmr_shell_health_start(struct kmr_shell *shell); /* before the VMs */
void kmr_shell_health_stop(struct kmr_shell *shell);
void kmr_shell_health_ask(struct kmr_shell *shell,
                          struct kmr_ipc_client *client, int argc,
                          const char *const *argv);
void kmr_shell_health_closed(const void *connection, void *user);
/* HEALTH and MOVING, also our own */
void kmr_shell_health_message(struct kmr_shell *shell, struct kmr_member *node,
                              const struct kmr_msg *msg);
void kmr_shell_health_quit(struct kmr_shell *shell, struct kmr_member *node);
void kmr_shell_health_send(
    struct kmr_shell *shell);                  /* newcomers know nothing */
void kmr_shell_health_tell(struct kmr_vm *vm); /* a pair knows nothing yet */
/* Something has changed: is a guest to be moved? */
void kmr_shell_health_soon(struct kmr_shell *shell);
/* A page of our QEMU failed, the guest's or its own; `action`: QEMU's. */
void kmr_shell_health_memory(struct kmr_vm *vm, bool guest, const char *action,
                             const char *what);
/* By index into shell->group.members; -1: ours. NULL: not heard. */
const struct kmr_node_health *kmr_shell_health_of(const struct kmr_shell *shell,
                                                  int index);

/* ---- input.c ---- */
void kmr_input_watch(struct kmr_vm *vm); /* its QEMU has a process */
void kmr_input_engine(struct kmr_vm *vm, enum kmr_engine engine);
void kmr_input_expect(struct kmr_vm *vm); /* its standby may resume soon */
void kmr_input_dead(struct kmr_vm *vm);   /* its process is dead */
/* Another one will start; false: not yet, wait some ms. */
bool kmr_input_make_room(struct kmr_vm *vm);
void kmr_input_got(struct kmr_vm *vm, const struct kmr_msg *msg);
void kmr_input_free(struct kmr_vm *vm);
/* As kmr_taps_names(), for our QEMU. */
unsigned kmr_input_tap_names(const struct kmr_vm *vm, const char **ret_names,
                             unsigned most);

/* ---- network.c ---- */
void kmr_network_start(struct kmr_shell *shell);
/* The pair has a new phase. */
void kmr_network_moved(struct kmr_vm *vm, enum kmr_phase phase);
/* Another node's STATUS has named the VM. */
void kmr_network_status_received(struct kmr_vm *vm);

/* ---- request.c ---- */
void kmr_shell_request(struct kmr_ipc_client *client, int argc,
                       const char *const *argv, void *user);

/* ---- pending.c ---- */
void kmr_shell_answer(struct kmr_vm *vm); /* who waits for this VM? */

/* ---- wish.c: `argv` is of the agent's action ---- */
/* A stop: instances on other nodes stay. */
bool kmr_wish_others_stay(const struct kmr_shell *shell, int argc,
                          const char *const *argv);
/* A demote: the guest is to go on elsewhere, at once or as soon as a standby is
 * there. */
bool kmr_wish_moves(const struct kmr_vm *vm, int argc, const char *const *argv);

/* ---- operator.c ---- */
#define KMR_NO_CLUSTER "this node is not in the cluster: pcs cluster start"
#define KMR_NO_QUORUM "most of the nodes are away: pcs cluster start --all"
bool kmr_operator_needs_root(int argc, const char *const *argv);
void kmr_operator_evacuate(struct kmr_shell *shell,
                           struct kmr_ipc_client *client);
void kmr_operator_health(struct kmr_shell *shell,
                         struct kmr_ipc_client *client);
/* The last steps of all pairs, in a file. */
void kmr_operator_recording(struct kmr_shell *shell,
                            struct kmr_ipc_client *client);

/* ---- doctor.c ---- */
void kmr_doctor_stop(void);
void kmr_doctor_ask(struct kmr_shell *shell, struct kmr_ipc_client *client);
/* EXAMINE and FOUND, also our own */
void kmr_doctor_message(struct kmr_shell *shell, struct kmr_member *node,
                        const struct kmr_msg *msg);

/* ---- status.c: JSON texts, to be freed ---- */
char *kmr_shell_status_json(struct kmr_shell *shell, const char *vm);
char *kmr_shell_events_json(struct kmr_shell *shell, const char *vm);
void kmr_status_forget(struct kmr_vm *vm); /* clears the slot */
/* The engine's last answer. */
void kmr_status_engine(struct kmr_vm *vm, const struct kmr_qmp_status *status);
/* Takes the per cent of the memory; returns those of memory and disks. */
unsigned kmr_status_progress(struct kmr_vm *vm, unsigned percent);
bool kmr_status_disks_got_further(struct kmr_vm *vm); /* since the last call */
/* What shell->group.members[member] has said of the VM; NULL: nothing. */
void kmr_status_heard(struct kmr_vm *vm, unsigned member,
                      const struct kmr_pair_status *status);
const struct kmr_pair_status *kmr_status_of(const struct kmr_vm *vm,
                                            unsigned member);
/* What the kemarids of the group say of a VM, taken together; it points into
 * `vm` and itself. */
struct kmr_vm_view {
    enum kmr_state state;
    /* its owner's; or of who may take it over; or ours */
    const struct kmr_pair_status *best;
    const char *node; /* the owner's; "": none */
    const struct kmr_pair_status *standby;
    const char *standby_node;
    struct kmr_pair_status own;
};
void kmr_vm_look_at(struct kmr_vm *vm, struct kmr_vm_view *ret);
void kmr_vm_judge_network(const struct kmr_vm_view *view,
                          struct kmr_net_verdict *ret_verdict);
/* Sets what the next STATUS says of the guest's network on this node. */
void kmr_status_network(struct kmr_vm *vm, const struct kmr_net_report *report);
/* The STATUS message: now, or in some ms. */
void kmr_shell_send_status(struct kmr_shell *shell);
void kmr_shell_status_soon(struct kmr_shell *shell);

/* ---- disks.c ---- */
unsigned kmr_disks_progress(const struct kmr_disk_list *disks,
                            unsigned memory_percent);
struct json_t *kmr_disks_json(const struct kmr_vm *vm,
                              const struct kmr_pair_status *status);
/* What crm_mon shows of this node's copy. */
void kmr_disks_attribute(const struct kmr_vm *vm,
                         const struct kmr_vm_view *view, char *ret_text,
                         size_t size);
/* An event for each disk with a new state. True: the status has changed. */
bool kmr_disks_tell(struct kmr_vm *vm, const struct kmr_disk_list *before,
                    const struct kmr_disk_list *now);

#endif
