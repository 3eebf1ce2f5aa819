/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Watches the guests' networks. core/network.c judges what is found. */
#include "daemon/context.h"

#include <errno.h>
#include <string.h>

#include <qb/qblog.h>

#include "core/text.h"
#include "hypervisor/bridge.h"

#define FRAMES_MAX 8192u /* read in one go: anybody can send us more */
#define ANNOUNCE_MS 1000u
/* The id keeps QEMU from cancelling other announcements for this one. */
#define ANNOUNCE                                                       \
    "{\"execute\":\"announce-self\",\"arguments\":{\"id\":\"kemari\"," \
    "\"initial\":50,\"max\":50,\"step\":50,\"rounds\":1}}"

static struct network {
    struct kmr_net_session session;
    enum kmr_net_state reported; /* the fault in the last event, or OK */
    uint64_t announce_ms;        /* when the next one is due; 0: none is */
    bool announcing;             /* QEMU has not answered the last one */
} per_vm[KMR_VMS_MAX];
static struct kmr_timer timer;
static int probe_fd = -1;

/* Returns the report about the other QEMU of the pair, or NULL. */
static const struct kmr_net_report *peer_report(const struct kmr_vm *vm)
{
    for (unsigned i = 0; vm->pair.peer[0] && i < KMR_GROUP_MAX; i++) {
        const struct kmr_pair_status *status = kmr_status_of_member(vm, i);

        if (status && strcmp(status->instance, vm->pair.peer) == 0) {
            return &status->network;
        }
    }
    return NULL;
}

static void send_probes(struct kmr_vm *vm, const struct kmr_net_report *peer)
{
    const struct kmr_net_report *own = &OWN(vm).session.report;

    for (unsigned i = 0; i < own->count; i++) {
        const struct kmr_nic *nic = &own->nics[i];
        const struct kmr_nic *target = kmr_net_probe_target(nic, peer);
        struct kmr_net_probe probe = { .from_token = own->token,
                                       .to_token = own->peer_token,
                                       .sequence = own->sent };

        if (target) {
            memcpy(probe.nic, nic->id, sizeof(probe.nic));
            kmr_text_set(probe.bridge, sizeof(probe.bridge), nic->bridge);
            kmr_bridge_probe_send(probe_fd, target->bridge_mac, &probe);
        }
    }
}

/* The loop does not watch the socket, so a flood can't keep it busy. */
static void receive_probes(const struct kmr_daemon *shell)
{
    for (unsigned n = 0; n < FRAMES_MAX; n++) {
        struct kmr_net_probe probe;
        int err = kmr_bridge_probe_receive(probe_fd, &probe);

        if (err && err != -EBADMSG) {
            return;
        }
        for (unsigned i = 0; !err && i < shell->vm_count; i++) {
            kmr_net_receive(&OWN(shell->vms[i]).session, &probe);
        }
    }
}

static void report_change(struct kmr_vm *vm,
                          const struct kmr_net_verdict *verdict)
{
    bool fault = verdict->reason[0] != '\0';
    const char *text = fault ? verdict->reason : "both nodes have its network";

    if (verdict->state == KMR_NET_UNCHECKED) {
        OWN(vm).reported = KMR_NET_OK;
    } else if (verdict->state != KMR_NET_PROBING &&
               verdict->state != OWN(vm).reported) {
        OWN(vm).reported = verdict->state;
        qb_log(fault ? LOG_WARNING : LOG_NOTICE, "pair %s: %s", vm->pair.vm,
               text);
        kmr_broadcast_event(vm->shell, vm->pair.vm, "network",
                            kmr_net_state_text(verdict->state), text);
    }
}

static void tell_pair(struct kmr_vm *vm, const struct kmr_net_report *peer)
{
    const struct kmr_pair *pair = &vm->pair;
    uint32_t hold_ms =
        MAX(KMR_NET_HOLD_MS, vm->shell->config.health.link_down_ms);
    struct kmr_event event = { .type = KMR_EVENT_NETWORK };
    struct kmr_net_verdict verdict;

    kmr_net_evaluate(&OWN(vm).session.report, pair->node, peer, pair->peer_node,
                     &verdict);
    report_change(vm, &verdict);
    event.network.move =
        kmr_net_debounce(&OWN(vm).session, verdict.move, hold_ms, kmr_now_ms());
    if (event.network.move != pair->network.move ||
        strcmp(verdict.reason, pair->network.reason) != 0) {
        kmr_text_set(event.reason, sizeof(event.reason), verdict.reason);
        kmr_vm_step(vm, &event);
        kmr_host_health_schedule(vm->shell);
    }
}

