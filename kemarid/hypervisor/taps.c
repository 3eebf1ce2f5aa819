/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Forwards unread frames from a QEMU's TAP devices to the guest's next QEMU.
 * taps.h explains why. */
#include "hypervisor/taps.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/if_packet.h>
#include <linux/if_tun.h>
#include <linux/sockios.h>
#include <linux/virtio_net.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "common/file.h"
#include "common/loop.h"

#define FRAME_MAX 9216 /* a jumbo frame; larger ones are dropped */
#define VNET_MAX 64    /* Current virtio-net headers have 10 to 20 bytes. */
#define STALE_MAX 4096 /* A TAP queue holds 500 to 1000 frames. */
#define ROUND_MAX 256  /* frames read per loop iteration */

/*
 * Each entry of a batch has a NIC ID, the length of the rest (u16, big-endian),
 * a virtio-net header for checksum offload, and the frame. The NIC ID is the
 * last five bytes of the MAC address: libvirt gives a TAP device the guest's
 * address with a different first byte.
 */
#define NIC_ID_LEN (ETH_ALEN - 1)
#define VNET_LEN sizeof(struct virtio_net_hdr)
#define HEAD_LEN (NIC_ID_LEN + 2)
#define ENTRY_MAX (HEAD_LEN + VNET_LEN + FRAME_MAX)

struct tap {
    struct kmr_taps *taps;
    int fd;
    int capture_fd; /* packet socket, or -1 until first used */
    char name[IFNAMSIZ];
    bool has_vnet; /* A virtio-net header precedes each frame. */
    uint8_t nic_id[NIC_ID_LEN];
    struct kmr_watch watch;
    char bridge[IFNAMSIZ]; /* the bridge to reattach to, or "" */
    unsigned bridge_index;
};

struct kmr_taps {
    kmr_taps_cb cb;
    void *user;
    size_t forwarded; /* bytes */
    int inject_fd;    /* packet socket, or -1 until first used */
    unsigned count;
    struct tap tap[KMR_TAPS_MAX];
    /* These are only listed: a frame sent to one would go onto the wire. */
    unsigned macvtap_count;
    char macvtap[KMR_TAPS_MAX][IFNAMSIZ];
};

/* ---- Sharing QEMU's descriptors ---- */

static void add_macvtap(struct kmr_taps *taps, unsigned ifindex)
{
    char name[IFNAMSIZ];

    if (taps->macvtap_count == KMR_TAPS_MAX || !if_indextoname(ifindex, name)) {
        return;
    }
    for (unsigned i = 0; i < taps->macvtap_count; i++) {
        if (strcmp(taps->macvtap[i], name) == 0) {
            return; /* A multiqueue NIC has several descriptors. */
        }
    }
    g_strlcpy(taps->macvtap[taps->macvtap_count++], name, IFNAMSIZ);
}

static bool query_tap(struct tap *tap)
{
    struct ifreq request;
    int flags = fcntl(tap->fd, F_GETFL);

    memset(&request, 0, sizeof(request));
    /* A blocking descriptor would stall the event loop. */
    if (flags < 0 || !(flags & O_NONBLOCK) ||
        ioctl(tap->fd, TUNGETIFF, &request) < 0 ||
        !(request.ifr_flags & IFF_TAP)) {
        return false;
    }
    memcpy(tap->name, request.ifr_name, IFNAMSIZ);
    tap->name[IFNAMSIZ - 1] = '\0';
    tap->has_vnet = (request.ifr_flags & IFF_VNET_HDR) != 0;
    /* On a TAP descriptor, this ioctl returns the device's MAC address. */
    if (ioctl(tap->fd, SIOCGIFHWADDR, &request) < 0) {
        return false;
    }
    memcpy(tap->nic_id, (uint8_t *)request.ifr_hwaddr.sa_data + 1, NIC_ID_LEN);
    return true;
}

