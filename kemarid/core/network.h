/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef KMR_CORE_NETWORK_H
#define KMR_CORE_NETWORK_H

/*
 * Checks whether the guest would be reachable on its standby's node.
 *
 * The primary's and the standby's node each check the link of every guest NIC:
 * the path from its TAP device through a bridge to the wire. They also send
 * test frames ("probes") to each other's bridges, to show that both are on one
 * network. Each node reports the results in its STATUS message (wire.h). From
 * the two reports, any node can tell whether the guest may move to the standby.
 *
 * No safety rule depends on the result. See docs/design/failover.md.
 */

#include <stdbool.h>
#include <stdint.h>

#include "core/ownership_record.h"

#define KMR_NICS_MAX 16   /* Further NICs of a guest are not checked. */
#define KMR_IFNAME_MAX 16 /* bytes, with the NUL */
#define KMR_MAC_BYTES 6
#define KMR_NETWORK_INTERVAL_MS \
    500u                           /* the interval of link checks and probes */
#define KMR_NETWORK_PROBES_LOST 4u /* consecutive losses that are a fault */
/* A fault that affects both directions is reported within this time. */
#define KMR_NETWORK_DETECT_MS \
    ((KMR_NETWORK_PROBES_LOST + 3) * KMR_NETWORK_INTERVAL_MS)
/* The standby's link must be the better one for so long before the guest
 * moves: the ports of a switch that restarts do not come up together. */
#define KMR_NETWORK_HOLD_MS 3000u

/* The path from a TAP device to the wire. The numbers are sent in STATUS. */
enum kmr_link {
    KMR_LINK_NO_BRIDGE, /* The TAP device is not on a Linux bridge. */
    KMR_LINK_NO_UPLINK, /* The bridge has only TAP devices as ports. */
    KMR_LINK_DOWN,      /* The bridge or macvtap, or its uplinks, are down. */
    KMR_LINK_BLOCKED,   /* The TAP device or the uplinks do not forward. */
    KMR_LINK_UP,
    KMR_LINK_COUNT
};

/* Whether the peer's probes arrive. The numbers are sent in STATUS. */
enum kmr_probe {
    KMR_PROBE_PENDING,
    KMR_PROBE_RECEIVED,
    KMR_PROBE_LOST,
    KMR_PROBE_COUNT
};

struct kmr_nic {
    uint8_t id[KMR_MAC_BYTES];   /* from the guest's; equal on both nodes */
    char bridge[KMR_IFNAME_MAX]; /* the bridge's name, or "" */
    uint8_t bridge_mac[KMR_MAC_BYTES]; /* where probes go; all zero for none */
    uint8_t link;                      /* enum kmr_link */
    uint8_t probe;                     /* enum kmr_probe */
};

/*
 * One node's report. The two tokens name a probe session. A node changes its
 * token when one of its links changes, which voids all earlier results.
 */
struct kmr_network_report {
    uint64_t token;
    uint64_t peer_token; /* 0: there is no peer */
    uint64_t sent;       /* probes per NIC in this session */
    bool host_only;      /* A NIC uses NAT, or the like. */
    uint8_t count;
    struct kmr_nic nics[KMR_NICS_MAX];
};

/* The states are in order of increasing severity. */
#define KMR_NETWORK_STATES(X)                                              \
    X(OK, "ok")                                                            \
    X(UNCHECKED, "unchecked") /* No fault is known; no probes are sent. */ \
    X(HOST_ONLY, "host-only") /* The network ends at the host. */          \
    X(PROBING, "probing")     /* The first probes are in flight. */        \
    X(BLOCKED, "blocked")     /* A bridge port does not forward. */        \
    X(SEPARATE, "separate")   /* The probes are lost. */                   \
    X(STANDBY_DOWN, "standby-down")                                        \
    X(PRIMARY_DOWN, "primary-down")
enum kmr_network_state {
#define X(name, text) KMR_NETWORK_##name,
    KMR_NETWORK_STATES(X)
#undef X
};