/* A new session gets its first probes at once, so that no handover waits. */
static void update(struct kmr_vm *vm, bool probes_due)
{
    struct kmr_net_session *session = &OWN(vm).session;
    const struct kmr_net_report *peer = peer_report(vm);
    bool changed = kmr_net_set_peer(session, peer);

    if (peer && (probes_due || changed)) {
        changed |= kmr_net_count_sent(session);
        send_probes(vm, peer);
    }
    receive_probes(vm->shell);
    changed |= kmr_net_count_lost(session, peer);
    kmr_status_set_network(vm, &session->report);
    if (changed) {
        kmr_status_schedule(vm->shell);
    }
    if (kmr_pair_owns(&vm->pair)) {
        tell_pair(vm, peer);
    }
}

static void check_links(struct kmr_vm *vm, struct kmr_bridge_scan *scan)
{
    struct kmr_net_session *session = &OWN(vm).session;
    const char *taps[KMR_NICS_MAX];
    struct kmr_nic nics[KMR_NICS_MAX];
    unsigned found = kmr_frame_relay_tap_names(vm, taps, KMR_NICS_MAX),
             count = 0;

    for (unsigned i = 0; i < found; i++) {
        if (kmr_bridge_inspect(scan, taps[i], &nics[count]) != 0) {
            continue;
        }
        if (probe_fd < 0 || !vm->shell->config.network_probes) {
            memset(nics[count].bridge_mac, 0, KMR_MAC_BYTES);
        }
        count++;
    }
    while (session->report.token == 0) {
        session->report.token = (uint64_t)g_random_int() << 32;
    }
    if (kmr_net_set_links(session, nics, count)) {
        kmr_status_schedule(vm->shell);
    }
}

static void on_announced(const struct kmr_qmp_client_reply *reply, void *user)
{
    struct kmr_vm *vm = user;

    OWN(vm).announcing = false;
    if (reply->err) {
        qb_log(LOG_INFO, "pair %s: announce-self: %s", vm->pair.vm,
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
    bool contested = kmr_net_is_contested(&pair->consensus.record);
    bool runs = pair->phase == KMR_PHASE_DEGRADED ||
                pair->phase == KMR_PHASE_INVITING ||
                pair->phase == KMR_PHASE_SYNCING ||
                pair->phase == KMR_PHASE_PROTECTED;
    uint64_t now_ms = kmr_now_ms();

    if (!runs || OWN(vm).announcing || now_ms < OWN(vm).announce_ms ||
        (!contested && OWN(vm).announce_ms == 0)) {
        return;
    }
    if (kmr_qemu_monitor_send(vm, ANNOUNCE, on_announced) == 0) {
        OWN(vm).announcing = true;
        OWN(vm).announce_ms = contested ? now_ms + ANNOUNCE_MS : 0;
    }
}

static void on_timer(void *data)
{
    struct kmr_daemon *shell = data;
    struct kmr_bridge_scan *scan = kmr_bridge_scan_new(KMR_SYS_NET);

    kmr_timer_start(&timer, KMR_NET_INTERVAL_MS, on_timer, shell);
    for (unsigned i = 0; i < shell->vm_count; i++) {
        struct kmr_vm *vm = shell->vms[i];

        if (kmr_phase_has_qemu(vm->pair.phase) &&
            kmr_process_is_active(&vm->life)) {
            check_links(vm, scan);
            update(vm, true);
            announce(vm);
        }
    }
    kmr_bridge_scan_free(scan);
}

void kmr_network_watch_start(struct kmr_daemon *shell)
{
    probe_fd = kmr_bridge_probe_open();
    if (probe_fd < 0) {
        qb_log(LOG_WARNING,
               "the guests' networks are not probed: no packet socket: %s",
               strerror(-probe_fd));
    }
    kmr_timer_start(&timer, KMR_NET_INTERVAL_MS, on_timer, shell);
}

void kmr_network_watch_on_transition(struct kmr_vm *vm, enum kmr_phase phase)
{
    /* A small guest would be in sync before the timer has seen its links. */
    if (phase == KMR_PHASE_INVITING || phase == KMR_PHASE_STANDBY_READY) {
        struct kmr_bridge_scan *scan = kmr_bridge_scan_new(KMR_SYS_NET);

        check_links(vm, scan);
        kmr_bridge_scan_free(scan);
        update(vm, false);
    } else if (!kmr_phase_has_qemu(phase)) {
        memset(&OWN(vm), 0, sizeof(OWN(vm)));
        kmr_status_set_network(vm, &OWN(vm).session.report);
    }
}

void kmr_network_watch_on_peer_status(struct kmr_vm *vm)
{
    if (OWN(vm).session.report.count > 0) {
        update(vm, false);
    }
}