static void duplicate_tap(struct kmr_taps *taps, int pidfd, int number)
{
    struct tap *tap = &taps->tap[taps->count];

    memset(tap, 0, sizeof(*tap));
    tap->taps = taps;
    tap->capture_fd = -1;
    tap->fd = (int)syscall(SYS_pidfd_getfd, pidfd, number, 0u);
    if (tap->fd < 0) {
        /* EBADF and ESRCH mean that QEMU has closed it meanwhile. */
        if (errno != EBADF && errno != ESRCH) {
            qb_log(LOG_WARNING,
                   "a guest's unread frames cannot be forwarded: "
                   "pidfd_getfd: %s",
                   strerror(errno));
        }
        return;
    }
    if (query_tap(tap)) {
        taps->count++;
    } else {
        close(tap->fd);
    }
}

int kmr_taps_open(const struct kmr_proc *proc, struct kmr_taps **ret_taps)
{
    struct kmr_taps *taps;
    int pidfd = kmr_proc_open(proc);
    g_auto(GStrv) fds = kmr_file_list("/proc/%d/fd", (int)proc->pid);

    if (pidfd < 0) {
        return pidfd;
    }
    taps = g_new0(struct kmr_taps, 1);
    taps->inject_fd = -1;
    for (char **fd = fds; *fd; fd++) {
        g_autofree char *path =
            g_strdup_printf("/proc/%d/fd/%s", (int)proc->pid, *fd);
        g_autofree char *target = g_file_read_link(path, NULL);
        unsigned ifindex;

        if (g_strcmp0(target, "/dev/net/tun") == 0 &&
            taps->count < KMR_TAPS_MAX) {
            duplicate_tap(taps, pidfd, atoi(*fd));
        } else if (target && sscanf(target, "/dev/tap%u", &ifindex) == 1) {
            add_macvtap(taps, ifindex);
        }
    }
    close(pidfd);
    *ret_taps = taps;
    return 0;
}

/* Runs a call that needs the kernel's RTNL lock, which can be held for long. */
static void run_in_thread(void *(*run)(void *), void *data)
{
    if (kmr_loop_thread(run, data) != 0) {
        run(data);
    }
}

/* Closing the last descriptor makes the kernel remove the device. */
static void *close_all(void *data)
{
    struct kmr_taps *taps = data;

    for (unsigned i = 0; i < taps->count; i++) {
        close(taps->tap[i].fd);
        if (taps->tap[i].capture_fd >= 0) {
            close(taps->tap[i].capture_fd);
        }
    }
    if (taps->inject_fd >= 0) {
        close(taps->inject_fd);
    }
    g_free(taps);
    return NULL;
}

void kmr_taps_close(struct kmr_taps *taps)
{
    if (taps) {
        kmr_taps_stop_forwarding(taps);
        kmr_loop_cancel(taps); /* Discard the batches that are still queued. */
        run_in_thread(close_all, taps);
    }
}

bool kmr_taps_have_fixed_name(const struct kmr_taps *taps)
{
    for (unsigned i = 0; i < taps->count; i++) {
        /* libvirt generates names of the form vnetN. */
        if (strncmp(taps->tap[i].name, "vnet", 4) != 0) {
            return true;
        }
    }
    return false;
}

/* ---- Reading frames on the old primary ---- */

/* Returns the virtio-net header's size, or -1. The guest's driver can change
 * the size at any time. */
static int vnet_len(const struct tap *tap)
{
    int len = 0;

    if (tap->has_vnet && ioctl(tap->fd, TUNGETVNETHDRSZ, &len) < 0) {
        return -1;
    }
    return len;
}

/* Reads one frame into `out` (ENTRY_MAX bytes) as a batch entry. Returns the
 * entry's length, 0 if no frame is left, or -1 if the frame was dropped. */
