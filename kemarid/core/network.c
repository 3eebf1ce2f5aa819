/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Compares the guest's network connectivity on the two nodes of a pair.
 *
 * daemon/network_watch.c inspects the bridges and sends the probe frames. This
 * file counts the probes, and concludes whether a planned move of the guest to
 * its standby (a handover) is allowed, wanted, deferred or refused.
 */
#include "core/network.h"

#include <string.h>

#include "core/text.h"

#define X(name, text) text,
KMR_TEXT_OF(kmr_network_state_text, kmr_network_state, KMR_NETWORK_STATES(X))
#undef X

static bool same_mac(const uint8_t *a, const uint8_t *b)
{
    return memcmp(a, b, KMR_MAC_BYTES) == 0;
}

static const struct kmr_nic *find_nic(const struct kmr_network_report *report,
                                      const uint8_t *id)
{
    for (unsigned i = 0; report && i < report->count; i++) {
        if (same_mac(report->nics[i].id, id)) {
            return &report->nics[i];
        }
    }
    return NULL;
}

/* Returns true if the link may be up, and has an address to probe. */
static bool takes_probes(const struct kmr_nic *nic)
{
    static const uint8_t none[KMR_MAC_BYTES];

    return nic &&
           (nic->link == KMR_LINK_UP || nic->link == KMR_LINK_NO_BRIDGE) &&
           !same_mac(nic->bridge_mac, none);
}

const struct kmr_nic *kmr_network_probe_target(
    const struct kmr_nic *nic, const struct kmr_network_report *peer)
{
    const struct kmr_nic *other = find_nic(peer, nic->id);

    /* The bridges of cloned hosts may have the same address. */
    if (!takes_probes(nic) || !takes_probes(other) ||
        same_mac(nic->bridge_mac, other->bridge_mac)) {
        return NULL;
    }
    return other;
}

/* ---- Evaluation ---- */

/* One NIC on one node. */
struct endpoint {
    const struct kmr_network_report *report;
    const struct kmr_nic *nic;
    const char *node;
};

/* An Open vSwitch bridge counts as up unless it is known to be down. */
static bool is_up(const struct kmr_nic *nic)
{
    return nic->link == KMR_LINK_UP ||
           (nic->link == KMR_LINK_NO_BRIDGE && nic->bridge[0] != '\0');
}

/*
 * Returns true if the link of `nic` is faulty. A routed network has no bridge
 * or no uplink, so that is a fault only if the other node has one.
 */
static bool is_faulty(const struct kmr_nic *nic, const struct kmr_nic *other)
{
    if (nic->link == KMR_LINK_NO_BRIDGE || nic->link == KMR_LINK_NO_UPLINK) {
        /* All higher values of enum kmr_link imply an uplink. */
        return !is_up(nic) && other && other->link > KMR_LINK_NO_UPLINK;
    }
    return nic->link != KMR_LINK_UP;
}

static void append(struct kmr_network_verdict *verdict, const char *a,
                   const char *b)
{
    kmr_text_add(verdict->reason, sizeof(verdict->reason), a);
    kmr_text_add(verdict->reason, sizeof(verdict->reason), b);
}

static void report_link_fault(const struct endpoint *endpoint, bool primary,
                              struct kmr_network_verdict *verdict)
{
    static const char *const texts[KMR_LINK_COUNT] = {
        [KMR_LINK_NO_BRIDGE] = "its TAP device is on no bridge",
        [KMR_LINK_NO_UPLINK] = " has no uplink",
        [KMR_LINK_DOWN] = " or its uplink is down",
        [KMR_LINK_BLOCKED] = " has a port that does not forward (STP?)",
    };

