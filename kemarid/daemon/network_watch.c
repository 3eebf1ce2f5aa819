/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A takeover is useless if the standby's node is not on the guest's network. So
 * this file periodically checks the bridge of each guest NIC, and exchanges
 * probe frames with the peer's bridge. core/network.c evaluates the results.
 * After a takeover, the file also brings the guest's macvtap devices up, and
 * re-announces its MAC addresses. After a live change in libvirt, such as of a
 * NIC's bridge, it has the standby replaced.
 *
 * The "peer" is the node with the VM's other QEMU. On the owner, the node that
 * runs the guest, the result (a "verdict") goes to the VM's state machine
 * (core/pair.h), where it can block or trigger a move to the standby.
 *
 * Safety rule R1 is defined in docs/design/ownership.md.
 */
#include "daemon/network_watch.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <glib.h>
#include <qb/qblog.h>

#include "common/clock.h"
#include "common/loop.h"
#include "core/group.h"
#include "core/network.h"
#include "core/process.h"
#include "core/text.h"
#include "core/wire.h"
#include "daemon/broadcast.h"
#include "daemon/frame_relay.h"
#include "daemon/host_health.h"
#include "daemon/qemu_monitor.h"
#include "daemon/status.h"
#include "hypervisor/bridge.h"
#include "hypervisor/live_domain.h"
#include "hypervisor/macvtap.h"
#include "hypervisor/ovs.h"
#include "hypervisor/port_data.h"
#include "hypervisor/qmp_client.h"
#include "hypervisor/stp.h"
#include "hypervisor/taps.h"

#define FRAMES_MAX 8192u /* bounds the work per check during a flood */
#define ANNOUNCE_MS 1000u
#define REPLACE_MS 10000u  /* between attempts to replace an outdated standby */
#define LOCAL_UNICAST 0x02 /* the first byte of a MAC address */
#define LIBVIRT_TAP 0xfe   /* likewise, of a TAP device that libvirt creates */
/* The id keeps QEMU from cancelling other announcements for this one. */
#define ANNOUNCE                                                       \
    "{\"execute\":\"announce-self\",\"arguments\":{\"id\":\"kemari\"," \
    "\"initial\":50,\"max\":50,\"step\":50,\"rounds\":1}}"

/* The device for a NIC's probes. If both names are "", it is the bridge. */
struct probe_path {
    char tap[KMR_IFNAME_MAX];
    char lower[KMR_IFNAME_MAX]; /* below a macvtap device */
};

struct kmr_network_watch {
    struct kmr_network_session session;
    struct kmr_network_session spare_session; /* the owner's, with its spare */
    struct probe_path paths[KMR_NICS_MAX];
    struct kmr_live_domain live;
    uint64_t replace_ms; /* time of the next attempt, or 0 before the first */
    enum kmr_network_state reported; /* the state that was logged last */
    uint64_t announce_ms;            /* time of the next announce-self, or 0 */
    bool announcing;                 /* An announce-self is in flight. */
    bool forms_loop; /* STP has blocked a port, so the guest is a bridge. */
};

static void send_probes(struct kmr_vm *vm,
                        const struct kmr_network_report *local,
                        const struct kmr_network_report *peer)
{
    for (unsigned i = 0; i < local->count; i++) {
        const struct kmr_nic *nic = &local->nics[i];
        const struct kmr_nic *target = kmr_network_probe_target(nic, peer);
        struct kmr_network_probe probe = { .from_token = local->token,
                                           .to_token = local->peer_token,
                                           .sequence = local->sent };
        const struct probe_path *path = &vm->network->paths[i];
        uint8_t frame[ETH_ZLEN];

        if (!target) {
            continue;
        }
        memcpy(probe.nic, nic->id, sizeof(probe.nic));
        kmr_bridge_probe_format(nic->bridge_mac, target->bridge_mac, &probe,
                                frame);
        if (path->tap[0]) {
            kmr_taps_send(kmr_frame_relay_taps(vm), path->tap, frame,
                          sizeof(frame));
        } else {
            kmr_bridge_probe_send(vm->daemon->probe_fd,
                                  path->lower[0] ? path->lower : nic->bridge,
                                  frame);
        }
    }
}

