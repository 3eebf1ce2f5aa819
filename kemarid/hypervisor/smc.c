/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks the kernel about SMC sockets, through sock_diag(7). */
#include "hypervisor/smc.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/utsname.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <glib.h>
#include <linux/rtnetlink.h>
#include <linux/smc_diag.h>
#include <linux/sock_diag.h>

#include "common/file.h"

/* With Linux 6.1 and soft-RoCE, connect() hangs in smc_wr_drain_cq(). */
#define OLDEST_KERNEL "6.12"
#define PROTOCOL_SMC 256 /* IPPROTO_SMC, which older headers lack */
#define STATE_ACTIVE 1   /* SMC_ACTIVE in Linux's net/smc/smc.h */
#define SOCKETS_MAX 64   /* A stream has at most 17 connections. */
#define DUMP_BYTES 32768 /* the largest datagram of a netlink dump */

/* The SMC sockets of one process, and what is known about them. */
struct sockets {
    unsigned long long inodes[SOCKETS_MAX];
    unsigned count;
    struct kmr_transport_status transport;
};

char *kmr_smc_uri(const char *uri, enum kmr_transport transport)
{
    return g_strconcat(uri, transport == KMR_TRANSPORT_SMC_R ? ",smc=on" : "",
                       NULL);
}

static void find_sockets(pid_t pid, struct sockets *sockets)
{
    g_auto(GStrv) fds = kmr_file_list("/proc/%d/fd", (int)pid);

    for (char **fd = fds; *fd && sockets->count < SOCKETS_MAX; fd++) {
        g_autofree char *path = g_strdup_printf("/proc/%d/fd/%s", pid, *fd);
        g_autofree char *target = g_file_read_link(path, NULL);
        unsigned long long inode;
        char name[32] = "";

        /* Ask only sockets, because a file's server may be unreachable. */
        if (target && sscanf(target, "socket:[%llu]", &inode) == 1 &&
            getxattr(path, "system.sockprotoname", name, sizeof(name) - 1) >
                0 &&
            strstr(name, "SMC")) {
            sockets->inodes[sockets->count++] = inode;
        }
    }
}

/* If the peer has declined, its diagnosis says more than the local reason. */
static uint32_t fallback_code(struct nlmsghdr *header)
{
    int left = (int)NLMSG_PAYLOAD(header, sizeof(struct smc_diag_msg));
    struct smc_diag_msg *msg = NLMSG_DATA(header);

    for (struct rtattr *attr = (void *)(msg + 1); RTA_OK(attr, left);
         attr = RTA_NEXT(attr, left)) {
        const struct smc_diag_fallback *why = RTA_DATA(attr);

        if (attr->rta_type == SMC_DIAG_FALLBACK &&
            RTA_PAYLOAD(attr) >= sizeof(*why)) {
            return why->peer_diagnosis ? why->peer_diagnosis : why->reason;
        }
    }
    return 0;
}

static void note_socket(struct nlmsghdr *header, struct sockets *sockets)
{
    struct kmr_transport_status *transport = &sockets->transport;
    struct smc_diag_msg msg;

    /* Netlink aligns to four bytes, and this structure needs eight. */
    memcpy(&msg, NLMSG_DATA(header), sizeof(msg));
    for (unsigned i = 0; i < sockets->count; i++) {
        if (sockets->inodes[i] != msg.diag_inode ||
            msg.diag_state != STATE_ACTIVE) {
            continue;
        }
        if (msg.diag_mode == SMC_DIAG_MODE_FALLBACK_TCP) {
            transport->used = KMR_TRANSPORT_TCP;
            transport->fallback = fallback_code(header);
        } else if (msg.diag_mode == SMC_DIAG_MODE_SMCR &&
                   transport->used == KMR_TRANSPORT_UNKNOWN) {
            transport->used = KMR_TRANSPORT_SMC_R;
        }
    }
}

/* The kernel prepares each datagram in the call before, so none is awaited. */
static int read_dump(int fd, struct sockets *sockets)
{
    g_autofree void *buffer = g_malloc(DUMP_BYTES);
    ssize_t left;

    while ((left = recv(fd, buffer, DUMP_BYTES, MSG_DONTWAIT)) >= 0) {
        for (struct nlmsghdr *header = buffer; NLMSG_OK(header, left);
             header = NLMSG_NEXT(header, left)) {
            if (header->nlmsg_type == NLMSG_DONE) {
                return 0;
            }
            if (header->nlmsg_type != SOCK_DIAG_BY_FAMILY ||
                header->nlmsg_len < NLMSG_LENGTH(sizeof(struct smc_diag_msg))) {
                return -EPROTONOSUPPORT;
            }
            note_socket(header, sockets);
        }
    }
    return -errno;
}

/* Sets the transport of `sockets`. Returns 0 or -errno. */
static int query_kernel(struct sockets *sockets)
{
    const struct {
        struct nlmsghdr header;
        struct smc_diag_req body;
    } request = { .header = { .nlmsg_len = sizeof(request),
                              .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                              .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP },
                  .body.diag_family = AF_SMC };
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    int err;

    if (fd < 0) {
        return -errno;
    }
    err = send(fd, &request, sizeof(request), 0) < 0 ? -errno
                                                     : read_dump(fd, sockets);
    close(fd);
    return err;
}

struct kmr_transport_status kmr_smc_transport(pid_t pid)
{
    struct sockets sockets = { 0 };

    find_sockets(pid, &sockets);
    /* A query would load SMC's modules on a host that does not use them. */
    if (sockets.count == 0) {
        sockets.transport.used = KMR_TRANSPORT_TCP;
    } else if (query_kernel(&sockets) < 0) {
        sockets.transport = (struct kmr_transport_status){ 0 };
    }
    return sockets.transport;
}

int kmr_smc_check_kernel(char *ret_error, size_t size)
{
    struct utsname host = { 0 };
    int fd, err;

    uname(&host);
    if (strverscmp(host.release, OLDEST_KERNEL) < 0) {
        snprintf(ret_error, size,
                 "[replication] transport = smc-r can hang Linux %s; boot "
                 "Linux " OLDEST_KERNEL " or later, or set transport = tcp",
                 host.release);
        return -EPROTONOSUPPORT;
    }
    fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, PROTOCOL_SMC);
    err = fd < 0 ? -errno : query_kernel(&(struct sockets){ 0 });
    if (fd >= 0) {
        close(fd);
    }
    if (err) {
        snprintf(ret_error, size,
                 "[replication] transport = smc-r needs the module %s of Linux "
                 "%s: %s; load it, or set transport = tcp",
                 fd < 0 ? "smc" : "smc_diag", host.release, strerror(-err));
        return -EPROTONOSUPPORT;
    }
    return 0;
}

/* The codes are SMC_CLC_DECL_* in Linux's net/smc/smc_clc.h. */
const char *kmr_smc_fallback_text(uint32_t code)
{
    switch (code >> 16) {
    case 0x0101:
        return "a node has no memory for the buffers";
    case 0x0201:
    case 0x0202:
        return "the RDMA link did not come up in time";
    case 0x0301:
        return "the standby's node does not offer SMC";
    case 0x0303:
        return "a node has no usable RDMA device, or no common EID";
    case 0x0307:
        return "the nodes are in different subnets";
    default:
        return "a kernel has declined SMC";
    }
}