    if (endpoint->nic->link == KMR_LINK_BLOCKED) {
        verdict->state = KMR_NETWORK_BLOCKED;
    } else {
        verdict->state =
            primary ? KMR_NETWORK_PRIMARY_DOWN : KMR_NETWORK_STANDBY_DOWN;
    }
    append(verdict, primary ? "the guest" : "the standby",
           " has no network on ");
    append(verdict, endpoint->node, ": ");
    if (endpoint->nic->link == KMR_LINK_DOWN && !endpoint->nic->bridge[0]) {
        append(verdict, "its macvtap device or its uplink is down",
               "; on that node, check: ip link");
        return;
    }
    append(verdict,
           endpoint->nic->link == KMR_LINK_NO_BRIDGE ? ""
                                                     : endpoint->nic->bridge,
           texts[endpoint->nic->link]);
    append(verdict, "; on that node, check: bridge link", "");
}

/* A result counts only if it belongs to the sender's current session. */
static enum kmr_probe probe_result(const struct endpoint *to,
                                   const struct endpoint *from)
{
    return to->report->peer_token == from->report->token
               ? (enum kmr_probe)to->nic->probe
               : KMR_PROBE_PENDING;
}

/*
 * Judges whether the two bridges share a network, by probes in both directions.
 */
static void evaluate_probes(const struct endpoint *primary,
                            const struct endpoint *standby,
                            struct kmr_network_verdict *verdict)
{
    /* `remote` is the result on the standby, and `local` on the primary. */
    enum kmr_probe remote = probe_result(standby, primary);
    enum kmr_probe local = probe_result(primary, standby);

    if (remote == KMR_PROBE_LOST || local == KMR_PROBE_LOST) {
        verdict->state = KMR_NETWORK_SEPARATE;
        verdict->move = KMR_NETWORK_MOVE_REFUSED;
        append(verdict,
               primary->nic->bridge[0] ? primary->nic->bridge
                                       : "the uplink of its macvtap device",
               " is not the same network on ");
        append(verdict, primary->node, " and ");
        append(verdict, standby->node,
               ": probes are lost; check the uplinks, the switch ports "
               "and their VLANs");
    } else if (remote == KMR_PROBE_PENDING || local == KMR_PROBE_PENDING) {
        verdict->state = KMR_NETWORK_PROBING;
        verdict->move = KMR_NETWORK_MOVE_DEFERRED;
    }
}

static void report_unchecked(struct kmr_network_verdict *verdict,
                             const char *node, const char *cause)
{
    verdict->state = KMR_NETWORK_UNCHECKED;
    append(verdict, "the guest's network cannot be probed on ", node);
    append(verdict, ": ", cause);
    append(verdict,
           "; test it with `kemarictl takeover` and a client, then set "
           "network_probes = no for the VM",
           "");
}

/* Says why two links without a known fault exchange no probes. */
static void explain_no_probes(const struct endpoint *primary,
                              const struct endpoint *standby,
                              struct kmr_network_verdict *verdict)
{
    const struct endpoint *end = takes_probes(primary->nic) ? standby : primary;
    const char *cause = "its port may drop probes, or that kemarid sends none";

    if (!end->nic) {
        cause = "one of its NICs is not found";
    } else if (end->nic->link == KMR_LINK_NO_UPLINK) {
        cause = "its bridge has no uplink";
    } else if (!is_up(end->nic)) {
        cause = "its TAP device is on no bridge";
    } else if (takes_probes(end->nic)) {
        cause = "both hosts have the same MAC address in it";
    } else if (!end->nic->bridge[0]) {
        cause = "macvtap needs Kemari 0.4 with probes there, and another mode "
                "than passthrough";
    }
    report_unchecked(verdict, end->node, cause);
}