static void count_probe(struct kmr_vm *vm, struct kmr_network_probe probe)
{
    const struct kmr_network_report *report = &vm->network->session.report;

    /* The report has no bridge for a macvtap device. */
    for (unsigned i = 0; i < report->count; i++) {
        if (memcmp(report->nics[i].id, probe.nic, KMR_MAC_BYTES) == 0 &&
            strcmp(vm->network->paths[i].lower, probe.bridge) == 0) {
            probe.bridge[0] = '\0';
        }
    }
    kmr_network_receive(&vm->network->session, &probe);
    kmr_network_receive(&vm->network->spare_session, &probe);
}

/* The loop does not watch the socket, so a flood can't keep it busy. */
static void receive_probes(const struct kmr_daemon *daemon)
{
    for (unsigned n = 0; n < FRAMES_MAX; n++) {
        struct kmr_network_probe probe;
        int err = kmr_bridge_probe_receive(daemon->probe_fd, &probe);

        if (err && err != -EBADMSG) {
            return;
        }
        for (unsigned i = 0; !err && i < daemon->vm_count; i++) {
            count_probe(daemon->vms[i], probe);
        }
    }
}

static void receive_on_ports(struct kmr_vm *vm)
{
    struct kmr_network_session *session = &vm->network->session;

    for (unsigned i = 0; i < session->report.count; i++) {
        int fd =
            kmr_taps_capture(kmr_frame_relay_taps(vm),
                             vm->network->paths[i].tap, KMR_BRIDGE_PROBE_TYPE);

        for (unsigned n = 0; fd >= 0 && n < FRAMES_MAX; n++) {
            struct kmr_network_probe probe;
            int err = kmr_bridge_probe_receive(fd, &probe);

            if (err && err != -EBADMSG) {
                break;
            }
            if (!err &&
                !memcmp(probe.nic, session->report.nics[i].id, KMR_MAC_BYTES)) {
                strcpy(probe.bridge, session->report.nics[i].bridge);
                count_probe(vm, probe);
            }
        }
    }
}

/*
 * Logs each new fault, and the recovery from it. PROBING is not a result yet.
 * UNCHECKED forgets the last fault without reporting a recovery.
 */
static void report_change(struct kmr_vm *vm,
                          const struct kmr_network_verdict *verdict)
{
    bool fault = verdict->reason[0] != '\0';
    const char *text =
        fault ? verdict->reason : "both nodes reach the guest's network";

    if (verdict->state == KMR_NETWORK_UNCHECKED) {
        vm->network->reported = KMR_NETWORK_OK;
    } else if (verdict->state != KMR_NETWORK_PROBING &&
               verdict->state != vm->network->reported) {
        vm->network->reported = verdict->state;
        qb_log(fault ? LOG_WARNING : LOG_NOTICE, "pair %s: %s", vm->pair.vm,
               text);
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "network",
                            kmr_network_state_text(verdict->state), text);
    }
}

/* A planned switch needs what a handover to the spare's node would need. */
static enum kmr_network_move judge_spare(const struct kmr_vm *vm,
                                         const struct kmr_pair_status *spare)
{
    struct kmr_network_verdict verdict;

    kmr_network_evaluate(&vm->network->spare_session.report, "",
                         spare ? &spare->network : NULL, "", &verdict);
    return verdict.move;
}