static int read_frame(struct tap *tap, int vnet, uint8_t *out)
{
    uint8_t buf[VNET_MAX + FRAME_MAX + 1];
    ssize_t len = read(tap->fd, buf, sizeof(buf));
    const uint8_t *frame;
    size_t size;

    if (len <= 0) {
        return 0;
    }
    if (vnet < 0 || vnet > VNET_MAX || len < vnet + ETH_HLEN ||
        len > vnet + FRAME_MAX) {
        return -1;
    }
    /* Keep only unicast frames for the guest. */
    frame = buf + vnet;
    if ((frame[0] & 1) || memcmp(frame + 1, tap->nic_id, NIC_ID_LEN) != 0) {
        return -1;
    }
    size = (size_t)(len - vnet);
    memcpy(out, tap->nic_id, NIC_ID_LEN);
    out[NIC_ID_LEN] = (uint8_t)((VNET_LEN + size) >> 8);
    out[NIC_ID_LEN + 1] = (uint8_t)(VNET_LEN + size);
    memset(out + HEAD_LEN, 0, VNET_LEN);
    if (vnet >= (int)VNET_LEN) {
        memcpy(out + HEAD_LEN, buf, VNET_LEN);
    }
    memcpy(out + HEAD_LEN + VNET_LEN, frame, size);
    return (int)(HEAD_LEN + VNET_LEN + size);
}

struct batch {
    size_t len;
    uint8_t data[KMR_TAPS_BATCH_MAX];
};

static void handle_batch(void *owner, void *payload)
{
    struct kmr_taps *taps = owner;
    struct batch *batch = payload;

    taps->cb(batch->data, batch->len, taps->user);
}

/*
 * Posts one batch of frames. Reading ends when the TAP device is empty, another
 * frame might not fit, or KMR_TAPS_BYTES_MAX have been forwarded in total.
 */
static void on_readable(void *data)
{
    g_autofree struct batch *batch = g_new0(struct batch, 1);
    struct tap *tap = data;
    struct kmr_taps *taps = tap->taps;
    int vnet = vnet_len(tap);
    int got = 1;

    /* ROUND_MAX ends the loop even in a flood of dropped frames. */
    for (unsigned n = 0;
         n < ROUND_MAX && got != 0 && taps->forwarded < KMR_TAPS_BYTES_MAX &&
         batch->len + ENTRY_MAX <= sizeof(batch->data);
         n++) {
        got = read_frame(tap, vnet, batch->data + batch->len);
        if (got > 0) {
            batch->len += (size_t)got;
            taps->forwarded += (size_t)got;
        }
    }
    if (batch->len != 0) {
        kmr_loop_post(taps, handle_batch, g_steal_pointer(&batch));
    }
    /* `broken` means that the descriptor has reported an error or a hang-up. */
    if (tap->watch.broken || taps->forwarded >= KMR_TAPS_BYTES_MAX) {
        kmr_watch_stop(&tap->watch);
    }
}

void kmr_taps_start_forwarding(struct kmr_taps *taps, kmr_taps_cb cb,
                               void *user)
{
    taps->cb = cb;
    taps->user = user;
    for (struct tap *tap = taps->tap; tap < taps->tap + taps->count; tap++) {
        kmr_watch_start(&tap->watch, tap->fd, on_readable, tap);
    }
}

void kmr_taps_stop_forwarding(struct kmr_taps *taps)
{
    for (unsigned i = 0; i < taps->count; i++) {
        kmr_watch_stop(&taps->tap[i].watch);
    }
    taps->forwarded = 0;
}

/* ---- Preparing the standby ---- */

/* Makes a bridge forget the port on which it last saw each MAC address. */
static void *flush_bridge(void *data)
{
    char *path = data;
    int fd = open(path, O_WRONLY | O_CLOEXEC);

    /* Without a Linux bridge this fails, and clients simply retransmit. */
    if (fd >= 0) {
        (void)!write(fd, "1", 1);
        close(fd);
    }
    g_free(path);
    return NULL;
}

void kmr_taps_prepare_takeover(struct kmr_taps *taps)
{
    uint8_t stale[ENTRY_MAX];

    for (unsigned i = 0; i < taps->count; i++) {
        for (unsigned n = 0; n < STALE_MAX; n++) {
            /* The frame is dropped, so the header's size does not matter. */
            if (read_frame(&taps->tap[i], 0, stale) == 0) {
                break;
            }
        }
        run_in_thread(flush_bridge,
                      g_strdup_printf("/sys/class/net/%s/master/bridge/flush",
                                      taps->tap[i].name));
    }
}

