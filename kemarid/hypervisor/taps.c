/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Passes unread frames from a QEMU's taps on to the guest's next QEMU. */
#include "hypervisor/taps.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/if_packet.h>
#include <linux/if_tun.h>
#include <linux/sockios.h>
#include <linux/virtio_net.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <qb/qblog.h>

#include "common/file.h"
#include "common/loop.h"

#define FRAME_MAX 9216 /* a jumbo frame's; larger ones are the host's own */
#define VNET_MAX 64    /* of a header; today's have 10 to 20 */
#define STALE_MAX 4096 /* frames: a tap's queue holds 500 to 1000 */
#define ROUND_MAX 256  /* frames looked at before others have their turn */

/*
 * A frame in a blob: the card, u16 length of what follows (big-endian), the
 * virtio header of the kernel (checksums to be made), the frame. libvirt
 * gives a tap its guest's MAC address, but for the first byte.
 */
#define CARD_LEN (ETH_ALEN - 1)
#define VNET_LEN sizeof(struct virtio_net_hdr)
#define HEAD_LEN (CARD_LEN + 2)
#define TAKEN_MAX (HEAD_LEN + VNET_LEN + FRAME_MAX)

struct tap {
    struct kmr_taps *taps;
    int fd;
    char name[IFNAMSIZ];
    bool has_vnet; /* a header before each frame */
    uint8_t card[CARD_LEN];
    struct kmr_watch watch;
    char bridge[IFNAMSIZ]; /* the last one that it was on, or "" */
    unsigned bridge_index;
};

struct kmr_taps {
    kmr_taps_cb cb;
    void *user;
    size_t passed; /* bytes */
    int out;       /* into the guest; -1: not needed so far */
    unsigned count;
    struct tap tap[KMR_TAPS_MAX];
};

/* ---- sharing them ---- */

static bool is_tap(pid_t pid, const char *fd)
{
    g_autofree char *path = g_strdup_printf("/proc/%d/fd/%s", (int)pid, fd);
    g_autofree char *target = g_file_read_link(path, NULL);

    return g_strcmp0(target, "/dev/net/tun") == 0;
}

static bool describe(struct tap *tap)
{
    struct ifreq request;
    int flags = fcntl(tap->fd, F_GETFL);

    memset(&request, 0, sizeof(request));
    /* A read that blocks would be ours, in the loop. */
    if (flags < 0 || !(flags & O_NONBLOCK) ||
        ioctl(tap->fd, TUNGETIFF, &request) < 0 ||
        !(request.ifr_flags & IFF_TAP)) {
        return false;
    }
    memcpy(tap->name, request.ifr_name, IFNAMSIZ);
    tap->name[IFNAMSIZ - 1] = '\0';
    tap->has_vnet = (request.ifr_flags & IFF_VNET_HDR) != 0;
    /* Of a tap this ioctl reads the interface. */
    if (ioctl(tap->fd, SIOCGIFHWADDR, &request) < 0) {
        return false;
    }
    memcpy(tap->card, (uint8_t *)request.ifr_hwaddr.sa_data + 1, CARD_LEN);
    return true;
}