/* Judges one NIC by the primary's link, the standby's, and then the probes. */
static void evaluate_nic(const struct endpoint *primary,
                         const struct endpoint *standby,
                         struct kmr_network_verdict *verdict)
{
    if (is_faulty(primary->nic, standby->nic)) {
        report_link_fault(primary, true, verdict);
        /*
         * Only a link that is down moves the guest. STP blocking is temporary,
         * and a TAP device is detached on purpose. A bridge without an uplink
         * may be host-only, with a container attached on the peer.
         */
        if (standby->nic && is_up(standby->nic) &&
            primary->nic->link == KMR_LINK_DOWN) {
            verdict->move = KMR_NETWORK_MOVE_WANTED;
        }
    } else if (standby->nic && is_faulty(standby->nic, primary->nic)) {
        report_link_fault(standby, false, verdict);
        verdict->move = KMR_NETWORK_MOVE_REFUSED;
    } else if (kmr_network_probe_target(primary->nic, standby->report)) {
        evaluate_probes(primary, standby, verdict);
    } else if (!standby->report) {
        verdict->state = KMR_NETWORK_UNCHECKED;
    } else if (standby->report->token == 0) {
        verdict->state = KMR_NETWORK_PROBING; /* It has yet to look. */
    } else {
        explain_no_probes(primary, standby, verdict);
    }
}

void kmr_network_evaluate(const struct kmr_network_report *primary,
                          const char *primary_node,
                          const struct kmr_network_report *standby,
                          const char *standby_node,
                          struct kmr_network_verdict *ret_verdict)
{
    enum kmr_network_move move = KMR_NETWORK_MOVE_ALLOWED;

    memset(ret_verdict, 0, sizeof(*ret_verdict));
    ret_verdict->state =
        primary->count > 0 ? KMR_NETWORK_OK : KMR_NETWORK_UNCHECKED;
    if (primary->host_only) {
        ret_verdict->state = KMR_NETWORK_HOST_ONLY;
        append(ret_verdict, "a network of the guest ends at ", primary_node);
        append(ret_verdict, ", so a move breaks its connections", "");
    } else if (standby && primary->count == KMR_NICS_MAX) {
        report_unchecked(ret_verdict, primary_node, "it has too many NICs");
    }
    for (unsigned i = 0; i < primary->count; i++) {
        const struct kmr_nic *nic = &primary->nics[i];
        struct endpoint local = { primary, nic, primary_node };
        struct endpoint remote = { standby, find_nic(standby, nic->id),
                                   standby_node };
        struct kmr_network_verdict verdict = { .state = KMR_NETWORK_OK };

        evaluate_nic(&local, &remote, &verdict);
        /* Keep the worst state and the strictest move, even of two NICs. */
        if (verdict.state > ret_verdict->state) {
            *ret_verdict = verdict;
        }
        if (verdict.move > move) {
            move = verdict.move;
        }
    }
    ret_verdict->move = move;
}

void kmr_network_accept_unchecked(struct kmr_network_verdict *verdict)
{
    if (verdict->state == KMR_NETWORK_UNCHECKED) {
        verdict->reason[0] = '\0';
    }
}

/* ---- The probe session ---- */

/*
 * Clears the probe counters. A session is named by two tokens, one from each
 * node. A node changes its token to void the results on both sides.
 */
static void restart_session(struct kmr_network_session *session)
{
    session->report.sent = 0;
    for (unsigned i = 0; i < KMR_NICS_MAX; i++) {
        session->report.nics[i].probe = KMR_PROBE_PENDING;
        session->received[i] = 0;
        session->quiet[i] = 0;
    }
}

bool kmr_network_set_links(struct kmr_network_session *session,
                           const struct kmr_nic *nics, unsigned count)
{
    struct kmr_network_report *report = &session->report;
    bool same = count == report->count;

    for (unsigned i = 0; same && i < count; i++) {
        const struct kmr_nic *old = &report->nics[i];

        same = same_mac(old->id, nics[i].id) && old->link == nics[i].link &&
               same_mac(old->bridge_mac, nics[i].bridge_mac) &&
               kmr_text_equal(old->bridge, nics[i].bridge);
    }
    if (same) {
        return false;
    }
    memcpy(report->nics, nics, count * sizeof(nics[0]));
    report->count = (uint8_t)count;
    report->token++;
    restart_session(session);
    return true;
}