/* ---- Reattaching to a recreated bridge ---- */

struct join {
    char bridge[IFNAMSIZ];
    int tap; /* the TAP device's ifindex */
};

static void *join_bridge(void *data)
{
    struct join *join = data;
    struct ifreq request = { .ifr_ifindex = join->tap };
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    memcpy(request.ifr_name, join->bridge, IFNAMSIZ);
    if (fd >= 0) {
        (void)!ioctl(fd, SIOCBRADDIF, &request); /* The next check retries. */
        close(fd);
    }
    g_free(join);
    return NULL;
}

/* Returns the number in /sys/class/net/NAME/FILE, or 0. */
static unsigned read_sysfs_number(const char *name, const char *file)
{
    char text[16];

    kmr_file_line(text, sizeof(text), "/sys/class/net/%s/%s", name, file);
    return (unsigned)strtoul(text, NULL, 10);
}

/*
 * Returns true if the device has a master. A Linux bridge is remembered for
 * reattaching, unless the port has VLAN or isolation settings that would be
 * lost.
 */
static bool find_bridge(struct tap *tap)
{
    unsigned index = read_sysfs_number(tap->name, "master/ifindex");

    if (index == 0) {
        return false;
    }
    tap->bridge_index = index;
    /* A master without a hello_time is not a Linux bridge. */
    if (read_sysfs_number(tap->name, "master/bridge/hello_time") == 0 ||
        read_sysfs_number(tap->name, "master/bridge/vlan_filtering") != 0 ||
        read_sysfs_number(tap->name, "brport/isolated") != 0 ||
        !if_indextoname(index, tap->bridge)) {
        tap->bridge[0] = '\0';
    }
    return true;
}

void kmr_taps_reattach(struct kmr_taps *taps)
{
    for (unsigned i = 0; i < taps->count; i++) {
        struct tap *tap = &taps->tap[i];
        unsigned index;

        /*
         * Remember an attached device's bridge. Skip the device then, or if no
         * bridge is known.
         */
        if (find_bridge(tap) || tap->bridge[0] == '\0') {
            continue;
        }
        index = read_sysfs_number(tap->bridge, "ifindex");
        /* The same name with a new ifindex is a recreated bridge. */
        if (index != 0 && index != tap->bridge_index) {
            struct join *join = g_new0(struct join, 1);

            qb_log(LOG_WARNING, "bridge %s was recreated: reattaching %s",
                   tap->bridge, tap->name);
            memcpy(join->bridge, tap->bridge, IFNAMSIZ);
            join->tap = (int)read_sysfs_number(tap->name, "ifindex");
            run_in_thread(join_bridge, join);
        }
    }
}

/* ---- Injecting frames on the new primary ---- */

static const struct tap *find_tap(const struct kmr_taps *taps,
                                  const uint8_t *nic_id)
{
    for (unsigned i = 0; i < taps->count; i++) {
        if (memcmp(taps->tap[i].nic_id, nic_id, NIC_ID_LEN) == 0) {
            return &taps->tap[i];
        }
    }
    return NULL;
}

unsigned kmr_taps_names(const struct kmr_taps *taps, const char **ret_names,
                        unsigned max)
{
    unsigned count = 0;

    if (!taps) {
        return 0;
    }
    for (; count < MIN(taps->macvtap_count, max); count++) {
        ret_names[count] = taps->macvtap[count];
    }
    for (unsigned i = 0; i < taps->count && count < max; i++) {
        /* A multiqueue NIC has several descriptors, but is listed once. */
        if (find_tap(taps, taps->tap[i].nic_id) == &taps->tap[i]) {
            ret_names[count++] = taps->tap[i].name;
        }
    }
    return count;
}

/*
 * Opens the socket for injection once, because closing it takes milliseconds.
 */