/* On the owner: evaluates the nodes' reports, and passes on any change. */
static void notify_pair(struct kmr_vm *vm,
                        const struct kmr_network_report *peer,
                        const struct kmr_pair_status *spare)
{
    const struct kmr_pair *pair = &vm->pair;
    uint32_t hold_ms =
        MAX(KMR_NETWORK_HOLD_MS, vm->daemon->config.health.link_down_ms);
    struct kmr_event event = { .type = KMR_EVENT_NETWORK };
    struct kmr_network_verdict verdict;

    kmr_network_evaluate(&vm->network->session.report, pair->node, peer,
                         pair->peer_node, &verdict);
    /* The core's own moves avert harm, and nobody is there to consent. */
    kmr_network_accept_unchecked(&verdict);
    report_change(vm, &verdict);
    event.network.spare_move = judge_spare(vm, spare);
    /*
     * `move` says whether a handover is refused, allowed or wanted. It is
     * wanted only once the fault has lasted for `hold_ms`.
     */
    event.network.move =
        kmr_network_debounce(&vm->network->session, verdict.move, hold_ms,
                             kmr_now_ms());
    event.network.down =
        kmr_network_stays_down(&vm->network->session, hold_ms, kmr_now_ms());
    if (event.network.move != pair->network.move ||
        event.network.down != pair->network.down ||
        event.network.spare_move != pair->network.spare_move ||
        strcmp(verdict.reason, pair->network.reason) != 0) {
        kmr_text_set(event.reason, sizeof(event.reason), verdict.reason);
        kmr_vm_step(vm, &event);
        kmr_host_health_schedule(vm->daemon);
    }
}

/*
 * Exchanges probes with `peer`, which may be NULL. A new one is probed at once,
 * so that a handover does not have to wait for the timer.
 */
static void exchange(struct kmr_vm *vm, struct kmr_network_session *session,
                     const struct kmr_network_report *peer, bool probes_due)
{
    /* `changed` is true if the other nodes need our new report. */
    bool changed = kmr_network_set_peer(session, peer);

    if (peer && (probes_due || changed)) {
        changed |= kmr_network_count_sent(session);
        send_probes(vm, &session->report, peer);
    }
    receive_probes(vm->daemon);
    receive_on_ports(vm);
    if (kmr_network_count_lost(session, peer) || changed) {
        kmr_status_schedule(vm->daemon);
    }
}

static void publish(struct kmr_vm *vm)
{
    kmr_status_set_network(vm, &vm->network->session.report,
                           &vm->network->spare_session.report);
}

static void update(struct kmr_vm *vm, bool probes_due)
{
    const struct kmr_pair *pair = &vm->pair;
    const struct kmr_pair_status *status =
        kmr_status_of_instance(vm, pair->peer);
    const struct kmr_pair_status *spare =
        kmr_pair_owns(pair) ? kmr_status_of_instance(vm, pair->spare.choice.id)
                            : NULL;
    const struct kmr_network_report *peer = NULL;

    if (status) {
        peer = pair->spare.is_local ? &status->spare_network : &status->network;
    }
    exchange(vm, &vm->network->session, peer, probes_due);
    if (spare || vm->network->spare_session.report.peer_token) {
        exchange(vm, &vm->network->spare_session,
                 spare ? &spare->network : NULL, probes_due);
    }
    publish(vm);
    if (kmr_pair_owns(pair)) {
        notify_pair(vm, peer, spare);
    }
}

/*
 * Sets the macvtap devices up on the owner, and down after a handover. The
 * claim precedes the takeover, so they are usually up before QEMU announces the
 * guest. In case they were late, the next check announces it again.
 */
static void update_macvtaps(struct kmr_vm *vm)
{
    const char *taps[KMR_TAPS_MAX];
    unsigned count =
        kmr_taps_names(kmr_frame_relay_taps(vm), taps, KMR_TAPS_MAX);
    bool up = kmr_pair_owns(&vm->pair);
    struct kmr_macvtap device;

    if (!up && vm->pair.phase != KMR_PHASE_HANDED_OVER) {
        return;
    }
    for (unsigned i = 0; i < count; i++) {
        if (kmr_macvtap_read(KMR_SYS_NET, taps[i], &device) &&
            device.up != up) {
            kmr_macvtap_set(&device, up);
            vm->network->announce_ms = kmr_now_ms();
        }
    }
}