/* Returns the text from the table above, as a static string. */
const char *kmr_network_state_text(enum kmr_network_state state);

/* The consequence for a handover. Of several NICs, the highest value counts. */
enum kmr_network_move {
    KMR_NETWORK_MOVE_ALLOWED,
    KMR_NETWORK_MOVE_WANTED,   /* Only the standby's node has the network. */
    KMR_NETWORK_MOVE_DEFERRED, /* until the first probes have arrived */
    KMR_NETWORK_MOVE_REFUSED
};

struct kmr_network_verdict {
    enum kmr_network_state state;
    enum kmr_network_move move;
    /*
     * The fault, or "". For UNCHECKED, it says why a fault would go unnoticed,
     * unless the guest has no NIC or no standby.
     */
    char reason[KMR_REASON_MAX];
};

/*
 * Compares the reports of the two nodes, and returns the verdict for the worst
 * NIC. `standby` is NULL if the guest has none.
 */
void kmr_network_evaluate(const struct kmr_network_report *primary,
                          const char *primary_node,
                          const struct kmr_network_report *standby,
                          const char *standby_node,
                          struct kmr_network_verdict *ret_verdict);

/* Makes UNCHECKED no objection, as it is with `network_probes = no`. */
void kmr_network_accept_unchecked(struct kmr_network_verdict *verdict);

/* Returns the peer's end of `nic` if the two exchange probes, else NULL. */
const struct kmr_nic *kmr_network_probe_target(
    const struct kmr_nic *nic, const struct kmr_network_report *peer);

/*
 * This node's end of the probes. It starts as zeroes with a random token.
 *
 * Loss is counted, not timed: a probe is lost if the peer reports through
 * corosync that it has sent it, and it has not arrived. So a node that is too
 * busy to send or to read probes raises no alarm.
 */
struct kmr_network_session {
    struct kmr_network_report report;
    uint64_t received[KMR_NICS_MAX]; /* the highest sequence number */
    unsigned quiet[KMR_NICS_MAX];    /* probes sent since one was received */
    uint64_t wanted_ms; /* since when the standby's link is better, or 0 */
    uint64_t down_ms;   /* since when a local link is down, or 0 */
};

/*
 * Sets the local links, at most KMR_NICS_MAX. Like the next three functions, it
 * returns true if the report must be sent to the peer.
 */
bool kmr_network_set_links(struct kmr_network_session *session,
                           const struct kmr_nic *nics, unsigned count);

/* Follows the session in the peer's last report. `peer` may be NULL. */
bool kmr_network_set_peer(struct kmr_network_session *session,
                          const struct kmr_network_report *peer);
/* Counts a round of probes. Their sequence number is the new `report.sent`. */
bool kmr_network_count_sent(struct kmr_network_session *session);

/* Updates the probe results. First pass in all probes that have arrived. */
bool kmr_network_count_lost(struct kmr_network_session *session,
                            const struct kmr_network_report *peer);

struct kmr_network_probe {
    uint64_t from_token, to_token;
    uint64_t sequence; /* from 1 */
    uint8_t nic[KMR_MAC_BYTES];
    char bridge[KMR_IFNAME_MAX]; /* where it has entered this host */
};

/* Counts a received probe, unless it belongs to another session. */
void kmr_network_receive(struct kmr_network_session *session,
                         const struct kmr_network_probe *probe);

/* Returns `move`, but ALLOWED for WANTED until that has lasted `hold_ms`. */
enum kmr_network_move kmr_network_debounce(struct kmr_network_session *session,
                                           enum kmr_network_move move,
                                           uint32_t hold_ms, uint64_t now_ms);

/* Returns true once a local link has been down for `hold_ms`. */
bool kmr_network_stays_down(struct kmr_network_session *session,
                            uint32_t hold_ms, uint64_t now_ms);

/*
 * Returns true if an earlier owner may still send from the guest's MAC address.
 */
bool kmr_network_is_contested(const struct kmr_record *record);

#endif
