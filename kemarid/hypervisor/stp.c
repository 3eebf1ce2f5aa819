/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The kernel's STP has no edge ports, and refuses to set a port's state while
 * it is on. So three requests turn it off, set the state, and turn it on. The
 * other ports keep their roles and states meanwhile. The kernel handles all
 * three within one system call, so not even a kill can leave STP off.
 */
#include "hypervisor/stp.h"

#include <linux/if_bridge.h>
#include <linux/rtnetlink.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include <glib.h>

#include "common/file.h"
#include "common/loop.h"
#include "hypervisor/bridge.h"

/* The kernel offers this program each bridge whose STP is turned on. */
#define STP_HELPER "/sbin/bridge-stp"
#define KERNEL_STP 1    /* of stp_state */
#define TICKS_PER_S 100 /* the unit of forward_delay */
#define THREADS_MAX 256 /* They pile up while the RTNL lock is held. */

struct stp_request {
    struct nlmsghdr header;
    struct ifinfomsg link;
    struct rtattr info, kind;
    char kind_name[8];
    struct rtattr data, state;
    uint32_t enabled;
};

struct port_request {
    struct nlmsghdr header;
    struct ifinfomsg link;
    struct rtattr info, state;
    uint8_t value, padding[3];
};

struct batch {
    struct stp_request off;
    struct port_request forward;
    struct stp_request on;
};

static atomic_int thread_count;

/* Returns -1 if the device has no such attribute. */
static int read_number(const char *device, const char *attribute)
{
    char text[32];

    return kmr_file_line(text, sizeof(text), KMR_SYS_NET "/%s/%s", device,
                         attribute)
               ? (int)strtol(text, NULL, 10)
               : -1;
}

static struct stp_request stp_request(int bridge, bool enabled)
{
    const size_t end = sizeof(struct stp_request);

    return (struct stp_request){
        .header = { .nlmsg_len = end,
                    .nlmsg_type = RTM_NEWLINK,
                    .nlmsg_flags = NLM_F_REQUEST },
        .link = { .ifi_index = bridge },
        .info = { end - offsetof(struct stp_request, info), IFLA_LINKINFO },
        .kind = { RTA_LENGTH(sizeof("bridge")), IFLA_INFO_KIND },
        .kind_name = "bridge",
        .data = { end - offsetof(struct stp_request, data), IFLA_INFO_DATA },
        .state = { RTA_LENGTH(sizeof(uint32_t)), IFLA_BR_STP_STATE },
        .enabled = enabled,
    };
}

static struct port_request forward_request(int port)
{
    const size_t end = sizeof(struct port_request);

    return (struct port_request){
        .header = { .nlmsg_len = end,
                    .nlmsg_type = RTM_SETLINK,
                    .nlmsg_flags = NLM_F_REQUEST },
        .link = { .ifi_family = AF_BRIDGE, .ifi_index = port },
        .info = { end - offsetof(struct port_request, info),
                  IFLA_PROTINFO | NLA_F_NESTED },
        .state = { RTA_LENGTH(sizeof(uint8_t)), IFLA_BRPORT_STATE },
        .value = BR_STATE_FORWARDING,
    };
}

/* A helper would keep STP off while it runs, and might take the bridge over. */
static bool can_skip(int stp_state)
{
    return stp_state == KERNEL_STP && access(STP_HELPER, F_OK) != 0;
}

static bool is_waiting(const char *port)
{
    int state = read_number(port, "brport/state");

    return (state == BR_STATE_LISTENING || state == BR_STATE_LEARNING) &&
           can_skip(read_number(port, "master/bridge/stp_state"));
}

/* Two batches at once would turn STP on between each other's requests. */
static void *skip_delay(void *data)
{
    static GMutex lock;
    g_autofree char *port = data;
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    int bridge = read_number(port, "master/ifindex");
    const struct batch batch = {
        .off = stp_request(bridge, false),
        .forward = forward_request(read_number(port, "ifindex")),
        .on = stp_request(bridge, true),
    };

    if (fd >= 0) {
        g_mutex_lock(&lock);
        if (bridge > 0 && is_waiting(port)) {
            send(fd, &batch, sizeof(batch), 0);
        }
        g_mutex_unlock(&lock);
        close(fd);
    }
    thread_count--;
    return NULL;
}

bool kmr_stp_has_blocked(const char *port)
{
    return read_number(port, "brport/state") == BR_STATE_BLOCKING;
}

void kmr_stp_skip_delay(const char *port)
{
    char *name;

    if (!is_waiting(port)) {
        return;
    }
    name = g_strdup(port);
    if (thread_count++ >= THREADS_MAX ||
        kmr_loop_thread(skip_delay, name) != 0) {
        thread_count--;
        g_free(name);
    }
}

unsigned kmr_stp_delay_s(const char *bridge)
{
    int ticks = read_number(bridge, "bridge/forward_delay");
    int stp_state = read_number(bridge, "bridge/stp_state");

    if (ticks < 0 || stp_state <= 0 || can_skip(stp_state)) {
        return 0;
    }
    /* A port listens for one forward delay, and learns for another. */
    return (unsigned)(((2 * ticks) + (TICKS_PER_S / 2)) / TICKS_PER_S);
}