static void share(struct kmr_taps *taps, int pidfd, int number)
{
    struct tap *tap = &taps->tap[taps->count];

    memset(tap, 0, sizeof(*tap));
    tap->taps = taps;
    tap->fd = (int)syscall(SYS_pidfd_getfd, pidfd, number, 0u);
    if (tap->fd < 0) {
        return; /* closed meanwhile */
    }
    if (describe(tap)) {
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
    taps->out = -1;
    for (char **fd = fds; *fd && taps->count < KMR_TAPS_MAX; fd++) {
        if (is_tap(proc->pid, *fd)) {
            share(taps, pidfd, atoi(*fd));
        }
    }
    close(pidfd);
    *ret_taps = taps;
    return 0;
}

/* Not in the loop: the kernel's lock of the network can be held for long. */
static void aside(void *(*run)(void *), void *data)
{
    if (kmr_loop_thread(run, data) != 0) {
        run(data);
    }
}

/* The last one to close a tap has the kernel remove the interface. */
static void *close_all(void *data)
{
    struct kmr_taps *taps = data;

    for (unsigned i = 0; i < taps->count; i++) {
        close(taps->tap[i].fd);
    }
    if (taps->out >= 0) {
        close(taps->out);
    }
    g_free(taps);
    return NULL;
}

void kmr_taps_close(struct kmr_taps *taps)
{
    if (taps) {
        kmr_taps_stop_forwarding(taps);
        kmr_loop_cancel(taps);
        aside(close_all, taps);
    }
}

bool kmr_taps_have_fixed_name(const struct kmr_taps *taps)
{
    for (unsigned i = 0; i < taps->count; i++) {
        if (strncmp(taps->tap[i].name, "vnet", 4) != 0) {
            return true;
        }
    }
    return false;
}

/* ---- out of the old one ---- */

/* Of the header; the guest's driver has a say in it, at any time. */
static int vnet_len(const struct tap *tap)
{
    int len = 0;

    if (tap->has_vnet && ioctl(tap->fd, TUNGETVNETHDRSZ, &len) < 0) {
        return -1;
    }
    return len;
}

/* One frame as it goes into a blob; 0: nothing more, -1: not to be kept. */
static int take(struct tap *tap, int vnet, uint8_t *out)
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
    /* The guest's own address: its first byte is not the tap's. */
    frame = buf + vnet;
    if ((frame[0] & 1) || memcmp(frame + 1, tap->card, CARD_LEN) != 0) {
        return -1;
    }
    size = (size_t)(len - vnet);
    memcpy(out, tap->card, CARD_LEN);
    out[CARD_LEN] = (uint8_t)((VNET_LEN + size) >> 8);
    out[CARD_LEN + 1] = (uint8_t)(VNET_LEN + size);
    memset(out + HEAD_LEN, 0, VNET_LEN);
    if (vnet >= (int)VNET_LEN) {
        memcpy(out + HEAD_LEN, buf, VNET_LEN);
    }
    memcpy(out + HEAD_LEN + VNET_LEN, frame, size);
    return (int)(HEAD_LEN + VNET_LEN + size);
}

struct blob {
    size_t len;
    uint8_t data[KMR_TAPS_BATCH_MAX];
};

static void take_blob(void *owner, void *letter)
{
    struct kmr_taps *taps = owner;
    struct blob *blob = letter;

    taps->cb(blob->data, blob->len, taps->user);
}

static void readable(void *data)
{
    g_autofree struct blob *blob = g_new0(struct blob, 1);
    struct tap *tap = data;
    struct kmr_taps *taps = tap->taps;
    int vnet = vnet_len(tap);
    int got = 1;

    /* What is not kept, as broadcasts, may come for as long as we read. */
    for (unsigned n = 0;
         n < ROUND_MAX && got != 0 && taps->passed < KMR_TAPS_BYTES_MAX &&
         blob->len + TAKEN_MAX <= sizeof(blob->data);
         n++) {
        got = take(tap, vnet, blob->data + blob->len);
        if (got > 0) {
            blob->len += (size_t)got;
            taps->passed += (size_t)got;
        }
    }
    if (blob->len != 0) {
        kmr_loop_post(taps, take_blob, g_steal_pointer(&blob));
    }
    if (tap->watch.broken || taps->passed >= KMR_TAPS_BYTES_MAX) {
        kmr_watch_stop(&tap->watch);
    }
}

void kmr_taps_start_forwarding(struct kmr_taps *taps, kmr_taps_cb cb,
                               void *user)
{
    taps->cb = cb;
    taps->user = user;
    for (struct tap *tap = taps->tap; tap < taps->tap + taps->count; tap++) {
        kmr_watch_start(&tap->watch, tap->fd, readable, tap);
    }
}

void kmr_taps_stop_forwarding(struct kmr_taps *taps)
{
    for (unsigned i = 0; i < taps->count; i++) {
        kmr_watch_stop(&taps->tap[i].watch);
    }
    taps->passed = 0;
}

/* ---- into the new one ---- */

static void *flush_bridge(void *data)
{
    char *path = data;
    int fd = open(path, O_WRONLY | O_CLOEXEC);

    /* No bridge of the kernel's, no matter: the client asks again. */
    if (fd >= 0) {
        (void)!write(fd, "1", 1);
        close(fd);
    }
    g_free(path);
    return NULL;
}

void kmr_taps_prepare_takeover(struct kmr_taps *taps)
{
    uint8_t stale[TAKEN_MAX];

    for (unsigned i = 0; i < taps->count; i++) {
        for (unsigned n = 0; n < STALE_MAX; n++) {
            /* dropped, so how long its header is does not matter */
            if (take(&taps->tap[i], 0, stale) == 0) {
                break;
            }
        }
        aside(flush_bridge,
              g_strdup_printf("/sys/class/net/%s/master/bridge/flush",
                              taps->tap[i].name));
    }
}