/* Each new QEMU has new ports, which STP would block for 30 s. */
static void open_ports(struct kmr_vm *vm)
{
    const char *taps[KMR_TAPS_MAX];
    unsigned count =
        kmr_taps_names(kmr_frame_relay_taps(vm), taps, KMR_TAPS_MAX);

    for (unsigned i = 0; i < count; i++) {
        vm->network->forms_loop |= kmr_stp_has_blocked(taps[i]);
    }
    for (unsigned i = 0; i < count && !vm->network->forms_loop; i++) {
        kmr_stp_skip_delay(taps[i]);
    }
}

/* A precreated TAP device has an address of its own on each node. */
static void identify(const struct kmr_vm *vm, const struct kmr_live_nic *live,
                     struct kmr_nic *nic)
{
    if (memcmp(nic->id + 1, live->mac + 1, KMR_MAC_BYTES - 1) != 0) {
        memcpy(nic->id, live->mac, KMR_MAC_BYTES);
        nic->id[0] = LIBVIRT_TAP;
        kmr_taps_set_mac(kmr_frame_relay_taps(vm), live->tap, live->mac);
    }
    if (live->ovs_bridge[0]) {
        strcpy(nic->bridge, live->ovs_bridge);
        if (kmr_bridge_uplinks_are_down(KMR_SYS_NET,
                                        kmr_ovs_interfaces(nic->bridge))) {
            nic->link = KMR_LINK_DOWN;
        }
    }
}

/*
 * The host has no port in the guest's VLAN on Open vSwitch, or on a bridge with
 * VLAN filtering. Probes then use the guest's port, with an address of their
 * own. Returns true in that case.
 */
static bool use_guests_port(const struct kmr_vm *vm,
                            const struct kmr_live_nic *live,
                            struct kmr_nic *nic)
{
    static const uint8_t none[KMR_MAC_BYTES];
    g_autofree char *digest = NULL;
    uint64_t address;

    if (!nic->bridge[0] || live->restricted ||
        memcmp(nic->bridge_mac, none, KMR_MAC_BYTES) != 0 ||
        kmr_taps_capture(kmr_frame_relay_taps(vm), live->tap,
                         KMR_BRIDGE_PROBE_TYPE) < 0) {
        return false;
    }
    digest = g_compute_hmac_for_string(G_CHECKSUM_SHA256, live->mac,
                                       KMR_MAC_BYTES, vm->pair.node, -1);
    sscanf(digest, "%16" SCNx64, &address);
    memcpy(nic->bridge_mac, &address, KMR_MAC_BYTES);
    nic->bridge_mac[0] = LOCAL_UNICAST;
    return true;
}

/* Clears the NIC's address for probes if none are to be sent. */
static struct probe_path choose_path(const struct kmr_vm *vm, const char *tap,
                                     const struct kmr_live_nic *live,
                                     struct kmr_nic *nic)
{
    struct probe_path path = { 0 };
    struct kmr_macvtap macvtap;

    if (vm->daemon->probe_fd < 0 || !vm->config.network_probes) {
        memset(nic->bridge_mac, 0, KMR_MAC_BYTES);
    } else if (live && use_guests_port(vm, live, nic)) {
        strcpy(path.tap, live->tap);
    } else if (!nic->bridge[0] &&
               kmr_macvtap_read(KMR_SYS_NET, tap, &macvtap)) {
        strcpy(path.lower, macvtap.uplink);
    }
    return path;
}

/*
 * Gets the devices of the guest's NICs, and returns their number. libvirt also
 * knows those whose descriptors kemarid may not duplicate.
 */
static unsigned list_taps(const struct kmr_vm *vm,
                          const char *ret_taps[KMR_NICS_MAX])
{
    const struct kmr_live_domain *live = &vm->network->live;
    unsigned count =
        kmr_taps_names(kmr_frame_relay_taps(vm), ret_taps, KMR_NICS_MAX);

    for (unsigned i = 0; live->qemu == vm->proc.pid && i < live->nic_count;
         i++) {
        unsigned at = 0;

        while (at < count && strcmp(ret_taps[at], live->nics[i].tap) != 0) {
            at++;
        }
        if (at == count && count < KMR_NICS_MAX) {
            ret_taps[count++] = live->nics[i].tap;
        }
    }
    return count;
}