static bool open_inject_socket(struct kmr_taps *taps)
{
    int on = 1;

    if (taps->inject_fd >= 0) {
        return true;
    }
    taps->inject_fd =
        socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (taps->inject_fd >= 0 &&
        setsockopt(taps->inject_fd, SOL_PACKET, PACKET_VNET_HDR, &on,
                   sizeof(on)) == 0) {
        return true;
    }
    qb_log(LOG_WARNING,
           "cannot open a packet socket to inject frames into a guest: %s",
           strerror(errno));
    if (taps->inject_fd >= 0) {
        close(taps->inject_fd);
        taps->inject_fd = -1;
    }
    return false;
}

unsigned kmr_taps_inject(struct kmr_taps *taps, const uint8_t *batch,
                         size_t len)
{
    unsigned done = 0;

    if (!open_inject_socket(taps)) {
        return 0;
    }
    while (len >= HEAD_LEN) {
        const struct tap *tap = find_tap(taps, batch);
        size_t size = (size_t)batch[NIC_ID_LEN] << 8 | batch[NIC_ID_LEN + 1];
        struct sockaddr_ll to = { .sll_family = AF_PACKET,
                                  .sll_halen = ETH_ALEN };

        if (size > len - HEAD_LEN || size < VNET_LEN + ETH_HLEN) {
            break;
        }
        if (tap) {
            to.sll_ifindex = (int)if_nametoindex(tap->name);
            done += sendto(taps->inject_fd, batch + HEAD_LEN, size, 0,
                           (struct sockaddr *)&to, sizeof(to)) > 0;
        }
        batch += HEAD_LEN + size;
        len -= HEAD_LEN + size;
    }
    return done;
}

/* ---- Probing the guest's port ---- */

static struct tap *find_by_name(struct kmr_taps *taps, const char *name)
{
    for (unsigned i = 0; taps && i < taps->count; i++) {
        if (strcmp(taps->tap[i].name, name) == 0) {
            return &taps->tap[i];
        }
    }
    return NULL;
}

void kmr_taps_set_mac(struct kmr_taps *taps, const char *name,
                      const uint8_t *mac)
{
    for (unsigned i = 0; i < taps->count; i++) {
        if (strcmp(taps->tap[i].name, name) == 0) {
            memcpy(taps->tap[i].nic_id, mac + 1, NIC_ID_LEN);
        }
    }
}

void kmr_taps_send(struct kmr_taps *taps, const char *name,
                   const uint8_t *frame, size_t len)
{
    const struct tap *tap = find_by_name(taps, name);
    int vnet = tap ? vnet_len(tap) : -1;
    uint8_t header[VNET_MAX] = { 0 };
    struct iovec parts[] = { { header, (size_t)vnet }, { (void *)frame, len } };

    if (vnet >= 0 && vnet <= VNET_MAX) {
        (void)!writev(tap->fd, parts, G_N_ELEMENTS(parts));
    }
}

/* Only a socket for all protocols sees the frames that leave a device. */
static int open_capture(const char *name, uint16_t type)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_H | BPF_ABS,
                 (uint32_t)(SKF_AD_OFF + SKF_AD_PROTOCOL)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, type, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, ETH_ZLEN),
        BPF_STMT(BPF_RET | BPF_K, 0),
    };
    struct sock_fprog filter = { G_N_ELEMENTS(code), code };
    struct sockaddr_ll device = { .sll_family = AF_PACKET,
                                  .sll_protocol = htons(ETH_P_ALL),
                                  .sll_ifindex = (int)if_nametoindex(name) };
    int fd =
        device.sll_ifindex
            ? socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)
            : -1;

    if (fd >= 0 &&
        (setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &filter,
                    sizeof(filter)) != 0 ||
         bind(fd, (struct sockaddr *)&device, sizeof(device)) != 0)) {
        close(fd);
        return -1;
    }
    return fd;
}

int kmr_taps_capture(struct kmr_taps *taps, const char *name, uint16_t type)
{
    struct tap *tap = find_by_name(taps, name);

    if (tap && tap->capture_fd < 0) {
        tap->capture_fd = open_capture(name, type);
    }
    return tap ? tap->capture_fd : -1;
}