/* ---- on its bridge ---- */

struct join {
    char bridge[IFNAMSIZ];
    int tap;
};

static void *join_bridge(void *data)
{
    struct join *join = data;
    struct ifreq request = { .ifr_ifindex = join->tap };
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    memcpy(request.ifr_name, join->bridge, IFNAMSIZ);
    if (fd >= 0) {
        (void)!ioctl(fd, SIOCBRADDIF, &request); /* else the next time */
        close(fd);
    }
    g_free(join);
    return NULL;
}

/* A number in /sys/class/net/NAME/FILE; 0 without one. */
static unsigned number_of(const char *name, const char *file)
{
    char text[16];

    kmr_file_line(text, sizeof(text), "/sys/class/net/%s/%s", name, file);
    return (unsigned)strtoul(text, NULL, 10);
}

/* Is it on something? A bridge whose ports have no settings of their own is
 * remembered: it can be put on that again. */
static bool find_bridge(struct tap *tap)
{
    unsigned index = number_of(tap->name, "master/ifindex");

    if (index == 0) {
        return false;
    }
    tap->bridge_index = index;
    if (number_of(tap->name, "master/bridge/hello_time") == 0 ||
        number_of(tap->name, "master/bridge/vlan_filtering") != 0 ||
        number_of(tap->name, "brport/isolated") != 0 ||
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

        if (find_bridge(tap) || tap->bridge[0] == '\0') {
            continue;
        }
        index = number_of(tap->bridge, "ifindex");
        if (index != 0 && index != tap->bridge_index) {
            struct join *join = g_new0(struct join, 1);

            qb_log(LOG_WARNING, "%s was made anew: %s is put on it again",
                   tap->bridge, tap->name);
            memcpy(join->bridge, tap->bridge, IFNAMSIZ);
            join->tap = (int)number_of(tap->name, "ifindex");
            aside(join_bridge, join);
        }
    }
}

static const struct tap *card_of(const struct kmr_taps *taps,
                                 const uint8_t *card)
{
    for (unsigned i = 0; i < taps->count; i++) {
        if (memcmp(taps->tap[i].card, card, CARD_LEN) == 0) {
            return &taps->tap[i];
        }
    }
    return NULL;
}

unsigned kmr_taps_names(const struct kmr_taps *taps, const char **ret_names,
                        unsigned most)
{
    unsigned count = 0;

    for (unsigned i = 0; i < taps->count && count < most; i++) {
        if (card_of(taps, taps->tap[i].card) == &taps->tap[i]) {
            ret_names[count++] = taps->tap[i].name;
        }
    }
    return count;
}

/* Kept: closing one takes the kernel milliseconds. */
static bool open_out(struct kmr_taps *taps)
{
    int on = 1;

    if (taps->out >= 0) {
        return true;
    }
    taps->out = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (taps->out >= 0 && setsockopt(taps->out, SOL_PACKET, PACKET_VNET_HDR,
                                     &on, sizeof(on)) == 0) {
        return true;
    }
    qb_log(LOG_WARNING, "can't put frames into a guest: %s", strerror(errno));
    if (taps->out >= 0) {
        close(taps->out);
        taps->out = -1;
    }
    return false;
}

unsigned kmr_taps_inject(struct kmr_taps *taps, const uint8_t *blob, size_t len)
{
    unsigned done = 0;

    if (!open_out(taps)) {
        return 0;
    }
    while (len >= HEAD_LEN) {
        const struct tap *tap = card_of(taps, blob);
        size_t size = (size_t)blob[CARD_LEN] << 8 | blob[CARD_LEN + 1];
        struct sockaddr_ll to = { .sll_family = AF_PACKET,
                                  .sll_halen = ETH_ALEN };

        if (size > len - HEAD_LEN || size < VNET_LEN + ETH_HLEN) {
            break;
        }
        if (tap) {
            to.sll_ifindex = (int)if_nametoindex(tap->name);
            done += sendto(taps->out, blob + HEAD_LEN, size, 0,
                           (struct sockaddr *)&to, sizeof(to)) > 0;
        }
        blob += HEAD_LEN + size;
        len -= HEAD_LEN + size;
    }
    return done;
}