/* Reads the state of each NIC's bridge. A zero bridge MAC disables probes. */
static void check_links(struct kmr_vm *vm, struct kmr_bridge_scan *scan)
{
    struct kmr_network_session *session = &vm->network->session;
    const char *taps[KMR_NICS_MAX];
    struct kmr_nic nics[KMR_NICS_MAX];
    unsigned found, count = 0;
    /* A booting QEMU is paused, so its macvtap devices may still be down. */
    bool has_guest =
        kmr_pair_owns(&vm->pair) && vm->pair.phase != KMR_PHASE_BOOTING;

    kmr_live_domain_update(&vm->network->live, vm->pair.vm);
    found = list_taps(vm, taps);
    for (unsigned i = 0; i < found; i++) {
        const struct kmr_live_nic *live =
            kmr_live_domain_nic(&vm->network->live, taps[i]);

        if (kmr_bridge_inspect(scan, taps[i], has_guest, &nics[count]) != 0) {
            continue;
        }
        if (live) {
            identify(vm, live, &nics[count]);
        }
        vm->network->paths[count] =
            choose_path(vm, taps[i], live, &nics[count]);
        count++;
    }
    /*
     * The token ties probes to this report, so that stale ones are ignored. It
     * starts at a random, nonzero value, and core/network.c increments it.
     */
    while (session->report.token == 0) {
        session->report.token = (uint64_t)g_random_int() << 32;
        vm->network->spare_session.report.token =
            session->report.token + INT32_MAX;
    }
    kmr_network_set_links(&vm->network->spare_session, nics, count);
    if (kmr_network_set_links(session, nics, count) ||
        session->report.host_only != vm->network->live.host_only) {
        session->report.host_only = vm->network->live.host_only;
        kmr_status_schedule(vm->daemon);
    }
}

/*
 * A takeover would undo a live change that the standby lacks. The next standby
 * starts from the present XML, and the shortest suspension gets one safely.
 */
static void replace_outdated_standby(struct kmr_vm *vm)
{
    static const char text[] = "libvirt's settings of the guest have changed, "
                               "so it needs a new standby";
    struct kmr_network_watch *watch = vm->network;
    uint64_t settings = kmr_port_data_hash(&watch->live);

    if (vm->invited_settings == 0) {
        vm->invited_settings = settings;
    }
    if (vm->pair.phase != KMR_PHASE_PROTECTED || vm->pair.nonpromotable ||
        vm->pair.suspended_until_ms != 0 || vm->invited_settings == settings ||
        kmr_now_ms() < watch->replace_ms) {
        return;
    }
    if (watch->replace_ms == 0) {
        qb_log(LOG_WARNING, "pair %s: %s", vm->pair.vm, text);
        kmr_broadcast_event(vm->daemon, vm->pair.vm, "network", "changed",
                            text);
    }
    watch->replace_ms = kmr_now_ms() + REPLACE_MS;
    kmr_vm_step(vm, &(struct kmr_event){ .type = KMR_EVENT_SUSPEND,
                                         .suspend.seconds = 1 });
}

static void on_announced(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    vm->network->announcing = false;
    if (reply->err) {
        qb_log(LOG_INFO, "pair %s: announce-self failed: %s", vm->pair.vm,
               reply->error);
    }
}

/*
 * An old primary that had only stalled may still release acknowledged frames,
 * and the switches then learn its port again. So the guest is announced until
 * that QEMU is dead, and once more. The engine holds these frames like any
 * other output (R1).
 */
static void announce(struct kmr_vm *vm)
{
    const struct kmr_pair *pair = &vm->pair;
    bool contested = kmr_network_is_contested(&pair->consensus.record);
    bool runs = pair->phase == KMR_PHASE_DEGRADED ||
                pair->phase == KMR_PHASE_INVITING ||
                pair->phase == KMR_PHASE_SYNCING ||
                pair->phase == KMR_PHASE_PROTECTED;
    uint64_t now_ms = kmr_now_ms();

    /*
     * Send nothing if:
     * - the guest does not run here;
     * - the last announcement is in flight, or too recent; or
     * - no old primary can send (`contested`), and no final one is due.
     */
    if (!runs || vm->network->announcing || now_ms < vm->network->announce_ms ||
        (!contested && vm->network->announce_ms == 0)) {
        return;
    }
    if (kmr_qemu_monitor_send(vm, ANNOUNCE, on_announced) == 0) {
        vm->network->announcing = true;
        vm->network->announce_ms = contested ? now_ms + ANNOUNCE_MS : 0;
    }
}

