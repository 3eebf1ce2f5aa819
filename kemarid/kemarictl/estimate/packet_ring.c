/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Records packets in a ring of packet(7); see packet_ring.h. */
#include "kemarictl/estimate/packet_ring.h"

#include <arpa/inet.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <sys/mman.h>
#include <sys/socket.h>

#include <glib.h>

#include "common/clock.h"
#include "kemarictl/estimate/dialogs.h"
#include "kemarictl/util/fd.h"

#define FRAME_BYTES 256u /* for the kernel's header, and the packet's */
#define FRAMES 16384u
#define BLOCK_BYTES 4096u
#define RING_BYTES ((size_t)FRAME_BYTES * FRAMES)

struct kmr_ctl_packet_ring {
    uint8_t *frames; /* The mapping keeps the socket open. */
    bool macvtap;
    double began_s;
};

/* The kernel stamps the packets with the wall clock. */
static double now_s(void)
{
    return (double)kmr_wall_us() / 1e6;
}

struct kmr_ctl_packet_ring *kmr_ctl_packet_ring_open(const char *device,
                                                     bool macvtap)
{
    const struct tpacket_req request = {
        .tp_block_size = BLOCK_BYTES,
        .tp_block_nr = RING_BYTES / BLOCK_BYTES,
        .tp_frame_size = FRAME_BYTES,
        .tp_frame_nr = FRAMES,
    };
    const struct sockaddr_ll address = {
        .sll_family = AF_PACKET,
        .sll_protocol = htons(ETH_P_ALL),
        .sll_ifindex = (int)if_nametoindex(device),
    };
    const int version = TPACKET_V2;
    /* With the protocol 0, it gets nothing until it is bound to the device. */
    KMR_CTL_FD_AUTO int fd = socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    struct kmr_ctl_packet_ring ring = { .macvtap = macvtap };

    if (fd < 0 || address.sll_ifindex == 0 ||
        setsockopt(fd, SOL_PACKET, PACKET_VERSION, &version, sizeof(version)) ||
        setsockopt(fd, SOL_PACKET, PACKET_RX_RING, &request, sizeof(request)) ||
        bind(fd, (const struct sockaddr *)&address, sizeof(address))) {
        return NULL;
    }
    ring.began_s = now_s();
    ring.frames = mmap(NULL, RING_BYTES, PROT_READ, MAP_SHARED, fd, 0);
    return ring.frames == MAP_FAILED ? NULL : g_memdup2(&ring, sizeof(ring));
}

/* Returns false if the kernel has not filled the frame. */
static bool read_frame(const struct kmr_ctl_packet_ring *ring, size_t index,
                       struct kmr_ctl_dialogs_packet *ret_packet)
{
    const uint8_t *frame = ring->frames + index * FRAME_BYTES;
    const struct tpacket2_hdr *header = (const void *)frame;
    const struct sockaddr_ll *address =
        (const void *)(frame + TPACKET_ALIGN(sizeof(*header)));

    if (!(__atomic_load_n(&header->tp_status, __ATOMIC_ACQUIRE) &
          TP_STATUS_USER)) {
        return false;
    }
    *ret_packet = (struct kmr_ctl_dialogs_packet){
        .time_s = header->tp_sec + header->tp_nsec / 1e9,
        /*
         * What the guest sends is incoming on a TAP device, but outgoing on a
         * macvtap device.
         */
        .from_guest =
            (address->sll_pkttype == PACKET_OUTGOING) == ring->macvtap,
        .protocol = ntohs(address->sll_protocol),
        .data = frame + header->tp_net,
        .captured = header->tp_snaplen,
        .bytes = header->tp_len,
    };
    return true;
}

void kmr_ctl_packet_ring_finish(struct kmr_ctl_packet_ring *ring,
                                struct kmr_ctl_cost_sample *sample)
{
    struct kmr_ctl_dialogs dialogs = { 0 };
    struct kmr_ctl_dialogs_packet packet = { 0 };
    size_t count = 0;

    for (; count < FRAMES && read_frame(ring, count, &packet); count++) {
        kmr_ctl_dialogs_add(&dialogs, &packet);
    }
    /* A full ring has missed the later packets. */
    kmr_ctl_dialogs_finish(&dialogs,
                           (count == FRAMES ? packet.time_s : now_s()) -
                               ring->began_s,
                           sample);
    munmap(ring->frames, RING_BYTES);
    g_free(ring);
}