bool kmr_network_set_peer(struct kmr_network_session *session,
                          const struct kmr_network_report *peer)
{
    uint64_t token = peer ? peer->token : 0;

    if (token == session->report.peer_token) {
        return false;
    }
    if (token == 0) {
        /* If the same peer returns, it has to restart its counters, too. */
        session->report.token++;
    }
    session->report.peer_token = token;
    restart_session(session);
    return true;
}

bool kmr_network_count_sent(struct kmr_network_session *session)
{
    bool report = false;

    session->report.sent++;
    /* If we receive nothing, the peer probably receives nothing either. It can
     * tell only when it learns how many probes we have sent. */
    for (unsigned i = 0; i < session->report.count; i++) {
        report |= ++session->quiet[i] == KMR_NETWORK_PROBES_LOST + 1;
    }
    return report;
}

void kmr_network_receive(struct kmr_network_session *session,
                         const struct kmr_network_probe *probe)
{
    const struct kmr_network_report *report = &session->report;

    if (probe->to_token != report->token ||
        probe->from_token != report->peer_token) {
        return;
    }
    for (unsigned i = 0; i < report->count; i++) {
        /* The probe must be new, and have arrived on this NIC's bridge. */
        if (same_mac(report->nics[i].id, probe->nic) &&
            kmr_text_equal(report->nics[i].bridge, probe->bridge) &&
            probe->sequence > session->received[i]) {
            session->received[i] = probe->sequence;
            session->quiet[i] = 0;
        }
    }
}

/*
 * Compares the number of probes that the peer says it has sent in this session
 * with the highest sequence number that has arrived. No clock is involved, so a
 * peer that is too busy to send raises no alarm.
 */
bool kmr_network_count_lost(struct kmr_network_session *session,
                            const struct kmr_network_report *peer)
{
    struct kmr_network_report *report = &session->report;
    uint64_t sent = peer && peer->peer_token == report->token ? peer->sent : 0;
    bool changed = false;

    for (unsigned i = 0; i < report->count; i++) {
        uint64_t received = session->received[i];
        uint8_t probe = received > 0 ? KMR_PROBE_RECEIVED : KMR_PROBE_PENDING;

        if (sent > received && sent - received >= KMR_NETWORK_PROBES_LOST) {
            probe = KMR_PROBE_LOST;
        }
        changed |= report->nics[i].probe != probe;
        report->nics[i].probe = probe;
    }
    return changed;
}

enum kmr_network_move kmr_network_debounce(struct kmr_network_session *session,
                                           enum kmr_network_move move,
                                           uint32_t hold_ms, uint64_t now_ms)
{
    if (move != KMR_NETWORK_MOVE_WANTED) {
        session->wanted_ms = 0;
        return move;
    }
    if (session->wanted_ms == 0) {
        session->wanted_ms = now_ms;
    }
    return now_ms >= session->wanted_ms + hold_ms ? move
                                                  : KMR_NETWORK_MOVE_ALLOWED;
}

bool kmr_network_stays_down(struct kmr_network_session *session,
                            uint32_t hold_ms, uint64_t now_ms)
{
    for (unsigned i = 0; i < session->report.count; i++) {
        if (session->report.nics[i].link == KMR_LINK_DOWN) {
            session->down_ms = session->down_ms ? session->down_ms : now_ms;
            return now_ms >= session->down_ms + hold_ms;
        }
    }
    session->down_ms = 0;
    return false;
}

bool kmr_network_is_contested(const struct kmr_record *record)
{
    for (unsigned i = 0; i < KMR_EARLIER_MAX; i++) {
        const struct kmr_inst *earlier = &record->earlier[i];

        /* A frozen QEMU has handed the guest over, and no longer runs it. */
        if (earlier->id[0] != '\0' && !earlier->dead && !earlier->frozen) {
            return true;
        }
    }
    return false;
}