static void on_timer(void *data)
{
    struct kmr_daemon *daemon = data;
    struct kmr_bridge_scan *scan = kmr_bridge_scan_new(KMR_SYS_NET);

    kmr_timer_start(&daemon->network_timer, KMR_NETWORK_INTERVAL_MS, on_timer,
                    daemon);
    for (unsigned i = 0; i < daemon->vm_count; i++) {
        struct kmr_vm *vm = daemon->vms[i];

        if (kmr_phase_has_qemu(vm->pair.phase) &&
            kmr_process_is_active(&vm->lifecycle)) {
            open_ports(vm);
            check_links(vm, scan);
            update(vm, true); /* Probes are due. */
            announce(vm);
            update_macvtaps(vm);
            replace_outdated_standby(vm);
            if (!kmr_pair_owns(&vm->pair)) {
                kmr_port_data_apply(&vm->network->live, vm->primary_xml);
            }
        }
    }
    kmr_bridge_scan_free(scan);
}

void kmr_network_watch_start(struct kmr_daemon *daemon)
{
    daemon->probe_fd = kmr_bridge_probe_open();
    if (daemon->probe_fd < 0) {
        qb_log(LOG_WARNING,
               "guest network probes are disabled: cannot open a packet "
               "socket: %s",
               strerror(-daemon->probe_fd));
    }
    kmr_timer_start(&daemon->network_timer, KMR_NETWORK_INTERVAL_MS, on_timer,
                    daemon);
}

void kmr_network_watch_on_transition(struct kmr_vm *vm, enum kmr_phase phase)
{
    update_macvtaps(vm);
    open_ports(vm);
    /* A small guest may be in sync before the first periodic check. */
    if (phase == KMR_PHASE_INVITING || phase == KMR_PHASE_STANDBY_READY ||
        phase == KMR_PHASE_SPARE) {
        struct kmr_bridge_scan *scan = kmr_bridge_scan_new(KMR_SYS_NET);

        check_links(vm, scan);
        kmr_bridge_scan_free(scan);
        /* A spare has the settings of an earlier time. */
        if (vm->pair.spare.choice.stage == KMR_SPARE_NONE) {
            vm->invited_settings = kmr_port_data_hash(&vm->network->live);
        }
        vm->network->replace_ms = 0;
        update(vm, false);
    } else if (!kmr_phase_has_qemu(phase)) {
        kmr_live_domain_clear(&vm->network->live);
        memset(vm->network, 0, sizeof(*vm->network));
        vm->invited_settings = 0;
        publish(vm);
    }
}

void kmr_network_watch_annotate(const struct kmr_vm *vm, xmlNode *domain)
{
    kmr_port_data_annotate(&vm->network->live, domain);
}

void kmr_network_watch_on_peer_status(struct kmr_vm *vm)
{
    if (vm->network->session.report.count > 0) {
        update(vm, false);
    }
}

const char *kmr_network_watch_display(struct kmr_vm *vm)
{
    struct kmr_live_domain *live = &vm->network->live;

    if (vm->proc.pid == 0) {
        return NULL;
    }
    kmr_live_domain_update(live, vm->pair.vm);
    return live->qemu == vm->proc.pid ? live->display : NULL;
}

void kmr_network_watch_attach(struct kmr_vm *vm)
{
    vm->network = g_new0(struct kmr_network_watch, 1);
}

void kmr_network_watch_detach(struct kmr_vm *vm)
{
    kmr_live_domain_clear(&vm->network->live);
    g_clear_pointer(&vm->network, g_free);
}
