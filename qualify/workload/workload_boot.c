/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The test workload is the guest's only program, so it does the work of init:
 * it mounts file systems, loads modules and configures the network.
 */
#include "workload.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/*
 * With the kernel's minimum retransmission timeout of 200 ms, a lost segment
 * would dominate the failover time. The client's route needs the same value.
 */
#define RTO_MIN_MS 20

void workload_boot_mount(void)
{
    mkdir("/proc", 0755);
    mkdir("/sys", 0755);
    mkdir("/dev", 0755);
    mount("proc", "/proc", "proc", 0, NULL);
    mount("sysfs", "/sys", "sysfs", 0, NULL);
    mount("devtmpfs", "/dev", "devtmpfs", 0, NULL);
    int fd = open("/dev/console", O_RDWR | O_NOCTTY | O_CLOEXEC);
    if (fd >= 0) {
        dup2(fd, 0);
        dup2(fd, 1);
        dup2(fd, 2);
    }
}

void workload_boot_modules(const char *list, const char *options)
{
    char name[WORKLOAD_NAME_MAX];
    FILE *file = fopen(list, "re");

    if (!file) {
        return;
    }
    while (fgets(name, sizeof(name), file)) {
        char path[WORKLOAD_NAME_MAX + 16];
        name[strcspn(name, "\n")] = '\0';
        snprintf(path, sizeof(path), "/modules/%s", name);
        int fd = open(path, O_RDONLY | O_CLOEXEC);
        if (fd < 0 || (syscall(SYS_finit_module, fd, options, 0) < 0 &&
                       errno != EEXIST)) {
            workload_log("cannot load module %s: %s", name, strerror(errno));
        }
        if (fd >= 0) {
            close(fd);
        }
    }
    fclose(file);
}

int workload_boot_await(const char *path, int timeout_ms)
{
    for (int waited_ms = 0; waited_ms < timeout_ms; waited_ms += 10) {
        if (access(path, F_OK) == 0) {
            return 0;
        }
        nanosleep(&(struct timespec){ .tv_nsec = 10 * 1000 * 1000 }, NULL);
    }
    return -ETIMEDOUT;
}

/* Returns a NIC's MAC address as a number, or 0 on error. */
static unsigned long long mac_address(const char *nic)
{
    char path[64];
    unsigned byte[6] = { 0 };
    unsigned long long address = 0;
    FILE *file;

    snprintf(path, sizeof(path), "/sys/class/net/%.15s/address", nic);
    file = fopen(path, "re");
    if (file) {
        if (fscanf(file, "%x:%x:%x:%x:%x:%x", &byte[0], &byte[1], &byte[2],
                   &byte[3], &byte[4], &byte[5]) == 6) {
            for (unsigned i = 0; i < 6; i++) {
                address = address << 8 | byte[i];
            }
        }
        fclose(file);
    }
    return address;
}

/*
 * Finds the NIC with the lowest MAC address greater than *above. Stores its
 * name in `name` (IFNAMSIZ bytes), and its address in *above.
 */
static int find_next_nic(char *name, unsigned long long *above)
{
    DIR *dir = opendir("/sys/class/net");
    unsigned long long lowest = ~0ull;
    struct dirent *entry;

    if (!dir) {
        return -errno;
    }
    while ((entry = readdir(dir))) {
        unsigned long long address = mac_address(entry->d_name);
        if (address > *above && address < lowest) {
            snprintf(name, IFNAMSIZ, "%.15s", entry->d_name);
            lowest = address;
        }
    }
    closedir(dir);
    *above = lowest == ~0ull ? *above : lowest;
    return lowest == ~0ull ? -ENODEV : 0;
}

static void add_attribute(struct nlmsghdr *header, unsigned short type,
                          const void *data, size_t bytes)
{
    struct rtattr *attribute =
        (void *)((char *)header + NLMSG_ALIGN(header->nlmsg_len));

    attribute->rta_type = type;
    attribute->rta_len = (unsigned short)RTA_LENGTH(bytes);
    memcpy(RTA_DATA(attribute), data, bytes);
    header->nlmsg_len = NLMSG_ALIGN(header->nlmsg_len) +
                        (uint32_t)RTA_ALIGN(attribute->rta_len);
}

/* Does the same as "ip route replace SUBNET dev NIC src IP rto_min 20ms". */
static int set_rto_min(const struct workload_config *config, int index)
{
    struct {
        struct nlmsghdr header;
        struct rtmsg route;
        char attributes[128];
    } message = {
        .header = { .nlmsg_len = NLMSG_LENGTH(sizeof(struct rtmsg)),
                    .nlmsg_type = RTM_NEWROUTE,
                    .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE |
                                   NLM_F_REPLACE },
        .route = { .rtm_family = AF_INET,
                   .rtm_dst_len = (unsigned char)config->prefix,
                   .rtm_table = RT_TABLE_MAIN,
                   .rtm_protocol = RTPROT_KERNEL,
                   .rtm_scope = RT_SCOPE_LINK,
                   .rtm_type = RTN_UNICAST },
    };
    struct {
        struct rtattr attribute;
        uint32_t value;
    } metric = { { sizeof(metric), RTAX_RTO_MIN }, RTO_MIN_MS };
    struct {
        struct nlmsghdr header;
        struct nlmsgerr error;
        char rest[256];
    } reply;
    uint32_t mask = config->prefix ? htonl(~0u << (32 - config->prefix)) : 0;
    uint32_t subnet = config->ip.s_addr & mask;
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    int ret = 0;

    if (fd < 0) {
        return -errno;
    }
    add_attribute(&message.header, RTA_DST, &subnet, sizeof(subnet));
    add_attribute(&message.header, RTA_PREFSRC, &config->ip, 4);
    add_attribute(&message.header, RTA_OIF, &index, sizeof(index));
    add_attribute(&message.header, RTA_METRICS, &metric, sizeof(metric));
    if (send(fd, &message, message.header.nlmsg_len, 0) < 0) {
        ret = -errno;
    } else if (recv(fd, &reply, sizeof(reply), 0) <
               (ssize_t)NLMSG_LENGTH(sizeof(reply.error))) {
        ret = -EPROTO;
    } else {
        ret = reply.error.error;
    }
    close(fd);
    return ret;
}

static void set_address(struct ifreq *request, struct in_addr address)
{
    struct sockaddr_in name = { .sin_family = AF_INET, .sin_addr = address };

    memcpy(&request->ifr_addr, &name, sizeof(name));
}

static int bring_up(const char *nic, const struct workload_config *config)
{
    struct ifreq request = { 0 };
    struct in_addr mask = { config->prefix ? htonl(~0u << (32 - config->prefix))
                                           : 0 };
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    int ret = 0;

    if (fd < 0) {
        return -errno;
    }
    snprintf(request.ifr_name, IFNAMSIZ, "%.15s", nic);
    set_address(&request, config->ip);
    ret = ioctl(fd, SIOCSIFADDR, &request);
    set_address(&request, mask);
    ret = ret ? ret : ioctl(fd, SIOCSIFNETMASK, &request);
    memset(&request.ifr_addr, 0, sizeof(request.ifr_addr));
    request.ifr_flags = IFF_UP | IFF_RUNNING;
    ret = ret ? ret : ioctl(fd, SIOCSIFFLAGS, &request);
    ret = ret ? -errno : 0;
    close(fd);
    return ret;
}

/* Waits up to 2 s for `count` NICs to appear. */
static int wait_for_nics(unsigned count)
{
    char nic[IFNAMSIZ];

    for (int i = 0; i < 200; i++) {
        unsigned long long above = 0;
        unsigned found = 0;
        while (found < count && find_next_nic(nic, &above) == 0) {
            found++;
        }
        if (found == count) {
            return 0;
        }
        nanosleep(&(struct timespec){ .tv_nsec = 10 * 1000 * 1000 }, NULL);
    }
    return -ENODEV;
}

int workload_boot_network(const struct workload_config *config)
{
    char nic[IFNAMSIZ];
    struct workload_config local = { .prefix = 8, .has_ip = true };
    struct workload_config second = *config;
    unsigned long long above = 0;
    int ret;

    local.ip.s_addr = htonl(INADDR_LOOPBACK);
    bring_up("lo", &local);
    second.ip = config->ip2;
    ret = wait_for_nics(config->has_ip2 ? 2 : 1);
    for (const struct workload_config *current = config; ret == 0 && current;
         current = current == config && config->has_ip2 ? &second : NULL) {
        ret = find_next_nic(nic, &above);
        ret = ret ? ret : bring_up(nic, current);
        if (ret == 0 && !config->default_tcp) {
            int error = set_rto_min(current, (int)if_nametoindex(nic));
            if (error) {
                workload_log("cannot set rto_min: %s; blackouts will be longer",
                             strerror(-error));
            }
        }
    }
    return ret;
}
